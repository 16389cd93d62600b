*** Settings ***
Documentation     Recovery scenarios: the cluster handles failures of nodes, controllers and the supervisor. Every test
...               begins with all nodes running, unless its setup says otherwise.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster    lean=True    shared=True
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        The Supervised Cluster Is Running
Test Teardown     Clean Up After The Test
Test Timeout      4 minutes

Test Tags         recovery    orchestration    destructive    may-skip:power    may-skip:cluster-link


*** Test Cases ***
Failed Worker Is Repaired Automatically
    [Documentation]    Once the worker has run for a while, earlier repairs do not count any more.
    [Tags]    core
    Given Configure    recovery.stable_after    0.1
    When Simulate Failure    worker-1
    Then Supervisor Should Report Node State    worker-1    recovering    within=5 s
    And Worker Should Recover Automatically    worker-1    within=30 s
    And Supervisor Should Log Event    worker-1    repaired    within=30 s
    And Json Output Should Contain Value    status    incidents.worker-1.action    start
    And Supervisor Should Report Node State    worker-1    running    within=10 s
    And Wait Until Keyword Succeeds    20 s    0.5 s
    ...    Json Output Should Contain Value    status    supervisor.worker-1.tried    []

Repair Count Is Reset Once A Worker Is Stable
    [Documentation]    Only one repair is allowed, so the second failure would otherwise quarantine the worker.
    Given Limit Repair Attempts To    1
    And Configure    recovery.stable_after    0.1
    And Start Workers    worker-1
    And The Operation Should Succeed
    When Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s
    And Supervisor Should See All Nodes Running    within=30 s
    And Wait Until Keyword Succeeds    20 s    0.5 s
    ...    Json Output Should Contain Value    status    supervisor.worker-1.tried    []
    When Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s

Starting A Worker Manually Resets The Delay Between Repairs
    [Documentation]    The backoff between repairs is ten minutes here. An operator's start resets it.
    Given Configure    recovery.backoff    600
    And Configure    recovery.backoff_limit    600
    And Start Workers    worker-1
    And The Operation Should Succeed
    When Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s
    And Supervisor Should See All Nodes Running    within=30 s
    When Simulate Failure    worker-1
    Then Supervisor Should Report Node State    worker-1    lost    within=5 s
    And Ray Should Stay Stopped On    worker-1    3 s
    When Start Workers    worker-1
    And The Operation Should Succeed
    And Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s

Job Finishes Correctly When A Worker Dies
    [Documentation]    Tasks with retries are spread over all workers; one of them loses its raylet half-way.
    ...    The job answers only after a task was retried.
    [Tags]    smoke
    Given Start Driver Script    sum_with_retries.py    1
    When Inject Fault    raylet killed    one worker
    Then Driver Script Output Should Be    333283335000

Job Finishes Correctly When Two Of Three Workers Die
    [Tags]    may-skip:new-worker
    Given Scale The Cluster    add    new-worker
    And The Operation Should Succeed
    And Start Driver Script    sum_with_retries.py    2
    When Inject Fault    raylet killed    two workers
    Then Driver Script Output Should Be    333283335000
    And Supervisor Should See All Nodes Running
    [Teardown]    Clean Up And Remove Worker    new-worker

Cluster Restarts When Its Head Dies
    [Tags]    smoke
    ${before}=    Get Ray Session
    When Inject Fault    gcs killed    the head
    Then Supervisor Should See All Nodes Running    within=90 s
    And A New Ray Session Should Be Running    ${before}
    And Repair Count Should Be At Most    2

Stale Worker From An Old Ray Session Is Restarted When The Cluster Starts
    [Documentation]    A raylet outlives a restart of the head for a while, but does not join the new session.
    ...    Recovery is off, because the supervisor would fence the worker first.
    Given Configure    recovery.enabled    false
    And Stop The Supervisor
    ${before}=    Get Raylet Identity    worker-1
    And Restart The Head
    And The Operation Should Succeed
    When Start Workers
    Then The Operation Should Succeed
    And Raylet Should Have Restarted    worker-1    ${before}
    And A Task Should Run On Nodes    @{NODES}

Cluster Recovers If The Head Dies During A Worker Repair
    [Documentation]    The worker cannot start without the head, so the head is repaired first.
    Given Inject Fault    raylet crash loop    worker-1
    And Supervisor Should Report Node State    worker-1    recovering    within=10 s
    When Inject Fault    gcs killed    the head
    Then Supervisor Should Report Node State    head    recovering    within=10 s
    When Heal Every Fault
    Then Supervisor Should See All Nodes Running

