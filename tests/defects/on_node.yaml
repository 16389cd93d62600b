# What runs on a node: start, stop, and what Ray says there.
- name: old sessions stay
  file: on_node/start.py
  find: "    cleared += remove_sessions(temp_dir, spec[\"log_dir\"], int(spec[\"keep_logs\"]))"
  put: ""
  harm: The disk fills with the sessions of every crash.
  caught_by: lifecycle / Cluster Starts After An Unclean Death
  subtle: true
- name: a taken port is not seen
  file: on_node/start.py
  find: "    preflight.check_ports(spec, found.environment)\n    address = preflight.address_here(spec)\n    command = _command(spec, found, address)\n    # One"
  put: "    address = preflight.address_here(spec)\n    command = _command(spec, found, address)\n    # One"
  harm: Ray fails late, and does not say which program has its port.
  caught_by: lifecycle / A Taken Head Port Is Named
- name: what runs is started again
  file: on_node/preflight.py
  find: "    return raylet if not spec[\"session\"] or raylet.session == spec[\"session\"] else None"
  put: "    return None"
  harm: A second start ends all work.
  caught_by: lifecycle / Starting Twice Changes Nothing
- name: nodes have no names in Ray
  file: on_node/start.py
  find: "    command += [f\"--node-name={spec['name']}\", \"--disable-usage-stats\"]"
  put: "    command += [\"--disable-usage-stats\"]"
  harm: Ray's dashboard shows addresses, and a cut-off node is not recognised.
  caught_by: lifecycle / Starting Twice Changes Nothing
- name: Ray's directory is open to every user
  file: on_node/start.py
  find: "    preflight.close_directory(temp_dir)\n"
  put: ""
  harm: Another user of the node can put a session of his own into the place of this one.
  caught_by: lifecycle / Cluster Starts From Nothing
  subtle: true
- name: Ray is not notified that a raylet ended
  file: on_node/start.py
  find: "        notice = executor.submit(report_ended, spec, ended)"
  put: "        notice = executor.submit(list[str])"
  harm: The actors of a node whose raylet died are started again after 17 s instead of 5.
  caught_by: recovery / The Cluster Outlives Its Supervisor
  subtle: true
- name: a head without a dashboard
  file: on_node/start.py
  find: "                \"--include-dashboard=true\","
  put: "                \"--include-dashboard=false\","
  harm: Jobs cannot be looked at.
  caught_by: lifecycle / Cluster Starts From Nothing
- name: a stop leaves its files
  file: on_node/stop.py
  find: "removed = [] if remaining else remove_sessions("
  put: "removed = [] if True else remove_sessions("
  harm: The disk fills, and the next start finds what is none of its own.
  caught_by: lifecycle / Stop Leaves Nothing Behind
- name: processes are killed without SIGTERM first
  file: on_node/stop.py
  find: "    deadline = time.monotonic() + float(spec[\"grace\"])"
  put: "    deadline = time.monotonic()"
  harm: Ray cannot save what it has, and the cluster hears of the end by a timeout.
  caught_by: lifecycle / Stop Leaves Nothing Behind
  subtle: true
- name: a drained worker is not waited for
  file: on_node/ray_view.py
  find: "    return {\"ended\": await_end(raylets, deadline)}"
  put: "    return {\"ended\": await_end([], deadline)}"
  harm: Work on a worker that is removed is lost.
  caught_by: scaling / A Busy Worker Ends Its Work Before It Leaves
- name: the owner of a port is a riddle
  file: on_node/ports.py
  find: "            return f\"process {process.pid} ({' '.join(argv)[:80]})\""
  put: "            return f\"another process ({' '.join(argv)[:80]})\""
  harm: The error does not say what to end.
  caught_by: command-line / A Dry Run Names A Taken Port
- name: a path of conda is not looked for
  file: on_node/conda.py
  find: "*(\"/opt/conda\", "
  put: "*("
  harm: Conda in its usual place is not found.
  caught_by: lifecycle / Conda Environment Is Activated Where Configured
