*** Settings ***
Documentation     Workers join and leave a running cluster: alone or together, and busy, dead or unreachable.
...               On a lab of ten workers (make scaling) all ten go up, restart one after another, and go down.

Resource          ../resources/scaling/steps.resource

Suite Setup       Set Up The Lab For Scaling Tests
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        The Cluster Is Running With Two Workers
Test Teardown     Clean Up After The Test
Test Timeout      4 minutes

Test Tags    scaling
...          orchestration
...          minimal-ray
...          may-skip:managers
...          may-skip:power
...          may-skip:unplug
...          may-skip:ssh-server
...          may-skip:new-worker
...          may-skip:dedicated


*** Variables ***
${SPARE}                new-worker
@{NINE MORE WORKERS}
...                     worker-2
...                     worker-3
...                     worker-4
...                     worker-5
...                     worker-6
...                     worker-7
...                     worker-8
...                     worker-9
...                     worker-10
@{TEN WORKERS}          worker-1    @{NINE MORE WORKERS}


*** Test Cases ***
Worker Joins And Leaves While A Job Runs
    [Tags]    smoke
    Given Start Driver Script    rounds_until_told.py
    When Scale The Cluster    add    ${SPARE}
    Then The Operation Should Succeed
    And The Configured Workers Should Be    @{WORKERS}    ${SPARE}
    And Live Ray Nodes Should Be    @{NODES}    ${SPARE}
    When Scale The Cluster    remove    ${SPARE}
    Then The Operation Should Succeed
    And The Configured Workers Should Be    @{WORKERS}
    And Node Should Be Clean    ${SPARE}
    And Driver Script Should Finish Correctly

Busy Worker Finishes Its Work Before It Leaves
    [Documentation]    Only cluster.drain_timeout limits the work, not the other timeouts. Ray gets this deadline.
    Given Scale The Cluster    add    ${SPARE}
    And The Operation Should Succeed
    And Start Driver Script    work_on_node.py    ${SPARE}    24
    And Configure    cluster.stop_timeout    2
    When Scale The Cluster    remove    ${SPARE}
    Then The Operation Should Succeed
    And Worker Should Have Been Drained    ${SPARE}
    And Node Should Be Clean    ${SPARE}
    And Driver Script Output Should Be    ${SPARE}
    And Ray Should Have Received A Drain Deadline

Busy Worker Is Removed After The Drain Timeout
    [Documentation]    The task takes much longer than cluster.drain_timeout.
    Given Scale The Cluster    add    ${SPARE}
    And The Operation Should Succeed
    And Start Driver Script    work_on_node.py    ${SPARE}    100
    And Configure    cluster.drain_timeout    2
    And Configure    cluster.stop_timeout    5
    When Scale The Cluster    remove    ${SPARE}
    Then The Operation Should Succeed    within=25 s
    And Node Should Be Clean    ${SPARE}

Rolling Restart Warns That It Interrupted Work
    [Setup]    Set Up A Test Of The Command Line
    Given Start Driver Script    work_on_node.py    worker-1    100
    And Configure    cluster.drain_timeout    2
    Then A Rolling Restart Should Warn Of Interrupted Work On    worker-1

Rolling Restart Lets A Busy Worker Finish Its Work
    [Documentation]    The task may not be retried: a retry would hide that its worker was stopped without a drain.
    [Setup]    Set Up A Test Of The Command Line
    ${before}=    Get Raylet Identity    worker-1
    Given Start Driver Script    work_on_node.py    worker-1    15
    When Command Should Exit With    0    worker restart --rolling worker-1
    Then Driver Script Output Should Be    worker-1
    And Raylet Should Have Restarted    worker-1    ${before}

