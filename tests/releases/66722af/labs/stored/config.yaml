head:
  host: head
  head_port: 6379
  dashboard_port: 8265
  dashboard_host: 0.0.0.0
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
  temp_dir: /tmp/ray
  log_dir: /home/sage/.sage/logs
  num_cpus: 1
  object_store_memory: 80000000
worker:
  temp_dir: /tmp/ray
  log_dir: /home/sage/.sage/logs
  num_cpus: 1
  object_store_memory: 80000000
ssh:
  user: sage
  key_path: /STORED/labs/stored/keys/sage
  known_hosts: /STORED/labs/stored/known_hosts
  host_keys: strict
  connect_timeout: 3
  workers:
  - host: worker-1
    port: 22
  - host: worker-2
    port: 22
remote:
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
cluster:
  start_concurrency: 3
