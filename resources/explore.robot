*** Settings ***
Documentation     Work and faults by chance, and the smallest part of them that does harm.
...               'sage-test explore' runs this.

Resource          cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Leave The Lab
Test Teardown     Heal Every Fault

Test Tags         destructive


*** Variables ***
${MINUTES}    30
${SEED}       ${EMPTY}


*** Test Cases ***
Work Survives Whatever Comes
    Work Should Survive Random Faults    ${MINUTES} minutes    ${SEED}    lose nothing    fail as documented
