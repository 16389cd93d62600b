*** Settings ***
Documentation     PyTorch trains on two workers whose host names resolve to 127.0.1.1, as on Debian and Ubuntu.
...               The program is 'resources/applications/classifier'.

Resource          ../resources/cluster.resource

Suite Setup       Start A Cluster With Loopback Host Names
Suite Teardown    Restore The Host Names And Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      20 minutes

Test Tags    training
...          orchestration
...          destructive
...          may-skip:power
...          may-skip:cluster-link
...          may-skip:shared-directory
...          needs:dedicated
...          may-skip:dedicated


*** Test Cases ***
Training Resumes After A Fault And Produces The Same Model Weights
    [Documentation]    A run that started from the beginning again would have more than 12 checkpoints.
    [Setup]    Submit The Classifier Training Job
    [Template]    Job Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    raylet killed    worker-1    0 s    finish within 5 min    when=log says 'finished epoch 3'
    isolated    worker-1    40 s    finish within 5 min    when=log says 'finished epoch 3'
    power cut    worker-2    10 s    finish within 5 min    when=log says 'finished epoch 3'

Training Fails If PyTorch Listens On A Loopback Address
    [Documentation]    The control: PyTorch ignores an empty variable, and then binds to 127.0.1.1.
    Run Keyword And Expect Error    *Gloo*127.0.1.1*
    ...    Submit The Classifier Training Job    --max-failures 0    environment=GLOO_SOCKET_IFNAME=


*** Keywords ***
Start A Cluster With Loopback Host Names
    [Documentation]    The head has no CPUs, so that both training processes run on workers.
    Bring The Lab Up
    FOR    ${node}    IN    @{WORKERS}
        Run On Node    ${node}    sed -i.kept 's/^[^ ]* ${node}$/127.0.1.1 ${node}/' /etc/hosts && sync
        Run On Node    ${node}    getent hosts "$(uname -n)" | grep -q ^127.0.1.1
    END
    Configure    head.num_cpus    0
    The Supervised Cluster Is Running

Restore The Host Names And Tear Down The Lab
    [Documentation]    The next suite may use the same lab.
    FOR    ${node}    IN    @{WORKERS}
        Run On Node    ${node}    mv /etc/hosts.kept /etc/hosts
    END
    The Cluster Is Stopped
    Restore The Configuration
    Tear Down The Lab

Submit The Classifier Training Job
    [Documentation]    Runs the training without faults; later runs must write the same digest of the weights.
    [Arguments]    ${options}=${EMPTY}    &{settings}
    Submit Job    python train.py $SHARED_DIR ${options}    working_dir=classifier    requirements=requirements.txt
    ...    expect=accuracy 1.0 after 12 checkpoints    results=$SHARED_DIR/weights.txt    &{settings}
