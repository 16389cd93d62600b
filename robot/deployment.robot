*** Settings ***
Documentation     A project and its dependencies reach every node; a node that fails keeps its previous release.
...               The nodes have no internet: wheels are fetched once, by the controller.

Library           Process
Resource          ../resources/scaling/steps.resource

Suite Setup       Set Up The Lab For Deployment Tests
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Clean Up And Delete All Deployed Releases
Test Timeout      5 minutes

Test Tags    deployment
...          orchestration
...          may-skip:unplug
...          may-skip:new-worker
...          needs:dedicated
...          may-skip:dedicated


*** Variables ***
${GREETING}       /home/sage/.sage/deploy/current/site/greeting
${PRIVATE KEY}    -----BEGIN PRIVATE KEY-----\n${{ "A" * 64 }}


*** Test Cases ***
The Published SAGE Package Can Be Deployed To Every Node
    [Tags]    smoke
    Given Use A Wheel As The Project    isage
    When Deploy The Project
    Then The Operation Should Succeed
    And Module Should Be Importable    sage    @{NODES}
    And Restart The Cluster
    And The Operation Should Succeed
    ${answers}=    Run Driver Script    sage_on_every_node.py
    Result From Each Node Should Be    ${answers}    [1, 4, 9, 16, 25]    @{NODES}

Redeploying An Unchanged Project Sends No Files
    [Documentation]    Files are sent again only if they were damaged on a node, or its release directory changed. A
    ...    node's copy of the configuration has the node's own name, and none of the controller's key paths.
    [Tags]    smoke    core
    ${key}=    Get Setting    ssh.key_path
    Given Configure    ssh.workers.1.key_path    ${key}
    When Deploy The Example Project With Greeting Text    Hello
    And Deploy The Project
    Then The Operation Should Succeed
    And Files Sent By The Deployment Should Be
    And Plan The Deployment
    And Files Sent By The Deployment Should Be
    And Run On Node    worker-2    cd ~/.sage && grep 'name: worker-2' config.yaml && ! grep key_path config.yaml
    ...    user=sage
    When Run On Node    worker-1    cd ${GREETING} && chmod u+w words.py && echo 'GREETING = 0' > words.py    user=sage
    And Run On Node    worker-2    echo > ~/.sage/deploy/current/bin/greet    user=sage
    And Deploy The Project Successfully
    Then Every Node Should Print The Greeting    Hello
    When Configure    head.sage_home    ~/elsewhere
    And Deploy The Project Successfully    head
    Then Run On Node    head    cd ~/elsewhere && deploy/current/bin/greet && rm -rf ~/elsewhere    user=sage

Deployed Commands Run And Return Their Exit Status
    [Documentation]    A file that becomes executable is also executable on the node. Commands keep their upper-case
    ...    letters and their exit status.
    Given Deploy The Example Project With Greeting Text    Hello
    ${project}=    Get Setting    deploy.project
    When Evaluate    os.chmod($project + "/src/greeting/words.py", 0o755)
    And Deploy The Project Successfully    head
    Then Run On Node    head    test -x ${GREETING}/words.py
    And Run On Node    head    cd ~/.sage/deploy/current && bin/Greet && ! bin/greet me    user=sage

Only Changed Files Are Sent
    Given Deploy The Example Project With Greeting Text    Hello
    When Set The Example Project's Greeting To    Goodbye
    And Write Project File    src/greeting/.env    PASSWORD=secret
    And Write Project File    src/greeting/Credentials.JSON    {}
    And Write Project File    src/greeting/.gitignore    !sent.draft
    And Write Project File    src/greeting/sent.draft    The nearest .gitignore decides, as in git.
    And Write Project File    src/greeting/private_key.py    """A module may be called so."""
    VAR    @{sent}=
    ...    site/greeting/.gitignore
    ...    site/greeting/private_key.py
    ...    site/greeting/sent.draft
    ...    site/greeting/words.py
    ...    site/greeting-1.0.dist-info/RECORD
    And Plan The Deployment
    And Files Sent By The Deployment Should Be    @{sent}
    And Every Node Should Print The Greeting    Hello
    And Deploy The Project
    Then The Operation Should Succeed
    And Files Sent By The Deployment Should Be    @{sent}
    And Every Node Should Print The Greeting    Goodbye

