*** Settings ***
Documentation    Steps of ``robot/command-line.robot``.

Resource         ../cluster.resource


*** Keywords ***
Dry Run Should Reject The Setting
    [Documentation]    Sets the key. Fails unless a dry run of the start fails and prints all the texts.
    [Arguments]    ${key}    ${value}    @{texts}
    Configure    ${key}    ${value}
    Command Should Exit With    1    start --dry-run    @{texts}
    [Teardown]    Restore The Configuration

Stop The Cluster And Create A Directory Owned By Another User
    [Documentation]    The directory is world-writable, but unsafe: its owner could replace other users' files.
    The Cluster Is Stopped
    Run On Node    head    install -d -o daemon -m 1777 /tmp/of-daemon

Remove The Symlink And Restore The Configuration
    [Documentation]    Removes the link to `ray` and the login script from the head, and restores the configuration.
    Run On Node    head    cd && rm .bash_profile .local/bin/ray    user=sage
    Run On Node    head    cd && rmdir -p --ignore-fail-on-non-empty .local/bin    user=sage
    Restore The Configuration

Stop The Web Server And Clean Up
    [Documentation]    Stops the web server that occupies a port, and heals the fault.
    Run On Node    head    kill "$(cat /tmp/server.pid)"
    Clean Up After The Test

Start Only The Head And The Second Worker
    [Documentation]    The head runs as well.
    Start The Head
    The Operation Should Succeed
    Start Workers    worker-2
    The Operation Should Succeed
    Stop Workers    worker-1
    The Operation Should Succeed
