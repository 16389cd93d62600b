about: The managers of the SAGE project, from a checkout that SAGE_SOURCE names; they run on the head
ignores: [head.num_cpus, head.object_store_memory, head.log_dir, worker.num_cpus, worker.object_store_memory, worker.log_dir]
files:
  ssh_config: |
    Host *
      User {{ ssh.user }}
      IdentityFile "{{ ssh.key_path }}"
      UserKnownHostsFile "{{ ssh.known_hosts }}"
  config.yaml: |   # since Ray 2.61 a token is the default, and SAGE gives none to the workers
    head:
      host: {{ head.host }}
      head_port: {{ head.head_port }}
      dashboard_port: {{ head.dashboard_port }}
      dashboard_host: {{ head.dashboard_host }}
      temp_dir: {{ head.temp_dir }}
      log_dir: /tmp/sage_head_logs
      ray_command: env RAY_AUTH_MODE=disabled {{ remote.ray_command or "ray" }}
    worker: {bind_host: localhost, temp_dir: {{ worker.temp_dir | tojson }}, log_dir: /tmp/sage_worker_logs}
    workers_ssh_hosts: "{{ workers | join(',') }}"
    ssh: {user: {{ ssh.user }}, key_path: ~/key}
    remote: {ray_command: env RAY_AUTH_MODE=disabled {{ remote.ray_command or "ray" }}, conda_env: {{ remote.conda_env or "sage" }}}
  sage: |
    set -euo pipefail
    cli="${SAGE_SOURCE:?name a checkout of SAGE}/packages/sage-kernel/src/sage/cli"
    on_head() { ssh -F ssh_config {{ head.host }} "$@"; }
    trap 'on_head rm -r judged' EXIT   # a home of their own, with all that they need
    tar --create --directory "${cli%/*}" cli | on_head 'mkdir -p judged/.sage && tar --extract --directory judged'
    on_head 'cat > judged/.sage/config.yaml' < config.yaml
    on_head 'umask 077 && cat > judged/key' < {{ ssh.key_path | tojson }}
    on_head "cd judged && HOME=\$PWD {{ remote.python_path or "/opt/conda/envs/sage/bin/python" }} -c 'from cli.cluster_manager import app; app()' $*"
commands:
  start: bash sage start
  stop: bash sage stop
  restart: bash sage restart
  remove: for worker in {{ nodes }}; do bash sage scale remove "$worker"; done
  start head: bash sage head start
  stop head: bash sage head stop
  start workers: bash sage worker start   # always all of them
  stop workers: bash sage worker stop
  restart workers: bash sage worker restart