Workers Can Be Configured To Survive A Head Crash
    [Documentation]    The workers wait for the new head. If that cannot read its stored tables, it starts without them.
    [Tags]    needs:dedicated    may-skip:dedicated
    Given Configure    recovery.keep_workers    true
    When Restart The Cluster
    Then The Operation Should Succeed
    And Supervisor Should See All Nodes Running
    ${before}=    Get Raylet Identity    worker-1
    When Inject Fault    gcs killed    the head
    Then Supervisor Should See All Nodes Running    within=90 s
    And Raylet Should Not Have Restarted    worker-1    ${before}
    And A Task Should Run On Nodes    @{NODES}
    When Run On Node    head    find ~sage/.sage -name CURRENT -exec cp /etc/hostname {} ';' -print | grep .
    And Inject Fault    gcs killed    the head
    Then Supervisor Should Log Event    head    storage given up    within=2 minutes
    And Supervisor Should See All Nodes Running    within=2 minutes

Nothing Is Restarted After A Short Network Partition
    ${before}=    Get Raylet Identity    worker-1
    When Inject Fault    isolated    worker-1
    Then Supervisor Should Report Node State    worker-1    lost    within=6 s
    When Heal Every Fault
    Then Supervisor Should See All Nodes Running    within=30 s
    And Nothing Should Have Been Repaired
    And Raylet Should Not Have Restarted    worker-1    ${before}

Worker Is Restarted After A Long Network Partition
    [Documentation]    Ray calls the worker DEAD after about a minute; its raylet exits when it learns of that.
    [Tags]    slow
    ${before}=    Get Raylet Identity    worker-1
    When Inject Fault    isolated    worker-1
    Then Node Should Be    worker-1    cut off    within=10 s
    And Node State Should Remain    worker-1    cut off    10 s
    And Supervisor Should Report Node State    worker-1    lost    within=1 s
    And Node Should Be    worker-1    unreachable    within=90 s
    And Raylet Should Not Have Restarted    worker-1    ${before}
    When Heal Every Fault
    Then Supervisor Should See All Nodes Running    within=1 minute
    And Raylet Should Have Restarted    worker-1    ${before}
    And Repair Count Should Be At Most    1

Supervisor Stops A Running Worker That Ray Has Marked Dead
    [Documentation]    Ray calls the worker DEAD and gives it no work, but its raylet does not know. A start reports the
    ...    worker, and the supervisor ends the raylet as soon as a supervisor runs.
    Given Stop The Supervisor
    And Inject Fault    port cut    worker-1
    When Start Driver Script    give_up_node.py    worker-1
    Then Node Should Be    worker-1    unregistered
    When Start The Cluster
    Then The Operation Should Fail Only On    worker-1
    And Wait Until Keyword Succeeds    20 s    0.5 s    Ray Should Not Be Running On Node    worker-1
    When Heal Every Fault
    Then Supervisor Should See All Nodes Running

Briefly Unresponsive Node Is Not Restarted
    [Documentation]    Ray's agent on a worker does not answer for some seconds. A restart would end the worker's tasks.
    Configure    recovery.hung_after    2
    Fault Should Be Reported    agent stopped    worker-1    6 s    its raylet hangs

Worker Is Not Restarted After Repeated Short Network Outages
    ${before}=    Get Raylet Identity    worker-2
    ${silence}=    Get Setting    recovery.suspect_after
    When Flap The Network Link    worker-2    times=4    down=${{ $silence + 0.5 }}    up=1 s
    Then Supervisor Should Log Event    worker-2    observed
    And Supervisor Should See All Nodes Running    within=30 s
    And Nothing Should Have Been Repaired
    And Raylet Should Not Have Restarted    worker-2    ${before}

Worker That Keeps Crashing Is Quarantined Until An Operator Starts It
    [Documentation]    A worker that ran only briefly keeps its count of repairs; an operator's start clears it, even
    ...    one that fails. Another worker is repaired meanwhile: that is the third repair.
    Given Limit Repair Attempts To    2
    When Simulate Failure    worker-2
    Then Worker Should Recover Automatically    worker-2    within=30 s
    And Supervisor Should See All Nodes Running    within=5 s
    When Inject Fault    raylet crash loop    worker-2
    Then Supervisor Should Report Node State    worker-2    recovering    within=10 s
    When Simulate Failure    worker-1
    Then Supervisor Should Report Node State    worker-1    recovering    within=2 s
    And Supervisor Should Report Node State    worker-2    quarantined    within=2 minutes
    And Worker Should Recover Automatically    worker-1    within=30 s
    And Repair Count Should Be At Most    3
    And Command Should Exit With    1    status    worker-2: quarantined: 2 repairs did not help    \ \ gave up
    When Heal Every Fault
    And Configure    worker.env.RAY_OVERRIDE_RESOURCES    no JSON, so that 'ray start' fails
    And Start Workers    worker-2
    And The Operation Should Fail Only On    worker-2
    And Configure    worker.env.RAY_OVERRIDE_RESOURCES    ""
    Then Worker Should Recover Automatically    worker-2    within=30 s

