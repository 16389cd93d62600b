# Queries to nodes, and how their answers are combined.
- name: workers start one after another
  file: nodes/parallel.py
  find: "timed, limit or context.config.load().ssh.max_connections"
  put: "timed, 1"
  harm: A hundred nodes take a hundred times as long.
  caught_by: lifecycle / Cluster Starts From Nothing
  subtle: true
- name: one node's error is the last word
  file: nodes/parallel.py
  find: "            return NodeResult(node.name, False, doing, time.monotonic() - began, str(foreseen))"
  put: "            raise"
  harm: The result does not say what became of the other nodes.
  caught_by: lifecycle / One Unreachable Worker Holds Up No Other
- name: times are those of the clock
  file: nodes/parallel.py
  find: "        return NodeResult(node.name, True, done, time.monotonic() - began, details=details)"
  put: "        return NodeResult(node.name, True, done, time.monotonic(), details=details)"
  harm: Every node seems to have taken days.
  caught_by: lifecycle / Cluster Starts From Nothing
  subtle: true
- name: a drain is left out
  file: nodes/worker_steps.py
  find: "        if status.ray_state == \"ALIVE\" and not isinstance(view, SageError) and view[\"raylet\"]:"
  put: "        if status.ray_state == \"DRAINED\" and not isinstance(view, SageError) and view[\"raylet\"]:"
  harm: Work on a worker that is removed is lost.
  caught_by: scaling / A Busy Worker Ends Its Work Before It Leaves
- name: the worker's versions are not compared
  file: nodes/worker_steps.py
  find: "                    head_versions=view.get(\"versions\"),"
  put: "                    head_versions=None,"
  harm: A worker with another Ray fails late, and with a message that is no help.
  caught_by: scaling / Another Ray Is Refused Before Anything Starts
- name: a worker without power can be removed while Ray counts on it
  file: nodes/worker_steps.py
  find: "isinstance(probe, SageError) and status.ray_state == \"ALIVE\":"
  put: "isinstance(probe, SageError) and not configured:"
  harm: A worker that is only cut off runs on, unknown to everybody.
  caught_by: scaling / A Worker Without Power Is Removed When Ray Has Given It Up
  subtle: true
- name: who was never there can leave
  file: nodes/worker_steps.py
  find: "        if not configured and not status.processes:"
  put: "        if not configured and status.processes is None:"
  harm: A misspelt name in a removal seems to have worked.
  caught_by: scaling / One That Is Not There Cannot Leave
- name: a hung node runs
  file: nodes/status.py
  find: "    if probe[\"health\"] == \"hung\":"
  put: "    if probe[\"health\"] == \"hangs\":"
  harm: A node that does nothing any more is shown as running.
  caught_by: status / Each Failure Has A State Of Its Own
- name: a head without a GCS is whole
  file: nodes/status.py
  find: " or (role == \"head\" and not probe[\"gcs_running\"])"
  put: ""
  harm: A cluster without a head is shown as running.
  caught_by: status / Each Failure Has A State Of Its Own
- name: a cut-off node is merely unreachable
  file: nodes/status.py
  find: "state=NodeState.CUT_OFF if row else NodeState.UNREACHABLE"
  put: "state=NodeState.UNREACHABLE"
  harm: An operator replaces a node that still works, and has it twice.
  caught_by: status / Each Failure Has A State Of Its Own
  subtle: true
- name: a node is running whatever Ray says
  file: nodes/status.py
  find: "    return NodeState.RUNNING if ray_state == \"ALIVE\" else NodeState.UNREGISTERED"
  put: "    return NodeState.RUNNING"
  harm: A worker that never joined is shown as running.
  caught_by: status / Each Failure Has A State Of Its Own
- name: foreign nodes are not reported
  file: nodes/status.py
  find: "if row[\"state\"] == \"ALIVE\" and row[\"node_id\"] not in ids:"
  put: "if row[\"state\"] == \"ALIVE\" and row[\"node_id\"] in ids:"
  harm: Somebody else's machine takes part in the cluster, unseen.
  caught_by: command-line / A Foreign Worker Is Named And Drained
  subtle: true
