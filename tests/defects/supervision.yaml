# The supervisor: what it notices, decides and repairs.
- name: repairs are only reported
  file: supervision/repair.py
  find: "self._start_failed_nodes(\n                    {name: action for name, action in due_repairs.items() if name in startable_node_names},\n                    startable_node_names,\n                    initial_interruption_count,\n                )"
  put: "dict.fromkeys(set(due_repairs) & startable_node_names, \"started\")"
  harm: A dead worker is reported as repaired, and stays dead.
  caught_by: recovery / Failed Worker Is Repaired Automatically
- name: a short cut ends in a restart
  file: supervision/health.py
  find: "    return HealthVerdict(Health.LOST, f\"silent{error_suffix}\")"
  put: "    return HealthVerdict(Health.LOST, f\"silent{error_suffix}\", RepairAction.FENCE)"
  harm: Each hiccup of the network costs the work of its nodes.
  caught_by: recovery / Nothing Is Restarted After A Short Network Partition
  subtle: true
- name: a lost login restarts Ray
  file: supervision/health.py
  find: "\"its sshd does not listen; Ray is healthy, so nothing is repaired\")"
  put: "\"its sshd does not listen\", RepairAction.FENCE)"
  harm: Work is ended for a login that it does not need.
  caught_by: recovery / SSH Outage Is Reported And Nothing Is Restarted
