*** Settings ***
Documentation     Each row of faults.csv is a test. Edit it in a spreadsheet, and save it as "CSV UTF-8".
...               If check says "Unassigned requiered argument", it has semicolons: remove dialect=excel.
...               Needs DataDriver: pip install robotframework-datadriver

Resource          SageLibrary/cluster.resource
Library           DataDriver    faults.csv    dialect=excel    encoding=utf_8_sig

Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      3 minutes
Test Template     Row Should Be Repaired

Test Tags         destructive    may-skip:power    may-skip:dashboard


*** Test Cases ***
Fault ${fault} On ${target}
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    raylet killed    worker-1    0 s    2 s    60 s


*** Keywords ***
Row Should Be Repaired
    [Documentation]    The arguments are named like the columns.
    [Arguments]    ${fault}    ${target}    ${lasting}    ${noticed}    ${repaired}
    Fault Should Be Repaired    ${fault}    ${target}    ${lasting}    ${noticed}    ${repaired}
