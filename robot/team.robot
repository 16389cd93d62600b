*** Settings ***
Documentation     A cluster that a team can leave alone: operators do not undo each other's decisions, supervision and
...               work survive, strangers are refused, and someone is told what happened.
...               The colleague has a copy of the configuration in another directory, and so locks of their own.

Resource          ../resources/team/steps.resource

Suite Setup       Bring The Lab Up    lean=True
Suite Teardown    Tear Down The Lab
Test Setup        Ensure The Shared Cluster Is Running
Test Teardown     Clean Up After The Team Test
Test Timeout      6 minutes

Test Tags    team
...          orchestration
...          destructive
...          may-skip:power
...          may-skip:unplug
...          may-skip:new-worker
...          needs:dedicated
...          may-skip:dedicated


*** Test Cases ***
Supervisor Does Not Restart A Cluster That A Colleague Stopped
    [Tags]    smoke
    Given Start Counting Repairs
    ${before}=    Run Cluster Command    --json status
    When Run Command As The Colleague    worker stop worker-2
    Then Supervisor Should Log Event    worker-2    let go    within=30 s
    And Ray Should Stay Stopped On    worker-2    4 s
    And Json Output Should Contain Value    status    incidents    ${{json.dumps(json.loads($before)["incidents"])}}
    When Run Command As The Colleague    stop
    Then Supervisor Should Exit With Reason    stopped the cluster
    And Every Node Should Be Clean

A Worker That A Colleague Removed Does Not Rejoin After A Reboot
    When Run Command As The Colleague    scale remove worker-2
    And Inject Fault    power cut    worker-2
    And Heal Every Fault
    Then Ray Should Stay Stopped On    worker-2    15 s
    When Command Should Exit With    0    start    this file predates    worker-2
    Then Ray Should Stay Stopped On    worker-2    1 s
    [Teardown]    Undo The Colleague's Changes And Clean Up

Supervisor Repairs A Worker That A Colleague Added
    [Tags]    smoke
    When Run Command As The Colleague    scale add new-worker
    Then Command Should Exit With    0    wait new-worker running
    When Simulate Failure    new-worker
    Then Command Should Exit With    0    wait new-worker running
    When Command Should Exit With    0    --wait 60 scale remove new-worker
    Then The Active Workers Should Be    @{WORKERS}
    [Teardown]    Undo The Colleague's Changes And Clean Up

Restarting With An Outdated Config File Keeps Newer Settings And Jobs
    Given Run Command As The Colleague    status
    And Add The Example Jobs To The Configuration
    And Configure    worker.env.PASSWORD    hunter2
    And Command Should Exit With    0    restart
    When Run Command As The Colleague    --wait 60 restart    this file predates    job endless    worker.env.PASSWORD
    Then Job Run Count Should Be    endless    head    2
    And Run On Node    worker-1    grep -qa PASSWORD\=hunter2 /proc/$(pgrep -x raylet)/environ    user=sage

Invalid Job Definition Does Not Replace A Running Job
    Given Add The Example Jobs To The Configuration
    And Command Should Exit With    0    reconcile
    When Configure    work.jobs.endless    {entrypoint: sleep 9, runtime_env: {env_vars: [wrong]}}
    Then Command Should Exit With    1    --wait 60 reconcile    stays in effect
    And Number Of Running Job Instances Should Be    head    1
    When Inject Fault    gcs killed    the head
    Then Job Run Count Should Be    endless    head    3

Restart Is Refused If Workers Would Fail To Start
    ${raylet}=    Get Raylet Identity    worker-1
    Given Configure    worker.ray_command    /nowhere/ray
    When Command Should Exit With    1    restart    /nowhere/ray    nothing was stopped    --no-check
    Then Raylet Should Not Have Restarted    worker-1    ${raylet}

A Colleague Can Complete An Interrupted Operation
    [Template]    The Colleague Should Finish The Interrupted Command
    # COMMAND    ENDED AT    BY
    restart    worker-1: stopping    Interrupt The Background Operation
    restart    head: starting    Kill The Background Operation
    scale remove worker-2    worker-2: draining    Kill The Background Operation
    scale add worker-2    worker-2: starting    Interrupt The Background Operation
    head move new-worker    worker-1: stopping    Interrupt The Background Operation
    head move head    head: starting    Kill The Background Operation

