# What runs on a node: start, stop, and what Ray says there.
- name: old sessions stay
  file: on_node/starting/start.py
  find: "remove_sessions(temp_dir, spec[\"log_dir\"], spec[\"keep_logs\"], limits, is_repair=is_repair)"
  put: "[]"
  harm: The disk fills with the sessions of every crash.
  caught_by: lifecycle / Cluster Starts After All Its Processes Were Killed
  subtle: true
- name: a taken port is not seen
  file: on_node/starting/start.py
  find: "    preflight.check_ports(spec, preflight_result.environment)\n    address = addresses.choose_node_address(spec)\n    command = _build_start_argv_with_ports(spec, preflight_result, address)\n    # "
  put: "    address = addresses.choose_node_address(spec)\n    command = _build_start_argv_with_ports(spec, preflight_result, address)\n    # "
  harm: Ray fails late, and does not say which program has its port.
  caught_by: lifecycle / A Taken Head Port Is Named
- name: what runs is started again
  file: on_node/starting/preflight.py
  find: "    return raylet if not spec[\"session\"] or raylet.session == spec[\"session\"] else None"
  put: "    return None"
  harm: A second start ends all work.
  caught_by: lifecycle / Starting Twice Changes Nothing
- name: Ray's directory is open to every user
  file: on_node/starting/start.py
  find: "    restrict_directory_permissions(temp_dir, is_private=is_private)\n"
  put: ""
  harm: Another user of the node can put a session of his own into the place of this one.
  caught_by: lifecycle / Cluster Starts On Clean Nodes
  subtle: true
- name: a drained worker is not waited for
  file: on_node/ray_api/ray_view.py
  find: "    return {\"ended\": wait_for_exit(raylets, deadline)}"
  put: "    return {\"ended\": wait_for_exit([], deadline)}"
  harm: Work on a worker that is removed is lost.
  caught_by: scaling / Busy Worker Finishes Its Work Before It Leaves
- name: a path of conda is not looked for
  file: on_node/system/conda.py
  find: "*(\"/opt/conda\", "
  put: "*("
  harm: Conda in its usual place is not found.
  caught_by: lifecycle / Conda Environment Is Activated Where Configured
- name: every Ray is as good as the head's
  file: on_node/starting/versions.py
  find: "    if local_versions == required_versions:"
  put: "    if local_versions.keys() == required_versions.keys():"
  harm: A worker with another Ray fails late, and with a message that is no help.
  caught_by: scaling / Worker Without The Right Ray Version Is Refused
- name: of the saved logs the newest are deleted
  file: on_node/session/session_files.py
  find: "saved_log_dirs[: max(0, len(saved_log_dirs) - max_saved_sessions)]"
  put: "saved_log_dirs[max_saved_sessions:]"
  harm: After many sessions, the logs of the one that just failed are deleted and the oldest are kept.
  caught_by: scaling / Crashed Worker Can Be Removed
  subtle: true
- name: an amount of 0 is taken for none configured
  file: on_node/starting/start.py
  find: "for option, amount in resource_amounts.items() if amount is not None]"
  put: "for option, amount in resource_amounts.items() if amount]"
  harm: A head with num_cpus 0, which is to have no work, gets tasks on all its CPUs.
  caught_by: command-line / Configured Resources Are Passed To Ray
  subtle: true
- name: a process with a bracket in its name breaks every command on its node
  file: on_node/system/processes.py
  find: "text.rpartition(\")\")"
  put: "text.partition(\")\")"
  harm: Where systemd runs, "(sd-pam)" is such a process, so no node can be started or asked for its status.
  caught_by: lifecycle / Stop Ends Nothing But The Cluster
  subtle: true
- name: every user of a node can read the authentication token
  file: on_node/session/sessions.py
  find: "0o600"
  put: "0o644"
  harm: Whoever has a login on a node can run code on the whole cluster.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
- name: a taken port of the dashboard is not noticed before the start
  file: on_node/starting/preflight.py
  find: "        if spec[\"dashboard\"]:\n            port_by_setting[\"head.dashboard_port\"] = spec[\"dashboard_port\"]\n"
  put: ""
  harm: The start fails late, with Ray's own words, which do not say who holds the port.
  caught_by: command-line / Dry Run Reports A Port In Use
  subtle: true