Deployment Picks Up A Replaced Dependency Wheel
    [Documentation]    The project depends on another one, whose wheel in deploy.wheels is replaced meanwhile.
    Given Deploy The Example Project And Save Its Wheel    Hello
    And Use A Directory As The Project    visitor
    And Deploy The Project    head
    And The Operation Should Succeed
    When Deploy The Example Project And Save Its Wheel    Goodbye
    And Use A Directory As The Project    visitor
    And Deploy The Project Successfully    head
    Then Run On Node    head    grep Goodbye ${GREETING}/words.py

Secrets And Excluded Files Are Not Sent
    [Documentation]    Exclusions come from deploy.exclude and git. Secrets are found even behind a link or inside a
    ...    file. A renamed file is sent. A dangling link in place of one node's configuration does no harm.
    Given Deploy The Example Project With Greeting Text    Hello
    And Run On Node    worker-1    ln -sf /nowhere ~/.sage/config.yaml    user=sage
    And Configure    deploy.exclude    ["*.big", "!wanted*.pem"]
    And Write Project File    src/greeting/model.big    It is excluded.
    And Write Project File    src/greeting/wanted.pem    It is asked for.
    And Write Project File    src/greeting/notes.txt    ${{ "." * 1048560 + $private_key }}
    And Write Project File    src/greeting/.env    PASSWORD=secret
    ${project}=    Get Setting    deploy.project
    And Evaluate    os.symlink(".env", $project + "/src/greeting/settings")
    When Command Should Exit With    1    deploy    contains a private key    /src/greeting/notes.txt
    And Write Project File    .git/info/exclude    notes.txt
    And Deploy The Project
    Then The Operation Should Succeed
    And Files Sent By The Deployment Should Be    site/greeting-1.0.dist-info/RECORD    site/greeting/wanted.pem
    When Evaluate    os.rename($project + "/src/greeting/wanted.pem", $project + "/src/greeting/wanted-too.pem")
    Then Command Should Exit With    0    deploy    src/greeting/notes.txt (ignored by git)
    And Run On Node    worker-1    test -e ${GREETING}/wanted-too.pem
    And Run On Node    worker-1    readlink ~/.sage/config.yaml | grep -Fx /nowhere    user=sage

Rollback Restores The Previous Release
    [Documentation]    The previous release is the one that was current before; a rolled-back release is skipped.
    [Tags]    smoke    core
    Given Deploy The Example Project With Greeting Text    Hello
    And Set The Example Project's Greeting To    Goodbye
    And Deploy The Project Successfully
    And Set The Example Project's Greeting To    Welcome
    And Deploy The Project Successfully
    When Roll The Deployment Back
    Then The Operation Should Succeed
    And Every Node Should Print The Greeting    Goodbye
    When Command Should Exit With    0    deploy --rollback worker-1
    Then Deployed Command Should Print    greet    Hello, world!    worker-1
    And Deployed Command Should Print    greet    Goodbye, world!    head    worker-2
    When Set The Example Project's Greeting To    Good morning
    And Deploy The Project Successfully    worker-1
    And Roll The Deployment Back    worker-1
    And The Operation Should Succeed
    Then Deployed Command Should Print    greet    Hello, world!    worker-1