Cluster Stopped During A Head Outage Stays Stopped Afterwards
    Given Inject Fault    power cut    head
    When The Colleague's Command Should Fail    stop    worker-1: stopped    worker-2: stopped    FAILED
    Then Supervisor Should Log Event    head    let go    within=30 s
    When Heal Every Fault
    Then Ray Should Stay Stopped On    head    15 s
    And Every Node Should Be    stopped
    And Supervisor Should Exit With Reason    stopped the cluster

Two Operators Cannot Change The Cluster At Once
    Given Start Background Operation    restart
    And Background Operation Should Print    head: starting
    Then The Colleague's Command Should Fail    stop    busy with 'restart cluster' by process
    And Run Command As The Colleague    --wait 120 worker start    waiting for 'restart cluster'    already running
    And Background Operation Should End
    And The Operation Should Succeed

Worker Stays Stopped If A Colleague Stops It While It Is Starting
    [Documentation]    Your controller loses its lease unnoticed, so only the mark on the node can refuse its start.
    Given Command Should Exit With    0    worker stop worker-2
    And Configure    cluster.lease_timeout    600
    ${process}=    Begin Starting A Worker And Pause The Operation    worker-2
    When Delete The Cluster Lease From All Nodes
    And Run Command As The Colleague    --wait 60 worker stop worker-2
    Then The Paused Operation Should Be Refused When It Resumes    ${process}
    And Ray Should Stay Stopped On    worker-2    1 s

Standby Supervisor Takes Over From The Active Supervisor
    Given Run Command As The Colleague    start
    And Run Command As The Colleague    status    supervisor: process
    And Wait Until Keyword Succeeds    20 s    0.5 s    Run Command As The Colleague    journal    standing by
    When Kill The Supervisor
    And Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=60 s
    And Run Command As The Colleague    journal --last 50    taking over

Status Reports Configuration Drift
    When Run Command As The Colleague    config set worker.num_cpus 7
    Then Run Command As The Colleague    status    differs from the running one in num_cpus (worker-1, worker-2)

Paused Supervisor Repairs Nothing Until It Is Resumed
    When Run Command As The Colleague    pause
    And Simulate Failure    worker-1
    Then Ray Should Stay Stopped On    worker-1    8 s
    And Command Should Exit With    1    status    repairs are paused by
    When Run Command As The Colleague    resume
    Then Worker Should Recover Automatically    worker-1    within=60 s

Configured Jobs Are Resubmitted Only Once After A Head Restart
    [Documentation]    The endless job never runs twice at once; the finished one is not run again.
    Given Add The Example Jobs To The Configuration
    And Command Should Exit With    0    reconcile    job endless
    And Job Or Service State Should Be    1    SUCCEEDED
    When Command Should Exit With    0    start
    Then Job Run Count Should Be    endless    head    1
    When Inject Fault    gcs killed    the head
    Then Job Run Count Should Be    endless    head    2
    And Job Or Service State Should Be    0    RUNNING
    And Number Of Running Job Instances Should Be    head    1
    And Job Run Count Should Be    once    head    1
    When Command Should Exit With    0    config unset work
    And Command Should Exit With    0    --wait 60 reconcile
    Then Number Of Running Job Instances Should Be    head    0

Configured Service Is Redeployed After A Head Restart
    Given Add The Example Service To The Configuration
    And Command Should Exit With    0    --wait 60 reconcile    application shop
    And Example Service Should Respond On Node    head    within=1 s
    When Inject Fault    power cut    head
    And Heal Every Fault
    Then Example Service Should Respond On Node    head
    And Job Or Service State Should Be    0    RUNNING

Workers Survive A Head Outage Of Over A Minute
    Given Configure    recovery.keep_workers    true
    And Command Should Exit With    0    restart
    And Supervisor Should See All Nodes Running
    ${raylet}=    Get Raylet Identity    worker-1
    When Power Off The Head For    80 s
    Then Supervisor Should See All Nodes Running
    And Raylet Should Not Have Restarted    worker-1    ${raylet}
    And A Task Should Run On Nodes    @{NODES}

