*** Settings ***
Documentation     Tests real-world machines: login scripts, firewalls, hosts files and other users.
...               docs/commands.md#cluster-set-ups lists all set-ups that were tried, also those that need no lab.

Library           Process
Resource          ../resources/cluster.resource
Resource          ../resources/firewall.resource

Suite Setup       Bring The Lab Up    lean=True
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Setup        The Cluster Is Stopped
Test Timeout      4 minutes

Test Tags         field    service    destructive    may-skip:dashboard    needs:dedicated    may-skip:dedicated


*** Test Cases ***
Cluster Starts Despite Noisy Or Slow Shell Login Scripts
    [Documentation]    One script prints no newline, one reads all input, and one is slow and puts a broken Python first
    ...    in PATH. A file in the home directory shadows a Python module. The start and the supervisor must still work,
    ...    and Ray must get the variables that setup_commands export.
    Given Set The Login Script On Node    head    printf 'mail for you'
    And Set The Login Script On Node    worker-1    cat > /dev/null
    And Set The Login Script On Node    worker-2    sleep 3; PATH=~/old:$PATH
    And Run On Node    worker-2    mkdir -p ~/old && cp /bin/false ~/old/python3    user=sage
    And Run On Node    worker-1    echo 'raise SystemExit("not yours")' > ~/tty.py    user=sage
    And Configure    worker.setup_commands    ["export MODULE=loaded"]
    Then Remote Command Result Should Be    worker-1    true    yes
    When Start The Cluster
    Then The Operation Should Succeed
    And Raylet Environment Variable Should Be    worker-2    MODULE    loaded
    And Supervisor Should See All Nodes Running    within=1 minute
    [Teardown]    Restore The Login Script On Nodes    @{NODES}

Killing The Start Command During SSH Login Cancels The Start
    [Documentation]    The controller is killed while a slow login script delays its command.
    Given Set The Login Script On Node    head    sleep 2
    And Start Background Operation    start
    And Wait Until Keyword Succeeds    20 s    0.2 s    Run On Node    head    pgrep -u sage -x sleep
    When Kill The Background Operation
    Then Wait Until Keyword Succeeds    10 s    0.2 s    Run On Node    head    ! pgrep -u sage 'bash|timeout'
    And Ray Should Not Be Running On Node    head
    [Teardown]    Restore The Login Script On Nodes    head

Cluster Starts With Any Login Shell
    [Documentation]    Skipped on machines that do not have these shells. Open sessions keep the former shell: all
    ...    connections are broken, and the start makes new ones.
    Given Set The Login Shell On Node    head    fish
    And Set The Login Shell On Node    worker-1    tcsh
    And Set The Login Shell On Node    worker-2    zsh
    And Kill Cluster Processes On    @{NODES}
    When Start The Cluster
    Then The Operation Should Succeed
    And Supervisor Should See All Nodes Running
    [Teardown]    Restore The Login Shell On Nodes    @{NODES}

Start Command Detects A Firewall That Allows Only SSH
    [Documentation]    Ray would call the worker ALIVE, and its first task would hang. The same happens when only the
    ...    ports of Ray's worker processes are closed. No raylet is left there, as Ray would give it work. The workers
    ...    have to reach the head as well, on every port of its raylet. The error names the machine to open.
    ${address}=    Get Node Address    head
    Given Block All Ports Except Ssh On Node    worker-2
    And Block Ray Worker Ports On Nodes    worker-1
    And Configure    recovery.enabled    false
    When Start The Cluster
    Then The Operation Should Fail    worker-1: Ray's packets do not pass    worker-2: Ray's packets    ufw allow
    And Ray Should Not Be Running On Node    worker-1
    And Ray Should Not Be Running On Node    worker-2
    When Block One Raylet Port On Node    head
    Then Command Should Exit With    1    start --dry-run    worker-1: Ray's packets do not pass
    ...    let ${address} accept
    [Teardown]    Remove The Firewall From Nodes    worker-1    worker-2    head

Worker With A Different Python Version Is Refused
    [Documentation]    Ray joins only nodes with the same Python version. Here a script reports 3.0.0 for the worker.
    ${python}=    Get Setting    remote.python_path
    ${program}=    Catenate    SEPARATOR=\n    \#!/bin/sh    ${python} "$@" | sed 1s/.*/3.0.0/
    ${write}=    Catenate    cd && echo '${program}' > python-old && echo '\#!/home/sage/python-old' > ray-old &&
    ...    chmod +x python-old ray-old
    Given Run On Node    worker-1    ${write}    user=sage
    And Configure    ssh.workers.0.ray_command    /home/sage/ray-old
    And Configure    ssh.workers.0.python_path    ${python}
    Then Command Should Exit With    1    start --dry-run    on Python 3.0.0 would run here, but the head has
    [Teardown]    Restore The Configuration