Interrupted Transfer Is Resumed
    [Tags]    destructive
    Given Deploy The Example Project With Greeting Text    Hello
    And Put Random Files Into The Project    120
    When Start Background Operation    deploy    worker-1
    And Background Operation Should Print    worker-1: sending 121 files
    And Inject Fault    unplugged    worker-1
    And Background Operation Should End
    Then The Operation Should Fail    worker-1    files had been sent
    And Heal Every Fault
    And Deployed Command Should Print    greet    Hello, world!    worker-1
    And Deploy The Project    worker-1
    And The Operation Should Succeed
    And Number Of Files Sent Should Be Less Than    worker-1    than=121

Deployment Times Out If The Project Hangs On Import
    [Documentation]    The node keeps its previous release, and accepts the next one, which is only slow.
    Given Deploy The Example Project With Greeting Text    Hello
    And Configure    deploy.timeout    5
    And Write Project File    src/greeting/words.py    import time; time.sleep(600)
    When Deploy The Project    worker-1
    Then The Operation Should Fail    worker-1    within 5 s
    And Deployed Command Should Print    greet    Hello, world!    worker-1
    When Configure    deploy.timeout    60
    And Write Project File    src/greeting/words.py    import time; time.sleep(14); GREETING = "Goodbye"
    And Deploy The Project    worker-1
    Then The Operation Should Succeed

Deployment Uses Each Node's Own Settings
    [Documentation]    One worker has a Python without Ray: what works on the head need not work there, so it gets
    ...    nothing. The other one keeps its releases elsewhere, and only as many as deploy.keep says.
    Given The Cluster Is Stopped
    And Deploy The Example Project With Greeting Text    Hello
    ${ray}=    Get Setting    remote.ray_command
    ${python}=    Get Setting    remote.python_path
    And Run On Node    worker-1    ${python} -m venv --without-pip ~/.sage/deploy/other    user=sage
    And Configure    ssh.workers.0.ray_command    ${ray}
    And Configure    ssh.workers.0.python_path    ~/.sage/deploy/other/bin/python
    And Configure    ssh.workers.1.sage_home    ~/.sage/deploy/elsewhere
    When Set The Example Project's Greeting To    Goodbye
    And Deploy The Project
    Then The Operation Should Fail Only On    worker-1
    And The Operation Should Fail    worker-1: Ray is missing here    install Ray 2.
    And Deployed Command Should Print    greet    Hello, world!    worker-1    worker-2
    When Set The Example Project's Greeting To    Welcome
    And Configure    deploy.keep    1
    And Deploy The Project Successfully    worker-2
    Then Run On Node    worker-2    cd ~/.sage/deploy/elsewhere/deploy && current/bin/greet | grep Welcome    user=sage
    And Run On Node    worker-2    test $(ls ~/.sage/deploy/elsewhere/deploy/releases | wc -l) = 1    user=sage

Each Node Gets Its Missing Dependencies
    [Documentation]    The head already has Ray's dependencies and does not get them. One worker's Python lacks them.
    Given Use A Wheel As The Project    isage
    And Create A Python Environment With Only Ray On Node    worker-1
    When Deploy The Project    worker-1
    Then The Operation Should Succeed

A Damaged Archive Is Refused
    [Documentation]    The project's command does not work, its wheel is corrupt or altered, or there is no project.
    [Tags]    core
    Given Deploy The Example Project With Greeting Text    Hello
    And Write Project File    src/greeting/__init__.py    """Its command is gone."""
    When Deploy The Project
    Then The Operation Should Fail    worker-2: greeting    entry point greeting:main
    When Use A Corrupted Wheel As The Project    isage
    And Deploy The Project
    Then The Operation Should Fail    damaged    isage
    When Use A Corrupted Wheel As The Project    isage    path=sage/_version.py
    And Deploy The Project
    Then The Operation Should Fail    sage/_version.py    does not match its RECORD
    And Command Should Exit With    1    deploy --project /etc    not a Python project
    And Every Node Should Print The Greeting    Hello

