#!/usr/bin/env bash
# Boot a root prepared by runner-setup.sh as an emulated machine without a network, and exit with its job's status.
# QEMU emulates AMD's virtualisation extensions, so KVM works in the machine even where it does not work on this host.
# usage: scripts/fresh/runner-boot.sh ROOT RESULTS      the job's results and the kernel's console go to RESULTS
set -euo pipefail
root="$1" results="$2"
time_limit=120m
export PATH="$PATH:/usr/sbin:/sbin"

disks="$root.disks"   # beside the root, so that fresh.sh removes them even after a signal
trap 'rm -rf -- "$disks"' EXIT
mkdir -p "$disks" "$results"
mke2fs -q -t ext4 -L runner -d "$root" "$disks/root.raw" 30G
truncate --size 2G "$disks/swap.raw"
chmod 600 "$disks/swap.raw"
mkswap --quiet --label swap "$disks/swap.raw"

kernels=("$root"/boot/vmlinuz-*) initrds=("$root"/boot/initrd.img-*)
# Slow the emulator's clock: in real time, timer interrupts and polling leave the KVM guests too little CPU to boot.
# Preload the library directly, because the faketime program forks and its QEMU would outlive a signal.
slow_clock=(env 'LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1' 'FAKETIME=+0 x0.2')
# One CPU, and no -icount: with either change, QEMU 7.2 crashes or hangs once KVM guests receive interrupts.
timeout --foreground --kill-after=10 "$time_limit" setpriv --pdeathsig KILL unshare --net "${slow_clock[@]}" qemu-system-x86_64 \
    -accel tcg -cpu max,la57=off -smp 1 -m 8G -nodefaults -display none -no-reboot \
    -drive "file=$disks/root.raw,format=raw,if=virtio,cache=unsafe" \
    -drive "file=$disks/swap.raw,format=raw,if=virtio,cache=unsafe" \
    -kernel "${kernels[-1]}" -initrd "${initrds[-1]}" \
    -append 'root=LABEL=runner rw console=ttyS0 panic=-1 mitigations=off norandmaps init_on_alloc=0 kvm.halt_poll_ns=0' \
    -serial "file:$results/console.log" -serial stdio </dev/null || echo "the runner did not power off by itself" >&2

debugfs -R "rdump /home/runner/sage-cluster-lab/results/kvm \"$results\"" "$disks/root.raw" 2>/dev/null
status="$(debugfs -R 'cat /runner-job.status' "$disks/root.raw" 2>/dev/null)"
[[ -n "$status" ]] || { echo "the runner's job did not finish: see $results/console.log" >&2; exit 1; }
exit "$status"