Workers Need A Recent Ray Version To Survive A Head Outage
    [Documentation]    An older Ray would ignore recovery.keep_workers. Here a script reports one for the head.
    ${python}=    Get Setting    head.python_path
    ${program}=    Catenate    SEPARATOR=\n    \#!/bin/sh
    ...    case "$*" in *gcs_storage_path) echo 2.40.0 False; exit;; esac    exec ${python} "$@"
    Given Run On Node    head    cd && echo '${program}' > python-old && chmod +x python-old    user=sage
    And Configure    head.python_path    /home/sage/python-old
    And Configure    recovery.keep_workers    true
    Then Command Should Exit With    1    start --dry-run    recovery.keep_workers needs    Ray 2.40.0 has not
    [Teardown]    Restore The Configuration

Restart With A Broken Configuration Leaves The Cluster Running
    [Documentation]    The configuration has a mistake: a restart reports it, and stops nothing.
    [Setup]    The Cluster Is Running
    ${before}=    Get Raylet Identity    worker-1
    Given Configure    head.ray_command    /nowhere/ray
    When Restart The Cluster
    Then The Operation Should Fail    /nowhere/ray    nothing was stopped
    When Restart The Head
    Then The Operation Should Fail    /nowhere/ray    nothing was stopped
    And Supervisor Should See All Nodes Running
    And Raylet Should Not Have Restarted    worker-1    ${before}
    [Teardown]    Restore The Configuration

Cluster Starts If The Head's Name Resolves To Loopback
    [Documentation]    Debian's installer gives a machine's name the address 127.0.1.1, which no worker could use. How a
    ...    worker resolves the name does not matter either.
    Given Map The Head's Host Name To Loopback On Nodes    head    worker-1
    When Start The Cluster
    Then The Operation Should Succeed
    And A Task Should Run On Nodes    @{NODES}
    [Teardown]    Restore The Hosts File On Nodes    head    worker-1

Cluster Can Be Managed From The Head Node
    [Documentation]    The head is localhost then, as in every new configuration, and workers get an address that
    ...    reaches it. Here a tunnel makes this machine's localhost the head, whose own name resolves only to itself.
    ...    The cluster can still be stopped when the configuration has the head's name again.
    ${address}=    Get Node Address    head
    Given Forward A Local Port To The Head    2222
    And Map The Head's Host Name To Loopback On Nodes    head
    And Configure    head.host    localhost
    And Configure    head.ssh_port    2222
    And Configure    ssh.host_keys    accept-new
    And Configure    recovery.enabled    false
    Then Wait Until Keyword Succeeds    20 s    1 s
    ...    Command Should Exit With    0    start --dry-run    --address=${address}:
    When Command Should Exit With    0    start
    Then Command Should Exit With    0    info    gcs_address    ${address}:
    When Restore The Configuration
    Then Command Should Exit With    0    stop
    [Teardown]    Run Keywords    Close The Tunnel To The Head    AND    Restore The Hosts File On Nodes    head

User ID Replaces A Long User Name In The Temp Dir Path
    [Documentation]    Ray's sockets allow only short paths: in the directory's name the user's number replaces a long
    ...    name. Here the directory will be on a disk of its own, whose free space the status shows.
    ${number}=    Run On Node    worker-1    id -u sage
    ${free}=    Run On Node    worker-1    df --output=avail -B1 /dev/shm | tail -n 1
    Given Set A Long User Name On Node    worker-1
    And Configure    worker.temp_dir    /dev/shm/{user}
    Then Command Should Exit With    0    start --dry-run    --temp-dir=/dev/shm/${number.strip()}
    And Json Output Should Contain Value    worker status    0.free_bytes    ${free}
    [Teardown]    Restore The User Name On Node    worker-1

New Firewall Rule Is Reported Without Stopping The Worker
    [Documentation]    A start names only the worker that the head can no longer reach. Its raylet keeps running.
    [Setup]    The Cluster Is Running
    Given Block Ray Worker Ports On Nodes    worker-1
    When Start Workers
    Then The Operation Should Fail Only On    worker-1
    And Node Should Run Only These Ray Processes    worker-1    raylet
    [Teardown]    Remove The Firewall From Nodes    worker-1

