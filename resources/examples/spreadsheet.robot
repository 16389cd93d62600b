*** Settings ***
Documentation     Each row of a fault table is a test. `sage-test run faults.csv` needs no suite; this one gives a
...               table its own setup or timeout. Needs DataDriver: pip install robotframework-datadriver

Resource          SageLibrary/cluster.resource
Library           DataDriver    ${TABLE}    reader_class=SageLibrary.tables.data_driver.FaultTableReader

Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Tear Down The Lab
Test Setup        The Cluster Is Running
Test Teardown     Clean Up After The Test
Test Timeout      10 minutes
Test Template     Row Should Pass

Test Tags         destructive    may-skip:power    may-skip:dashboard


*** Variables ***
${TABLE}    faults.csv


*** Test Cases ***
Row Of The Table
    # KEYWORD    ARGUMENTS    NAMED
    Fail    ${{ ["DataDriver has read no row."] }}    ${{ {} }}


*** Keywords ***
Row Should Pass
    [Documentation]    Runs the keyword that the row's expectation stands for.
    [Arguments]    ${keyword}    ${arguments}    ${named}
    Run Keyword    ${keyword}    @{arguments}    &{named}
