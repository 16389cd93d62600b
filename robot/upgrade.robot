*** Settings ***
Documentation     Upgrades Ray on the nodes of a running cluster. All nodes need the same Ray release, so an upgrade
...               needs a restart of the whole cluster.
...
...               'robot --variable BEFORE:2.49.2 --variable AFTER:2.61.0 robot/upgrade.robot' tries others.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up Without A Supervisor
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        Start The Cluster With Ray Version    ${BEFORE}
Test Teardown     Restore The Configuration
Test Timeout      5 minutes

Test Tags         upgrade    service    slow    may-skip:other-ray


*** Variables ***
${BEFORE}    2.55.1
${AFTER}     ${{ importlib.metadata.version("ray") }}


*** Test Cases ***
Ray Can Be Upgraded And Downgraded By Restarting The Cluster
    Given Install Ray    ${AFTER}    @{NODES}
    When Restart The Cluster
    Then The Operation Should Succeed
    And Ray Version On Every Node Should Be    ${AFTER}
    And A Task Should Run On Nodes    @{NODES}
    When Install Ray    ${BEFORE}    @{NODES}
    And Restart The Cluster
    Then The Operation Should Succeed
    And Ray Version On Every Node Should Be    ${BEFORE}

Rolling Upgrade Is Refused
    [Documentation]    The error names both releases, no worker is stopped, and a running job continues.
    Given Start Driver Script    rounds_until_told.py
    And Install Ray    ${AFTER}    @{NODES}
    When Restart The Cluster    rolling=True
    Then The Operation Should Fail    Ray ${AFTER}    Ray ${BEFORE}    nothing was started
    And Ray Version On Every Node Should Be    ${BEFORE}
    And Driver Script Should Finish Correctly

Worker With A Newer Ray Than The Head Is Not Restarted
    Given Install Ray    ${AFTER}    worker-1
    When Restart Workers
    Then The Operation Should Fail Only On    worker-1
    And Ray Version On Every Node Should Be    ${BEFORE}

One Worker With The Old Ray Version Does Not Block The Upgrade
    [Documentation]    A restart refuses while nothing is stopped yet. A stop and a start go ahead without that worker.
    Given Install Ray    ${AFTER}    head    worker-1
    When Restart The Cluster
    Then The Operation Should Fail    worker-2    Ray ${AFTER}    Ray ${BEFORE}    --no-check
    And Ray Version On Every Node Should Be    ${BEFORE}
    When Stop The Cluster
    And The Operation Should Succeed
    And Start The Cluster
    Then The Operation Should Fail Only On    worker-2
    And The Operation Should Fail    Ray ${AFTER}    Ray ${BEFORE}
    And The Active Workers Should Be    worker-1


*** Keywords ***
Start The Cluster With Ray Version
    [Documentation]    Installs this Ray release on every node, and starts the cluster with it.
    [Arguments]    ${release}
    The Cluster Is Stopped
    FOR    ${section}    IN    head    remote
        Configure    ${section}.ray_command    /opt/ray/bin/ray
        Configure    ${section}.python_path    /opt/ray/bin/python
    END
    Install Ray    ${release}    @{NODES}
    The Cluster Is Running

Ray Version On Every Node Should Be
    [Documentation]    The raylet that runs on each node belongs to this release.
    [Arguments]    ${release}
    FOR    ${node}    IN    @{NODES}
        ${program}=    Run On Node    ${node}    readlink /proc/$(pgrep -x raylet)/exe
        ${packages}=    Evaluate    $program.partition('/ray/core/')[0]
        Run On Node    ${node}    test -d ${packages}/ray-${release}.dist-info
    END
