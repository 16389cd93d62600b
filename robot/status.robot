*** Settings ***
Documentation     Checks the node state that `status` shows for each kind of failure.

Library           OperatingSystem
Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up Without A Supervisor    lean=True    shared=True
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Timeout      8 minutes

Test Tags         status    service    destructive    may-skip:power    may-skip:unplug    may-skip:freeze


*** Test Cases ***
Status Shows A Distinct State For Each Failure
    [Documentation]    A fault on one node, and the state that the status shows for that node or another one.
    [Tags]    smoke
    [Template]    Fault Should Put The Node In State
    # FAULT    TARGET    NODE    STATE
    raylet stopped    worker-1    worker-1    hung
    unplugged    worker-2    worker-2    cut off
    gcs stopped    the head    worker-1    unregistered
    gcs killed    the head    head    incomplete

Status Distinguishes Crashed, Hung And Unreachable Nodes
    [Setup]    Give The Workers Their Log Monitor
    [Template]    Fault Should Put The Node In State
    # FAULT    TARGET    NODE    STATE
    raylet killed    worker-1    worker-1    incomplete
    frozen    worker-2    worker-2    cut off
    gcs stopped    the head    head    hung
    power cut    the head    head    unreachable
    [Teardown]    Clean Up And Stop The Cluster

Dead Dashboard Does Not Prevent Workers From Starting
    [Documentation]    A start reports the dashboard, and still starts the workers. Other problems are reported as well:
    ...    here no other Python can start, so there is no supervisor. The error has the end of its log.
    [Tags]    may-skip:dashboard
    [Setup]    The Cluster Is Running
    Given Stop Workers    worker-1
    And The Operation Should Succeed
    And Configure    recovery.enabled    true
    And Set Environment Variable    PYTHONHOME    /before
    Then Command Should Exit With    1    head start    the supervisor did not start    /before/lib
    When Remove Environment Variable    PYTHONHOME
    And Inject Fault    dashboard killed    the head
    And Set Environment Variable    PYTHONHOME    /nowhere
    And Start The Cluster
    Then The Operation Should Fail    the dashboard at    the supervisor did not start    /nowhere/lib
    And Node Should Be    worker-1    running
    [Teardown]    Clean Up And Stop The Cluster

Hung Raylet Does Not Block Starting Or Stopping
    [Documentation]    A start does not take a hung raylet for running, and a stop does not wait for it.
    [Setup]    The Cluster Is Running
    Given Inject Fault    raylet stopped    worker-1
    Then All Other Workers Should Be Active    worker-1
    When Start The Cluster
    Then The Operation Should Succeed
    And Node Should Be    worker-1    running
    When Configure    cluster.stop_timeout    60
    And Inject Fault    raylet stopped    worker-2
    And Stop The Cluster
    Then The Operation Should Succeed    within=30 s
    [Teardown]    Clean Up After The Test

Slow Shutdown Is Limited By The Stop Timeout
    [Documentation]    The stop takes longer than cluster.answer_timeout, and ends soon after cluster.stop_timeout.
    ...    Only what ignores SIGTERM is killed: the raylet's own log shows that it shut down in order.
    [Setup]    The Cluster Is Running
    Given Configure    cluster.stop_timeout    10
    And Configure    cluster.answer_timeout    4
    And Slow Down Ray Shutdown On Node    worker-1
    When Stop Workers    worker-1
    Then The Operation Should Succeed    within=18 s
    And Command Should Exit With    0    logs worker-1 --grep SIGTERM    received SIGTERM
    [Teardown]    Restore The Configuration


*** Keywords ***
Give The Workers Their Log Monitor
    [Documentation]    Undoes a part of lean=True. Ray's log monitor is the one process that outlives a killed raylet.
    The Cluster Is Stopped
    Configure    worker.ray_args    []

Clean Up And Stop The Cluster
    [Documentation]    Unsets the broken PYTHONHOME, heals all faults and stops the cluster.
    Remove Environment Variable    PYTHONHOME
    Clean Up After The Test
    The Cluster Is Stopped
