*** Settings ***
Documentation     Run by test_static_machines.py on a lab of existing machines.

Resource          ../../../resources/cluster.resource

Suite Setup       Bring The Lab Up Without A Supervisor
Suite Teardown    Run Keywords    The Cluster Is Stopped    AND    Tear Down The Lab


*** Test Cases ***
Only The Head Connects To The Dashboard
    Given The Cluster Is Running
    Then The Dashboard Should Answer
    And The Network Should Be Refused
    And Wait Until Keyword Succeeds    30 s    0.5 s    The Observers Should See Every Node


*** Keywords ***
The Network Should Be Refused
    [Documentation]    On both of the head's addresses, for the controller and for a worker.
    ${library}=    Get Library Instance    SageLibrary
    VAR    ${head}=    ${library.context.lab.node("head")}
    ${port}=    Get Setting    head.dashboard_port
    FOR    ${address}    IN    ${head.cluster_address}    ${head.control_address}
        VAR    ${connect}=    socket.create_connection(("${address}", ${port}), 5).close()
        Run Keyword And Expect Error    *ConnectionRefusedError*    Evaluate    ${connect}
        Run Keyword And Expect Error    *ConnectionRefusedError*
        ...    Run On Node    worker-1    ${head.python} -c 'import socket; ${connect}'    user=sage
    END

The Observers Should See Every Node
    [Documentation]    Both the timeline's poll and a direct query get Ray's view from the dashboard.
    ${library}=    Get Library Instance    SageLibrary
    VAR    ${context}=    ${library.context}
    ${polled}=    Evaluate    sorted({one.node for one in $context.timeline.ray})
    Lists Should Be Equal    ${polled}    ${NODES}
    ${queried}=    Evaluate
    ...    sorted(sage_harness.observers.ray_watch.query_alive_nodes($context.lab, $context.cluster.config))
    Lists Should Be Equal    ${queried}    ${NODES}