- name: what setup_commands set is lost, except for the PATH
  file: on_node/system/environment.py
  find: "environ = {**environ, \"PATH\": f\"{ray.parent}:{search_path}\"}"
  put: "environ = {\"PATH\": f\"{ray.parent}:{search_path}\"}"
  harm: After `module load cuda` Ray starts without its libraries, and tasks on the GPU fail.
  caught_by: field / Cluster Starts Despite Noisy Or Slow Shell Login Scripts
  subtle: true
- name: a hung raylet counts as running when a node is started
  file: on_node/starting/preflight.py
  find: "    active_process_roles = {process.role for process in running_processes if process.state != \"T\"}"
  put: "    active_process_roles = {process.role for process in running_processes}"
  harm: The status calls a node hung, `start` says 'already running', and nothing gets better.
  caught_by: status / Hung Raylet Does Not Block Starting Or Stopping
- name: without a dashboard Ray calls no node ALIVE
  file: on_node/ray_api/gcs_nodes.py
  find: "\"DEAD\" if node.get_integer(NODE_STATE_FIELD) else \"ALIVE\""
  put: '"DEAD"'
  harm: With head.dashboard false no cluster starts, and while a dashboard is repaired all nodes count as dead.
  caught_by: command-line / Failed Restart Does Not Disable Automatic Repair
  subtle: true
- name: a full disk is not noticed before the start
  file: on_node/starting/preflight.py
  find: "    if free_bytes < MIN_DISK_BYTES:"
  put: "    if free_bytes < 0:"
  harm: Ray fails late, in words that do not say which disk is full.
  caught_by: scaling / Worker Is Not Added If It Cannot Join
  subtle: true
- name: a stop ends the Ray of another cluster of the same user
  file: on_node/session/stop.py
  find: "    _check_no_other_cluster(initial_processes, spec)\n"
  put: ""
  harm: Two teams share a machine and its user, and who stops one cluster ends the other team's work there.
  caught_by: field / Another Cluster Using The Same Temp Dir Is Left Alone
  subtle: true
- name: a start ends the Ray of another cluster of the same user
  file: on_node/starting/preflight.py
  find: "    _check_no_other_cluster(spec, running_processes)\n"
  put: ""
  harm: Whoever starts a cluster takes a shared machine away from the other one, with its work.
  caught_by: field / Another Cluster Using The Same Temp Dir Is Left Alone
  subtle: true
- name: the status calls a head whose GCS hangs well
  file: on_node/watching/probe.py
  find: "\"hung\" if gcs and gcs.state == \"T\" else get_raylet_health(temp_dir, raylet)"
  put: "get_raylet_health(temp_dir, raylet)"
  harm: "The operator looks at the workers, which are called unregistered, and not at the head."
  caught_by: status / Status Distinguishes Crashed, Hung And Unreachable Nodes
- name: a dashboard that was brought back is not seen
  file: on_node/watching/watch.py
  find: "expected_roles |= {\"gcs\", \"dashboard\"} if self._spec[\"dashboard\"] else {\"gcs\"}"
  put: "expected_roles |= {\"gcs\"}"
  harm: "After one crash of the dashboard the head is suspect for ever, though all is well."
  caught_by: failure / Raylets And The Dashboard Are Restarted After They Exit
  subtle: true
- name: a head that is named in another way is another cluster
  file: on_node/session/stop.py
  find: "raylet_head_host in (\"\", spec[\"cluster\"]) or _may_be_same_host(raylet_head_host, spec[\"cluster\"])"
  put: "raylet_head_host in (\"\", spec[\"cluster\"])"
  harm: Once the head's address stands in the file for its name, the cluster that runs cannot be stopped.
  caught_by: command-line / The Head Can Be Specified By Its IP Address
- name: whether a worker reaches the head's raylet is not checked
  file: on_node/starting/addresses.py
  find: "ports.diagnose_raylet_connection(head_raylet, _find_source_address_to_head(spec))"
  put: '""'
  harm: Behind a firewall on the head the worker joins, and its first task that needs an object of the head hangs.
  caught_by: field / Start Command Detects A Firewall That Allows Only SSH
