*** Settings ***
Documentation     Ray in an image under Docker. Run it with: scripts/engines/with-lab.sh docker robot SUITE

Library           Process
Resource          images.resource

Suite Setup       Bring The Lab Up With A Running Cluster    lean=True
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Clean Up After The Test
Test Timeout      10 minutes


*** Variables ***
${ENGINE}    docker
${IMAGE}     head:5000/ray:1
${PYTHON}    /usr/bin/python3.11


*** Test Cases ***
Lost Container Is Recreated
    [Template]    Node Should Be Repaired After
    # NODE    USER    COMMAND
    worker-1    sage    ${ENGINE} kill $(docker ps --quiet)
    head    sage    docker rm --force $(docker ps --quiet)
    worker-2    root    kill $(cat /run/docker.pid)

Image Without Ray Is Refused Before Anything Stops
    Given The Supervised Cluster Is Running
    ${raylet}=    Get Raylet Identity    head
    And Publish Image    head:5000/no-ray    rm /opt/sage/bin/ray
    When Configure    cluster.image    head:5000/no-ray
    Then Command Should Exit With    1    restart --dry-run    head:5000/no-ray has no usable Ray
    And Command Should Exit With    1    restart    head:5000/no-ray has no usable Ray    neither stopped nor started
    And Raylet Should Not Have Restarted    head    ${raylet}

Bad Upgrade Is Rolled Back With Its Code
    Given The Supervised Cluster Is Running
    And Command Should Exit With    0    deploy --project ${CURDIR}/../../resources/projects/greeting/src
    And Publish Image    head:5000/broken    cp /usr/bin/false /opt/sage/lib/*/*/ray/core/src/ray/raylet/raylet
    When Configure    cluster.image    head:5000/broken
    And Restart The Cluster
    Then The Operation Should Fail    with the image head:5000/broken    runs again with the image ${IMAGE}
    And Ray Should Run In The Image    ${IMAGE}    @{NODES}
    And Command Should Exit With    0    submit -- python -c 'import greeting; greeting.main()'    Hello, world!
    And Command Should Exit With    0    status    the cluster uses the image ${IMAGE}

New Worker Needs The Cluster's Image By Id
    Given The Supervised Cluster Is Running
    And Run On Node    head    docker tag ${IMAGE} first
    And Publish Image    ${IMAGE}    touch /second
    When Scale The Cluster    add    new-worker
    Then The Operation Should Fail    new-worker    is another image here
    When Run On Node    head    docker tag first ${IMAGE} && docker push ${IMAGE}
    And Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    And Ray Should Run In The Image    ${IMAGE}    new-worker
    When Scale The Cluster    remove    new-worker
    Then The Operation Should Succeed
    And Nodes Should Have No Container    new-worker

Rebuilt Image Is Used From The Next Restart
    Given The Supervised Cluster Is Running
    And Publish Image    ${IMAGE}    echo rebuilt > /release
    When Start The Cluster
    Then The Operation Should Have Started No Node
    When Restart The Cluster
    Then The Operation Should Succeed
    And Ray Should Run In The Image    ${IMAGE}    @{NODES}
    ${login}=    Run Process    sage-lab exec -- sage-cluster ssh worker-1 cat /release    shell=True
    And Should Be Equal    ${login.stdout}    rebuilt

Cluster Moves Out Of An Image And Back
    Given The Supervised Cluster Is Running
    When Configure    cluster.image    null
    And Restart The Cluster
    Then The Operation Should Succeed
    And Nodes Should Have No Container    @{NODES}
    When Configure    cluster.image    ${IMAGE}
    Then The Whole Cluster Should Be Running
    And Command Should Exit With    0    restart --dry-run
    When Restart The Cluster
    Then The Operation Should Succeed
    And Ray Should Run In The Image    ${IMAGE}    @{NODES}

Rolling Restart And Head Move Keep The Image
    Given The Supervised Cluster Is Running
    And Command Should Exit With    0    restart --rolling
    When Command Should Exit With    0    head move new-worker
    Then Ray Should Run In The Image    ${IMAGE}    new-worker    @{WORKERS}
    And Nodes Should Have No Container    head
    When Command Should Exit With    0    head move head
    Then Nodes Should Have No Container    new-worker

