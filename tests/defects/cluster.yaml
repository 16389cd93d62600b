# The cluster as a whole, the head and the workers: what operators call.
- name: the status calls every node running
  file: nodes/status.py
  find: "        state=_state(node.role, probe, ray_state),"
  put: "        state=NodeState.RUNNING,"
  harm: A cluster that was stopped, or never came up, is shown as healthy.
  caught_by: lifecycle / Stop Leaves Nothing Behind
- name: a stop leaves the workers
  file: nodes/worker_steps.py
  find: "lambda node: self._nodes.stop(node, grace=grace), doing=\"stopping\""
  put: "lambda node: {}, doing=\"stopping\""
  harm: Ray goes on on every worker after a stop that says it worked.
  caught_by: lifecycle / Stop Leaves Nothing Behind
- name: a restart starts without stopping
  file: cluster_manager.py
  find: "            stopped = self._stop(force=False)"
  put: "            stopped = [self.head.status() and OperationResult(\"stop\")]"
  harm: A restart changes nothing, and says that it did.
  caught_by: lifecycle / Restart Changes The Session And Keeps The Members
- name: the head stops before its workers
  file: cluster_manager.py
  find: "workers, head = self.workers.stop_workers(force), self.head.stop(force=force)"
  put: "head, workers = self.head.stop(force=force), self.workers.stop_workers(force)"
  harm: Workers lose their head while they still work, and wait for it until they are killed.
  caught_by: lifecycle / Stop Leaves Nothing Behind
  subtle: true
- name: a stop forgets the supervisor
  file: cluster_manager.py
  find: "        supervisor = self._end_supervisor()\n"
  put: "        supervisor = OperationResult(\"end the supervisor\")\n"
  harm: A useless process runs on for ever on the controller.
  caught_by: recovery / A New Controller Carries On With A Stop
  subtle: true
- name: a removal adds
  file: cluster_manager.py
  find: "\"remove\": self.workers.remove_worker}"
  put: "\"remove\": self.workers.add_worker}"
  harm: Workers never leave.
  caught_by: scaling / One Joins And Leaves While A Job Runs
- name: the address of the GCS has the port of SSH
  file: cluster_manager.py
  find: "or config.head.host, config.head.head_port)"
  put: "or config.head.host, config.head.ssh_port)"
  harm: Who copies the address from the information of the cluster connects to sshd.
  caught_by: command-line / The Information Has The Head's Own Port
  subtle: true
- name: a start leaves out the supervisor
  file: cluster_manager.py
  find: "supervisors.append(self.supervision.begin())"
  put: "pass"
  harm: A dead worker stays dead.
  caught_by: field / Login Scripts Do No Harm
- name: the head counts as unwanted
  file: head_manager.py
  find: "        self._context.membership.want([head.name])"
  put: "        pass"
  harm: A head that dies stays dead.
  caught_by: lifecycle / Cluster Starts From Nothing
- name: a stopped head stays wanted
  file: head_manager.py
  find: "        self._context.membership.unwant([head.name])"
  put: "        pass"
  harm: The supervisor starts the head that a person has just stopped.
  caught_by: lifecycle / The Head Starts And Stops Alone
  subtle: true
- name: a polite stop of the head kills
  file: head_manager.py
  find: "grace=0.0 if force else config.cluster.stop_timeout"
  put: "grace=config.cluster.stop_timeout if force else 0.0"
  harm: Ray can neither save its state nor announce its end.
  caught_by: lifecycle / The Head Starts And Stops Alone
  subtle: true
- name: operations on some workers reach all
  file: worker_manager.py
  find: "        return [known[name] for name in names]"
  put: "        return nodes"
  harm: Who restarts one worker loses the work of all.
  caught_by: command-line / Operations Touch What They Name
- name: a removed worker stays in the configuration
  file: worker_manager.py
  find: "                    self._config.remove_worker_ssh_host(node.target.host, node.target.port, name=node.name)"
  put: "                    pass"
  harm: The next start brings the removed worker back.
  caught_by: scaling / One Joins And Leaves While A Job Runs
