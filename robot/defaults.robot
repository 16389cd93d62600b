*** Settings ***
Documentation     The managers with their own defaults, as a new user gets them, instead of the lab's configuration.
...               SAGE_LAB_RAY=2.49.2 in the environment selects another release of Ray.

Library           OperatingSystem
Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Leave The Lab
Test Timeout      6 minutes

Test Tags         defaults    service


*** Variables ***
${FILE}    ${OUTPUT DIR}/defaults/config.yaml
${TASK}    import ray, socket; ray.init(); on = ray.remote(lambda: socket.gethostname()).options;
...        print(sorted(ray.get([on(resources={'node:' + node['NodeManagerAddress']: 0.01}).remote()
...        for node in ray.nodes()])))


*** Test Cases ***
A New Configuration Needs Only Hosts And A Login To Run A Task
    [Documentation]    One cluster goes through a start, a second start, a task, its logs, a repair and a stop.
    [Tags]    smoke
    Given The Cluster Is Stopped
    And Ray Is On The Users Path On    head    worker-1
    And A New Configuration Has The Lab's Hosts And Login
    When Command Should Exit With    0    --config "${FILE}" start    start cluster: done
    Then A Second Start Should Keep The Raylets And Name The Authentication
    And A Plain Program Should Run A Task On    head    worker-1
    And Command Should Exit With    0    --config "${FILE}" logs worker-1 --lines 1000    (raylet)
    And A Killed Raylet Should Be Replaced On    worker-1
    When Command Should Exit With    0    --config "${FILE}" stop    stop cluster: done
    Then Only Logs Should Be Left On    head    worker-1
    [Teardown]    Stop And Forget The New Cluster


*** Keywords ***
Ray Is On The Users Path On
    [Documentation]    Where 'pip install --user' puts it.
    [Arguments]    @{nodes}
    ${ray}=    Get Setting    remote.ray_command
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    mkdir -p ~/.local/bin && ln -sf ${ray} ~/.local/bin/ray    user=sage
    END

A New Configuration Has The Lab's Hosts And Login
    [Documentation]    Nothing else of it is changed, but that its token stays out of your home.
    Remove Directory    ${OUTPUT DIR}/defaults    recursive=True
    Command Should Exit With    0    --config "${FILE}" config init
    Command Should Exit With    0    --config "${FILE}" config get cluster.auth_token_path    .sage/tokens/
    Command Should Exit With    0    --config "${FILE}" config set cluster.auth_token_path "${FILE}.token"
    Command Should Exit With    0    --config "${FILE}" config set head.host head
    Command Should Exit With    0    --config "${FILE}" config set workers_ssh_hosts worker-1
    FOR    ${key}    IN    ssh.user    ssh.key_path    ssh.known_hosts
        ${value}=    Get Setting    ${key}
        Command Should Exit With    0    --config "${FILE}" config set ${key} "${value}"
    END

The Raylets
    [Documentation]    The pids on these nodes, each of which has to have one.
    [Arguments]    @{nodes}
    VAR    @{pids}=    @{EMPTY}
    FOR    ${node}    IN    @{nodes}
        ${pid}=    Run On Node    ${node}    pgrep -x raylet
        Append To List    ${pids}    ${pid.strip()}
    END
    RETURN    ${pids}

The Variables Of A Driver
    [Documentation]    None before Ray 2.52, which has no tokens.
    ${python}=    Get Setting    head.python_path
    ${version}=    Run On Node    head    ${python} -c "from importlib.metadata import version; print(version('ray'))"
    IF    int($version.split('.')[1]) < 52    RETURN    ${EMPTY}
    RETURN    RAY_AUTH_MODE=token RAY_AUTH_TOKEN_PATH=/tmp/ray_sage_head/sage_cluster_auth_token

A Second Start Should Keep The Raylets And Name The Authentication
    [Documentation]    It prints the variables that a driver needs, or warns that this Ray has no tokens.
    ${before}=    The Raylets    head    worker-1
    ${variables}=    The Variables Of A Driver
    VAR    ${advice}=    ${{ $variables or 'install Ray 2.52 or newer, which has tokens' }}
    Command Should Exit With    0    --config "${FILE}" start    start cluster: done    ${advice}
    ${after}=    The Raylets    head    worker-1
    Should Be Equal    ${after}    ${before}    the second start replaced a raylet

A Killed Raylet Should Be Replaced On
    [Documentation]    By the supervisor that the start began. The other raylet stays.
    [Arguments]    ${node}
    ${head}    ${killed}=    The Raylets    head    ${node}
    Run On Node    ${node}    kill -KILL ${killed}
    Run On Node    ${node}    until pgrep -x raylet | grep -qvx ${killed}; do sleep 0.2; done    timeout=2 minutes
    Wait Until Keyword Succeeds    2 minutes    0.5 s    Command Should Exit With    0    --config "${FILE}" status
    ${now}=    The Raylets    head    ${node}
    Should Be Equal    ${now}[0]    ${head}
    Should Not Be Equal    ${now}[1]    ${killed}

Only Logs Should Be Left On
    [Documentation]    No process of Ray, no session and no token in any directory; ``logs`` shows the saved logs.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    ! pgrep -au sage '^(raylet|gcs_server|ray::)'
        ${left}=    Run On Node    ${node}    find /tmp/ray_* -name 'session_*' -o -name '*token'
        Should Be Empty    ${left}
        Command Should Exit With    0    --config "${FILE}" logs ${node} --log raylet.out --lines 1000    (raylet)
    END

A Plain Program Should Run A Task On
    [Documentation]    It runs on the head with the variables that ``start`` names, and has to join the cluster without
    ...    an address rather than start a Ray of its own.
    [Arguments]    @{nodes}
    ${python}=    Get Setting    head.python_path
    ${variables}=    The Variables Of A Driver
    ${hosts}=    Run On Node    head    ${variables} ${python} -c "${TASK}"    user=sage    timeout=90 s
    Should Contain    ${hosts}    ${{ str($nodes) }}

Stop And Forget The New Cluster
    [Documentation]    A plain program no longer looks for it afterwards.
    Command Should Exit With    0    --config "${FILE}" stop
    Run On Node    head    rm ~sage/.local/bin/ray && test ! -e /tmp/ray/ray_current_cluster
    Run On Node    worker-1    rm ~sage/.local/bin/ray
