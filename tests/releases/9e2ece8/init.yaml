# One Ray cluster: a head, and workers reached over SSH. Times are in seconds.
# A commented key shows its default, or an example; remove the # to change it.

format_version: 4

head:
  # host: localhost
  # ssh_port: 22
  # head_port: 6379
  # dashboard: true
  # dashboard_port: 8265
  # dashboard_host: 127.0.0.1   # anyone who reaches it can run code as the cluster's user, see cluster.auth
  # temp_dir: /tmp/ray_{user}_{name}   # Ray's temporary directory; {user} is the SSH user, {name} the node's name
  # log_dir: ~/.sage/logs
  # conda_env: sage           # or python_path, or ray_command: where the head finds Ray
  # num_cpus: 4               # default: all
  # object_store_memory: 2 GB
  # ray_args: []              # extra arguments for "ray start"

worker:
  # health_check: test -w /data   # a worker that keeps failing this is drained
  # bind_host: 10.0.0.2       # the address that Ray binds to
  # temp_dir: /tmp/ray_{user}_{name}   # Ray's temporary directory on each worker
  # log_dir: ~/.sage/logs

ssh:
  # user: sage                # default: your user name
  # key_path: ~/.ssh/id_ed25519   # default: the keys of the SSH agent
  # connect_timeout: 10
  # command_timeout: 60
  # known_hosts: ~/.ssh/known_hosts
  # host_keys: strict         # accept-new records the key of a host at first contact
  # max_connections: 50
  # retries: 3

# remote: {}                  # the workers' sage_home, python_path, ray_command, conda_env

cluster:
  # python_version: "3.12"    # with these two, "start" installs Python and Ray on every node
  # ray_version: "2.61"
  # start_concurrency: 8      # workers that start in parallel; lower it if nodes share a machine
  # start_timeout: 300
  # stop_timeout: 20
  # drain_timeout: 30         # time for running work to finish before its worker is removed
  # keepalive: 90             # seconds between the pings that detect a lost machine; Ray's default is 300
  # auth: true                # false: anyone who reaches Ray's ports can run code; Ray has tokens since 2.52
  # auth_token_path: ~/.sage/token   # default: a file in ~/.sage/tokens, which the first start makes
  # version_check: true       # refuse a worker whose Ray or Python version differs from the head's
  log_max_size: 1 GB          # per node: once for the running Ray's logs, once for saved ones
  log_max_days: 30

recovery:
  # enabled: true             # "start" runs a supervisor that repairs failed nodes
  # keep_workers: false       # true: workers keep running while a failed head restarts (Ray's RocksDB storage: alpha)
  # attempts: 5               # consecutive failed repairs until a node is quarantined
  # on_event: ./notify.sh     # gets each incident, repair and filling disk as JSON on stdin
  # metrics_port: 9265        # Prometheus metrics, on 127.0.0.1

# work:                       # restored by "start" and after every repair of the head
#   serve: serve.yaml
#   jobs: {ingest: python -m ingest}

deploy:
  # project: ~/my-project     # what "sage-cluster deploy" sends: a project's directory, or a wheel
  # requirements: ["ray[serve]", requirements.txt]
  # wheels: ~/wheels          # a directory with all wheels that it needs; no package index is used then
  # exclude: ["*.bin"]        # not deployed, like git-ignored files, secrets, caches and data
  # replaceable: ["*"]        # the project's versions win over the node's, except for Ray and builds like 2.9+cu124
  # keep: 3                   # releases that each node keeps, for rollback
  # timeout: 300              # per node

# The workers: text such as "host1:22,host2:2222", or a list, in which each may have settings of its own:
# - {host: gpu1, port: 2222, num_gpus: 4, conda_env: cuda}
# workers_ssh_hosts: []
