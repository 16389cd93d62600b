*** Settings ***
Documentation     Faults of the machines themselves: each takes effect and is healed, both seen from outside.
...               What a lab's machines cannot have is skipped with the reason.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      3 minutes
Test Template     Lab Should Inject And Heal The Fault

Test Tags    machines
...          orchestration
...          destructive
...          may-skip:own-kernel
...          may-skip:reset
...          may-skip:clock
...          may-skip:own-disk
...          may-skip:delayed
...          may-skip:cluster-link
...          may-skip:write-protection


*** Test Cases ***    FAULT    TARGET
Lab Can Simulate A Kernel Panic    kernel panic    worker-1
Lab Can Simulate A Hard Reset    reset    worker-1
Lab Can Simulate A Clock Jump    clock jumped    worker-1
Lab Can Simulate A Clock Drift    clock drifting    worker-1
Lab Can Simulate A Packet Delay    delayed    worker-1
Lab Can Simulate A Network Interface Failure    interface down    worker-1
Lab Can Simulate A Slow Disk    disk slow    worker-1
Lab Can Simulate A Disk Failure    disk failed    worker-1
Lab Can Simulate A Read-Only Disk    disk read-only    worker-1
Lab Can Simulate A Read-Only Temp Dir    read-only temp dir    worker-1
