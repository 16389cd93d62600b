*** Settings ***
Documentation     Tests the `sage-cluster` commands: their exit status, their output and the nodes they affect. All
...               read-only rows share one running cluster.

Resource          ../resources/cluster.resource
Resource          ../resources/command-line/steps.resource

Suite Setup       Bring The Lab Up Without A Supervisor
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        The Cluster Is Running
Test Timeout      5 minutes

Test Tags         command-line    service    may-skip:new-worker    needs:dedicated    may-skip:dedicated


*** Test Cases ***
Read-Only Commands Print The Expected Output
    [Tags]    smoke    core
    [Template]    Command Should Exit With
    # STATUS    COMMAND    EXPECTED OUTPUT
    0    status    worker-2    running    ALIVE    1 CPU
    0    head status    head    running
    0    worker status    worker-1    worker-2    running
    0    worker list    worker-1    worker-2
    0    info    head_running    True    session_    http://
    0    journal --last 3    start cluster    ok
    0    journal --last 0
    0    logs --lines 1    head    worker-1    worker-2
    0    logs head --log dashboard.log --lines 1
    0    logs worker-1 --grep 'Starting object store' --lines 1    Starting object store
    0    logs head --log monitor.log --grep session_name --lines 1    session_name: session_
    0    wait worker-1 running --within 0
    0    config get head.host    head
    0    config check    good, 2 workers
    0    config reference    `head_port`
    0    --version    version
    0    scale --help    HOST[:PORT]    Examples

The SSH Command Passes On The Remote Status And Output
    [Tags]    core
    Command Should Exit With    7    ssh worker-1 'hostname; exit 7'    worker-1

The Info Command Shows The Configured Head Port
    [Documentation]    The output also has the address at which other machines reach the head, however they resolve its
    ...    name.
    [Tags]    core
    ${port}=    Get Setting    head.head_port
    ${address}=    Get Node Address    head
    Command Should Exit With    0    info    gcs_address    ${address}:${port}

The Head Can Be Specified By Its IP Address
    [Documentation]    A head named by its address is still the head of the same cluster, which can be stopped.
    ${address}=    Get Node Address    head
    Given Configure    head.host    ${address}
    Then Command Should Exit With    0    stop --dry-run    worker-1    end
    [Teardown]    Restore The Configuration

Two Workers On One Host Cannot Share A Temp Dir
    [Documentation]    Two workers with the same directory on one machine would end each other's Ray.
    ${directory}=    Get Setting    worker.temp_dir
    Given Configure    ssh.workers    [{host: worker-1}, {host: worker-1, name: second, temp_dir: "${directory}"}]
    Then Command Should Exit With    1    start --dry-run    the Ray of another node, 'worker-1', runs on this machine
    [Teardown]    Restore The Configuration

Dry Run Lists Every Step
    Command Should Exit With    0    restart --dry-run    , then start Ray
    Json Output Should Contain Value    restart --dry-run    nodes.2.details.already_running    false
    Command Should Exit With    0    scale add new-worker --dry-run    start Ray, then put it into the configuration
    Command Should Exit With    0    scale remove worker-1 --dry-run    drain it, then end    , then take it out of the

Failing Commands Explain The Error
    [Documentation]    Exit status 1, and the error says what to do. Nothing on any node changes.
    [Tags]    smoke    core
    [Template]    Command Should Exit With
    # STATUS    COMMAND    EXPECTED ERROR
    1    worker start worker-9    no worker worker-9    worker-1, worker-2
    1    worker stop worker-1 worker-9    no worker worker-9
    1    logs worker-9    no node worker-9    worker-1, worker-2
    1    logs worker-1 --log gcs_server.out    gcs_server.out    raylet.out
    1    logs head --log none.log    none.log    gcs_server.out
    1    scale remove no-such-node    no-such-node
    1    scale add worker-1 no-such-node    ok    already running    no-such-node
    1    config init    there already
    1    config get head.nothing    head.nothing
    1    config set head.head_port 70000    1 to 65535
    1    config set head.nothing 1    head.nothing    --force
    1    deploy    deploy.project
    1    deploy --rollback    worker-1