New Worker Has The Configured Resources
    [Documentation]    Only the new worker has the GPUs, the resource and the label that the task needs.
    Given Configure    worker.num_gpus    2
    And Configure    worker.resources    {fast_disk: 3}
    And Configure    worker.labels    {zone: east, disk: fast}
    And Configure    worker.env    {TEAM: blue}
    When Scale The Cluster    add    ${SPARE}
    Then The Operation Should Succeed
    When Start Driver Script    task_with_demands.py
    Then Driver Script Output Should Be    ${SPARE}, 2 GPUs, team blue
    [Teardown]    Clean Up And Remove Worker    ${SPARE}

Three Workers Join In One Operation
    Given Scale The Cluster    remove    @{WORKERS}
    And The Operation Should Succeed
    And No Worker Should Be Configured
    And Configure    cluster.start_concurrency    2
    When Scale The Cluster    add    @{WORKERS}    ${SPARE}
    Then The Operation Should Succeed
    And Number Of Parallel Starts Should Be    2
    And The Configured Workers Should Be    @{WORKERS}    ${SPARE}
    And Live Ray Nodes Should Be    @{NODES}    ${SPARE}

Unreachable Worker Does Not Block Others From Joining
    [Tags]    destructive
    Given Inject Fault    unplugged    worker-2
    When Scale The Cluster    add    ${SPARE}    worker-1    worker-2    no-such-node
    Then The Operation Should Fail    worker-2    no-such-node
    And The Configured Workers Should Be    @{WORKERS}    ${SPARE}
    And Node Should Be    worker-1    running
    And Node Should Be    ${SPARE}    running
    When Stop Workers    worker-2
    Then The Operation Should Fail    worker-2

Crashed Worker Can Be Removed
    [Documentation]    The worker's logs are kept. The oldest sessions' logs are deleted to make room.
    [Tags]    destructive    core
    ${session}=    Get Ray Session
    Given Create Archived Logs Of Many Old Sessions On Node    worker-2
    When Simulate Failure    worker-2
    And Scale The Cluster    remove    worker-2
    Then The Operation Should Succeed
    And The Configured Workers Should Be    worker-1
    And Node Should Be Clean    worker-2
    And Ray Session Logs Should Be Archived    ${session}    worker-2

Powered-Off Worker Can Be Removed Once Ray Marks It Dead
    [Documentation]    Until then the raylet may still run behind a network cut, and a removal could not stop it.
    [Tags]    destructive    slow
    Given Inject Fault    power cut    worker-2
    When Scale The Cluster    remove    worker-2
    Then The Operation Should Fail    worker-2    does not answer
    And The Configured Workers Should Be    @{WORKERS}
    When Node Should Be    worker-2    unreachable    within=2 minutes
    And Scale The Cluster    remove    worker-2
    Then The Operation Should Succeed
    And The Configured Workers Should Be    worker-1
    And The Active Workers Should Be    worker-1

Adding An Existing Worker Changes Nothing
    ${before}=    Get Raylet Identity    worker-1
    When Scale The Cluster    add    worker-1
    Then The Operation Should Succeed
    And The Operation Should Have Started No Node
    And Raylet Should Not Have Restarted    worker-1    ${before}
    And The Configured Workers Should Be    @{WORKERS}

Removing An Unknown Worker Is Refused
    [Documentation]    The error lists the workers that can be removed.
    [Tags]    core
    [Template]    Removing The Worker Should Be Refused
    # WORKER    EXPECTED ERROR
    ${SPARE}    neither in the configuration nor in the cluster    worker-1, worker-2
    no-such-node    no-such-node    does not resolve

Worker Is Not Added If It Cannot Join
    [Documentation]    Each row has a fault on the new worker and the expected error. Nothing else may change.
    [Tags]    destructive
    [Template]    Adding The Spare Worker Should Be Refused
    # FAULT    EXPECTED ERROR
    unplugged    does not answer
    sshd down    refused
    host key changed    host key
    key refused    key
    disk full    is full

