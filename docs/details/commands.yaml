# Markdown that `make docs` adds to the entries of commands.md, by their headings. Links are relative to that page.

sage-cluster: |
  ### Cluster set-ups

  | set-up | behaviour |
  |---|---|
  | conda, mamba, micromamba, pixi | found by name in the usual places, or through `setup_commands` or the login shell; activation scripts run |
  | venv, uv, poetry | selected by `python_path` or `ray_command`; `uv run ray` never syncs |
  | `pip install --user`, `uv tool`, `pipx`, pyenv | `ray` is found in `~/.local/bin` or on the login shell's `PATH` |
  | `module load`, which a Python needs first | put that into `setup_commands`; if the node's `python3` is older than 3.9, name a wrapper script as `python_path` |
  | variables or an activation in `~/.bashrc` | Debian's file skips them outside a terminal; put them into `env` or `setup_commands` |
  | sh, bash, zsh, tcsh or fish; login scripts that print, are slow, or read standard input | work |
  | RSA, ECDSA and Ed25519 keys; certificates; the agent | as with `ssh` |
  | `~/.ssh/config`, with jump hosts and proxies | read by `ssh -G`; the cluster's configuration takes precedence. `StrictHostKeyChecking no` accepts new keys, but no changed ones |
  | `ControlPath`, `PKCS11Provider`, `HostbasedAuthentication`, `KnownHostsCommand`, `VerifyHostKeyDNS`, `NoHostAuthenticationForLocalhost`, `BindInterface`; lists of algorithms; passwords and Kerberos | not followed; a failed login names the option or method |
  | `127.0.1.1 HOST` in `/etc/hosts`; IPv6 only; sshd's `MaxStartups` and `MaxSessions`; Linux before 5.3 | work |
  | several nodes on one machine; a home directory shared by all nodes | each node has its own directory, ports and logs, except on [older Ray](#ray-before-255) |
  | a new host name | the node keeps its [state files](state.md#files-on-a-node), unless it is a container or its network cards change too |
  | a temp cleaner empties `temp_dir` | the node is `incomplete`, and is restarted |

  ### Interrupted commands

  After Ctrl-C, a crash or a lost connection, repeat the command, from any controller. `status` names it until then, or until a later command
  has superseded it. A colleague who repeats a start, restart or `reconcile` applies your edits too, and may have to wait for
  `cluster.lease_timeout`. For a deployment they need the project; for a cluster's very first start, your file.

  While `status` names an interrupted `deploy --rollback`, repeating it skips the nodes already rolled back. Otherwise it goes back one
  more release.

  ### Ray before 2.55

  A worker of these releases ignores its own `temp_dir`, and uses the head's path on its own machine. Choose a `head.temp_dir` that the
  workers' users can create, with space on all nodes. Nodes on one machine need the same user, and share one session and its logs.

sage-cluster config import: |
  #### Import formats

  The import lists each omission with its reason, on the terminal and in the file's comments. Omitted keys get this project's defaults,
  [not SAGE's](sage.md#migrate-from-sage).

  | format | hosts |
  |---|---|
  | `ray up`, provider `local` | `head_ip` and `worker_ips`. With `external_head_ip`, that becomes `head.host`, and `head_ip` becomes `head.bind_host`. `docker:` becomes an [image](deploy.md#run-ray-in-an-image). Cloud providers are refused |
  | SAGE's later format | `head_ip` and `worker_ips` |
  | SkyPilot node pools | the pool's first host is the head; `--pool` selects a pool |
  | Ansible inventory: INI, YAML or `ansible-inventory --list` | all SSH hosts; `--pool` selects a group |
  | one `[USER@]HOST[:PORT]` on each line | read as an inventory without groups; a host with another user or port is a further node |

  The start commands of `ray up` are parsed, and never run.

  | source | result |
  |---|---|
  | `A=1 ray start OPTIONS` | `env`, and keys such as `num_gpus`, or `ray_args` |
  | `conda activate ml` | `conda_env` |
  | `export`, `cd`, `ulimit`, `module load`, `source` of an activation script | `setup_commands` |
  | other commands, and wrappers | omitted; for `uv run`, set `ray_command` yourself |

  In SAGE's later format:

  - `auth.ssh_user`, `ssh_private_key` and `connect_timeout` move to `ssh`;
  - `ray.worker_*` keys move to `worker`, and the other ports, hosts and directories of `ray` to `head`;
  - `ray.num_cpus`, `num_gpus` and `object_store_memory` apply to both.

  Ansible's groups and variables are resolved in Ansible's order, with the defaults of `ansible.cfg`. Vaults, inventory plugins and templates
  other than `{{ name }}` are not evaluated. The head is guessed from names such as `head` or `master`, or else is the first host, so check it.

sage-cluster start: |
  #### Checks before a start

  `start` and its dry run check each node's addresses, ports, GPUs, memory, `temp_dir`, versions and clock, and name remedies. From Ray 2.51 on,
  `RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL: minor` in a worker's `env` allows another patch level of Python.

sage-cluster stop: |
  `stop` stops the nodes that it reaches and fails for the rest. A head that missed the stop is not restarted; if it still runs, an installed
  supervisor stops it on learning of the stop.

  The dry run, the question and the result of a command that stops a node name the jobs, the last replicas of a deployment and the actors
  without restarts that end with it. With TLS they can only say that this is unknown.

sage-cluster restart: |
  #### Checks before a restart

  Restarts and `head move` first run the checks of a dry run. `--no-check` skips them. They miss failures that occur only once
  Ray's servers run.

  | command | if a node could not start again | a worker that is down |
  |---|---|---|
  | `restart`, `head restart`, `head move` | nothing is stopped | does not block it |
  | `worker restart` | that worker is not stopped | does not block the others |
  | `restart --rolling` | nothing is stopped | is started first |

  #### Serve applications in a roll

  A declared application runs one release, which `status` shows, even while the nodes run several. A restart of all workers moves it to the
  deployed release; a restart of only some does not. A deployment in its own image is not moved.

  - A roll does not wait for an application that was down before, or a deployment that has scaled to zero. A broken release shows there only
    at the next request.
  - A deployment's only replica ends before its successor runs. The roll names it, and asks at a terminal.
  - Requests that outlast `cluster.drain_timeout` fail, and the result names their deployments.

  #### An upgrade of Python, Ray or the image

  A rollback restores the previous environment with its code, but undoes no other edit of the file. A declared job counts as started once it has
  succeeded, or has run for 20 s after its `ray.init()`, or for a minute in all. A later failure does not undo the upgrade.

  With `--no-check`, only the head can refuse or undo an upgrade. Until the restart, repairs, new workers and rolls keep the running
  environment. Afterwards, repeat `supervisor install --on head`, as the service runs on the old Python. The supervisor cannot watch a
  reinstalled machine without any Python; run `start` then.

  The deployed code follows the upgrade. If it came from this controller and its source still exists, it is built again from that source as it
  is now, with a warning if that has changed, or from a newly set `deploy.project`.
  Otherwise, and after a rollback, [its files are copied](#how-a-node-gets-a-release). If neither
  works, the restart refuses. Releases of single nodes are not carried over.

sage-cluster reconcile: |
  #### The recorded definition

  The definition outlives a stop. Your file is not rewritten when a colleague changes it. The journal and the incidents stay on the machine
  that wrote them.

  | part | recorded when |
  |---|---|
  | the workers | a command starts one, or `scale`, `start`, `restart` or `reconcile` removes one |
  | node settings, including `env`; `recovery.keep_workers`; `cluster.keepalive`; whether a token is required | Ray has started with them on a node |
  | each declared job, Serve application and Serve option | Ray has accepted the work |
  | `ssh`, keys, timeouts, `deploy` and the rest of `recovery` | never: these are your own |

  To undo a colleague's change of a worker, use `scale`. For a setting or job, run `config set` (even to your file's value) or `config unset`,
  then `restart` or `reconcile`.

  #### A new copy of the file

  A copy that has never been used with the cluster has no earlier state to compare with. Its value counts as an edit if the cluster has never
  had that value, and the file was saved after the recorded one. `reconcile` removes what the copy lacks, unless it was added after the cluster's
  first start. A new file that was saved after the cluster was stopped replaces the whole definition.

  To avoid these guesses, edit a new copy with `config set`, or run `status` before you edit it.

  #### Reinstalled machines

  After the machines are reinstalled, the first operator or supervisor to use them restores the definition from its [cache](state.md). For a
  new cluster instead, end the supervisors (`recovery.enabled: false`, or `supervisor uninstall`) and start from a file in a new directory.
  Colleagues' old files then manage the new cluster, and count as predating it. They must delete a token file that
  `cluster.auth_token_path` names, and old host keys (`ssh-keygen -R HOST`).

sage-cluster deploy: |
  A directory that is no installable package goes onto Ray's `PYTHONPATH` as it is, without a test import.

  The next `deploy` repairs files that were edited or deleted, which it finds by inode, size and modification time. If you suspect the disk,
  delete `~/.sage/deploy/current/signatures.json` first, and every file is hashed again.

  #### Where dependencies come from

  The first matching row applies, and a `requirements.txt` that is not read is reported. `deploy.requirements` can name the same files.

  | the project has | its dependencies are |
  |---|---|
  | `uv.lock`, also at the root of its workspace | those of `uv sync --no-dev`. An outdated lock is refused, unless `UV_FROZEN=1` |
  | `poetry.lock` | the locked versions and sources of the group `main` |
  | `pylock.toml` | its packages |
  | a uv workspace, or settings in `[tool.uv]` or `uv.toml` | resolved by uv with those settings |
  | dependencies or sources in `[tool.poetry]` | resolved by uv with Poetry's constraints and sources. Only a lock guarantees Poetry's own choice |
  | a package that pip can build | those of its wheel, with pip's settings |
  | `requirements.txt`, or else `pyproject.toml` | those that it lists, with pip's settings. Paths are relative to the file, or to the directory above it |

  - **A package with a source of its own is always sent** from that source: a workspace member, a path, git, a URL or its own index.
    Local directories are filtered like any [upload](deploy.md#uploads).
  - **Extras** are chosen with `.[NAME]` in a requirements file beside `pyproject.toml`. There, `.` stands for the project's dependencies alone.
  - **Sources are built on the controller.** An extension needs the nodes' Python release there (`uv python install 3.12`), the nodes'
    processor, and no newer C library than theirs. Otherwise build its wheel elsewhere, and name that in the requirements.
  - **Passwords** come from an index's URL, `${NAME}` in a requirements file, `.netrc`, `UV_INDEX_NAME_PASSWORD` or
    `POETRY_HTTP_BASIC_NAME_PASSWORD`, each with its `_USERNAME`. Those stored by `uv auth` or `poetry config` are not used.
  - **A git URL's password** goes to git through its environment, which needs git 2.31. One in a dependency's own metadata is refused.
  - **`deploy.wheels` replaces every index**, so it must hold the locked versions. Git and URL dependencies still come from their sources.
  - **The result is cached** until a file of dependencies changes. To get newer versions without a lock, delete `needed/` in `deploy.cache`.

  If a job's `runtime_env` installs a package of the release too, the job imports that copy. Keep `sitecustomize.py` out of a job's working
  directory: it would hide the release's own, which loads the `.pth` files and sets that order.

  #### Replace a node's packages

  `deploy.replaceable` lets a release bring other versions than the node has installed. The node's own files do not change.
  Ray is never replaced: a lock with another Ray is refused.

  | entry | effect |
  |---|---|
  | `"*"`, or a pattern such as `"google-*"` | a matching package is replaced if the project needs another version. Special builds, such as torch 2.9+cu124, do not match |
  | a requirements or lock file | the same, for the packages in that file |
  | a package's name | the node's copy is ignored, even if it is a special build |

  Ray imports from the release too, so a version that `ray[default]` excludes is refused.

  #### Which release a node starts with

  | started by | release |
  |---|---|
  | `restart`, `head restart`, or any `start` or `reconcile` of a stopped head | the deployed one, on all nodes |
  | `worker restart`, `restart --rolling` | the deployed one, on those workers. Once all workers run it, new ones get it too |
  | a repair, `scale add`, `head move`, `worker start`, or `start` and `reconcile` while the head runs | the running one |

  While nothing is deployed, `scale add` builds `deploy.project` for the new worker, and `start` builds it for all nodes of a managed
  environment or an image.

  `deploy NODE` gives one node its own release. The node switches to it when you next start that node, and keeps it until a `deploy` to all nodes.
  A release that the head and most nodes have becomes the cluster's.

  The JSON of `status` has `running_release`, `deployed_release` and `restart_pending`, and each node's `release` and `deployed_release`.

  With node names, or while a node has its own release, `deploy --rollback` takes each node back to its own previous release.

  #### How a node gets a release

  The controller copies the missing files from a node that has them, and builds nothing. A node with another processor or Python gets the
  index's wheels of the same versions; your own extension needs a `deploy`. A node that cannot get or import its release is not started.

  A supervisor [on the head](operations.md#keep-the-supervisor-running) can copy releases, but may be unable to fetch packages or Python. Run `sage-cluster start` then.

  To give up deployed code, delete `deploy/current` in each node's `sage_home`, or in its `environments/current`. Once no node has it, as after
  all were reinstalled or got another `sage_home`, an operator's next command warns and goes on without code.

sage-cluster submit: |
  The options `--address`, `--headers` and `--verify` of `ray job submit` are not accepted. A lost connection is tried again for two minutes.
  For a declared job, `job status --wait` gives the outcome of its latest run. Ray stops a pending job only once it has got its resources.

sage-cluster status: |
  #### Causes

  `status`, the journal's event `diagnosed` and the [alerts](operations.md#alerts-and-metrics) have the `cause`, and as `evidence` the command that
  shows more. The repair does not wait for them.

  | cause | the node shows that |
  |---|---|
  | `reboot` | it has booted since Ray started, as after a power cut |
  | `terminated` | the raylet or GCS received SIGTERM |
  | `out of memory` | the kernel killed a process for lack of memory in the last three heartbeats; `sudo dmesg` says which |
  | `disk full` | the disk of `temp_dir` had less than 1 MiB left, or Ray's last error says so |
  | `agent died` | the raylet followed one of its agents |
  | `ray error` | the raylet or GCS aborted, or the raylet gave up on the GCS; `detail` quotes its error |
  | `files deleted` | Ray's sockets or logs are gone from `temp_dir` |
  | `address changed` | it lacks the address that Ray uses; the repair starts Ray at the new one |
  | `unknown` | nothing explains it, as after SIGKILL, a hang or a network outage |

  A silent node's cause is `unknown` until it is back. A reboot in an [image](deploy.md#run-ray-in-an-image) usually stays so, as does an OOM
  kill that no supervisor saw.

  #### Damaged nodes

  Some of Ray's servers can fail while the raylet runs on. `status` then shows the node as `damaged`. Its exit status stays 0, and the JSON has
  the state `running` with `damaged_parts`. The supervisor raises the alert `damaged`, and restarts only that part, at most
  `recovery.attempts` times in a row. Running work goes on.

  | part | failure | effect of the restart |
  |---|---|---|
  | `log_monitor` | it has ended, so drivers get no output from this node | running drivers get their workers' earlier lines again |
  | `client_server` | it has ended, so `ray://` addresses do not work | clients must connect again |
  | `jobs_api` | a request got no answer within `cluster.answer_timeout`; `status` waits a sixth of that | the dashboard restarts, and `submit` reconnects |
  | `dashboard` | it has ended; `status` shows this as an [incident](architecture.md#the-supervisor) | the same |

  A Ray Client server or an agent that runs but refuses work goes unnoticed, and so do deleted log files of a running Ray. A
  [health check](operations.md#health-checks) can test what your work needs.

  #### Flapping

  A node is *flapping* from its third relapse in a row, each within `recovery.stable_after` of a recovery without a repair. It then has one
  open incident and one alert, until it has run for that long or needs a repair.

sage-cluster ssh: |
  On a stopped node, the command lacks the variables of `env`.

sage-cluster supervisor install: |
  Packages that the service lacks on the head are fetched on your machine. `start`, `restart`, `reconcile` and `scale` update the service's
  configuration and keys.

sage-lab: |
  ### Environment variables

  sudo drops these variables; [set them after `sudo`](install.md#with-sudo). `make` has [its own](running-tests.md#make-variables).

  | variable | default | meaning |
  |---|---|---|
  | `ANSIBLE_CONFIG` | searched for, as by Ansible | the `ansible.cfg` that `sage-cluster config import` reads |
  | `SAGE_CONFIG` | `~/.sage/config.yaml` | the configuration file of `sage-cluster` |
  | `SHELL` | `/bin/sh` | the shell that runs a proxy command of `~/.ssh/config` |
  | `SAGE_FETCH_PREFIX` | set by `sage-lab exec --with-index` and the suites | a command that `sage-cluster` puts before pip, uv and the conda solver |
  | `SAGE_LAB` | derived from the Python environment, or from the `Vagrantfile`'s directory | the lab's name |
  | `SAGE_LAB_HOME` | `/var/lib/sage-lab`; without root `~/.local/state/sage-lab` | the state of all labs |
  | `SAGE_LAB_PROVIDER` | see [Providers](labs.md#providers) | the provider |
  | `SAGE_LAB_INVENTORY` | | the inventory, for `static` |
  | `SAGE_LAB_TOPOLOGY` | | the topology of labs that suites, pytest, `make` and `vagrant up` create; `sage-lab up` takes `--topology` instead. Without it, existing VMs keep their topology |
  | `SAGE_LAB_RAY` | the controller's | the Ray release on container nodes |
  | `SAGE_LAB_SHARED_DIRECTORY` | | a [directory shared by all nodes](keywords.md#a-shared-directory) |
  | `SAGE_MANAGERS` | `sage_cluster` | the [managers under test](sage.md#test-other-managers) |
  | `SAGE_SOURCE` | `0.2.3.3` | the [release or checkout of SAGE](sage.md#choose-what-is-tested) for `resources/managers/sage.yaml` |
  | `SAGE_RESULTS` | `results` | where pytest's evidence and the logs of a failed `up` go |
  | `SAGE_SLOWDOWN` | set by the suites | the lab's slowdown, passed to the drivers of jobs |
  | `SAGE_NODE_ADDRESS`, `SAGE_NODE_INTERFACE`, `GLOO_SOCKET_IFNAME` | set on each node | see [Distributed training](operations.md#distributed-training) |
  | `KEEP_LAB` | | `1` or `on-fail`: [keep the lab](running-tests.md#debug-a-failure) after a run; `warm`: [keep Ray too](try.md#run-again-warm) |
  | `PAUSE_ON_FAIL`, `RERUN`, `PROCESSES` | | the same as `sage-test run --pause-on-fail`, `--rerun` and `--processes` |
  | `REQUESTS_CA_BUNDLE`, `CURL_CA_BUNDLE` | | the certificates of a package index, as for pip |
  | `UV_FROZEN`, `UV_INDEX`, `XDG_CONFIG_HOME` | | as for uv, when [dependencies](deploy.md#dependencies) are resolved |
  | `GIT_CONFIG_COUNT` | | as for git; the logins of git dependencies are added after these settings |
  | `ROBOT_OPTIONS` | `--outputdir results`, set by `.venv/bin/activate` | further options for Robot Framework |

  For the box, which is the disk image of full machines:

  | variable | default | meaning |
  |---|---|---|
  | `SAGE_BOX_DIRECTORY` | `results/box`; outside of a checkout `sage-lab/box` below `XDG_CACHE_HOME` or `~/.cache` | where box and kernel are built |
  | `SAGE_RAY` | `ray[default]` as in `constraints.txt` | what pip installs into the box |
  | `SAGE_WHEELS` | | a directory of wheels to install instead: `pip download --dest DIRECTORY --python-version 3.11 --only-binary=:all: pip 'ray[default]'` |
  | `SAGE_MIRROR` | the host's apt sources on Debian 12, else mmdebstrap's | the Debian mirror |
  | `SAGE_UML_KERNEL` | the box's | another User Mode Linux kernel, with its modules in `../lib/uml/modules` |

  For Vagrant, whose own `VAGRANT_HOME`, `VAGRANT_CWD` and `VAGRANT_DOTFILE_PATH` are honoured too:

  | variable | default | meaning |
  |---|---|---|
  | `SAGE_ACCELERATION` | detected | `kvm`, with which `vagrant up` and `sage-lab doctor` fail unless KVM works, or `qemu`; suites [refuse any other lab](#which-lab-a-run-uses) |
  | `SAGE_BOX` | the project's | another Debian 12 box; it needs Ray in `/opt/sage`, or `SAGE_WHEELS` |
  | `SAGE_NETWORKS` | two free ones in 198.18.0.0/15 | the prefixes of the control and cluster networks: `198.18.2 198.18.3` |
  | `SAGE_AUTHORIZED_KEY_FILE` | `~/.ssh/id_ed25519.pub`, if it exists | another public key that may log in as `sage` |
  | `SAGE_POOL` | `default` | the libvirt storage pool for a new lab's disks; any other pool must exist |
  | `SAGE_CONSOLE` | `.vagrant/sage-lab/console` | the directory of the serial console logs |
  | `SAGE_PYTHON` | `.venv/bin/python` | the Python that has this project installed |

  The product sets the remaining variables for its own subprocesses. They are not public:

  | used by | variables |
  |---|---|
  | provisioning | `SAGE_NAME`, `SAGE_USER`, `SAGE_UID`, `SAGE_ENVIRONMENT`, `SAGE_HOSTS`, `SAGE_AUTHORIZED_KEY`, `SAGE_OPERATOR_KEY`, `SAGE_VAGRANT_KEY`, `SAGE_LAB_LISTEN`, `SAGE_CONTROL_ADDRESS`, `SAGE_CLUSTER_ADDRESS`, `SAGE_CLUSTER_LINK` |
  | `compose.yaml` | `SAGE_IMAGE`, `SAGE_MEMORY`, `SAGE_SHARED_MEMORY`, `SAGE_PROCESSES`, `SAGE_CONTROL_NETWORK`, `SAGE_CLUSTER_NETWORK` |
  | the managers on nodes | `SAGE_CLUSTER_HEAD`, `SAGE_CLUSTER_TEMP_DIR`, `SAGE_CLUSTER_FINGERPRINT`, `SAGE_CLUSTER_RAY`, `SAGE_CLUSTER_REMOVE_IPC`, `SAGE_CLUSTER_SHELL_STATE`, `SAGE_CLUSTER_USER` |
  | test runs and scripts | `SAGE_LAUNCH`, `SAGE_SECRETS_SCRIPT`, `SAGE_SERVE_CONFIG`, `SAGE_CONDA_REQUEST`, `SAGE_IDLE`, `SAGE_PARALLEL_LABS`, `NIGHTLY`, `FRESH`, `SAGE_START_NO_SERVICE`, `_SAGE_HANDED_BACK` |

sage-lab up: |
  #### Topology keys

  All keys of a topology are optional, and sizes apply to each node. A size is a number of bytes or has a unit (`1.5 GiB`, `2 GB`).
  A lab has at most 200 nodes.

  | key | default | meaning |
  |---|---|---|
  | `workers` | `2` | the number of workers, named `worker-1` and so on |
  | `spares` | `[]` | names of nodes outside of the cluster: up to 32 lower-case letters, digits and hyphens, starting with a letter |
  | `memory` | `2 GiB` | memory for the node's processes. A container keeps its files in memory, so it meets the OOM killer when both together reach `memory` plus `disk` |
  | `disk` | `2 GiB` | writable space; on full machines, the size of `/tmp/ray` |
  | `shared_memory` | `512 MiB` | the size of `/dev/shm`, which holds Ray's object store; ignored by `vagrant` |
  | `processes` | `8192` | the limit on a container's processes and threads, at least 64 |
  | `cpu_shares` | `1024` | the lab's CPU weight against other labs; together they weigh as much as one host process; `container` only |
  | `ray` | `null` | [another Ray release](running-tests.md#other-ray-releases), such as `2.49.2`; `container` and `compose` only |

  #### Inventory keys

  The machines have [further requirements](labs.md#existing-machines). Relative paths on the controller start at the inventory's directory.

  | inventory key | scope | default | meaning |
  |---|---|---|---|
  | `user`, `key` | all | required | the SSH user, and its private key on the controller |
  | `known_hosts` | all | `~/.ssh/known_hosts` | the machines' host keys |
  | `temp_dir` | all | the lab's own; `/tmp/ray` if dedicated | Ray's directory. Unless dedicated, `/tmp/ray` and a directory with a Ray session are refused |
  | `dedicated` | all | `false` | `true` if [nobody else uses the machines](labs.md#shared-machines) |
  | `log_dir` | all | the lab's own; the managers' default if dedicated | where the logs of ended sessions are kept |
  | `num_cpus`, `object_store_memory` | all | detected by Ray | each node's resources |
  | `port` | all, or one machine | 22 | the SSH port |
  | `become` | all, or one machine | `sudo` | `sudo` without a password, `login` as root with the same key, or `none` |
  | `python`, `ray` | all, or one machine | `python3`, `ray` | paths on the machine; the same on all workers |
  | `machines` | all | required | the list of machines |
  | `name` | one machine | required | the node's name |
  | `role` | one machine | `worker` | `head` (exactly one), `worker` or `spare` |
  | `host` | one machine | its name | its name or address in the cluster |
  | `control_address` | one machine | none | a second address, used only by the lab |

sage-lab exec: |
  To use a configuration of your own on a lab, set `head.host: head` and `workers_ssh_hosts: worker-1,worker-2`. Copy `ssh.user`, `ssh.key_path`,
  `ssh.known_hosts`, `head.ray_command` and `remote.ray_command` from the file at `sage-lab exec printenv SAGE_CONFIG`.
  Run `sage-lab exec -- sage-cluster --config FILE start`.

sage-lab faults: |
  #### Hooks of a fault plugin

  - A probe returns what is still wrong, or `""`. It is repeated for 15 s after the injection, and for 30 s after the healing.
  - `heal_hook` is repeated too, and may run in another process, so it must be harmless on a healthy machine. It may wait for a long boot.
  - `Traits` say what the fault kills, whether it is instant, where it can be, and whether its node stays down. Tests aim and judge by them.
  - A plugin that cannot be loaded is named in a warning. If its fault is active, other faults still heal, and `sage-lab down` names that one.

sage-test init: |
  | file | purpose |
  |---|---|
  | `robot/application.robot` | the suite of [`sage-test try`](try.md), if there is a Ray application. Add its right answer with `expect=` |
  | `robot/lifecycle.robot`, `robot/faults.robot` | the standard lifecycle suite, and a table to [extend](writing-tests.md) |
  | `incidents.xlsx`, `requirements.csv` | a workbook of faults, and the list for a [sign-off](running-tests.md#sign-off-a-release) |
  | `Vagrantfile`, `resources/topologies/default.yaml` | the lab's machines |
  | `.github/workflows/cluster.yml` | the [workflow](ci.md) |
  | `robocop.toml` | the [style rules](writing-tests.md#find-mistakes) |
  | `robot.toml`, `.vscode/extensions.json` | settings for RobotCode |
  | `.gitignore` | ignores results and Vagrant's state |

  A checkout of SAGE gets [a job for its managers](sage.md#test-each-pull-request) instead.

  Of several applications, a manifest comes first, then a Serve config, a service's script and a job's script. `--application` names another.

  Other standard resource files are imported as in `Resource    ${SAGE_RESOURCES}/ssh.resource`.

  #### File lookup

  A name is looked up in your project, then as a path, then among the standard files. The project is the nearest directory, at or above the
  working directory, that has `robot.toml`, `Vagrantfile`, `pyproject.toml` or `.git`.

  | kind | directory | example |
  |---|---|---|
  | suite | `robot/` | `sage-test run failure` |
  | workload | `resources/workloads/` | `Start Workload    my service` for `my_service.py`; a path must end in `.py` |
  | job | `resources/jobs/` | `Run Driver Script    report.py` |
  | [application](applications.md) | `resources/applications/` | `Submit Job    python job.py    working_dir=etl` |
  | topology | `resources/topologies/` | `sage-lab up --topology ten-workers` |
  | project to deploy | `resources/projects/` | `Use A Directory As The Project    ${EXECDIR}/service` |

sage-test check: |
  A step that is probably a slip gets a warning. In a real run, these slips make the test inconclusive, because they lose a check:

  - a step inside `[Documentation]` or `[Tags]`, or without indentation;
  - a variable without its `$`, a condition in two cells, or a value that begins with `#`;
  - `The Cluster Is Running` after `Then`, where it starts the nodes itself.

  A test without a check, and one space before a named argument (`python job.py timeout=30`), are only listed as not checked. Write
  `timeout\=30` if it is text.

  Values are followed into your own keywords, `VAR` and plain `FOR` loops, but not past a condition. A value that a step returns is checked only
  in the run. A real run warns of only some mistakes beforehand, so use `check` before a long one.

sage-test run: |
  #### Which lab a run uses

  A run uses a lab that is up, unless it has a stopped node or an active fault, belongs to another run, or contradicts `SAGE_LAB_PROVIDER`,
  `SAGE_LAB_RAY` or `SAGE_ACCELERATION`. Surplus workers stay outside of the cluster. If a new lab does not come up, its logs are kept in
  `results/failed-up/`.

  #### Cancelled runs

  After a killed run or `KEEP_LAB=on-fail`, the next run on that lab heals the faults, stops the cluster and restores the lab's configuration.
  It does not undo a test's other changes on the nodes, such as files and their permissions.

  If a run is killed, or Robot crashes or fills the disk, `sage-test verdict results/output.xml` reads the finished tests from
  `output.xml.partial`. One more, inconclusive entry, "Rest Of The Run", stands for the others. There is no `log.html`, and the run
  cannot be rerun. A parallel process that broke off, or a shard that is missing from a merge, gets the same entry.

  If `sage-test run` cannot begin, for example because no test matches, the last run's files are in `results/.earlier`.

  #### Secrets in the results

  | where | what is left out |
  |---|---|
  | options, settings and command lines | a variable of the type Secret, a URL's login, and any value whose name ends in `key` or has a word such as `password` or `token` |
  | the configuration in the evidence | also comments, commands such as `setup_commands`, and all values of `env` except Ray's own settings |
  | collected logs | the values that were left out of the configuration, unless they are paths or have fewer than 8 characters |
  | evidence of existing machines | other users' files and logs, and the arguments of every program but the cluster user's Ray |

  #### When a slow test is infra

  A missed deadline is infra, not failed, if the lab was starved of CPU for at least 40 % of the step's time: for example, 12 s of a step of
  30 s. Under `stall at most`, a tenth of the wait is enough if it covers the excess. A failed operation or a node's wrong state counts only if
  its [result](python-api.md#operationresult) or status has `timed_out`.

  | lab | starvation, besides a stall of the host |
  |---|---|
  | containers, and User Mode Linux as root | other programs' CPU use, from the pressure statistics of the lab's cgroup; it needs a cgroup v2 mount |
  | VMs | the time that their CPUs wait for the host's |
  | VMs and User Mode Linux | more than two runnable tasks for each CPU of a machine; with four, half of the time is lost |

  The load of `cpu hog` never counts.

sage-test try: |
  #### What try detects

  `-- python script.py` makes a script with a Serve deployment a job, unless you pass `--ask`.

  - **Files.** The project is uploaded if the script imports or names another of its files. `--working-dir` overrides that.
  - **The request.** Without `--ask`, it is `GET /`, or a Serve config's first route if none is at `/`.
  - **Packages.** They come from the project's files, [as for `deploy`](deploy.md#dependencies). Without such a file, only Ray's extras and a few
    common imports such as `numpy` are recognised; name all others with `-r`. To install no packages, pass `-r ray`.
  - **Ray.** A project that pins another [supported release](install.md#support-matrix) gets it on a container lab. `SAGE_LAB_RAY` overrides the pin.

  The cluster has a `cluster.keepalive` of 10 s, so that a power cut costs little time; `--env RAY_grpc_client_keepalive_time_ms=300000` tests
  [Ray's default](operations.md#fast-failover).

  #### The default faults

  Each fault targets only one task function, and the faults take the functions in turn. In a pipeline of `load`, `train` and `save`, one fault
  may hit only `load`, so keep the first six default faults to hit `train` and `save` too.
  A service is redeployed if a fault leaves all replicas of a deployment on one node.

  `frozen` and `isolated` last 8 s, which exceeds the default stall limit. `cpu hog` runs with `niceness=15`, the priority of Ray's workers.

  - `--dependency` takes the arguments of `Start Dependency`, quoted as for a shell. Each dependency is killed, powered off, frozen and
    isolated; the default promises on availability do not apply to these rows.
  - Writes that are read back get the promises `lose no write` and `show no duplicate`, unless `--should` names a promise about writes.
    On containers, the default rows that cut the store's power leave out `lose no write`, which [cannot be shown](applications.md#dependencies) there.
  - `--upgrade` adds a row without a fault. With `--fault`, the upgrade happens during each of those faults instead.

  #### Manifests

  The first RayJob or RayService of a YAML or JSON file counts, and options override its cluster. Whatever the lab ignores or scales down is
  printed before the run, and shown in the report.

  | the manifest's | in the lab |
  |---|---|
  | `clusterSelector` | the RayCluster of that name in the same file and namespace; without it, the default cluster |
  | worker groups | their initial size, and at least one worker each. At most 4 workers in all, or 2 on other labs than new containers. Nothing autoscales |
  | limits and group `resources` for CPUs, memory, GPUs and TPUs | logical resources, with at most 8 CPUs per node |
  | `rayStartParams` | `num-cpus`, `num-gpus`, `memory`, `resources`, `labels`, `system-config`, and `object-store-memory` up to 400 MB |
  | Ray release, from the tag of Ray's own image, or else `rayVersion` | that release, if it is [supported](install.md#support-matrix) and the lab is new containers; otherwise the lab's own. `SAGE_LAB_RAY` overrides it |
  | `RAY_*` variables | set on the group's nodes, except addresses, credentials and storage. Ray's own keepalive of 5 minutes applies unless one of them sets it |
  | other variables | set for the application on all nodes. Where groups differ, a job's driver gets the head's value, and tasks and actors the last group's. Pass those from a Secret as [secrets](try.md#your-own-application) |
  | ConfigMaps in the same file | read-only files at their `mountPath`, and variables |
  | `pip` and `uv` packages | requirements. The image is not used: name its packages with `-r` |
  | a `working_dir` URL | replaced by local files: those beside the manifest or above it in the project, or `--working-dir` |
  | GCS fault tolerance | `recovery.keep_workers`, from Ray 2.60 on. For `--fault 'head lost'`, an older release is replaced by the installed one |

  Nodes get KubeRay's label `ray.io/node-group`, and those of a RayService its default timeouts.
  A head with CPUs takes work, as in production, and only `head lost` hits it there. Pass `--head-cpus 0` if a row is inconclusive for that reason.

  #### Warm runs

  Each run removes its application with its processes, actors, dependencies and new files. Other packages or cluster settings restart Ray, and
  another number of workers or Ray release makes a new lab.

  - Only machines that a run created are kept warm, not those of `sage-lab up`, `vagrant up` or an inventory.
  - Ray keeps its daemons' logs, its key-value store, the packages that a script uploads itself, and its records of ended jobs and actors,
    which include their environment. Serve's own metrics go on counting, so `Metric Should Be` is inconclusive for them.
  - An unchanged list of packages is not resolved again, so it gets no newer releases.

sage-test explore: |
  It injects one fault at a time, for up to 10 s, into workers with work, dependencies and a shared directory that is in use. Wrong results, bad
  writes and a missing recovery are failures; availability counts only with `--should`. The setup and the replays of a failure are not part of
  `--minutes`. The summary lists the untested pairs of fault and target, and `results/explore/search.json` lists every run.

sage-test verdict: |
  The summaries name the lab, and list the steps that were not checked. In JUnit, failed and flaky tests are failures, infra and
  inconclusive ones errors, and known failures are skipped; `type` has our outcome, and properties have the tags. The JSON summary has these keys:

  | key | value |
  |---|---|
  | `format_version` | see [upgrading.md](upgrading.md#stored-files) |
  | `verdict` | the run's verdict |
  | `status` | its exit status |
  | `lab` | the name, provider, acceleration, versions and nodes of each lab; `null` if none was recorded |
  | `counts` | the number of tests per outcome, omitting zeros |
  | `managers` | the name, version, path and commit of the managers |
  | `metadata` | the run's metadata, as from robot's `--metadata Build:RC-1` |
  | `last_failures` | a line for each test that failed in the last run, which begins with `gone:` if it has passed unedited |
  | `requirements` | for a [sign-off](running-tests.md#sign-off-a-release): each one's name, text, state, and tests with their results |
  | `tests` | one object per test, in run order, with the keys below |
  | `name` | the test's full name |
  | `outcome` | a verdict, `known` or `skipped` |
  | `seconds` | its duration |
  | `flaky` | whether it passed only on a rerun |
  | `message` | why it did not pass |
  | `place` | its file and line |
  | `tags` | its tags |
  | `run` | its run's directory, if several runs have the same tests; the test also has its own `lab` |
  | `tickets` | those of its known failures |
  | `documentation` | its documentation, or its row's notes and own columns |
  | `not_checked` | the checks that its steps could not make |
  | `rows_not_run` | the rows of its table that were not run, each with the reason |
  | `rows` | the results of its job's or service's rows |

  #### Rows in JSON

  | key of a row | value |
  |---|---|
  | `fault`, `target`, `upgrade` | the row's arguments; empty if the application failed before any row |
  | `outcome` | the row's own verdict. Its test can still fail, as by leaving a process behind |
  | `summary`, `details` | one line, and further lines of evidence; empty after an error that only `message` describes |
  | `advice`, `notes` | lists of sentences: what would help, and what a search left untested |
  | `hit`, `not_hit` | the components, for the target `each component` |
  | `injections` | one object for each time that the fault was injected and judged, with the keys below |
  | `nodes`, `begin`, `end` | the fault's nodes, and the period of the traffic or the job's run, in seconds since the test began |
  | `promises` | objects with `promise`, `state` (`held`, `broken` or `not shown`) and `summary` |
  | `figures` | objects with `name`, `value`, `unit` (`s`, or empty for a count) and `without_faults` (a number or `null`) |

  Select figures by name: one that was not measured is absent, and later releases may add others.

  | application | figures |
  |---|---|
  | service | `requests`, `answered`, `wrong`, `longest stall`, `p50 latency`, `p99 latency`, `slowest latency`, `slowest first token`, `longest token gap`, `acknowledged writes`, `writes read back` |
  | job | `duration`, `finished calls`, `failed calls` |

sage-test compare: |
  #### A file of commands

  | key | default | meaning |
  |---|---|---|
  | `about` | required | a description |
  | `commands` | required | `start` and `stop`, and any of the others below. Tests that need a missing command need the tag `may-skip:managers` |
  | `files` | none | files that the commands read |
  | `timeout` | 150 | seconds allowed for a command |
  | `settle_timeout` | 10 | seconds allowed afterwards for the nodes to reach the expected state |
  | `ignores` | none | configuration keys that the manager does not support: a test that checks or changes them needs the tag `may-skip:managers` |

  | command | must |
  |---|---|
  | `start`, `stop`, `restart` | act on the cluster; `restart` is by default the other two in turn |
  | `start head`, `stop head`, `restart head`, `start workers`, `stop workers`, `restart workers`, `add`, `remove` | act on `nodes` |
  | `deploy` | send the project `deploy.project` to the workers |
  | `run` | run `command` on the node, at `port`, and fail if it fails or takes over `seconds` |
  | `status` | print the running nodes. Every check of a node's state compares them with the nodes |
  | `list workers` | print the manager's own list, as `host:port`. Checks of the configured workers then read it |
  | `add to list` | add the node to that list, and start nothing |
  | `identify` | print the manager's version for the report; it gets only `cwd` and `results` |
  | `prepare` | install the manager. It runs once in each suite, and its failure is `infra` |
  | `finish` | print a note for the report, at the end of each suite |

  Each command's whole output is kept in `manager-output/` of the results, with a link in `log.html`.

  Commands and files are Jinja templates. Values are shell-quoted in commands, and inserted verbatim in files, unless you add `| quote`.
  `{{ head.num_cpus | option("--num-cpus") }}` expands to the option and its quoted value, or to nothing if the value is unset.

  | placeholder | value |
  |---|---|
  | `head.…`, `worker.…`, `ssh.…`, `remote.…` | the lab's [configuration](configuration.md) |
  | `workers` | the workers that should be in the cluster after the command |
  | `listed` | the workers that were configured before the command |
  | `nodes` | the nodes that the command applies to |
  | `results` | the directory `manager-output/` |
  | `config` | the path of the configuration file |
  | `cwd` | the directory in which the run was started |

  `robot/failure.robot` also works without a supervisor: all nodes must run again in time after each fault, and repaired nodes must run a task.

  Commands do not report parallel starts, killed processes or drains. Steps that check those, or a key in `ignores`, need the tag
  `may-skip:managers`; those that check the detection of faults need `may-skip:supervisor`. They are then listed as not checked.

  #### A Python module

  ```
  robot --pythonpath DIRECTORY --variable MANAGERS:my_managers robot/lifecycle.robot
  ```

  The module needs two classes. Missing members are reported before the first test.

  `ConfigManager(path)` has `path`, `get(key)`, `set(key, value)`, `get_workers_ssh_hosts()`, `add_worker_ssh_host(host, port)` and
  `remove_worker_ssh_host(host, port)`.

  `ClusterManager(config_manager, report=...)` calls `report(node, state)` during operations, for the timeline, and has these methods:

  | method | returns |
  |---|---|
  | `start_cluster(wait=...)`, `stop_cluster(force=..., wait=...)`, `restart_cluster()`, `scale_cluster(action, "host:port")` | `OperationResult` |
  | `status_cluster()` | `ClusterStatus` |
  | `head.start()`, `head.stop()`, `head.restart()` | `OperationResult` |
  | `head.dashboard()` | a mapping with `session`; raises `SageError` if the dashboard does not answer |
  | `workers.start_workers(names=...)`, `workers.stop_workers(names=...)`, `workers.restart_workers(names=...)` | `OperationResult` |
  | `workers.execute_remote_command(host, port, command, timeout)` | `bool` |
  | `workers.simulate_failure(worker)`, `close()` | nothing |

  The types are in `sage_cluster.model` and the errors in `sage_cluster.errors`. Three attributes are optional, and tests that need a missing
  one need the tag `may-skip:managers`: `supervision` (`is_running()`, `states()`), `operations` (`journal.last(count)`) and `deployment` (`deploy`, `rollback`).

  Steps that can test only `sage_cluster`, such as those of its command line and its SSH connections, are a gap for other managers.

sage-test defects: |
  Only `caught` gives exit status 0. The defects show that particular tests can fail, not that the suites find every defect.

  | verdict | meaning |
  |---|---|
  | caught | one of the test's own checks failed, and the test passes without the defect |
  | survived | the test and its whole suite passed |
  | setup failed, teardown failed | only that part failed; leading assignments and `Given` steps count as setup |
  | control failed | the test also fails without the defect |
  | blamed on the lab | the test ended as infra or inconclusive |
  | not run, timed out | the test was skipped or not found, an import failed, or the run exceeded 15 minutes |