- name: a dead head is repaired without its workers
  file: supervision/repair.py
  find: "HeadAndWorkersStarter(self.context, startable_node_names,"
  put: HeadAndWorkersStarter(self.context, set(),
  harm: After a crash of the head the cluster is one node.
  caught_by: recovery / Cluster Restarts When Its Head Dies
- name: the new head forgets its workers
  file: supervision/repair.py
  find: recover=True
  put: recover=False
  harm: Actors do not outlive the head, though they are configured to.
  caught_by: recovery / Workers Can Be Configured To Survive A Head Crash
  subtle: true
- name: no supervisor is started after a killed one
  file: supervisor_process.py
  find: "        if self.is_running():\n            return None"
  put: "        if self.is_running() or self.died():\n            return None"
  harm: Once the supervisor was killed nothing is repaired any more.
  caught_by: recovery / The Cluster Outlives Its Supervisor
  subtle: true
- name: two supervisors watch one cluster
  file: supervision/main.py
  find: "if is_service else SUPERVISE_OPERATION)\n            )"
  put: "if is_service else SUPERVISE_OPERATION)\n            ) if not process.is_running() else None"
  harm: A node is started twice at once.
  caught_by: recovery / A Second Supervisor Is Refused
  subtle: true
- name: workers that were stopped come back with the head
  file: supervision/repair.py
  find: "HeadAndWorkersStarter(self.context, startable_node_names,"
  put: HeadAndWorkersStarter(self.context, self._worker_manager.list_workers(),
  harm: A worker that an operator took out of service runs again after the head has been repaired.
  caught_by: recovery / A Worker That An Operator Stopped Is Not Restarted
  subtle: true
- name: a supervisor goes on after recovery.enabled was set to false
  file: supervision/supervisor.py
  find: "if self._settings.enabled and not config.recovery.enabled and"
  put: "if config.recovery.enabled and not config.recovery.enabled and"
  harm: Who turned recovery off, to look into a failure, has the node repaired under his hands.
  caught_by: recovery / A Second Supervisor Is Refused
- name: every SSH error of a node counts as an sshd that does not listen
  file: supervision/watcher.py
  find: "is_refused = isinstance(error, ConnectionRefusedByHostError)"
  put: "is_refused = isinstance(error, SageError)"
  harm: "A dead or cut-off machine is called 'suspect: its sshd does not listen', and not lost, until Ray notices."
  caught_by: recovery / Worker Is Restarted After A Long Network Partition
  subtle: true
- name: the supervisor does not notice a head whose GCS hangs
  file: supervision/health.py
  find: "if role in (\"raylet\", \"gcs\")]"
  put: "if role == \"raylet\"]"
  harm: "Every job of the cluster hangs until a person looks; the supervisor calls all nodes running."
  caught_by: failure / Processes
- name: a node that runs for a moment is given all its repairs again
  file: supervision/supervisor.py
  find: "            if now - record.running_since >= settings.stable_after:\n"
  put: "            if now >= record.running_since:\n"
  harm: "A worker that dies a minute after each start is restarted for ever, and takes work with it each time."
  caught_by: recovery / Worker That Keeps Crashing Is Quarantined Until An Operator Starts It
  subtle: true
- name: a person's start does not forgive earlier repairs
  file: supervision/health.py
  find: "self.attempts, self.dashboard_restart_count, self.next_repair_time, self.repair_history = 0, 0, 0.0, []"
  put: "self.dashboard_restart_count, self.next_repair_time, self.repair_history = 0, 0.0, []"
  harm: "A node that was mended and started again is quarantined at its first hiccup, without a repair."
  caught_by: recovery / Worker That Keeps Crashing Is Quarantined Until An Operator Starts It
  subtle: true
- name: hung nodes are left out of a repair
  file: supervision/repair.py
  find: "            for should_fence in (False, True):\n"
  put: "            for should_fence in (False,):\n"
  harm: "A hung worker is 'recovering' five times, then quarantined; nothing was ever done to it."
  caught_by: failure / Processes
  subtle: true
- name: after a pause of its own the supervisor takes every node for lost
  file: supervision/supervisor.py
  find: "            record.discard_heartbeat(time.monotonic() + RESUME_GRACE_SECONDS)"
  put: "            record.monitored_since = time.monotonic() + RESUME_GRACE_SECONDS"
  harm: "Each time the laptop that runs it wakes up all nodes are reported as lost."
  caught_by: recovery / Suspended Or Killed Supervisor Raises No False Alarm
  subtle: true
- name: a person's start leaves the time until the next repair as it was
  file: supervision/health.py
  find: "self.attempts, self.dashboard_restart_count, self.next_repair_time, self.repair_history = 0, 0, 0.0, []"
  put: "self.attempts, self.dashboard_restart_count, self.repair_history = 0, 0, []"
  harm: A worker that was started by hand after some failures, and dies once more, stays dead for minutes.
  caught_by: recovery / Starting A Worker Manually Resets The Delay Between Repairs
  subtle: true
- name: repairs follow each other without a pause
  file: supervision/supervisor.py
  find: " and now >= record.next_repair_time:"
  put: ":"
  harm: A worker that needs a minute until it can start uses up all its repairs within seconds, and is given up.
  caught_by: recovery / Starting A Worker Manually Resets The Delay Between Repairs
  subtle: true
- name: a node that is only busy is fenced as soon as a stopped one
  file: supervision/health.py
  find: '"its raylet hangs", seconds >= limits.damage'
  put: '"its raylet hangs", seconds >= limits.raylet'
  harm: The busier a worker is, the sooner its tasks are ended.
  caught_by: recovery / Briefly Unresponsive Node Is Not Restarted
  subtle: true
- name: the supervisor is not told the passphrase that was typed
  file: supervisor_process.py
  find: "[*argv, KEYS_ON_STDIN_OPTION] if key_file.decrypted_keys_by_path else argv"
  put: "argv"
  harm: Where keys have passphrases the start works, and then every node is lost and none is repaired.
  caught_by: recovery / Supervisor Reuses The Key Passphrase From The Start Command
  subtle: true
- name: a dead head waits until the repair of a worker has ended
  file: supervision/supervisor.py
  find: "        if failed_head_name and self._running_repairs:\n            self._repairer.interrupt()  # worker repairs cannot succeed without the head, and would delay its repair\n        elif failed_head_name:\n"
  put: "        if failed_head_name and not self._running_repairs:\n"
  harm: The cluster is down until the start of a worker, which cannot succeed without the head, is over.
  caught_by: recovery / Cluster Recovers If The Head Dies During A Worker Repair
  subtle: true
- name: the supervisor ends when an editor saves the configuration
  file: supervision/supervisor.py
  find: "if self._missing_config_deadline.has_expired()"
  put: "if True"
  harm: After the next change of the file nothing is repaired any more.
  caught_by: recovery / Supervisor Starts Only Workers That Belong To The Cluster
  subtle: true
- name: workers are repaired while there is no head
  file: supervision/supervisor.py
  find: "        elif due_repairs and not self._is_head_down() and not is_gcs_suspended:"
  put: "        elif due_repairs:"
  harm: The repairs of the workers cannot help, get in the way of the head, and end in quarantine.
  caught_by: recovery / Cluster Restarts When Its Head Dies
  subtle: true
- name: the supervisor does not mind a worker that Ray has given up
  file: supervision/health.py
  find: '    if ray_state != "ALIVE":'
  put: '    if ray_state == "unknown":'
  harm: Ray gives the worker no work until somebody restarts it by hand.
  caught_by: recovery / Supervisor Stops A Running Worker That Ray Has Marked Dead
  subtle: true
- name: a repair that gave way to a person counts as one that failed
  file: supervision/supervisor.py
  find: "max(0, record.attempts - 1)"
  put: "record.attempts"
  harm: Five commands of an operator during the repairs of a worker, and it is given up without a try.
  caught_by: recovery / An Operator's Command Interrupts An Automatic Repair
  subtle: true
- name: a supervisor keeps the nodes of the first configuration it read
  file: supervision/supervisor.py
  find: "if config is not self._config:"
  put: "if self._config is None:"
  harm: A worker that is added to a running cluster is never watched, and stays dead when it dies.
  caught_by: recovery / Supervisor Starts Only Workers That Belong To The Cluster
  subtle: true
- name: another setting decides when repairs are forgotten
  file: supervision/supervisor.py
  find: "if now - record.running_since >= settings.stable_after:"
  put: "if now - record.running_since >= settings.backoff_limit:"
  harm: recovery.stable_after has no effect; the defaults of both are the same, so only who changes one meets it.
  caught_by: recovery / Repair Count Is Reset Once A Worker Is Stable
  subtle: true
- name: workers are ended where Ray cannot be queried
  file: supervision/health.py
  find: "ray_state = ray_states.get(heartbeat[\"node_id\"], \"unknown\") if ray_states is not None else \"ALIVE\""
  put: "ray_state = (ray_states or {}).get(heartbeat[\"node_id\"], \"unknown\")"
  harm: With head.dashboard false every healthy node is ended and started again, over and over.
  caught_by: field / Two Workers Can Run On One Machine
  subtle: true
- name: the beginning of the supervisor's log explains its end
  file: supervisor_process.py
  find: "{log_text[-1000:].strip()}"
  put: "{log_text[:1000].strip()}"
  harm: When a supervisor does not start, the error shows a problem from weeks ago, as the log is appended to.
  caught_by: status / Dead Dashboard Does Not Prevent Workers From Starting
  subtle: true
- name: repairs do not check host keys
  file: context.py
  find: self.config.file.load().ssh
  put: 'self.config.file.load().ssh.model_copy(update={"known_hosts": "/dev/null", "host_keys": "accept-new"})'
  harm: A repair sends the cluster's token to any machine that answers at the node's address.
  caught_by: failure / Repair Is Retried Until SSH Works Again
  subtle: true
- name: a repair's success is not journalled
  file: supervision/repair.py
  find: "                event = \"repaired\" if node_result.success else failure_event\n"
  put: "                if node_result.success:\n                    continue\n                event = failure_event\n"
  harm: Neither the journal nor the status shows that a repair has ended.
  caught_by: recovery / Failed Worker Is Repaired Automatically
  subtle: true
- name: repairs are never forgotten
  file: supervision/supervisor.py
  find: "record.attempts, record.dashboard_restart_count, record.repair_history = 0, 0, []"
  put: "record.dashboard_restart_count, record.repair_history = 0, []"
  harm: A node that crashes once a week is quarantined in the sixth week.
  caught_by: recovery / Repair Count Is Reset Once A Worker Is Stable
  subtle: true
- name: a fenced worker comes back unable to start tasks
  file: on_node/starting/start.py
  find: '"RAY_USAGE_STATS_ENABLED": "0",'
  put: '"RAY_USAGE_STATS_ENABLED": "0", **({"RAY_worker_register_timeout_seconds": "0"} if spec["fence"] and spec["role"] == "worker" else {}),'
  harm: The supervisor, the status and Ray call the repaired worker healthy, but no task ever runs there.
  caught_by: failure / Node Is Repaired After Its Temp Dir Is Emptied
  subtle: true
