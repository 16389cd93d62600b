*** Settings ***
Documentation    Runs a second Ray cluster, and other processes that the cluster's manager must leave alone.
...              ``cluster.resource`` imports this file.

Library          SageLibrary


*** Keywords ***
Start A Second Cluster On Node
    [Documentation]    Starts the head of a second Ray cluster on the node as ``user``, on port 6600.
    ...
    ...    It looks like one started from another configuration, and uses Ray's default worker ports. Fails if it does
    ...    not start within a minute.
    ...    | Start A Second Cluster On Node | worker-1 | sage |
    [Arguments]    ${node}    ${user}
    ${ray}=    Get Setting    remote.ray_command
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

Start Unrelated Processes On Node
    [Documentation]    Starts processes of the cluster's user that resemble the cluster's but must survive its stop.
    ...
    ...    They include a second Ray cluster and a reader of Ray's log. Fails if they cannot be started.
    ...    | Start Unrelated Processes On Node | worker-1 |
    [Arguments]    ${node}
    Start A Second Cluster On Node    ${node}    sage
    ${directory}=    Get Setting    worker.temp_dir
    # Bash is what gets renamed: where coreutils are one program, a renamed sleep exits at once.
    ${begin}=    Catenate    set -e; cd /tmp; record() { kill -0 "$1"; echo "$@" >> bystanders; }; : > bystanders;
    ...    idle='echo $$; exec >/dev/null 2>&1; read -t 9000 <> <(:)';
    ...    pid=$(pgrep --newest raylet); record $pid another cluster;
    ...    setsid tail -F '${directory}/session_latest/logs/raylet.out' </dev/null >/dev/null 2>&1 &
    ...    record $! a reader of its log;
    ...    pid=$(setsid bash -c 'exec -a "vim ray/dashboard/dashboard.py" bash -c "$0"' "$idle" </dev/null &);
    ...    record "$pid" an editor of its source;
    ...    ln -sf $(command -v bash) '(sd-pam)'; pid=$(setsid './(sd-pam)' -c "$idle" </dev/null &);
    ...    record "$pid" a process with a bracket in its name
    Run On Node    ${node}    ${begin}    user=sage

Unrelated Processes Should Still Run On Node
    [Documentation]    Fails if a process started by `Start Unrelated Processes On Node` has ended.
    ...
    ...    | Unrelated Processes Should Still Run On Node | worker-1 |
    [Arguments]    ${node}
    ${check}=    Catenate    while read pid name; do kill -0 $pid 2>/dev/null || echo "$name"; done < /tmp/bystanders
    ${ended}=    Run On Node    ${node}    ${check}
    Should Be Empty    ${ended}    the stop ended unrelated processes: ${{ $ended.strip().replace("\n", ", ") }}

Remove Unrelated Processes From Node
    [Documentation]    Removes the processes and files of `Start Unrelated Processes On Node`.
    ...
    ...    Fails if one of the processes outside Ray has already ended.
    ...    | Remove Unrelated Processes From Node | worker-1 |
    [Arguments]    ${node}
    Run On Node    ${node}    kill $(tail -n 3 /tmp/bystanders | cut -d ' ' -f 1)    user=sage
    # Each process of that Ray has a log open. 'ray stop' would end every Ray of the user.
    ${end}=    Catenate    find /proc/[0-9]*/fd -lname '/tmp/another/session_*' 2>/dev/null | cut -d / -f 3 | sort -u
    ...    | xargs -r kill -KILL || true
    Run On Node    ${node}    ${end}    user=sage
    Run On Node    ${node}    rm -rf /tmp/another /tmp/bystanders '/tmp/(sd-pam)'    user=sage