Failed Start Shows Ray's Output
    [Documentation]    Here a script in place of `ray` prints the environment that it got. A file in the home directory
    ...    that is named like a module of Python does no harm, and no token is left where no Ray runs. The script is
    ...    found by the PATH that setup_commands set, and given up after cluster.start_timeout.
    Given Install A Fake Ray On Node    head
    And Configure    head.ray_command    says
    And Configure    head.setup_commands    ["load BY=setup_commands", "load LOADED=yes", "load PATH=$PATH:$HOME"]
    And Configure    head.env    {BY: env}
    And Configure    cluster.auth_token_path    ${OUTPUT DIR}/token
    And Configure    cluster.answer_timeout    60
    And Configure    cluster.start_timeout    3
    When Start Background Operation    head    start
    Then Background Operation Should End    within=40 s
    And The Operation Should Fail    gave up after    PATH=/home/sage:    BY=env LOADED=yes
    And Run On Node    head    ! find /tmp/ray -name '*token' | grep .
    [Teardown]    Remove The Fake Ray From Node    head

Another User's Ray Is Left Alone
    [Documentation]    The other user cannot read the cluster's token, with which anybody could run anything on all
    ...    nodes. The token outlives a crash, a start with another one is refused, and a stop removes it.
    Given Start Ray As Another User On Node    worker-1
    And Configure    cluster.auth_token_path    ${OUTPUT DIR}/token
    When Start The Cluster
    Then The Operation Should Succeed
    And The Whole Cluster Should Be Running
    And Run On Node    worker-1    find -L /tmp/ray -name '*token' -user sage -perm 600 | grep .
    When Simulate Failure    worker-2
    Then Worker Should Recover Automatically    worker-2    within=1 minute
    And Fault Should Be Repaired    dashboard killed    the head    0 s    noticed=5 s    repaired=45 s
    When Evaluate    pathlib.Path(shutil.copy($output_dir + "/token", $output_dir + "/wrong")).write_text("x" * 16)
    And Configure    cluster.auth_token_path    ${OUTPUT DIR}/wrong
    Then Command Should Exit With    1    start --dry-run    another authentication than configured
    And Wait Until Keyword Succeeds    20 s    0.5 s    The Dashboard Should Answer
    When Stop The Cluster
    Then The Operation Should Succeed
    And Run On Node    worker-1    pgrep -u neighbour raylet
    And Run On Node    worker-1    ! find /tmp/ray -name '*token' | grep .
    [Teardown]    Remove The Second User Account From Node    worker-1

GCS And Dashboard Refuse Clients Without The Token
    [Documentation]    The GCS and the dashboard refuse a client without the token. By default the dashboard cannot be
    ...    reached from another machine at all.
    Given Configure    cluster.auth_token_path    ${OUTPUT DIR}/token
    And Command Should Exit With    0    config unset head.dashboard_host
    When Start The Cluster
    Then The Operation Should Succeed
    And Live Ray Nodes Should Be    @{NODES}
    And The Gcs Should Refuse A Client Without The Token
    And The Dashboard Should Answer
    And Dashboard Should Reject A Request From Node    head    127.0.0.1    HTTP Error 401
    And Dashboard Should Reject A Request From Node    worker-1    head    Connection refused
    [Teardown]    Run Keywords    The Cluster Is Stopped    AND    Restore The Configuration

Another Cluster Using The Same Temp Dir Is Left Alone
    [Documentation]    Two clusters of one user share a machine.
    Given Start A Second Cluster On Node    worker-1    sage
    And Configure    worker.temp_dir    /tmp/another
    Then Command Should Exit With    1    start --dry-run    runs here in /tmp/another for another cluster
    And Command Should Exit With    1    stop    works here in /tmp/another for another cluster
    [Teardown]    Remove The Second Cluster From Node    worker-1