- name: a removed worker is looked for at port 22
  file: worker_manager.py
  find: "self._config.remove_worker_ssh_host(node.target.host, node.target.port, name=node.name)"
  put: "self._config.remove_worker_ssh_host(node.target.host)"
  harm: Where sshd listens elsewhere, a removed worker stays configured and comes back.
  caught_by: field / Two Workers May Share A Machine
  subtle: true
- name: a worker that did not join is configured
  file: worker_manager.py
  find: "if result.success:\n                        self._config.add_worker_ssh_host("
  put: "if result:\n                        self._config.add_worker_ssh_host("
  harm: Every later start fails for a worker that never was there.
  caught_by: scaling / One That Cannot Join Stays Out
- name: a worker whose removal failed is given up
  file: worker_manager.py
  find: "                elif node.name in wanted:"
  put: "                elif not wanted:"
  harm: The worker runs on, and is not repaired any more.
  caught_by: scaling / A Worker Without Power Is Removed When Ray Has Given It Up
  subtle: true
- name: a stopped worker stays wanted
  file: worker_manager.py
  find: "        self._membership.unwant(node.name for node in nodes)\n        return self._steps.stop(nodes, force)"
  put: "        return self._steps.stop(nodes, force)"
  harm: The supervisor starts what a person has just stopped.
  caught_by: recovery / What A Person Stopped Stays Stopped
- name: a started worker is not wanted
  file: worker_manager.py
  find: "        self._membership.want(node.name for node in nodes)\n        return results"
  put: "        return results"
  harm: A worker that dies stays dead.
  caught_by: lifecycle / Cluster Starts From Nothing
- name: every remote command works
  file: worker_manager.py
  find: "        return done.returncode == 0"
  put: "        return done.returncode is not None"
  harm: Scripts go on after a command that failed.
  caught_by: connection / Remote Command Answers Yes Or No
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
  caught_by: command-line / Status Names A Missing Worker
  subtle: true
- name: workers that Ray does not know are active
  file: model.py
  find: "for worker in self.workers if worker.state is NodeState.RUNNING]"
  put: "for worker in self.workers if worker.state is not NodeState.STOPPED]"
  harm: Jobs are planned for nodes that Ray cannot use.
  caught_by: lifecycle / One Unreachable Worker Holds Up No Other
- name: an operation that fails as a whole, on no single node, is called done
  file: model.py
  find: "return not self.error and all(node.success for node in self.nodes)"
  put: "return all(node.success for node in self.nodes)"
  harm: A restart that stopped nothing, as the head does not answer, or a start without supervisor, ends with 'done' and exit status 0.
  caught_by: command-line / A Cluster That Does Not Run Says So
- name: a text is taken for True where an option is a switch
  file: options.py
  find: "if not isinstance(value, bool):"
  put: "if not isinstance(value, bool | str):"
  harm: stop_cluster(force='false') kills all processes at once, restart_cluster(dry_run='no') does nothing and succeeds.
  caught_by: configuration / Wrong Options Are Refused
  subtle: true
- name: the logs command ignores which text the lines have to contain, on the head
  file: head_manager.py
  find: "head_node(self._config.load()), name, lines, containing)[\"text\"]"
  put: "head_node(self._config.load()), name, lines)[\"text\"]"
  harm: Who looks for one job's lines in the head's log gets the last lines of all.
  caught_by: command-line / Questions Are Answered
- name: a remote command ends after a minute, whatever time it was given
  file: worker_manager.py
  find: "[\"sh\", \"-c\", command], timeout=timeout)"
  put: "[\"sh\", \"-c\", command], timeout=60.0)"
  harm: A long command that the user gave an hour is killed half-way, and a hung one is not ended after the five seconds asked for.
  caught_by: connection / Remote Command Answers Yes Or No
- name: reconcile starts what is missing, but drains nothing
  file: cluster_manager.py
  find: "return [*started, self.workers.drain_unknown()] if _on_any(started[0]) else started"
  put: "return started"
  harm: A worker taken out of the file goes on working for the cluster, and the command says done.
  caught_by: command-line / A Foreign Worker Is Named And Drained
- name: stop --force gives the head its whole time to end
  file: head_manager.py
  find: "grace=0.0 if force else config.cluster.stop_timeout"
  put: "grace=config.cluster.stop_timeout"
  harm: Who forces the end of a hung head waits for it as long as without --force.
  caught_by: command-line / Workers That Could Not Start Again Are Not Restarted
