about: Ray's own cluster launcher, `ray up`; it needs rsync, and adds Ray to the PATH in the nodes' .bashrc
ignores: [remote.conda_env]
settle_timeout: 90   # workers are started by the head after `up` has ended, and outlive `down` for about a minute
files:
  cluster.yaml: |
    cluster_name: lab
    min_workers: {{ workers | length }}
    max_workers: {{ workers | length }}
    provider:
      type: local
      head_ip: {{ head.host }}
      worker_ips: [{{ workers | join(", ") }}]
    auth:
      ssh_user: {{ ssh.user }}
      ssh_private_key: {{ ssh.key_path }}
    setup_commands:   # `ray down` wants ray on the head's path
      - directory=$(dirname {{ remote.ray_command }});
        grep -qs $directory ~/.bashrc || echo "PATH=$directory:\$PATH" >> ~/.bashrc
    head_start_ray_commands:   # the newer autoscaler takes the head for a worker (2.60), and starts one too few
      - ray stop
      - RAY_AUTH_MODE=disabled RAY_enable_autoscaler_v2=0 ray start --head --port={{ head.head_port }}
        {{ head.temp_dir | option("--temp-dir") }} --disable-usage-stats
        --dashboard-host={{ head.dashboard_host }} --dashboard-port={{ head.dashboard_port }}
        {{ head.num_cpus | option("--num-cpus") }} {{ head.object_store_memory | option("--object-store-memory") }}
        --autoscaling-config=~/ray_bootstrap_config.yaml
    worker_start_ray_commands:
      - ray stop
      - RAY_AUTH_MODE=disabled ray start --address=$RAY_HEAD_IP:{{ head.head_port }} --disable-usage-stats
        {{ worker.num_cpus | option("--num-cpus") }} {{ worker.object_store_memory | option("--object-store-memory") }}
commands:
  start: RAY_TMPDIR=$PWD ray up --yes cluster.yaml
  stop: RAY_TMPDIR=$PWD ray down --yes cluster.yaml
