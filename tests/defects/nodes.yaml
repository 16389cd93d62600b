# Queries to nodes, and how their answers are combined.
- name: one node's error is the last word
  file: parallel.py
  find: "            return NodeResult(node.name, False, running_phase, elapsed, str(failure), error_kind=failure.kind)"
  put: "            raise"
  harm: The result does not say what became of the other nodes.
  caught_by: lifecycle / One Unreachable Worker Holds Up No Other
- name: the worker's versions are not compared
  file: steps/worker_steps.py
  find: "head_versions=head_probe.get(\"versions\"),"
  put: head_versions=None,
  harm: A worker with another Ray fails late, and with a message that is no help.
  caught_by: scaling / Worker Without The Right Ray Version Is Refused
- name: a worker without power can be removed while Ray counts on it
  file: steps/worker_steps.py
  find: "isinstance(worker_probe, SageError) and status.ray_state == \"ALIVE\":"
  put: "isinstance(worker_probe, SageError) and not is_configured:"
  harm: A worker that is only cut off runs on, unknown to everybody.
  caught_by: scaling / Powered-Off Worker Can Be Removed Once Ray Marks It Dead
  subtle: true
- name: who was never there can leave
  file: steps/worker_steps.py
  find: "        if not is_configured and not status.processes:"
  put: "        if not is_configured and status.processes is None:"
  harm: A misspelt name in a removal seems to have worked.
  caught_by: scaling / Removing An Unknown Worker Is Refused
- name: a hung node runs
  file: nodes/status.py
  find: "    if probe[\"health\"] == \"hung\":"
  put: "    if probe[\"health\"] == \"hangs\":"
  harm: A node that does nothing any more is shown as running.
  caught_by: status / Status Shows A Distinct State For Each Failure
- name: a cut-off node is merely unreachable
  file: nodes/status.py
  find: "state=NodeState.CUT_OFF if row else NodeState.UNREACHABLE"
  put: "state=NodeState.UNREACHABLE"
  harm: An operator replaces a node that still works, and has it twice.
  caught_by: status / Status Shows A Distinct State For Each Failure
  subtle: true
- name: the conda environment is forgotten
  file: nodes/spec.py
  find: "        \"conda_env\": settings.conda_env or \"\","
  put: "        \"conda_env\": \"\","
  harm: Workers run with whatever Python is there.
  caught_by: lifecycle / Conda Environment Is Activated Where Configured
- name: the workers use the settings of the head
  file: nodes/spec.py
  find: "ssh_address, config.worker_settings(worker), temp_dir)"
  put: "ssh_address, config.head, temp_dir)"
  harm: Large workers give Ray only what the small head has.
  caught_by: lifecycle / Status Agrees With Ray And With The Running Processes
  subtle: true
- name: a rolling restart begins with the workers that run, not with those that are away
  file: steps/rolling_restart.py
  find: "key=lambda worker: worker.name in alive_names"
  put: "key=lambda worker: worker.name not in alive_names"
  harm: With one worker down, the rolling restart refuses all others and does not bring back the one that is away.
  caught_by: command-line / Operations Affect Only The Specified Nodes
  subtle: true
- name: a drained worker gets the time of a stop for its work, not that of a drain
  file: steps/worker_steps.py
  find: "deadline, finished = Deadline(timeout)"
  put: "deadline, finished = Deadline(self._context.config.load().cluster.stop_timeout)"
  harm: Tasks that had been promised minutes to end are killed after seconds.
  caught_by: scaling / Busy Worker Finishes Its Work Before It Leaves
  subtle: true
- name: the deadline of a stop leaves out the time that Ray is given to end
  file: nodes/agent.py
  find: "spec, grace_seconds + 2 * node.spec[\"answer_timeout\"])"
  put: "spec, 2 * node.spec[\"answer_timeout\"])"
  harm: A node with much to write ends well, but the stop is reported as failed, and its rest is not cleared away.
  caught_by: status / Slow Shutdown Is Limited By The Stop Timeout
  subtle: true
- name: a file in the user's home can replace a module of Python in every command on a node
  file: nodes/program.py
  find: "*launcher, *arguments]"
  put: "*launcher, *arguments[1:]]"
  harm: A script of the user that is named json.py or select.py in the home makes the node unusable.
  caught_by: field / Cluster Starts Despite Noisy Or Slow Shell Login Scripts
  subtle: true
- name: cluster.start_concurrency is ignored
  file: parallel.py
  find: "max_parallel or context.config.load().ssh.max_connections"
  put: "context.config.load().ssh.max_connections"
  harm: On a busy machine or a slow file server all workers start at once, and some give up, as before the key was set.
  caught_by: scaling / Three Workers Join In One Operation
  subtle: true
- name: a worker's bind_host is not passed on to its node
  file: nodes/spec.py
  find: "        \"bind_host\": settings.bind_host or \"\","
  put: "        \"bind_host\": \"\","
  harm: On machines with two networks Ray's traffic takes the slow one, whatever the configuration says.
  caught_by: command-line / Configured Resources Are Passed To Ray
- name: a rolling restart takes a worker down while another one is away
  file: steps/rolling_restart.py
  find: "if name != node.name and name not in alive_nodes_by_name"
  put: "if name == node.name and name not in alive_nodes_by_name"
  harm: With one of two workers dead, the restart takes the other one too, and all jobs stand still.
  caught_by: command-line / The Reconcile Command Drains A Node That Is Not In The Configuration
  subtle: true
- name: a start that Ray gave up is not tried again
  file: parallel.py
  find: "        if deadline.has_expired():\n"
  put: "        if not deadline.has_expired():\n"
  harm: On a busy machine a start fails now and then, and each time somebody has to type it again.
  caught_by: scaling / Worker Joins Despite Stale Session Files
  subtle: true
