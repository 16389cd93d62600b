# Markdown that `make docs` adds to the entries of keywords.md, by their headings. Links are relative to that page.

Bring The Lab Up: |
  With `lean=True`, `ray status` shows no nodes, and what tasks print does not reach their driver. A shared cluster keeps Ray's dead nodes,
  finished jobs and detached actors. Shared suites need a common parent that brings the lab up, as in `robot/__init__.robot`.

Fault Should Be Repaired: |
  On a lab with a slowdown of 3 or more, only a table's first row runs a task on the repaired node. A target such as `two workers` makes the
  test inconclusive on a lab with too few, unless it has the tag `may-skip:workers`.

Start Workload: |
  At the end, a workload continues until 2 s have passed without a late answer, for at most 60 s, so that a last stall is measured in full.

  Call `Heal Every Fault` before `Workload Should Keep Its Promises`, because a node that is off or frozen cannot report its executions.
  Put `Stop Workload` in the teardown.

  A new workload is a file in `resources/workloads/`. It sets the interval between requests, answers one request, and declares the expected
  result with `request.ask`:

  ```python
  """Reverses a word on every node."""

  import ray

  EVERY_SECONDS = 0.5


  @ray.remote(scheduling_strategy="SPREAD")
  def reverse(word):
      return word[::-1]


  async def answer(request):
      request.ask(expects="yar")
      return await reverse.remote("ray")
  ```

  Every call counts, even one that fails before `request.ask`. The tasks are spread because a row is inconclusive unless work ran on the
  fault's target. `resources/workloads/actors.py` shows set-up, singleton actors and at-most-once requests. List required packages in a file
  beside the workload, as in `resources/workloads/sage_stream.txt`. A workload can import the Python files beside it.