Old Head Is Stopped If It Comes Back After Being Replaced
    Given Add The Example Jobs To The Configuration
    And Command Should Exit With    0    reconcile
    And Job Or Service State Should Be    1    SUCCEEDED
    And Run Command As The Colleague    pause
    And Run Command As The Colleague    resume
    And Inject Fault    unplugged    head
    When Command Should Exit With    0    --wait 60 head move worker-2    head may still run its jobs
    Then The Active Workers Should Be    worker-1
    And Number Of Running Job Instances Should Be    worker-2    0
    And The Colleague's Command Should Fail    start    moved the head of this cluster to worker-2
    When Heal Every Fault
    Then Wait Until Keyword Succeeds    1 minute    1 s    Node Should Be Clean    head
    And Wait Until Keyword Succeeds    1 minute    1 s    Number Of Running Job Instances Should Be    worker-2    1
    And Job Run Count Should Be    once    worker-2    0
    [Teardown]    Run Keywords    Heal Every Fault
    ...    AND    Command Should Exit With    0    --wait 60 head move head
    ...    AND    Clean Up After The Team Test

The Cluster Comes Back By Itself After A Power Failure
    [Documentation]    The supervisor is a service on the head, and no controller is left.
    [Tags]    systemd
    [Timeout]    12 minutes
    [Setup]    Run Keywords    Enable Systemd User Services On The Head    AND    Ensure The Shared Cluster Is Running
    Given Add The Example Jobs To The Configuration
    And Command Should Exit With    0    reconcile
    And Command Should Exit With    0    supervisor install --on head    installed
    And Number Of Supervisor Ssh Keys Should Be    1
    When Power Cycle All Nodes
    Then Every Node Should Be    running    within=2 minutes
    And Job Or Service State Should Be    0    RUNNING
    And Json Output Should Contain Value    status    supervised_by.host    head
    When Run Command As The Colleague    --wait 60 stop
    And Power Cycle All Nodes
    Then Ray Should Stay Stopped On    head    15 s
    When Command Should Exit With    0    supervisor uninstall
    Then Number Of Supervisor Ssh Keys Should Be    0
    [Teardown]    Run Keywords    Remove The Supervisor Service    AND    Clean Up After The Team Test

Enabling Authentication Locks Out Clients Without A Token
    [Documentation]    Another user of the head and a machine outside the cluster are served before, and refused after.
    [Tags]    smoke
    Given Command Should Exit With    0    start    Ray requires no token    restart --auth
    And Unauthenticated Client Should Have Access    new-worker    sage
    And Configure    cluster.auth_token_path    ${TEAM}/token
    When Command Should Exit With    0    restart --auth
    Then Unauthenticated Client Should Be Refused On Every Port    head    nobody
    And Unauthenticated Client Should Be Refused On Every Port    new-worker    sage

Team Members Get The Authentication Token Automatically
    [Setup]    Remove File    ${TEAM}/token
    Given Configure    cluster.auth_token_path    ${TEAM}/token
    # `ray status` prints what the autoscaler's monitor writes, and a lean Ray has none.
    And Configure    head.ray_args    []
    And The Supervised Cluster Is Running
    And Remove File    ${TEAM}/token
    And Command Should Exit With    0    start --dry-run
    And File Should Not Exist    ${TEAM}/token
    And Create File    ${TEAM}/job/job.py    import ray; print("answer", ray.get(ray.put(6 * 7)))
    ${output}=    Run Cluster Command    submit -- python job.py    ${TEAM}/job
    Should Contain    ${output}    answer 42
    And Command Should Exit With    0    job list    SUCCEEDED
    ${output}=    Run Cluster Command    ssh worker-1 ray status
    Should Contain    ${output}    Node status
    And Dashboard Login Link Should Work Only Once

Incidents, Repairs And Quarantines Trigger Notifications
    Given Create File    ${EVENT FILE}
    And Configure    recovery.on_event    cat >> '${EVENT FILE}'
    And Configure    recovery.metrics_port    9265
    And Limit Repair Attempts To    1
    And Metrics Should Contain    sage_cluster_incidents_total{node="worker-1"} 0.0
    When Run Command As The Colleague    worker stop worker-2
    And Simulate Failure    worker-1
    Then Wait Until Events Are Received    worker-1    incident    repaired    recovered
    When Simulate Failure    worker-1
    Then Wait Until Events Are Received    worker-1    incident    repaired    recovered    incident    quarantined
    And Wait Until Events Are Received    worker-2
    And Metrics Should Contain    sage_cluster_node_state{node="worker-1",state="quarantined"} 1.0
    And Metrics Should Contain    sage_cluster_repairs_total{node="worker-1"} 1.0

Hung Notification Command Does Not Delay Repairs
    Given Configure    recovery.on_event    sleep 600
    And Configure    recovery.on_event_timeout    600
    When Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s
