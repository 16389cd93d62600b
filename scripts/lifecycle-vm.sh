#!/usr/bin/env bash
# Suites on virtual machines, beside a libvirtd of their own. The machines boot once: a snapshot of them is where every
# suite begins. KVM where it works; SAGE_ACCELERATION=qemu is software emulation.
# usage: scripts/lifecycle-vm.sh [SUITE...]      default: the lifecycle, and the faults of whole machines
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
export PATH="$PATH:/usr/sbin:/sbin"

if [[ "${1:-}" != --inside ]]; then
    suites=("$@")
    ((${#suites[@]})) || suites=(robot/lifecycle.robot robot/machines.robot)
    [[ $EUID -eq 0 ]] || { echo "It needs root: sudo make lifecycle-vm. Without root: vagrant up, then robot" >&2; exit 1; }
    # Here, since that libvirtd's network reaches no packages.
    .venv/bin/python -u -c 'from sage_lab.providers.vagrant import box; box.provide(print)'
    exec provision/box/own-libvirt.sh "$0" --inside "${suites[@]}"
fi
shift

# shellcheck source=/dev/null
. .venv/bin/activate
# A name of its own: the machines of a `vagrant up` in this directory belong to another libvirtd.
export SAGE_LAB="${SAGE_LAB:-lifecycle-vm}" SAGE_LAB_PROVIDER=vagrant KEEP_LAB=yes
trap 'sage-lab down' EXIT
sage-lab up --workers 2 --spare new-worker || { trap - EXIT; exit 3; }   # it has cleaned up; a lab that is up and differs is somebody's
trap 'exit 130' INT   # a suite that is stopped ends by itself, and the next one would begin
sage-lab save fresh
status=0
for suite in "$@"; do
    sage-lab rollback fresh
    scripts/acceptance.sh "$(basename "$suite" .robot)-vm" "$suite" || status=$?
done
exit "$status"
