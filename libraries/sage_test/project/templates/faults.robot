*** Settings ***
Documentation     Each row injects a fault and sets how fast the cluster must detect and repair it. Add rows.
...               'sage-lab faults list' shows all faults, 'sage-lab vocabulary' all keywords.

Resource          SageLibrary/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      5 minutes

# A row that the lab cannot run makes its test inconclusive, unless a tag allows the gap. Existing machines lack these.
Test Tags         may-skip:power    may-skip:cluster-link


*** Test Cases ***
A Lost Worker Comes Back
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    raylet killed    one worker    0 s    noticed=2 s    repaired=60 s
    power cut    one worker    4 s    noticed=5 s    repaired=60 s

A Short Partition Restarts Nothing
    [Template]    Fault Should Need No Repair
    # FAULT    TARGET    LASTING    NOTICED
    isolated    worker-1    3 s    noticed=5 s
