*** Settings ***
Documentation     The three cases of SAGE's requirement, and its functions that the lifecycle suite does not call.
...               Every test asks only for what any manager can do, so that the suite also tests SAGE's own.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        The Cluster Is Running
Test Teardown     Restore The Configuration
Test Timeout      6 minutes

Test Tags    requirement
...          orchestration
...          minimal-ray
...          may-skip:managers
...          may-skip:new-worker
...          needs:dedicated
...          may-skip:dedicated


*** Test Cases ***
Cluster Starts And Stops As Its Status Says
    [Setup]    The Cluster Is Stopped
    When Start The Cluster
    Then The Operation Should Succeed
    And Node Should Be    head    running
    And The Active Workers Should Be    @{WORKERS}
    When Stop The Cluster
    Then The Operation Should Succeed
    And Node Should Be    head    stopped
    And No Worker Should Be Active

Remote Command Reports Success And Failure
    [Template]    Remote Command Result Should Be
    # NODE    COMMAND    SUCCEEDS
    worker-1    true    yes
    worker-1    false    no
    worker-1    sleep 4    no    within=2 s

Failed Worker Is Active Again Within 30 Seconds
    [Tags]    destructive
    When Simulate Failure    worker-1
    Then Worker Should Recover Automatically    worker-1    within=30 s

Worker That Is Added To The Configuration Joins By Scaling
    When Add Worker To The Configuration    new-worker
    Then The Configured Workers Should Be    @{WORKERS}    new-worker
    When Scale The Cluster    add    new-worker
    Then The Operation Should Succeed
    And The Active Workers Should Be    @{WORKERS}    new-worker
    When Scale The Cluster    remove    new-worker
    Then The Operation Should Succeed
    And The Configured Workers Should Be    @{WORKERS}

Workers Stop, Start And Restart Without The Head
    ${head}=    Get Raylet Identity    head
    When Stop Workers
    Then The Operation Should Succeed
    And No Worker Should Be Active
    When Start Workers
    Then The Operation Should Succeed
    And The Active Workers Should Be    @{WORKERS}
    ${worker}=    Get Raylet Identity    worker-1
    When Restart Workers
    Then The Operation Should Succeed
    And Raylet Should Have Restarted    worker-1    ${worker}
    And Raylet Should Not Have Restarted    head    ${head}

Project Is Deployed To Every Worker
    Given Use A Directory As The Project    greeting
    And Write Project File    src/greeting/words.py    GREETING = "Sent to all"
    When Deploy The Project
    Then The Operation Should Succeed
    And Every Worker Should Have A File With    Sent to all
    [Teardown]    Remove The Deployed Project

Head Restarts In Its Conda Environment
    ${before}=    Get Ray Session
    Given Set The Head's Conda Environment    sage
    When Restart The Head
    Then The Operation Should Succeed
    And A New Ray Session Should Be Running    ${before}
    And Raylet Environment Variable Should Be    head    CONDA_DEFAULT_ENV    sage


*** Keywords ***
Set The Head's Conda Environment
    [Documentation]    Configures the head to use the Ray of this conda environment from its next start.
    [Arguments]    ${name}
    Configure    head.conda_env    ${name}
    Configure    head.ray_command    null
    Configure    head.python_path    null

Every Worker Should Have A File With
    [Documentation]    Fails unless the text is in a Python file below the home directory of each worker.
    [Arguments]    ${text}
    FOR    ${worker}    IN    @{WORKERS}
        Run On Node    ${worker}    grep -rqs --include '*.py' '${text}' ~    user=sage
    END

Remove The Deployed Project
    [Documentation]    Test teardown: removes our releases, and the checkouts that SAGE has unpacked from our bundle.
    Restore The Configuration
    Remove Every Release
    FOR    ${worker}    IN    @{WORKERS}
        Run On Node
        ...    ${worker}
        ...    grep -ls 'A stand-in' ~/SAGE*/quickstart.sh | xargs -r dirname | xargs -r rm -r || true
        ...    user=sage
    END