- name: a worker whose deployment failed is missing in the result of an addition of several
  file: cluster_manager.py
  find: "return [*deployed.failed, self.workers.add_worker(\",\".join(ready))]"
  put: "return [self.workers.add_worker(\",\".join(ready))]"
  harm: Three workers were to be added, two came, and the command says done.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: a restart of the head that fails in the middle leaves a head that nobody repairs
  file: head_manager.py
  find: "self._end(force=False)  #"
  put: "self._stop(force=False)  #"
  harm: The head stays down until somebody notices, though the supervisor runs.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
  subtle: true
- name: a worker that is added by a name of its own is configured without it
  file: worker_manager.py
  find: "self._config.add_worker_ssh_host(worker.host, worker.port, name=node.name, user=worker.user)"
  put: "self._config.add_worker_ssh_host(worker.host, worker.port, user=worker.user)"
  harm: A second worker on a machine starts and is called added, but is not in the file; no later command knows it.
  caught_by: field / Two Workers May Share A Machine
  subtle: true
- name: a token that the group can read is accepted
  file: state/auth_token.py
  find: "OTHERS_READ = stat.S_IRWXG | stat.S_IRWXO"
  put: "OTHERS_READ = stat.S_IRWXO"
  harm: Everyone in the group can run code on the nodes, and nobody is warned.
  caught_by: command-line / A Token That Others Can Read Is Refused
  subtle: true
- name: a restart stops all workers though the head does not answer
  file: cluster_manager.py
  find: "            self.head.check_restart()"
  put: "            pass"
  harm: The head cannot be restarted, and every job has lost its workers.
  caught_by: command-line / Nothing Is Taken Away While The Head Does Not Answer
- name: a restart of the head leaves the head as it is
  file: head_manager.py
  find: "            self._end(force=False)  # it stays wanted: where it does not start again, the supervisor goes on\n"
  put: ""
  harm: Changed settings of the head have no effect, and the command says done.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
- name: a start of some nodes begins no supervisor
  file: cluster_manager.py
  find: "if not _on_any(result)"
  put: "if _on_any(result)"
  harm: After `head start` and `worker start` nobody repairs anything.
  caught_by: recovery / The Cluster Outlives Its Supervisor
- name: a worker cannot be removed by its name
  file: worker_manager.py
  find: "known.get(part.strip(), part.strip())"
  put: "part.strip()"
  harm: Of two workers on a machine none can be taken out of the cluster.
  caught_by: field / Two Workers May Share A Machine
- name: stop --force kills at once on the head alone
  file: cluster_manager.py
  find: "self.workers.stop_workers(force)"
  put: "self.workers.stop_workers()"
  harm: Who forces the end of a hung cluster waits for its workers as long as without --force.
  caught_by: command-line / Workers That Could Not Start Again Are Not Restarted
- name: one worker that does not start keeps reconcile from draining
  file: cluster_manager.py
  find: "if _on_any(started[0]) else started"
  put: "if all(part.success for part in started) else started"
  harm: With one machine in repair, a worker that was taken out of the file works on for the cluster for weeks.
  caught_by: command-line / A Foreign Worker Is Named And Drained
  subtle: true
- name: operations on the head alone do not wait for others
  file: head_manager.py
  find: "operations.run(operation, operate, wait=wait)"
  put: "operations.run(operation, operate)"
  harm: "`head restart --wait 600` fails at once with 'the cluster is busy'."
  caught_by: configuration / Every Operation Waits When It Is Told To
  subtle: true
- name: a worker that is named twice is worked on twice at once
  file: worker_manager.py
  find: "names = tuple(dict.fromkeys(names))"
  put: "names = tuple(names)"
  harm: "`worker start $(cat list)` fails on a node that the list has twice: two programs end each other there."
  caught_by: command-line / Operations Touch What They Name
  subtle: true
- name: a restart of workers starts those too that it did not stop
  file: worker_manager.py
  find: "self._start(ready(), False)"
  put: "self._start(nodes, False)"
  harm: A worker that was left alone, since it would not start again, is reported as restarted.
  caught_by: upgrade / A Worker That Was Upgraded Too Early Is Not Stopped
  subtle: true