- name: a directory of another user is taken for Ray's files
  file: on_node/starting/preflight.py
  find: "    if other_uid is not None:\n"
  put: "    if other_uid == 0:\n"
  harm: Its owner can put a session of his own into the place of this one, and run code as this user.
  caught_by: command-line / Dry Run Reports Settings That Would Break A Start
- name: the token stays on a node where Ray did not start
  file: on_node/starting/start.py
  find: "    remove_token(temp_dir)\n    error_lines +="
  put: "    error_lines +="
  harm: The cluster's secret lies on machines that never were in it.
  caught_by: field / Failed Start Shows Ray's Output
  subtle: true
- name: a port counts as taken only when it is on the loopback
  file: on_node/system/ports.py
  find: "test_socket.bind((\"0.0.0.0\", port))"
  put: "test_socket.bind((\"127.0.0.1\", port))"
  harm: A program that listens on the node's own address has Ray's port, and the start fails late with Ray's words.
  caught_by: command-line / Dry Run Reports A Port In Use
  subtle: true
- name: a port that was just given back counts as taken
  file: on_node/system/ports.py
  find: "        test_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)\n"
  put: ''
  harm: For a minute after its end a head with workers does not start again, as old connections still have its port.
  caught_by: command-line / Failed Restart Does Not Disable Automatic Repair
  subtle: true
- name: only the last of the setup_commands has to work
  file: on_node/system/login_shell.py
  find: ">&2 || { echo \"$command\" >&2; exit 1; }; done;"
  put: '>&2; done;'
  harm: '`module load` fails, the next command works, and Ray runs with whatever is there.'
  caught_by: command-line / Dry Run Reports Settings That Would Break A Start
  subtle: true
- name: a raylet with another token counts as running
  file: on_node/session/authentication.py
  find: " is not bool(token) or token != read_stored_token(temp_dir):"
  put: ' is not bool(token):'
  harm: After the token was changed `start` says that all runs, and no new worker can join.
  caught_by: field / Another User's Ray Is Left Alone
  subtle: true
- name: a log with a broken character cannot be read
  file: on_node/log_files/logs.py
  find: path.open(errors="replace")
  put: path.open()
  harm: Once a job has printed binary data, `logs` ends with a traceback for that file.
  caught_by: command-line / Log Follow Mode Prints New Lines
  subtle: true
- name: a text is looked for in the last lines of a log only
  file: on_node/log_files/logs.py
  find: "for line in file if search_text in line), maxlen=spec[\"lines\"])"
  put: "for line in deque(file, maxlen=spec[\"lines\"]) if search_text in line))"
  harm: "`logs --grep ERROR` finds nothing, so all seems well."
  caught_by: command-line / Read-Only Commands Print The Expected Output
  subtle: true
- name: the log of a session that has ended is shown while another one runs
  file: on_node/log_files/logs.py
  find: "live_log_dirs or list_finished_log_dirs(spec[\"temp_dir\"], spec[\"log_dir\"])"
  put: "list_finished_log_dirs(spec[\"temp_dir\"], spec[\"log_dir\"]) or live_log_dirs"
  harm: After each restart one reads yesterday's log and wonders.
  caught_by: command-line / Logs Of Earlier Sessions Are Kept
  subtle: true
- name: the head's bind_host is ignored
  file: on_node/starting/addresses.py
  find: "_resolve_routable_address(spec[\"bind_host\"] or spec[\"head_host\"])"
  put: "_resolve_routable_address(spec[\"head_host\"])"
  harm: A head with a fast and a slow network uses the slow one.
  caught_by: command-line / Head Address And Worker Temp Dir Are Passed To Ray
  subtle: true
- name: "{user} is a number for every user"
  file: on_node/main.py
  find: "return name if re.fullmatch(r\"[A-Za-z0-9_.-]{1,12}\", name) else str(uid)"
  put: "return str(uid)"
  harm: After an upgrade of the managers the Ray that runs is looked for in another directory, and a second one starts.
  caught_by: command-line / Head Address And Worker Temp Dir Are Passed To Ray
  subtle: true
