# Descriptions for state.md, which scripts/list_state.py generates. Names separated by commas share a row.

events:
  begin, end: An operation took or released the cluster's lock.
  result: The operation's [result](python-api.md#operationresult).
  interrupted: The previous operation's process died while it held the lock.
  retry: Ray failed to start, and gets a second attempt.
  away, back: A rolling restart is stopping a worker, or has started it again.
  package: A deployment packaged its project. An upgrade builds the `project` named here again.
  prepared: A node got its environment or its release before a start.
  warning: An operation replaced or gave up deployed code, or could not supply it.
  environment rolled back: An [upgrade](deploy.md#upgrade-and-roll-back) failed and is being undone.
  former head stopped: The old head was stopped after `head move`.
  remote command: A call of `execute_remote_command` failed.
  simulated failure: A call of `simulate_failure` killed the raylet with this pid.
  supervisor started, supervisor stopped: Supervision began or ended.
  standing by, taking over: Another supervisor is active, or this one succeeds it.
  supervisor error: A part of the supervisor failed; supervision continues.
  paused: The supervisor's process was suspended, as on a sleeping laptop. Unrelated to `sage-cluster pause`.
  configuration refused: The file is invalid; repairs wait until it is corrected.
  watched anew, let go: A node's watch was replaced, or ended because the node is no longer wanted. `stopped_at` is the start of the command that stopped it, in seconds since 1970.
  observed: A node's [state](architecture.md#the-supervisor) changed, or it has `stalled`.
  decided, repairing: A repair was chosen, or began. `action` is `start`, `fence` or `dashboard`.
  repaired, repair failed, repair interrupted, kept: >-
    A repair ended; `kept` means that a worker outlived its head's repair. `action` can also be `rejoin`, for the workers
    of a repaired head, or `restore`, for background tasks such as restoring declared work.
    `start` is [`forked` or `plain`](cluster.md#how-ray-is-started).
  storage given up: The head failed to recover, and starts without its stored GCS tables.
  diagnosed: The [cause](commands.md#causes) of the node's open incident. A later event of the same incident corrects it.
  stable: A [flapping](commands.md#flapping) node has run for `recovery.stable_after`, which ends its incident.
  damaged, restarting, restored: A [part](commands.md#damaged-nodes) of a running node has failed, is being restarted, or works again.
  disk filling, disk relieved: A [disk](configuration.md#alert-events) has reached 90 %, or is below 85 % again.
  given up: The dashboard or a damaged part has used up its restarts.
  quarantined: A node has used up its repairs, or fails its health check.
  unhealthy: A node fails its health check, but is not drained.
  drained, drain failed: The outcome of draining a worker that fails its health check.
  application unhealthy, application recovered: A declared Serve application has not been RUNNING for 15 s, or has been again.
  work restored: Declared work was resubmitted.
  job failed, job given up: A declared job failed; the second follows if no retry is left.
  stop completed: The supervisor stopped a head that had missed a stop.
  event command failed: The `recovery.on_event` command failed for the alert in `action`.

# By attribute of StatePaths.
controller:
  journal, rotated_journal: the journal, and its rotated part
  wanted: the nodes that the supervisor keeps running
  intent: this controller's copy of the [intent](architecture.md#several-controllers)
  definition: its copy of the definition, which [can contain secrets](security.md#the-clusters-record)
  supervisor_states: each node's state, for `status`
  supervisor_log: the output of a supervisor that `start` launched
  operation_lock, supervisor_lock: locks that name the running operation and supervisor
  config_lock, journal_lock: locks for writing the configuration and the journal

# <module:NAME> is a constant in sage_cluster.on_node.
session:
  <session.authentication:TOKEN_FILE_NAME>: Ray's token, with a link in `temp_dir`
  <starting.gcs_storage:STORAGE_DIR_NAME>/: the head's GCS tables, with `recovery.keep_workers`
  <session.run_record:RUN_RECORD_FILE>: the raylet's boot, spill directories and the commands of its lesser servers
  <session.sessions:DASHBOARD_COMMAND_FILE>: the command and environment for restarting the dashboard
  login-ID.json: the node's settings, from `sage-cluster ssh` until its login has read them

cluster:
  "<cluster_record.member_mark:REMOVED_FILE_NAME>": an empty file on a node that has left, which stores no definition until its next start
  <cluster_record.record:INTENT_FILE_NAME>.json, <cluster_record.record:CLUSTER_DEFINITION_KEY>.json, <cluster_record.record:LEASES_FILE_NAME>.json, lock: a witness's copy of the cluster's record
  <cluster_record.stop_mark:MARKER_FILE_PREFIX>VERSION: the stop mark
  <cluster_record.member_mark:MARKER_FILE_NAME>: marks a worker that an operator has started in this cluster
  <declared_work.work:WORK_CONFIG_FILE_NAME>.json, <declared_work.work:WORK_CONFIG_FILE_NAME>.lock, <declared_work.work_packages:PACKAGE_FILE_PREFIX>NAME: on the head, the declared work and its uploaded directories
  <declared_work.job_runs:FAILURES_FILE_NAME>.json, <cluster_record.record:FINISHED_JOB_FILE_PREFIX>KEY: on the head, the declared jobs' failures and successes
  supervisor/: the SSH key, configuration and program of `supervisor install --on head`
