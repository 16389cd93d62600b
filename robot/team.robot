*** Settings ***
Documentation     A cluster that a team can leave alone: operators do not undo each other's decisions, supervision and
...               work survive, strangers are refused, and someone is told what happened.
...               The colleague has a copy of the configuration in another directory, and so locks of their own.

Library           OperatingSystem
Library           Process
Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Leave The Lab
Test Setup        The Team's Cluster Runs
Test Teardown     End The Team's Story
Test Timeout      6 minutes

Test Tags         team    orchestration    destructive


*** Variables ***
${TEAM}          ${OUTPUT DIR}/team
${COLLEAGUE}     ${TEAM}/colleague/config.yaml
${EVENT FILE}    ${TEAM}/events.jsonl
${SHOP}          /home/sage/shop


*** Test Cases ***
A Colleague's Stop Is Not Undone By Your Supervisor
    [Tags]    smoke
    When The Colleague Runs    worker stop worker-2
    Then Node Should Stay Without Ray    worker-2    4 s
    When The Colleague Runs    stop
    Then Your Supervisor Should End    stopped the cluster
    And Every Node Should Be Clean

A Removal Binds Your Supervisor, Also After A Reboot
    When The Colleague Runs    scale remove worker-2
    And Cut The Power    worker-2
    And Restore The Power    worker-2
    Then Node Should Stay Without Ray    worker-2    15 s

A Stop Works While The Head Is Down, And Holds When It Returns
    Given Cut The Power    head
    When The Colleague Is Told    stop    worker-1: stopped    worker-2: stopped    FAILED
    And Restore The Power    head
    Then Node Should Stay Without Ray    head    15 s
    And Every Node Should Be    stopped

Operations Of Two Operators Exclude Each Other
    Given Begin Operation    restart
    And Operation Should Say    head: starting
    Then The Colleague Is Told    stop    busy with 'restart cluster' by process
    And The Colleague Runs    --wait 120 worker start    waiting for 'restart cluster'    already running
    And Operation Should End
    And The Operation Should Succeed

One Supervisor Repairs, And Another Takes Over
    Given The Colleague Runs    start
    And The Colleague Runs    status    supervisor: process
    And Wait Until Keyword Succeeds    20 s    0.5 s    The Colleague Runs    journal    standing by
    When Kill The Supervisor
    And Simulate Failure    worker-1
    Then Worker Should Be Back Without Help    worker-1    within=60 s
    And The Colleague Runs    journal --last 50    taking over

Status Shows A Configuration That Differs From The Running One
    When The Colleague Runs    config set worker.num_cpus 7
    Then The Colleague Runs    status    differs from the running one in num_cpus (worker-1, worker-2)

A Pause Holds Repairs Until Someone Resumes
    When The Colleague Runs    pause
    And Simulate Failure    worker-1
    Then Node Should Stay Without Ray    worker-1    8 s
    And Command Should End With    1    status    repairs are paused by
    When The Colleague Runs    resume
    Then Worker Should Be Back Without Help    worker-1    within=60 s

Declared Jobs Come Back With The Head, Once
    [Documentation]    The endless job never runs twice at once; the finished one is not run again.
    Given The Jobs Are Declared
    And Command Should End With    0    reconcile    job endless
    And Work Should Be    1    SUCCEEDED
    When Command Should End With    0    start
    Then Runs Of Job Should Be    endless    head    1
    When Inject Fault    gcs killed    the head
    Then Runs Of Job Should Be    endless    head    2
    And Work Should Be    0    RUNNING
    And Copies Of The Endless Job Should Be    head    1
    And Runs Of Job Should Be    once    head    1
    When Command Should End With    0    config unset work
    And Command Should End With    0    --wait 60 reconcile
    Then Copies Of The Endless Job Should Be    head    0

A Declared Service Comes Back With The Head
    Given The Shop Is Declared
    And Command Should End With    0    --wait 60 reconcile    application shop
    And The Shop Should Answer On    head    within=1 s
    When Cut The Power    head
    And Restore The Power    head
    Then The Shop Should Answer On    head
    And Work Should Be    0    RUNNING

