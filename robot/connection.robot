*** Settings ***
Documentation     Layer B: SSH to the nodes. Logins and commands work, and each problem has its own error and fix.

Resource          ../resources/cluster.resource
Resource          ../resources/firewall.resource
Resource          ../resources/ssh.resource

Suite Setup       Bring The Lab Up
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Timeout      2 minutes

Test Tags    connection
...          quick
...          may-skip:power
...          may-skip:unplug
...          may-skip:freeze
...          may-skip:cluster-link
...          may-skip:ssh-server


*** Variables ***
${EMPTY FILE}    ${OUTPUT DIR}/no_known_hosts
${WRONG KEY}     ${OUTPUT DIR}/wrong_key


*** Test Cases ***
Each Kind Of SSH Failure Has A Specific Error Message
    [Documentation]    One row per problem: what is wrong, and where. No route leads to 192.0.2.1 (RFC 5737).
    [Tags]    smoke
    [Setup]    Create Ssh Key    ${WRONG KEY}
    [Template]    Connecting Should Fail
    # PROBLEM    HOST    WHAT IS WRONG
    unknown host    no-such-node
    refused    head    port=2222
    no answer    192.0.2.1
    wrong key    head    key=${WRONG KEY}
    wrong key    head    user=nobody
    wrong key    worker-1    key=${OUTPUT DIR}/no_such_key
    unknown host key    worker-1    known_hosts=${EMPTY FILE}

Changed Host Key Is Refused
    ${swapped}=    Create A Known Hosts File With Swapped Keys    worker-1    worker-2
    Connecting Should Fail    changed host key    worker-1    known_hosts=${swapped}
    Connecting Should Fail    changed host key    worker-1    known_hosts=${swapped}    host_keys=accept-new
    ${revoked}=    Create A Known Hosts File With Revoked Keys
    Connecting Should Fail    changed host key    worker-1    known_hosts=${revoked}

Host Key Of An Unexpected Type Is Refused
    [Documentation]    The known hosts have only an ECDSA key for the server, which offers only an Ed25519 key.
    VAR    ${file}=    ${OUTPUT DIR}/other_key_type
    Given Run On Node    worker-1    rm -f /run/new-key* && ssh-keygen -q -t ed25519 -N '' -f /run/new-key
    And Run On Node    worker-1    ssh-keygen -q -t ecdsa -N '' -f /run/new-key-2
    ${known}=    Run On Node    worker-1    sed 's/^/[worker-1]:2223 /' /run/new-key-2.pub
    And Evaluate    pathlib.Path($file).write_text($known)
    And Run On Node    worker-1    /usr/sbin/sshd -f /dev/null -p 2223 -h /run/new-key -o PidFile=/run/sshd-2223.pid
    Then Connecting Should Fail    changed host key    worker-1    port=2223    known_hosts=${file}
    And Connecting Should Fail    changed host key    worker-1    port=2223    known_hosts=${file}
    ...    host_keys=accept-new
    [Teardown]    Stop The Extra Ssh Server On Node    worker-1    2223

Connection Times Out If A Firewall Drops Its Packets
    [Documentation]    Unlike an unplugged node, this one answers ARP, so the kernel would keep trying for two minutes.
    [Tags]    destructive
    Given Configure    ssh.connect_timeout    2
    And Inject Fault    isolated    worker-2
    When Start Background Operation    logs    worker-2
    Then Background Operation Should End    within=20 s
    And The Operation Should Fail    worker-2    does not answer
    [Teardown]    Clean Up After The Test

Connection Survives A Few Lost Packets
    [Documentation]    The node drops the first four large packets, which TCP must resend. The login is not retried.
    [Tags]    destructive
    Given Configure    ssh.retries    0
    And Run On Node    worker-1    /usr/sbin/sshd -p 2222 -o PidFile=/run/sshd-2222.pid
    And Block Ports On Node    worker-1    2222    how=meta length > 200 limit rate 1/hour burst 4 packets drop
    Then Remote Command Result Should Be    worker-1    true    yes    port=2222
    [Teardown]    Run Keywords    Remove The Firewall From Nodes    worker-1
    ...    AND    Stop The Extra Ssh Server On Node    worker-1