Job Should Survive: |
  #### When a job gets its fault

  If the job ends before the fault, it runs again and gets the fault as soon as the target is busy. Activity is sampled 20 times per second.

  `times=3` injects the fault three times during one run, which finds a retry limit that is too low. The default delay is divided by that
  number. Each repetition waits for the repair of the nodes, that delay and a busy target; `when=` and `during=` apply to the first. The row is
  inconclusive if fewer faults met the job, so prefer a target that follows the work, such as `the busiest worker`.

  #### How runs are compared

  After the fault, the job has three times its normal duration plus 90 s to meet the conditions of `Submit Job`. Ray's retry after a power cut can
  [take longer](operations.md#fast-failover). The run is then compared with the one without faults:

  | difference | the row |
  |---|---|
  | a result file differs | fails. The job first runs once more without faults; if that run differs too, the row is inconclusive |
  | data rows have moved between result files, other than numbered parts | is inconclusive |
  | a Tune trial or a Data block is lost | fails, whatever the exit status |
  | a failed task or actor call was not repeated | fails, unless the files of `results=` are equal. With only `same output` it is inconclusive, because the output may not depend on the lost work |
  | a call failed, and as many finished as without faults, or more | passes as repeated, if a second run without faults has the same count as the first. Otherwise it is inconclusive, unless `results=` is named |
  | a function that also raises exceptions without faults raises more | is inconclusive |
  | calls were cancelled, left unfinished or never reported to Ray, or `$SHARED_DIR` has fewer files | is inconclusive, unless `results=` is named. Under `dashboard killed` and `no fault`, any named result decides on the calls that an actor left |
  | the text of `expect=` has moved: `total 276` has another number, and only a warning or an earlier count has the expected one | is inconclusive |
  | an actor restarted, which loses its state, and the output differs | is inconclusive, unless a result is named |

  Parquet, CSV and JSON Lines files are compared by rows, other text by lines, and other formats and files beyond 50 MB byte by byte. Order
  counts in a single file, but not in the files of a pattern (`out/*.csv`).

  Ray remembers the last 100,000 tasks, but not their arguments. Only a result shows that the right call was repeated. The job runs with
  `RAY_task_events_report_interval_ms=100`, so a killed actor can lose its last 0.1 s of calls, so a failed call that an actor made needs a result check.

  A row can add [promises](#promises); `finish within 60 s` replaces the default wait. `same output` compares the driver's standard
  output, without the lines that Ray forwards from tasks and actors.

  #### How training must resume

  If a Ray Train (V1 or V2) or Tune job saves checkpoints without faults, the fault also waits until Ray has registered one, and each repetition
  for a new one. `during=`, or a `when=` other than `0 s`, replaces that wait.

  | after a restart, a run or trial | the row |
  |---|---|
  | goes on from a checkpoint | passes |
  | begins from zero, although Ray had its checkpoint | fails, even if the result is right |
  | ends at its last epoch with fewer reports and a lower step than without faults | fails, because it skipped work |
  | begins from zero, and the job saves no checkpoints | passes, with the advice to save them |
  | begins from zero, before its first checkpoint | passes if you chose the moment; otherwise it is inconclusive, unless another trial resumed |
  | reports nothing that shows where it is | is inconclusive, unless another trial resumed |

  A step is one call of `report()`. The position comes from a rising metric with `epoch`, `step`, `iter`, `batch` or `round` in its name.
  If the job reports only one progress metric, we cannot tell a skipped epoch from a lost `report()` call. A job that starts over under a new
  run name counts as new training, not as a restart.

  #### Each component

  The target `each component` repeats a row until the fault has hit every deployment, actor class and placement group, fewest copies first.
  It stops at the first failure, and lists hit and missed components.

  - A row hits at least one task function; successive rows take the functions in turn. If tasks have other names in each run, as with Dask, the fault goes to the busiest worker.
  - A row is inconclusive if it hits nothing, misses a component three times, or kills an idle actor that is never called again.
  - A job's actor that dies during a call or its constructor is hit. One that works in a background thread looks idle: it is hit if the job
    names a result, and that is right in all three attempts.
  - A fault that kills has hit a task only if Ray recorded its interruption. A short task can finish while its node is dying.
  - Components that live for less than a second, or only on the head, are not targeted. Use `head.num_cpus=0` to keep work off the head.

  #### One actor, or its child processes

  | fault | kills | a pass shows |
  |---|---|---|
  | `actor killed` | one actor or replica, and nothing else on its node | the application restarts it, replaces it or does without it |
  | `child processes killed` | every process below one actor or replica, such as a model's engine | the application notices, as by a `check_health` that raises |

  The targets `the node of actor Store` and `a node with a replica of Model` choose the actor too. With another target, name it in
  `actor=Store`, or the node's oldest is hit. `each component` takes the actor classes and deployments in turn. A row that finds nothing to
  kill is inconclusive.

  Serve replaces a replica after three failed health checks, 10 s apart by default, and sends it requests until then.

  #### Evictions and lost nodes

  | fault | what happens | a pass shows |
  |---|---|---|
  | `evicted` | Ray drains the node as for a preemption. The power is cut after `notice=` seconds, 10 by default, or as soon as Ray has left the node. `LASTING` counts from then | the application handles a spot machine's notice |
  | `lost for good` | the worker loses power, and stays off until the job has ended or the service has answered again | the remaining nodes suffice |
  | `head lost` | the head loses power under a service. Requests go to the workers' proxies | the service answers without its head, and afterwards |

  `evicted` assumes that your platform has Ray drain the node, and its result says so. Kubernetes only sends SIGTERM, on which older Ray releases
  do not drain. Without a drain, go by `raylet terminated` and `power cut`.

  [`training/spot.py`](../resources/applications/training/spot.py) is an example of a job that saves on notice.

  | fault | with | rule |
  |---|---|---|
  | `evicted` | a short job | the default notice is a quarter of its working time, and the result says so |
  | | a task that ends, or a replica that moves, during the notice | it counts as hit, since that is the notice's purpose. An actor that ends then does not |
  | | a single replica | it can pass if another node has room, and its successor starts within the promised stall |
  | `lost for good` | a service | its replicas may not fit, so only `replicas return within` requires their return |
  | | a job | it gets 3 more minutes |
  | | a standard workload | it ends after `LASTING`, which should exceed [Ray's wait for a node](measurements.md#when-ray-gives-a-node-up) |
  | `head lost` | `recovery.keep_workers` | the service outlives its head |
  | | no `recovery.keep_workers` | all workers restart, and the service is deployed again, as KubeRay or `work.serve` would. The outage counts against its promises |
  | | a job | it cannot be tested, because its driver runs on the head |

  A lost head keeps its disk.

Submit Job: |
  Result files are kept with the job's output in `results/jobs/`. The variables of `environment=` reach the driver, tasks and actors, and appear
  in the log.

  #### Large files

  | you write | the application finds it |
  |---|---|
  | `mount=models`, inside the working directory | at `models`, as on your machine |
  | `mount=/data/train`, outside of it | at `/data/train` |
  | `mount=/data/bert:models/bert` | at `models/bert`; the target may be absolute too |

  Container labs use your files without a copy. Other labs, and files that are not world-readable or link to the outside, get one copy for each
  node in `/var/tmp/sage-mounts`. That needs twice their size free, and is kept until the files change. A mount inside the working directory
  sets the runtime environment's `py_executable`, so an application with its own needs an absolute target.

  #### A shared directory

  Container labs provide `$SHARED_DIR`. On other machines, mount a file system at the same path on all nodes and set
  `SAGE_LAB_SHARED_DIRECTORY`; otherwise tests that use it are inconclusive, or skipped with the tag `may-skip:shared-directory`.

  On container labs, the faults `shared directory full` and `shared directory gone` hit it on all nodes; use the target `the head`. The row is
  inconclusive if the application leaves no file there.

Serve Application: |
  `working_dir=` defaults to the nearest directory, from the config's up to the project's, that has the application's module. Local files
  replace the config's `working_dir`, its `pip` packages become requirements, and its proxies listen on all addresses. A script's service stays
  up when the script ends or calls `serve.shutdown`. A RayService manifest contributes its Serve config, variables and ConfigMaps, as a RayJob
  does for `Submit Job`. Its [cluster](commands.md#manifests) is set up by the suite of `sage-test try --save`.

  #### Requests files

  The columns of a requests file are the arguments that describe a request, `name`, `weight`, `rate`, `secret` and `comment`. An empty cell
  takes the keyword's argument, and headers add to the keyword's. A request with its own `rate` is sent beside those that share `rate=`.
  Promises apply to all requests together, except that a stall lasts until a request of the same row is
  answered: send each one several times within the limit of `stall at most`.

  An extra column is ignored with a warning. One that seems meant for the request, such as `wieght` or `method`, is refused.
  In a file without `expect`, so is any other that does not begin with `note`.

  These files are looked up beside the application or the requests file first. CSV files may use commas, semicolons or tabs, in UTF-8 or UTF-16.
  Names and values are trimmed. Values are escaped for URLs, forms and JSON strings. A data row whose expected answer is empty is refused. All
  rows are sent before the first fault and after each one, for up to 10 s; the result says how many that were.

  `status=200 or 404` accepts several statuses. An accepted error status counts as an answer, but is not compared with `expect=` and acknowledges
  no write.

  A promise can name one request: `search answers within 200 ms` limits every request whose `name` is `search`. Other promises about answers take
  the name as a prefix, as in `search: p99 at most 200 ms` or `search: answer at least 99 %`.

  #### Placeholders of a flow

  | placeholder | value |
  |---|---|
  | `{{login.token}}`, `{{login.items.0.id}}` | a field of the JSON answer. An answer without it is wrong |
  | `{{login.user}}`, `{{create.unique}}` | a column of the data that was sent, or its unique number. These come before fields of the same name |
  | `{{login.header.Location}}` | a header of the answer |
  | `{{login.cookies}}` | all its cookies, for `Cookie:` |

  Requests take the users in turn, with each user's latest answers: `read` gets the order and the token of the same user. A request of weight 0 is
  sent only before each row of the table, once for each user, so a service that forgets its sessions fails. Give the login a weight if your clients
  log in again. A value is used until a newer one arrives, so let a `DELETE` accept `204 or 404`.

  #### What is masked

  These values are masked in messages, reports and collected logs:

  - `{{env.NAME}}`, which inserts an environment variable anywhere in a request, or in `environment=`;
  - whatever a placeholder puts into a header such as `Authorization`, `Cookie` or `X-Api-Key`; these headers must use one;
  - the commands, `env` values and credentials of the cluster's configuration, from 8 characters on, unless a step spells them out;
  - the data columns and answer fields that a request's `secret` lists, separated by commas;
  - columns named like `password`; and in an answer that others use, cookies and fields named like `token`, from 8 characters on.

  #### An application's secrets

  Export the secret, and write `environment=API_KEY={{env.SHOP_KEY}}` for a job or service. The placeholder may be part of a value, such as a
  URL. The secret needs at least 6 characters, and may have several lines. A literal value of that length under a name like `API_KEY`, or as a URL's password, is refused.

  | place | holds |
  |---|---|
  | the environment of the driver, tasks, actors and replicas | the value |
  | the suite | the placeholder |
  | Ray's `runtime_env`, and so its command lines | `[secret]` |
  | messages, collected logs, and a job's output and result files | `[secret]`, also when the output is checked. A binary result file with the value is replaced by a note |
  | the nodes, during the test | a file that only the cluster's user can read, and that survives a power cut |
  | a kept lab | nothing: Ray is stopped, the file is deleted, and the value is overwritten in Ray's logs |

  - A value is recognised as it is, and escaped for JSON, Python or a URL. Other encodings, such as base64, are not.
  - The application can still expose it: as an argument of a command, in a task's own `env_vars`, or by storing it elsewhere on a node.
  - Secrets arrive through Ray's `py_executable`, which replaces that of an application in a Serve config. A task or deployment with its own
    gets `[secret]`.
  - A killed run erases them too, but leaves Ray running. A node that is off at the end is named in a warning; take such a lab down.

Service Should Survive: |
  A request fails after 45 s without progress, or with an unexpected HTTP status. Replicas must be back within 2 minutes; an autoscaling
  deployment needs only its `min_replicas`.

  The service then has 60 s, or a longer promised stall, to answer its traffic again for 3 s. After the traffic, each kind of request is sent
  12 more times, and once for each row of `data=`, for at most 10 s. More than a tenth of failures breaks `answer again`. Like the traffic,
  these requests go to [all proxies in turn](applications.md#the-load-balancer).

  The service is first measured at its rate without faults, for up to a minute if it autoscales. A wrong answer or a bad write there fails the
  test. Rows are inconclusive if its requests fail or queue up, or if it already breaks another [promise](#promises). Every row
  shows its latency beside that of this baseline.

  `expect_upgraded=` and the promises about writes are explained in [applications.md](applications.md#upgrades). A latency limit needs a unit.

  #### How writes are judged

  Trial writes without faults are read back, and so is a number that was never written. If the two answers look alike, `Serve Application`
  fails. An echo of the query, an error in place of the record, and the number in a second field (`INV-...`) do not count as records.

  With these promises, a row checks writes in three steps:

  1. It sends a write just before each fault, and another during it.
  2. It reads the writes back.
  3. It kills all replicas 10 s after the traffic, and reads again through their successors, because a replica's cache could hide a loss.

  A cache in another actor or server is not emptied. If a service has no dependency and forgets all writes with its replicas even without a
  fault, the first read counts, and the result says so.

  | one write makes several records that differ | `duplicate no write` |
  |---|---|
  | in words, such as a debit and a credit | allows them |
  | only in numbers | is inconclusive: they could be copies with new ids |

  Each write is also compared with trial writes of the same data, which cover up to 30 data rows. The differences below may be harmless, so they
  leave the promise not shown. They are ignored if they also occur without faults.

  | promise | difference |
  |---|---|
  | `lose no write` | fewer records; a missing field; a state that stays as it began, or says `pending` or `failed`; a trial write that has gone |
  | about duplicates | more records; a number that is a multiple of the usual one, such as a quantity of 2; a trial write that was copied |

  Other changes to a record's content are not noticed; compare them with [`check=`](applications.md#your-own-checks).

  A failure names the requests, their values and their times relative to the fault. `results/work/` has all of them.

  #### How streams are judged

  The content type or the first line gives a stream's format.

  | stream | outcome |
  |---|---|
  | has an event named `error`, an `error` field, or the `finish_reason` `error` or `abort` | failed request |
  | loses its connection, or has invalid JSON in OpenAI's format or in declared JSON lines | failed request |
  | makes no progress for 45 s; comments, pings and empty deltas are none | failed request |
  | exceeds 5 minutes, 64 MiB or 200,000 events | failed request |
  | ends in OpenAI's format with neither a `finish_reason` nor `[DONE]` | wrong answer |
  | lacks a final event that all streams had without faults, such as `[DONE]` or `"done": true` | wrong answer |

  A wrong answer always fails the row, so end a broken stream with an error event. Failed requests count against `answer at least` and
  `lose nothing`.

  `expect=` searches the joined tokens, and then the raw body, which has `[DONE]`. `field=choices.0.delta.content` compares the joined values
  of that field; a field such as `usage.total_tokens` has its last value.

  `first token within` limits the wait for the first text, reasoning or tool call. `token gap at most` limits the wait for the next token, or
  for the end. A failed stream counts for as long as it waited. `p99 at most` and `answers within` limit the whole answer.

  - Plain text has no final event, so only `expect=` shows that it was cut. The same holds in a `no fault` row, except for the formats
    of OpenAI, Anthropic and Ollama.
  - Several choices of one request (`n` above 1) are joined into one text.

  #### Long answers

  If answers take over 2 s, the service is measured for up to another minute without faults. It is overloaded only if requests fail, or if
  the latency rises by more than its variation explains. A stream stalls while its first or next token is overdue. An answer in one piece is
  overdue only beyond the range of this baseline, or when seven expected answers in a row have not come.

  A lost node cuts its open answers, of any length. The traffic therefore goes on while it can still reach `answer at least`: for 95 %, by
  up to 20 times the mean answer, and to at most 5 minutes. Refused requests still count against the shorter row. Promise `lose nothing` if no answer may be cut.

  - Without streaming, a freeze that is shorter than the answers can pass at a low rate: seven answers take 7 s at one request a second.

Install Requirements: |
  They are kept apart from your releases. Packages that a script lists literally in its `runtime_env` count too, and a `PYTHONPATH` in
  `environment=` is honoured. Any package but Ray may have another version than the nodes have, if Ray accepts it.

Start Dependency: |
  Container labs use this machine's programs, and full machines include PostgreSQL and Redis. Otherwise, install the package on the spare.

  | name | package | `init=` file | address |
  |---|---|---|---|
  | `postgresql` | `postgresql` | SQL | `postgresql://postgres@HOST:5432/postgres` |
  | `redis` | `redis-server` | Redis commands | `redis://HOST:6379/0`; every write is synced |
  | any other, with `command=memcached -l $HOST -p $PORT` and `port=11211` | | a shell script | `http://HOST:PORT` |

  Jobs and services get variables named after it, such as `REDIS_HOST`, `REDIS_PORT` and `REDIS_URL`. For other names, write
  `environment=DATABASE_URL=$POSTGRESQL_URL`. `command=` and `port=` also override the built-in servers; a command must stay in the foreground.

  The target `dependency postgresql` takes the node, partition and link faults, `dependency killed` and `dependency stopped`. Afterwards the
  server is restarted with its data. The fault waits for traffic from the cluster to
  the dependency; without any, the row is inconclusive. Data is kept between the rows of a service. Before each run of a
  job, the server is restarted with the files that it had at `Submit Job`; one without files gets its `init=` again.

  - Dependencies on one spare share its node and link faults. `node=` chooses another spare of the [topology](labs.md).
  - On existing machines, the built-in servers require a random password. It is in their URL and in `NAME_PASSWORD`, such as
    `REDIS_PASSWORD`. A server from your own `command` has the protection that you give it.

Soak: |
  The soak takes a sample after each recovery. It discards the first quarter and fits a Theil-Sen slope; fewer than six samples, or
  faults with an effect, are inconclusive. Over the run, threads, descriptors and connections may grow by 2, and memory by 8 MiB or 10 %, whichever is more.
  The nodes' processes, files and logs are limited too.

Stress: |
  Random operations include invalid ones, and run without a supervisor. After concurrent calls, the cluster must match the successful
  operations in journal order.