- name: the port of the head is the usual one
  file: nodes/spec.py
  find: "        \"head_port\": head.head_port,"
  put: "        \"head_port\": 6379,"
  harm: Two clusters on one head machine meet, whatever the configuration says.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: the port of the dashboard is the usual one
  file: nodes/spec.py
  find: "        \"dashboard_port\": head.dashboard_port,"
  put: "        \"dashboard_port\": 8265,"
  harm: The dashboard is not where the configuration says.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: the port of Ray's client is the usual one
  file: nodes/spec.py
  find: "        \"ray_client_server_port\": head.ray_client_server_port,"
  put: "        \"ray_client_server_port\": None,"
  harm: Notebooks do not find the cluster where the configuration says.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: arguments of one's own are lost
  file: nodes/spec.py
  find: "        \"ray_args\": list(settings.ray_args),"
  put: "        \"ray_args\": [],"
  harm: Ray runs without its configured settings.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: the conda environment is forgotten
  file: nodes/spec.py
  find: "        \"conda_env\": settings.conda_env or \"\","
  put: "        \"conda_env\": \"\","
  harm: Workers run with whatever Python is there.
  caught_by: lifecycle / Conda Environment Is Activated Where Configured
- name: logs are not kept
  file: nodes/spec.py
  find: "        \"log_dir\": f\"{settings.log_dir}/{name}\","
  put: "        \"log_dir\": \"\","
  harm: After a stop its reason cannot be found out.
  caught_by: lifecycle / Stop Leaves Nothing Behind
  subtle: true
- name: the workers use the settings of the head
  file: nodes/spec.py
  find: "place, config.worker_settings(worker), directory)"
  put: "place, config.head, directory)"
  harm: Large workers give Ray only what the small head has.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: resources of one's own are not passed on to Ray
  file: nodes/spec.py
  find: "\"resources\": dict(settings.resources),"
  put: "\"resources\": {},"
  harm: Tasks that request the configured fast_disk wait for ever.
  caught_by: command-line / What Is Configured Reaches Ray
- name: the dry run of a stop forgets the head
  file: nodes/plan.py
  find: "nodes = [*worker_nodes(config), head_node(config)]"
  put: "nodes = worker_nodes(config)"
  harm: The user is not told that the head, and with it every job, would be ended.
  caught_by: command-line / Operations Touch What They Name
- name: a rolling restart begins with the workers that run, not with those that are away
  file: nodes/rolling_restart.py
  find: "key=lambda one: one.name in alive"
  put: "key=lambda one: one.name not in alive"
  harm: With one worker down, the rolling restart refuses all others and does not bring back the one that is away.
  caught_by: command-line / Operations Touch What They Name
  subtle: true
- name: a drained worker gets the time of a stop for its work, not that of a drain
  file: nodes/worker_steps.py
  find: "drained = self._nodes.await_raylet_end(node, timeout)"
  put: "drained = self._nodes.await_raylet_end(node, config.cluster.stop_timeout)"
  harm: Tasks that had been promised minutes to end are killed after seconds.
  caught_by: scaling / A Busy Worker Ends Its Work Before It Leaves
  subtle: true
- name: a worker that the head does not reach is reported, but keeps running
  file: nodes/worker_steps.py
  find: "        self.stop([node for node in cut_off if not started[node.name][\"already_running\"]], force=True)\n"
  put: ""
  harm: Ray gives it work, which hangs for ever.
  caught_by: field / A Firewall That Lets Only Ssh In Is Named
  subtle: true
- name: the deadline of a stop leaves out the time that Ray is given to end
  file: nodes/agent.py
  find: "spec, grace + 2 * node.spec[\"answer_timeout\"])"
  put: "spec, 2 * node.spec[\"answer_timeout\"])"
  harm: A node with much to write ends well, but the stop is reported as failed, and its rest is not cleared away.
  caught_by: status / A Slow Stop Ends At Its Own Timeout
  subtle: true
- name: a file in the user's home can replace a module of Python in every command on a node
  file: nodes/program.py
  find: "-I -S -c"
  put: "-S -c"
  harm: A script of the user that is named json.py or select.py in the home makes the node unusable.
  caught_by: field / Login Scripts Do No Harm
  subtle: true
- name: cluster.start_concurrency is ignored
  file: nodes/parallel.py
  find: "limit or context.config.load().ssh.max_connections"
  put: "context.config.load().ssh.max_connections"
  harm: On a busy machine or a slow file server all workers start at once, and some give up, as before the key was set.
  caught_by: scaling / Three Join At Once
  subtle: true
- name: a started worker has all other nodes reported to Ray as ended
  file: nodes/worker_steps.py
  find: "if row[\"node_name\"] == node.name and row[\"state\"] == \"ALIVE\""
  put: "if row[\"state\"] == \"ALIVE\""
  harm: Each start of a worker ends the head's raylet and all other workers, with their work.
  caught_by: field / Two Workers May Share A Machine
