*** Settings ***
Documentation     From bare machines to a cluster: the managers install Python and Ray, upgrade them, and go back.
...               The nodes have no internet access. This machine needs conda-forge and a package index.

Library           OperatingSystem
Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Stopped Cluster
Suite Teardown    Restore The Preinstalled Ray And Tear Down The Lab
Test Setup        Hide Python On All Nodes
Test Teardown     Stop The Cluster And Restore The Nodes
Test Timeout      20 minutes

Test Tags    upgrade
...          orchestration
...          destructive
...          may-skip:unplug
...          may-skip:cluster-link
...          may-skip:new-worker
...          needs:dedicated
...          may-skip:dedicated


*** Variables ***
${ENVIRONMENTS}     /home/sage/.sage/environments
${SHOP}             ${OUTPUT DIR}/managed-shop
${NEEDS_OLD_RAY}    assert ray.__version__ < '2.56', 'made for an older Ray'


*** Test Cases ***
Starting The Cluster Installs Python And Ray On Nodes That Lack Them
    [Tags]    smoke
    Given Command Should Exit With    1    start    cluster.python_version
    When Configure Python And Ray Versions    3.13    2.61
    Then Every Node Should Be    stopped
    When Start The Cluster
    Then The Operation Should Succeed
    And Python And Ray Versions Should Be    3.13    2.61    @{NODES}
    And A Task Should Run On Nodes    @{NODES}

Repaired And New Workers Get The Cluster's Python And Ray Versions
    Given Start The Cluster With The Given Python And Ray Versions    3.10    2.55
    When Configure Python And Ray Versions    3.13    2.61
    And Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    And Fault Should Be Repaired    raylet killed    worker-1
    And Python And Ray Versions Should Be    3.10    2.55    @{NODES}    new-worker
    And Command Should Exit With    0    status    the cluster uses Python 3.10
    And Command Should Exit With    0    --wait 60 scale remove new-worker

Service Still Responds After Both Failed And Successful Upgrades
    [Documentation]    The first upgrade fails for the service, and the second for a job, just after its start.
    Given Add The Example Service To The Configuration    import ray; ${NEEDS_OLD_RAY}
    And Add A Job To The Configuration    pass
    And Start The Cluster With The Given Python And Ray Versions    3.10    2.55
    When Configure Python And Ray Versions    3.13    2.61
    And Restart The Cluster
    Then The Operation Should Fail    made for an older Ray    runs again with Python 3.10
    And Work Should Run With Python And Ray Versions    3.10    2.55
    When Add The Example Service To The Configuration    ${EMPTY}
    And Add A Job To The Configuration    ${NEEDS_OLD_RAY}
    And Restart The Cluster
    Then The Operation Should Fail    job ingest    runs again with Python 3.10
    And Work Should Run With Python And Ray Versions    3.10    2.55
    When Add A Job To The Configuration    pass
    And Restart The Cluster
    Then The Operation Should Succeed
    And Work Should Run With Python And Ray Versions    3.13    2.61

Interrupted Upgrade Leaves The Cluster Running And Can Be Retried
    Given Start The Cluster With The Given Python And Ray Versions    3.10    2.55
    ${raylet}=    Get Raylet Identity    worker-2
    And Configure Python And Ray Versions    3.13    2.61
    When Inject Fault    disk full    worker-1
    And Restart The Cluster
    Then The Operation Should Fail    worker-1    MiB are free    nothing was stopped
    When Heal Every Fault
    And Disconnect A Node During A Restart    worker-1
    Then The Operation Should Fail    worker-1    nothing was stopped
    When Start Background Operation    --wait    60    restart
    And Background Operation Should Print    worker-1: unpacking
    And Interrupt The Background Operation
    Then Raylet Should Not Have Restarted    worker-2    ${raylet}
    When Restart The Cluster
    Then The Operation Should Succeed
    And Python And Ray Versions Should Be    3.13    2.61    @{NODES}

