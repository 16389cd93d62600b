# Made into docs/errors.md together with the source. A test finds a message that has nothing here, and an entry that nothing uses.

# What to do about an error whose message does not say it itself: by the message, or by the error's name for all of its kind.
fix:
  # Applications
  ApplicationError: Correct the application or its row; the report shows the end of its output.
  WrongResultError: Follow the advice in the message, and compare the files of both runs in results/jobs.
  NoSuchNodeError: Correct the target, or start the application and declare its workers first.
  InputLostError: Let the login script read standard input in interactive shells only.
  # The command line
  "--… does not apply to a …": Leave it out; `sage-test try --help` says which options are for jobs and which for services.
  "… exists already; name a new file for --save": Do that, or delete the file first.
  "… is not supported": Name bash, zsh or fish.
  "--rollback goes with neither --project nor --dry-run": Say one of them.
  "suites and histories are checked apart; name either": Run the command twice.
  "--all and --name exclude each other": Say one of them.
  "nothing is like '…'; 'sage-lab vocabulary' shows all": Search with fewer or other words.
  "…: … cannot be loaded: …; install sage-cluster-lab again": Do that; the environment is incomplete, or older than the source.
  "--topology already says how many workers and spares there are": Leave out --workers and --spare, or change the file.
  "… is not an option of a fault: use --for": Give the time as `--for 30s`.
  "… is not a result of a run: …": Name the output.xml that robot wrote.
  "… has no …, so no run ended there": "Name the directory that the run wrote to: results, or what --outputdir was."
  "--ray and --managers are compared apart; name either": Run the command twice.
  "--pause-on-fail needs one process, and a terminal to press Enter at": Leave out --processes, or use KEEP_LAB=on-fail instead.
  "--env is …, expected a name and values, such as RAY_x=5,60": Write the variable's name, an equals sign and its values with commas between.
  "git does not have commit …: …": Fetch it, or run the suite again while it passes.
  "… knows no green run of this suite to compare with": Run it there once while it passes.
  "--shard is …, expected a part such as 2/3": Say which part of how many this machine is to run.
  "… is one of the parts; choose another --outputdir": "Do that: the result of all parts would replace that part."
  "two of … have one name; rename a directory": Do that, or copy one of the runs to another directory.
  "… and … are no earlier and later release; there are: …": Choose two of those in the message.
  "pip does not list the releases of Ray: …": See whether pip reaches its index.
  "on Ray … the test was …: …": Do what the reason says, then search again.
  "on Ray … the test …": Choose releases between which the test began to fail.
  "--processes needs pabot; install robotframework-pabot into this Python environment": Do that, or leave out --processes.
  "scale_cluster: action was …, should be 'add' or 'remove'": Say one of these.

  "there is no such defect; 'sage-test defects --list' shows all": Choose one of that list.
  OtherClusterError: Set `temp_dir` of this cluster to a directory of its own, or stop the other cluster by its own configuration.
  DataNotFoundError: Correct the name or the path, or put the file into that directory.
  "the planted defects are not installed; run this command in a clone of sage-cluster-lab": Do that; they are part of its tests.
  "the box was not built: …": Correct what these lines name. For Vagrant, `SAGE_BOX` can name another box.
  DefectsError: Give the defect in tests/defects the text that stands there now.

  # Values
  "cannot …: …": Check the path and its rights, then try again.
  ValueError: Write the value as the message says.
  ShellSyntaxError: Correct the command in the imported file; `bash -n` shows where its syntax is wrong.
  TypeError: "Name the option, and give what the message says: `stop_workers(names=[\"worker-1\"])`."
  "the key is …, expected names with dots between, such as head.head_port": Look the key up in docs/configuration.md.
  KeyError: Use one of the names in the message.
  "HTTP status …": Look into the dashboard's log (`sage-cluster logs head --log dashboard.log`).

  # Verdicts
  InfraError: Repair the lab or this machine as the message says, and run the test again; it says nothing of the cluster.
  InconclusiveError: Run the test again; where it stays so, let the fault last longer or soak longer (`--variable SOAK:15m`).

  # A node
  "… nothing was stopped": Correct what the lines before it name, then restart again.
  "the head started, but Ray does not call it ALIVE": Look into the head's gcs_server.out (`sage-cluster logs head`), then restart it.
  "cannot connect: …": See whether the controller has a route to the node, then try again.
  DeployError: "Do what the message says and deploy again: what arrived is kept, and the node keeps its old release until then."
  "there is no release before …; releases here: …": Deploy the version that you want.
  "the manifest names '…', which would lie outside of the release": Do not deploy this package; its wheel is not to be trusted.
  "… does not work on this node: …": Correct the project, or install what it lacks on the node, then deploy again.
  "importing … did not end within … s": See what the package does on import; allow more time with deploy.timeout.
  "importing … ended with status …: …": Correct the project by the error in the message, then deploy again.
  EnvironmentNotFoundError: "Correct conda_env, python_path or ray_command, where `sage-cluster config check --resolve` says that this node has it from."
  TokenError: Name the token in cluster.auth_token_path, which is the same for all nodes, then restart the cluster.
  StorageNotSupportedError: Set recovery.keep_workers to false, or install a Ray for Linux that has this storage on the head.
  LogNotFoundError: Name a log that the message lists; a head that never started has none.
  ConnectionError: See which program listens on this port (`ss -ltnp`), then try again.
  "two connections in a row broke before a command could be sent": See whether the machine is overloaded or restarting, then try again.
  "the connection ended before the command": See whether the machine is overloaded or restarting, then try again.
  RayDoesNotAnswerError: See with `sage-cluster status` whether the head runs; on a busy machine, try again.
  RayStartFailedError: The message shows the end of Ray's own logs. On a busy machine, try again or lower cluster.start_concurrency.
  StartError: Do what the message says on this node, then start it again.
  ForeignRayError: "Set head.temp_dir or worker.temp_dir to a directory that only this cluster uses, or let the named user stop that Ray."
  VersionMismatchError: "Install the head's Ray and Python on this node, or correct ray_command, python_path or conda_env; when all nodes were upgraded, restart the whole cluster, without --rolling; cluster.version_check: false leaves the check to Ray."
  NodeBusyError: See what the named process does there (`ps -fp PID`).
  "the supervisor, process …, survived SIGKILL": It is stuck in the kernel (state D in ps); look at the controller's disks.
  "the …'s lock cannot be opened: …": Let this user write beside the configuration file; where its disk has no locks, keep it on another one

  # A cluster for a team
  "--auth restarts the head and changes the file: leave out --rolling and --dry-run.": Run `sage-cluster restart --auth` alone.
  "recovery.enabled is false, so nothing would be repaired": Run `sage-cluster config set recovery.enabled true`.
  "the supervisor on the head cannot repair …": Run `sage-cluster start` when that node answers; it authorises the supervisor's key there.
  "… the head was not moved": Correct what the message says about the new head, then move it again.
  "the service would not reach …": Use a key without a passphrase; for `--on head`, name the nodes as the head knows them.
  "sage-cluster does not work as a service: …": Correct the error in the message, then install it again.
  "Ray calls it …: …": Correct the application or job by Ray's message, deploy its code, and start again.
  "the Serve config cannot be read: …": Let work.serve name a file such as `serve build` writes.
  "expected …": Let work.serve name a file such as `serve build` writes.
  KeysError: Let the cluster's user write to `~/.ssh` on that node.
  NewerRecordError: Upgrade sage-cluster-lab on this controller.
  NotReleasedError: Start again.
  RecordError: Try again; if it persists, report it.
  StoppedMeanwhileError: See `sage-cluster status` for who stopped it. To start it anyway, stop it once more, then start it.
  SupervisorHomeError: Do what the message says on the head, then run the command again.
  SystemdError: Do what the message says, then run the command again.
  WorkError: Do what the message says, then run `sage-cluster start`; nodes that run are left alone.

  # The lab
  FaultUnsupportedError: Choose another fault, or a lab that can do it (`sage-lab faults matrix`).
  CannotError: The fault was not injected and nothing was changed. Bring the node into the state that the message asks for.
  "unknown fault …": See `sage-lab faults`.
  "option … cannot be …": Choose one of the values in the message.
  "'…' cannot be injected: …": The message says why, and what was undone; bring the node into the state that the fault asks for.
  FaultError: See whether the node runs and answers (`sage-lab status`), then inject the fault again.
  "no rootless lab is possible here: …": "The message names the kernel's setting that refuses user namespaces, if one does: `sudo sysctl NAME=VALUE`."
  "this user has no access to taps, the network links of the machines": "`sudo chmod 666 /dev/net/tun`, or `sudo modprobe tun` where it is missing."
  "cannot determine when it booted: …": See whether the node answers (`sage-lab ssh NODE uptime`).
  OSError: See which program listens on port 22 of the node.

  # The words of the suites
  ManagersError: Correct the name or the module as docs/other-managers.md says.
  AssertionError: See the step in log.html, and the evidence that the failed test names.
  SkipExecution: Run the test on a lab that can do it, or leave it skipped.
  RuntimeError: Report it with the log.html of the run.
  DifferenceError: Run the same again by its seed (docs/stress.md), and look at the first line that differs.
  AttributeError: Check the spelling; [upgrading.md](upgrading.md) says which names are public.
  "SAGE_ACCELERATION is kvm, but KVM does not work: …": Do what `sage-lab doctor` says about KVM, or unset SAGE_ACCELERATION to emulate.
  "the machine runs, but has not finished its boot or its provisioning": Run `vagrant up`, which completes the provisioning.

