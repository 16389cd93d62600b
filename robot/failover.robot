*** Settings ***
Documentation     Work moves off lost and sick workers: fast failover, retries of declared jobs, and health checks.

Resource          ../resources/team/steps.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Tear Down The Lab
Test Setup        Start A Cluster That Writes Events To A File
Test Teardown     Clean Up After The Team Test
Test Timeout      6 minutes

Test Tags         failover    orchestration    destructive    may-skip:power    may-skip:unplug    may-skip:dedicated


*** Variables ***
${SICK}    /home/sage/sick


*** Test Cases ***
A Task Is Retried Soon After A Power Cut
    [Documentation]    With Ray's default keepalive, this takes five minutes.
    Given Start A Single-Task Job On Node    worker-1    task_retries=3
    When Inject Fault    power cut    worker-1
    And Heal Every Fault
    Then Job Or Service State Should Be    0    SUCCEEDED    within=90 s
    And Wait Until Events Are Received    work

Failed Job Is Retried When Its Worker Recovers
    Given Start A Single-Task Job On Node    worker-1    job_retries=1
    When Simulate Failure    worker-1
    Then Job Or Service State Should Be    0    SUCCEEDED
    And Job Run Count Should Be    etl    head    2
    And Command Should Exit With    0    status    2 of 2
    And Command Should Exit With    0    journal --last 50    job failed    ray.exceptions
    And Wait Until Events Are Received    work    job_failed
    And Metrics Should Contain    sage_cluster_job_failures_total{job_name="etl"} 1.0

A Failed Job Is Reported And Not Rerun If It Has No Retries
    Given Start A Single-Task Job On Node    worker-1
    When Simulate Failure    worker-1
    Then Wait Until Events Are Received    work    job_failed    job_given_up
    And Worker Should Recover Automatically    worker-1    within=60 s
    And Command Should Exit With    1    status    FAILED
    And Job Run Count Should Be    etl    head    1

Restarting The Supervisor Or The Head Does Not Reset A Job's Retry Count
    Given Run Command As The Colleague    --wait 60 start
    And Add The Job To The Configuration    sleep 8; echo out of range; exit 3    2
    And Job Run Count Should Be    etl    head    2
    When Kill The Supervisor
    Then Wait Until Events Are Received    work    job_failed    job_failed    job_failed    job_given_up
    When Inject Fault    gcs killed    the head
    Then Wait Until Keyword Succeeds    2 min    1 s    Run Command As The Colleague    journal    work restored
    And Command Should Exit With    1    status    FAILED    out of range
    And Job Run Count Should Be    etl    head    3

Unhealthy Worker Gets No Work Until Its Health Check Passes
    Given Configure A Worker Health Check
    When Run On Node    worker-1    echo disk errors > ${SICK}
    Then Supervisor Should Log Event    worker-1    drained    within=60 s
    And Supervisor Should Log Event    worker-1    quarantined    disk errors
    And Command Should Exit With    1    status    quarantined    disk errors
    And Command Should Exit With    1    start --dry-run    disk errors
    When Inject Fault    gcs killed    the head
    Then Supervisor Should Log Event    worker-2    repaired    within=90 s
    And Ray Should Stay Stopped On    worker-1    3 s
    When Run On Node    worker-1    rm ${SICK}
    Then Wait Until Events Are Received    worker-1    quarantined    repaired    recovered
    And A Task Should Run On Nodes    @{NODES}

Invalid Health Check Command Does Not Drain All Workers
    ${raylet}=    Get Raylet Identity    worker-2
    When Configure    worker.health_check    {command: no-such-program, interval: 1}
    Then Wait Until Events Are Received    worker-2    unhealthy
    When Simulate Failure    worker-1
    Then Supervisor Should Log Event    worker-1    repaired    within=60 s
    And Raylet Should Not Have Restarted    worker-2    ${raylet}

A Worker That Loses Its GPU Is Drained
    Given Configure    worker.num_gpus    1
    And Configure    worker.health_check    {interval: 1}
    When Inject Fault    gpu lost    worker-2
    Then Supervisor Should Log Event    worker-2    drained    within=60 s
    And Command Should Exit With    1    --wait 60 worker start worker-2    GPU is lost
    When Heal Every Fault
    Then Worker Should Recover Automatically    worker-2    within=60 s


*** Keywords ***
Start A Cluster That Writes Events To A File
    [Documentation]    Events go to a file, and no file of an earlier test is left on a node.
    Create File    ${EVENT FILE}
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    rm -f ${SICK} /home/sage/task.started /home/sage/etl.runs
    END
    Configure    recovery.on_event    cat >> '${EVENT FILE}'
    Configure    recovery.metrics_port    9265
    Configure    cluster.keepalive    10
    Ensure The Shared Cluster Is Running
    Start Counting Repairs

Configure A Worker Health Check
    [Documentation]    The check fails while a file exists, and prints its content.
    Configure    worker.health_check    {command: "! cat ${SICK}", interval: 1}

Add The Job To The Configuration
    [Documentation]    Starts the job ``etl``, which notes each of its runs on the head.
    [Arguments]    ${command}    ${retries}
    VAR    ${entrypoint}=    echo ${{ uuid.uuid4() }} >> ~/etl.runs; ${command}
    Configure
    ...    work.jobs.etl
    ...    {entrypoint: "${entrypoint}", retries: ${retries}, runtime_env: {working_dir: "${CURDIR}/../resources/jobs"}}
    Command Should Exit With    0    reconcile

Start A Single-Task Job On Node
    [Documentation]    Declares a job with one task of 10 s, and waits until that runs on the worker.
    [Arguments]    ${worker}    ${task_retries}=0    ${job_retries}=0
    Add The Job To The Configuration    python one_task.py ${worker} 10 ${task_retries}    ${job_retries}
    Wait Until Keyword Succeeds    1 min    0.2 s    Run On Node    ${worker}    test -e /home/sage/task.started
