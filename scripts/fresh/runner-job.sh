#!/usr/bin/env bash
# The job that runs in the machine booted by runner-boot.sh. Root checks the system and sets it up as the manual
# describes for runners. The user `runner` then runs the steps of the workflow's `kvm` job as a service, with one worker
# and a few short tests.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
step() { printf '%6s s  %s\n' "$SECONDS" "$*"; "$@"; }
require() { "${@:2}" || { echo "expected: $1" >&2; exit 1; }; }   # DESCRIPTION COMMAND...
fails() { ! "$@"; }
virsh() { command virsh --connect qemu:///system "$@"; }

check_system() {
    echo "kernel $(uname -r); cgroup $([[ -e /sys/fs/cgroup/cgroup.controllers ]] && echo v2 || echo v1)"
    require "only cgroup v2" fails grep -q ' - cgroup ' /proc/self/mountinfo
    require "active swap" grep -q ^/dev/ /proc/swaps
    require "no route to another network" test -z "$(ip route show default)"
    require "libvirtd confined by AppArmor" grep -q '^libvirtd (enforce)' /sys/kernel/security/apparmor/profiles
    require "a sudo that needs a password" fails as_runner sudo --non-interactive true
    require "an unreadable /boot" fails as_runner test -r /boot
    require "a home with mode 0750" test "$(stat --format=%a ~runner)" = 750
    require "polkit to refuse a user outside the group libvirt" fails as_runner virsh --connect qemu:///system uri
}

as_runner() { systemd-run --quiet --wait --pipe --collect --same-dir --uid=runner -- "$@"; }

check_domains() {
    local domain domains
    mapfile -t domains < <(virsh list --name | grep .)
    require "a head and a worker" test "${#domains[@]}" = 2
    for domain in "${domains[@]}"; do
        virsh dumpxml "$domain" >"results/kvm/$domain.xml"
        require "$domain to be of type kvm" grep "^<domain type='kvm'" "results/kvm/$domain.xml"
        require "$domain to be confined by AppArmor" grep "<seclabel .*model='apparmor'" "results/kvm/$domain.xml"
    done
}

check_snapshot() {
    step sage-lab save fresh
    step sage-lab ssh worker-1 touch /var/tmp/after-the-snapshot
    step sage-lab rollback fresh
    require "the rollback to remove a later file" sage-lab ssh worker-1 test ! -e /var/tmp/after-the-snapshot
}

job() {
    export SAGE_ACCELERATION=kvm SAGE_BOX_DIRECTORY="$HOME/.cache/sage-lab/box" PATH="$PWD/.venv/bin:$PATH"
    export VAGRANT_DOTFILE_PATH="$HOME/.cache/sage-lab/vagrant" SAGE_CONSOLE="$PWD/results/kvm/console"
    export SAGE_LAB_TOPOLOGY="$PWD/results/kvm/topology.yaml"
    mkdir -p results/kvm
    echo "workers: 1" >"$SAGE_LAB_TOPOLOGY"
    step provision/controller/install.sh vm
    step vagrant destroy -f
    step sage-lab doctor --workers 1
    step vagrant up --no-tty
    step check_domains
    step sage-lab faults inject "power cut" worker-1 --for 1s
    step check_snapshot
    step robot --outputdir results/kvm --variable WORKER_COUNT:1 --test "A Task Runs On Every Node" robot/lifecycle.robot
    step scripts/summary.sh results/kvm
    step vagrant destroy -f
    require "no machine after vagrant destroy" test -z "$(virsh list --all --name)"
}

if [[ "${1:-}" == --as-user ]]; then
    job
    exit
fi
[[ -n "${FRESH:-}" ]] || { echo "This script changes the system. Run: make fresh COMMANDS=runner" >&2; exit 1; }
trap 'echo "$?" >/runner-job.status' EXIT
step check_system
# The README asks only for the group libvirt. Such a user cannot open /dev/kvm, so the probe goes through libvirt.
step usermod --append --groups libvirt runner
step as_runner env SAGE_ACCELERATION=kvm .venv/bin/sage-lab doctor --workers 1
step usermod --append --groups kvm runner
as_runner "$PWD/scripts/fresh/runner-job.sh" --as-user 2>&1 | cat   # a job has no terminal
