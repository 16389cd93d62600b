*** Settings ***
Documentation     Unchanged applications on Ray Serve, Data, Train and Tune meet faults, and keep the promises that Ray
...               documents for these libraries. Each has a fragile variant, which has to fail with advice.
...               The applications are in 'resources/applications'.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      15 minutes

Test Tags    applications
...          orchestration
...          destructive
...          may-skip:power
...          may-skip:freeze
...          may-skip:cluster-link
...          may-skip:new-worker
...          may-skip:shared-directory
...          may-skip:shared-directory-full
...          may-skip:shared-directory-gone
...          may-skip:dedicated


*** Test Cases ***
A Service Survives A Killed Raylet
    [Tags]    smoke
    # The next test needs asyncpg; installing it now saves a restart of the cluster.
    [Setup]    Serve Application    shop/serve.yaml    ask=GET /price?item=3    field=price    expect=42
    ...    requirements=asyncpg
    [Template]    Service Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    raylet killed    a node with a replica    0 s    answer at least 90 %    replicas return within 90 s

A Service Loses No Writes When Its Database Is Killed
    [Tags]    smoke
    Given Start Dependency    postgresql    init=orders/schema.sql
    And Serve Application    orders/serve.yaml    requests=requests.csv
    Then Service Should Survive    dependency killed    dependency postgresql    1 s    lose no write

A Job Survives A Killed Raylet
    [Tags]    smoke    core
    [Setup]    Submit Job    python sums.py --tasks 9    working_dir=sums    environment=FACTOR=2    expect=total 72
    [Template]    Job Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    raylet killed    the busiest worker    0 s    same output    finish within 90 s

Ray Serve Responses Stay Correct Under Faults
    [Setup]    Serve Application    shop/serve.yaml    ask=GET /price?item=3    field=price    expect=42
    [Template]    Service Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    raylet killed    a node with a replica    0 s    answer at least 95 %    stall at most 5 s
    power cut    a node with a replica    10 s    answer at least 95 %    stall at most 5 s
    frozen    a node with a replica of Prices    5 s    lose nothing    stall at most 5 s
    isolated    a node with a replica    5 s    lose nothing    stall at most 5 s
    disk full    a node with a replica    5 s    lose nothing    p99 at most 2 s
    rolling restart    all workers    0 s    answer at least 95 %    stall at most 5 s

Token Streams Recover From A Lost Engine
    Given Serve The Chat    chat:app
    Then Service Should Survive    worker process killed    a node with a replica    0 s
    ...    first token within 30 s    token gap at most 10 s
    And Service Should Survive    actor killed    the node of actor Engine    0 s    lose nothing

Ray Data Yields Each Row Exactly Once
    [Tags]    batch
    [Setup]    Submit The Data Job
    [Template]    Job Should Survive
    # FAULT    TARGET    LASTING
    raylet killed    the busiest worker    0 s
    power cut    the busiest worker    4 s
    frozen    the busiest worker    5 s
    isolated    the busiest worker    5 s
    disk full    the busiest worker    5 s
    rolling restart    all workers    0 s

Ray Train Resumes From The Last Checkpoint
    [Tags]    batch
    [Setup]    Submit The Training Job
    [Template]    Job Should Survive
    # FAULT    TARGET    LASTING    WHEN
    raylet killed    the busiest worker    0 s    when=log says 'finished epoch 4'
    power cut    the busiest worker    4 s    when=log says 'finished epoch 4'
    frozen    the busiest worker    5 s    when=log says 'finished epoch 4'
    isolated    the busiest worker    5 s    when=log says 'finished epoch 4'
    disk full    the busiest worker    5 s    when=log says 'finished epoch 4'
    rolling restart    all workers    0 s    when=log says 'finished epoch 4'

Ray Tune Finishes Every Trial
    [Setup]    Submit The Tuning Job
    [Template]    Job Should Survive
    # FAULT    TARGET    LASTING
    raylet killed    the busiest worker    0 s
    power cut    the busiest worker    4 s
    frozen    the busiest worker    5 s
    isolated    the busiest worker    5 s
    disk full    the busiest worker    5 s
    rolling restart    all workers    0 s

