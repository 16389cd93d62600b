# One head and one worker with small disks: quick to build, quick to fill.
workers: 1
memory: 1 GiB
disk: 256 MiB