# What causes it, where the message and its fix leave a question open.
why:
  # SSH
  "the name does not resolve: …": "Nodes of a lab have names only inside the lab's network: put `sage-lab exec --` before the command."
  "its host key … is not in …": "The first contact with this node."
  "the connection was refused: nothing listens on this port": "The machine answers, so neither power nor cable nor a firewall that drops is to blame."
  "the SSH handshake failed: …": "sshd drops connections beyond `MaxStartups` (10 by default) while many log in at once. It is tried again with growing pauses (`ssh.retries`); if that is not enough, lower `ssh.max_connections`."
  # Ray
  "'ray start' …… ……": "A start that fails is tried once more. Where nodes share a machine, set `cluster.start_concurrency` to its cores plus one."
  "the head's GCS at … does not answer from this node: …": "A firewall on the head. The address is the one at which the head runs; 127.0.0.1 means that it had no network when it started."
  "recovery.keep_workers needs Ray's RocksDB storage of the GCS (gcs_storage_path), which …; install a Ray for Linux that has it (…), or set recovery.keep_workers to false": "The head's Ray is too old for it, or not for Linux."
  "Ray … on Python … would run here, but … Ray … on Python …; nothing was started. Ray joins only nodes that have both alike: install the same, or let ray_command, python_path or conda_env name the right one": "Ray needs the very same Ray and Python (3.11.7, not 3.11.8) on all nodes. Said of the head, its `ray_command` and `python_path` name two installations."
  # Deployment
  "… … here, but … on the head …; nothing was sent": "A project is resolved for one Python and one Ray."
  "the node sent no heartbeat for … s": "What arrived whole is not sent again."
  # The lab
  "no container engine answers: …": "`docker` finds none. `DOCKER_HOST` names another; with `sudo`, root's counts. In a clone, `sudo scripts/with-docker.sh COMMAND` starts one for a command. For a sweep: if the lab's engine is gone for good, so are its containers; unmount what is below the lab's directory and remove it."
  "the container engine runs on another machine, or in one (its kernel is …)": "Docker Desktop, or a remote `DOCKER_HOST`. `--provider container` needs no engine."
  "the engine already has objects (…) of a Compose project …": "A lab of this name keeps its state elsewhere, or it is somebody's project. Nothing was touched."