A Fix Is Suggested If A Service With One Replica Fails
    Given Set Worker Resources And Labels    worker-2    gpus=1
    And Serve Application    shop/fragile.yaml    ask=GET /price?item=3    field=price    expect=42
    Then Run Keyword And Expect Error    *Prices has one replica: set num_replicas to 2*
    ...    Service Should Survive    power cut    a node with a GPU    10 s    stall at most 5 s

Streams Of Error Events Fail A Service With A Dead Engine
    Given Serve The Chat    chat:fragile
    Then Run Keyword And Expect Error    *an error event*the engine is dead*check_health*
    ...    Service Should Survive    actor killed    the node of actor Engine    0 s

Ray Data Failure Report Suggests Enabling Retries
    Given Submit The Data Job    --max-retries 0
    Then Run Keyword And Expect Error    *give it max_retries*
    ...    Job Should Survive    raylet killed    the busiest worker    0 s

Ray Train Failure Report Suggests Enabling Restarts
    Given Submit The Training Job    --max-failures 0
    Then Run Keyword And Expect Error    *Ray Train did not restart its workers: set max_failures*
    ...    Job Should Survive    raylet killed    the busiest worker    0 s    when=log says 'finished epoch 4'

Ray Tune Failure Report Suggests Enabling Trial Restarts
    Given Submit The Tuning Job    --max-failures 0
    Then Run Keyword And Expect Error    *a trial of Ray Tune was not run again: set max_failures*
    ...    Job Should Survive    raylet killed    the busiest worker    0 s

Storage Error Ends A Training Job If Restarts Are Disabled
    Given Submit The Training Job    --max-failures 0
    Then Run Keyword And Expect Error    *storage was full or away*
    ...    Job Should Survive    shared directory full    the head    4 s    when=log says 'finished epoch 4'
    And Run Keyword And Expect Error    *storage was full or away*
    ...    Job Should Survive    shared directory gone    the head    4 s    when=log says 'finished epoch 4'

A Service Produces Logs And Metrics
    Given Install Requirements    ray[serve]
    When Serve Application    shop:app    working_dir=shop    ask=GET /?item=3    expect=42
    Then Log Should Contain    price list loaded
    And Metric Should Be    ray_shop_quotes_total{deployment="Prices"}    at least 1
    And Run Keyword And Expect Error    *was 'absent'*    Log Should Contain    price list lost    within=0 s
    And Run Keyword And Expect Error    *the nearest name is ray_shop_quotes_total*
    ...    Metric Should Be    ray_shop_quote_total    at most 5    within=0 s

Job Survives Simultaneous Faults On Workers Selected By Label And By Name
    Given Set Worker Resources And Labels    worker-1    cpus=2    memory=1 GiB    labels=zone=East, disk=fast
    And Submit Job    python sums.py --tasks 24    working_dir=sums    expect=total 276
    Then Metric Should Be    ray_resources{Name="CPU"}    2    target=a node with label zone=East
    And Job Should Survive    frozen + memory hog    a node with label zone=East + worker-2    3 s    percent=30


*** Keywords ***
Serve The Chat
    [Documentation]    The expected word spans two tokens.
    [Arguments]    ${application}
    Serve Application    ${application}    working_dir=chat    ask=POST /v1/chat/completions    expect=Paris    rate=4

Submit The Data Job
    [Documentation]    Several files, an argument and a requirements file.
    [Arguments]    ${options}=${EMPTY}
    Submit Job
    ...    python etl.py --rows 2400 ${options}
    ...    working_dir=etl
    ...    requirements=requirements.txt
    ...    expect=2400 rows, 2400 distinct
    ...    results=squares.csv

Submit The Training Job
    [Documentation]    An epoch that was trained twice would have two checkpoints.
    [Arguments]    ${options}=${EMPTY}
    Submit Job    python train.py $SHARED_DIR ${options}    working_dir=training    requirements=requirements.txt
    ...    expect=slope 2.9999 after 15 checkpoints of 15 epochs

Submit The Tuning Job
    [Documentation]    One trial runs on each node.
    [Arguments]    ${options}=${EMPTY}
    Submit Job    python search.py $SHARED_DIR ${options}    working_dir=tuning    requirements=requirements.txt
    ...    expect=3 of 3 trials finished, best score 36