New Worker Is Stopped If The Head Cannot Confirm That It Joined
    [Documentation]    Ray starts on the new worker, but the head cannot say whether it joined: its `ray` is not found.
    Given Configure    head.dashboard    false
    And Configure    head.ray_command    /nowhere/ray
    When Scale The Cluster    add    ${SPARE}
    Then The Operation Should Fail    ${SPARE}    does not say whether it joined
    And The Configured Workers Should Be    @{WORKERS}
    And Ray Should Not Be Running On Node    ${SPARE}

Worker Joins Despite Stale Session Files
    [Documentation]    The leftovers of a crashed Ray are removed from the new worker, even if they fill the disk. So
    ...    are those of a failed first start. Shared data that a job linked into the session stays readable for others.
    [Tags]    destructive    core
    Given Inject Fault    stale session directory    ${SPARE}
    And Link Shared Data Into The Old Session On Node    ${SPARE}
    And Make The Next Ray Start Fail On Node    ${SPARE}
    And Fill The Disk With Stale Session Files On Node    ${SPARE}
    When Scale The Cluster    add    ${SPARE}
    Then The Operation Should Succeed
    And The Active Workers Should Be    @{WORKERS}    ${SPARE}
    And The First Ray Start Should Have Failed On Node    ${SPARE}
    And The Shared Data Should Still Be Readable On Node    ${SPARE}
    [Teardown]    Clean Up And Remove Worker    ${SPARE}

Worker Without The Right Ray Version Is Refused
    [Documentation]    The error names the node and both versions; the head's Ray is not touched.
    [Tags]    destructive    core
    [Template]    Adding A Worker That Uses Conda Should Be Refused
    # FAULT    EXPECTED ERROR
    wrong ray version    Ray 2.0.0    the head has Ray    nothing was started
    ray missing    bin/ray
    conda missing    conda

Ray Rejects A Mismatched Worker Even If The Version Check Is Disabled
    [Documentation]    With cluster.version_check off, Ray itself refuses a worker with another version.
    [Tags]    destructive
    Given Configure    cluster.version_check    false
    Then Adding A Worker That Uses Conda Should Be Refused    wrong ray version    Version mismatch

Scaling During Another Operation Requires The Wait Option
    [Setup]    Set Up A Test Of The Command Line
    Given Start Background Operation    scale    add    ${SPARE}
    And Background Operation Should Print    ${SPARE}: starting
    Then A Removal Should Be Refused While The Cluster Is Busy    worker-2    add worker ${SPARE}
    When Start A Removal That Waits For Its Turn    ${SPARE}
    And Background Operation Should Print    waiting for 'add worker ${SPARE}'
    And Background Operation Should End
    Then The Operation Should Succeed
    And The Active Workers Should Be    @{WORKERS}
    And Node Should Be Clean    ${SPARE}

Rolling Restart Triggers No Repair
    [Setup]    Set Up A Test Of The Command Line
    Given Enable Automatic Repair
    And Start Driver Script    rounds_until_told.py
    When Start Background Operation    restart    --rolling
    Then Background Operation Should Print    worker-1: draining
    And At Most One Worker Should Be Down    @{WORKERS}    within=2 minutes
    And Background Operation Should End
    And The Operation Should Succeed
    And Driver Script Should Finish Correctly
    And Nothing Should Have Been Repaired
    [Teardown]    Stop The Supervisor And Clean Up

Cluster Grows From One Worker To Ten In A Single Command
    [Tags]    ten-workers    slow    alone
    [Setup]    Ensure Only The Given Workers Are Running    worker-1
    Given Skip Unless The Lab Has Enough Workers    10
    When Scale The Cluster    add    @{NINE MORE WORKERS}
    Then The Operation Should Succeed
    And The Configured Workers Should Be    @{TEN WORKERS}
    And Live Ray Nodes Should Be    head    @{TEN WORKERS}
    And A Task Should Run On Nodes    head    @{TEN WORKERS}