Token File With Insecure Permissions Is Refused
    [Documentation]    The token lets anyone run code on the nodes, so a group-readable file is refused. A private,
    ...    hand-written token with a newline is accepted; the dry run then fails because Ray was started without it.
    [Tags]    core
    Given Configure    cluster.auth_token_path    ${OUTPUT DIR}/token
    And Create Ssh Key    ${OUTPUT DIR}/token
    And Evaluate    os.chmod($output_dir + "/token", 0o640)
    Then Command Should Exit With    1    start --dry-run    other users can read    chmod 600
    When Evaluate    pathlib.Path($output_dir, "token").write_text("written-by-a-person\\n")
    And Evaluate    os.chmod($output_dir + "/token", 0o600)
    Then Command Should Exit With    1    start --dry-run    another authentication than configured
    [Teardown]    Restore The Configuration

Invalid Arguments Cause A Usage Error
    [Documentation]    Exit status 2, and the usage.
    [Tags]    smoke    core
    [Template]    Command Should Exit With
    # STATUS    COMMAND    EXPECTED ERROR
    2    begin    No such command
    2    scale grow worker-1    'add', 'remove'
    2    scale add    HOST
    2    start --now    --now
    2    --wait nan start    not a number of seconds
    2    --wait -1 stop    not a number of seconds
    2    journal --last -1    --last
    2    wait worker-1 well    running    hung
    2    logs worker-1 --lines 0    --lines
    2    config set head.head_port    VALUE
    2    deploy --rollback --dry-run    --rollback

JSON Output Has The Expected Values
    [Tags]    smoke    core
    [Template]    Json Output Should Contain Value
    # COMMAND    KEY    VALUE
    status    head_running    true
    status    active_workers    [worker-1, worker-2]
    status    workers.1.state    running
    head status    0.name    head
    worker status    1.ray_state    ALIVE
    worker list    ${EMPTY}    [worker-1, worker-2]
    info    active_workers    [worker-1, worker-2]
    config get head.host    ${EMPTY}    head
    journal --last 1    0.event    end

Operations Affect Only The Specified Nodes
    [Documentation]    Each row starts where the previous one ended. Nodes that are not named keep running untouched.
    [Template]    Command Should Affect Only These Nodes
    # COMMAND    TOUCHED    RUNNING AFTERWARDS
    start    ${EMPTY}    head    worker-1    worker-2
    reconcile    ${EMPTY}    head    worker-1    worker-2
    restart --dry-run    ${EMPTY}    head    worker-1    worker-2
    stop --dry-run    ${EMPTY}    head    worker-1    worker-2
    scale remove worker-1 --dry-run    ${EMPTY}    head    worker-1    worker-2
    worker stop worker-1    worker-1    head    worker-2
    worker start worker-1 worker-1    worker-1    head    worker-1    worker-2
    worker restart --rolling worker-2    worker-2    head    worker-1    worker-2
    worker stop worker-2    worker-2    head    worker-1
    restart --rolling    worker-1 worker-2    head    worker-1    worker-2
    scale remove worker-1 worker-1    worker-1    head    worker-2
    worker stop --force    worker-2    head
    scale add worker-1 worker-2    worker-1 worker-2    head    worker-1    worker-2
    stop    head worker-1 worker-2
    stop --force    ${EMPTY}
    [Teardown]    Restore The Configuration

Log Follow Mode Prints New Lines
    [Documentation]    The output begins with the last lines and loses none. A line written in two pieces is shown
    ...    whole, invalid UTF-8 does no harm, and log rotation is followed.
    ${directory}=    Get Setting    head.temp_dir
    VAR    ${log}=    '${directory}/session_latest/logs/followed.log'
    Given Run On Node    head    printf 'begun \\377\\nlast\\n' > ${log}    user=sage
    Then Command Should Exit With    0    logs head head --log followed.log --lines 1    head \ last\nhead \ last
    When Run On Node    head
    ...    set -e; for i in $(seq 200); do echo $i; pidof -q tail || sleep .02; done >>${log} 2>/dev/null &
    And Start Background Operation    head    logs    --log    followed.log    --follow    --lines    1000
    Then Background Operation Should Print    begun
    ${numbers}=    Evaluate    "\\n".join(map(str, range(1, 201)))
    And Background Operation Should Print    ${numbers}    within=20 s
    When Run On Node    head    { printf 'in two ' && sleep 1.2 && echo pieces; } >> ${log}
    Then Background Operation Should Print    in two pieces    within=5 s
    When Run On Node    head    mv ${log} ${log}.1 && echo in a new file > ${log}    user=sage
    Then Background Operation Should Print    in a new file    within=20 s
    [Teardown]    Interrupt The Background Operation