- name: every Ray is as good as the head's
  file: on_node/versions.py
  find: "    if here != wanted:"
  put: "    if here.keys() != wanted.keys():"
  harm: A worker with another Ray fails late, and with a message that is no help.
  caught_by: scaling / Another Ray Is Refused Before Anything Starts
- name: the authentication token stays on the nodes after a stop
  file: on_node/stop.py
  find: "        remove_storage(temp_dir)\n        remove_token(temp_dir)\n"
  put: "        remove_storage(temp_dir)\n"
  harm: A secret is left behind on every machine that the cluster has left.
  caught_by: field / Another User's Ray Is Left Alone
- name: recovery.keep_workers has no effect
  file: on_node/start.py
  find: "{**found.keep, **as_environ(found.versions),"
  put: "{**as_environ(found.versions),"
  harm: When the head crashes, all workers and their actors are lost, although the user asked to keep them.
  caught_by: recovery / Workers Outlive A Crash Of The Head Where It Is Asked For
- name: of the saved logs the newest are deleted
  file: on_node/session_files.py
  find: "saved[: max(0, len(saved) - keep)]"
  put: "saved[keep:]"
  harm: From the sixth session on the logs of the one that just failed are gone, those of long ago are kept.
  caught_by: scaling / A Worker Whose Ray Died Is Removed
  subtle: true
- name: an amount of 0 is taken for none configured
  file: on_node/start.py
  find: "for option, amount in amounts.items() if amount is not None]"
  put: "for option, amount in amounts.items() if amount]"
  harm: A head with num_cpus 0, which is to have no work, gets tasks on all its CPUs.
  caught_by: command-line / What Is Configured Reaches Ray
  subtle: true
- name: the watch does not look for new processes while it knows any
  file: on_node/watch.py
  find: "if wanted <= {process.role for process in self._known.values()}:"
  put: "if self._known:"
  harm: A dashboard that was repaired is never seen again; it is restarted again and again, and its next end goes unnoticed.
  caught_by: recovery / The Cluster Forms Anew When Its Head Dies
  subtle: true
- name: whether the ports of workers are open is not checked
  file: on_node/ports.py
  find: "filter(None, (*raylet[\"ports\"], unused))"
  put: "raylet[\"ports\"]"
  harm: Behind a firewall that lets only Ray's fixed ports pass the worker joins, and its first task hangs.
  caught_by: field / A Firewall That Lets Only Ssh In Is Named
  subtle: true
- name: a process with a bracket in its name breaks every command on its node
  file: on_node/processes.py
  find: "text.rpartition(\")\")"
  put: "text.partition(\")\")"
  harm: Where systemd runs, "(sd-pam)" is such a process, so no node can be started or asked for its status.
  caught_by: lifecycle / Stop Ends Nothing But The Cluster
  subtle: true
- name: every user of a node can read the authentication token
  file: on_node/sessions.py
  find: "0o600"
  put: "0o644"
  harm: Whoever has a login on a node can run code on the whole cluster.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
# Only the whole suite catches it: two sessions have to have ended.
- name: of several ended sessions the log of the oldest is shown
  file: on_node/logs.py
  find: "directory = directories[-1]"
  put: "directory = directories[0]"
  harm: After the second failed start the user reads why the first one failed.
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: a taken port of the dashboard is not noticed before the start
  file: on_node/preflight.py
  find: "        if spec[\"dashboard\"]:\n            wanted[\"head.dashboard_port\"] = spec[\"dashboard_port\"]\n"
  put: ""
  harm: The start fails late, with Ray's own words, which do not say who holds the port.
  caught_by: command-line / A Dry Run Names A Taken Port
  subtle: true
- name: what setup_commands set is lost, except for the PATH
  file: on_node/environment.py
  find: "environ = {**environ, \"PATH\": f\"{ray.parent}:{path}\"}"
  put: "environ = {\"PATH\": f\"{ray.parent}:{path}\"}"
  harm: After `module load cuda` Ray starts without its libraries, and tasks on the GPU fail.
  caught_by: field / Login Scripts Do No Harm
  subtle: true