- name: only workers that started are repaired
  file: worker_manager.py
  find: "        self._membership.want(node.name for node in nodes)\n        return results"
  put: "        self._membership.want(result.name for result in results if result.success)\n        return results"
  harm: A worker that was without power during the start stays out of the cluster when it is back.
  caught_by: recovery / A Worker Without Power During The Start Is Named
  subtle: true
- name: a worker that was out of reach when it was stopped is started again
  file: worker_manager.py
  find: "        self._membership.unwant(node.name for node in nodes)\n        return self._steps.stop(nodes, force)"
  put: "        results = self._steps.stop(nodes, force)\n        self._membership.unwant(result.name for result in results if result.success)\n        return results"
  harm: A machine that an operator took out of service runs Ray again as soon as its cable is back.
  caught_by: scaling / One That Cannot Join Holds Up No Other
  subtle: true
- name: a worker that is added by another user is configured without that user
  file: worker_manager.py
  find: "name=node.name, user=worker.user)"
  put: "name=node.name)"
  harm: "`scale add admin@node7` works, and every later command fails on node7, as it logs in as somebody else."
  caught_by: field / Two Workers May Share A Machine
  subtle: true
- name: of several workers on one machine none leaves the configuration
  file: worker_manager.py
  find: "remove_worker_ssh_host(node.target.host, node.target.port, name=node.name)"
  put: "remove_worker_ssh_host(node.target.host, node.target.port)"
  harm: The removal stops the worker, then ends with an error, and the next start brings it back.
  caught_by: field / Two Workers May Share A Machine
  subtle: true
- name: the address of the GCS is the head as the controller calls it
  file: cluster_manager.py
  find: "status.head.address or config.head.host, config.head.head_port"
  put: "config.head.host, config.head.head_port"
  harm: "With `head.host: localhost` the information of the cluster gives other machines the address localhost:6379."
  caught_by: command-line / The Information Has The Head's Own Port
  subtle: true
- name: an addition does not wait where a project is deployed first
  file: cluster_manager.py
  find: "return self.operations.run(f\"add worker {address}\", work, wait=wait)"
  put: "return self.operations.run(f\"add worker {address}\", work)"
  harm: "`scale add --wait 600` fails at once with 'the cluster is busy', but only for who has a deploy.project."
  caught_by: configuration / Every Operation Waits When It Is Told To
  subtle: true
- name: who adds a worker does not bring a killed supervisor back
  file: cluster_manager.py
  find: "return self.supervised(result) if self.supervision.died() else result"
  put: "return result"
  harm: The new worker is watched by nobody, and neither is any other.
  caught_by: recovery / The Supervisor's Own Trouble Is No Node's
  subtle: true
- name: a supervisor begins only where every node started
  file: cluster_manager.py
  find: "if not _on_any(result):"
  put: "if not result.success:"
  harm: With one machine in repair nobody watches those that run.
  caught_by: recovery / The Supervisor's Own Trouble Is No Node's
  subtle: true
- name: a restart starts nothing when one worker could not be stopped
  file: cluster_manager.py
  find: "return self._start() if stopped[-1].success else"
  put: "return self._start() if all(part.success for part in stopped) else"
  harm: One machine that is switched off, and the whole cluster stays down after a restart.
  caught_by: command-line / A Foreign Worker Is Named And Drained
  subtle: true
- name: no name means every worker
  file: worker_manager.py
  find: "        if names is None:\n"
  put: "        if not names:\n"
  harm: "A program that picks the idle workers, finds none and calls stop_workers(names=[]) stops all."
  caught_by: configuration / A Selection Of No Worker Is Not All Of Them
  subtle: true
- name: an added worker is not watched
  file: worker_manager.py
  find: "user=worker.user)\n                        self._membership.want([node.name])\n"
  put: "user=worker.user)\n"
  harm: When it dies it stays dead, unlike all workers that were there before.
  caught_by: scaling / One Joins And Leaves While A Job Runs
  subtle: true
- name: a worker whose removal failed is watched from then on
  file: worker_manager.py
  find: "                elif node.name in wanted:"
  put: "                else:"
  harm: The supervisor starts a worker that an operator had stopped, and failed to remove.
  caught_by: scaling / One That Is Not There Cannot Leave
  subtle: true