Connecting To An Unplugged Node Fails
    [Tags]    destructive
    Given Inject Fault    unplugged    worker-2
    Then Connecting Should Fail    no answer    worker-2
    [Teardown]    Heal Every Fault

SSHLibrary Reaches A Node Whose Cluster Network Is Down
    [Documentation]    The node itself is healthy: only the unplugged cable keeps it from answering the managers.
    [Tags]    destructive
    Given Inject Fault    unplugged    worker-2
    And Connecting Should Fail    no answer    worker-2
    When Log In To Node    worker-2
    ${name}=    Execute Command    hostname
    Then Should Be Equal    ${name}    worker-2
    [Teardown]    Reconnect The Node And Close Ssh Connections

SSHLibrary Refuses A Changed Host Key
    [Documentation]    SSHLibrary has the lab's known hosts: it refuses a node that shows another key.
    [Tags]    destructive
    Given Inject Fault    host key changed    worker-1
    Then Run Keyword And Expect Error    *BadHostKeyException*    Log In To Node    worker-1
    And Connecting Should Fail    changed host key    worker-1
    [Teardown]    Heal Every Fault

Unknown Host Key Is Refused By Default
    [Documentation]    The configuration does not set ssh.host_keys. The key that the node shows is not recorded.
    Given Evaluate    pathlib.Path($output_dir, "nobody_known").write_text("")
    And Configure    ssh.known_hosts    ${OUTPUT DIR}/nobody_known
    Then Command Should Exit With    1    logs worker-1    host key
    And Should Be True    os.path.getsize($output_dir + "/nobody_known") == 0
    [Teardown]    Restore The Configuration

SSH Key With Insecure Permissions Is Refused
    [Documentation]    Like `ssh`, the client refuses the key for its file mode before offering it to the node.
    Given Create Ssh Key    ${WRONG KEY}
    And Evaluate    os.chmod($wrong_key, 0o640)
    And Configure    worker.key_path    ${WRONG KEY}
    Then Command Should Exit With    1    logs worker-1    others can read it    chmod 600
    [Teardown]    Restore The Configuration

Unknown Host Key Is Saved In Accept-New Mode
    New Host Key Should Be Accepted And Kept    worker-1    ${OUTPUT DIR}/accepted_known_hosts

Login Uses The User's SSH Config And Agent
    [Documentation]    The user's own ~/.ssh/config, hashed known hosts and SSH agent are used.
    Login Should Use The Ssh Config And Agent    worker-1

Commands Return Their Exit Status And Output
    [Documentation]    Characters that a shell could change arrive as they were written.
    [Template]    Remote Command Should Exit With
    # NODE    COMMAND    STATUS    OUTPUT
    head    hostname    0    head
    worker-1    exit 3    3
    worker-1    exit 124    124
    worker-1    echo "two \ words" '$HOME; rm -rf /nothing'    0    two \ words $HOME; rm -rf /nothing
    worker-2    cat < /dev/null    0
    worker-2    false || echo recovered    0    recovered
    worker-2    sleep 20 & echo in the background    0    in the background
    head    kill -9 $$    -1

SSHLibrary And The Cluster Manager Get The Same Command Results
    [Template]    Both Ssh Clients Should Get The Same Result
    # NODE    COMMAND
    head    hostname
    worker-1    id -un; echo to nobody >&2; exit 3
    worker-1    cat /proc/sys/kernel/random/boot_id
    worker-2    printf '%s' '两 words $HOME \ "'
    worker-2    ss -Hltn | wc -l

