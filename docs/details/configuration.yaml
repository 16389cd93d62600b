# Markdown that `make docs` adds to the entries of configuration.md, by their headings. Links are relative to that page.

Settings of every node: |
  ### Setup commands

  `setup_commands` prepare Ray's environment. Ray's limit on open files needs none: it is raised to 65,536, as far as the hard limit allows.

  The commands can run before any operation on a node, including `status` and dry runs. So those that start or stop Ray, kill processes, delete
  data, or remove or replace packages are skipped, and `config check` fails until you correct them. Scripts that an entry calls are not inspected.

cluster: |
  ### Keepalive

  The head's `--system-config` carries `keepalive` to every node and driver.
  Your own `RAY_grpc_client_keepalive_time_ms` in `head.env` disables the key; set that variable on all nodes, or Ray answers "too many pings".

  ### Packages and locks

  These rules apply with `python_version` and `ray_version`. Ray 2.61 needs Python 3.11 or later.
  Nodes may be x86_64 or, untested, aarch64. Their login scripts must not read standard input.
  `~/.sage/environments/current` links to the environment. Your pins may replace any package but Ray, within the versions that Ray allows.

  `3.12` means the newest 3.12.x when it is first resolved; name the patch release to get a later one.
  The files' names and SHA-256 digests are [recorded with the cluster](operations.md#change-a-shared-cluster),
  so later workers and colleagues get the same files. Another platform gets its own lock, with the same Python and Ray releases.

  | the controller has | do this |
  |---|---|
  | mirrors | set `deploy.conda_channel` to the URL of conda-forge's mirror, and configure pip as usual; `SSL_CERT_FILE` names a private CA |
  | no internet, but has installed these versions before | nothing: `deploy.cache` has the files |
  | no internet | copy `~/.cache/sage-cluster/packages` from a controller that has, add your project's wheels, and name it in `deploy.wheels` |

  ### How logs are pruned

  `cluster.log_max_size` applies once to the running Ray's logs and once to the saved ones. Each is also limited to a quarter of its disk.

  | logs | are in | are pruned |
  |---|---|---|
  | of the running Ray | `temp_dir` | to 90 % of the limit, while a supervisor runs. `status` warns beyond the limit, or beyond 1 GB without one |
  | of the last 12 runs | `log_dir`, from the next stop or start on | at each stop or start, and once they are older than `cluster.log_max_days` |

  Very large files are cut first, to their last MiB or less. The logs of ended worker processes are deleted next, oldest first; those of ended jobs and
  Ray's servers go last. Logs in use are cut only if they take a quarter of the disk, or exceed the limit on a filling disk. Whoever follows a
  job's cut output has to follow it anew. A cut log of a running worker or raylet says where it continues.

  Each start, repair and stop deletes the objects that the node's ended raylet spilled, in every directory of Ray's spilling configuration.
  With TLS, only the first directory is known.