- name: a worker that was taken out of the file blocks every rolling restart
  file: worker_manager.py
  find: "run(nodes, wanted & set(self.list_workers()))"
  put: "run(nodes, wanted)"
  harm: "'not restarted, because old-node is away', for ever, and no command knows old-node any more."
  caught_by: command-line / A Foreign Worker Is Named And Drained
  subtle: true
- name: a remote command runs at port 22, whatever port is given
  file: worker_manager.py
  find: "(host, port)), Target(host, port))"
  put: "(host, port)), Target(host))"
  harm: Of two machines behind one address the wrong one is rebooted.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
  subtle: true
- name: a remote command does not log in as the node's own user
  file: worker_manager.py
  find: "next((one for one in targets if (one.host, one.port) == (host, port)), Target(host, port))"
  put: "Target(host, port)"
  harm: Where a node has a user or a key of its own, every remote command there answers no.
  caught_by: connection / A Person Logs In As The Managers Do
  subtle: true
- name: a worker that is named twice cannot be removed
  file: worker_manager.py
  find: "\",\".join(dict.fromkeys(known.get(part.strip(), part.strip()) for part in address.split(\",\")))"
  put: "\",\".join([known.get(part.strip(), part.strip()) for part in address.split(\",\")])"
  harm: "`scale remove $(cat list)` fails as a whole when the list has a line twice."
  caught_by: command-line / Operations Touch What They Name
- name: two new workers at two ports of one host have one name
  file: worker_manager.py
  find: "worker_node(config, worker, beside=added)"
  put: "worker_node(config, worker)"
  harm: "They share a directory, and each ends the other's Ray."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: Ray's programs look for the token in the directory of a session
  file: on_node/authentication.py
  find: "{\"variables\": ray_environ(spec[\"temp_dir\"])}"
  put: "{\"variables\": token_environ(spec[\"temp_dir\"] + \"/session_latest\")}"
  harm: On a cluster with a token no job can be submitted.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
- name: the length of the head's log is always a hundred lines
  file: head_manager.py
  find: "head_node(self._config.load()), name, lines, containing)[\"text\"]"
  put: "head_node(self._config.load()), name, 100, containing)[\"text\"]"
  harm: "`logs head --lines 5000` does not go back to where the trouble began."
  caught_by: command-line / A Log Is Followed As It Grows
  subtle: true
- name: a head that is localhost does not look for the address that leads to its workers
  file: head_manager.py
  find: "keep_workers, peers_of(config), on_stage)"
  put: "keep_workers, [], on_stage)"
  harm: "Started on the head itself, without a way to the internet, the cluster has an address that no worker reaches."
  caught_by: field / The Controller May Be The Head Itself
  subtle: true
- name: a supervisor that hangs in a repair keeps the cluster from being stopped
  file: cluster_manager.py
  find: "            _tried(\"end the supervisor\", self.supervision.end)\n        return self._operate(\"stop cluster\""
  put: "            pass\n        return self._operate(\"stop cluster\""
  harm: Whoever wants to stop the cluster is told that it is busy, until that process is killed by hand.
  caught_by: recovery / A Supervisor That Hangs In A Repair Keeps Nobody From Stopping
  subtle: true
- name: a head that cannot read its tables is started with them again and again
  file: head_manager.py
  find: "self._start_ray(head, fence, False, peers)"
  put: "self._start_ray(head, fence, recover, peers)"
  harm: With recovery.keep_workers a crash that damages the tables is the end of the cluster.
  caught_by: recovery / Workers Outlive A Crash Of The Head Where It Is Asked For
  subtle: true
- name: the log of every worker is that of the first
  file: worker_manager.py
  find: "self._nodes.read_log(self._chosen([worker])[0], name"
  put: "self._nodes.read_log(self._chosen(None)[0], name"
  harm: Who looks for the error of one worker reads the log of another one.
  caught_by: command-line / The Log Of A Worker Is Its Own
- name: whichever worker is named, the log of the first is followed
  file: worker_manager.py
  find: "self._nodes.follow_log(self._chosen([worker])[0], name"
  put: "self._nodes.follow_log(self._chosen(None)[0], name"
  harm: The end of the log is that of the right worker, and what follows that of another one.
  caught_by: command-line / The Log Of A Worker Is Its Own
  subtle: true
