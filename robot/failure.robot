*** Settings ***
Documentation     Injects faults, with one table per fault family. A row gives the fault, its target, its duration, and
...               the time limits for detection and recovery. Add a row to test more.
...
...               A row's keyword says what the cluster is to do: repair it, wait until it is over, report it and leave
...               it alone, or take no harm. Targets: the head, one worker, two workers, all workers, every node, or
...               a node's name. 'sage-lab faults list' shows all faults. A repaired node must also run a task.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster    lean=True    shared=True
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Clean Up After The Test
Test Timeout      5 minutes

Test Tags    failure
...          orchestration
...          destructive
...          minimal-ray
...          may-skip:power
...          may-skip:unplug
...          may-skip:freeze
...          may-skip:cluster-link
...          may-skip:ssh-server
...          may-skip:supervisor
...          may-skip:dedicated


*** Test Cases ***
Manually Started Worker Joins Within The Time Limit
    [Documentation]    How long Ray itself needs to start on a node: the baseline for the repairs of this run.
    [Tags]    alone    may-skip:slow-lab
    Given Stop Workers    worker-1
    And The Operation Should Succeed
    When Start Ray Manually    worker-1
    Then Node Should Be    worker-1    running    within=15 s
    And Start Workers    worker-1
    And The Operation Should Have Started No Node
    # The next tests wait for all workers, and the supervisor starts none that was stopped.
    [Teardown]    Run Keywords    Start Workers    worker-1    AND    Heal Every Fault

Processes
    [Documentation]    A dead process is noticed as an event; a hung one by its state.
    [Tags]    smoke
    [Setup]    Configure    recovery.hung_after    2
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    raylet killed    one worker    0 s    noticed=1 s    repaired=45 s
    raylet stopped    worker-1    5 s    noticed=3 s    repaired=45 s
    gcs stopped    the head    5 s    noticed=3 s    repaired=90 s

Briefly Suspended Processes Are Reported And Not Killed
    [Documentation]    Ray waits for about a minute, and by default so does the supervisor.
    [Template]    Fault Should Be Reported
    # FAULT    TARGET    LASTING    REASON    NOTICED
    raylet stopped    worker-1    5 s    its raylet hangs    noticed=3 s
    gcs stopped    the head    5 s    its gcs hangs    noticed=3 s

Node Is Repaired After Its Temp Dir Is Emptied
    [Documentation]    Ray's processes run on, but no new task can start without their sockets.
    [Setup]    Configure    recovery.hung_after    2
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    temp dir emptied    one worker    0 s    noticed=4 s    repaired=60 s
    temp dir emptied    the head    0 s    noticed=4 s    repaired=90 s

Nodes Are Repaired After A Power Cut Or Reboot
    [Documentation]    The nodes lose all their processes. Ray is started again when they are back.
    [Tags]    cgroup
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    power cut    one worker    4 s    noticed=5 s    repaired=60 s
    reboot    two workers    0 s    noticed=5 s    repaired=60 s
    power cut    the head    4 s    noticed=5 s    repaired=90 s

Nodes Are Repaired After An Orderly Reboot
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    orderly reboot    one worker    0 s    noticed=5 s    repaired=60 s
    orderly reboot    the head    0 s    noticed=5 s    repaired=90 s

Lost Name Raises No Alarm
    [Documentation]    Open connections need no name.
    [Tags]    may-skip:name-unresolvable
    [Template]    Fault Should Raise No Alarm
    # FAULT    TARGET    LASTING
    name unresolvable    every node    4 s

Repair Outlasts A Second Fault
    [Documentation]    The raylet dies while its repair cannot succeed.
    [Tags]    may-skip:name-unresolvable
    [Template]    Fault Should Be Repaired
    # FAULTS    TARGETS    LASTING    NOTICED    REPAIRED
    name unresolvable + raylet killed    worker-1    10 s    noticed=2 s    repaired=45 s
    disk full + raylet killed    worker-2    10 s    noticed=2 s    repaired=45 s

Worker Is Not Quarantined For A Fault That Is Not Its Own
    [Documentation]    Each fault outlasts the two repairs that the worker has here.
    [Tags]    may-skip:name-unresolvable
    [Setup]    Configure    recovery.attempts    2
    [Template]    Cluster Should Recover From
    # FAULTS    TARGETS    LASTING
    name unresolvable + raylet killed    the head + worker-1    12 s
    name unresolvable + raylet killed    worker-2    12 s
    sshd down + raylet killed    the head + worker-1    12 s

Cluster Recovers From A Fault During An Operation
    [Template]    Cluster Should Recover From
    # FAULT    TARGET    LASTING    DURING    WHEN
    raylet killed    worker-1    0 s    during=restart --rolling    when=worker-2 is starting

Briefly Frozen Nodes Recover Without A Repair
    [Documentation]    Ray itself waits for about a minute: nothing may be restarted.
    [Tags]    cgroup
    [Template]    Fault Should Need No Repair
    # FAULT    TARGET    LASTING    NOTICED
    frozen    all workers    3 s    noticed=5 s
    frozen    the head    3 s    noticed=5 s

Brief Network Partitions Need No Repair
    [Documentation]    The cut is shorter than Ray's own timeout: the supervisor waits for the nodes behind it.
    [Tags]    smoke    may-skip:rejecting
    [Template]    Fault Should Need No Repair
    # FAULT    TARGET    LASTING    NOTICED
    isolated    all workers    3 s    noticed=5 s
    isolated    the head    3 s    noticed=5 s
    one way in    worker-1    3 s    noticed=5 s
    one way out    worker-2    3 s    noticed=5 s
    halves    one worker    3 s    noticed=5 s
    rejecting    one worker    3 s    noticed=5 s

