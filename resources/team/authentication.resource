*** Settings ***
Documentation    Private keywords of robot/team.robot that query Ray's ports without a token.
...              Import them through ``steps.resource``, which defines `Run Cluster Command`.

Library          OperatingSystem
Library          SageLibrary


*** Keywords ***
Query Ray Ports Without A Token
    [Documentation]    Queries all of Ray's ports without a token, as this user on this node. Returns the responses.
    [Arguments]    ${node}    ${user}
    ${status}=    Run Cluster Command    status --json
    VAR    ${status}=    ${{ json.loads($status) }}
    ${places}=    Evaluate
    ...    [f"{n['address']}:{port}" for n in [$status['head'], *$status['workers']] for port in n['ports']]
    ${python}=    Get Setting    head.python_path
    ${source}=    Get File    ${CURDIR}/../jobs/stranger.py
    ${answers}=    Run On Node    ${node}
    ...    ${{ shlex.join(['runuser', '-u', $user, '--', $python, '-c', $source, *$places]) }}    timeout=2 minutes
    RETURN    ${answers}

Unauthenticated Client Should Be Refused On Every Port
    [Documentation]    Only metrics can be read. A port that has closed since it was listed does not count.
    [Arguments]    ${node}    ${user}
    ${answers}=    Query Ray Ports Without A Token    ${node}    ${user}
    Should Not Contain Any    ${answers}    served    unknown
    FOR    ${service}    IN    NodeInfoGcs    NodeManager    ObjectManager    Reporter    RayletDriver    /api/jobs/
        Should Contain    ${answers}    refused ${service}
    END

Unauthenticated Client Should Have Access
    [Documentation]    The control case: without a token, the GCS and Ray Client must answer any user.
    [Arguments]    ${node}    ${user}
    ${answers}=    Query Ray Ports Without A Token    ${node}    ${user}
    Should Contain    ${answers}    served NodeInfoGcs
    Should Contain    ${answers}    served RayletDriver