- name: a hung raylet counts as running when a node is started
  file: on_node/preflight.py
  find: "    roles = {p.role for p in running if p.state != \"T\"}"
  put: "    roles = {p.role for p in running}"
  harm: The status calls a node hung, `start` says 'already running', and nothing gets better.
  caught_by: status / What Hangs Is Started Anew Or Ends
- name: a hung process is not let go on when it is to end
  file: on_node/stop.py
  find: "        send(process, signal.SIGTERM, signal.SIGCONT)"
  put: "        send(process, signal.SIGTERM)"
  harm: A stop with a hung raylet takes twenty seconds more, and kills it without a word to the cluster.
  caught_by: status / What Hangs Is Started Anew Or Ends
  subtle: true
- name: the head's GCS is given the whole time of a stop to wait for workers
  file: on_node/stop.py
  find: "    _end(session_processes(temp_dir), min(deadline, time.monotonic() + GCS_SECONDS))"
  put: "    _end(session_processes(temp_dir), deadline)"
  harm: With workers that run on, each stop and restart of the head takes cluster.stop_timeout, with 600 s ten minutes.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
  subtle: true
- name: what a failed `ray start` left runs on
  file: on_node/start.py
  find: ".strip()\n    causes, tails = _causes(temp_dir), _log_tails(temp_dir)\n    force_stop(temp_dir)\n"
  put: ".strip()\n    causes, tails = _causes(temp_dir), _log_tails(temp_dir)\n"
  harm: The second try takes half a Ray for a whole one, and says 'already running'.
  caught_by: scaling / A Stale Session Keeps Nobody Out
  subtle: true
- name: without a dashboard Ray calls no node ALIVE
  file: on_node/gcs_nodes.py
  find: '"DEAD" if node.integer(STATE) else "ALIVE"'
  put: '"DEAD"'
  harm: With head.dashboard false no cluster starts, and while a dashboard is repaired all nodes count as dead.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
  subtle: true
- name: a full disk is not noticed before the start
  file: on_node/preflight.py
  find: "    if free < FREE_BYTES:"
  put: "    if free < 0:"
  harm: Ray fails late, in words that do not say which disk is full.
  caught_by: scaling / One That Cannot Join Stays Out
  subtle: true
- name: a stop ends the Ray of another cluster of the same user
  file: on_node/stop.py
  find: "    _refuse_other_cluster(before, spec)\n"
  put: ""
  harm: Two teams share a machine and its user, and who stops one cluster ends the other team's work there.
  caught_by: field / Another Cluster In The Same Directory Is Left Alone
  subtle: true
- name: a start ends the Ray of another cluster of the same user
  file: on_node/preflight.py
  find: "    _refuse_other_cluster(spec, running)\n"
  put: ""
  harm: Whoever starts a cluster takes a shared machine away from the other one, with its work.
  caught_by: field / Another Cluster In The Same Directory Is Left Alone
  subtle: true
- name: the status calls a head whose GCS hangs well
  file: on_node/probe.py
  find: "\"hung\" if gcs and gcs.state == \"T\" else raylet_health(temp_dir, raylet)"
  put: "raylet_health(temp_dir, raylet)"
  harm: "The operator looks at the workers, which are called unregistered, and not at the head."
  caught_by: status / Further Failures Are Distinguished
- name: a dashboard that was brought back is not seen
  file: on_node/watch.py
  find: "wanted |= {\"gcs\", \"dashboard\"} if self._spec[\"dashboard\"] else {\"gcs\"}"
  put: "wanted |= {\"gcs\"}"
  harm: "After one crash of the dashboard the head is suspect for ever, though all is well."
  caught_by: failure / More Processes
  subtle: true