- name: a configured worker whose raylet was killed is called a stranger
  file: nodes/status.py
  find: "if row[\"node_name\"] not in address_by_node_name:"
  put: "if row[\"node_name\"]:"
  harm: "For the seconds until Ray notices, the status advises to add a worker that is configured, and reconcile drains it."
  caught_by: status / Status Distinguishes Crashed, Hung And Unreachable Nodes
  subtle: true
- name: of several workers a wrong one is called cut off
  file: steps/worker_steps.py
  find: "connection_errors.get(start_reply[\"node_id\"])"
  put: "next(iter(connection_errors.values()), \"\")"
  harm: One worker behind a firewall, and the start calls all of them failed.
  caught_by: field / New Firewall Rule Is Reported Without Stopping The Worker
- name: a worker that runs is ended when the head does not reach it for a moment
  file: steps/worker_steps.py
  find: "[node for node in workers_unreachable_from_head if not start_replies[node.name][\"already_running\"]]"
  put: "workers_unreachable_from_head"
  harm: Somebody types `start` during a disturbance of the network, and the jobs of workers that ran for days are gone.
  caught_by: field / New Firewall Rule Is Reported Without Stopping The Worker
  subtle: true
- name: a worker is removed although Ray does not say whether it counts on it
  file: steps/worker_steps.py
  find: "head_probe.get(\"ray_problem\")"
  put: '""'
  harm: While the head is too busy to answer, a worker that is cut off leaves the configuration, and works on unseen.
  caught_by: command-line / No Worker Is Removed While The Head Is Unreachable
  subtle: true
- name: the dry run of a restart spares the workers
  file: steps/plan.py
  find: "fence=restart, session=ray_session_name"
  put: "fence=False, session=ray_session_name"
  harm: The plan says that nothing would be done to the workers; the restart then ends all jobs there.
  caught_by: command-line / Dry Run Lists Every Step
  subtle: true
- name: before a restart the versions of the workers are not compared
  file: steps/plan.py
  find: "self._worker_steps.build_join_request(fence=restart)"
  put: "replace(self._worker_steps.build_join_request(fence=restart), head_versions=None)"
  harm: A worker that was upgraded too early is stopped, and cannot join again.
  caught_by: upgrade / Worker With A Newer Ray Than The Head Is Not Restarted
  subtle: true
- name: drained work has half a minute, whatever is configured
  file: steps/worker_steps.py
  find: "        timeout = self._context.config.load().cluster.drain_timeout\n"
  put: "        timeout = 30.0\n"
  harm: Work that was given an hour to end is killed, and an idle daemon on a worker holds up every removal.
  caught_by: scaling / Busy Worker Is Removed After The Drain Timeout
  subtle: true
- name: workers are told the head's name, not its address
  file: nodes/agent.py
  find: request.head_address or node.spec["head_host"]
  put: node.spec["head_host"]
  harm: 'With `head.host: localhost` every worker looks for the head on its own machine.'
  caught_by: field / Cluster Starts If The Head's Name Resolves To Loopback
  subtle: true
- name: cluster.version_check cannot be turned off
  file: steps/worker_steps.py
  find: versions=head.spec["version_check"]
  put: versions=True
  harm: Who knows that two builds of Ray work together cannot use them.
  caught_by: scaling / Ray Rejects A Mismatched Worker Even If The Version Check Is Disabled
  subtle: true
- name: env is not given to Ray
  file: nodes/spec.py
  find: "\"env\": dict(settings.env)"
  put: "\"env\": {}"
  harm: Ray runs without the proxies, paths and limits that the configuration gives it.
  caught_by: field / Failed Start Shows Ray's Output
- name: a worker that Ray gave up is running
  file: nodes/status.py
  find: 'NodeState.RUNNING if ray_state == "ALIVE" else'
  put: 'NodeState.RUNNING if ray_state else'
  harm: Half of the cluster gets no work, and everything looks well.
  caught_by: recovery / Supervisor Stops A Running Worker That Ray Has Marked Dead
  subtle: true
- name: a followed log begins with lines that were not asked for
  file: nodes/agent.py
  find: "log_tail = self.read_log(node, log_name, num_lines, filter_text)"
  put: "log_tail = self.read_log(node, log_name, num_lines)"
  harm: Who follows a log with a text to search for gets the last lines instead of those with it.
  caught_by: command-line / Logs Are Read From The Specified Worker
  subtle: true
- name: a rolling restart blames the wrong worker
  file: steps/rolling_restart.py
  find: "_RequiredWorkerDownError(f\"{node.name} is away\")"
  put: "_RequiredWorkerDownError(f\"{workers[-1].name} is away\")"
  harm: The workers that were left alone are called away, and the one that failed is named nowhere.
  caught_by: recovery / An Operator's Command Interrupts An Automatic Repair
  subtle: true
- name: the dry run of a first start compares no versions
  file: nodes/agent.py
  find: head_versions=versions
  put: head_versions={}
  harm: The dry run says that a worker with another Ray would start, and the start then refuses it.
  caught_by: field / Worker With A Different Python Version Is Refused
  subtle: true
- name: a rolling restart only says that it drains
  file: steps/rolling_restart.py
  find: "drain_and_stop, running_phase="
  put: "partial(self._worker_steps._nodes.stop, grace_seconds=self._context.config.load().cluster.stop_timeout), running_phase="
  harm: Running tasks are lost in a rolling restart, unless they may be retried.
  caught_by: scaling / Rolling Restart Lets A Busy Worker Finish Its Work
  subtle: true