Briefly Blocked GCS Port Raises No Alarm
    [Documentation]    The GCS cannot be reached for a moment, the nodes answer on all other ports.
    [Template]    Fault Should Raise No Alarm
    # FAULT    TARGET    LASTING
    port cut    every node    4 s

Briefly Unplugged Nodes Need No Repair
    [Template]    Fault Should Need No Repair
    # FAULT    TARGET    LASTING    NOTICED
    unplugged    every node    3 s    noticed=5 s

Slow Or Lossy Links Raise No Alarm
    [Documentation]    Slow and lossy, but not cut: no alarm. Delay needs a kernel with sch_netem, else it is skipped.
    [Tags]    may-skip:delayed
    [Template]    Fault Should Raise No Alarm
    # FAULT    TARGET    LASTING
    lossy    all workers    4 s
    limited bandwidth    all workers    4 s
    delayed    all workers    4 s

Repair Is Retried Until SSH Works Again
    [Documentation]    A worker's raylet dies while SSH to it is broken: a repair fails with the fault's error and
    ...    starts nothing, and a later one succeeds once SSH works.
    [Template]    Dead Raylet Should Be Restarted Despite An Ssh Fault
    # FAULT OF SSH    ERROR OF THE REPAIR
    key refused    is not accepted
    host key changed    it shows host key
    banner silent    no SSH banner
    connections reset    Connection reset
    too many sessions    the SSH handshake failed

Repair Succeeds Despite Slow SSH Logins
    [Documentation]    The fault delays each login by 5 s, and lasts until the worker is back.
    ${timeout}=    Get Setting    ssh.connect_timeout
    Given Configure    ssh.connect_timeout    ${{ $timeout + 5 }}
    And The Supervised Cluster Is Running
    And Inject Fault    slow login    worker-1
    ${before}=    Get Raylet Identity    worker-1
    When Inject Fault    raylet killed    worker-1
    Then Supervisor Should Log Event    worker-1    repaired    within=60 s
    And Supervisor Should See All Nodes Running    within=30 s
    And Raylet Should Have Restarted    worker-1    ${before}
    And Repaired Node Should Run A Task    worker-1

Stopped SSH Server Is Reported
    [Documentation]    Reported, not repaired: Ray on the node is healthy.
    [Template]    Fault Should Be Reported
    # FAULT    TARGET    LASTING    REASON    NOTICED
    sshd down    one worker    0 s    sshd does not listen    noticed=8 s

Resource Exhaustion Is Not Mistaken For A Node Failure
    [Documentation]    A busy node must not be taken for a dead one.
    [Tags]    cgroup    may-skip:process-limit
    [Template]    Fault Should Raise No Alarm
    # FAULT    TARGET    LASTING
    cpu hog    every node    4 s
    memory hog    one worker    4 s
    process table exhausted    worker-1    4 s
    file descriptors exhausted    all workers    4 s

Clock Jump Raises No Alarm
    [Documentation]    Nodes that share this machine's clock cannot have a wrong one: skipped in the container lab.
    [Tags]    may-skip:clock
    [Template]    Fault Should Raise No Alarm
    # FAULT    TARGET    LASTING
    clock jumped    one worker    4 s

Raylets And The Dashboard Are Restarted After They Exit
    [Documentation]    All workers' raylets unregister at the same time. Ray can run without the dashboard.
    [Tags]    may-skip:dashboard    -minimal-ray
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    raylet terminated    all workers    0 s    noticed=2 s    repaired=60 s
    dashboard killed    the head    0 s    noticed=1 s    repaired=45 s

Worker Is Repaired After An Outage That Exceeds Ray's Timeout
    [Documentation]    Ray calls a node DEAD after about a minute of silence; when it is back, it is started again.
    [Tags]    slow
    [Timeout]    12 minutes
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    isolated    worker-1    80 s    noticed=5 s    repaired=60 s
    frozen    worker-1    80 s    noticed=5 s    repaired=60 s
    power cut    worker-2    80 s    noticed=5 s    repaired=60 s

Hang That Outlasts Ray's Limit Is Repaired
    [Documentation]    With the default limit, the supervisor kills the GCS when Ray's other processes give it up.
    [Tags]    slow
    [Timeout]    12 minutes
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    gcs stopped    the head    65 s    noticed=3 s    repaired=90 s

Full CPU Load Raises No False Alarm
    [Documentation]    Every core of the machine is busy for ten minutes, and the supervisor takes no node for dead.
    [Tags]    slow
    [Timeout]    15 minutes
    [Template]    Fault Should Raise No Alarm
    # FAULT    TARGET    LASTING
    cpu hog    every node    10 minutes


*** Keywords ***
Dead Raylet Should Be Restarted Despite An Ssh Fault
    [Documentation]    The supervisor learns of the death over its open connection, and repairs over a new one.
    [Arguments]    ${fault}    ${error}
    The Supervised Cluster Is Running
    Inject Fault    ${fault}    worker-1
    Inject Fault    raylet killed    worker-1
    Supervisor Should Log Event    worker-1    repair failed    ${error}    within=30 s
    Ray Should Not Be Running On Node    worker-1
    Heal Every Fault
    Supervisor Should See All Nodes Running    within=60 s
    Repaired Node Should Run A Task    worker-1
    [Teardown]    Heal Every Fault