recovery: |
  With `keep_workers`, set `RAY_gcs_rpc_server_reconnect_timeout_s` in `worker.env` for another limit than ten minutes.

  ### Alert events

  `on_event` runs in the directory of the supervisor's configuration.

  | event | when | further keys |
  |---|---|---|
  | `incident` | a node is lost or [stalled](architecture.md#the-supervisor), and neither an operator nor the loss of its head stopped it; or it is [flapping](commands.md#flapping) | `reason`, `swings` |
  | `repaired`, `repair_failed` | a repair ends, unless it yielded to an operator or to the head's repair; `node` is `work` if declared work was not restored | `action`, `seconds`, `error` |
  | `quarantined`, `unhealthy`, `job_failed`, `job_given_up` | as in the [journal](state.md#journal-events); for jobs, `node` is `work` | as there |
  | `recovered` | the node runs again, with or without a repair | |
  | `application_unhealthy`, `application_recovered` | a declared application has not been RUNNING for 15 s, or has been again; one that is starting gets `work.timeout`. `node` is `work` | `application`, `reason` |
  | `damaged`, `restored` | a [part](commands.md#damaged-nodes) of a running node fails, or works again | `part`, `reason` |
  | `disk_filling`, `disk_relieved` | a disk reaches 90 %, or falls below 85 % | `directory`, `reason` |

  An incident's alerts, from `incident` to `recovered`, also have its [`cause`, `detail` and `evidence`](commands.md#causes) as far as known.

  The disks are those of `temp_dir`, `log_dir` and spilled objects, by space or by inodes. Ray stops spilling at 95 %.

  ### Supervisor metrics

  | metric | labels | value |
  |---|---|---|
  | `sage_cluster_node_state` | `node`, `state` | 1 for the current [state](architecture.md#the-supervisor) |
  | `sage_cluster_incidents_total`, `sage_cluster_repairs_total`, `sage_cluster_failed_repairs_total`, `sage_cluster_quarantines_total`, `sage_cluster_damages_total` | `node` | events since the supervisor started |
  | `sage_cluster_disk_used_ratio` | `node`, `directory` | the used share of a disk's space or inodes, from 0 to 1 |
  | `sage_cluster_application_unhealthy` | `application` | 1 between those two alerts |
  | `sage_cluster_job_failures_total`, `sage_cluster_jobs_given_up_total` | `job_name` | the same for declared jobs |
  | `sage_cluster_release_info` | `running`, `deployed` | 1; the labels name the cluster's [releases](deploy.md#releases-and-rollback) |
  | `sage_cluster_node_release_differs` | `node`, `release` | 1 if the node runs another release than the cluster |
  | `sage_cluster_restart_pending` | | 1 if a restart would change a node's code |
  | `sage_cluster_supervisor_leader` | | 1 if this supervisor is active, 0 if it stands by |
  | `sage_cluster_repairs_paused` | | 1 between `pause` and `resume` |

work: |
  - Local directories in `working_dir` and `py_modules` are relative to the file that names them. `start`, `restart` and `reconcile`
    [upload](deploy.md#uploads) them as they are now, so update your checkout first. A change restarts the applications and running jobs that
    use the directory, but repeats no job that has succeeded.
  - Repairs use the head's copy. If the head's disk is lost, no work is restored until you run `reconcile`.
  - A relative requirements file is read from the working directory, or else beside the file that names it. Ray installs it on the nodes,
    which then need a package index; `deploy.requirements` needs none there.

  | state of a job | action |
  |---|---|
  | running | left alone |
  | succeeded | not run again, unless its name or definition changes |
  | failed or stopped | run again by `start`, `reconcile` or a new head; a failed one also by its [retries](#job-retries) |
  | changed or removed | stopped before any successor is submitted |

  If Ray refuses or cannot start a changed application or job, the command fails and the previous work is put back. A job that was
  stopped for its refused successor starts again. Serve reads `http_options`, `grpc_options`, `controller_options` and `proxy_location`
  only when it starts: `start` and `reconcile` refuse a change of them, and `restart` applies it.

  Like `serve deploy`, `work.serve` replaces all applications that were deployed from a config. A configuration without any work leaves a
  running cluster's work alone, except in `reconcile`.

  If you remove a `user_config`, Serve replaces the application's replicas, because running ones would keep the values.

A declared job: |
  ### Job retries

  The supervisor submits a failed [declared job](operations.md#declare-work) again, up to `retries` times. It waits for `recovery.backoff`, which
  doubles each time, and for lost workers, but at most `work.timeout`. It does not wait for quarantined workers, or retry a job that you stopped.

  `status` shows the attempts, and the last error until the job succeeds. Each failure is an [event](operations.md#alerts-and-metrics). The head keeps the count across
  repairs and supervisors; a run that ends with its head is restored without using a retry. The count starts again whenever `start`, `restart`,
  `reconcile` or `head move` submits the job.

A health check: |
  The command runs in Ray's working directory, with Ray's environment.
  Scripts are not uploaded. Keep secrets in `env`: the command is visible on the node, and its output appears in `status` and in events.

  A failed check prevents a node's start or repair. [It drains no worker](operations.md#health-checks) if it fails on the head or on most
  nodes, which means at least two, and more than half of those that have a check.

  Where `num_gpus` is set and `nvidia-smi` is on the `PATH`, `nvidia-smi -L` must list that many GPUs or MIG instances, among them the first
  `num_gpus` entries of `CUDA_VISIBLE_DEVICES`. If you offer more on purpose, set `health_check: {gpus: false}`. Without `num_gpus`, a
  failing `nvidia-smi` is only a warning at the start. No real GPU was tested: the lab's fault `gpu lost` uses a stand-in for `nvidia-smi`.

An image: |
  vLLM's image has had no Ray since 0.18, so add it.

  - Options are quoted as in a shell. `~` at the start of a path is the SSH user's home; nothing else is expanded.
  - `num_gpus` adds `--gpus all`, or `--device nvidia.com/gpu=all` for Podman. Your own `--gpus`, `--runtime nvidia` or GPU `--device` replaces that.
  - A mount below `/root` or `/home/ray`, as guides give it for model caches, also appears at that place in the SSH user's home.
  - `--shm-size` has no effect, because the container has all of the host's `/dev/shm`.
  - For InfiniBand, NCCL needs `--ulimit memlock=-1 --device /dev/infiniband`.
  - `python_path`, `ray_command`, `conda_env`, `setup_commands`, `health_check` and `sage-cluster ssh` apply inside the container.

  ### The container

  Each node has one container with the label `sage-cluster`. A start creates it; a stop or a failed start removes it, and no other. The
  supervisor recreates it after a kill, a reboot or a restart of the engine.

  | property | value |
  |---|---|
  | process | an init process and `sleep`. The image's entry point is not run; NGC's sets up CUDA's forward compatibility, so put that into `setup_commands` |
  | groups | the SSH user's, and 100, which may read `/home/ray` in Ray's images. Rootless Podman passes the user's groups only with `--group-add keep-groups`, which needs crun and Podman 4.3 |
  | working directory | the image's `WORKDIR`, which the user may write to; without one, the home |
  | mounts | `temp_dir`, `log_dir`, `sage_home` and `~/.sage`, at the same paths. Nothing else of the host's home is visible: for its SSH keys, add `-v ~/.ssh:~/.ssh:ro` |

  The container is no security boundary: a job can change the [cluster's record](security.md), and with it the image and its options.

  #### What outlives the container

  Results, model caches and whatever else jobs create in the home are in `~/.sage/container-home` of the host. New entries of the working
  directory are in `~/.sage/container-files`. The next container has both, also with another image.

  New entries elsewhere, as in `/tmp`, and edited files of the image are copied to `job_files_container_…` in the node's `log_dir`; the next
  container does not have them. Outside the home and the working directory, packages, caches, `/run` and `/tmp/tmp*` are removed with the container.

  If the copy fails, the container stays, and the error says why. A copy that outlasts the command goes on; repeat the command later.
  Files outside the mounts, such as new ones beside the image's own, are lost if you remove the container yourself, or if a power cut has
  damaged it.

  ### Pinned images

  Each name is pinned to the id that it has on the first node that uses it, normally the head. A node with another id pulls the name, and is
  refused if the id still differs. Use the same kind of image store on all nodes, since it decides the id.

  To use a new build of the same name, build or pull it on that first node and restart. The ports are not checked before such a restart.

  Each node tags the images of its last three upgrades as `localhost/sage-cluster-...`, so they stay if you rebuild or remove their names.
  `image prune --all` still deletes an image that no container uses.

  ### Limits of images

  These are refused with an image:

  - `cluster.python_version`, `cluster.ray_version`, `supervisor install --on head` and rootless Docker;
  - run options that set the container's name, user, namespaces, ports, entry point or lifetime.

  Before you run suites on [your machines](labs.md#existing-machines), pull the image there, or its size counts as left behind by a test.

  Nodes on one machine do not see each other's processes, so give each its own ports in `ray_args`. With
  [Ray before 2.55](commands.md#ray-before-255), set the same `temp_dir` on all nodes, or a killed container takes a worker's logs with it.