- name: the head has twenty seconds to stop, whatever is configured
  file: head_manager.py
  find: "grace=0.0 if force else config.cluster.stop_timeout"
  put: "grace=0.0 if force else 20.0"
  harm: A short cluster.stop_timeout does not hold for the head, and a long one kills its work.
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: info does not name the session
  file: cluster_manager.py
  find: "\"session\": status.head.session,"
  put: "\"session\": status.head.node_id,"
  harm: Who looks for the files of the session does not find them.
  caught_by: command-line / Questions Are Answered
- name: programs do not read whether the head runs
  file: model.py
  find: "            \"head_running\": self.head_running,\n"
  put: ""
  harm: A script that waits for the head fails at its first look.
  caught_by: command-line / Programs Read The Answers
- name: a supervisor that hangs is only asked to end
  file: supervision/process.py
  find: "for number in (signal.SIGTERM, signal.SIGKILL):"
  put: "for number in (signal.SIGTERM,):"
  harm: A stop fails, and the supervisor begins again what was stopped when it wakes up.
  caught_by: recovery / A Supervisor That Hangs In A Repair Keeps Nobody From Stopping
- name: a rolling restart that gives up makes workers wanted again which somebody stopped
  file: worker_manager.py
  find: " for result in results if result.phase != WAITING)"
  put: " for result in results)"
  harm: A worker that was taken out for repair starts by itself, while somebody works on the machine.
  caught_by: recovery / A Person Goes Before A Repair
  subtle: true
- name: the status has one warning at a time
  file: cluster_report.py
  find: "        yield from self._about_supervisor()\n"
  put: "        yield from () if interrupted else self._about_supervisor()\n"
  harm: After a power cut of the controller nobody learns that no node is repaired any more.
  caught_by: recovery / A New Controller Carries On With A Start
  subtle: true
- name: a dead dashboard keeps the workers out
  file: overlapped_start.py
  find: "return any(node.success for node in self._head.result().nodes)"
  put: "return self._head.result().success"
  harm: The head runs, and the work of the whole cluster waits for a page that nobody looks at.
  caught_by: status / A Dead Dashboard Keeps No Worker Out
- name: a restart whose head does not start gives all workers up
  file: cluster_manager.py
  find: "            self._context.membership.want(wanted)"
  put: "            self._context.membership.want(())"
  harm: The head is started an hour later, and no worker comes back with it.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
  subtle: true
- name: a command goes to another node of the same host
  file: worker_manager.py
  find: "(one.host, one.port) == (host, port)"
  put: "one.host == host"
  harm: Where several nodes share a host, a shell command meant for the second one runs on the first.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
  subtle: true
- name: a worker joins though its project could not be deployed
  file: cluster_manager.py
  find: "self.workers.add_worker(\",\".join(ready))"
  put: "self.workers.add_worker(address)"
  harm: Of several added workers the one without the project joins too, and jobs fail there.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: a rolling restart does not wait for another operation
  file: cluster_manager.py
  find: "self.workers.restart_workers(wait=wait, rolling=True)"
  put: "self.workers.restart_workers(rolling=True)"
  harm: With --wait, a rolling restart is refused at once while another operation runs.
  caught_by: configuration / Every Operation Waits When It Is Told To
  subtle: true
- name: after a reconcile nobody wants the head
  file: worker_manager.py
  find: "configured = {head_node(self._config.load()).name, *self.list_workers()}"
  put: "configured = set(self.list_workers())"
  harm: A head that dies after a reconcile is not brought back by the supervisor.
  caught_by: command-line / Operations Touch What They Name
  subtle: true
- name: an added worker that does not join runs on
  file: worker_manager.py
  find: "if result.details.get(\"already_running\") is False}"
  put: "if result.success}"
  harm: Ray runs on a machine that is in no configuration, and no stop reaches it.
  caught_by: scaling / One That Nobody Sees Join Does Not Run On
  subtle: true
- name: a worker that Ray calls alive is active
  file: model.py
  find: "if worker.state is NodeState.RUNNING]"
  put: "if worker.ray_state == \"ALIVE\"]"
  harm: A worker that is cut off or hangs is listed in active_workers, and a script gives it work.
  caught_by: status / What Hangs Is Started Anew Or Ends
  subtle: true