Workers Outlive A Head That Is Off For Over A Minute
    Given Configure    recovery.keep_workers    true
    And Command Should End With    0    restart
    And Everything Should Run
    ${raylet}=    The Raylet Of    worker-1
    When The Head Is Off For    80 s
    Then Everything Should Run
    And Raylet Should Be The One Before    worker-1    ${raylet}
    And A Task Should Run On Nodes    @{NODES}

A Lost Head Is Replaced, And Stopped When It Returns
    Given The Jobs Are Declared
    And Command Should End With    0    reconcile
    And Work Should Be    1    SUCCEEDED
    And The Colleague Runs    pause
    And The Colleague Runs    resume
    And Unplug    head
    When Command Should End With    0    --wait 60 head move worker-2    head may still run its jobs
    Then The Active Workers Should Be    worker-1
    And Copies Of The Endless Job Should Be    worker-2    1
    And Runs Of Job Should Be    once    worker-2    0
    And The Colleague Is Told    start    moved the head of this cluster to worker-2
    When Plug In    head
    Then Wait Until Keyword Succeeds    1 minute    1 s    Node Should Be Clean    head
    [Teardown]    Run Keywords    Plug In    head    AND    Command Should End With    0    --wait 60 head move head
    ...    AND    End The Team's Story

The Cluster Comes Back By Itself After A Power Failure
    [Documentation]    The supervisor is a service on the head, and no controller is left.
    [Tags]    systemd
    [Timeout]    12 minutes
    [Setup]    Run Keywords    The Head Has Systemd    AND    The Team's Cluster Runs
    Given The Jobs Are Declared
    And Command Should End With    0    reconcile
    And Command Should End With    0    supervisor install --on head    installed
    And Keys Of The Supervisor Should Be    1
    When All Nodes Lose Power
    Then Every Node Should Be    running    within=2 minutes
    And Work Should Be    0    RUNNING
    And Answer In Json Should Have    status    supervised_by.host    head
    When The Colleague Runs    --wait 60 stop
    And All Nodes Lose Power
    Then Node Should Stay Without Ray    head    15 s
    When Command Should End With    0    supervisor uninstall
    Then Keys Of The Supervisor Should Be    0
    [Teardown]    Run Keywords    The Head Is As Before    AND    End The Team's Story

One Command Closes The Cluster To Strangers
    [Documentation]    Another user of the head and a machine outside the cluster are served before, and refused after.
    [Tags]    smoke
    Given Command Should End With    0    start    Ray requires no token    restart --auth
    And Stranger Should Be Served    new-worker    sage
    And Configure    cluster.auth_token_path    ${TEAM}/token
    When Command Should End With    0    restart --auth
    Then Stranger Should Be Refused On Every Port    head    nobody
    And Stranger Should Be Refused On Every Port    new-worker    sage

The Team Gets In Without Handling The Token
    [Setup]    Remove File    ${TEAM}/token
    Given Configure    cluster.auth_token_path    ${TEAM}/token
    And Everything Runs
    And Remove File    ${TEAM}/token
    And Create File    ${TEAM}/job/job.py    import ray; print("answer", ray.get(ray.put(6 * 7)))
    ${output}=    You Run    submit -- python job.py    ${TEAM}/job
    Should Contain    ${output}    answer 42
    ${ray}=    The Configured    remote.ray_command
    ${output}=    You Run    ssh worker-1 ${ray} status
    Should Contain    ${output}    Node status
    And The Dashboard Link Should Log One Browser In