Remote Command Reports Success Or Failure
    [Template]    Remote Command Result Should Be
    # NODE    COMMAND    ANSWER
    head    true    yes
    head    false    no
    head    sleep 30    no    within=1 s
    no-such-node    true    no

Slow Command Is Killed At Its Timeout
    [Template]    Slow Command Should Time Out
    # NODE    DEADLINE    SHELL PREFIX
    worker-1    2    exec
    worker-1    1    trap '' TERM; printf '\\033[2J'; exec

Command Is Not Rerun After A Lost Connection
    [Documentation]    The command may have started before the connection broke, so a retry is unsafe.
    Command Should Not Rerun After A Disconnect    worker-1

Large Output Arrives Intact
    [Documentation]    Writes more than any buffer holds to standard output and standard error at the same time.
    Large Ssh Output Should Arrive Intact    worker-1    4

Login To A Busy SSH Server Is Retried
    [Documentation]    As when several people log in at once: sshd rejects those it cannot serve (MaxStartups).
    Given Run On Node    worker-1
    ...    /usr/sbin/sshd -f /dev/null -p 2222 -E /run/2222.log -o PidFile=/run/sshd-2222.pid -o MaxStartups=1
    Then Login To A Busy Ssh Server Should Succeed    worker-1    2222
    [Teardown]    Stop The Extra Ssh Server On Node    worker-1

Login Needs Only One Of The Server's Host Keys In Known Hosts
    [Documentation]    The server has two host keys, and only the less common type is in the known hosts file. Like
    ...    `ssh`, the client asks for that type. An outdated key in the file does no harm; if it is the only one, the
    ...    advice includes the port. The file is configured just before the login.
    Given Run On Node    worker-1    rm -f /run/new-key* && ssh-keygen -q -t ed25519 -N '' -f /run/new-key
    And Run On Node    worker-1    for n in 2 3; do ssh-keygen -q -t ecdsa -N '' -f /run/new-key-$n || exit; done
    ${known}=    Run On Node    worker-1    sed 's/^/[worker-1]:2223 /' /run/new-key-?.pub
    And Evaluate    pathlib.Path($output_dir, "one_key").write_text($known)
    And Configure    ssh.known_hosts    ${OUTPUT DIR}/one_key
    When Run On Node    worker-1
    ...    /usr/sbin/sshd -f /dev/null -p 2223 -h /run/new-key -h /run/new-key-2 -o PidFile=/run/sshd-2223.pid
    Then Remote Command Result Should Be    worker-1    true    yes    port=2223
    When Evaluate    pathlib.Path($output_dir, "one_key").write_text($known.splitlines()[1])
    And Configure    ssh.workers    [{host: worker-1, port: 2223}]
    Then Command Should Exit With    1    setup-ssh    ssh-keygen -R '[worker-1]:2223'
    [Teardown]    Stop The Extra Ssh Server On Node    worker-1    2223

Many Commands Run In Parallel
    [Documentation]    The client stays within the server's limit per connection (MaxSessions). The test starts a server
    ...    with a low limit, because the lab's servers allow 200.
    Given Run On Node    worker-1    /usr/sbin/sshd -p 2222 -o PidFile=/run/sshd-2222.pid -o MaxSessions=6
    Then Commands Should Run In Parallel    16    8    worker-1    port=2222
    [Teardown]    Stop The Extra Ssh Server On Node    worker-1

SSH Subcommand Uses The Configured User, Key And Timeout
    [Documentation]    `sage-cluster ssh` uses the managers' user, key and timeout: it gives up on a node that does not
    ...    answer. The workers have a key of their own, which remote commands use as well.
    [Tags]    destructive
    ${key}=    Get Setting    ssh.key_path
    Given Evaluate    subprocess.run(["ln", "-sf", $key, $output_dir + "/a key"], check=True)
    And Configure    worker.key_path    ${OUTPUT DIR}/a key
    And Configure    ssh.key_path    /nowhere
    Then Remote Command Result Should Be    worker-1    true    yes
    When Start Background Operation    ssh    worker-1    hostname; whoami
    Then Background Operation Should Print    worker-1\nsage
    When Inject Fault    frozen    worker-1
    And Start Background Operation    ssh    worker-1    true
    Then Background Operation Should End    within=20 s
    And The Operation Should Fail
    [Teardown]    Remove The Ssh Key Symlink And Clean Up

