#!/usr/bin/env bash
# Boot a root prepared by setup.sh on User Mode Linux, without a network, and exit with its job's status.
# It boots twice, because the job also checks what starts after a reboot.
# usage: scripts/guest/boot.sh ROOT RESULTS      the job's log, its reports and the kernel's console go to RESULTS
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
export PATH="$PATH:/usr/sbin:/sbin"
kernel="${SAGE_BOX_DIRECTORY:-$PWD/results/box}/uml"

if [[ "$1" == --inside ]]; then   # in namespaces of its own: the kernel needs the libraries of its own Debian release
    mount --bind "$2" "$kernel/machine"
    mount --bind "$3" "$kernel/machine/results"
    mount -t proc proc "$kernel/proc"
    mount -t tmpfs -o size=7G tmpfs "$kernel/tmp"   # holds the guest's memory
    # The guest has more memory than a node's 4 GiB limit, so that a node hits its own limit first; unused pages are free.
    TMPDIR=/tmp exec chroot "$kernel" /usr/bin/tini -- /usr/bin/linux.uml seccomp=on mem=6144M uml_dir=/tmp/ \
        ubd0=/machine/root.raw ubd1=/machine/swap.raw root=/dev/ubda rw con=null con0=null,fd:1 quiet
fi

root="$1" results="$2"
disks="$root.disks"   # beside the root, so that fresh.sh removes them even after a signal
trap 'rm -rf -- "$disks"' EXIT
rm -rf -- "$results"
mkdir -p "$disks/results" "$results" "$root/usr/lib/modules"
cp --archive "$kernel"/usr/lib/uml/modules/* "$root/usr/lib/modules/"
mke2fs -q -t ext4 -d "$root" "$disks/root.raw" 12G >/dev/null
truncate --size 2G "$disks/swap.raw"
chmod 600 "$disks/swap.raw"
mkswap --quiet "$disks/swap.raw"

status=0
for boot in first second; do
    timeout --foreground --kill-after=10 180m setpriv --pdeathsig KILL unshare --mount --net --pid --fork --kill-child \
        "$PWD/scripts/guest/boot.sh" --inside "$disks" "$results" </dev/null >>"$results/console.log" 2>&1 || true
    if [[ ! -s "$results/$boot.status" ]]; then
        echo "the job did not finish after the guest's $boot boot: see $results/console.log" >&2
        status=1
        break
    fi
    [[ "$(cat "$results/$boot.status")" == 0 ]] || status=1
done
cat "$results/job.log"
exit "$status"
