*** Settings ***
Documentation     Applications as they run in production: on spot machines, from a manifest, with a model or a login.
...               Each has a fragile variant, which must fail. The applications are in 'resources/applications'.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster    head.num_cpus=0
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      15 minutes

Test Tags         applications    orchestration    destructive    may-skip:power    may-skip:shared-directory


*** Test Cases ***
Two Replicas Survive An Eviction And A Node That Never Returns
    [Setup]    Serve The Shop    shop/serve.yaml
    [Template]    Service Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    evicted    a node with a replica    2 s    lose nothing    stall at most 5 s
    lost for good    a node with a replica    5 s    answer at least 95 %    stall at most 5 s

One Replica Does Not Survive An Eviction
    Given Set Worker Resources And Labels    worker-2    gpus=1
    And Serve The Shop    shop/fragile.yaml
    Then Run Keyword And Expect Error    *stalled*Prices has one replica*
    ...    Service Should Survive    evicted    a node with a GPU    5 s    stall at most 5 s    notice=3

One Replica Does Not Survive A Node That Never Returns
    Given Serve The Shop    shop:app
    Then Run Keyword And Expect Error    *stalled*Prices has one replica*
    ...    Service Should Survive    lost for good    a node with a replica    0 s    stall at most 5 s

A Service Ends With A Head Whose GCS Is Not Recoverable
    Given Serve The Shop    shop/serve.yaml
    Then Run Keyword And Expect Error    *ended with its head*recovery.keep_workers*
    ...    Service Should Survive    head lost    the head    3 s    answer at least 95 %    stall at most 5 s

Each User Stays Logged In When A Replica Is Lost
    [Setup]    Serve Application    notes/serve.yaml    requests=requests.csv
    [Template]    Service Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    no fault    every node    3 s    search answers within 2 s    answers within 5 s    rate=20
    raylet killed    a node with a replica    0 s    me: answer at least 90 %

Sessions In A Replica's Memory Are Lost With It
    [Documentation]    The service repeats the token in its error, where it must be masked.
    Given Serve Application    notes:app    working_dir=notes    requests=requests.csv    environment=SESSIONS=memory
    Then Run Keyword And Expect Error    *HTTP 401*unknown token ?secret?*
    ...    Service Should Survive    worker process killed    a node with a replica    0 s

A Mounted Model Is Still There After A Power Cut
    [Documentation]    The control is the same service without its model.
    ${model}=    Evaluate    tempfile.NamedTemporaryFile()
    Evaluate    ($model.truncate(255 << 20), os.chmod($model.name, 0o666))
    Run Keyword And Expect Error    *FileNotFoundError*    Serve Application    model:app    working_dir=shop
    Serve Application    model:app    working_dir=shop    mount=${model.name}:model/weights.bin
    ...    expect=255 MiB, read-only
    Service Should Survive    power cut    a node with a replica    1 s    answer at least 90 %

Tasks Read A Private File Through A Copy
    [Documentation]    Only its owner may read the file, so it is copied as on virtual machines.
    ${data}=    Evaluate    tempfile.NamedTemporaryFile()
    Evaluate    $data.truncate(9 << 20)
    Submit Job    python sizes.py input.bin /data/input.bin    working_dir=sums    expect=sizes [9, 9]
    ...    mount=${data.name}:input.bin, ${data.name}:/data/input.bin

A Workload Goes On Without A Node That Never Returns
    [Documentation]    Ray needs about a minute to give the node up. The requests before the fault are only 2 %.
    [Template]    Work Should Survive
    # FAULT    TARGET    LASTING    WORKLOAD    SHOULD
    evicted    worker-1    1 s    tasks    lose nothing
    lost for good    the node of actor Service    90 s    web service    answer at least 10 %

A Job From A Manifest Survives A Node That Never Returns
    Given Submit Job    sums/ray-job.yaml    expect=total 140
    Then Job Should Survive    evicted    each component    1 s
    And Job Should Survive    lost for good    the busiest worker    0 s

A Job From A Manifest Fails Without Retries
    Given Submit Job    sums/ray-job.yaml    expect=total 140    environment=RETRIES=0
    Then Run Keyword And Expect Error    *give it max_retries*
    ...    Job Should Survive    raylet killed    the busiest worker    0 s

Training That Saves On Notice Loses No Step
    Given Submit The Spot Training Job
    Then Job Should Survive    evicted    the busiest worker    1 s    notice=10    when=log says 'finished step 2.'

Training That Ignores The Notice Loses Steps
    Given Submit The Spot Training Job    --ignore-notice
    Then Run Keyword And Expect Error    *should have '36 steps, 0 repeated'*
    ...    Job Should Survive    evicted    the busiest worker    1 s    notice=3    when=log says 'finished step 2.'

A Service Outlives A Head Whose GCS Is Recoverable
    Given Configure    recovery.keep_workers    true
    And Restart The Cluster
    And The Operation Should Succeed
    And Serve The Shop    shop/serve.yaml
    Then Service Should Survive    head lost    the head    3 s    answer at least 95 %    stall at most 5 s


*** Keywords ***
Serve The Shop
    [Documentation]    Deploys a variant of the shop.
    [Arguments]    ${application}
    Serve Application    ${application}    working_dir=shop    ask=GET /price?item=3    field=price    expect=42

Submit The Spot Training Job
    [Documentation]    Its one worker saves only on notice, so every lost step is repeated.
    [Arguments]    ${options}=${EMPTY}
    Submit Job    python spot.py $SHARED_DIR ${options}    working_dir=training    requirements=requirements.txt
    ...    expect=36 steps, 0 repeated