Job Survives A Rolling Restart Of Ten Workers
    [Tags]    ten-workers    slow    alone
    [Timeout]    10 minutes
    [Setup]    Ensure Only The Given Workers Are Running    @{TEN WORKERS}
    Given Start Driver Script    rounds_until_told.py
    ${before}=    Get Ray Session
    When Start Background Operation    restart    --rolling
    Then Background Operation Should Print    draining
    And At Most One Worker Should Be Down    @{TEN WORKERS}    within=8 minutes
    And Background Operation Should End
    And The Operation Should Succeed
    And Live Ray Nodes Should Be    head    @{TEN WORKERS}
    And Driver Script Should Finish Correctly
    ${after}=    Get Ray Session
    Should Be Equal    ${after}    ${before}

Job Survives The Removal Of Nine Of Ten Workers
    [Tags]    ten-workers    slow    alone
    [Setup]    Ensure Only The Given Workers Are Running    @{TEN WORKERS}
    Given Start Driver Script    rounds_until_told.py
    When Scale The Cluster    remove    @{NINE MORE WORKERS}
    Then The Operation Should Succeed
    And The Configured Workers Should Be    worker-1
    And Live Ray Nodes Should Be    head    worker-1
    And Node Should Be Clean    @{NINE MORE WORKERS}
    And Driver Script Should Finish Correctly


*** Keywords ***
Set Up The Lab For Scaling Tests
    [Documentation]    Two of the lab's workers are in the cluster, however many there are. Nothing is repaired.
    Bring The Lab Up Without A Supervisor    lean=True    shared=True
    Set Configured Workers    @{WORKERS}
    Save The Configuration

The Cluster Is Running With Two Workers
    [Documentation]    Ensures that the head and two workers run, and no other node does.
    Ensure Only The Given Workers Are Running    @{WORKERS}

Set Up A Test Of The Command Line
    [Documentation]    The test runs ``sage-cluster`` itself, so its result says nothing about another tool's commands.
    Skip If The Managers Are External Commands
    The Cluster Is Running With Two Workers

Ensure Only The Given Workers Are Running
    [Documentation]    Ensures that the head and these workers run, and no other node of the lab does.
    [Arguments]    @{workers}
    ${count}=    Get Length    ${workers}
    Skip Unless The Lab Has Enough Workers    ${count}
    Stop And Remove All Workers Except    @{workers}
    The Cluster Is Running

Enable Automatic Repair
    [Documentation]    From now on the supervisor repairs what fails, and repairs are counted.
    Configure    recovery.enabled    true
    The Cluster Is Running
    Supervisor Should See All Nodes Running
    Start Counting Repairs

Stop The Supervisor And Clean Up
    [Documentation]    Teardown for the test that starts a supervisor.
    Stop The Supervisor
    Clean Up After The Test

Adding The Spare Worker Should Be Refused
    [Documentation]    Injects the fault on the spare. Fails unless adding the spare fails and nothing else changes.
    [Arguments]    ${fault}    @{texts}
    Inject Fault    ${fault}    ${SPARE}
    Scale The Cluster    add    ${SPARE}
    The Operation Should Fail    ${SPARE}    @{texts}
    The Configured Workers Should Be    @{WORKERS}
    Ray Should Not Be Running On Node    ${SPARE}
    [Teardown]    Heal Every Fault

Adding A Worker That Uses Conda Should Be Refused
    [Documentation]    Like `Adding The Spare Worker Should Be Refused`, with the workers' Ray in a conda environment.
    [Arguments]    ${fault}    @{texts}
    Set The Workers' Conda Environment    sage
    Adding The Spare Worker Should Be Refused    ${fault}    @{texts}

Removing The Worker Should Be Refused
    [Documentation]    A worker cannot be removed, and nothing else changes.
    [Arguments]    ${worker}    @{texts}
    Scale The Cluster    remove    ${worker}
    The Operation Should Fail    ${worker}    @{texts}
    The Configured Workers Should Be    @{WORKERS}
