# The cluster as a whole, the head and the workers: what operators call.
- name: the status calls every node running
  file: nodes/status.py
  find: "        state=_determine_state(node.role, probe, ray_state),"
  put: "        state=NodeState.RUNNING,"
  harm: A cluster that was stopped, or never came up, is shown as healthy.
  caught_by: lifecycle / Stop Leaves Nothing Behind
- name: a stop leaves the workers
  file: steps/worker_steps.py
  find: "lambda node: self._nodes.stop(node, grace_seconds=grace_seconds),"
  put: "lambda node: {},"
  harm: Ray goes on on every worker after a stop that says it worked.
  caught_by: lifecycle / Stop Leaves Nothing Behind
- name: a restart starts without stopping
  file: cluster_manager.py
  find: "            stop_results = stop_for_restart(self._context)"
  put: "            stop_results = [self.head.status() and OperationResult(\"stop\")]"
  harm: A restart changes nothing, and says that it did.
  caught_by: lifecycle / Restart Creates A New Ray Session With The Same Nodes
- name: a removal adds
  file: cluster_manager.py
  find: '"remove": self.workers.remove_worker'
  put: '"remove": self.workers.add_worker'
  harm: Workers never leave.
  caught_by: scaling / Worker Joins And Leaves While A Job Runs
- name: the address of the GCS has the port of SSH
  file: cluster_manager.py
  find: "or config.head.host, config.head.head_port)"
  put: "or config.head.host, config.head.ssh_port)"
  harm: Who copies the address from the information of the cluster connects to sshd.
  caught_by: command-line / The Info Command Shows The Configured Head Port
  subtle: true
- name: a stopped head stays wanted
  file: steps/stop.py
  find: "context.membership.mark_unwanted([context.config.load().head.host])"
  put: pass
  harm: The supervisor starts the head that a person has just stopped.
  caught_by: lifecycle / The Head Starts And Stops Alone
  subtle: true
- name: a worker that did not join is configured
  file: worker_manager.py
  find: "if result.success:\n                        self._add_to_config("
  put: "if result:\n                        self._add_to_config("
  harm: Every later start fails for a worker that never was there.
  caught_by: scaling / Worker Is Not Added If It Cannot Join
- name: a worker whose removal failed is given up
  file: worker_manager.py
  find: "if failed_names := previously_supervised_names & {"
  put: "if failed_names := set() & {"
  harm: The worker runs on, and is not repaired any more.
  caught_by: scaling / Powered-Off Worker Can Be Removed Once Ray Marks It Dead
  subtle: true
- name: a stopped worker stays wanted
  file: steps/stop.py
  find: "    context.membership.mark_unwanted(node.name for node in nodes)\n    warn_of_losses(context, [node.name for node in nodes])\n    return WorkerSteps(context).stop(nodes, force)"
  put: "    return WorkerSteps(context).stop(nodes, force)"
  harm: The supervisor starts what a person has just stopped.
  caught_by: recovery / A Worker That An Operator Stopped Is Not Restarted
- name: every remote command works
  file: worker_manager.py
  find: "        return result.returncode == 0"
  put: "        return result.returncode is not None"
  harm: Scripts go on after a command that failed.
  caught_by: connection / Remote Command Reports Success Or Failure
- name: one node that succeeds is enough
  file: model.py
  find: "return not self.error and all(node.success for node in self.nodes)"
  put: "return not self.error and any(node.success for node in self.nodes)"
  harm: A start that half failed ends with status 0.
  caught_by: lifecycle / One Unreachable Worker Holds Up No Other
- name: a cluster is healthy when one node is
  file: model.py
  find: "return all(node.state is NodeState.RUNNING for node in self.nodes)"
  put: "return any(node.state is NodeState.RUNNING for node in self.nodes)"
  harm: Monitoring by exit status does not notice that workers are missing.
  caught_by: command-line / Status Reports A Missing Worker
  subtle: true
