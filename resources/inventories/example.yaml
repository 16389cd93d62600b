# Machines that exist already: `sage-lab up --provider static --inventory resources/inventories/example.yaml`.
# docs/commands.md#inventory-keys explains every key. The names are those that the suites in robot/ speak of.
user: sage                       # who logs in, on all machines
key: ~/.ssh/id_ed25519           # the user's private key, on this machine
known_hosts: ~/.ssh/known_hosts  # must know every machine: an unknown host key is refused
become: sudo                     # how to be root: sudo (without a password), login (as root with the same key), none
python: /opt/sage/bin/python     # the machines' Python that has Ray
ray: /opt/sage/bin/ray
dedicated: false                 # true if nobody else uses the machines: faults may then fill their disks, and more
machines:
  - name: head                   # the name is also the host, unless 'host' says otherwise
    role: head
  - name: worker-1               # role: worker, unless it says otherwise
  - name: worker-2
    port: 22
  - name: new-worker             # reachable, but outside of the cluster until somebody adds it
    role: spare
