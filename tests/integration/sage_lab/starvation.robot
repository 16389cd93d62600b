*** Settings ***
Documentation     Each test fails. test_uml_starvation.py checks who is blamed.

Resource          ../../../resources/cluster.resource

Suite Setup       Bring The Lab Up Without A Supervisor
Suite Teardown    Tear Down The Lab
Test Setup        The Cluster Is Running
Test Teardown     Restore The Configuration

Test Tags         minimal-ray


*** Test Cases ***
Start That Sleeps
    Start Should Succeed After    sleep 1000

Start That Spins
    Start Should Succeed After    while :; do :; done

Status Of A Starved Head
    Given Configure    cluster.answer_timeout    2
    And Run On Node    head    for n in $(seq 60); do setsid sh -c 'while :; do :; done' load >/dev/null 2>&1 & done
    ...    user=sage    timeout=2 minutes
    # The probe that an earlier status has left would answer at little cost.
    And Run On Node    head    kill $(ps -C sage-program -o pid=) || true    user=sage    timeout=2 minutes
    Then Node Should Be    head    running
    [Teardown]    End The Load


*** Keywords ***
Start Should Succeed After
    [Arguments]    ${command}
    Configure    cluster.answer_timeout    5
    Configure    worker.setup_commands    ["${command}"]
    Restart Workers    worker-1
    The Operation Should Succeed

End The Load
    Run On Node    head    kill $(ps -u sage -o pid=,args= | awk '$NF == "load" { print $1 }')    user=sage
    ...    timeout=2 minutes
    Restore The Configuration