- name: a worker's bind_host is not passed on to its node
  file: nodes/spec.py
  find: "        \"bind_host\": settings.bind_host or \"\","
  put: "        \"bind_host\": \"\","
  harm: On machines with two networks Ray's traffic takes the slow one, whatever the configuration says.
  caught_by: command-line / What Is Configured Reaches Ray
- name: the status does not say what the nodes offer
  file: nodes/status.py
  find: "        resources=row.get(\"resources\", {}) if row else {},"
  put: "        resources={},"
  harm: The column OFFERS is empty, and scripts that count CPUs by `status --json` find none.
  caught_by: command-line / Questions Are Answered
- name: a rolling restart takes a worker down while another one is away
  file: nodes/rolling_restart.py
  find: "if name != node.name and name not in by_name]"
  put: "if name == node.name and name not in by_name]"
  harm: With one of two workers dead, the restart takes the other one too, and all jobs stand still.
  caught_by: command-line / A Foreign Worker Is Named And Drained
  subtle: true
- name: a start that Ray gave up is not tried again
  file: nodes/parallel.py
  find: "        if deadline.passed():\n"
  put: "        if not deadline.passed():\n"
  harm: On a busy machine a start fails now and then, and each time somebody has to type it again.
  caught_by: scaling / A Stale Session Keeps Nobody Out
  subtle: true
- name: a node that Ray has given up counts as cut off for ever
  file: nodes/status.py
  find: " for row in reversed(rows) if row[\"state\"] == \"ALIVE\"}"
  put: " for row in reversed(rows)}"
  harm: "The status says that Ray still counts on a worker that it took off its list long ago."
  caught_by: lifecycle / One Unreachable Worker Holds Up No Other
- name: a configured worker whose raylet was killed is called a stranger
  file: nodes/status.py
  find: "if row[\"node_name\"] not in addresses:"
  put: "if row[\"node_name\"]:"
  harm: "For the seconds until Ray notices, the status advises to add a worker that is configured, and reconcile drains it."
  caught_by: status / Further Failures Are Distinguished
  subtle: true
- name: of several workers a wrong one is called cut off
  file: nodes/worker_steps.py
  find: blocked.get(result.details["node_id"])
  put: next(iter(blocked.values()), "")
  harm: One worker behind a firewall, and the start calls all of them failed.
  caught_by: field / A Firewall That Is Closed Later Ends No Work
- name: a dry run makes the cluster's token
  file: nodes/agent.py
  find: (read(Path(node.auth_token_path)) or NONE_YET) if node.auth_token_path else ""
  put: _auth_token(node)
  harm: '`start --dry-run`, which changes nothing, writes a secret, and the cluster that runs without it is then refused.'
  caught_by: field / Another User's Ray Is Left Alone
- name: a log is no longer followed when Ray begins a new file
  file: nodes/agent.py
  find: '"-F"'
  put: '"-f"'
  harm: '`logs --follow` falls silent for good after 100 MB, and seems to say that all is quiet.'
  caught_by: command-line / A Log Is Followed As It Grows
  subtle: true
- name: a worker that runs is ended when the head does not reach it for a moment
  file: nodes/worker_steps.py
  find: '[node for node in cut_off if not started[node.name]["already_running"]]'
  put: cut_off
  harm: Somebody types `start` during a disturbance of the network, and the jobs of workers that ran for days are gone.
  caught_by: field / A Firewall That Is Closed Later Ends No Work
  subtle: true
- name: a worker is removed although Ray does not say whether it counts on it
  file: nodes/worker_steps.py
  find: view.get("ray_problem")
  put: '""'
  harm: While the head is too busy to answer, a worker that is cut off leaves the configuration, and works on unseen.
  caught_by: command-line / Nothing Is Taken Away While The Head Does Not Answer
  subtle: true
- name: the answer of a head's start is waited for no longer than Ray itself
  file: nodes/agent.py
  find: "seconds = timeout + 3 * node.spec[\"answer_timeout\"]"
  put: "seconds = timeout"
  harm: When Ray hangs the user reads that a command took too long, not what Ray said; and what it left runs on.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: the dry run of a restart spares the workers
  file: nodes/plan.py
  find: "            fence=restart,\n            head_address"
  put: "            head_address"
  harm: "The plan says that nothing would be done to the workers; the restart then ends all jobs there."
  caught_by: command-line / A Plan Names Every Step
  subtle: true