Someone Is Told Of Incidents, Repairs And Quarantines
    Given Create File    ${EVENT FILE}
    And Configure    recovery.on_event    cat >> '${EVENT FILE}'
    And Configure    recovery.metrics_port    9265
    And Repairs Are Given Up After    1
    And Metrics Should Contain    sage_cluster_incidents_total{node="worker-1"} 0.0
    When The Colleague Runs    worker stop worker-2
    And Simulate Failure    worker-1
    Then Events Should Have Been    worker-1    incident    repaired    recovered
    When Simulate Failure    worker-1
    Then Events Should Have Been    worker-1    incident    repaired    recovered    incident    quarantined
    And Events Should Have Been    worker-2
    And Metrics Should Contain    sage_cluster_node_state{node="worker-1",state="quarantined"} 1.0
    And Metrics Should Contain    sage_cluster_repairs_total{node="worker-1"} 1.0

An Event Command That Hangs Delays No Repair
    Given Configure    recovery.on_event    sleep 600
    And Configure    recovery.on_event_timeout    600
    When Simulate Failure    worker-1
    Then Worker Should Be Back Without Help    worker-1    within=30 s


*** Keywords ***
The Team's Cluster Runs
    [Documentation]    Every node runs under your supervisor, and the colleague has your configuration.
    Configure    cluster.lease_timeout    8
    Everything Runs
    The Colleague Has The Same Configuration

The Colleague Has The Same Configuration
    [Documentation]    Copies the configuration as it is now.
    ${path}=    You Run    config path
    Copy File    ${path}    ${COLLEAGUE}

The Colleague Runs
    [Documentation]    Runs this ``sage-cluster`` command as the colleague; it has to succeed and print the texts.
    [Arguments]    ${command}    @{texts}
    Command Should End With    0    --config "${COLLEAGUE}" ${command}    @{texts}

The Colleague Is Told
    [Documentation]    The colleague's command ends with status 1 and prints the texts.
    [Arguments]    ${command}    @{texts}
    Command Should End With    1    --config "${COLLEAGUE}" ${command}    @{texts}

You Run
    [Documentation]    Runs this ``sage-cluster`` command as a process; fails unless it succeeds. Returns its output.
    [Arguments]    ${command}    ${directory}=${OUTPUT DIR}
    ${process}=    You Begin    ${command}    ${directory}
    ${done}=    Wait For Process    ${process}    timeout=5 minutes    on_timeout=kill
    Should Be Equal As Integers    ${done.rc}    0    '${command}' failed: ${done.stdout} ${done.stderr}
    RETURN    ${done.stdout}

You Begin
    [Documentation]    Begins this ``sage-cluster`` command, and returns its process.
    [Arguments]    ${command}    ${directory}=${OUTPUT DIR}    ${output}=${None}
    ${library}=    Get Library Instance    SageLibrary
    ${process}=    Start Process    ${{ sys.executable }}    -m    sage_cluster.cli    --config
    ...    ${library.context.lab.config_path}    @{{ shlex.split($command) }}    cwd=${directory}    stdout=${output}
    RETURN    ${process}

Your Supervisor Should End
    [Documentation]    It ends by itself within half a minute, and the journal says why.
    [Arguments]    ${reason}
    Wait Until Keyword Succeeds    30 s    0.5 s    Command Should End With    0    journal --last 3    ${reason}

Work Should Be
    [Documentation]    Within a time, ``status`` succeeds and shows this state for a declared application or job.
    [Arguments]    ${number}    ${state}    ${within}=2 minutes
    Wait Until Keyword Succeeds
    ...    ${within}
    ...    1 s
    ...    Answer In Json Should Have
    ...    status
    ...    work.${number}.state
    ...    ${state}