- name: the address of a stopped cluster stays on its nodes
  file: on_node/session_files.py
  find: (LATEST, "ray_current_cluster", "prom_metrics
  put: (LATEST, "prom_metrics
  harm: After a stop every `ray.init()` on the node tries the dead cluster and fails, where it would start a Ray of its own.
  caught_by: lifecycle / Stop Leaves Nothing Behind
- name: a head that is named in another way is another cluster
  file: on_node/stop.py
  find: started_for in ("", spec["cluster"]) or _is_same(started_for, spec["cluster"])
  put: started_for in ("", spec["cluster"])
  harm: Once the head's address stands in the file for its name, the cluster that runs cannot be stopped.
  caught_by: command-line / The Head May Be Written In Another Way
- name: whether a worker reaches the head's raylet is not checked
  file: on_node/preflight.py
  find: '    problem = ports.blocked(spec["head_raylet"], _towards_head(spec)) if spec["head_raylet"] else ""

    '
  put: '    problem = ""

    '
  harm: Behind a firewall on the head the worker joins, and its first task that needs an object of the head hangs.
  caught_by: field / A Firewall That Lets Only Ssh In Is Named
- name: setup_commands are run by a shell that is no login shell
  file: on_node/login_shell.py
  find: "[\"bash\", \"-lc\", script"
  put: "[\"bash\", \"-c\", script"
  harm: '`module load`, for which the key was made, is an unknown command on most clusters of universities.'
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
- name: a `ray` that pip installed for one user is not found
  file: on_node/environment.py
  find: path=f"{path}:{Path(USERS_BIN).expanduser()}")
  put: path=path)
  harm: After `pip install --user ray` the start says that there is no Ray; only some systems have that place on the PATH.
  caught_by: command-line / What Is Configured Reaches Ray
- name: a taken port of Ray's clients is not noticed before the start
  file: on_node/preflight.py
  find: '            wanted["head.ray_client_server_port"] = client

    '
  put: '            wanted.pop("head.ray_client_server_port", None)

    '
  harm: The head starts without its server for clients, and nobody says which program has the port.
  caught_by: command-line / A Dry Run Names A Taken Port
- name: a directory of another user is taken for Ray's files
  file: on_node/preflight.py
  find: '    if foreign is not None:

    '
  put: '    if foreign == 0:

    '
  harm: Its owner can put a session of his own into the place of this one, and run code as this user.
  caught_by: command-line / What Would Not Start Is Said Before
- name: the dashboard is asked without the token
  file: on_node/ray_view.py
  find: '"/api/version", patience, kept_token(spec["temp_dir"])'
  put: '"/api/version", patience'
  harm: 'With a token no head starts: its dashboard "does not answer".'
  caught_by: field / Another User's Ray Is Left Alone
- name: free space is checked before the crashed session is cleared away
  file: on_node/start.py
  find: '    preflight.make_directory(temp_dir)

    '
  put: "    preflight.make_directory(temp_dir)\n    preflight.check_directory(temp_dir)\n"
  harm: A node whose disk its own crashed session filled never starts again without a person.
  caught_by: scaling / A Stale Session Keeps Nobody Out
  subtle: true
- name: the token stays on a node where Ray did not start
  file: on_node/start.py
  find: "    remove_token(temp_dir)\n    raise RayStartFailedError(f\"'ray start' {problem}"
  put: "    raise RayStartFailedError(f\"'ray start' {problem}"
  harm: The cluster's secret lies on machines that never were in it.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: what setup_commands set wins over env
  file: on_node/environment.py
  find: "if spec.get(\"expand_env\") else own"
  put: "if spec.get(\"expand_env\") else {**own, **found.environ}"
  harm: With setup_commands every variable of `env` that a login shell has too, such as LANG or OMP_NUM_THREADS, is ignored.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: of Ray's words on a failed start the first are shown, not the last
  file: on_node/start.py
  find: '[-LOG_LINES:])'
  put: '[:LOG_LINES])'
  harm: The error ends before the line that says why Ray gave up.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: the dry run of a restart finds the cluster's own ports taken
  file: on_node/start.py
  find: "    if not found.running:\n        preflight.check_ports(spec, found.environment)\n    address"
  put: "    preflight.check_ports(spec, found.environment)\n    address"
  harm: '`restart --dry-run` says that nothing would start again.'
  caught_by: command-line / Operations Touch What They Name
  subtle: true
