*** Settings ***
Documentation     A change to a busy cluster keeps its service up, or stops and says why. The declared application has
...               one replica on each of two workers, and no room for a third. Each row begins where the last one ended.

Resource          ../resources/team/steps.resource

Suite Setup       Start A Cluster That Serves The Model
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Kill Background Operations
Test Timeout      20 minutes

Test Tags         changes    orchestration    destructive


*** Variables ***
&{LOADING}    good=pass    slow=time.sleep(15)    crashing=raise FileNotFoundError("model.bin")


*** Test Cases ***
Operations Keep The Service And A Job Going
    [Template]    Operation Should Fail No Request
    # DEPLOY    COMMAND    EXIT STATUS    THEN SERVES
    nothing    restart --rolling    0    first
    good    restart --rolling    0    good
    slow    restart --rolling    0    slow
    a rollback    restart --rolling    0    good
    crashing    restart --rolling    1    good    FileNotFoundError: model.bin
    a rollback    worker stop --drain worker-1    0    good
    nothing    reconcile    0    good
    nothing    scale remove worker-2    0    good
    nothing    scale add worker-2    0    good

An Interrupted Roll Leaves One Release Serving
    [Template]    Interrupted Roll Should Leave One Release
    # DEPLOY    KILL    WHEN IT PRINTS    EXIT STATUS OF ITS REPEAT    THEN SERVES
    good-2    the controller    worker-1: starting    0    good-2
    crashing-2    the controller    waiting for application    1    good-2
    crashing-3    the head    waiting for application    1    good-2
    good-3    the head    worker-1: starting    0    good-3

A Repaired Head Restores The Rolled Release
    Given Change The Deployed Release    good-4
    And Run The Operation    restart --rolling    0
    When Fault Should Be Repaired    gcs killed    the head    0 s    noticed=5 s    repaired=90 s
    Then The Service Should Run    good-4


*** Keywords ***
Start A Cluster That Serves The Model
    [Documentation]    Deploys the project "model", and starts the cluster with its supervisor.
    Bring The Lab Up
    Declare The Model
    The Cluster Is Stopped
    Use A Directory As The Project    model
    Deploy The Project
    The Operation Should Succeed
    The Supervised Cluster Is Running
    The Service Should Run    first

Declare The Model
    [Documentation]    The head has no CPU, and so no replica. A drain outlasts the longest request.
    Configure    head.num_cpus    0
    Configure    cluster.drain_timeout    8
    # Before Ray 2.56.1, Serve fails with protobuf 7.
    Configure    deploy.requirements    ["ray[serve]", "protobuf<7"]
    Configure    deploy.replaceable    [protobuf]
    Configure    work.timeout    90
    Configure    work.serve    {applications: [{name: model, import_path: "model:app"}]}

Change The Deployed Release
    [Documentation]    The release is "nothing", "a rollback", or a version whose first word says how it loads.
    [Arguments]    ${release}
    IF    $release == "nothing"    RETURN
    IF    $release == "a rollback"
        Roll The Deployment Back
    ELSE
        VAR    ${loading}=    ${LOADING}[${release.partition("-")[0]}]
        Write Project File    weights.py    import time\nVERSION = "${release}"\ndef load(): ${loading}
        Deploy The Project
    END
    The Operation Should Succeed

Run The Operation
    [Documentation]    Fails unless the command ends with this exit status. A failure must print the texts.
    [Arguments]    ${command}    ${status}    @{texts}
    Start Background Operation    --wait    120    @{command.split()}
    Background Operation Should End    within=6 minutes
    IF    ${status}
        The Operation Should Fail    was put back    @{texts}
    ELSE
        The Operation Should Succeed
    END

Operation Should Fail No Request
    [Documentation]    Requests, some of 3 s, and a job's tasks go on meanwhile. No answer may mix two releases.
    [Arguments]    ${release}    ${command}    ${status}    ${version}    @{texts}
    Change The Deployed Release    ${release}
    Start Driver Script    requests_until_told.py
    TRY
        Run The Operation    ${command}    ${status}    @{texts}
        The Service Should Answer From    ${version}
    FINALLY
        Driver Script Should Finish Correctly
    END
    IF    "worker" not in $command    The Service Should Run    ${version}

Interrupted Roll Should Leave One Release
    [Documentation]    After the kill, the supervisor repairs what it can, and the command is repeated.
    [Arguments]    ${release}    ${victim}    ${text}    ${status}    ${version}
    Job Or Service State Should Be    0    RUNNING
    Change The Deployed Release    ${release}
    Start Background Operation    --wait    120    restart    --rolling
    Background Operation Should Print    ${text}    within=3 minutes
    IF    $victim == "the controller"
        Kill The Background Operation
    ELSE
        Kill The Head Under The Roll
        The Service Should Answer From    ${version}    within=2 minutes
    END
    Run The Operation    restart --rolling    ${status}
    The Service Should Run    ${version}

Kill The Head Under The Roll
    [Documentation]    The roll has to fail, so that the supervisor can repair the head.
    Kill Cluster Processes On    head
    Background Operation Should End    within=3 minutes
    The Operation Should Fail
    The Head Should Be Repaired

The Head Should Be Repaired
    [Documentation]    Waits until the supervisor has restarted the head and the workers.
    Supervisor Should Log Event    head    repaired    within=2 minutes
    Supervisor Should See All Nodes Running
    Start Counting Repairs

The Service Should Answer From
    [Documentation]    Fails unless twenty answers in a row come from a class and a module of this version.
    [Arguments]    ${version}    ${within}=1 s
    ${python}=    Get Setting    head.python_path
    ${ask}=    Catenate    import urllib.request as r;
    ...    got = {r.urlopen('http://127.0.0.1:8000/', None, 9).read() for _ in range(20)};
    ...    assert got == {b'${version}+${version}'}, got
    Wait Until Keyword Succeeds    ${within}    1 s    Run On Node    head    ${python} -S -c "${ask}"

The Service Should Run
    [Documentation]    Waits until the status calls the application RUNNING. It then has to answer from this version.
    [Arguments]    ${version}
    Job Or Service State Should Be    0    RUNNING
    The Service Should Answer From    ${version}
