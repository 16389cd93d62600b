# What a person types, and what programs read.
- name: a failed operation ends with status 0
  file: cli/call.py
  find: "    sys.exit(0 if result.success else 1)"
  put: "    sys.exit(0 if result else 1)"
  harm: Scripts go on with a cluster that is not there.
  caught_by: command-line / A Cluster That Does Not Run Says So
- name: one worker that runs is enough
  file: cli/call.py
  find: "sys.exit(0 if all(node.state == \"running\" for node in nodes) else 1)"
  put: "sys.exit(0 if any(node.state == \"running\" for node in nodes) else 1)"
  harm: Scripts go on with workers that are not there.
  caught_by: command-line / Status Names A Missing Worker
- name: progress is mixed into JSON
  file: cli/call.py
  find: "Progress(Console(stderr=wants_json(), "
  put: "Progress(Console("
  harm: No program can read the result of an operation.
  caught_by: command-line / Operations Touch What They Name
- name: a misspelt key is written
  file: cli/config.py
  find: "    if not force and not is_known(key) and is_near_miss(key):"
  put: "    if force and not is_known(key) and is_near_miss(key):"
  harm: The setting has no effect, without a warning.
  caught_by: command-line / What Cannot Be Done Says Why
  subtle: true
- name: the status of an ill cluster is 0
  file: cli/status.py
  find: "0 if answer.healthy and"
  put: "0 if answer.head_running and"
  harm: Monitoring by exit status does not notice that workers are missing.
  caught_by: command-line / Status Names A Missing Worker
  subtle: true
- name: named workers are not passed on
  file: cli/nodes.py
  find: "manager.workers.stop_workers(force, names=names or None, wait=call.wait)"
  put: "manager.workers.stop_workers(force, wait=call.wait)"
  harm: Who stops one worker stops all.
  caught_by: command-line / Operations Touch What They Name
- name: one log is as good as another
  file: cli/logs.py
  find: "_Reader(node, log or USUAL[node.role], grep, width)"
  put: "_Reader(node, USUAL[node.role], grep, width)"
  harm: Another log than the requested one is shown.
  caught_by: command-line / What Cannot Be Done Says Why
  subtle: true
- name: seconds may be no number
  file: cli/call.py
  find: "        if not math.isfinite(seconds) or seconds < 0:"
  put: "        if seconds < 0:"
  harm: A misspelt waiting time waits for ever.
  caught_by: command-line / Wrong Use Is Refused
  subtle: true
- name: the journal ignores the requested length
  file: cli/main.py
  find: "    events = Journal(call.config.path).last(last)"
  put: "    events = Journal(call.config.path).last()"
  harm: A question for one event gets a page.
  caught_by: command-line / Programs Read The Answers
- name: a dry run of a stop stops the cluster
  file: cli/main.py
  find: "manager.stop_cluster(force=force, wait=call.wait, dry_run=dry_run)"
  put: "manager.stop_cluster(force=force, wait=call.wait)"
  harm: Who only wants to see what would be stopped loses the cluster and its jobs, without being asked.
  caught_by: command-line / Operations Touch What They Name
- name: worker restart --rolling restarts all workers at once
  file: cli/nodes.py
  find: "manager.workers.restart_workers(names=names or None, wait=call.wait, rolling=rolling)"
  put: "manager.workers.restart_workers(names=names or None, wait=call.wait)"
  harm: Jobs that should go on during a rolling restart lose all their workers at once; nothing was asked, as it was to be harmless.
  caught_by: command-line / Operations Touch What They Name
- name: a line of a log that arrives in two pieces is torn
  file: cli/logs.py
  find: "(self._rest + text).split(\"\\n\")"
  put: "text.split(\"\\n\")"
  harm: Who follows a log sees halves of lines, and --grep misses an error whose word was cut.
  caught_by: command-line / A Log Is Followed As It Grows
  subtle: true
- name: "'head' means the head only where it is called so"
  file: cli/call.py
  find: "        if name == \"head\":\n            return next(iter(nodes.values()))\n"
  put: ""
  harm: "`sage-cluster ssh head` and `logs head`, as in the help, fail with 'there is no node head' wherever the head has a name of its own."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: deploy --rollback of one node takes all nodes back
  file: cli/deploy.py
  find: "manager.deployment.rollback(names=names, wait=call.wait)"
  put: "manager.deployment.rollback(wait=call.wait)"
  harm: Who takes one node back to the release before takes back the whole cluster.
  caught_by: deployment / Rollback Brings The Release Before
- name: head logs --follow ends at once
  file: cli/former_names.py
  find: "lines=lines, follow=follow)"
  put: "lines=lines)"
  harm: A user of SAGE who follows the head's log gets its end once, and misses what comes.
  caught_by: command-line / A Log Is Followed As It Grows
- name: what to do next is left out of errors that have no place
  file: errors.py
  find: "if self.fix else text"
  put: "if self.where and self.fix else text"
  harm: "'there is no node worker-9' no longer lists the nodes, a wrong address no longer shows a right one."
  caught_by: command-line / What Cannot Be Done Says Why
  subtle: true
