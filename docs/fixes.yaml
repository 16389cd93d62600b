# Input of docs/errors.md, together with the source. Tests find messages without a remedy, and unused entries.

# Remedies for errors raised without `fix=`: by message, or by class name for all of its messages.
fix:
  # SSH
  "'…' ended with status … and no answer: …": "Check that `ssh NODE echo ok` prints ok. A login script must not end the shell or start another one, and the user's password must not have expired. If the output is a traceback, report it as a bug."
  "the login works, but ended with status … before the command began: …": "Check that `ssh NODE echo ok` prints ok. A login script must not end the shell or start another one, and the user's password must not have expired."
  "user '…' is not accepted; …": "Have an expired certificate signed again, or load a key with a passphrase by `ssh-add`."
  # The host
  "… is not installed": Run the command that the message prints. It installs a server without starting it.
  "a machine has disks in the inactive pool …, so their base images are unknown": Start the pool with `virsh pool-start`.
  "the lab's nodes run from this Python environment, which was removed after the lab was built": Take the lab down, and create it again.
  # Applications
  ApplicationError: Correct the application or its row; the report shows the end of its output.
  DeadlineError: Run the test again on an idle machine. If it is still late, see the evidence that it names, or allow more time.
  YamlError: Correct the file at the line that the message names.
  WrongResultError: Follow the advice in the message, and compare the files of both runs in results/jobs.
  NoSuchNodeError: Correct the target, or start the application and declare its workers first.
  ConnectionResetError: Nothing. The lab starts its program on the node again for the next question.
  "timed out": The service sent nothing more of its answer for 45 s. Look for a hung replica or engine in its output.
  # Packages
  "could not …: …": Correct the versions or requirements that the message names. Without a package index, put the packages into `deploy.wheels`.
  # The command line
  "--… does not apply to a …": Leave it out; `sage-test try --help` says which options are for jobs and which for services.
  "… exists already; name a new file for --save": Choose another file name, or delete the file first.
  "… is given twice; …": Give the option once. Several requests belong in a CSV file for `--requests`.
  "… needs an APPLICATION; name your script or Serve config": Name the application, or leave the option out.
  "… is not supported": Name bash, zsh or fish.
  "--runtime-env and --runtime-env-json conflict; use only one": Merge them into the file.
  "… is not a runtime environment; write keys such as 'env_vars:'": Make the file a YAML mapping.
  "… '…' cannot be uploaded; name a directory, an archive or a URI": Correct the path, which is relative to the current directory.
  "--rollback cannot be combined with --project or --dry-run": Leave out --project and --dry-run.
  "--previous shows a run that has ended, so it cannot be followed; leave out --follow": Give only one of them.
  "name the jobs to delete or give --older-than, but not both": See the names with `sage-cluster job list`.
  "suites and histories cannot be checked in one command": Run the command once for each.
  "--all and --name are mutually exclusive": Give only one of them.
  "nothing matches '…'; 'sage-lab vocabulary' shows all": Search with fewer or other words.
  "…: … cannot be loaded: …; install sage-cluster-lab again": Reinstall the package; the environment is incomplete, or older than the source.
  "--topology already sets the number of workers and spares": Leave out --workers and --spare, or change the file.
  "… is not an option of a fault: use --for": Give the time as `--for 30s`.
  "during is not an option of a fault: use --during": Give the operation as `--during "restart --rolling"`.
  "… is not a result of a run: …": Name the output.xml that robot wrote.
  "… has no …, so no run ended there": "Name the directory that the run wrote to: results, or what --outputdir was."
  "--ray and --managers are mutually exclusive": Run the command once for each.
  "--pause-on-fail needs a terminal and a single process": Leave out --processes, or use KEEP_LAB=on-fail instead.
  "--env is …, expected a name and values, such as RAY_x=5,60": Write it as NAME=VALUE,VALUE.
  "git does not have commit …: …": Fetch that commit, or record a new green run of the suite.
  "… has no green run of this suite to compare with": Run a passing version of the suite into that directory first.
  "--shard is …, expected K/N, such as 2/3": Give this machine's shard number and the number of shards.
  "… is one of the shards; choose another --outputdir": Merge into a separate directory; the merged result would overwrite that shard.
  "two of … are the same run; name each once": Leave out the repeated directory.
  "… and … must be Ray releases, the earlier one first; there are: …": Choose two of the listed releases.
  "pip does not list the releases of Ray: …": Check that pip can reach its index.
  "on Ray … the test was …: …": Fix the reported problem, then bisect again.
  "on Ray … the test …": Choose releases between which the test began to fail.
  "scale_cluster: action was …, should be 'add' or 'remove'": Pass 'add' or 'remove'.

  "there is no such defect; 'sage-test defects --list' shows all": Choose a defect from that list.
  OtherClusterError: Set `temp_dir` of this cluster to a directory of its own, or stop the other cluster by its own configuration.
  DataNotFoundError: Correct the name or the path, or put the file into that directory.
  "the planted defects are not installed; run this command in a clone of sage-cluster-lab": Run it in a clone; the defects are part of its tests.
  "the box was not built: …": Fix the errors in the message. For Vagrant, `SAGE_BOX` can name another box.
  DefectsError: Update the defect's `find` text to match the current source.

  # Values
  "cannot …: …": Check the path and its permissions, then try again.
  ValueError: Write the value as the message says.
  ShellSyntaxError: Correct the command in the imported file; `bash -n` shows where its syntax is wrong.
  TypeError: "Pass the argument by keyword, with the type that the message names: `stop_workers(names=[\"worker-1\"])`."
  "the key is …, expected a dotted name, such as head.head_port": Look the key up in docs/configuration.md.
  KeyError: Use one of the names in the message.
  "HTTP status …": Check the dashboard's log (`sage-cluster logs head --log dashboard.log`).

  # Verdicts
  InfraError: Repair the lab or this machine as the message says, and run the test again; this error says nothing about the cluster.
  InconclusiveError: Run the test again; if it stays inconclusive, lengthen the fault or the soak (`--variable SOAK:15m`).

  # A node
  "the head started, but Ray does not call it ALIVE": Check the head's gcs_server.out (`sage-cluster logs head`), then restart it.
  "cannot connect: …": Check that the controller has a route to the node, then try again.
  DamagedManifestError: "Deploy that version of the project again, instead of rolling back to it."
  DeployError: "Do what the message says and deploy again: what arrived is kept, and the node keeps its old release until then."
  "there is no release before …; releases here: …": Deploy the version that you want.
  "the manifest names '…', which would lie outside of the release": Do not deploy this package; its wheel is not to be trusted.
  "… does not work on this node: …": Correct the project, or install what it lacks on the node, then deploy again.
  "importing … did not end within … s": Check what the package does on import, or raise deploy.timeout.
  "importing … ended with status …: …": Fix the error in the message, then deploy again.
  EnvironmentNotFoundError: Correct conda_env, python_path or ray_command. `sage-cluster config check --resolve` shows where this node's value is set.
  TokenError: Make cluster.auth and cluster.auth_token_path match the running cluster, or restart it.
  StorageNotSupportedError: Set recovery.keep_workers to false, or install a Ray for Linux that has this storage on the head.
  LogNotFoundError: Name a log that the message lists; a head that never started has none.
  ConnectionError: Check which program listens on this port (`ss -ltnp`), then try again.
  "two connections in a row broke before a command could be sent": Check whether the machine is overloaded or restarting, then try again.
  "the connection closed before the command finished": Check whether the machine is overloaded or restarting, then try again.
  RayDoesNotAnswerError: Check with `sage-cluster status` that the head is running; on a busy machine, try again.
  RayStartFailedError: The message shows the end of Ray's own logs, and the remedy if the cause was a setting, memory, a limit or load.
  StartError: Do what the message says on this node, then start it again.
  ForeignRayError: "Set head.temp_dir or worker.temp_dir to a directory that only this cluster uses, or let the named user stop that Ray."
  VersionMismatchError: "Install the head's Ray and Python on this node, or correct ray_command, python_path or conda_env; when all nodes were upgraded, restart the whole cluster, without --rolling; cluster.version_check: false leaves the check to Ray."
  NodeBusyError: Check what that process is doing on the node (`ps -fp PID`).
  "the supervisor, process …, survived SIGKILL": It is stuck in the kernel (state D in ps); check the controller's disks.
  "the …'s lock cannot be opened: …": Give this user write access to the configuration file's directory. If its file system has no locks, move the file.

  # A cluster for a team
  "--force ends the work that --drain would wait for: leave out one of them.": Use `--drain` for maintenance, and `--force` for a worker that hangs.
  "… cannot be made: …; make room there, then try again": Free space or inodes in the node's `sage_home`.
  "… cannot be changed: …; delete it by hand": Log in to the removed worker, and delete `~/.sage`.
  "… cannot be written: …; free some space there": Free space or inodes in the node's home directory.
  "--auth restarts the head and changes the file: leave out --rolling and --dry-run.": Run `sage-cluster restart --auth` alone.
  "recovery.enabled is false, so nothing would be repaired": Run `sage-cluster config set recovery.enabled true`.
  "the supervisor on the head cannot repair …": Run `sage-cluster start` when that node answers; it authorises the supervisor's key there.
  "the service would not reach …": Use a key without a passphrase; for `--on head`, name the nodes as the head knows them.
  "sage-cluster does not work as a service: …": Correct the error in the message, then install it again.
  "Ray calls it …: …": Fix the error that Ray reports for the application or job, deploy its code, and start again.
  "the Serve config cannot be read: …": Set work.serve to a file in the format that `serve build` writes.
  "expected …": Set work.serve to a file in the format that `serve build` writes.
  AuthorizedKeysError: Give the cluster's user write access to `~/.ssh` on that node.
  NewerClusterFileError: Upgrade sage-cluster-lab on this controller.
  StartRequestNotReceivedError: Start again.
  RecordError: Try again; if it persists, report it.
  "… to go ahead anyway, add --no-check (check=False in Python) …": Fix the errors printed before it, then repeat the command.
  NotAMemberError: If the machine belongs to the cluster, run `sage-cluster scale add` with its address; otherwise `scale remove`.
  StoppedMeanwhileError: See `sage-cluster status` for who stopped it. To start it anyway, stop it once more, then start it.
  SupervisorHomeError: Do what the message says on the head, then run the command again.
  SystemdError: Do what the message says, then run the command again.
  WorkError: Do what the message says, then run `sage-cluster start`; running nodes are left alone.

  # The lab
  FaultUnsupportedError: Choose another fault, or a provider that supports it (`sage-lab faults matrix`).
  CannotApplyFaultError: The fault was not injected and nothing was changed. Bring the node into the state that the message asks for.
  "unknown fault '…'…": See `sage-lab faults list`.
  "option … cannot be …": Choose one of the values in the message.
  "'…' cannot be injected: …": The message says why, and what was undone; bring the node into the state that the fault asks for.
  FaultError: Check that the node is running and reachable (`sage-lab status`), then inject the fault again.
  "no rootless lab is possible here: …": "If a kernel setting refuses user namespaces, the message has the command that changes it."
  "this user cannot create tap devices, which the machines need for their network": Run `sudo chmod 666 /dev/net/tun`, or `sudo modprobe tun` if the device is missing.
  "cannot determine when it booted: …": Check that the node answers (`sage-lab ssh NODE uptime`).
  OSError: Check which program listens on port 22 of the node.
  ConnectionRefusedError: Check with `sage-cluster status` that the head runs, and that `head.dashboard` is true.

  # Keywords of the suites
  ManagersError: Correct the name or the module as [`sage-test compare`](commands.md#sage-test-compare) says.
  AdapterError: Check that the lab is up, and [which SAGE you chose](sage.md#choose-what-is-tested).
  "--managers: '…' is no directory that has …, no module that Python finds, and no file of commands; correct it": Name `sage`, the directory above `sage_cluster`, a module or a YAML file.
  "--test '…' matches no test; 'sage-test plan' lists them": Copy the name from `sage-test plan`.
  "a later run has replaced failures; …": Run the whole suites again, and sign that run off.
  "a run is named twice; name each once": Check the directories on the command line.
  "… has newer runs in …; name those, or else …": Name the directories of the runs that you sign off, or the output.xml itself.
  "… is from a dry run, which tests nothing; run the suites": Run them without `--dryrun`.
  "these runs tested the builds …; name the runs of one build": Repeat the older runs on the build that you sign off.
  "… has no … beside it, which lists the tests that its run left out; keep the whole directory of results": Copy the run's whole directory, and name that.
  DriverScriptError: Read the script's error in the message, and the evidence that the failed test names.
  NewerRunError: Upgrade sage-cluster-lab, or choose another output directory.
  "robot refused to rerun the tests; correct its error above": Restore the suites that the run had, or run them anew.
  "these are not parts of one run: …": Give every shard the same suites and options.
  "the run in … broke off, so it cannot be rerun; run its suites again": "`sage-test verdict` shows the results that it has."
  "…; a start could not be recorded, so nothing was stopped": Free space beside the configuration, or let this user write there.
  AssertionError: See the step in log.html, and the evidence that the failed test names.
  GapError: Run the test on a lab that can do it, or give it the tag that the message names.
  RuntimeError: Report it with the log.html of the run.
  ModelMismatchError: Repeat the run with its seed ([running-tests.md](running-tests.md)), and start at the first line that differs.
  "SAGE_ACCELERATION is kvm, but KVM does not work: …": Do what `sage-lab doctor` says about KVM, or unset SAGE_ACCELERATION to emulate.
  "the machine runs, but has not finished its boot or its provisioning": Run `vagrant up`, which completes the provisioning.

# Causes that the message and its remedy do not explain.
why:
  # SSH
  "the name does not resolve: …": "Nodes of a lab have names only inside the lab's network: put `sage-lab exec --` before the command."
  "its host key … is not in …": "This is the first connection to this node."
  "the connection was refused: nothing listens on this port": "The machine answers, so power, cabling and a firewall that drops packets are ruled out."
  "the SSH handshake failed: …": "sshd drops connections beyond `MaxStartups` (10 by default) when many log in at once. The connection is retried with backoff (`ssh.retries`); if that is not enough, lower `ssh.max_connections`."
  # Ray
  "'ray start' …… ……": "A failed start is retried once. If nodes share a machine, set `cluster.start_concurrency` to its cores plus one."
  "the head's GCS at … does not answer from this node: …; set head.bind_host to an address of the head that the workers reach and restart, or let the head's firewall accept all TCP from them": "Usually a firewall on the head. The address is the one that the head is bound to; 127.0.0.1 means that it had no network when it started."
  "recovery.keep_workers needs Ray's RocksDB storage of the GCS (gcs_storage_path), which …; install a Ray for Linux that has it (…), or set recovery.keep_workers to false": "The head's Ray is too old for it, or not for Linux."
  "Ray … on Python … would run here, but … Ray … on Python …; nothing was started. All nodes need the same Ray and Python versions: install them, or let ray_command, python_path or conda_env name the right one…. To have both installed, set cluster.python_version and cluster.ray_version": "By default, Ray needs exactly the same Ray and Python versions (3.11.7, not 3.11.8) on all nodes. If the head reports this, its `ray_command` and `python_path` name two installations."
  "the version of Ray cannot be determined: …: …": "If it ends with `it cannot import Ray`, either `python_path` names a Python without Ray, or only a wrapper makes Ray importable. Correct `python_path`, or set the wrapper's variable, such as `PYTHONPATH`, in `setup_commands` or `env`."
  "… is a wrapper, and no Python is at …; set python_path to the Python that it runs": "That Python must import Ray without the wrapper. Its directory is added to `PATH`, so jobs call it by its file name, such as `python3.11`."
  # Deployment
  "… … here, but … on the head …; nothing was sent": "A project is resolved for one Python and one Ray."
  "the node sent no heartbeat for … s": "The node or its network failed during the transfer. Complete files are not sent again."
  # The lab
  "no container engine answers: …": "`docker` cannot reach an engine. `DOCKER_HOST` selects another one; under `sudo`, root's environment applies. In a clone, `sudo scripts/with-docker.sh COMMAND` starts one for a command. For a sweep: if the lab's engine is gone for good, so are its containers; unmount what is below the lab's directory and remove it."
  "the container engine runs on another host or in a virtual machine (its kernel is …)": "Docker Desktop, or a remote `DOCKER_HOST`. `--provider container` needs no engine."
  "the engine already has objects (…) of a Compose project …": "A lab of this name keeps its state elsewhere, or the Compose project is unrelated. Nothing was touched."
