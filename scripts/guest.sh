#!/usr/bin/env bash
# Test the container lab under pure cgroup v2, with swap, in a User Mode Linux guest, which needs no hypervisor or
# reboot. Runs the lab's own tests, the lifecycle smoke tests, and the memory, freeze and power faults on a Ray cluster.
# The guest has no network device. It writes to the caller's root file system, so run it only in a disposable root of
# 'make fresh'. Needs Debian's user-mode-linux 6.16 or later (seccomp mode).
# usage: FRESH=1 scripts/guest.sh [COMMAND...]      COMMAND runs in the guest instead of the tests
# Exits with 0 if all tests pass. The suites' reports are in results/guest-*.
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
    # Pipe the output: the console is a terminal, so progress displays would fill the log with redraws.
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
# The guest has more memory than a node's 4 GiB limit, so that a node hits its own limit first; unused pages are free.
# The console goes to stdout. stdin is empty, so nothing can wait for input.
timeout --kill-after=5 7200 linux.uml seccomp=on mem=6144M ubd0="$work/swap" root=none rootfstype=hostfs rootflags=/ rw \
    con=null con0=fd:0,fd:1 quiet init=/bin/bash -- "$PWD/scripts/guest.sh" --inside </dev/null
[[ -s "$work/status" ]] || { echo "the guest ended without a verdict" >&2; exit 1; }
exit "$(cat "$work/status")"