Node Keeps Its Old Release If Deployment Fails
    [Tags]    core
    Given Deploy The Example Project With Greeting Text    Hello
    And Simulate A Missing Licence File On Node    worker-2
    ${before}=    Get Current Release    worker-2
    When Deploy The Project
    Then The Operation Should Fail Only On    worker-2
    And The Operation Should Fail    worker-2    import greeting    licence
    And Deployed Release Should Be    worker-2    ${before}
    And Deployed Command Should Print    greet    Hello, world!    worker-2
    And Deployed Command Should Print    greet    Goodbye, world!    head    worker-1
    When Set The Example Project's Greeting To    Welcome
    And Deploy The Project Successfully    head
    And Run On Node    head    rm /etc/licence
    And Roll The Deployment Back
    Then The Operation Should Fail    licence    to try again, name only head, worker-2:
    And Deployed Command Should Print    greet    Welcome, world!    head
    [Teardown]    Remove The Licence File And Clean Up

Full Disk On One Node Does Not Block The Others
    [Tags]    destructive    core
    Given Deploy The Example Project With Greeting Text    Hello
    And Set The Example Project's Greeting To    Goodbye
    ${before}=    Get Current Release    worker-1
    And Run On Node    worker-1    mkdir ~/.sage/deploy/releases/0000-half    user=sage
    When Inject Fault    disk full    worker-1
    And Deploy The Project
    Then The Operation Should Fail Only On    worker-1
    And The Operation Should Fail    worker-1    too full
    And Deployed Release Should Be    worker-1    ${before}
    And Deployed Command Should Print    greet    Goodbye, world!    head    worker-2
    And Json Output Should Contain Value    worker status    0.free_bytes    0
    And Python Api Should Deploy To Workers    worker-2

Concurrent Deployment Is Refused
    [Documentation]    With --wait, the second deployment waits instead. The first one survives a brief disconnection. A
    ...    write error on a node is reported as such, not as a broken connection.
    [Tags]    destructive
    Given Deploy The Example Project With Greeting Text    Hello
    And Put Random Files Into The Project    30
    And Run On Node    worker-2    chmod a-w ~/.sage/deploy/blobs    user=sage
    When Deploy The Project    worker-2
    And Run On Node    worker-2    chmod u+w ~/.sage/deploy/blobs    user=sage
    Then The Operation Should Fail    worker-2    Permission denied
    When Start Background Operation    deploy
    And Background Operation Should Print    worker-1: sending
    And Inject Fault    unplugged    worker-1
    Then A Concurrent Deployment Should Be Refused
    And Command Should Exit With    1    deploy --wait 0.3    busy
    And Heal Every Fault
    And Command Should Exit With    0    deploy --wait 60    unchanged
    And Background Operation Should End
    And The Operation Should Succeed

The Project Is Deployed To A New Worker Before The Worker Joins
    [Documentation]    Workers on which the deployment fails are reported by name, do not join, and do not block others.
    Given Deploy The Example Project With Greeting Text    Hello
    And The Cluster Is Running
    And Command Should Exit With    0    worker stop worker-2
    And Configure    ssh.workers.1.sage_home    /proc/nowhere
    And Configure    worker.env    {PYTHONPATH: /an/old/copy}
    Then Command Should Exit With    0    scale add new-worker --dry-run    copy the release
    When Scale The Cluster    add    new-worker    worker-2    no-such-node    no-such-node:2222
    Then The Operation Should Fail    /proc/nowhere    no-such-node: the name    [no-such-node]:2222: the name
    And The Active Workers Should Be    worker-1    new-worker
    And Deployed Command Should Print    greet    Hello, world!    new-worker
    ${site}=    Run On Node    new-worker    readlink -nf ~/.sage/deploy/current/site    user=sage
    And Raylet Environment Variable Should Be    new-worker    PYTHONPATH    ${site}:/an/old/copy
    When Configure    deploy.keep    1
    And Configure    ssh.workers.1.sage_home    null
    And Deploy The Example Project With Greeting Text    Goodbye
    Then Run On Node    new-worker    test -d ${site}
    And Command Should Exit With    0    deploy new-worker    Ray on new-worker uses the release after: sage-cluster
    And Json Output Should Contain Value    deploy --rollback new-worker    nodes.0.details.restart_needed    false
    [Teardown]    Remove The Worker And All Deployed Releases    new-worker


