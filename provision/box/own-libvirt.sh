#!/usr/bin/env bash
# Run a command beside a libvirtd of its own: own network without a way out, own files, own processes. Whatever it leaves
# running ends with it, and no libvirt of this machine is touched. Volumes and logs are in results/vm.
# usage: provision/box/own-libvirt.sh COMMAND [ARGUMENT]...      exits like the command; 3 when libvirtd does not come up
set -euo pipefail
export PATH="$PATH:/usr/sbin:/sbin"
[[ $EUID -eq 0 ]] || { echo "It needs root: sudo $0" >&2; exit 1; }

if [[ "${1:-}" != --inside ]]; then
    exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" --inside "$@"
fi
shift
files="$(cd "$(dirname "$0")/../.." && pwd)/results/vm"

install -d "$files"
exec 9>"$files/lock"
flock --nonblock 9 || { echo "$files is in use by another run; wait for its end" >&2; exit 3; }

# Network: loopback only. A sysfs of this network, or libvirt would look at the bridges of another; without the machine's
# control groups, which libvirt would use and cannot.
ip link set dev lo up
umount --lazy /sys
mount -t sysfs sysfs /sys

# Files: libvirt's own directories, of which nothing of the machine's libvirt is seen or changed.
settings="$(mktemp -d)"
cp -a /etc/libvirt/*.conf "$settings"
# The command may become a user of the group libvirt; no polkit runs here to admit one.
printf '%s\n' 'unix_sock_group = "libvirt"' 'unix_sock_rw_perms = "0770"' 'auth_unix_ro = "none"' 'auth_unix_rw = "none"' \
    >"$settings/libvirtd.conf"
mount -t tmpfs -o mode=755 tmpfs /etc/libvirt
cp -a "$settings"/. /etc/libvirt
rm -rf -- "$settings"
install -d /run/libvirt
mount -t tmpfs -o mode=755 tmpfs /run/libvirt
for directory in lib log cache; do
    install -d -m 755 "$files/$directory" "/var/$directory/libvirt"
    mount --bind "$files/$directory" "/var/$directory/libvirt"
done
install -d -m 711 /var/lib/libvirt/images /var/lib/libvirt/boot

# A /dev/kvm that the user of libvirt's QEMU may not open is of no use, and makes libvirt probe QEMU again at every step.
if [[ -c /dev/kvm ]] && id libvirt-qemu >/dev/null 2>&1 && ! runuser --user libvirt-qemu -- test -w /dev/kvm; then
    install -m 600 /dev/null /run/libvirt/no-kvm
    mount --bind /run/libvirt/no-kvm /dev/kvm
    echo "namespaces = []" >>/etc/libvirt/qemu.conf   # libvirt cannot copy that mount into a /dev for each machine
fi

# In sessions of their own: Ctrl-C and a time limit would end them before the suites' teardowns.
setsid virtlogd --pid-file /run/libvirt/virtlogd.pid >"$files/virtlogd.log" 2>&1 &
setsid libvirtd --pid-file /run/libvirt/libvirtd.pid >"$files/libvirtd.log" 2>&1 &
daemon=$!
virsh() { command virsh --connect qemu:///system "$@"; }
until virsh version >/dev/null 2>&1; do
    kill -0 "$daemon" 2>/dev/null && ((SECONDS < 120)) || { cat "$files"/*.log >&2; exit 3; }
    sleep 0.2
done
virsh pool-info default >/dev/null 2>&1 || virsh pool-create-as default dir --target /var/lib/libvirt/images >/dev/null
"$@"
