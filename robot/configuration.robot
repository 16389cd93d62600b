*** Settings ***
Documentation    Layer A: the configuration file. Valid files load, invalid ones get a precise error, and an update
...              changes only the intended value. Needs no machine.

Library          OperatingSystem
Library          Process
Library          SageLibrary

Test Timeout     1 minute

Test Tags        config    configuration    quick    may-skip:managers


*** Variables ***
${NOBODY THERE}    SEPARATOR=\n    head: {host: 127.0.0.1, ssh_port: 1}    ssh: {retries: 0}
...                workers_ssh_hosts: "127.0.0.2:1, 127.0.0.3:1"
${LOCKED KEY}      ${OUTPUT DIR}/locked_key
${HOME}            %{HOME=/}


*** Test Cases ***
All Worker List Formats Are Accepted
    [Tags]    smoke
    [Template]    Config File Should Define Workers
    # FILE    WORKERS
    workers_ssh_hosts: "a:22,b:2222"    a:22, b:2222
    workers_ssh_hosts: "a, b"    a:22, b:22
    workers_ssh_hosts: "a，b"    a:22, b:22
    workers_ssh_hosts: "[::1]:2222,b"    ::1:2222, b:22
    workers_ssh_hosts: ""    ${EMPTY}
    workers_ssh_hosts: [{host: a, port: 22}, {host: b}]    a:22, b:22
    ssh: {workers: [{host: a, port: 2222}]}    a:2222
    ssh: {workers: [{host: wins}]}\nworkers_ssh_hosts: "loses:22"    wins:22
    ssh: {workers: []}\nworkers_ssh_hosts: "a:22"    a:22
    head: {host: head}    ${EMPTY}