Delayed Operation Does Not Override Another Operator's Stop Command
    [Documentation]    Two operators name the head differently, so they share no lease for the same worker. The first
    ...    operator's two programs are delayed on that worker until the second operator's stop runs, and must give up.
    [Setup]    The Cluster Is Running
    Given Slow Down Ray Shutdown On Node    worker-1
    And Configure    cluster.stop_timeout    8
    And Write A Second Configuration That Delays Commands On Node    worker-1
    And Start Background Operation    --config    ${OUTPUT DIR}/another.yaml    worker    stop
    And Wait Until Keyword Succeeds    20 s    0.2 s    Run On Node    worker-1    test $(pgrep -cx slow-python) -ge 2
    When Start Background Operation    worker    stop    worker-1
    And Wait Until Keyword Succeeds    20 s    0.2 s    Run On Node    worker-1    ! pgrep -x raylet
    And Run On Node    worker-1    rm /home/sage/held-up
    Then Background Operation Should End
    And The Operation Should Succeed
    And Background Operation Should End
    And The Operation Should Fail    for another controller
    [Teardown]    Clean Up After The Test

Two Workers Can Run On One Machine
    [Documentation]    Each worker has a name, a directory and ports of its own, and their logs do not mix in the shared
    ...    home. The head has no dashboard, which is no error, and does not need its port, which only root may use here.
    Given Configure    worker.temp_dir    /tmp/ray/{name}
    And Configure    ssh.workers    [{host: worker-1}]
    And Configure    head.dashboard    false
    And Configure    head.dashboard_port    999
    When Command Should Exit With    0    start
    And Scale The Cluster    add    second\=sage@worker-1
    Then The Operation Should Succeed
    And Command Should Exit With    0    worker list    worker-1    second
    And Command Should Exit With    0    config get ssh.workers    "user": "sage"
    And Run On Node    worker-1    test $(pgrep -c raylet) = 2
    And Supervisor Should See All Nodes Running    within=1 minute
    When Scale The Cluster    remove    second
    Then The Operation Should Succeed
    And The Configured Workers Should Be    worker-1
    When Stop The Cluster
    Then The Operation Should Succeed
    And Run On Node    worker-1    ls /home/sage/.sage/logs/worker-1 /home/sage/.sage/logs/second
    [Teardown]    Restore The Configuration


*** Keywords ***
Set The Login Script On Node
    [Documentation]    Every login to this node as the cluster's user runs this first.
    [Arguments]    ${node}    ${script}
    Run On Node    ${node}    cp ~/.bashrc ~/.bashrc.kept && cat > ~/.bashrc <<'END'\n${script}\nEND    user=sage

Write A Second Configuration That Delays Commands On Node
    [Documentation]    Writes a configuration of this one worker, whose Python answers -V, but else waits on a file.
    [Arguments]    ${node}
    VAR    ${python}=    /home/sage/slow-python
    ${program}=    Catenate    SEPARATOR=\n    \#!/bin/sh    [ "$1" != -V ] || exit 0    touch ~/held-up
    ...    while [ -e ~/held-up ]; do sleep 0.1; done    exec python3 "$@"
    Run On Node    ${node}    echo '${program}' > ${python} && chmod +x ${python}    user=sage
    ${address}=    Get Node Address    head
    ${head}=    Get Setting    head
    ${ssh}=    Get Setting    ssh
    ${directory}=    Get Setting    worker.temp_dir
    VAR    &{worker}=    temp_dir=${directory}    python_path=${python}
    VAR    &{all}=    head=${{ dict($head, host=$address) }}    worker=${worker}
    ...    ssh=${{ dict($ssh, workers=[{"host": $node}]) }}
    Evaluate    pathlib.Path($output_dir, "another.yaml").write_text(json.dumps($all))

Restore The Login Script On Nodes
    [Documentation]    Restores the login scripts of these nodes, and the configuration.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    mv ~/.bashrc.kept ~/.bashrc    user=sage
        Run On Node    ${node}    rm -rf ~/tty.py ~/old    user=sage
    END
    Restore The Configuration

Set The Login Shell On Node
    [Documentation]    The cluster's user has this shell on the node. The test is skipped where there is none.
    [Arguments]    ${node}    ${shell}
    ${path}=    Run On Node    ${node}    command -v ${shell} || true
    Skip If    not $path    there is no ${shell} here
    Run On Node    ${node}    usermod --shell ${path.strip()} sage

Restore The Login Shell On Nodes
    [Documentation]    The cluster's user has the usual shell again.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    usermod --shell /bin/bash sage
    END

Set A Long User Name On Node
    [Documentation]    Adds a long name for the cluster's user at the top of /etc/passwd. Skips the test if that user
    ...    needs sudo, which would not know the new name and so could not remove it.
    [Arguments]    ${node}
    ${sudo}=    Run On Node    ${node}    printenv SUDO_USER || true
    Skip If    $sudo.strip() == 'sage'    the cluster's user is root by sudo here, which goes by the name
    Run On Node    ${node}    sed -i "1i $(getent passwd sage | sed 's/^sage/sage-of-the-third-floor/')" /etc/passwd