- name: before a restart the versions of the workers are not compared
  file: nodes/plan.py
  find: "            head_versions=view.get(\"versions\"),\n"
  put: ""
  harm: A worker that was upgraded too early is stopped, and cannot join again.
  caught_by: upgrade / A Worker That Was Upgraded Too Early Is Not Stopped
  subtle: true
- name: in a dry run workers join the head by its name
  file: nodes/plan.py
  find: "            head_address=str(first.details[\"address\"]),\n"
  put: ""
  harm: "With `head.host: localhost` the plan has workers that join themselves."
  caught_by: command-line / Ray Gets The Address And The Directory Of A Node
  subtle: true
- name: work that takes longer than an answer makes its worker's removal fail
  file: nodes/agent.py
  find: "ray_view.await_raylet_end, spec, timeout + node.spec[\"answer_timeout\"])"
  put: "ray_view.await_raylet_end, spec, node.spec[\"answer_timeout\"])"
  harm: "The worker is drained, so it gets no more work, but stays in the cluster and in the file."
  caught_by: scaling / A Busy Worker Ends Its Work Before It Leaves
  subtle: true
- name: drained work has half a minute, whatever is configured
  file: nodes/worker_steps.py
  find: "        timeout = config.cluster.drain_timeout\n        self._nodes.drain(head_node(config)"
  put: "        timeout = 30.0\n        self._nodes.drain(head_node(config)"
  harm: Work that was given an hour to end is killed, and an idle daemon on a worker holds up every removal.
  caught_by: scaling / Work Without An End Keeps No Worker
  subtle: true
- name: workers have twenty seconds to stop, whatever is configured
  file: nodes/worker_steps.py
  find: "grace = 0.0 if force else self._context.config.load().cluster.stop_timeout"
  put: "grace = 0.0 if force else 20.0"
  harm: Ray is killed while it still writes its state, though cluster.stop_timeout allows a minute.
  caught_by: status / A Slow Stop Ends At Its Own Timeout
  subtle: true
- name: workers are told the head's name, not its address
  file: nodes/agent.py
  find: "head_raylet[\"address\"] if head_raylet else node.spec[\"head_host\"]"
  put: "node.spec[\"head_host\"]"
  harm: "With `head.host: localhost` every worker looks for the head on its own machine."
  caught_by: field / The Head's Own Name May Lead To Itself
  subtle: true
- name: the logs of all nodes go to one directory
  file: nodes/spec.py
  find: "        \"log_dir\": f\"{settings.log_dir}/{name}\","
  put: "        \"log_dir\": settings.log_dir,"
  harm: With a home that the nodes share each deletes the others' logs, and shows theirs as its own.
  caught_by: lifecycle / Stop Leaves Nothing Behind
  subtle: true
- name: cluster.version_check cannot be turned off
  file: nodes/worker_steps.py
  find: "self.running_head(versions=config.cluster.version_check)"
  put: "self.running_head(versions=True)"
  harm: Who knows that two builds of Ray work together cannot use them.
  caught_by: scaling / Whether Another Ray May Join Can Be Left To Ray
  subtle: true
- name: sage_home is ignored
  file: nodes/spec.py
  find: "settings.sage_home or SAGE_HOME"
  put: "SAGE_HOME"
  harm: Releases fill the small home directories that sage_home was to spare.
  caught_by: deployment / A Second Deployment Sends Nothing
  subtle: true
- name: Ray may take as long to start as a node to answer
  file: nodes/parallel.py
  find: "context.config.load().cluster.start_timeout"
  put: "context.config.load().cluster.answer_timeout"
  harm: Slow nodes never start, though cluster.start_timeout gives them ten minutes.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: the dry run of an addition does not say that the project is deployed
  file: nodes/plan.py
  find: "first = [f\"deploy {project}\"] if project else []"
  put: "first: list[str] = []"
  harm: A plan leaves out what takes longest.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
- name: the system's Python runs the managers' programs, though that of Ray is configured
  file: nodes/spec.py
  find: "return [*pythons, \"python3\"]"
  put: "return [\"python3\", *pythons]"
  harm: On a machine whose own Python is too old nothing works.
  caught_by: field / Login Scripts Do No Harm
  subtle: true
- name: env is not given to Ray
  file: nodes/spec.py
  find: "\"env\": dict(settings.env)"
  put: "\"env\": {}"
  harm: Ray runs without the proxies, paths and limits that the configuration gives it.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