SSH Outage Is Reported And Nothing Is Restarted
    [Documentation]    The SSH server of a worker is down, Ray on it is healthy.
    [Tags]    core    may-skip:ssh-server
    ${before}=    Get Raylet Identity    worker-1
    When Inject Fault    sshd down    worker-1
    Then Supervisor Should Report    worker-1    sshd does not listen    within=20 s
    And Supervisor Should Report Node State    worker-1    suspect    within=1 s
    When Heal Every Fault
    Then Supervisor Should See All Nodes Running    within=30 s
    And Nothing Should Have Been Repaired
    And Raylet Should Not Have Restarted    worker-1    ${before}

The Cluster Outlives Its Supervisor
    [Documentation]    An operator starts a worker that died meanwhile. That also starts the supervisor again, which
    ...    repairs the next one. Ray learns of the death from the start, not from its own timeout.
    ${before}=    Get Supervisor Pid
    ${id}=    Run On Node    worker-2    ps -C raylet -o args= -ww | grep -oP ' --node_id=\\K\\w+'
    When Kill The Supervisor
    Then A Task Should Run On Nodes    @{NODES}
    When Inject Fault    raylet killed    worker-2
    And Start Background Operation    worker    start    worker-2
    And Background Operation Should End
    Then The Operation Should Succeed
    And Background Operation Should Print    the end of the former raylet was reported to Ray
    And Command Should Exit With    0    logs head --grep ${id.strip()}    sage-cluster found that it had ended
    And Supervisor Should See All Nodes Running    within=30 s
    And Supervisor Should Have Restarted    ${before}
    When Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s

Suspended Or Killed Supervisor Raises No False Alarm
    [Documentation]    The supervisor is suspended, as on a sleeping laptop, and then killed; all nodes stay healthy.
    ...    Adding workers starts it again, even if some cannot join. It exits when its lock file is removed, because a
    ...    second supervisor could otherwise start.
    Supervisor Should Tolerate Being Suspended    5 s
    When Kill The Supervisor
    Then Command Should Exit With    0    status    no supervisor    was killed
    And Json Output Should Contain Value    status    supervisor    {}
    When Scale The Cluster    add    worker-1    no-such-node
    Then The Operation Should Fail    no-such-node
    And Supervisor Should See All Nodes Running    within=30 s
    ${supervisor}=    Get Supervisor Pid
    When Evaluate    os.system("rm /proc/${supervisor}/cwd/.*.supervisor")
    Then Wait Until Keyword Succeeds    20 s    0.5 s
    ...    Command Should Exit With    0    journal    its lock was removed

Supervisor Reuses The Key Passphrase From The Start Command
    [Documentation]    The passphrase is entered once, at the start. The supervisor then logs in without asking.
    Given Use A Key With A Passphrase
    And Stop The Supervisor
    When Start The Cluster
    Then The Operation Should Succeed
    And Supervisor Should See All Nodes Running    within=30 s

A Second Supervisor Is Refused
    [Documentation]    The first supervisor starts with the cluster, or with its head alone.
    [Tags]    core
    Given Stop The Supervisor
    When Command Should Exit With    0    head start
    ${before}=    Get Supervisor Pid
    And Start Background Operation    supervise
    Then Background Operation Should End
    And The Operation Should Fail    process ${before} supervises this cluster already
    When Configure    recovery.enabled    false
    Then Wait Until Keyword Succeeds    5 s    0.5 s
    ...    Run Keyword And Expect Error    *was gone*    Get Supervisor Pid

A Worker That An Operator Stopped Is Not Restarted
    Given Stop Workers    worker-1
    And The Operation Should Succeed
    When Inject Fault    gcs killed    the head
    Then Supervisor Should Log Event    head    repaired    within=2 minutes
    And Node Should Be    worker-2    running    within=2 minutes
    And Node State Should Remain    worker-1    stopped    3 s

An Operator's Command Interrupts An Automatic Repair
    [Documentation]    The supervisor is repairing a worker that does not start. An operator can still stop that worker,
    ...    however short --wait is. A rolling restart then fails on that worker and leaves the other one stopped.
    ...    Another command preempts the next repair, which must not use up the single allowed attempt.
    Given Stop Workers    worker-2
    And The Operation Should Succeed
    And Limit Repair Attempts To    1
    And Inject Fault    raylet crash loop    worker-1
    And Supervisor Should Report Node State    worker-1    recovering    within=10 s
    When Command Should Exit With    0    worker stop worker-1 --wait 0.01
    Then Node Should Be    worker-1    stopped
    And Wait Until Keyword Succeeds    30 s    1 s    Live Ray Nodes Should Be    head
    When Command Should Exit With    1    worker restart --rolling    worker-2: not restarted, because worker-1 is away
    And Configure    cluster.start_timeout    120
    And Supervisor Should Report Node State    worker-1    recovering    within=10 s
    And Command Should Exit With    0    head start
    And Heal Every Fault
    Then Worker Should Recover Automatically    worker-1    within=1 minute
    And Ray Should Stay Stopped On    worker-2    3 s

