*** Settings ***
Documentation    Firewalls on nodes, as an administrator sets them up. `No Firewall Is On` belongs in the teardown.

Library          SageLibrary


*** Keywords ***
Firewall Lets Only Ssh In To
    [Documentation]    Connections that the node itself opens work, as with any usual firewall.
    [Arguments]    ${node}
    ${rules}=    Catenate    add table inet field;
    ...    add chain inet field input { type filter hook input priority 0; policy drop; };
    ...    add rule inet field input iif lo accept;
    ...    add rule inet field input ct state established,related accept;
    ...    add rule inet field input tcp dport 22 accept
    Run On Node    ${node}    nft '${rules}'

Firewall Closes The Ports Of Ray's Workers On
    [Documentation]    All other packets pass: Ray's raylet takes other ports.
    [Arguments]    ${node}
    Firewall Closes    ${node}    10002-19999

Firewall Refuses The Last Port Of The Raylet On
    [Documentation]    Whoever connects is told so at once. All other packets pass, also to the raylet's first port.
    [Arguments]    ${node}
    ${find}=    Catenate    ss -Hltnp | grep '"raylet"' | awk '{ print $4 }' | grep -v '127\\.0\\.0\\.1\\|::1\\]'
    ...    | sed 's/.*://' | sort -n | tail -n 1 | grep .
    ${port}=    Run On Node    ${node}    ${find}
    Firewall Closes    ${node}    ${port.strip()}    reject with tcp reset

Firewall Closes
    [Documentation]    Packets to these ports are dropped or refused, except those from the node itself.
    [Arguments]    ${node}    ${ports}    ${how}=drop
    ${rules}=    Catenate    add table inet field;
    ...    add chain inet field input { type filter hook input priority 0; };
    ...    add rule inet field input iif lo accept;
    ...    add rule inet field input tcp dport ${ports} ${how}
    Run On Node    ${node}    nft '${rules}'

No Firewall Is On
    [Documentation]    All packets pass again, and the configuration is as it was.
    [Arguments]    @{nodes}
    FOR    ${node}    IN    @{nodes}
        Run On Node    ${node}    nft 'add table inet field; delete table inet field'
    END
    Restore The Configuration