Logs Are Read From The Specified Worker
    [Tags]    core
    ${directory}=    Get Setting    worker.temp_dir
    VAR    ${log}=    '${directory}/session_latest/logs/own.log'
    Given Run On Node    worker-2    { echo of the second && seq 20; } > ${log}    user=sage
    Then Command Should Exit With    0    logs worker-2 --log own.log    of the second
    When Start Background Operation    logs    worker-2    --log    own.log    --follow    --grep    o    --lines    9
    And Run On Node    worker-2    for i in 1 2 3 4; do sleep 0.4 && echo and more || exit; done >> ${log}
    Then Background Operation Should Print    of the second\nand more    within=5 s
    [Teardown]    Interrupt The Background Operation

Workers Keep Running When A Restart Cannot Reach The Head
    [Documentation]    The workers keep running; the check after every operation verifies that.
    [Tags]    core
    Given Configure    head.ssh_port    2222
    When Restart The Cluster
    Then The Operation Should Fail    head    nothing was stopped
    When Start Workers    worker-1
    Then The Operation Should Fail    head    nothing listens on this port
    [Teardown]    Restore The Configuration

Interrupted Operation Reports Its Progress
    Given Slow Down Ray Shutdown On Node    worker-2
    And Start Background Operation    worker    stop    worker-2
    And Wait Until Keyword Succeeds    20 s    0.2 s    Run On Node    worker-2    ! pgrep -x raylet
    When Interrupt The Background Operation
    Then Background Operation Should Print    interrupted. worker-2:
    And Node Should Be    worker-2    stopped    within=1 minute

Status Reports A Missing Worker
    [Setup]    Start Only The Head And The Second Worker
    [Template]    Command Should Exit With
    # STATUS    COMMAND    EXPECTED OUTPUT
    1    status    worker-1    stopped    worker-2    running
    1    worker status    worker-1    stopped    worker-2    running
    0    head status    running

The Reconcile Command Drains A Node That Is Not In The Configuration
    [Documentation]    Ray was started on a machine that is not in the configuration. It is drained even while a
    ...    configured worker does not answer. That worker does not block a restart of the others; a rolling restart is
    ...    refused until it is removed from the configuration.
    [Tags]    may-skip:slow-lab
    Given Start Ray Manually    new-worker
    Then Command Should Exit With    0    status    new-worker: Ray calls it ALIVE    not in the configuration
    And Command Should Exit With    0    reconcile --dry-run    drain it
    When Add Worker To The Configuration    no-such-node
    Then Command Should Exit With    1    reconcile    no-such-node
    And Wait Until Keyword Succeeds    5 s    0.5 s    Ray Should Not Be Running On Node    new-worker
    And Command Should Exit With    1    worker restart --rolling worker-1    no-such-node is away
    And Command Should Exit With    1    restart    no-such-node
    And The Active Workers Should Be    @{WORKERS}
    When Command Should Exit With    0    config remove-worker no-such-node
    Then Command Should Exit With    0    worker restart --rolling worker-1
    [Teardown]    Clean Up And Remove Worker    new-worker

No Worker Is Removed While The Head Is Unreachable
    [Documentation]    Only the head's Ray can drain a worker, or tell whether an unreachable worker is still in the
    ...    cluster. Removal is also refused when the head is reachable but its Ray hangs.
    [Tags]    destructive
    ${port}=    Get Setting    head.ssh_port
    Given Configure    head.ssh_port    2222
    And Add Worker To The Configuration    no-such-node
    Then Command Should Exit With    1    restart    nothing was stopped
    And Command Should Exit With    1    scale remove worker-1    worker-1: it cannot be drained
    And Command Should Exit With    1    scale remove no-such-node    does not resolve
    When Configure    head.ssh_port    ${port}
    And Inject Fault    gcs stopped    the head
    Then Command Should Exit With    1    scale remove no-such-node    does not resolve
    [Teardown]    Clean Up After The Test