Invalid Config Files Are Refused With A Reason
    [Template]    Config File Should Be Rejected
    # FILE    EXPECTED ERROR
    head: {head_port: 70000}    head.head_port    70000    1 to 65535
    head:\n \ head_port: 0\nssh:\n \ retries: -1    :2: head.head_port is 0    1 to 65535    :4: ssh.retries
    head: {temp_dir: /}    head.temp_dir    /
    head: {temp_dir: relative/path}    head.temp_dir    relative/path
    workers_ssh_hosts: "a:22,a:22"    a:22
    workers_ssh_hosts: "a:99999"    workers_ssh_hosts    99999
    workers_ssh_hosts: "; rm -rf x:22"    workers_ssh_hosts
    workers_ssh_hosts: 5    workers_ssh_hosts    5
    head: {host: a}\nhead: {host: b}    head
    head: !!python/object:os.system {}    python
    - a list    top level
    head: [unclosed    line
    ssh: {host_keys: maybe}    ssh.host_keys    maybe    strict
    head: {dashboard: !!bool maybe}    maybe    !!bool
    head: {temp_dir: /tmp/a-very-long-directory-for-the-sockets-of-ray}    head.temp_dir    49    bytes
    head: {dashboard_port: 6379}    head.dashboard_port    6379    head.head_port
    worker: {ray_args: ["--block"]}    worker.ray_args    --block
    workers_ssh_hosts: [{host: a, name: x}, {host: b, name: x}]    two    named x

Invalid Ports, Hosts And Options Are Refused With A Reason
    [Template]    Config File Should Be Rejected
    # FILE    EXPECTED ERROR
    workers_ssh_hosts: "::1"    workers_ssh_hosts    in brackets
    workers_ssh_hosts:\n- a\n- b:99999    :3: workers_ssh_hosts[1].port is 99999
    head: {head_port: 10500}    worker ports    10500    head.head_port has it
    head: {num_cpus: 1, ray_args: ["--num-cpus=2"]}    head.ray_args    num_cpus beside it sets it
    head: {env: {A-B: c}}    head.env    a variable's name
    head: &head {env: *head}    alias inside the value
    provider: {head_ip: a}    a cluster file of Ray    config import
    {}    has no settings    head.host
    cluster: {auth_token_pth: /token}    did you mean cluster.auth_token_path

Adding A Worker Preserves The List Format
    [Documentation]    Comments, order and unknown keys stay where they are.
    [Template]    Adding A Worker Should Update The Config
    # BEFORE    WORKER    AFTER
    workers_ssh_hosts: "a:22" # mine\n    b:2222    workers_ssh_hosts: "a:22,b:2222" # mine\n
    workers_ssh_hosts: "x=a, y=a"\n    z=a    workers_ssh_hosts: "x=a, y=a, z=a:22"\n
    workers_ssh_hosts: [a]\n    me@b    workers_ssh_hosts: [a, 'me@b:22']\n
    workers_ssh_hosts:\r\n- a\r\n    b    workers_ssh_hosts:\r\n- a\r\n- 'b:22'\r\n
    custom: 1\nworkers_ssh_hosts:\n- host: a\n \ port: 22 # first\n    b:22
    ...    custom: 1\nworkers_ssh_hosts:\n- host: a\n \ port: 22 # first\n- host: b\n \ port: 22\n
    ssh:\n \ workers:\n \ - host: a\n \ \ \ port: 22\n    b:2222
    ...    ssh:\n \ workers:\n \ - host: a\n \ \ \ port: 22\n \ - host: b\n \ \ \ port: 2222\n

Removing A Worker Preserves The Rest Of The Config File
    [Template]    Removing A Worker Should Update The Config
    # BEFORE    WORKER    AFTER
    workers_ssh_hosts: "a:22,b:2222" # mine\n    b:2222    workers_ssh_hosts: "a:22" # mine\n
    workers_ssh_hosts: "a, b, c"\n    a    workers_ssh_hosts: "b, c"\n
    ssh: {workers: [{host: a}]}\nworkers_ssh_hosts: "b"\n    a    ssh: {workers: []}\nworkers_ssh_hosts: ""\n
    worker_groups: {gpu: {hosts: "a,b"}}\n    b    worker_groups: {gpu: {hosts: "a"}}\n

Removing A Worker Does Not Rename Other Workers On The Same Host
    [Template]    Removing A Worker Should Update The Config
    # BEFORE    WORKER    AFTER
    workers_ssh_hosts: [{host: a}, {host: a, port: 23}]\n    a:22
    ...    workers_ssh_hosts: [{host: a, port: 23, name: 'a:23'}]\n

Changing One Setting Preserves The Rest Of The Config File
    [Documentation]    Without a key, the value is the whole content of the file.
    [Template]    Changing A Setting Should Update The Config File
    # BEFORE    KEY    VALUE    AFTER
    head: {host: a} # mine\n    head.host    b    head: {host: b} # mine\n
    ssh:\n \ user: me # mine\nhead: {host: a}\n    ${EMPTY}    {ssh: {user: me}}    ssh:\n \ user: me # mine\n

Invalid Settings Leave The File Unchanged
    [Template]    Setting Should Be Refused
    # KEY    VALUE    EXPECTED ERROR
    head.head_port    70000    1 to 65535
    head.head_port    many    1 to 65535
    head.temp_dir    /usr/
    head.temp_dir    /tmp/雷    ASCII
    ssh.retries    -1

Parallel Config Changes Are All Saved
    Concurrent Config File Edits Should All Be Saved    8

Concurrent Edit In A Text Editor Is Not Lost
    Concurrent Edit Should Not Be Lost

Commands Handle Unusual Configuration Files
    [Documentation]    Files unlike the lab's: other names, other forms, nodes that do not answer.
    [Template]    Command With Custom Config Should Exit With
    # FILE    STATUS    COMMAND    EXPECTED OUTPUT
    ${EMPTY}    0    config init    written
    pool: {hosts: [a, b, c]}    0    config import FILE    good, 2 workers
    head: {host: a}    0    config get head.num_cpus    null
    head: {host: a, num_cpus: 0}    0    config check    num_cpus 0
    {head: {host: a, dashboard_host: 192.0.2.1}, cluster: {auth: false}}    0    config check    no login
    head: {host: a, dashboard: 1}    0    config set head.dashboard true    -> true, when Ray starts again
    workers_ssh_hosts: [{host: a}, {host: b, num_gpu: 4}]    0    config check    did you mean    num_gpus
    worker: {labels: {zone: east}}\nworkers_ssh_hosts: [{host: a, labels: {zone: west}}]    0    config check    west
    head: {host: a}    0    config reference    `keep_workers` | `false`
    workers_ssh_hosts: "x=a"    0    config add-worker y=a    added
    workers_ssh_hosts: "x=a, y=a"    0    config remove-worker y=a    removed
    recovery: {beat: 7}    0    config unset recovery.beat    7.0 -> 1.0
    ${NOBODY THERE}    1    logs head    nothing listens
    ${NOBODY THERE}    1    wait head running --within 0    is unreachable
    ${NOBODY THERE}    1    worker status    127.0.0.2, 127.0.0.3
    ${NOBODY THERE}    1    scale add a a:2222    add workers a, a:2222
    head: {host: a}    0    journal    earlier\nthen \ later

Ambiguous Or Duplicate Worker Names Are Refused
    [Template]    Command With Custom Config Should Exit With
    # FILE    STATUS    COMMAND    EXPECTED OUTPUT
    workers_ssh_hosts: "x=a, y=a"    1    config remove-worker a    several workers    x, y
    workers_ssh_hosts: b    1    scale add b=c    another node is named b
    workers_ssh_hosts: b    1    config add-worker b=c    another node is named b
    # In the name of a directory a number replaces more than 16 letters.
    worker: {temp_dir: /ray}\nworkers_ssh_hosts: "gpu-of-laboratory-1=a, gpu-of-laboratory-2=a"    0    config check
    ...    /ray-630bd342    /ray-fa0282f8

Commands Show The Effective Settings
    [Template]    Command With Custom Config Should Exit With
    # FILE    STATUS    COMMAND    EXPECTED OUTPUT
    worker: {python_path: /all}\nworker_groups: {gpu: {hosts: "a, b", conda_env: mine}}    0    config check
    ...    good, 2 workers    conda_env mine
    remote: {ray_command: /old}\nworker: {ray_command: /new}\nworkers_ssh_hosts: a    0    config check    /new
    head: {num_cpus: 0}\nrecovery: {enabled: false}    0    config diff    head.num_cpus    recovery.enabled
    head: {host: a}    1    config unset ssh.user    not in the file
    one: &one {num_cpus: 1}\nworker: *one    1    config set worker.num_cpus 2    an alias
    head: {host: a, ssh_port: "2222", env: {THREADS: 4}}    0    config check    [a]:2222
    head: {host: a, head_port: 22}    0    config check    head.head_port is 22, as head.ssh_port is
    worker_groups: {gpu: {hosts: a, num_gpus: 4}}    0    config check --resolve    worker_groups.gpu    known hosts
    ${NOBODY THERE}    1    stop --quiet    nothing listens
    head: {head_port: 0}    1    config edit    head.head_port
    one: {hosts: [a]}\ntwo: {hosts: [b, c, d]}    0    config import FILE --pool two    good, 2 workers
    pool: {hosts: [a, {ip: b, user: you}]}    0    config import FILE    you@b
    worker: {temp_dir: /ray}\nworkers_ssh_hosts: "x=a, y=a"    0    config check    /ray-x    /ray-y
    worker: {temp_dir: /ray}\nworkers_ssh_hosts: 127.0.0.1    0    config check    /ray-127.0.0.1
    head: {host: "::1", ssh_port: 1}    0    info    [::1]:6379

Configuration File Overrides The User's SSH Config
    [Documentation]    ~/.ssh/config applies where the file sets nothing. Its jump host has a port of its own.
    [Setup]    Write The User's Ssh Config    UserKnownHostsFile /known-to-ssh\nProxyJump gateway:2222
    [Template]    Command With Custom Config Should Exit With
    # FILE    STATUS    COMMAND    EXPECTED OUTPUT
    head: {host: a}    0    config check --resolve    /known-to-ssh    -p 2222 -W '[a]:22' -- gateway
    head: {host: a}\nssh: {known_hosts: /of-the-file}    0    config check --resolve    /of-the-file
    [Teardown]    Set Environment Variable    HOME    ${HOME}

SAGE Command Aliases Work
    [Documentation]    SAGE's own command line has other names for some commands.
    [Template]    Command With Custom Config Should Exit With
    # FILE    STATUS    COMMAND    EXPECTED OUTPUT
    head: {host: a}    0    config show    head.head_port    6379
    worker: {num_cpus: 3}    0    worker config    "num_cpus": 3
    recovery: {beat: 7}    0    config set recovery.beat 5    7.0 -> 5.0
    ${NOBODY THERE}    1    worker add 127.0.0.4:1    nothing listens

Ray Cluster Launcher YAML Is Imported
    [Template]    Imported Config Should Equal
    # FILE    CONFIGURATION
    provider: {head_ip: a, worker_ips: [b]}\nauth: {ssh_user: me, ssh_private_key: /key}
    ...    {head: {host: a}, ssh: {user: me, key_path: /key}, workers_ssh_hosts: [b]}
    provider: {head_ip: a}\nhead_start_ray_commands: [ray start --head --port=6380 --include-dashboard=false]
    ...    {head: {host: a, head_port: 6380, dashboard: false}, workers_ssh_hosts: []}
    provider: {head_ip: a}\nworker_start_ray_commands: [conda activate gpu && ray start --num-gpus 4]
    ...    {head: {host: a}, worker: {conda_env: gpu, num_gpus: 4}, workers_ssh_hosts: []}

Configuration File Is Found In The Usual Locations
    [Template]    First Listed Config File Should Be Used
    # FILES, THE FIRST IS USED
    .sage/config.yaml    .sage/cluster.yaml
    .sage/cluster.yaml
    named.yaml    .sage/config.yaml

Python API Refuses Invalid Option Values
    [Documentation]    Invalid options are refused before any node is touched.
    [Template]    Python Api Call Should Reject Option
    # CALL    OPTION    EXPECTED ERROR
    stop_cluster    force: "no"    force    True or False
    restart_cluster    dry_run: "no"    dry_run    True or False
    start_cluster    wait: -1    wait    seconds

Operation On An Empty Worker List Does Nothing
    [Template]    Python Api Call Should Leave All Workers Unchanged
    # CALL    OPTION
    start_workers    names: []
    stop_workers    names: []

Every Operation Supports The Wait Option
    [Template]    Command Should Wait For The Cluster Lock
    # COMMAND    EXTRA CONFIGURATION
    start
    stop
    restart
    restart --rolling
    reconcile
    scale add c
    scale add c    deploy: {project: /nowhere}
    scale remove b
    head start
    head stop
    head restart
    worker start
    worker stop
    worker restart
    worker restart --rolling
    deploy
    deploy --rollback

Disruptive Commands Ask For Confirmation
    [Documentation]    With --yes the command runs without asking.
    [Setup]    Run Process    rm -f '${LOCKED KEY}' && ssh-keygen -q -t ed25519 -N word -f '${LOCKED KEY}'    shell=True
    [Template]    Command Should Prompt
    # FILE    COMMAND    QUESTION
    head: {host: a}    stop    Stop the cluster, and end its jobs?
    head: {host: a}    restart    Restart the cluster, and end its jobs?
    head: {host: a}    reconcile    Take workers out of the cluster
    head: {host: a}    scale remove b    Take b out of the cluster?
    head: {host: a}    head stop    Stop the head
    head: {host: a}    head restart    Restart the head
    head: {host: a}    worker stop b    Stop b
    head: {host: a}    worker restart    Restart all workers
    ${NOBODY THERE}    stop --yes    nothing listens
    head: {host: a, key_path: /none}\nworkers_ssh_hosts: [{host: b, key_path: "${LOCKED KEY}"}]    status
    ...    Passphrase of ${LOCKED KEY}


*** Keywords ***
Write The User's Ssh Config
    [Documentation]    Writes ~/.ssh/config in a temporary home directory under the results, and points HOME there.
    [Arguments]    ${text}
    Create File    ${OUTPUT DIR}/home/.ssh/config    ${text}\n
    Set Environment Variable    HOME    ${OUTPUT DIR}/home
