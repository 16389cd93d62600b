head:
  host: 198.18.1.10
  ssh_port: 22
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
  temp_dir: /tmp/ray
  log_dir: ~/.sage/logs
worker:
  temp_dir: /tmp/ray
  log_dir: ~/.sage/logs
ssh:
  user: sage
  key_path: /STORED/labs/machines/keys/sage
  known_hosts: /STORED/labs/machines/known_hosts
  host_keys: strict
  workers:
  - host: 198.18.1.11
    port: 22
remote:
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
