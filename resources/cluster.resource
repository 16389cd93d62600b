*** Settings ***
Documentation    What suites say about a cluster and its nodes, in plain words.
...              WORKERS and NODES name the nodes of the lab: two workers, or WORKER COUNT of them.
...              With SUPERVISED false nobody repairs anything but Ray itself, and suites about failures judge that.

Library          Collections
Library          SageLibrary


*** Variables ***
${WORKER COUNT}    2
@{WORKERS}         @{{ [f'worker-{number}' for number in range(1, int($worker_count) + 1)] }}
@{NODES}           head    @{WORKERS}
${SUPERVISED}      true


*** Keywords ***
Bring The Lab Up Without A Supervisor
    [Documentation]    For suites that break things and want to find them broken.
    Bring The Lab Up
    Configure    recovery.enabled    false
    Keep The Configuration

Bring The Lab Up With A Running Cluster
    [Documentation]    For suites about failures: every node runs, and the supervisor watches over them.
    ...    A node that ran for two seconds is well again: what became of it in one test does not count in the next.
    ...    Settings such as ``head.num_cpus=0`` hold for the whole suite.
    [Arguments]    &{settings}
    Bring The Lab Up
    Configure    recovery.enabled    ${SUPERVISED}
    Configure    recovery.stable_after    2
    FOR    ${key}    ${value}    IN    &{settings}
        Configure    ${key}    ${value}
    END
    Keep The Configuration
    The Cluster Is Running
    Everything Should Run

The Cluster Is Stopped
    [Documentation]    Whatever ran before: nothing of it is left.
    Let Nothing Run

The Cluster Is Running
    [Documentation]    Whatever ran before: every node runs now. What runs already is left alone.
    Let The Cluster Run

The Cluster Is Started
    [Documentation]    Start what does not run. What became of it is for the lines that follow.
    Start The Cluster

The Cluster Is Stopped Again
    [Documentation]    Stop what was stopped already.
    Stop The Cluster

The Cluster Is Restarted
    [Documentation]    A new session with the same members.
    Restart The Cluster

Every Node Should Run
    [Documentation]    The managers, Ray itself and the process table of each node agree that all nodes run.
    Every Node Should Be    running
    Ray Itself Should Know Nodes    @{NODES}
    Node Should Run Ray Processes    head    gcs_server    raylet
    FOR    ${worker}    IN    @{WORKERS}
        Node Should Run Ray Processes    ${worker}    raylet
    END

Every Node Should Be Clean
    [Documentation]    No process, no session directory, no listening port of the cluster is left anywhere.
    Every Node Should Be    stopped
    Node Should Be Clean    @{NODES}

Everything Is Killed
    [Documentation]    An unclean death of the whole cluster: every process is gone, every file is still there.
    Everything On Node Is Killed    @{NODES}
    FOR    ${node}    IN    @{NODES}
        Node Should Have Stale Session Files    ${node}
    END

Workers Use Conda Environment
    [Documentation]    Workers that start from now on use the Ray of this conda environment, and nothing else.
    ...    Where the nodes have the lab's stand-in for conda, the test's message says so.
    [Arguments]    ${name}
    Configure    remote.conda_env    ${name}
    Configure    remote.ray_command    null
    Configure    remote.python_path    null
    ${stand_in}=    Run On Node    head    grep -s stand-in /opt/conda/etc/profile.d/conda.sh || true
    ${test}=    Get Variable Value    $TEST_NAME
    IF    $stand_in and $test
        Set Test Message    With a shell stand-in for conda; real conda is tested nightly.
    END

Workers Are Stopped And Worker Is Unplugged
    [Documentation]    The head runs, no worker does, and one worker cannot be reached.
    [Tags]    left-broken
    [Arguments]    ${worker}
    Stop Workers
    The Operation Should Succeed
    Unplug    ${worker}

All Other Workers Should Be Active
    [Documentation]    Every worker of the lab but this one runs and is known to Ray.
    [Arguments]    ${worker}
    VAR    @{others}=    @{WORKERS}
    Remove Values From List    ${others}    ${worker}
    The Active Workers Should Be    @{others}

Session Should Have Changed From
    [Documentation]    The cluster runs in another Ray session than the one given.
    [Arguments]    ${before}
    ${now}=    The Session
    Should Not Be Empty    ${now}
    Should Not Be Equal    ${now}    ${before}

Everything Runs
    [Documentation]    Whatever happened before: every node runs and is watched, and from now on repairs count.
    Start The Cluster When It Is Free
    The Operation Should Succeed
    Everything Should Run
    Note The Moment

End The Story
    [Documentation]    Whatever happened: no operation runs on, no fault is left, the configuration is as it was.
    [Timeout]    2 minutes
    End Every Operation
    Heal Every Fault
    Restore The Configuration

End The Story And Remove Worker
    [Documentation]    The same, for a story that added a worker.
    [Arguments]    ${worker}
    [Timeout]    2 minutes
    End Every Operation
    Heal Every Fault
    Scale The Cluster    remove    ${worker}
    Restore The Configuration

Repairs Are Given Up After
    [Documentation]    So many repairs that do not help end in quarantine, and soon: none may take long. A node counts
    ...    as well again when it has run for a minute.
    [Arguments]    ${attempts}
    Configure    recovery.attempts    ${attempts}
    Configure    recovery.stable_after    60
    Configure    recovery.backoff    0.5
    Configure    cluster.start_timeout    25