Failed Restart Does Not Disable Automatic Repair
    [Documentation]    First the head restarts without a dashboard or a usable log directory, and does not wait for the
    ...    workers, which keep running. Then two restarts fail. The head and the workers must still be marked as wanted,
    ...    so that a supervisor would try again; the check after every operation verifies that.
    Given Configure    head.dashboard    false
    And Configure    head.log_dir    /proc/nowhere
    And Configure    cluster.stop_timeout    60
    When Restart The Head
    Then The Operation Should Succeed    within=45 s
    When Configure    head.env    {RAY_START_HOOK: no_such_hook.run}
    And Restart The Head
    Then The Operation Should Fail    head    no_such_hook
    When Restart The Cluster
    Then The Operation Should Fail    head    no_such_hook
    [Teardown]    Restore The Configuration

Worker Restart Is Refused While The Head Is Stopped
    [Documentation]    Workers could not rejoin without a head, so they keep running their work. A forced stop waits for
    ...    no process. `status --watch` shows that the head stopped, and its logs can still be read.
    ${session}=    Get Ray Session
    Given Start Background Operation    status    --watch
    And Background Operation Should Print    "state": "running"
    And Slow Down Ray Shutdown On Node    head
    When Command Should Affect Only These Nodes    head stop --force    head    worker-1    worker-2
    Then The Operation Should Succeed    within=10 s
    And Background Operation Should Print    "state": "stopped"
    And Command Should Exit With    0    logs head --log monitor.log --grep session_name    ${session}
    ${before}=    Get Raylet Identity    worker-1
    And Command Should Exit With    1    worker restart worker-1    the head does not run
    And Raylet Should Not Have Restarted    worker-1    ${before}
    When Slow Down Ray Shutdown On Node    worker-2
    And Command Should Affect Only These Nodes    worker stop --force worker-2    worker-2    worker-1
    Then The Operation Should Succeed    within=10 s
    When Slow Down Ray Shutdown On Node    worker-1
    And Command Should Affect Only These Nodes    stop --force    worker-1
    Then The Operation Should Succeed    within=10 s
    [Teardown]    Interrupt The Background Operation

Logs Of Earlier Sessions Are Kept
    [Documentation]    The newest logs are shown, even if the head died and continued in the same session.
    ${session}=    Get Ray Session
    ${place}=    Get Setting    head.log_dir
    VAR    ${logs}=    '/home/sage/${place}[2:]/head'
    Given Run On Node    head    rm -rf ${logs} && mkdir -p ${logs}/${session}    user=sage
    And Run On Node    head    cd ${logs} && seq -f session_20%g-01_0_0_0 20 26 | xargs mkdir    user=sage
    Then Command Should Exit With    0    logs head --log monitor.log --grep session_name    ${session}
    When Configure    cluster.stop_timeout    2
    And Slow Down Ray Shutdown On Node    head
    And Stop The Head
    Then The Operation Should Succeed    within=15 s
    And Command Should Exit With    0    logs head --log monitor.log --grep session_name    ${session}
    And Run On Node    head    cd ${logs} && ls -d session_2020*
    [Teardown]    Restore The Configuration

Commands Report That The Cluster Is Stopped
    [Setup]    The Cluster Is Stopped
    [Template]    Command Should Exit With
    # STATUS    COMMAND    EXPECTED OUTPUT
    1    status    head    stopped
    1    worker status    worker-1    stopped
    1    worker start worker-1    the head does not run    sage-cluster head start
    1    worker restart worker-1    the head does not run
    1    scale add new-worker    the head does not run
    0    info    head_running    False

