"""Takes the lease, and starts a worker when standard input ends. usage: late_start.py CONFIG WORKER."""

import sys

from sage_cluster import ClusterManager, ConfigManager

cluster = ClusterManager(ConfigManager(sys.argv[1]))
with cluster.operations.exclusive("start late", wait=60):
    print("holding", flush=True)
    sys.stdin.readline()
    print(cluster.workers.start_workers(names=[sys.argv[2]]).message)
