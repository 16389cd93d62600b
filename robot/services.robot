*** Settings ***
Documentation     A Ray Serve shop keeps its orders in PostgreSQL through faults and upgrades.
...               Its faulty variants must fail. The shop is in 'resources/applications/orders'.

Resource          ../resources/cluster.resource

Suite Setup       Bring The Lab Up With A Running Cluster    head.num_cpus=0
Suite Teardown    Show The Timeline And Tear Down The Lab
Test Teardown     Heal Every Fault
Test Timeout      15 minutes

Test Tags    applications
...          orchestration
...          destructive
...          may-skip:power
...          may-skip:unplug
...          may-skip:freeze
...          may-skip:cluster-link
...          may-skip:new-worker


*** Test Cases ***
The Shop Keeps Every Order
    [Setup]    Deploy The Example Shop    orders/serve.yaml
    [Template]    Service Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    no fault    every node    5 s    lose nothing    lose no write
    power cut    dependency postgresql    3 s    duplicate no write
    dependency stopped    dependency postgresql    4 s    lose no write    show no duplicate
    port cut    dependency postgresql    4 s    lose no write    duplicate no write
    unplugged    dependency postgresql    4 s    lose no write    duplicate no write
    dependency killed    dependency postgresql    2 s    lose no write
    ...    check_during=! pg_isready -d $POSTGRESQL_URL    check=pg_isready -d $POSTGRESQL_URL
    lost for good    a node with a replica    0 s    lose no write

Example Shop Service Loses No Orders During A Live Upgrade
    [Setup]    Deploy The Example Shop    orders/serve.yaml
    [Template]    Service Should Survive
    # FAULT    TARGET    LASTING    SHOULD
    no fault    every node    0 s    lose nothing    lose no write    upgrade=orders/v2.yaml
    raylet killed    a node with a replica    0 s    lose no write    upgrade=orders/v2.yaml    when=2 s

Service That Confirms Orders Before Saving Them Loses Data
    Given Deploy The Example Shop    orders/early-ack.yaml
    Then Run Keyword And Expect Error    lost * acknowledged writes under 'dependency killed'*before the fault began*
    ...    Service Should Survive    dependency killed    dependency postgresql    2 s    lose no write

Retrying A Non-Idempotent Write Duplicates Orders
    Given Deploy The Example Shop    orders/blind-retry.yaml
    Then Run Keyword And Expect Error    duplicated * writes under 'frozen'*stored 2 times*
    ...    Service Should Survive    frozen    dependency postgresql    5 s    duplicate no write

Random Faults Expose A Data Loss Bug In An Example Service
    Given Deploy The Example Shop    orders/early-ack.yaml
    Then Run Keyword And Expect Error    lost * acknowledged writes*this row failed in 3 of 3 runs*
    ...    Application Should Survive Random Faults    1 s    lose no write    faults=dependency killed

Job That Uses Redis Survives Redis Outages
    Given Start Dependency    redis
    And Start Dependency    files    command=python3 -m http.server --bind $HOST $PORT    port=8080
    And Submit Job    python visits.py    working_dir=visits    requirements=redis    expect=80 visits
    Then Job Should Survive    power cut    dependency redis    2 s
    And Job Should Survive    dependency killed    dependency redis    2 s
    ...    check_during=! redis-cli -u $REDIS_URL ping    check=redis-cli -u $REDIS_URL ping
    And Run Keyword And Expect Error    *was not using the dependency files*
    ...    Job Should Survive    dependency killed    dependency files    2 s


*** Keywords ***
Deploy The Example Shop
    [Documentation]    Deploys a variant of the shop with a new database.
    [Arguments]    ${config}
    Start Dependency    postgresql    init=orders/schema.sql
    Serve Application    ${config}    requests=requests.csv
