*** Settings ***
Documentation     Many workers, a hundred operations at random, eight callers at once, a quarter of an hour of faults.
...               LAB_WORKERS: how many workers the lab has; 0 means as many as the memory has room for.
...               SEED: the random seed of a run to repeat. OPERATIONS, ROUNDS, STEPS, SOAK: the length of each test.

Resource          ../resources/stress.resource

Suite Setup       Set Up A Large Lab    ${LAB_WORKERS}
Suite Teardown    Tear Down The Lab
Test Timeout      60 minutes

Test Tags    stress
...          orchestration
...          slow
...          destructive
...          may-skip:power
...          may-skip:unplug
...          may-skip:new-worker


*** Variables ***
${SEED}           ${EMPTY}
${LAB_WORKERS}    0
${OPERATIONS}     100
${ROUNDS}         4
${STEPS}          20
${SOAK}           15m


*** Test Cases ***
Maximum-Size Cluster Starts And Stops
    ${workers}=    Get Configured Workers
    When Start The Cluster
    Then The Operation Should Succeed
    And Every Node Should Be    running
    And A Task Should Run On Nodes    head    @{workers}
    When Stop The Cluster
    Then The Operation Should Succeed
    And Node Should Be Clean    head    @{workers}

Random Operations Keep The Cluster Consistent
    [Setup]    Ensure The Ten-Worker Cluster Is Stopped
    Random Operations Should Keep The Cluster Consistent    ${OPERATIONS}    ${SEED}

Cluster Stays Consistent Under Eight Concurrent Operations
    [Setup]    Ensure The Ten-Worker Cluster Is Running
    Concurrent Operations Should Keep The Cluster Consistent    8    ${ROUNDS}    ${SEED}

Cluster Stays Consistent When Two Operators Manage It Under Random Faults
    [Documentation]    No stop and no change of the workers or jobs is undone, and no two heads stay up.
    [Setup]    Ensure The Ten-Worker Cluster Is Stopped
    Cluster Should Stay Consistent When Two Operators Manage It    ${STEPS}    ${SEED}

Soak Test Finds No Resource Leak
    [Timeout]    ${{ robot.utils.timestr_to_secs($SOAK) + 3600 }}
    [Setup]    Ensure The Ten-Worker Cluster Is Supervised
    Soak Test Should Find No Leak    ${SOAK}    ${SEED}
