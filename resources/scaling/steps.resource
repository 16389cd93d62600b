*** Settings ***
Documentation    Steps of ``robot/scaling.robot``.

Resource         ../cluster.resource


*** Keywords ***
Skip If The Managers Are External Commands
    [Documentation]    Skips the test if a YAML file defines the managers under test.
    ${managers}=    Get Variable Value    $MANAGERS    %{SAGE_MANAGERS=}
    Skip If    $managers.endswith((".yaml", ".yml"))    the managers ${managers} have no command for this test

Ray Should Have Received A Drain Deadline
    [Documentation]    Fails unless the GCS has logged a drain request with a deadline.
    ${directory}=    Get Setting    head.temp_dir
    Run On Node    head
    ...    grep -E 'HandleDrainNode.*deadline: [0-9]{13}' '${directory}/session_latest/logs/gcs_server.out'

A Rolling Restart Should Warn Of Interrupted Work On
    [Documentation]    Restarts the worker. Fails unless the command succeeds and says that the drain timed out.
    [Arguments]    ${node}
    # A slow lab lengthens the timeout.
    ${timeout}=    Get Setting    cluster.drain_timeout
    Command Should Exit With    0    worker restart --rolling --yes ${node}
    ...    ${node}: still in use after ${{ format($timeout, "g") }} s

Create Archived Logs Of Many Old Sessions On Node
    [Documentation]    Creates log directories for more sessions than a worker keeps.
    [Arguments]    ${node}
    ${logs}=    Get Setting    worker.log_dir
    Run On Node    ${node}
    ...    for n in $(seq 50); do mkdir -p ${logs}/${node}/session_2020-01-01_00-00-00_000000_$n; done    user=sage

Make The Next Ray Start Fail On Node
    [Documentation]    Ray reports that it did not start, as on a busy machine, but leaves its processes running.
    [Arguments]    ${node}
    ${ray}=    Get Setting    remote.ray_command
    ${program}=    Catenate    SEPARATOR=\n    \#!/bin/sh    ${ray} "$@" || exit
    ...    if [ "$1" = start ] && rm ~/first-start; then exit 1; fi
    Run On Node    ${node}    cd && touch first-start && echo '${program}' > once && chmod +x once    user=sage
    Configure    remote.ray_command    /home/sage/once

Link Shared Data Into The Old Session On Node
    [Documentation]    The link is in a directory without write permission, as Go and conda make them.
    [Arguments]    ${node}
    ${directory}=    Get Setting    worker.temp_dir
    ${link}=    Catenate    install -d -m 755 ~/shared && cd '${directory}/session_latest' &&
    ...    mkdir go && ln -s ~/shared go && chmod a-w go
    Run On Node    ${node}    ${link}    user=sage

Fill The Disk With Stale Session Files On Node
    [Documentation]    Simulates a core dump or spilled objects. A real disk reserves some of its free space.
    [Arguments]    ${node}
    ${directory}=    Get Setting    worker.temp_dir
    ${fill}=    Catenate    cd '${directory}/session_latest' &&
    ...    fallocate -l $(($(df --output=avail -B1 . | tail -n 1) - 16000000)) core
    Run On Node    ${node}    ${fill}    user=sage

The First Ray Start Should Have Failed On Node
    [Documentation]    Fails unless a start has met the failure of `Make The Next Ray Start Fail On Node`.
    [Arguments]    ${node}
    Run On Node    ${node}    test ! -e ~/first-start    user=sage

The Shared Data Should Still Be Readable On Node
    [Documentation]    Fails unless the linked directory has kept its permissions. Then removes the directory.
    [Arguments]    ${node}
    Run On Node    ${node}    test $(stat -c %a ~/shared) = 755 && rmdir ~/shared    user=sage

A Removal Should Be Refused While The Cluster Is Busy
    [Documentation]    Fails unless the worker's removal is refused with the name of the running operation.
    [Arguments]    ${worker}    ${operation}
    Run Keyword And Expect Error    *busy*${operation}*    Scale The Cluster    remove    ${worker}

Start A Removal That Waits For Its Turn
    [Documentation]    Removes the worker in the background, with the option --wait.
    [Arguments]    ${worker}
    Start Background Operation    --wait\=900    scale    remove    ${worker}