Supervisor Starts Only Workers That Belong To The Cluster
    [Documentation]    A worker that is only in the file is not started, and a removed one is not started again.
    [Tags]    may-skip:new-worker
    Given Add Worker To The Configuration    new-worker
    Then Node State Should Remain    new-worker    stopped    3 s
    When Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    And Supervisor Should See All Nodes Running
    When Scale The Cluster    remove    new-worker
    Then The Operation Should Succeed
    And Ray Should Stay Stopped On    new-worker    3 s
    And Supervisor Should See All Nodes Running    within=30 s
    And Nothing Should Have Been Repaired

Node Can Be Added Again After It Died While Joining
    [Tags]    cgroup    may-skip:new-worker
    Given Start Background Operation    scale    add    new-worker
    And Background Operation Should Print    new-worker: starting
    And Wait Until Ray Is Starting On Node    new-worker
    When Inject Fault    power cut    new-worker
    Then Background Operation Should End    within=1 minute
    And The Operation Should Fail Only On    new-worker
    And Supervisor Should See All Nodes Running
    When Heal Every Fault
    And Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    [Teardown]    Clean Up And Remove Worker    new-worker

Stop Command Reports A Worker That Disconnects
    [Tags]    may-skip:unplug
    Given Slow Down Ray Shutdown On Node    worker-2
    And Start Background Operation    stop
    And Background Operation Should Print    worker-2: stopping
    When Inject Fault    unplugged    worker-2
    Then Background Operation Should End    within=1 minute
    And The Operation Should Fail Only On    worker-2
    And Node Should Be Clean    head    worker-1
    When Heal Every Fault
    And The Cluster Is Stopped
    Then Every Node Should Be Clean

Start Command Reports A Worker That Loses Power
    [Tags]    cgroup
    [Setup]    The Cluster Is Stopped
    Given Start Background Operation    start
    And Background Operation Should Print    worker-2: starting
    When Inject Fault    power cut    worker-2
    Then Background Operation Should End    within=1 minute
    And The Operation Should Fail Only On    worker-2
    And All Other Workers Should Be Active    worker-2
    When Heal Every Fault
    Then Supervisor Should See All Nodes Running    within=1 minute

Running The Stop Command Again Completes An Interrupted Stop
    Given Start Background Operation    stop
    And Background Operation Should Print    worker-1: stopping
    When Kill The Background Operation
    And Start Background Operation    status
    Then Background Operation Should Print    did not end: start or stop again
    When Stop The Cluster
    Then The Operation Should Succeed
    And Every Node Should Be Clean
    And Command Should Exit With    0    journal --last 50    interrupted

Stop Command Cleans Up After An Interrupted Start
    [Documentation]    A command that a controller started on a node outlives the controller. Here a command of
    ...    setup_commands runs there for as long as the start does.
    [Setup]    The Cluster Is Stopped
    Given Configure    head.setup_commands    ["while kill -0 $PPID; do sleep 0.2; done"]
    And Start Background Operation    start
    And Wait Until Keyword Succeeds    20 s    0.2 s    Run On Node    head    pgrep -u sage -x sleep
    When Kill The Background Operation
    And Stop The Cluster
    Then The Operation Should Succeed
    And Wait Until Keyword Succeeds    5 s    0.2 s    Run On Node    head    ! pgrep -u sage -f 'bash -lc'

Running The Start Command Again Completes An Interrupted Start
    [Setup]    The Cluster Is Stopped
    Given Start Background Operation    start
    And Wait Until Ray Is Starting On Node    worker-1
    When Kill The Background Operation
    And Wait Until Keyword Succeeds    20 s    0.2 s    Kill The Supervisor
    And Start Background Operation    status
    Then Background Operation Should Print    did not end: start or stop again
    And Background Operation Should Print    no supervisor, though recovery is on
    When Start Background Operation    start
    Then Background Operation Should End
    And The Operation Should Succeed
    And Supervisor Should See All Nodes Running
    And The Whole Cluster Should Be Running

Hung Supervisor Does Not Block A Stop
    Given Simulate Failure    worker-1
    And Supervisor Should Report Node State    worker-1    recovering    within=5 s
    ${supervisor}=    Get Supervisor Pid
    When Evaluate    os.kill($supervisor, signal.SIGSTOP)
    And Stop The Cluster
    Then The Operation Should Succeed
    [Teardown]    Run Keywords    Run Keyword And Ignore Error    Kill The Supervisor    AND    Clean Up After The Test