Restore The User Name On Node
    [Documentation]    Restores /etc/passwd and the configuration.
    [Arguments]    ${node}
    Run On Node    ${node}    sed -i '/^sage-of-the-third-floor:/d' /etc/passwd
    Restore The Configuration

Map The Head's Host Name To Loopback On Nodes
    [Documentation]    The hosts files of these nodes give the head's name a loopback address only.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    sed -i.kept 's/^[^ ]* head$/127.0.1.1 head/' /etc/hosts
    END

Restore The Hosts File On Nodes
    [Documentation]    Restores /etc/hosts on these nodes.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    mv /etc/hosts.kept /etc/hosts
    END

Forward A Local Port To The Head
    [Documentation]    Forwards this local port to the head's SSH server.
    [Arguments]    ${port}
    ${key}=    Get Setting    ssh.key_path
    ${known}=    Get Setting    ssh.known_hosts
    Start Process    ssh    -i    ${key}    -o    UserKnownHostsFile\=${known}    -N
    ...    -L    ${port}:localhost:22    sage@head

Close The Tunnel To The Head
    [Documentation]    Closes the tunnel and restores the configuration.
    Terminate All Processes
    Restore The Configuration

Install A Fake Ray On Node
    [Documentation]    The fake `ray` prints its environment and hangs. `load` exists in login shells only.
    [Arguments]    ${node}
    ${ray}=    Get Setting    head.ray_command
    ${program}=    Catenate    SEPARATOR=\n    \#!/bin/sh    [ "$1" = start ] || exec ${ray} "$@"
    ...    seq 20; echo "PATH=$PATH BY=$BY LOADED=$LOADED"; sleep 60
    ${write}=    Catenate    cd && echo '${program}' > says && chmod +x says &&
    ...    echo 'load() { export "$1"; }' > .bash_profile && echo 'raise SystemExit("not yours")' > email.py
    Run On Node    ${node}    ${write}    user=sage
    Configure    head.ray_command    /home/sage/says

Remove The Fake Ray From Node
    [Documentation]    Removes the fake `ray` and its files, and restores the configuration.
    [Arguments]    ${node}
    Run On Node    ${node}    cd && rm -f says .bash_profile email.py    user=sage
    Clean Up After The Test

The Gcs Should Refuse A Client Without The Token
    [Documentation]    The client is a driver on a worker.
    ${python}=    Get Setting    remote.python_path
    ${port}=    Get Setting    head.head_port
    VAR    ${program}=    from ray._raylet import GcsClient; GcsClient(address="head:${port}").get_all_node_info()
    Run Keyword And Expect Error    *uthentication*
    ...    Run On Node    worker-1    RAY_AUTH_MODE=disabled ${python} -c '${program}'    user=sage    timeout=1 minute

Dashboard Should Reject A Request From Node
    [Documentation]    A request for its jobs, sent from this node to this host without a token, fails with this error.
    [Arguments]    ${node}    ${host}    ${error}
    ${python}=    Get Setting    remote.python_path
    ${port}=    Get Setting    head.dashboard_port
    VAR    ${program}=    import urllib.request; urllib.request.urlopen("http://${host}:${port}/api/jobs/")
    Run Keyword And Expect Error    *${error}*    Run On Node    ${node}    ${python} -c '${program}'    user=sage

Start Ray As Another User On Node
    [Documentation]    Another user, who has nothing to do with the cluster.
    [Arguments]    ${node}
    Run On Node    ${node}    useradd --create-home neighbour
    Start A Second Cluster On Node    ${node}    neighbour

Remove The Second Cluster From Node
    [Documentation]    Stops the second cluster, removes its files, and restores the configuration.
    [Arguments]    ${node}
    ${ray}=    Get Setting    remote.ray_command
    Run On Node    ${node}    ${ray} stop --force    user=sage
    Run On Node    ${node}    rm -rf /tmp/another    user=sage
    Restore The Configuration

Remove The Second User Account From Node
    [Documentation]    Removes the other user with their Ray and files, and restores the configuration without a token.
    [Arguments]    ${node}
    ${ray}=    Get Setting    remote.ray_command
    Run On Node    ${node}    runuser -u neighbour -- ${ray} stop --force
    Run On Node    ${node}    userdel --remove neighbour
    Run On Node    ${node}    rm -rf /tmp/another
    Restore The Configuration
