about: A script as many teams have one, of ssh and Ray's own stop and start, one node after another
ignores: [remote.conda_env]
files:
  ssh_config: |
    Host *
      User {{ ssh.user }}
      IdentityFile "{{ ssh.key_path }}"
      UserKnownHostsFile "{{ ssh.known_hosts }}"
      ConnectTimeout 5
  head.sh: |
    export RAY_AUTH_MODE=disabled   # since Ray 2.61, a token is the default
    {{ remote.ray_command }} stop
    {{ remote.ray_command }} start --head --port={{ head.head_port }} {{ head.temp_dir | option("--temp-dir") }} \
        --dashboard-host={{ head.dashboard_host }} --dashboard-port={{ head.dashboard_port }} --disable-usage-stats \
        {{ head.num_cpus | option("--num-cpus") }} {{ head.object_store_memory | option("--object-store-memory") }}
  worker.sh: |
    export RAY_AUTH_MODE=disabled   # since Ray 2.61, a token is the default
    {{ remote.ray_command }} stop
    {{ remote.ray_command }} start --address={{ head.host }}:{{ head.head_port }} --disable-usage-stats \
        {{ worker.num_cpus | option("--num-cpus") }} {{ worker.object_store_memory | option("--object-store-memory") }}
commands:
  start: |
    ssh -F ssh_config {{ head.host }} bash -s < head.sh
    for worker in {{ workers }}; do ssh -F ssh_config "$worker" bash -s < worker.sh; done
  stop: |
    for node in {{ workers }} {{ head.host }}; do ssh -F ssh_config "$node" {{ remote.ray_command }} stop; done
  add: |
    for worker in {{ nodes }}; do ssh -F ssh_config "$worker" bash -s < worker.sh; done
  remove: |
    for worker in {{ nodes }}; do ssh -F ssh_config "$worker" {{ remote.ray_command }} stop; done
