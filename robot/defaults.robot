*** Settings ***
Documentation     The managers with their own defaults, as a new user gets them, instead of the lab's configuration.
...               SAGE_LAB_RAY=2.49.2 in the environment selects another release of Ray.

Library           OperatingSystem
Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Tear Down The Lab
Test Timeout      6 minutes

Test Tags         defaults    service    needs:dedicated    may-skip:dedicated


*** Variables ***
${FILE}    ${OUTPUT DIR}/defaults/config.yaml
${TASK}    import ray, socket; ray.init(); on = ray.remote(lambda: socket.gethostname()).options;
...        print(sorted(ray.get([on(resources={'node:' + node['NodeManagerAddress']: 0.01}).remote()
...        for node in ray.nodes()])))


*** Test Cases ***
A Cluster With Default Settings Runs A Task
    [Documentation]    One cluster goes through a start, a second start, a task, its logs, a repair and a stop.
    [Tags]    smoke
    Given The Cluster Is Stopped
    And Add Ray To The User's Path On Nodes    head    worker-1
    And Create A Default Configuration For The Lab
    And Turn The Token Off If Ray Is Too Old For One
    When Command Should Exit With    0    --config "${FILE}" start    start cluster: done
    Then Starting Again Should Only Print The Login Instructions
    And Standalone Script Should Run A Task On Nodes    head    worker-1
    And Command Should Exit With    0    --config "${FILE}" logs worker-1 --lines 1000    (raylet)
    And A Killed Raylet Should Be Restarted On Node    worker-1
    When Command Should Exit With    0    --config "${FILE}" stop    stop cluster: done
    Then Only Ray's Log Files Should Remain On Nodes    head    worker-1
    [Teardown]    Stop The New Cluster And Clean Up


*** Keywords ***
Add Ray To The User's Path On Nodes
    [Documentation]    Links `ray` into ~/.local/bin, where 'pip install --user' puts it.
    [Arguments]    @{nodes}
    ${ray}=    Get Setting    remote.ray_command
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    mkdir -p ~/.local/bin && ln -sf ${ray} ~/.local/bin/ray    user=sage
    END

Create A Default Configuration For The Lab
    [Documentation]    Keeps all other defaults.
    Remove Directory    ${OUTPUT DIR}/defaults    recursive=True
    Command Should Exit With    0    --config "${FILE}" config init
    Command Should Exit With    0    --config "${FILE}" config get cluster.auth_token_path    .sage/tokens/
    Command Should Exit With    0    --config "${FILE}" config set head.host head
    Command Should Exit With    0    --config "${FILE}" config set workers_ssh_hosts worker-1
    FOR    ${key}    IN    ssh.user    ssh.key_path    ssh.known_hosts
        ${value}=    Get Setting    ${key}
        Command Should Exit With    0    --config "${FILE}" config set ${key} "${value}"
    END

Turn The Token Off If Ray Is Too Old For One
    [Documentation]    Such a Ray is refused, until the file says that the cluster may be open.
    ${release}=    Get Ray's Minor Release
    IF    ${release} >= 52    RETURN
    Command Should Exit With    1    --config "${FILE}" start    install Ray 2.52 or newer    set cluster.auth to false
    Command Should Exit With    0    --config "${FILE}" config set cluster.auth false

Get Raylet Pids
    [Documentation]    Returns the pid of each node's raylet. Fails if a node has none.
    [Arguments]    @{nodes}
    VAR    @{pids}=    @{EMPTY}
    FOR    ${node}    IN    @{nodes}
        ${pid}=    Run On Node    ${node}    pgrep -x raylet
        Append To List    ${pids}    ${pid.strip()}
    END
    RETURN    ${pids}

Get Ray's Minor Release
    [Documentation]    Returns 52 for Ray 2.52, the first with tokens.
    ${python}=    Get Setting    head.python_path
    ${version}=    Run On Node    head    ${python} -c "from importlib.metadata import version; print(version('ray'))"
    RETURN    ${{ int($version.split('.')[1]) }}

Get Driver Environment
    [Documentation]    Returns the variable that a driver needs with a token. From Ray 2.61 on, it needs none.
    ${release}=    Get Ray's Minor Release
    RETURN    ${{ 'RAY_AUTH_MODE=token' if 52 <= $release < 61 else '' }}

Starting Again Should Only Print The Login Instructions
    [Documentation]    The start prints the variables that a driver needs, or warns that the cluster has no token.
    ${before}=    Get Raylet Pids    head    worker-1
    ${variables}=    Get Driver Environment
    ${release}=    Get Ray's Minor Release
    VAR    ${advice}=    ${{ $variables if $release >= 52 else 'Ray requires no token' }}
    Command Should Exit With    0    --config "${FILE}" start    start cluster: done    ${advice}
    ${after}=    Get Raylet Pids    head    worker-1
    Should Be Equal    ${after}    ${before}    the second start replaced a raylet

A Killed Raylet Should Be Restarted On Node
    [Documentation]    Kills the node's raylet. The supervisor must replace it and leave the head's raylet alone.
    [Arguments]    ${node}
    ${head}    ${killed}=    Get Raylet Pids    head    ${node}
    Run On Node    ${node}    kill -KILL ${killed}
    Run On Node    ${node}    until pgrep -x raylet | grep -qvx ${killed}; do sleep 0.2; done    timeout=2 minutes
    Wait Until Keyword Succeeds    2 minutes    0.5 s    Command Should Exit With    0    --config "${FILE}" status
    ${now}=    Get Raylet Pids    head    ${node}
    Should Be Equal    ${now}[0]    ${head}
    Should Not Be Equal    ${now}[1]    ${killed}

Only Ray's Log Files Should Remain On Nodes
    [Documentation]    No process of Ray, no session and no token in any directory; ``logs`` shows the saved logs.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    ! pgrep -au sage '^(raylet|gcs_server|ray::)'
        ${left}=    Run On Node    ${node}    find /tmp/ray_* -name 'session_*' -o -name '*token'
        Should Be Empty    ${left}
        Command Should Exit With    0    --config "${FILE}" logs ${node} --log raylet.out --lines 1000    (raylet)
    END

Standalone Script Should Run A Task On Nodes
    [Documentation]    The program runs on each node with the variables that ``start`` names, and has to join the
    ...    cluster without an address rather than start a Ray of its own.
    [Arguments]    @{nodes}
    ${python}=    Get Setting    head.python_path
    ${variables}=    Get Driver Environment
    FOR    ${node}    IN    @{nodes}
        ${hosts}=    Run On Node    ${node}    ${variables} ${python} -c "${TASK}"    user=sage    timeout=90 s
        Should Contain    ${hosts}    ${{ str($nodes) }}
    END

Stop The New Cluster And Clean Up
    [Documentation]    Also checks that Ray's address file is gone, so that programs no longer look for the cluster.
    Command Should Exit With    0    --config "${FILE}" stop
    Run On Node    head    rm ~sage/.local/bin/ray && test ! -e /tmp/ray/ray_current_cluster
    Run On Node    worker-1    rm ~sage/.local/bin/ray
