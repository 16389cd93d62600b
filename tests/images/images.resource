*** Settings ***
Documentation    Steps for the labs of scripts/engines/with-lab.sh. A suite sets ``ENGINE``.

Resource         ../../resources/cluster.resource


*** Keywords ***
Ray Should Run In The Image
    [Documentation]    The raylet of each node runs as the SSH user, in a container of the image with this name.
    [Arguments]    ${image}    @{names}
    VAR    ${container}=    $(${ENGINE} ps --quiet --filter label=sage-cluster)
    FOR    ${node}    IN    @{names}
        ${wanted}=    Run On Node    ${node}    ${ENGINE} image inspect -f {{.Id}} ${image}    user=sage
        ${actual}=    Run On Node    ${node}    ${ENGINE} inspect -f {{.Image}} ${container}    user=sage
        Should Be Equal    ${actual}    ${wanted}
        Run On Node    ${node}    ${ENGINE} exec ${container} pgrep -x raylet && pgrep -u sage -x raylet    user=sage
    END

Nodes Should Have No Container
    [Documentation]    The engine of each node lists no container, running or not.
    [Arguments]    @{names}
    FOR    ${node}    IN    @{names}
        ${containers}=    Run On Node    ${node}    ${ENGINE} ps --all --format {{.Names}}    user=sage
        Should Be Empty    ${containers.strip()}
    END

Node Should Be Repaired After
    [Documentation]    After the command, the supervisor brings the node back, with a new raylet in a container.
    [Arguments]    ${node}    ${user}    ${command}    ${image}=${IMAGE}
    The Supervised Cluster Is Running
    ${raylet}=    Get Raylet Identity    ${node}
    Run On Node    ${node}    ${command}    user=${user}
    Supervisor Should Log Event    ${node}    repaired    within=90 s
    Supervisor Should See All Nodes Running
    Raylet Should Have Restarted    ${node}    ${raylet}
    Ray Should Run In The Image    ${image}    ${node}
    A Task Should Run On Nodes    @{NODES}