- name: a log directory that cannot be made keeps Ray from ending
  file: on_node/session_files.py
  find: "        with suppress(OSError):\n            log_dir.mkdir"
  put: "        with suppress(FileExistsError):\n            log_dir.mkdir"
  harm: With a home that is full or away no node can be stopped or started.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
  subtle: true
- name: of a raylet's ports only the first is tried
  file: on_node/ports.py
  find: (*raylet["ports"], unused)
  put: (*raylet["ports"][:1], unused)
  harm: 'A firewall lets one of two ports pass: the worker joins, and objects never arrive.'
  caught_by: field / A Firewall That Lets Only Ssh In Is Named
  subtle: true
- name: a port counts as taken only when it is on the loopback
  file: on_node/ports.py
  find: probe.bind(("0.0.0.0", port))
  put: probe.bind(("127.0.0.1", port))
  harm: A program that listens on the node's own address has Ray's port, and the start fails late with Ray's words.
  caught_by: command-line / A Dry Run Names A Taken Port
  subtle: true
- name: a port that was just given back counts as taken
  file: on_node/ports.py
  find: '        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)

    '
  put: ''
  harm: For a minute after its end a head with workers does not start again, as old connections still have its port.
  caught_by: command-line / A Head That Does Not Start Again Is Not Given Up
  subtle: true
- name: programs of the system come before those beside Ray
  file: on_node/environment.py
  find: '"PATH": f"{ray.parent}:{path}"}'
  put: '"PATH": f"{path}:{ray.parent}"}'
  harm: Tasks that call `python` or a tool of the environment get the system's, without its packages.
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: Ray's Python is asked from within the user's home
  file: on_node/environment.py
  find: '        cwd="/",

    '
  put: ''
  harm: 'A file email.py or json.py in the home, and the version of Ray "cannot be determined": nothing starts.'
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: only the last of the setup_commands has to work
  file: on_node/login_shell.py
  find: ">&2 || { echo \"$command\" >&2; exit 1; }; done;"
  put: '>&2; done;'
  harm: '`module load` fails, the next command works, and Ray runs with whatever is there.'
  caught_by: command-line / What Would Not Start Is Said Before
  subtle: true
- name: a token that a crash left keeps Ray from starting
  file: on_node/authentication.py
  find: "    remove_token(temp_dir)\n    if token and"
  put: "    if token and os.path.lexists(f\"{temp_dir}/{FILE}\"):\n        raise TokenError(\"the token exists\")\n    if token and"
  harm: In a cluster with a token no node that crashed starts again, neither by the supervisor nor by a person.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
- name: a raylet with another token counts as running
  file: on_node/authentication.py
  find: ' is not bool(token) or token != kept_token(temp_dir):'
  put: ' is not bool(token):'
  harm: After the token was changed `start` says that all runs, and no new worker can join.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
- name: a log with a broken character cannot be read
  file: on_node/logs.py
  find: path.open(errors="replace")
  put: path.open()
  harm: Once a job has printed binary data, `logs` ends with a traceback for that file.
  caught_by: command-line / A Log Is Followed As It Grows
  subtle: true
- name: an argument of two words is read as one without a value
  file: on_node/ray_arguments.py
  find: 'return value if equals else "".join(arguments[index + 1 : index + 2])'
  put: return value
  harm: Ports given as `[--metrics-export-port, "8080"]` are not checked, and Ray fails late without naming who has them.
  caught_by: command-line / What Would Not Start Is Said Before
  subtle: true
- name: a text is looked for in the last lines of a log only
  file: on_node/logs.py
  find: "for line in file if wanted in line), maxlen=spec[\"lines\"])"
  put: "for line in deque(file, maxlen=spec[\"lines\"]) if wanted in line))"
  harm: "`logs --grep ERROR` finds nothing, so all seems well."
  caught_by: command-line / Questions Are Answered
  subtle: true