- name: of several nodes with the same problem only the last is named
  file: cli/console.py
  find: "affected.setdefault(node.problem.replace(node.name, \"{}\"), []).append(node.name)"
  put: "affected[node.problem.replace(node.name, \"{}\")] = [node.name]"
  harm: "Three workers are unreachable, the status explains one: the operator repairs one cable."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: sage-cluster ssh waits for milliseconds as if they were seconds
  file: cli/login.py
  find: "int(settings.connect_timeout)"
  put: "int(settings.connect_timeout * 1000)"
  harm: "`sage-cluster ssh` to a dead node hangs for two minutes instead of ten seconds."
  caught_by: connection / A Person Logs In As The Managers Do
  subtle: true
- name: only the passphrase of the head's key is asked for
  file: cli/passphrases.py
  find: "(head_node(config), *worker_nodes(config)):"
  put: "(head_node(config),):"
  harm: "Workers with a key of their own cannot be reached: their login fails, and the passphrase is never asked for."
  caught_by: configuration / A Person At A Terminal Is Asked First
  subtle: true
- name: config check says 'all it has' of a node that offers no CPU
  file: cli/resolved.py
  find: "if given.get(key) is not None)"
  put: "if given.get(key))"
  harm: "Who sets num_cpus: 0 to keep work off the head reads that the head offers everything."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: setup-ssh puts the key on port 22 of every machine
  file: cli/setup_ssh.py
  find: "*port, "
  put: ""
  harm: Where a worker's sshd listens on another port, the key goes to another sshd or nowhere; the worker still asks for a password.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
- name: wait ends with 0 though the time is over
  file: cli/status.py
  find: "sys.exit(0 if reached else 1)"
  put: "sys.exit(0 if seen else 1)"
  harm: "`sage-cluster wait worker-1 running && submit` submits to a worker that is not there."
  caught_by: configuration / Commands Do Right By Any File
- name: an interrupted operation says that no node was touched
  file: cli/progress.py
  find: "            self._phases[node] = (phase, at)\n            if self._live:\n"
  put: "            if self._live:\n                self._phases[node] = (phase, at)\n"
  harm: "A start from a script is interrupted by Ctrl-C or CI: 'no node was touched', while Ray starts on them and runs on."
  caught_by: command-line / An Interrupted Operation Says How Far It Came
  subtle: true
- name: config get calls a key unknown that has no value
  file: cli/config.py
  find: "    value = call.config.get(key, _MISSING)\n    if value is _MISSING:\n"
  put: "    value = call.config.get(key)\n    if value is None:\n"
  harm: "`config get worker.num_cpus` fails with 'not a known key, perhaps it is worker.num_cpus'; scripts stop there."
  caught_by: configuration / Commands Do Right By Any File
- name: who does not want to wait gets a traceback
  file: waiting.py
  find: "while not (seen := look()) and (left := deadline.left()):"
  put: "while (left := deadline.left()) and not (seen := look()):"
  harm: "`sage-cluster wait worker-1 running --within 0`, a plain question of a script, ends with a traceback."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: reconcile --dry-run drains
  file: cli/main.py
  find: "manager.reconcile_cluster(wait=call.wait, dry_run=dry_run)"
  put: "manager.reconcile_cluster(wait=call.wait)"
  harm: Who only wants to see which workers would leave loses them, without being asked.
  caught_by: command-line / A Foreign Worker Is Named And Drained
- name: status --watch shows its first answer again and again
  file: cli/status.py
  find: "    while True:\n        answer = look()\n"
  put: "    answer = look()\n    while True:\n"
  harm: An operator watches a healthy cluster that died an hour ago.
  caught_by: command-line / Workers That Could Not Start Again Are Not Restarted
  subtle: true
- name: scale asks before it adds, and not before it removes
  file: cli/main.py
  find: "yes or action == \"add\" or dry_run"
  put: "yes or action == \"remove\" or dry_run"
  harm: A worker and its jobs are gone by one wrong line of the shell's history.
  caught_by: configuration / A Person At A Terminal Is Asked First
  subtle: true
- name: in the table of a result every node has failed when one has
  file: cli/console.py
  find: "            outcome(success=node.success),\n            \"already running\""
  put: "            outcome(success=result.success),\n            \"already running\""
  harm: Of a hundred workers one did not start, and the table does not say which.
  caught_by: command-line / What Cannot Be Done Says Why
  subtle: true
- name: sage-cluster ssh ignores a node's own key
  file: cli/login.py
  find: target.key_path or settings.key_path
  put: settings.key_path
  harm: '`sage-cluster ssh gpu1` is refused though `start` reaches the node.'
  caught_by: connection / A Person Logs In As The Managers Do
- name: the logs of a worker are read on the head
  file: cli/logs.py
  find: manager.workers.log(self._node.name, self._log, lines, self._grep)
  put: manager.head.log(self._log, lines, self._grep)
  harm: Whoever looks for why a worker died reads the head's raylet.out, under the worker's name.
  caught_by: command-line / What Cannot Be Done Says Why
