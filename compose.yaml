# What a node of the Docker Compose lab is, and its two networks, which have no way out. It starts nothing by itself:
# `sage-lab up --provider compose` makes the image, and beside this file one with a service for each node, which extends
# `node`. docs/labs.md says how, and which commands of Docker work on it.
services:
  node:
    scale: 0
    image: ${SAGE_IMAGE:-sage-lab}
    pull_policy: never
    # The engine numbers the links in any order: they are named by their addresses. The host key stays on the node's disk.
    command:
      - /usr/bin/tini
      - --
      - /bin/sh
      - -euc
      - |
        for link in control="$$CONTROL_ADDRESS" cluster="$$CLUSTER_ADDRESS"; do
            now="$$(ip -4 -oneline address show to "$${link#*=}" | cut -d ' ' -f 2)"
            ip link set dev "$$now" down
            ip link set dev "$$now" name "$${link%%=*}0"
            ip link set dev "$${link%%=*}0" up
        done
        for key in /run/host-key/*; do
            test -e "/etc/ssh/$${key##*/}" || install -m "$$(stat -c %a "$$key")" "$$key" /etc/ssh/
        done
        install -d -m 755 /run/sshd
        install -d -m 1777 /run/lock
        /usr/sbin/sshd
        exec sleep infinity
    # What root may do on a node is in the other file: what a real machine's root needs, as far as this machine has it.
    cap_drop: [ALL]
    environment:
      LANG: C.UTF-8
    mem_limit: ${SAGE_MEMORY:-4294967296}
    # Memory and swap together, so no swap. Where the kernel has no swap accounting, the engine warns and drops this limit.
    memswap_limit: ${SAGE_MEMORY:-4294967296}
    pids_limit: ${SAGE_PROCESSES:-8192}
    shm_size: ${SAGE_SHARED_MEMORY:-536870912}
    # All that a node can write lies on its own disk, which the other file brings: it cannot fill this machine's.
    read_only: true
    tmpfs:
      - /run:exec,mode=755,size=${SAGE_SHARED_MEMORY:-536870912}
    restart: "no"
    networks: [control, cluster]

networks:
  control:
    internal: true
    ipam:
      config:
        - subnet: ${SAGE_CONTROL_NETWORK:-198.18.2}.0/24
          gateway: ${SAGE_CONTROL_NETWORK:-198.18.2}.1
  cluster:
    internal: true
    ipam:
      config:
        - subnet: ${SAGE_CLUSTER_NETWORK:-198.18.3}.0/24
          gateway: ${SAGE_CLUSTER_NETWORK:-198.18.3}.1