- name: the log of a session that has ended is shown while another one runs
  file: on_node/logs.py
  find: "running or waiting_logs(spec[\"temp_dir\"]) or saved"
  put: "saved or waiting_logs(spec[\"temp_dir\"]) or running"
  harm: After each restart one reads yesterday's log and wonders.
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: saved logs are deleted while there are few
  file: on_node/session_files.py
  find: "saved[: max(0, len(saved) - keep)]"
  put: "saved[: len(saved) - keep]"
  harm: After the third or fourth session the log that tells why the first one crashed is gone.
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: logs of a session that went on after a crash are put into those from before it
  file: on_node/session_files.py
  find: "place = _new_name(log_dir / logs.name.removeprefix(WAITING))"
  put: "place = log_dir / logs.name.removeprefix(WAITING)"
  harm: "`logs` shows what was written before the crash only."
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: the head's bind_host is ignored
  file: on_node/preflight.py
  find: "ports.resolve(spec[\"bind_host\"] or spec[\"head_host\"])"
  put: "ports.resolve(spec[\"head_host\"])"
  harm: A head with a fast and a slow network uses the slow one.
  caught_by: command-line / Ray Gets The Address And The Directory Of A Node
  subtle: true
- name: "{user} is a number for every user"
  file: on_node/main.py
  find: "return name if re.fullmatch(r\"[A-Za-z0-9_.-]{1,12}\", name) else str(uid)"
  put: "return str(uid)"
  harm: After an upgrade of the managers the Ray that runs is looked for in another directory, and a second one starts.
  caught_by: command-line / Ray Gets The Address And The Directory Of A Node
  subtle: true
- name: Ray is not looked for where setup_commands have put it
  file: on_node/environment.py
  find: "path = environ.get(\"PATH\") or os.environ.get(\"PATH\", os.defpath)"
  put: "path = os.environ.get(\"PATH\", os.defpath)"
  harm: "On a machine where `module load ray` is needed Ray is not found."
  caught_by: field / What Ray Says When It Does Not Start Is Passed On
  subtle: true
- name: a stop does not end a start whose controller has died
  file: on_node/stop.py
  find: "@alone\ndef stop(spec"
  put: "def stop(spec"
  harm: Ray comes up after it was stopped, and nobody knows of it.
  caught_by: recovery / A Start That Was Killed Does Not Go On After A Stop
  subtle: true
- name: a new head always begins with empty tables
  file: on_node/start.py
  find: "if spec[\"role\"] == \"head\" and not spec[\"recover\"]:"
  put: "if spec[\"role\"] == \"head\":"
  harm: "recovery.keep_workers does nothing: all workers restart with the head."
  caught_by: recovery / Workers Outlive A Crash Of The Head Where It Is Asked For
  subtle: true
- name: the versions of a running head are those of the files there
  file: on_node/probe.py
  find: "versions_in(raylet.environ if raylet else ()) or ray_versions(environment_of(spec))"
  put: "ray_versions(environment_of(spec))"
  harm: Ray was upgraded on all nodes; a rolling restart begins, and the first worker cannot join again.
  caught_by: upgrade / One After Another Is Refused
  subtle: true
- name: a dashboard that is brought back lacks the environment of the one before
  file: on_node/watch.py
  find: "                env=environ,\n"
  put: ""
  harm: On a cluster with a token the dashboard never comes back.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
- name: of several labels Ray gets the last one
  file: on_node/start.py
  find: "command.append(f\"--labels={','.join(f'{name}={label}' for name, label in spec['labels'].items())}\")"
  put: "command += [f\"--labels={name}={label}\" for name, label in spec[\"labels\"].items()]"
  harm: Tasks that ask for a zone and a fast disk wait for ever.
  caught_by: command-line / What Is Configured Reaches Ray
  subtle: true
- name: two workers of one machine are taken for one
  file: on_node/preflight.py
  find: "if names and not any(is_node(name, spec) for name in names):"
  put: "if len(names) > 1:"
  harm: A machine that is configured twice counts as two workers that run, and the stop of one ends the other.
  caught_by: command-line / One Machine Is Not Taken For Two
