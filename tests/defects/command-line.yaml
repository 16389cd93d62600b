# What a person types, and what programs read.
- name: a failed operation ends with status 0
  file: cli/call.py
  find: "    sys.exit(0 if result.success else 1)"
  put: "    sys.exit(0 if result else 1)"
  harm: Scripts go on with a cluster that is not there.
  caught_by: command-line / Commands Report That The Cluster Is Stopped
- name: a misspelt key is written
  file: cli/config.py
  find: "    if not force and not is_known_key(key) and is_probable_typo(key):"
  put: "    if force and not is_known_key(key) and is_probable_typo(key):"
  harm: The setting has no effect, without a warning.
  caught_by: command-line / Failing Commands Explain The Error
  subtle: true
- name: the status of an ill cluster is 0
  file: cli/status.py
  find: "0 if cluster_status.healthy and"
  put: "0 if cluster_status.head_running and"
  harm: Monitoring by exit status does not notice that workers are missing.
  caught_by: command-line / Status Reports A Missing Worker
  subtle: true
- name: seconds may be no number
  file: cli/call.py
  find: "        if not math.isfinite(seconds) or seconds < 0:"
  put: "        if seconds < 0:"
  harm: A misspelt waiting time waits for ever.
  caught_by: command-line / Invalid Arguments Cause A Usage Error
  subtle: true
- name: a dry run of a stop stops the cluster
  file: cli/main.py
  find: "manager.stop_cluster(force=force, wait=call.wait, dry_run=dry_run)"
  put: "manager.stop_cluster(force=force, wait=call.wait)"
  harm: Who only wants to see what would be stopped loses the cluster and its jobs, without being asked.
  caught_by: command-line / Operations Affect Only The Specified Nodes
- name: a line of a log that arrives in two pieces is torn
  file: cli/logs.py
  find: "(self._partial_line + text).split(\"\\n\")"
  put: "text.split(\"\\n\")"
  harm: Who follows a log sees halves of lines, and --grep misses an error whose word was cut.
  caught_by: command-line / Log Follow Mode Prints New Lines
  subtle: true
- name: an interrupted operation says that no node was touched
  file: cli/progress.py
  find: "            self._phase_and_time_by_node[node] = (phase, elapsed)\n            if self._live_display:\n"
  put: "            if self._live_display:\n                self._phase_and_time_by_node[node] = (phase, elapsed)\n"
  harm: "A start from a script is interrupted by Ctrl-C or CI: 'no node was touched', while Ray starts on them and runs on."
  caught_by: command-line / Interrupted Operation Reports Its Progress
  subtle: true
- name: reconcile --dry-run drains
  file: cli/main.py
  find: dry_run=dry_run, from_file
  put: from_file
  harm: Who only wants to see which workers would leave loses them, without being asked.
  caught_by: command-line / The Reconcile Command Drains A Node That Is Not In The Configuration
- name: status --watch shows its first answer again and again
  file: cli/status.py
  find: "    while True:\n        cluster_status = fetch_status()\n"
  put: "    cluster_status = fetch_status()\n    while True:\n"
  harm: An operator watches a healthy cluster that died an hour ago.
  caught_by: command-line / Worker Restart Is Refused While The Head Is Stopped
  subtle: true
- name: scale asks before it adds, and not before it removes
  file: cli/main.py
  find: "yes or action == \"add\" or dry_run"
  put: "yes or action == \"remove\" or dry_run"
  harm: A worker and its jobs are gone by one wrong line of the shell's history.
  caught_by: configuration / Disruptive Commands Ask For Confirmation
  subtle: true
- name: sage-cluster ssh ignores a node's own key
  file: cli/login.py
  find: target.key_path or settings.key_path
  put: settings.key_path
  harm: '`sage-cluster ssh gpu1` is refused though `start` reaches the node.'
  caught_by: connection / SSH Subcommand Uses The Configured User, Key And Timeout
- name: an interrupted command ends with status 0
  file: cli/call.py
  find: "        sys.exit(INTERRUPTED_EXIT_STATUS)\n"
  put: '        return

    '
  harm: A script whose start was interrupted goes on to use the cluster.
  caught_by: command-line / Interrupted Operation Reports Its Progress
  subtle: true
- name: a plan shows only the first step of a node
  file: cli/console.py
  find: '", then ".join(node.details["steps"]) or "nothing"'
  put: next(iter(node.details["steps"]), "nothing")
  harm: '`restart --dry-run` says that processes end, and not that Ray starts again.'
  caught_by: command-line / Dry Run Lists Every Step
  subtle: true
- name: worker stop --force asks politely first
  file: cli/nodes.py
  find: "manager.workers.stop_workers(force, names=names or None,"
  put: "manager.workers.stop_workers(names=names or None,"
  harm: A worker whose processes hang takes 20 seconds, though force was asked for.
  caught_by: command-line / Worker Restart Is Refused While The Head Is Stopped
  subtle: true
- name: "--wait before the command is forgotten"
  file: cli/call.py
  find: "    if seconds is not None:\n        context.obj = replace(context.obj, wait=seconds)"
  put: "    context.obj = replace(context.obj, wait=seconds or 0.0)"
  harm: A script that waits for another operation is refused at once.
  caught_by: scaling / Scaling During Another Operation Requires The Wait Option
  subtle: true
- name: sage-cluster ssh goes to port 22
  file: cli/login.py
  find: "\"Port\": \"\" if target.port == DEFAULT_SSH_PORT else str(target.port)"
  put: "\"Port\": \"\""
  harm: A person ends up on another machine than the managers, or on none.
  caught_by: connection / Custom SSH Port Is Used For Key Setup And Login
