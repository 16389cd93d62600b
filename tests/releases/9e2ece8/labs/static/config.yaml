head:
  host: 198.18.1.10
  ssh_port: 22
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
  dashboard_host: 127.0.0.1
  temp_dir: /tmp/sage-lab-f84bf2e1
  sage_home: ~/.sage/labs/f84bf2e1
  log_dir: ~/.sage/labs/f84bf2e1/logs
worker:
  temp_dir: /tmp/sage-lab-f84bf2e1
  sage_home: ~/.sage/labs/f84bf2e1
  log_dir: ~/.sage/labs/f84bf2e1/logs
ssh:
  user: sage
  key_path: /STORED/labs/machines/keys/sage
  known_hosts: /STORED/labs/machines/known_hosts
  workers:
  - host: 198.18.1.11
    port: 22
remote:
  ray_command: /ENVIRONMENT/bin/ray
  python_path: /ENVIRONMENT/bin/python
format_version: 3
