*** Settings ***
Documentation     Every node runs the cluster's release, however it was started. Tasks report the version that they
...               import. Each test begins with a supervised cluster that runs the version "good".

Resource          ../resources/team/steps.resource

Suite Setup       Set Up The Lab For Rollout Tests
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        Start The Cluster With Version    good
Test Teardown     Stop The Cluster And Delete Its Releases
Test Timeout      6 minutes

Test Tags    deployment
...          orchestration
...          destructive
...          may-skip:new-worker
...          needs:dedicated
...          may-skip:dedicated


*** Test Cases ***
New And Wiped Workers Follow A Rollback
    [Documentation]    The project's directory still has the bad version, so a new build would bring it back.
    Given Deploy Version    bad
    And Restart The Cluster To Apply The Deployment
    And Tasks Should Report Version    bad    @{NODES}
    When Roll The Deployment Back
    And The Operation Should Succeed
    And Restart The Cluster To Apply The Deployment
    Then Tasks Should Report Version    good    @{NODES}
    When Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    And Tasks Should Report Version    good    @{NODES}    new-worker
    When Wipe Worker    worker-1
    Then The Supervisor Should Repair    worker-1
    And Tasks Should Report Version    good    @{NODES}    new-worker
    And Json Output Should Contain Value    status    warnings    []

Only A Restart Applies A Deployment
    [Documentation]    Until then, repaired, wiped and new workers run the same version as the other nodes.
    ${good}=    Get Deployed Release Name
    When Deploy Version    next
    ${next}=    Get Deployed Release Name
    Then Tasks Should Report Version    good    @{NODES}
    When Simulate Failure    worker-1
    Then The Supervisor Should Repair    worker-1
    And Tasks Should Report Version    good    @{NODES}
    When Wipe Worker    worker-2
    Then The Supervisor Should Repair    worker-2
    And Tasks Should Report Version    good    @{NODES}
    When Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    And Tasks Should Report Version    good    @{NODES}    new-worker
    And A Restart Should Be Pending    running=${good}    deployed=${next}
    When Restart The Cluster To Apply The Deployment
    Then Tasks Should Report Version    next    @{NODES}    new-worker
    And Json Output Should Contain Value    status    warnings    []
    And Metrics Should Contain    sage_cluster_node_release_differs{node="worker-2",release="${next}"} 0.0
    And Metrics Should Contain    sage_cluster_restart_pending 0.0

A Worker With A Release Of Its Own Is Reported
    When Deploy Version    trial    worker-1
    ${trial}=    Get Deployed Release Name    worker-1
    And Restart Workers    worker-1
    Then The Operation Should Succeed
    And Command Should Exit With    0    status    worker-1: Ray runs the release ${trial}, unlike the cluster
    And Metrics Should Contain    sage_cluster_node_release_differs{node="worker-1",release="${trial}"} 1.0


*** Keywords ***
Set Up The Lab For Rollout Tests
    [Documentation]    The example project can be built, and the supervisor exports metrics.
    Bring The Lab Up    lean=True
    Fetch Wheels    flit_core>=3.9,<4
    Configure    recovery.enabled    true
    Configure    recovery.metrics_port    9265
    Save The Configuration

Start The Cluster With Version
    [Documentation]    Deploys a fresh copy of the example project, and starts the cluster with its supervisor.
    [Arguments]    ${version}
    The Cluster Is Stopped
    Use A Directory As The Project    greeting
    Deploy Version    ${version}
    The Supervised Cluster Is Running

Deploy Version
    [Documentation]    Deploys the example project with this word as its greeting, to the named nodes or to all.
    [Arguments]    ${version}    @{targets}
    Write Project File    src/greeting/words.py    GREETING = "${version}"
    Deploy The Project    @{targets}
    The Operation Should Succeed

Restart The Cluster To Apply The Deployment
    [Documentation]    Fails unless the restart succeeds and the supervisor sees all nodes again.
    Restart The Cluster
    The Operation Should Succeed
    Supervisor Should See All Nodes Running

Wipe Worker
    [Documentation]    The worker loses its releases, its copy of the cluster's record, and its processes.
    [Arguments]    ${worker}
    Run On Node    ${worker}    mv ~/.sage ~/wiped && rm -rf ~/wiped    user=sage
    Kill Cluster Processes On    ${worker}

The Supervisor Should Repair
    [Documentation]    Waits until the supervisor has repaired this worker and sees all nodes running.
    [Arguments]    ${worker}
    Supervisor Should Log Event    ${worker}    repaired    within=90 s
    Supervisor Should See All Nodes Running

Tasks Should Report Version
    [Documentation]    Runs a task on every live node. Fails unless exactly these nodes answer, each with this version.
    [Arguments]    ${version}    @{expected nodes}
    ${answers}=    Run Driver Script    greeting_on_every_node.py
    Result From Each Node Should Be    ${answers}    "${version}"    @{expected nodes}

Get Deployed Release Name
    [Documentation]    Returns the node's deployed release as the status names it, without the node's own number.
    [Arguments]    ${node}=head
    ${directory}=    Get Current Release    ${node}
    RETURN    ${directory.partition("-")[2]}

A Restart Should Be Pending
    [Documentation]    The status, its JSON and the metrics all show that the deployed release does not run yet.
    [Arguments]    ${running}    ${deployed}
    Command Should Exit With    0    status    release: ${running}, deployed: ${deployed}
    ...    runs after 'sage-cluster restart'
    Json Output Should Contain Value    status    restart_pending    true
    Metrics Should Contain    sage_cluster_release_info{deployed="${deployed}",running="${running}"} 1.0
    Metrics Should Contain    sage_cluster_restart_pending 1.0

Stop The Cluster And Delete Its Releases
    [Documentation]    Test teardown, which also removes a worker that the test added.
    Clean Up And Remove Worker    new-worker
    The Cluster Is Stopped
    Remove Every Release
