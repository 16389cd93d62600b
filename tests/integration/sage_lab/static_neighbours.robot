*** Settings ***
Documentation     Faults and cleanups on existing machines, where worker-1 also runs a second Ray of the same user.

Resource          ../../../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster    lean=True
Suite Teardown    Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      4 minutes


*** Test Cases ***
Dependencies Require A Password That The Application Has
    Start Dependency    redis
    Start Dependency    postgresql
    Run On Node    worker-1    redis-cli -h new-worker ping | grep NOAUTH
    Run On Node    worker-1    psql -w -h new-worker -U postgres -l 2>&1 | grep 'no password supplied'
    Submit Job    python job.py    working_dir=${CURDIR}/static_job    expect=PONG

Other Users Cannot Enter The Directories Of The Lab
    ${temp_dir}=    Get Setting    worker.temp_dir
    ${log_dir}=    Get Setting    worker.log_dir
    Run On Node    worker-1    test -r ${temp_dir}/session_latest/logs/raylet.out    user=sage
    Run On Node    worker-1    runuser -u nobody -- test ! -e ${temp_dir}/session_latest
    Run On Node    worker-1    stat -c %a ${log_dir} | grep -x 700    user=sage

Faults Hit The Ray Of The Lab
    [Template]    Fault Should Be Repaired
    # FAULT    TARGET    LASTING    NOTICED    REPAIRED
    raylet killed    worker-1    0 s    noticed=20 s    repaired=120 s
    temp dir emptied    worker-1    0 s    noticed=20 s    repaired=120 s

Keywords Remove Only What Belongs To The Lab
    ${home}=    Get Setting    worker.sage_home
    Run On Node    worker-1    mkdir -p ${home}/deploy/releases/one    user=sage
    Remove Every Release
    Run On Node    worker-1    test ! -e ${home}/deploy    user=sage
    Stop The Supervisor
    Node Should Run Only These Ray Processes    worker-1    raylet
    Kill Cluster Processes On    worker-1
    Node Should Have Stale Session Files    worker-1
    The Cluster Is Stopped
    Node Should Be Clean    worker-1

Service Is Open To The Network Only At Its Own Request
    The Cluster Is Running
    Run Keyword And Expect Error    *would open the service to their whole network*
    ...    Serve Application    ${CURDIR}/../../../resources/applications/shop/serve.yaml
    Run Keyword And Expect Error    *would open the service to their whole network*
    ...    Serve Application    service.py 127.0.0.1    working_dir=${CURDIR}/static_service
    Serve Application    service.py 0.0.0.0    working_dir=${CURDIR}/static_service    expect=hello
    Run On Node    worker-1    test ! -e ~/.sage/applications    user=sage

Fault Of The Whole Machine Is Skipped
    [Tags]    may-skip:dedicated
    Inject Fault    disk full    worker-1
    Node Should Be Clean    worker-1

Keyword For The Whole Machine Is Skipped
    [Tags]    may-skip:dedicated
    Hide Python On All Nodes
    Node Should Be Clean    worker-1

Command For The Whole Machine Is Skipped
    [Tags]    needs:dedicated    may-skip:dedicated
    Run On Node    worker-1    rm -r ~/.sage/deploy    user=sage
    Node Should Be Clean    worker-1
