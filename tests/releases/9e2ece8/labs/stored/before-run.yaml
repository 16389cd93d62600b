head:
  host: head
  dashboard_host: 0.0.0.0
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
  temp_dir: /tmp/ray
  num_cpus: 1
  object_store_memory: 80000000
worker:
  temp_dir: /tmp/ray
  num_cpus: 1
  object_store_memory: 80000000
ssh:
  user: sage
  key_path: /STORED/labs/stored/keys/sage
  known_hosts: /STORED/labs/stored/known_hosts
  connect_timeout: 3
  workers:
  - host: worker-1
  - host: worker-2
remote:
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
cluster:
  start_concurrency: 3
  auth: false
format_version: 3