*** Keywords ***
Set Up The Lab For Deployment Tests
    [Documentation]    The wheels are downloaded, and no supervisor repairs anything during a test.
    Skip If The Managers Are External Commands
    Bring The Lab Up Without A Supervisor    lean=True
    Fetch Wheels    isage>=0.3.2,<0.4    flit_core>=3.9,<4
    Save The Configuration

Clean Up And Delete All Deployed Releases
    [Documentation]    Test teardown: kills background operations and removes all releases from every node.
    Clean Up After The Test
    Remove Every Release

Deploy The Project Successfully
    [Documentation]    Deploys to these nodes, or to all, and fails if the deployment does.
    [Arguments]    @{nodes}
    Deploy The Project    @{nodes}
    The Operation Should Succeed

Deploy The Example Project With Greeting Text
    [Documentation]    Deploys a fresh copy of the sample project, so that every node greets with this word.
    [Arguments]    ${word}
    Use A Directory As The Project    greeting
    Set The Example Project's Greeting To    ${word}
    Deploy The Project
    The Operation Should Succeed
    Every Node Should Print The Greeting    ${word}

Set The Example Project's Greeting To
    [Documentation]    One file of the project has changed.
    [Arguments]    ${word}
    Write Project File    src/greeting/words.py    GREETING = "${word}"

Deploy The Example Project And Save Its Wheel
    [Documentation]    Deploys the sample project, and copies its wheel to deploy.wheels for projects that depend on it.
    [Arguments]    ${word}
    Deploy The Example Project With Greeting Text    ${word}
    ${wheels}=    Get Setting    deploy.wheels
    ${cache}=    Get Setting    deploy.cache
    Run Process    cp "$(ls -td '${cache}'/built/* | head -n 1)"/*.whl '${wheels}'    shell=True

Every Node Should Print The Greeting
    [Documentation]    The project's command on every node greets with this word.
    [Arguments]    ${word}
    Deployed Command Should Print    greet    ${word}, world!    @{NODES}

Simulate A Missing Licence File On Node
    [Documentation]    The project reads a file when it is imported, and one node lacks it.
    [Arguments]    ${worker}
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    touch /etc/licence
    END
    Run On Node    ${worker}    rm /etc/licence
    Write Project File    src/greeting/words.py    open("/etc/licence").close()\nGREETING = "Goodbye"

Create A Python Environment With Only Ray On Node
    [Documentation]    Another Python on this worker has the usual Ray, without the packages that came with it.
    [Arguments]    ${worker}
    ${python}=    Get Setting    remote.python_path
    ${make}=    Catenate    ${python} -m venv --without-pip ~/.sage/deploy/other &&
    ...    cd ~/.sage/deploy/other/lib/python3*/site-packages &&
    ...    ln -s "$(${python} -c 'import sysconfig; print(sysconfig.get_path("purelib"))')"/ray* .
    Run On Node    ${worker}    ${make}    user=sage
    Configure    remote.python_path    ~/.sage/deploy/other/bin/python

A Concurrent Deployment Should Be Refused
    [Documentation]    A second deployment fails while one is running, and the error says so.
    Run Keyword And Expect Error    *busy*deploy*    Deploy The Project

Remove The Worker And All Deployed Releases
    [Documentation]    Teardown for a test that added a worker.
    [Arguments]    ${worker}
    Clean Up And Remove Worker    ${worker}
    Remove Every Release

Remove The Licence File And Clean Up
    [Documentation]    Teardown for the test that creates a licence file.
    FOR    ${node}    IN    @{NODES}
        Run On Node    ${node}    rm -f /etc/licence
    END
    Clean Up And Delete All Deployed Releases
