head:
  host: head
  dashboard_host: 0.0.0.0
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
  temp_dir: /tmp/ray/a-b_c.d
  num_cpus: 1
  object_store_memory: 80000000
  head_port: 8027
  dashboard_port: 7789
  ray_client_server_port: 7077
  log_dir: ~/.sage/logs/a b
  ray_args:
  - --metrics-export-port=9123
worker:
  temp_dir: /tmp/ray/a b
  num_cpus: 1
  object_store_memory: 84817628
ssh:
  user: sage
  key_path: /STORED/labs/stored/keys/sage
  known_hosts: /STORED/labs/stored/known_hosts
  connect_timeout: 3
  workers:
  - host: worker-1
  - host: worker-2
  command_timeout: 3.0
remote:
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
cluster:
  start_concurrency: 3
  auth: false
  keepalive: 10
format_version: 3
recovery:
  enabled: true
  stable_after: 2
