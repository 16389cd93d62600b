#!/usr/bin/env bash
# Test the container lab under cgroup v2 alone, with swap, in a User Mode Linux guest: a kernel that is a program, so neither
# a hypervisor nor a reboot is needed. It runs the lab's own tests, the lifecycle suite's smoke tests, and the memory, freeze
# and power faults on a running Ray cluster. The guest has no network device. Its root is this machine's own file system, so
# it runs in a root that 'make fresh' made and removes. Needs Debian's package user-mode-linux of 6.16 or later (seccomp mode).
# usage: FRESH=1 scripts/guest.sh [COMMAND...]      COMMAND runs in the guest instead of the tests
# It exits with 0 when all passed. The suites' reports are in results/guest-*.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
work=results/guest
modules=/usr/lib/uml/modules

run_tests() {
    local status=0
    pytest tests/integration/sage_lab/test_lab_{nodes,memory,sweep}.py tests/integration/sage_lab/test_fault_kinds.py || status=$?
    scripts/acceptance.sh guest-lifecycle --include smoke robot/lifecycle.robot || status=$?
    scripts/acceptance.sh guest-faults --include cgroup robot/failure.robot robot/recovery.robot || status=$?
    return "$status"
}

if [[ "${1:-}" == --inside ]]; then   # the guest's first process
    export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
    mount -t proc proc /proc
    trap 'sync; echo o >/proc/sysrq-trigger; sleep infinity' EXIT   # the kernel panics if its first process ends
    mount -t sysfs sysfs /sys
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mount -t devtmpfs devtmpfs /dev
    ln -s /proc/self/fd /dev/fd
    mkdir -p /dev/pts /dev/shm
    mount -t devpts devpts /dev/pts
    for directory in /dev/shm /run /tmp; do mount -t tmpfs tmpfs "$directory"; done
    modprobe --all overlay bridge veth nf_tables
    ip link set lo up
    mkswap --quiet /dev/ubda
    swapon /dev/ubda
    . .venv/bin/activate
    echo "kernel $(uname -r); cgroup $([[ -e /sys/fs/cgroup/cgroup.controllers ]] && echo v2 || echo v1)"
    grep '^Swap[TF]' /proc/meminfo
    mapfile -d '' -t command <"$work/command"
    status=0
    # The console is a terminal, on which progress displays would be redrawn all the time, into a log.
    "${command[@]}" </dev/null 2>&1 | cat || status=$?
    echo "$status" >"$work/status"
    exit
fi

[[ -n "${FRESH:-}" ]] ||
    { echo "The guest would write to this machine's own files. Run: make fresh DISTRIBUTIONS=debian-forky COMMANDS=guest" >&2; exit 1; }
provision/controller/install.sh
# Of the development tools only pytest is needed; the others include a browser.
(umask 022 && .venv/bin/python -m pip install --quiet --disable-pip-version-check --constraint constraints.txt pytest)
if ! command -v linux.uml >/dev/null; then
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends user-mode-linux kmod mount >/dev/null
fi
rm -rf "$work"
mkdir -p /lib/modules "$work"
ln -sfn "$modules"/* /lib/modules/
printf '%s\0' "${@:-run_tests}" >"$work/command"   # the kernel's command line would split its words
truncate --size 2G "$work/swap"
trap 'rm -f "$work/swap"' EXIT
# The guest has more memory than a node's limit of 4 GiB, so that a node meets its own limit first; only used pages cost.
# Its console is this command's output; with standard input at its end, nothing waits for a person.
timeout --kill-after=5 7200 linux.uml seccomp=on mem=6144M ubd0="$work/swap" root=none rootfstype=hostfs rootflags=/ rw \
    con=null con0=fd:0,fd:1 quiet init=/bin/bash -- "$PWD/scripts/guest.sh" --inside </dev/null
[[ -s "$work/status" ]] || { echo "the guest ended without a verdict" >&2; exit 1; }
exit "$(cat "$work/status")"
