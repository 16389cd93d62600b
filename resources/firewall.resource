*** Settings ***
Documentation    Sets up typical firewalls on nodes with ``nft``. Put `No Firewall Is On` in the teardown.

Library          SageLibrary


*** Keywords ***
Firewall Lets Only Ssh In To
    [Documentation]    Drops all incoming connections to the node except SSH. Outgoing connections still work.
    ...
    ...    Fails if ``nft`` fails on the node. `No Firewall Is On` removes the rules.
    ...    | Firewall Lets Only Ssh In To | worker-2 |
    [Arguments]    ${node}
    ${rules}=    Catenate    add table inet field;
    ...    add chain inet field input { type filter hook input priority 0; policy drop; };
    ...    add rule inet field input iif lo accept;
    ...    add rule inet field input ct state established,related accept;
    ...    add rule inet field input tcp dport 22 accept
    Run On Node    ${node}    nft '${rules}'

Firewall Closes The Ports Of Ray's Workers On
    [Documentation]    Drops incoming TCP packets to Ray's worker ports, 10002-19999. The raylet stays reachable.
    ...
    ...    Fails if ``nft`` fails on the node. `No Firewall Is On` removes the rules.
    ...    | Firewall Closes The Ports Of Ray's Workers On | worker-1 |
    [Arguments]    ${node}
    Firewall Closes    ${node}    10002-19999

Firewall Refuses The Last Port Of The Raylet On
    [Documentation]    Rejects connections to the raylet's highest port with a TCP reset. Other ports stay open.
    ...
    ...    Fails if no raylet listens on the node, or if ``nft`` fails there.
    ...    | Firewall Refuses The Last Port Of The Raylet On | head |
    [Arguments]    ${node}
    ${find}=    Catenate    ss -Hltnp | grep '"raylet"' | awk '{ print $4 }' | grep -v '127\\.0\\.0\\.1\\|::1\\]'
    ...    | sed 's/.*://' | sort -n | tail -n 1 | grep .
    ${port}=    Run On Node    ${node}    ${find}
    Firewall Closes    ${node}    ${port.strip()}    reject with tcp reset

Firewall Closes
    [Documentation]    Drops or rejects incoming TCP packets to these ports, except those from the node itself.
    ...
    ...    Fails if ``nft`` fails on the node. `No Firewall Is On` removes the rules.
    ...    | Firewall Closes | head | 6379 | how=reject with tcp reset |
    [Arguments]    ${node}    ${ports}    ${how}=drop
    ${rules}=    Catenate    add table inet field;
    ...    add chain inet field input { type filter hook input priority 0; };
    ...    add rule inet field input iif lo accept;
    ...    add rule inet field input tcp dport ${ports} ${how}
    Run On Node    ${node}    nft '${rules}'

No Firewall Is On
    [Documentation]    Removes the firewall rules from these nodes and runs `Restore The Configuration`.
    ...
    ...    Fails if ``nft`` fails on a node, but not if a node has no rules.
    ...    | No Firewall Is On | head | worker-1 |
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    nft 'add table inet field; delete table inet field'
    END
    Restore The Configuration
