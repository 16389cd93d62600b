# One head and two workers: the machines of `vagrant up`. Suites take the sizes; WORKER_COUNT says how many workers they use.
workers: 2
spares: []
memory: 2 GiB          # what the processes of a node may use
disk: 2 GiB            # what may be written on a node before its disk is full
shared_memory: 512 MiB # /dev/shm, where Ray keeps its object store
processes: 8192        # processes and threads of a node
cpu_shares: 1024       # what all nodes together get of busy processors; 1024 is the part of one process of this machine