Configured Resources Are Passed To Ray
    [Documentation]    A dry run shows the commands that would start Ray, with all amounts, even 0. On the head, Ray is
    ...    found where `pip install --user` puts it, even if no login script has it in PATH.
    [Setup]    The Cluster Is Stopped
    ${ray}=    Get Setting    head.ray_command
    Given Run On Node    head
    ...    cd && touch .bash_profile && mkdir -p .local/bin && ln -s ${ray} .local/bin/ray    user=sage
    And Configure    head.ray_command    null
    And Configure    head.python_path    null
    And Configure    remote.ray_command    null
    And Configure    head.num_cpus    0
    And Configure    head.labels    {zone: east, disk: fast}
    And Configure    worker.num_gpus    2
    And Configure    worker.memory    100000000
    And Configure    worker.resources    {fast_disk: 3}
    Then Command Should Exit With    0    start --dry-run    --num-cpus=0    --labels=zone=east,disk=fast
    ...    --num-gpus=2    --memory=100000000    "fast_disk": 3
    ...    /home/sage/.local/bin/ray start
    When Configure    worker.bind_host    head
    Then Command Should Exit With    1    start --dry-run    worker.bind_host    not an address of this machine
    [Teardown]    Remove The Symlink And Restore The Configuration

Head Address And Worker Temp Dir Are Passed To Ray
    [Documentation]    Every worker gets the head's own address. Directories may contain the names of node and user.
    [Setup]    The Cluster Is Stopped
    ${address}=    Get Node Address    head
    Given Configure    worker.temp_dir    /tmp/ray_{user}_{name}
    Then Command Should Exit With    0    start --dry-run    --address=${address}:    --temp-dir=/tmp/ray_sage_worker-2
    When Configure    head.bind_host    worker-1
    Then Command Should Exit With    1    start --dry-run    head.bind_host    not an address of this machine
    [Teardown]    Restore The Configuration

Dry Run Reports Settings That Would Break A Start
    [Documentation]    A configured value, and the error that a dry run reports for it.
    [Setup]    Stop The Cluster And Create A Directory Owned By Another User
    [Template]    Dry Run Should Reject The Setting
    # KEY    VALUE    EXPECTED ERROR
    head.ray_command    no-such-ray    'no-such-ray' is not an executable file
    head.conda_env    nothing    conda environment 'nothing' is not on this node
    head.setup_commands    ["no-such-command", "true"]    a command of setup_commands failed    no-such-command
    head.env    {RAY_AUTH_MODE: token}    the configuration names no token
    head.temp_dir    /srv/ray    no right to write to /srv
    head.temp_dir    /tmp/of-daemon    belongs to user 'daemon'
    head.ray_client_server_port    999    port 999 (head.ray_client_server_port) is for root alone
    head.ray_args    ["--metrics-export-port", "999"]    port 999 (--metrics-export-port in head.ray_args)
    head.ray_args    ["--no-such-option"]    'ray start' would refuse    no-such-option
    worker.bind_host    no-such-node    worker-1    does not resolve on this node
    [Teardown]    Run On Node    head    rmdir /tmp/of-daemon

Dry Run Reports A Port In Use
    [Documentation]    Covers the ports of the GCS, the dashboard and Ray Client, even if a port is in use on one
    ...    address only. The error names the process if the cluster's user can see it.
    [Tags]    destructive
    [Setup]    The Cluster Is Stopped
    ${port}=    Get Setting    head.head_port
    Given Inject Fault    port taken    the head
    Then Command Should Exit With    1    start --dry-run    port ${port} (head.head_port) is taken by
    When Configure    head.head_port    6700
    And Configure    head.dashboard_port    ${port}
    Then Command Should Exit With    1    start --dry-run    port ${port} (head.dashboard_port) is taken by
    When Configure    head.dashboard_port    6701
    And Configure    head.ray_client_server_port    ${port}
    Then Command Should Exit With    1    start --dry-run    port ${port} (head.ray_client_server_port) is taken by
    VAR    ${server}=    set -e; cd /; setsid python3 -m http.server --bind head 6701 </dev/null >/dev/null 2>&1 &
    When Run On Node    head    ${server} echo $! > /tmp/server.pid    user=sage
    Then Wait Until Keyword Succeeds    5 s    0.5 s
    ...    Command Should Exit With    1    start --dry-run    port 6701    is taken by process    http.server
    [Teardown]    Stop The Web Server And Clean Up