- name: an operation that fails as a whole, on no single node, is called done
  file: model.py
  find: "return not self.error and all(node.success for node in self.nodes)"
  put: "return all(node.success for node in self.nodes)"
  harm: A restart that stopped nothing, as the head does not answer, or a start without supervisor, ends with 'done' and exit status 0.
  caught_by: command-line / Commands Report That The Cluster Is Stopped
- name: a text is taken for True where an option is a switch
  file: options.py
  find: "if not isinstance(value, bool):"
  put: "if not isinstance(value, bool | str):"
  harm: stop_cluster(force='false') kills all processes at once, restart_cluster(dry_run='no') does nothing and succeeds.
  caught_by: configuration / Python API Refuses Invalid Option Values
  subtle: true
- name: a remote command ends after a minute, whatever time it was given
  file: worker_manager.py
  find: "[\"sh\", \"-c\", command], timeout)"
  put: "[\"sh\", \"-c\", command], 60.0)"
  harm: A long command that the user gave an hour is killed half-way, and a hung one is not ended after the five seconds asked for.
  caught_by: connection / Remote Command Reports Success Or Failure
- name: a token that the group can read is accepted
  file: state/auth_token.py
  find: "GROUP_OR_WORLD_ACCESS_MASK = stat.S_IRWXG | stat.S_IRWXO"
  put: "GROUP_OR_WORLD_ACCESS_MASK = stat.S_IRWXO"
  harm: Everyone in the group can run code on the nodes, and nobody is warned.
  caught_by: command-line / Token File With Insecure Permissions Is Refused
  subtle: true
- name: a restart stops all workers though the head does not answer
  file: cluster_manager.py
  find: "environment_rollout.check_restart()"
  put: "pass"
  harm: The head cannot be restarted, and every job has lost its workers.
  caught_by: command-line / No Worker Is Removed While The Head Is Unreachable
- name: a restart of workers starts those too that it did not stop
  file: worker_manager.py
  find: "get_nodes_without_failure(), False, StartKind"
  put: "nodes, False, StartKind"
  harm: A worker that was left alone, since it would not start again, is reported as restarted.
  caught_by: upgrade / Worker With A Newer Ray Than The Head Is Not Restarted
  subtle: true
- name: only workers that started are repaired
  file: worker_manager.py
  find: "        self._membership.mark_wanted(node.name for node in nodes)\n        return results"
  put: "        self._membership.mark_wanted(result.name for result in results if result.success)\n        return results"
  harm: A worker that was without power during the start stays out of the cluster when it is back.
  caught_by: recovery / Start Command Reports A Worker That Loses Power
  subtle: true
- name: a worker that was out of reach when it was stopped is started again
  file: steps/stop.py
  find: "    context.membership.mark_unwanted(node.name for node in nodes)\n    warn_of_losses(context, [node.name for node in nodes])\n    return WorkerSteps(context).stop(nodes, force)"
  put: "    results = WorkerSteps(context).stop(nodes, force)\n    context.membership.mark_unwanted(result.name for result in results if result.success)\n    return results"
  harm: A machine that an operator took out of service runs Ray again as soon as its cable is back.
  caught_by: scaling / Unreachable Worker Does Not Block Others From Joining
  subtle: true
- name: the address of the GCS is the head as the controller calls it
  file: cluster_manager.py
  find: "status.head.address or config.head.host, config.head.head_port"
  put: "config.head.host, config.head.head_port"
  harm: "With `head.host: localhost` the information of the cluster gives other machines the address localhost:6379."
  caught_by: command-line / The Info Command Shows The Configured Head Port
  subtle: true
- name: no name means every worker
  file: worker_manager.py
  find: "        if names is None:\n"
  put: "        if not names:\n"
  harm: "A program that picks the idle workers, finds none and calls stop_workers(names=[]) stops all."
  caught_by: configuration / Operation On An Empty Worker List Does Nothing
  subtle: true
- name: an added worker is not watched
  file: worker_manager.py
  find: "in existing_worker_names)\n                        self._membership.mark_wanted([node.name])\n"
  put: "in existing_worker_names)\n"
  harm: When it dies it stays dead, unlike all workers that were there before.
  caught_by: scaling / Worker Joins And Leaves While A Job Runs
  subtle: true