- name: a stop does not end a start whose controller has died
  file: on_node/session/stop.py
  find: "@with_node_lock\ndef stop(spec"
  put: "def stop(spec"
  harm: Ray comes up after it was stopped, and nobody knows of it.
  caught_by: recovery / Stop Command Cleans Up After An Interrupted Start
  subtle: true
- name: a new head always begins with empty tables
  file: on_node/starting/start.py
  find: "if spec[\"role\"] == \"head\" and not spec[\"recover\"]:"
  put: "if spec[\"role\"] == \"head\":"
  harm: "recovery.keep_workers does nothing: all workers restart with the head."
  caught_by: recovery / Workers Can Be Configured To Survive A Head Crash
  subtle: true
- name: the versions of a running head are those of the files there
  file: on_node/watching/probe.py
  find: "versions_from_environ(raylet.environ if raylet else ()) or query_ray_versions(environment_of(spec))"
  put: "query_ray_versions(environment_of(spec))"
  harm: Ray was upgraded on all nodes; a rolling restart begins, and the first worker cannot join again.
  caught_by: upgrade / Rolling Upgrade Is Refused
  subtle: true
- name: two workers of one machine are taken for one
  file: on_node/starting/preflight.py
  find: 'if node_names and spec["name"] not in node_names:'
  put: "if len(node_names) > 1:"
  harm: A machine that is configured twice counts as two workers that run, and the stop of one ends the other.
  caught_by: command-line / Two Workers On One Host Cannot Share A Temp Dir
- name: "~ does not mean the home directory in ray_command and python_path"
  file: on_node/system/environment.py
  find: "shutil.which(str(Path(program).expanduser()), path=search_path)"
  put: "shutil.which(program, path=search_path)"
  harm: A Ray in the home directory is not found where the configuration says that it is.
  caught_by: deployment / Deployment Uses Each Node's Own Settings
- name: a start whose controller has died begins all the same
  file: on_node/session/node_lock.py
  find: "event & (select.POLLHUP | select.POLLERR)"
  put: "event & select.POLLIN"
  harm: Ray comes up on a node long after the command that wanted it was killed.
  caught_by: field / Killing The Start Command During SSH Login Cancels The Start
  subtle: true
- name: an older program on a node ends a newer one
  file: on_node/session/node_lock.py
  find: "_get_start_time_sort_key(newest_holder) > _get_start_time_sort_key(requester)"
  put: "False"
  harm: A start that was given up an hour ago, and hung in the network, breaks off the one that works.
  caught_by: field / Delayed Operation Does Not Override Another Operator's Stop Command
  subtle: true
- name: a port for a dashboard that is off has to be free
  file: on_node/starting/preflight.py
  find: "if spec[\"dashboard\"]:"
  put: "if spec[\"dashboard_port\"]:"
  harm: A head without a dashboard does not start where another program has the dashboard's port.
  caught_by: field / Two Workers Can Run On One Machine
  subtle: true
- name: the version of Python is not compared
  file: on_node/starting/versions.py
  find: "if local_versions == required_versions:"
  put: "if local_versions[\"ray\"] == required_versions[\"ray\"]:"
  harm: A worker with another Python is not refused with the reason; Ray fails there with its own words, or tasks do.
  caught_by: field / Worker With A Different Python Version Is Refused
- name: a stop closes directories that a job's files only link to
  file: on_node/session/session_files.py
  find: "if is_owned_by_current_user(path) and not path.is_symlink():"
  put: "if is_owned_by_current_user(path):"
  harm: Shared data that a job had linked into its session is closed to all other users after a stop.
  caught_by: scaling / Worker Joins Despite Stale Session Files
  subtle: true
- name: the free space is that of the system's disk
  file: on_node/watching/conditions.py
  find: "range(len(path_parts), 0, -1)"
  put: "range(1, len(path_parts) + 1)"
  harm: The status shows plenty of room while the disk of Ray's directory is full.
  caught_by: field / User ID Replaces A Long User Name In The Temp Dir Path
  subtle: true
