*** Settings ***
Documentation     Runs workloads during faults, and checks for lost requests, wrong answers and stalls.
...
...               A row has what breaks, where, for how long, which work runs meanwhile, and its promises. The
...               work is one or several programs of 'resources/workloads'; each says there what Ray promises of it.
...               Every row also checks that answers are right, and that nothing runs twice that must not.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster
...                   head.env.RAY_object_manager_pull_timeout_ms=${PULL_RETRY_MS}
...                   worker.env.RAY_object_manager_pull_timeout_ms=${PULL_RETRY_MS}
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Heal Faults And Stop The Workload
Test Timeout      5 minutes

Test Tags    work
...          orchestration
...          destructive
...          may-skip:power
...          may-skip:freeze
...          may-skip:cluster-link
...          may-skip:dedicated


*** Variables ***
# By default, Ray retries an object transfer after 10 s. Added to a fault's duration, that can exceed the stall limits.
${PULL_RETRY_MS}    2000


*** Test Cases ***
Workloads Survive Process Faults
    [Documentation]    Ray reruns what it may, and reports the rest as failed.
    [Tags]    may-skip:dashboard
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    raylet killed    one worker    0 s    tasks, actors    lose nothing    fail as documented    stall at most 10 s
    raylet stopped    worker-1    4 s    tasks    lose nothing    stall at most 15 s
    worker process killed    one worker    0 s    named actor    fail as documented    stall at most 10 s
    worker process killed    worker-1    0 s    tasks    lose nothing    fail as documented    stall at most 3 s
    dashboard killed    the head    0 s    jobs    be right    lose nothing    stall at most 20 s

Web Service Recovers From Node Faults
    [Documentation]    Clients get errors while the service is down, and answers again soon after.
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    raylet killed    the node of actor Service    0 s    web service    answer at least 50 %    stall at most 15 s
    power cut    the node of actor Service    4 s    web service    answer at least 20 %    stall at most 25 s
    frozen    the node of actor Service    3 s    web service    answer at least 99 %    stall at most 8 s

Workloads Survive Node Faults
    [Documentation]    The node's work moves to another node, or resumes when the node is back.
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    power cut    one worker    4 s    placement groups, named actor    fail as documented    stall at most 20 s
    reboot    worker-1    0 s    tasks, actors    lose nothing    fail as documented    stall at most 20 s
    frozen    one worker    4 s    tasks, named actor    lose nothing    stall at most 8 s

Workloads Survive Network Faults
    [Documentation]    A cut shorter than Ray's own timeout costs time, and nothing else.
    [Tags]    slow    may-skip:rejecting
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    isolated    one worker    5 s    tasks, named actor    lose nothing    fail as documented    stall at most 15 s
    rejecting    one worker    3 s    actors    fail as documented    stall at most 15 s
    port cut    every node    4 s    tasks, actors    lose nothing    stall at most 5 s
    lossy    all workers    5 s    small objects    lose nothing    stall at most 15 s
    limited bandwidth    all workers    5 s    objects    lose nothing    stall at most 30 s

Workloads Survive Disk Faults And Resource Exhaustion
    [Documentation]    Meanwhile, objects that do not fit into memory are read from the nodes' disks.
    [Tags]    slow    may-skip:write-protection
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    disk full    one worker    5 s    objects    fail as documented    stall at most 15 s
    unwritable temp dir    all workers    5 s    objects    lose nothing    stall at most 15 s
    read-only temp dir    worker-1    5 s    tasks, objects    lose nothing    stall at most 15 s
    cpu hog    every node    5 s    tasks, actors    lose nothing    stall at most 5 s
    memory hog    one worker    3 s    tasks    lose nothing    stall at most 10 s
    file descriptors exhausted    one worker    4 s    tasks    lose nothing    stall at most 15 s

SAGE Streaming Job Survives Worker Faults
    [Documentation]    SAGE does not notice that a part of the stream died: its user has to submit it again. Its last
    ...    releases for Ray run on Python 3.11 only; elsewhere this is skipped.
    [Tags]    slow    may-skip:python
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    raylet killed    one worker    0 s    sage stream    lose nothing    stall at most 60 s
    frozen    one worker    3 s    sage stream    lose nothing    stall at most 60 s

Workloads Survive Faults During A Rolling Restart
    [Documentation]    The fault hits during an operation, at a given moment.
    [Tags]    slow
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD    DURING    WHEN
    raylet killed    worker-2    0 s    tasks    lose nothing    during=restart --rolling    when=worker-1 is starting
    reboot    worker-1    0 s    tasks    lose nothing    during=restart --rolling    when=log says 'HandleDrainNode'

A Rolling Restart Loses Nothing
    [Documentation]    Each worker in turn finishes its work before it stops.
    Given Start Workload    tasks, small objects
    When Restart The Cluster    rolling=True
    Then The Operation Should Succeed
    And Worker Should Have Been Drained    @{WORKERS}
    And Workload Should Keep Its Promises    lose nothing    stall at most 20 s

Workloads Continue When A Worker Is Removed
    Given Start Workload    tasks, small objects
    When Scale The Cluster    remove    worker-2
    Then The Operation Should Succeed
    And Worker Should Have Been Drained    worker-2
    And Workload Should Keep Its Promises    lose nothing    stall at most 20 s
    [Teardown]    Clean Up And Re-Add The Removed Worker    worker-2


*** Keywords ***
Heal Faults And Stop The Workload
    [Documentation]    Test teardown: heals all faults and stops the workload.
    Heal Every Fault
    Stop Workload

Clean Up And Re-Add The Removed Worker
    [Documentation]    Like `Heal Faults And Stop The Workload`, and adds the removed worker to the cluster again.
    [Arguments]    ${worker}
    Heal Faults And Stop The Workload
    Scale The Cluster    add    ${worker}