- name: labels are not given to Ray
  file: nodes/spec.py
  find: "\"labels\": dict(settings.labels)"
  put: "\"labels\": {}"
  harm: Tasks that choose their nodes by labels wait for ever.
  caught_by: command-line / What Is Configured Reaches Ray
- name: the dry run of a removal does not say that the worker is drained
  file: nodes/plan.py
  find: "steps = [\"drain it\"] if head_address else []"
  put: "steps: list[str] = []"
  harm: Who looks first fears for the work that runs there.
  caught_by: command-line / A Plan Names Every Step
- name: the dry run of a reconciliation does not name the workers that would be drained
  file: nodes/plan.py
  find: "return (*self.start(), *(NodeResult(n.name, True, \"checked\", details={\"steps\": [\"drain it\"]}) for n in unknown))"
  put: "return self.start()"
  harm: Machines leave the cluster without a warning.
  caught_by: command-line / A Foreign Worker Is Named And Drained
- name: a failed start of Ray counts as any other error of a node
  file: nodes/answers.py
  find: "if answer[\"kind\"] == RayStartFailedError.__name__:"
  put: "if answer[\"kind\"] == RayStartError.__name__:"
  harm: On a busy machine, where Ray gives up now and then, nodes are not started a second time.
  caught_by: scaling / A Stale Session Keeps Nobody Out
- name: a new worker may take the name of another one
  file: config/schema.py
  find: "worker]) | self.names_by_place"
  put: "worker])"
  harm: The other one is called otherwise from then on, and is neither found nor repaired.
  caught_by: configuration / No Worker Is Taken For Another
- name: a worker that Ray gave up is running
  file: nodes/status.py
  find: 'NodeState.RUNNING if ray_state == "ALIVE" else'
  put: 'NodeState.RUNNING if ray_state else'
  harm: Half of the cluster gets no work, and everything looks well.
  caught_by: recovery / A Worker That Ray Gave Up Does Not Run On
  subtle: true
- name: a worker is removed in the middle of its work when the head is silent
  file: nodes/worker_steps.py
  find: "if problem and status.node_id:"
  put: "if problem and not status.node_id:"
  harm: The tasks of hours are lost, though a removal lets work end.
  caught_by: command-line / Nothing Is Taken Away While The Head Does Not Answer
- name: what is written as a log begins to be followed is lost
  file: nodes/agent.py
  find: "\"-c\", f\"+{last['size'] + 1}\""
  put: '"-n", "0"'
  harm: The one line that says why Ray ended is missing in `logs --follow`.
  caught_by: command-line / A Log Is Followed As It Grows
  subtle: true
- name: a followed log begins with lines that were not asked for
  file: nodes/agent.py
  find: "last = self.read_log(node, log, lines, containing)"
  put: "last = self.read_log(node, log, lines)"
  harm: Who follows a log with a text to search for gets the last lines instead of those with it.
  caught_by: command-line / The Log Of A Worker Is Its Own
  subtle: true
- name: a rolling restart blames the wrong worker
  file: nodes/rolling_restart.py
  find: "left_alone(node.name, f\"{held_up} is away\")"
  put: "left_alone(node.name, f\"{node.name} is away\")"
  harm: The workers that were left alone are called away, and the one that failed is named nowhere.
  caught_by: recovery / A Person Goes Before A Repair
  subtle: true
- name: the object store gets the size of the memory
  file: nodes/spec.py
  find: "\"object_store_memory\": settings.object_store_memory,"
  put: "\"object_store_memory\": settings.memory,"
  harm: The configured size of the object store is ignored, or it takes as much as all tasks may have.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: the dry run of a first start compares no versions
  file: nodes/plan.py
  find: "head_versions=first.details[\"versions\"],"
  put: "head_versions={},"
  harm: The dry run says that a worker with another Ray would start, and the start then refuses it.
  caught_by: field / A Worker With Another Python Is Refused
  subtle: true
- name: a rolling restart only says that it drains
  file: nodes/rolling_restart.py
  find: "stop = partial(self._steps.drain_and_stop, head_address=address, node_id=row[\"node_id\"])"
  put: "stop = partial(self._steps._nodes.stop, grace=self._context.config.load().cluster.stop_timeout)"
  harm: Running tasks are lost in a rolling restart, unless they may be retried.
  caught_by: scaling / A Rolling Restart Lets A Busy Worker End Its Work
  subtle: true
