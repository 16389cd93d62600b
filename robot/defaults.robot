*** Settings ***
Documentation     The managers with their own defaults, as a new user gets them, instead of the lab's configuration.

Library           OperatingSystem
Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Leave The Lab
Test Timeout      4 minutes

Test Tags         defaults    service


*** Variables ***
${FILE}    ${OUTPUT DIR}/defaults/config.yaml
${TASK}    import ray, socket; ray.init(); on = ray.remote(lambda: socket.gethostname()).options;
...        print(sorted(ray.get([on(resources={'node:' + node['NodeManagerAddress']: 0.01}).remote()
...        for node in ray.nodes()])))


*** Test Cases ***
A New Configuration Needs Only Hosts And A Login To Run A Task
    [Documentation]    The program names no address, and has to join the cluster rather than start a Ray of its own.
    ...    It needs the token, which ``sage-cluster ssh`` would provide.
    [Tags]    smoke
    Given The Cluster Is Stopped
    And Ray Is On The Users Path On    head    worker-1
    And A New Configuration Has The Lab's Hosts And Login
    When Command Should End With    0    --config "${FILE}" start    start cluster: done
    Then A Plain Program Should Run A Task On    head    worker-1
    [Teardown]    Stop And Forget The New Cluster


*** Keywords ***
Ray Is On The Users Path On
    [Documentation]    Where 'pip install --user' puts it.
    [Arguments]    @{nodes}
    ${ray}=    The Configured    remote.ray_command
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    mkdir -p ~/.local/bin && ln -sf ${ray} ~/.local/bin/ray    user=sage
    END

A New Configuration Has The Lab's Hosts And Login
    [Documentation]    Nothing else of it is changed, but that its token stays out of your home.
    Remove Directory    ${OUTPUT DIR}/defaults    recursive=True
    Command Should End With    0    --config "${FILE}" config init
    Command Should End With    0    --config "${FILE}" config get cluster.auth_token_path    .sage/tokens/
    Command Should End With    0    --config "${FILE}" config set cluster.auth_token_path "${FILE}.token"
    Command Should End With    0    --config "${FILE}" config set head.host head
    Command Should End With    0    --config "${FILE}" config set workers_ssh_hosts worker-1
    FOR    ${key}    IN    ssh.user    ssh.key_path    ssh.known_hosts
        ${value}=    The Configured    ${key}
        Command Should End With    0    --config "${FILE}" config set ${key} "${value}"
    END

A Plain Program Should Run A Task On
    [Documentation]    It runs on the head, with the cluster's Python.
    [Arguments]    @{nodes}
    ${python}=    The Configured    head.python_path
    VAR    ${token}=    /tmp/ray_sage_head/sage_cluster_auth_token
    ${hosts}=    Run On Node    head
    ...    RAY_AUTH_MODE=token RAY_AUTH_TOKEN_PATH=${token} ${python} -c "${TASK}"    user=sage    timeout=90 s
    Should Contain    ${hosts}    ${{ str($nodes) }}

Stop And Forget The New Cluster
    [Documentation]    A plain program no longer looks for it afterwards.
    Command Should End With    0    --config "${FILE}" stop
    Run On Node    head    rm ~sage/.local/bin/ray && test ! -e /tmp/ray/ray_current_cluster
    Run On Node    worker-1    rm ~sage/.local/bin/ray
