*** Settings ***
Documentation     The job in the variable JOB without faults, and then under each fault; it has to print EXPECT.
...               'sage-test try' takes its default faults from these rows.

Resource          cluster.resource

Suite Setup       Bring The Lab Up And Submit The Job
Suite Teardown    Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      45 minutes
Test Template     Job Should Survive

Test Tags         destructive


*** Test Cases ***
# FAULT    TARGET    LASTING
A Worker Process Is Killed    worker process killed    each component    0 s
A Raylet Is Killed    raylet killed    each component    0 s
A Worker Loses Its Power    power cut    each component    4 s
A Worker Freezes    frozen    each component    5 s
A Worker Is Cut Off    isolated    each component    5 s
All Nodes Are Busy    cpu hog    every node    10 s
The Dashboard Is Killed    dashboard killed    the head    0 s


*** Keywords ***
Bring The Lab Up And Submit The Job
    [Documentation]    The run without faults is the baseline.
    Bring The Lab Up With A Running Cluster
    Submit Job    python "${JOB}"    expect=${EXPECT}
