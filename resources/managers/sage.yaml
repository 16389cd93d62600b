about: SAGE's own managers, from the release of isage-cli or the checkout that SAGE_SOURCE names; they run on the head
ignores:
  - head.num_cpus
  - head.object_store_memory
  - head.log_dir
  - head.dashboard
  - worker.num_cpus
  - worker.num_gpus
  - worker.object_store_memory
  - worker.log_dir
  - cluster.drain_timeout
  - cluster.stop_timeout
  - cluster.start_concurrency
  - cluster.version_check
files:
  ssh_config: |
    Host *
      ConnectTimeout {{ ssh.connect_timeout | round(0, "ceil") | int }}
      User {{ ssh.user }}
      IdentityFile "{{ ssh.key_path }}"
      UserKnownHostsFile "{{ ssh.known_hosts }}"
  config.yaml: |
    head:
      host: {{ head.host }}
      head_port: {{ head.head_port }}
      dashboard_port: {{ head.dashboard_port }}
      dashboard_host: {{ head.dashboard_host }}
      temp_dir: {{ head.temp_dir | tojson }}
      log_dir: /tmp/sage_head_logs
      ray_command: /opt/conda/envs/sage/bin/ray
    worker: {bind_host: localhost, temp_dir: {{ worker.temp_dir | tojson }}, log_dir: /tmp/sage_worker_logs}
    workers_ssh_hosts: "{{ workers | join(',') }}"
    ssh: {user: {{ ssh.user }}, key_path: ~/key}
    remote: {ray_command: /opt/conda/envs/sage/bin/ray, conda_env: {{ remote.conda_env or "sage" }}}
  # SAGE kills processes by name and empties directories, so none of its code runs here: no build, and no import.
  fetch: |
    set -euo pipefail
    source=${SAGE_SOURCE:-0.2.3.3} packages=$PWD/packages
    eval "pip=(${SAGE_FETCH_PREFIX:-} python -m pip install --quiet --only-binary=:all: --no-compile)"
    rm -rf packages
    "${pip[@]}" --target "$packages" 'typer>=0.15,<1' 'rich>=13,<14'
    cd "$1"
    if [[ -d $source/packages/sage-cli/src/sage/cli ]]; then
      cp -r "$source/packages/sage-cli/src/sage" "$packages"
    elif [[ -d $source/packages/sage-kernel/src/sage/cli ]]; then
      cp -r "$source/packages/sage-kernel/src/sage/cli" "$packages"
    elif [[ $source =~ ^[0-9][0-9.]*$ ]]; then
      "${pip[@]}" --target "$packages" --no-deps --python-version 3.11 "isage-cli==$source"
    else
      echo "SAGE_SOURCE is '$source'; expected a release of isage-cli, such as 0.2.3.3, or a checkout with packages/sage-cli"
      exit 1
    fi
    if ! grep -qrs --include='head*' 'start --head' "$packages"/{sage/,}cli; then
      echo "SAGE $source does not start Ray; set SAGE_SOURCE to 0.2.3.3 or 0.2.4.12"
      exit 1
    fi
  # The packages go on sys.path, not PYTHONPATH, which Ray would inherit.
  main.py: |
    import os
    import sys

    sys.path.insert(0, "packages")
    if os.path.isdir("packages/cli"):
        from cli.cluster_manager import app
    else:
        from sage.cli.commands.platform.cluster import app
    app()
  # Since Ray 2.61 a token is the default. SAGE makes none, and has no setting for the workers' environment.
  bin/ssh: |
    #!/bin/bash
    exec /usr/bin/ssh "${@:1:$#-1}" "export RAY_AUTH_MODE=disabled; ${!#}"
  sage: |
    set -euo pipefail
    on() { ssh -F ssh_config "$@"; }
    for node in {{ head.host }} {{ workers | join(" ") }} "${@:3}"; do
      on -n "$node" 'grep -qs stand-in /opt/conda/etc/profile.d/conda.sh' && continue
      (($? == 255)) || { echo "SAGE runs only on nodes that the lab has made; $node is none"; exit 1; }
    done
    trap 'on {{ head.host }} rm -f judged/key' EXIT
    tar --create --mode=u+x main.py bin packages | on {{ head.host }} 'mkdir -p judged/.sage && cd judged && rm -rf packages && tar --extract'
    on {{ head.host }} 'cat > judged/.sage/config.yaml' < config.yaml
    on {{ head.host }} 'umask 077 && cat > judged/key' < {{ ssh.key_path | tojson }}
    on {{ head.host }} "cd judged && export HOME=\$PWD PATH=\$PWD/bin:\$PATH RAY_AUTH_MODE=disabled &&
      /opt/conda/envs/sage/bin/python main.py ${*@Q}"
commands:
  prepare: bash fetch {{ cwd }} && bash sage version
  start: bash sage start
  stop: bash sage stop
  restart: bash sage restart
  add: for worker in {{ nodes }}; do bash sage scale add "$worker"; done
  remove: for worker in {{ nodes }}; do bash sage scale remove "$worker"; done
  start head: bash sage head start
  stop head: bash sage head stop
  start workers: bash sage worker start   # always all of them
  stop workers: bash sage worker stop
  restart workers: bash sage worker restart