- name: config import does not pass --pool on
  file: cli/config.py
  find: "import_config(file, pool=pool, "
  put: "import_config(file, "
  harm: 'A file of several SkyPilot pools cannot be imported: the error asks for the option that was given.'
  caught_by: configuration / What Counts In A File Is Shown
- name: config edit does not check the file afterwards
  file: cli/config.py
  find: "    click.edit(filename=str(manager.path))\n    _check(manager)\n"
  put: '    click.edit(filename=str(manager.path))

    '
  harm: A typo is found by the next start.
  caught_by: configuration / What Counts In A File Is Shown
- name: deploy --project is not passed on
  file: cli/deploy.py
  find: names=names, project=project, dry_run
  put: names=names, dry_run
  harm: The project of the configuration is deployed instead of the one that was named.
  caught_by: deployment / A Damaged Archive Is Refused
- name: an interrupted command ends with status 0
  file: cli/call.py
  find: '        sys.exit(INTERRUPTED)

    '
  put: '        return

    '
  harm: A script whose start was interrupted goes on to use the cluster.
  caught_by: command-line / An Interrupted Operation Says How Far It Came
  subtle: true
- name: logs --grep looks only at the last lines of a worker's log
  file: cli/logs.py
  find: manager.workers.log(self._node.name, self._log, lines, self._grep)
  put: manager.workers.log(self._node.name, self._log, lines)
  harm: '`logs worker-1 --grep ERROR` shows nothing though the log has errors.'
  caught_by: command-line / Questions Are Answered
  subtle: true
- name: a plan shows only the first step of a node
  file: cli/console.py
  find: '", then ".join(node.details["steps"]) or "nothing"'
  put: next(iter(node.details["steps"]), "nothing")
  harm: '`restart --dry-run` says that processes end, and not that Ray starts again.'
  caught_by: command-line / A Plan Names Every Step
  subtle: true
- name: setup-ssh puts the key there for another user
  file: cli/setup_ssh.py
  find: "there = f\"{user}@{node.target.host}\" if user else node.target.host"
  put: "there = node.target.host"
  harm: The key is installed for one's own user, and the configured one still cannot log in.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
  subtle: true
- name: worker stop --force asks politely first
  file: cli/nodes.py
  find: "manager.workers.stop_workers(force, names=names or None, wait=call.wait)"
  put: "manager.workers.stop_workers(names=names or None, wait=call.wait)"
  harm: A worker whose processes hang takes 20 seconds, though force was asked for.
  caught_by: command-line / Workers That Could Not Start Again Are Not Restarted
  subtle: true
- name: --yes asks all the same
  file: cli/call.py
  find: "if not yes and sys.stdin.isatty():"
  put: "if sys.stdin.isatty():"
  harm: "`stop --yes`, left alone at a terminal over night, has stopped nothing in the morning."
  caught_by: configuration / A Person At A Terminal Is Asked First
- name: --quiet hides what failed
  file: cli/call.py
  find: "elif not (wants_quiet() and result.success):"
  put: "elif not wants_quiet():"
  harm: A job of cron fails and does not say why.
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: config set says that Ray has a new value at once
  file: cli/config.py
  find: "\"when Ray starts again\" if by_ray else \"from now on\""
  put: "\"from now on\""
  harm: Nobody restarts Ray, and the old value holds.
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: "--wait before the command is forgotten"
  file: cli/call.py
  find: "    if seconds is not None:\n        context.obj = replace(context.obj, wait=seconds)"
  put: "    context.obj = replace(context.obj, wait=seconds or 0.0)"
  harm: A script that waits for another operation is refused at once.
  caught_by: scaling / Scaling Waits For Nobody Unless It Is Told To
  subtle: true
- name: sage-cluster ssh goes to port 22
  file: cli/login.py
  find: "\"Port\": \"\" if target.port == SSH_PORT else str(target.port)"
  put: "\"Port\": \"\""
  harm: A person ends up on another machine than the managers, or on none.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
- name: config check shows one directory for all nodes
  file: cli/resolved.py
  find: "{key: (value, settings[key][1] if key in settings else \"default\") for key, value in own.items()}"
  put: "{key: (value, \"default\") for key, value in own.items() if key not in settings}"
  harm: Who looks for the files of a worker is sent to those of another one.
  caught_by: configuration / What Counts In A File Is Shown
- name: the status does not show what happened to a node
  file: cli/console.py
  find: "    if status.incidents:\n        print_incidents(status.incidents)\n"
  put: ""
  harm: Nobody learns that a node fails every night and is repaired each time.
  caught_by: recovery / A Crash Loop Ends In Quarantine And A Person Lifts It
- name: wait does not know the head by the name 'head'
  file: cli/status.py
  find: "    node = call.node(node).name\n"
  put: ""
  harm: A script that worked on one cluster fails on the next.
  caught_by: configuration / Commands Do Right By Any File
- name: setup-ssh installs the key of all nodes
  file: cli/setup_ssh.py
  find: "_install(call, nodes[name], keys[name])"
  put: "_install(call, nodes[name], Path(usual))"
  harm: A worker with a key of its own is given another one, and still refuses the login afterwards.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
  subtle: true