Stopping Takes Long On
    [Documentation]    A process of the cluster on this node ignores SIGTERM: a stop has to use force.
    ...    It has the raylet's environment, as the processes have that the raylet starts.
    [Arguments]    ${node}
    ${process}=    Catenate    pid=$(ps -C raylet -o pid=) && xargs -0 -a /proc/$((pid))/environ
    ...    sh -c 'setsid env "$@" sh -c "trap \\"\\" TERM; sleep 120" </dev/null >/dev/null 2>&1 &' sh
    Run On Node    ${node}    ${process}    user=sage

Another Cluster Runs On
    [Documentation]    A second head runs on the node as this user, with Ray's default ports for its agent and workers.
    ...    It looks as if the managers had started it from another configuration. Like them, it announces the agents'
    ...    ports ahead of time: on a slow node the raylet would abort without them.
    [Arguments]    ${node}    ${user}
    ${ray}=    The Configured    remote.ray_command
    ${start}=    Catenate    set -e; cd /; runuser -u ${user} -- env RAY_AUTH_MODE=disabled SAGE_CLUSTER_HEAD=${node}
    ...    ${ray} start --head --port=6600 --node-name=${node}
    ...    --include-dashboard=false --include-log-monitor=false --no-monitor
    ...    --dashboard-agent-grpc-port=6601 --metrics-export-port=6602 --runtime-env-agent-port=6603
    ...    --num-cpus=1 --object-store-memory=80000000 --temp-dir=/tmp/another --disable-usage-stats & start=$!;
    ...    until id=$(ps -C raylet -o args= -ww | grep /tmp/another/ | grep -o ' --node_id=[0-9a-f]*');
    ...    do kill -0 $start || break; sleep 0.5; done;
    ...    file=/tmp/another/session_latest/dashboard_agent_listen_port_\${id#*=};
    ...    [ -e $file ] || { printf 52365 > $file.draft; chown ${user} $file.draft;
    ...    mv -n $file.draft $file || test -e $file; }; wait $start
    Run On Node    ${node}    ${start}    timeout=1 minute

Bystanders Run On
    [Documentation]    Processes of the cluster's user which a careless manager would take for its own.
    [Arguments]    ${node}
    Another Cluster Runs On    ${node}    sage
    ${directory}=    The Configured    worker.temp_dir
    ${begin}=    Catenate    set -e; cd /tmp; pid=$(pgrep --newest raylet); echo $pid another cluster > bystanders;
    ...    setsid tail -F '${directory}/session_latest/logs/raylet.out' </dev/null >/dev/null 2>&1 &
    ...    echo $! a reader of its log >> bystanders;
    ...    setsid bash -c 'exec -a "vim ray/dashboard/dashboard.py" sleep 9000' </dev/null >/dev/null 2>&1 &
    ...    echo $! an editor of its source >> bystanders;
    ...    ln -sf $(command -v sleep) '(sd-pam)'; setsid './(sd-pam)' 9000 </dev/null >/dev/null 2>&1 &
    ...    echo $! a process with a bracket in its name >> bystanders
    Run On Node    ${node}    ${begin}    user=sage

Bystanders Should Live On
    [Documentation]    Each of them is still there.
    [Arguments]    ${node}
    ${look}=    Catenate    while read pid name; do kill -0 $pid 2>/dev/null || echo "$name"; done < /tmp/bystanders
    ${ended}=    Run On Node    ${node}    ${look}
    Should Be Empty    ${ended}    the stop ended what is not the cluster's: ${{ $ended.strip().replace("\n", ", ") }}

Bystanders Are Gone From
    [Documentation]    With all that they left.
    [Arguments]    ${node}
    ${ray}=    The Configured    remote.ray_command
    Run On Node    ${node}    kill $(tail -n 3 /tmp/bystanders | cut -d ' ' -f 1)    user=sage
    Run On Node    ${node}    ${ray} stop --force    user=sage
    Run On Node    ${node}    rm -rf /tmp/another /tmp/bystanders '/tmp/(sd-pam)'    user=sage

The Address That The Head Has For
    [Documentation]    The address to which a node's name resolves on the head.
    [Arguments]    ${node}
    ${address}=    Run On Node    head    getent ahostsv4 ${node} | cut -d ' ' -f 1 | head -n 1
    RETURN    ${address.strip()}

The Raylet Of
    [Documentation]    The raylet of a node, by its pid and start time.
    [Arguments]    ${node}
    ${raylet}=    Run On Node    ${node}    pid=$(ps -C raylet -o pid=) && cut -d ' ' -f 1,22 /proc/$((pid))/stat
    RETURN    ${raylet}

Raylet Should Be The One Before
    [Documentation]    The raylet of a node was not restarted.
    [Arguments]    ${node}    ${before}
    ${now}=    The Raylet Of    ${node}
    Should Be Equal    ${now}    ${before}

Raylet Should Have Changed From
    [Documentation]    The raylet of a node was restarted.
    [Arguments]    ${node}    ${before}
    ${now}=    The Raylet Of    ${node}
    Should Not Be Equal    ${now}    ${before}

Supervisor Should Have Changed From
    [Documentation]    Another process supervises the cluster than the one given.
    [Arguments]    ${before}
    ${now}=    The Supervisor
    Should Not Be Equal    ${now}    ${before}

Wait Until Ray Is Being Started On
    [Documentation]    A start is under way on the node itself, and not over.
    [Arguments]    ${node}
    Run On Node    ${node}    until ps -u sage -o args= | grep -q 'ray start '; do sleep 0.05; done    timeout=60

The Job's Answer Should Be Right
    [Documentation]    The job that goes on until it is told may end; all its rounds were right.
    Run On Node    head    touch /tmp/job.enough    user=sage
    Job Should Answer    right

Leave The Lab With A Timeline
    [Documentation]    The suite's last word: its timeline in the log, the cluster stopped, the lab gone.
    [Timeout]    2 minutes
    Show The Timeline
    Leave The Lab