- name: a firewall that refuses is taken for a free port
  file: on_node/system/ports.py
  find: "if connection_error and not (port == worker_port and connection_error == os.strerror(errno.ECONNREFUSED)):"
  put: "if connection_error and connection_error != os.strerror(errno.ECONNREFUSED):"
  harm: A worker starts behind a firewall that rejects Ray's packets, and its tasks hang.
  caught_by: field / Start Command Detects A Firewall That Allows Only SSH
  subtle: true
- name: a long user name is not shortened
  file: on_node/main.py
  find: "{1,12}"
  put: "{1,32}"
  harm: Ray does not start for a user with a long name, as the paths of its sockets are too long for the system.
  caught_by: field / User ID Replaces A Long User Name In The Temp Dir Path
  subtle: true
- name: a cluster is another one's when its head had been called localhost
  file: on_node/session/stop.py
  find: " or not all(map(is_routable, addresses))"
  put: ""
  harm: After `head.host` was changed from "localhost" to the machine's name, a stop refuses to end the cluster.
  caught_by: field / Cluster Can Be Managed From The Head Node
  subtle: true
- name: a project's command always ends with success
  file: on_node/deploy/install.py
  find: "sys.exit(target())"
  put: "target()"
  harm: A command that returns 1 for an error ends with status 0, so scripts on the node go on.
  caught_by: deployment / Deployed Commands Run And Return Their Exit Status
  subtle: true
- name: keep_workers is silently ignored by an older Ray
  file: on_node/starting/gcs_storage.py
  find: "        raise StorageNotSupportedError(\n"
  put: "        return {}\n        raise StorageNotSupportedError(\n"
  harm: recovery.keep_workers is set, nothing says that this Ray cannot do it, and a dead head ends all work.
  caught_by: field / Workers Need A Recent Ray Version To Survive A Head Outage
  subtle: true
- name: the token is distributed but not required
  file: on_node/starting/start.py
  find: "**get_auth_environ(temp_dir)"
  put: "**get_auth_environ(temp_dir), \"RAY_AUTH_MODE\": \"disabled\""
  harm: Anyone who reaches the cluster can run code on it, though a token is configured.
  caught_by: field / GCS And Dashboard Refuse Clients Without The Token
  subtle: true
- name: the dashboard listens on every address
  file: on_node/starting/start.py
  find: "f\"--dashboard-host={spec['dashboard_host']}\","
  put: "\"--dashboard-host=0.0.0.0\","
  harm: Other machines can submit jobs to a dashboard that was meant for the head alone.
  caught_by: field / GCS And Dashboard Refuse Clients Without The Token
  subtle: true
- name: labels are in the plan but not in the start
  file: on_node/starting/start.py
  find: "*launcher_argv, *command]"
  put: "*launcher_argv, *(word for word in command if not word.startswith(\"--labels\"))]"
  harm: Tasks that select a label wait forever, though a dry run shows it.
  caught_by: scaling / New Worker Has The Configured Resources
  subtle: true
- name: the end of a raylet is only said to be reported
  file: on_node/ray_api/ray_view.py
  find: "        _unregister_nodes(spec, node_ids)\n"
  put: "        _unregister_nodes(spec, [])\n"
  harm: The actors of a dead worker are restarted only after Ray's own timeout.
  caught_by: recovery / The Cluster Outlives Its Supervisor
  subtle: true
- name: a stop kills the raylet and does not report it
  file: on_node/session/stop.py
  find: "process.role == \"raylet\" and _is_gcs_unreachable(process)"
  put: "process.role == \"raylet\" and not _is_gcs_unreachable(process)"
  harm: A stopped worker does not unregister, and Ray sends it work until its own timeout.
  caught_by: status / Slow Shutdown Is Limited By The Stop Timeout
  subtle: true
- name: a worker of an earlier session counts as running
  file: on_node/starting/preflight.py
  find: "return raylet if not spec[\"session\"] or raylet.session == spec[\"session\"] else None"
  put: "return raylet"
  harm: After a restart of the head, a start leaves the workers outside the new cluster.
  caught_by: recovery / Stale Worker From An Old Ray Session Is Restarted When The Cluster Starts
  subtle: true
