*** Settings ***
Documentation     A cluster of one head and two workers starts, is inspected, stops, restarts and is cleaned up.
...               Every test sets up the state that it needs, so each also runs alone. On a slow lab, only the tests
...               with -minimal-ray get Ray's dashboard, monitors and client server; they share one start.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up Without A Supervisor
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Timeout      3 minutes

Test Tags         lifecycle    service    minimal-ray    may-skip:managers


*** Test Cases ***
Cluster Starts On Clean Nodes
    [Tags]    smoke    core
    Given The Cluster Is Stopped
    When Start The Cluster
    Then The Operation Should Succeed
    And Workers Should Have Started In Parallel
    And The Active Workers Should Be    @{WORKERS}

Starting Twice Changes Nothing
    [Tags]    idempotent    core
    Given The Cluster Is Running
    ${before}=    Get Ray Session
    When Start The Cluster
    Then The Operation Should Succeed
    And The Operation Should Have Started No Node
    ${after}=    Get Ray Session
    Should Be Equal    ${after}    ${before}

A Task Runs On Every Node
    [Tags]    core
    Given The Cluster Is Running
    Then A Task Should Run On Nodes    @{NODES}

Conda Environment Is Activated Where Configured
    Given The Cluster Is Running
    And Set The Workers' Conda Environment    sage
    When Restart Workers    worker-2
    Then The Operation Should Succeed
    And Node Should Be    worker-2    running
    And Raylet Environment Variable Should Be    worker-2    CONDA_DEFAULT_ENV    sage
    [Teardown]    Restore The Configuration

One Unreachable Worker Holds Up No Other
    [Tags]    destructive    may-skip:unplug
    Given The Cluster Is Running
    And Stop All Workers And Unplug One Of Them    worker-2
    When Start The Cluster
    Then The Operation Should Fail Only On    worker-2
    And All Other Workers Should Be Active    worker-2
    And Node Should Be    worker-2    unreachable
    [Teardown]    Heal Every Fault

Restart Creates A New Ray Session With The Same Nodes
    Given The Cluster Is Running
    ${before}=    Get Ray Session
    When Restart The Cluster
    Then The Operation Should Succeed
    And The Active Workers Should Be    @{WORKERS}
    And A New Ray Session Should Be Running    ${before}

Cluster Starts After All Its Processes Were Killed
    [Tags]    destructive
    Given The Cluster Is Running
    And Kill All Cluster Processes
    And Every Node Should Be    stopped
    When Start The Cluster
    Then The Operation Should Succeed
    And The Active Workers Should Be    @{WORKERS}

Stop Ends Nothing But The Cluster
    [Documentation]    The same user also runs another cluster, a reader of Ray's log and an editor of Ray's source.
    Given The Cluster Is Running
    And Start Unrelated Processes On Node    worker-1
    When Stop The Cluster
    Then Unrelated Processes Should Still Run On Node    worker-1
    And The Operation Should Succeed
    And Node Should Be    worker-1    stopped
    [Teardown]    Remove Unrelated Processes From Node    worker-1

Dashboard Answers
    [Tags]    may-skip:dashboard    -minimal-ray
    Given The Cluster Is Running
    Then The Dashboard Should Answer

Status Agrees With Ray And With The Running Processes
    [Documentation]    The managers' status, Ray's own answer and every node's process table agree.
    [Tags]    smoke    core    -minimal-ray
    Given The Cluster Is Running
    Then The Whole Cluster Should Be Running
    And Every Node Should Be As Configured

Stop Leaves Nothing Behind
    [Tags]    smoke    core    -minimal-ray
    Given The Cluster Is Running
    ${session}=    Get Ray Session
    When Stop The Cluster
    Then The Operation Should Succeed
    And No Process Should Have Been Killed
    And Every Node Should Be Clean
    And Ray Session Logs Should Be Archived    ${session}    @{NODES}

The Head Starts And Stops Alone
    Given The Cluster Is Stopped
    When Start The Head
    Then The Operation Should Succeed
    And Node Should Be    head    running
    And No Worker Should Be Active
    When Stop The Head
    Then The Operation Should Succeed
    And No Process Should Have Been Killed
    And Every Node Should Be Clean

Stopping A Stopped Cluster Succeeds
    [Tags]    idempotent    core
    Given The Cluster Is Stopped
    When Stop The Cluster
    Then The Operation Should Succeed
    And Every Node Should Be Clean

A Taken Head Port Is Named
    [Tags]    destructive    core
    Given The Cluster Is Stopped
    ${port}=    Get Setting    head.head_port
    And Inject Fault    port taken    the head
    When Start The Cluster
    Then The Operation Should Fail    port ${port}    head.head_port    taken by
    And Node Should Be    head    stopped
    [Teardown]    Heal Every Fault