Colleague Whose File Lacks The Image Stops The Containers
    Given The Supervised Cluster Is Running
    ${stop}=    Catenate
    ...    cd "$(mktemp -d -p .)" && grep -v image: "$SAGE_CONFIG" > old.yaml && touch -d 2020-01-01 old.yaml
    ...    && sage-cluster --config old.yaml stop
    ${colleague}=    Run Process    sage-lab    exec    --    sh    -c    ${stop}    cwd=${OUTPUT DIR}
    Then Should Be Equal    ${colleague.rc}    ${0}    ${colleague.stderr}
    And Nodes Should Have No Container    @{NODES}

Stop Removes Only The Cluster's Containers
    Given The Supervised Cluster Is Running
    And Run On Node    worker-1    docker run --detach --init --name sage-other --entrypoint sleep ${IMAGE} 999
    When Stop The Cluster
    Then The Operation Should Succeed
    And Run On Node    worker-1    docker exec sage-other true && docker rm --force sage-other
    And Every Node Should Be Clean
    And Nodes Should Have No Container    @{NODES}

Dry Run Names What A Node Lacks
    [Setup]    The Cluster Is Stopped
    [Template]    Dry Run Should Report
    # BREAK    MEND    TEXT
    mount --bind /dev/null /usr/bin/docker    umount /usr/bin/docker    docker is not installed
    chmod 600 /run/docker.sock    chmod 660 /run/docker.sock    sage has no permission to use docker
    docker rmi --force $(docker images --quiet ${IMAGE})    docker pull ${IMAGE}    the image ${IMAGE} is missing

Failed Start Leaves No Container
    Given The Cluster Is Stopped
    And Configure    head.ray_args    [--no-such-option]
    When Start The Cluster
    Then The Operation Should Fail    no-such-option
    And Nodes Should Have No Container    @{NODES}

GPUs Are Requested From The Engine
    Given The Cluster Is Stopped
    When Configure    head.num_gpus    1
    Then Command Should Exit With    1    start    could not select device driver    num_gpus
    And Nodes Should Have No Container    @{NODES}

Default Settings Work On Hosts Without Python
    Given The Cluster Is Stopped
    And Run On Every Node    chmod 700 ${PYTHON} && echo mounted > /home/sage/data
    And Configure    head    {host: head, num_cpus: 1, object_store_memory: 80 MB, env: {PASSWORD: hunter2}}
    And Configure    worker    {num_cpus: 1, object_store_memory: 80 MB}
    And Configure    remote    {}
    And Configure    cluster.auth_token_path    ${OUTPUT DIR}/token
    And Configure    cluster.image    {name: "${IMAGE}", run_options: ["-v ~/data:/data"]}
    When Command Should Exit With    0    start
    Then Command Should Exit With    0    submit -- sh -c 'touch ~/file && cat /data && printenv PASSWORD'
    ...    mounted    hunter2
    And Command Should Exit With    0    logs worker-1    raylet
    And Run On Node    head    test -d /tmp/ray_sage_head/session_latest
    ${known}=    Run On Node    head    docker inspect $(docker ps -q) && docker events --since 10s --until 0s
    And Should Not Contain    ${known}    hunter2
    And Command Should Exit With    0    stop
    And Wait Until Keyword Succeeds    5 s    0.5 s    Nodes Should Have No Container    @{NODES}
    [Teardown]    Give The Hosts Their Python Back


*** Keywords ***
Publish Image
    [Documentation]    Changes the suite's image on the head by a command, and pushes the result under this name.
    [Arguments]    ${name}    ${command}
    Run On Node    head    docker run --name build --user 0 --entrypoint sh ${IMAGE} -c '${command}'
    Run On Node    head    docker commit build ${name} && docker rm build && docker push ${name}

Dry Run Should Report
    [Documentation]    Between the two commands on a worker, the dry run of a start fails with this text.
    [Arguments]    ${break}    ${mend}    ${text}
    Run On Node    worker-1    ${break}
    Command Should Exit With    1    start --dry-run    worker-1: ${text}
    [Teardown]    Run On Node    worker-1    ${mend}

Run On Every Node
    [Documentation]    Runs a command as root on the head and the workers.
    [Arguments]    ${command}
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    ${command}
    END

Give The Hosts Their Python Back
    [Documentation]    Also stops the cluster, while the configuration still names its directories.
    Run On Every Node    chmod 755 ${PYTHON}
    Stop The Cluster
    Clean Up After The Test
