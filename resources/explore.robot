*** Settings ***
Documentation     Runs random workloads under random faults, and reduces a failure to its smallest combination.
...               'sage-test explore' runs this suite.

Resource          cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Tear Down The Lab
Test Teardown     Heal Every Fault

Test Tags         destructive


*** Variables ***
${MINUTES}    30
${SEED}       ${EMPTY}


*** Test Cases ***
Work Survives Random Faults
    Work Should Survive Random Faults    ${MINUTES} minutes    ${SEED}    lose nothing    fail as documented