- name: "~ does not mean the home directory in ray_command and python_path"
  file: on_node/environment.py
  find: "shutil.which(str(Path(program).expanduser()), path=path)"
  put: "shutil.which(program, path=path)"
  harm: A Ray in the home directory is not found where the configuration says that it is.
  caught_by: deployment / Each Node Is Served As It Is Configured
- name: the status gives the size of the disk as its free space
  file: on_node/conditions.py
  find: "            return space.f_bavail * space.f_frsize"
  put: "            return space.f_blocks * space.f_frsize"
  harm: A monitor that reads the JSON does not see a disk become full.
  caught_by: deployment / One Full Disk Holds Up No Other Node
- name: a start whose controller has died begins all the same
  file: on_node/node_lock.py
  find: "event & (select.POLLHUP | select.POLLERR)"
  put: "event & select.POLLIN"
  harm: Ray comes up on a node long after the command that wanted it was killed.
  caught_by: field / A Command That Comes Too Late Does Nothing
  subtle: true
- name: an IPv6 address and a port run into each other
  file: on_node/ports.py
  find: "return f\"[{address}]:{port}\" if \":\" in address else f\"{address}:{port}\""
  put: "return f\"{address}:{port}\""
  harm: No cluster comes up on IPv6.
  caught_by: configuration / What Counts In A File Is Shown
- name: the time to drain a worker ends in 1970
  file: on_node/ray_view.py
  find: "int((time.time() + float(sys.argv[3])) * 1000))"
  put: "int(time.time() + float(sys.argv[3])))"
  harm: Ray Serve ends what it runs on a worker that is to leave at once, before others have taken its place.
  caught_by: scaling / A Busy Worker Ends Its Work Before It Leaves
- name: an older program on a node ends a newer one
  file: on_node/node_lock.py
  find: "if _age(newest) > _age(read_process(os.getpid())) or time.monotonic() >= deadline:"
  put: "if time.monotonic() >= deadline:"
  harm: A start that was given up an hour ago, and hung in the network, breaks off the one that works.
  caught_by: field / Of Two People At Once The Later One Prevails
  subtle: true
- name: a port for a dashboard that is off has to be free
  file: on_node/preflight.py
  find: "if spec[\"dashboard\"]:"
  put: "if spec[\"dashboard_port\"]:"
  harm: A head without a dashboard does not start where another program has the dashboard's port.
  caught_by: field / Two Workers May Share A Machine
  subtle: true
- name: the version of Python is not compared
  file: on_node/versions.py
  find: "if here != wanted:"
  put: "if here[\"ray\"] != wanted[\"ray\"]:"
  harm: A worker with another Python is not refused with the reason; Ray fails there with its own words, or tasks do.
  caught_by: field / A Worker With Another Python Is Refused
- name: a stop closes directories that a job's files only link to
  file: on_node/session_files.py
  find: "if is_own(path) and not path.is_symlink():"
  put: "if is_own(path):"
  harm: Shared data that a job had linked into its session is closed to all other users after a stop.
  caught_by: scaling / A Stale Session Keeps Nobody Out
  subtle: true
- name: the free space is that of the system's disk
  file: on_node/conditions.py
  find: "range(len(names), 0, -1)"
  put: "range(1, len(names) + 1)"
  harm: The status shows plenty of room while the disk of Ray's directory is full.
  caught_by: field / A Long User Name Is Shortened
  subtle: true
- name: a firewall that refuses is taken for a free port
  file: on_node/ports.py
  find: "if problem and not (port == unused and problem == os.strerror(errno.ECONNREFUSED)):"
  put: "if problem and problem != os.strerror(errno.ECONNREFUSED):"
  harm: A worker starts behind a firewall that rejects Ray's packets, and its tasks hang.
  caught_by: field / A Firewall That Lets Only Ssh In Is Named
  subtle: true
- name: the advice about a firewall names the wrong machine
  file: on_node/ports.py
  find: "let {address} accept \"\n                f\"all TCP from {own}, such as by 'ufw allow proto tcp from {own}' there\""
  put: "let {own} accept \"\n                f\"all TCP from {address}, such as by 'ufw allow proto tcp from {address}' there\""
  harm: The operator opens the firewall of the machine that is not closed, and nothing changes.
  caught_by: field / A Firewall That Lets Only Ssh In Is Named