Custom SSH Port Is Used For Key Setup And Login
    [Documentation]    Without a terminal, the commands that would copy the key are printed. Remote commands use that
    ...    port too, and so does `sage-cluster ssh`. A host key that was accepted there is not trusted at another port.
    Given Run On Node    worker-1    /usr/sbin/sshd -p 2222 -o PidFile=/run/sshd-2222.pid
    And Evaluate    pathlib.Path($output_dir, "first_contact").write_text("")
    And Configure    ssh.known_hosts    ${OUTPUT DIR}/first_contact
    And Configure    ssh.host_keys    accept-new
    Then Remote Command Result Should Be    worker-1    env | grep 'SSH_CONNECTION=.* 2222$'    yes    port=2222
    And Connecting Should Fail    unknown host key    worker-1    known_hosts=${OUTPUT DIR}/first_contact
    When Configure    ssh.workers    [{host: worker-1, port: 2222}]
    And Start Background Operation    ssh    worker-1    sh    -c    echo $SSH_CONNECTION
    Then Background Operation Should Print    \ 2222
    When Configure    ssh.workers.0.user    nobody
    And Create Ssh Key    ${WRONG KEY}
    And Configure    ssh.workers.0.key_path    ${WRONG KEY}
    And Start Background Operation    setup-ssh
    Then Background Operation Should Print    -p 2222
    And Background Operation Should Print    nobody@worker-1
    And Background Operation Should Print    ${WRONG KEY}.pub
    [Teardown]    Stop The Extra Ssh Server On Node    worker-1

A Fault Of SSH Reaches A Keyword As It Reaches The Command
    [Documentation]    The keyword has just used the node, so it must not get through on its open connection.
    [Tags]    destructive    -quick
    [Template]    Keyword And Command Should Both Fail
    # FAULT    ERROR
    key refused    is not accepted
    host key changed    it shows host key
    sshd down    refused
    banner silent    no SSH banner
    connections reset    Connection reset
    too many sessions    the SSH handshake failed
    slow login    no SSH banner    seconds=4

SSH Reconnects After A Node Is Power Cycled
    [Tags]    destructive
    Connection Should Survive A Power Cycle    worker-2


*** Keywords ***
Keyword And Command Should Both Fail
    [Documentation]    Stops worker-1, on which Ray does not run, before and during the fault.
    [Arguments]    ${fault}    ${error}    &{options}
    Configure    ssh.connect_timeout    1
    Stop Workers    worker-1
    The Operation Should Succeed
    Inject Fault    ${fault}    worker-1    &{options}
    Stop Workers    worker-1
    The Operation Should Fail    ${error}
    Start Background Operation    worker    stop    --yes    worker-1
    Background Operation Should End
    The Operation Should Fail    ${error}
    [Teardown]    Run Keywords    Heal Every Fault    AND    Restore The Configuration

Stop The Extra Ssh Server On Node
    [Documentation]    Stops the SSH server on this port, and restores the configuration.
    [Arguments]    ${node}    ${port}=2222
    Run On Node    ${node}    kill "$(cat /run/sshd-${port}.pid)"
    Restore The Configuration

Remove The Ssh Key Symlink And Clean Up
    [Documentation]    Removes the link from the results, because on existing machines it points to a personal key.
    Evaluate    pathlib.Path($output_dir, "a key").unlink(missing_ok=True)
    Clean Up After The Test

Reconnect The Node And Close Ssh Connections
    [Documentation]    Teardown: reconnects the node and closes all SSHLibrary connections.
    Heal Every Fault
    Log Out Of Every Node