- name: a worker whose removal failed is watched from then on
  file: worker_manager.py
  find: "if failed_names := previously_supervised_names & {"
  put: "if failed_names := {"
  harm: The supervisor starts a worker that an operator had stopped, and failed to remove.
  caught_by: scaling / Removing An Unknown Worker Is Refused
  subtle: true
- name: a remote command does not log in as the node's own user
  file: worker_manager.py
  find: "if (candidate.host, candidate.port) == (host, port))"
  put: "if False)"
  harm: Where a node has a user or a key of its own, every remote command there answers no.
  caught_by: connection / SSH Subcommand Uses The Configured User, Key And Timeout
  subtle: true
- name: a head that is localhost does not look for the address that leads to its workers
  file: steps/head.py
  find: "peer_hosts=select_peer_hosts(config)"
  put: peer_hosts=[]
  harm: Started on the head itself, without a way to the internet, the cluster has an address that no worker reaches.
  caught_by: field / Cluster Can Be Managed From The Head Node
  subtle: true
- name: a supervisor that hangs in a repair keeps the cluster from being stopped
  file: cluster_manager.py
  find: "run_and_wrap_result(\"end the supervisor\", self.supervision.end)"
  put: pass
  harm: Whoever wants to stop the cluster is told that it is busy, until that process is killed by hand.
  caught_by: recovery / Hung Supervisor Does Not Block A Stop
  subtle: true
- name: whichever worker is named, the log of the first is followed
  file: worker_manager.py
  find: "self._nodes.follow_log(self._select_workers([worker])[0], name"
  put: "self._nodes.follow_log(self._select_workers(None)[0], name"
  harm: The end of the log is that of the right worker, and what follows that of another one.
  caught_by: command-line / Logs Are Read From The Specified Worker
  subtle: true
- name: the head has twenty seconds to stop, whatever is configured
  file: steps/worker_steps.py
  find: 0.0 if force else self._context.config.load().cluster.stop_timeout
  put: 0.0 if force else 20.0
  harm: A short cluster.stop_timeout does not hold for the head, and a long one kills its work.
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: programs do not read whether the head runs
  file: model.py
  find: "            \"head_running\": self.head_running,\n"
  put: ""
  harm: A script that waits for the head fails at its first look.
  caught_by: command-line / JSON Output Has The Expected Values
- name: a supervisor that hangs is only asked to end
  file: supervisor_process.py
  find: "for signal_number in (signal.SIGTERM, signal.SIGKILL):"
  put: "for signal_number in (signal.SIGTERM,):"
  harm: A stop fails, and the supervisor begins again what was stopped when it wakes up.
  caught_by: recovery / Hung Supervisor Does Not Block A Stop
- name: the status has one warning at a time
  file: cluster_report.py
  find: yield from self._iter_supervisor_warnings()
  put: yield from () if operation_runner.interrupted() else self._iter_supervisor_warnings()
  harm: After a power cut of the controller nobody learns that no node is repaired any more.
  caught_by: recovery / Running The Start Command Again Completes An Interrupted Start
  subtle: true
- name: a dead dashboard keeps the workers out
  file: steps/head.py
  find: "result.success, is_newly_started"
  put: "result.success and not outcome.error, is_newly_started"
  harm: The head runs, and the work of the whole cluster waits for a page that nobody looks at.
  caught_by: status / Dead Dashboard Does Not Prevent Workers From Starting
- name: an added worker that does not join runs on
  file: worker_manager.py
  find: "if result.details.get(\"already_running\") is False}"
  put: "if result.success}"
  harm: Ray runs on a machine that is in no configuration, and no stop reaches it.
  caught_by: scaling / New Worker Is Stopped If The Head Cannot Confirm That It Joined
  subtle: true
- name: a worker that Ray calls alive is active
  file: model.py
  find: "if worker.state is NodeState.RUNNING]"
  put: "if worker.ray_state == \"ALIVE\"]"
  harm: A worker that is cut off or hangs is listed in active_workers, and a script gives it work.
  caught_by: status / Hung Raylet Does Not Block Starting Or Stopping
  subtle: true