- name: a long user name is not shortened
  file: on_node/main.py
  find: "{1,12}"
  put: "{1,32}"
  harm: Ray does not start for a user with a long name, as the paths of its sockets are too long for the system.
  caught_by: field / A Long User Name Is Shortened
  subtle: true
- name: a cluster is another one's when its head had been called localhost
  file: on_node/stop.py
  find: " or not all(map(is_for_others, addresses))"
  put: ""
  harm: After `head.host` was changed from "localhost" to the machine's name, a stop refuses to end the cluster.
  caught_by: field / The Controller May Be The Head Itself
  subtle: true
- name: a project's command always ends with success
  file: on_node/deploy/install.py
  find: "sys.exit(target())"
  put: "target()"
  harm: A command that returns 1 for an error ends with status 0, so scripts on the node go on.
  caught_by: deployment / A Project's Programs Work There As Here
  subtle: true
- name: a worker with an old release asks for no restart
  file: on_node/deploy/store.py
  find: "if one.role in {\"raylet\", \"gcs\"}"
  put: "if one.role == \"gcs\""
  harm: The user restarts the head only, and the workers go on with the old project.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: the tables of the GCS lie in one place for all clusters
  file: on_node/gcs_storage.py
  find: "state_files.place_for(temp_dir, DIRECTORY)}"
  put: "f\"/tmp/{DIRECTORY}\"}"
  harm: With recovery.keep_workers a stop leaves the tables, and the next start, or another cluster's, goes on with them.
  caught_by: recovery / Workers Outlive A Crash Of The Head Where It Is Asked For
  subtle: true
- name: keep_workers is silently ignored by an older Ray
  file: on_node/gcs_storage.py
  find: "        raise StorageNotSupportedError(\n"
  put: "        return {}\n        raise StorageNotSupportedError(\n"
  harm: recovery.keep_workers is set, nothing says that this Ray cannot do it, and a dead head ends all work.
  caught_by: field / A Ray That Cannot Keep Workers Is Refused
  subtle: true
- name: the token is distributed but not required
  file: on_node/start.py
  find: "**ray_environ(temp_dir)}"
  put: "**ray_environ(temp_dir), \"RAY_AUTH_MODE\": \"disabled\"}"
  harm: Anyone who reaches the cluster can run code on it, though a token is configured.
  caught_by: field / Clients Without Access Are Refused
  subtle: true
- name: the dashboard listens on every address
  file: on_node/start.py
  find: "f\"--dashboard-host={spec['dashboard_host']}\","
  put: "\"--dashboard-host=0.0.0.0\","
  harm: Other machines can submit jobs to a dashboard that was meant for the head alone.
  caught_by: field / Clients Without Access Are Refused
  subtle: true
- name: labels are in the plan but not in the start
  file: on_node/start.py
  find: "*launcher_prefix(environment, environ), *command]"
  put: "*launcher_prefix(environment, environ), *(word for word in command if not word.startswith(\"--labels\"))]"
  harm: Tasks that select a label wait forever, though a dry run shows it.
  caught_by: scaling / A New Worker Offers Tasks What Is Configured
  subtle: true
- name: the end of a raylet is only said to be reported
  file: on_node/ray_view.py
  find: "        _unregister(spec, node_ids)\n"
  put: "        _unregister(spec, [])\n"
  harm: The actors of a dead worker are restarted only after Ray's own timeout.
  caught_by: recovery / The Cluster Outlives Its Supervisor
  subtle: true
- name: a stop kills the raylet and does not report it
  file: on_node/stop.py
  find: "p.role == \"raylet\" and _gcs_is_gone(p)"
  put: "p.role == \"raylet\" and not _gcs_is_gone(p)"
  harm: A stopped worker does not unregister, and Ray sends it work until its own timeout.
  caught_by: status / A Slow Stop Ends At Its Own Timeout
  subtle: true