The Jobs Are Declared
    [Documentation]    ``endless`` runs until it is stopped, ``once`` succeeds at once. Each notes its runs on its node.
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    rm -f /home/sage/*.runs
    END
    ${unique}=    Evaluate    uuid.uuid4().hex
    Configure    work.jobs.endless    "echo ${unique} >> ~/endless.runs; exec sleep 86399"
    Configure    work.jobs.once    "echo ${unique} >> ~/once.runs"

Runs Of Job Should Be
    [Documentation]    The job has been started this many times on the node.
    [Arguments]    ${job}    ${node}    ${count}
    Wait Until Keyword Succeeds    1 minute    0.5 s
    ...    Run On Node    ${node}    test "$(cat ~/${job}.runs 2> /dev/null | wc -l)" -eq ${count}    user=sage

Copies Of The Endless Job Should Be
    [Documentation]    This many of its processes run on the node.
    [Arguments]    ${node}    ${count}
    Wait Until Keyword Succeeds    1 minute    0.5 s
    ...    Run On Node    ${node}    test "$(ps -C sleep -o args= | grep -c 86399)" -eq ${count}

The Shop Is Declared
    [Documentation]    A Serve application whose code lies on every node, with Serve's packages deployed.
    Install Requirements    ray[serve]
    ${source}=    Get File    ${CURDIR}/../resources/applications/shop/shop.py
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    mkdir -p ${SHOP} && echo ${{ shlex.quote($source) }} > ${SHOP}/shop.py && sync
        ...    user=sage
    END
    ${environment}=    Catenate    {env_vars: {PYTHONPATH: "${SHOP}:\${PYTHONPATH}"}}
    Configure    work.serve    {applications: [{name: shop, import_path: "shop:app", runtime_env: ${environment}}]}

The Shop Should Answer On
    [Documentation]    Within a time, the proxy on this node answers a request correctly.
    [Arguments]    ${node}    ${within}=2 minutes
    ${python}=    The Configured    head.python_path
    ${ask}=    Catenate
    ...    import urllib.request as r; assert b'42' in r.urlopen('http://127.0.0.1:8000/?item=3', None, 9).read()
    Wait Until Keyword Succeeds    ${within}    1 s    Run On Node    ${node}    ${python} -S -c "${ask}"

The Answers To A Stranger
    [Documentation]    What each of Ray's ports on all nodes answers to this user on this node, who has no token.
    [Arguments]    ${node}    ${user}
    ${status}=    You Run    status --json
    VAR    ${status}=    ${{ json.loads($status) }}
    ${places}=    Evaluate
    ...    [f"{n['address']}:{port}" for n in [$status['head'], *$status['workers']] for port in n['ports']]
    ${python}=    The Configured    head.python_path
    ${source}=    Get File    ${CURDIR}/../resources/jobs/stranger.py
    ${answers}=    Run On Node    ${node}
    ...    ${{ shlex.join(['runuser', '-u', $user, '--', $python, '-c', $source, *$places]) }}    timeout=2 minutes
    RETURN    ${answers}

Stranger Should Be Refused On Every Port
    [Documentation]    Only metrics can be read. A port that has closed since it was listed does not count.
    [Arguments]    ${node}    ${user}
    ${answers}=    The Answers To A Stranger    ${node}    ${user}
    Should Not Contain Any    ${answers}    served    unknown
    FOR    ${service}    IN    NodeInfoGcs    NodeManager    ObjectManager    Reporter    RayletDriver    /api/jobs/
        Should Contain    ${answers}    refused ${service}
    END

Stranger Should Be Served
    [Documentation]    The control for the check above: without a token, the GCS and Ray Client answer anybody.
    [Arguments]    ${node}    ${user}
    ${answers}=    The Answers To A Stranger    ${node}    ${user}
    Should Contain    ${answers}    served NodeInfoGcs
    Should Contain    ${answers}    served RayletDriver

The Dashboard Link Should Log One Browser In
    [Documentation]    ``sage-cluster dashboard`` prints a link; only its first visitor may then list the jobs.
    Create File    ${TEAM}/link.txt
    ${process}=    You Begin    dashboard --port 0    output=${TEAM}/link.txt
    Wait Until Keyword Succeeds    30 s    0.2 s    File Should Not Be Empty    ${TEAM}/link.txt
    ${link}=    Get File    ${TEAM}/link.txt
    FOR    ${expected}    IN    200    401
        ${browser}=    Evaluate    requests.Session()
        Evaluate    setattr($browser, 'trust_env', False) or $browser.get($link.strip(), timeout=30)
        ${answer}=    Evaluate    $browser.get(urllib.parse.urljoin($link, '/api/jobs/'), timeout=30)    urllib.parse
        Should Be Equal As Integers    ${answer.status_code}    ${expected}
    END
    [Teardown]    Terminate Process    ${process}

Events Should Have Been
    [Documentation]    Within a time, the event command has received these events for the node, in this order.
    [Arguments]    ${node}    @{events}
    Wait Until Keyword Succeeds    1 minute    0.5 s    The Events So Far Should Be    ${node}    ${events}

The Events So Far Should Be
    [Documentation]    As above, at once.
    [Arguments]    ${node}    ${events}
    ${lines}=    Get File    ${EVENT FILE}
    ${seen}=    Evaluate    [e['event'] for e in map(json.loads, $lines.splitlines()) if e['node'] == $node]
    Lists Should Be Equal    ${seen}    ${events}

Metrics Should Contain
    [Documentation]    Within a time, the supervisor's metrics on this machine's loopback address have this line.
    [Arguments]    ${line}
    ${port}=    The Configured    recovery.metrics_port
    ${read}=    Catenate    urllib.request.build_opener(urllib.request.ProxyHandler({}))
    ...    .open('http://127.0.0.1:${port}/metrics', timeout=9).read().decode()
    Wait Until Keyword Succeeds    20 s    0.5 s
    ...    Evaluate    ${read}.index($line)    urllib.request

The Head Has Systemd
    [Documentation]    Skips the test on containers. Lets services of the cluster's user start at boot.
    ${init}=    Run On Node    head    test -d /run/systemd/system && echo systemd || true
    Skip If    not $init    this lab's machines have no systemd; 'make team-uml' has full machines
    Run On Node    head    systemctl unmask systemd-logind && systemctl start systemd-logind
    Run On Node    head    loginctl enable-linger sage
    Fetch Wheels    sage-cluster

The Head Is As Before
    [Documentation]    No service of the cluster's user is left.
    Command Should End With    0    --wait 60 supervisor uninstall
    Run On Node    head    test ! -d /run/systemd/system || loginctl disable-linger sage
    Run On Node
    ...    head
    ...    test ! -d /run/systemd/system || systemctl stop user@$(id -u sage) user-runtime-dir@$(id -u sage)

Keys Of The Supervisor Should Be
    [Documentation]    Every node accepts this many keys of a supervisor, and none has your private key.
    [Arguments]    ${count}
    ${path}=    The Configured    ssh.key_path
    ${key}=    Get File    ${path}
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    test "$(grep -c sage-supervisor ~/.ssh/authorized_keys)" -eq ${count}    user=sage
        ${keys}=    Run On Node    ${node}    find ~/.ssh ~/.sage/state -type f -size -2 -exec md5sum {} +    user=sage
        Should Not Contain    ${keys}    ${{ hashlib.md5($key.encode()).hexdigest() }}
    END

All Nodes Lose Power
    [Documentation]    All are switched off, then on again.
    [Tags]    left-broken
    FOR    ${node}    IN    @{NODES}
        Cut The Power    ${node}
    END
    FOR    ${node}    IN    @{NODES}
        Restore The Power    ${node}
    END

The Head Is Off For
    [Documentation]    It is switched off for this long, and comes back with an empty ``/tmp``, as most machines do.
    [Tags]    left-broken
    [Arguments]    ${time}
    ${directory}=    The Configured    head.temp_dir
    Run On Node    head    sync
    Cut The Power    head
    Node Should Stay    head    unreachable    ${time}
    Command Should End With    0    pause
    Restore The Power    head
    Run On Node    head    rm -rf ${{ shlex.quote($directory) }}
    Command Should End With    0    resume

End The Team's Story
    [Documentation]    Whatever happened: nothing is paused, broken or left running, and the configuration is as it was.
    [Timeout]    4 minutes
    End Every Operation
    Heal Every Fault
    FOR    ${node}    IN    @{NODES}
        Plug In    ${node}
    END
    Command Should End With    0    --wait 60 resume
    The Colleague Has The Same Configuration
    The Colleague Runs    --wait 60 stop
    Let Nothing Run
    Restore The Configuration