SAGE Is Deployed And Runs A Pipeline
    [Documentation]    The second requirement is older than the version that came with Ray.
    Given Configure    deploy.requirements    ["isage>=0.3.2,<0.4", "requests==2.32.3"]
    When Start The Cluster With The Given Python And Ray Versions    3.11    2.61
    ${answers}=    Run Driver Script    sage_on_every_node.py
    Then Result From Each Node Should Be    ${answers}    [1, 4, 9, 16, 25]    @{NODES}


*** Keywords ***
Bring The Lab Up With A Stopped Cluster
    [Documentation]    An earlier suite may have left it running.
    Bring The Lab Up
    The Cluster Is Stopped

Stop The Cluster And Restore The Nodes
    [Documentation]    The cluster is stopped while the nodes still have their Python.
    Kill Background Operations
    Heal Every Fault
    The Cluster Is Stopped
    Restore The Configuration

Restore The Preinstalled Ray And Tear Down The Lab
    [Documentation]    A start without the two versions ends the use of managed environments.
    The Cluster Is Running
    Tear Down The Lab

Configure Python And Ray Versions
    [Documentation]    Names a Python and a Ray release in the configuration.
    [Arguments]    ${python}    ${ray}
    Configure    cluster.python_version    ${python}
    Configure    cluster.ray_version    ${ray}

Start The Cluster With The Given Python And Ray Versions
    [Documentation]    Starts the cluster with a Python and a Ray release.
    [Arguments]    ${python}    ${ray}
    Configure Python And Ray Versions    ${python}    ${ray}
    The Cluster Is Running

Disconnect A Node During A Restart
    [Documentation]    The node is unplugged while it receives packages, until the restart has ended.
    [Arguments]    ${node}
    Inject Fault    limited bandwidth    ${node}
    Start Background Operation    --wait    60    restart
    Background Operation Should Print    ${node}: sending
    Inject Fault    unplugged    ${node}
    Background Operation Should End    within=2 minutes
    Heal Every Fault

Python And Ray Versions Should Be
    [Documentation]    The raylet of each node belongs to these releases of Python and Ray.
    [Arguments]    ${python}    ${ray}    @{names}
    FOR    ${node}    IN    @{names}
        ${program}=    Run On Node    ${node}    readlink /proc/$(pgrep -x raylet)/exe
        Should Match    ${program}    ${ENVIRONMENTS}/*/lib/python${python}/*
        Run On Node    ${node}    test -d ${{ $program.partition('/ray/core/')[0] }}/ray-${ray}.*.dist-info
    END

Add The Example Service To The Configuration
    [Documentation]    A Serve application with one more line of code, which is deployed with Serve's packages.
    [Arguments]    ${line}
    ${source}=    Get File    ${CURDIR}/../resources/applications/shop/shop.py
    Create File    ${SHOP}/shop.py    ${source}${line}
    Create File    ${SHOP}/requirements.txt    ray[serve]
    Configure    deploy.project    ${SHOP}
    Configure    work.serve    {applications: [{name: shop, import_path: "shop:app"}]}

Add A Job To The Configuration
    [Documentation]    An endless job that runs one line of code after it has connected to Ray.
    [Arguments]    ${line}
    Configure    work.jobs.ingest    python -c "import ray, time; ray.init(); ${line}; time.sleep(9999)"

Work Should Run With Python And Ray Versions
    [Documentation]    Every node has these releases, the service answers, and the job runs.
    [Arguments]    ${python}    ${ray}
    Python And Ray Versions Should Be    ${python}    ${ray}    @{NODES}
    Example Service Should Respond
    Command Should Exit With    0    status    ingest

Example Service Should Respond
    [Documentation]    The proxy on the head answers a request correctly.
    VAR    ${ask}=    import urllib.request as r; print(r.urlopen('http://127.0.0.1:8000/?item=3', None, 9).read())
    ${answer}=    Run On Node    head    ${ENVIRONMENTS}/current/bin/python -B -c "${ask}"
    Should Contain    ${answer}    42
