#!/usr/bin/env bash
# Run suites on virtual machines under a private libvirtd. The machines boot once, and each suite starts from a
# snapshot. Uses KVM if it works; SAGE_ACCELERATION=qemu selects software emulation.
# usage: scripts/lifecycle-vm.sh [SUITE...]      default: the lifecycle and machines suites
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
export PATH="$PATH:/usr/sbin:/sbin"

if [[ "${1:-}" != --inside ]]; then
    suites=("$@")
    ((${#suites[@]})) || suites=(robot/lifecycle.robot robot/machines.robot)
    [[ $EUID -eq 0 ]] || { echo "This script needs root: sudo make lifecycle-vm. Without root: vagrant up, then robot" >&2; exit 1; }
    # Build the box now, because the private libvirtd's network cannot reach package mirrors.
    .venv/bin/python -u -c 'from sage_lab.providers.vagrant import box; box.get_or_build_box(print)'
    exec provision/box/own-libvirt.sh "$0" --inside "${suites[@]}"
fi
shift

# shellcheck source=/dev/null
. .venv/bin/activate
# Use a separate lab name: machines from a `vagrant up` in this directory belong to another libvirtd.
export SAGE_LAB="${SAGE_LAB:-lifecycle-vm}" SAGE_LAB_PROVIDER=vagrant KEEP_LAB=yes
trap 'sage-lab down' EXIT
# No `down` on failure: `up` cleans up after itself, and a different lab that is up may be in use.
sage-lab up --workers 2 --spare new-worker || { trap - EXIT; exit 3; }
trap 'exit 130' INT   # otherwise Ctrl-C would end only the current suite, and the next would start
sage-lab save fresh
status=0
for suite in "$@"; do
    sage-lab rollback fresh
    scripts/acceptance.sh "$(basename "$suite" .robot)-vm" "$suite" || status=$?
done
exit "$status"
