#!/bin/sh
# The first program of a machine by User Mode Linux: it makes the box into this machine, and goes over to systemd.
# The machine's own directory on the lab's side is at /mnt: settings, keys, hosts, and provisioning steps.
# A failure here is a kernel panic, and the reason is on the console.
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
here=/mnt
set -a
. "$here/settings"
set +a

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mountpoint -q /dev || mount -t devtmpfs devtmpfs /dev
mkdir -p "/lib/modules/$(uname -r)"
mount -t hostfs -o "/usr/lib/uml/modules/$(uname -r)" none "/lib/modules/$(uname -r)" || echo "a kernel without modules"

[ ! -d /proc/sys/net/ipv6 ] || echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6
ip link set dev lo up
link() {   # INTERFACE NAME ADDRESS
    ip link set dev "$1" name "$2"
    ip address add "$3/24" dev "$2"
    ip link set dev "$2" up
}
link vec0 control0 "$SAGE_CONTROL_ADDRESS"
link vec1 cluster0 "$SAGE_CLUSTER_ADDRESS"

own=/etc/sage-lab
if [ ! -e "$own/done" ]; then
    cp "$here/hosts" /etc/hosts
    printf '%s\n' "$SAGE_NAME" >/etc/hostname
    hostname "$SAGE_NAME"
    printf '/dev/ubda / ext4 errors=remount-ro 0 0\ntmpfs /dev/shm tmpfs size=%s 0 0\n' "$SAGE_SHARED_MEMORY" >/etc/fstab
    # What a machine without hardware, in a sealed network, has no use for: udev alone takes seconds of each boot.
    for unit in systemd-udevd.service systemd-udevd-control.socket systemd-udevd-kernel.socket systemd-udev-trigger.service \
        systemd-networkd.service systemd-networkd.socket systemd-timesyncd.service systemd-binfmt.service getty.target \
        e2scrub_reap.service e2scrub_all.timer fstrim.timer apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
        sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount sys-fs-fuse-connections.mount \
        dev-hugepages.mount proc-sys-fs-binfmt_misc.automount systemd-logind.service; do
        ln -sf /dev/null "/etc/systemd/system/$unit"
    done
    for key in "$here"/ssh_host_*; do install -m 600 "$key" /etc/ssh/; done
    for step in "$here"/steps/*.sh; do /bin/sh "$step"; done
    install -m 600 "$here"/ssh_host_ed25519_key "$own/host_key"
    printf '%s\n' "$SAGE_AUTHORIZED_KEY" >"$own/authorized_keys"
    sync   # a machine whose power is cut now has its keys afterwards
    : >"$own/done"
fi
install -d -m 1777 /tmp/ray
mount /dev/ubdb /tmp/ray
chmod 1777 /tmp/ray
rmdir /tmp/ray/lost+found 2>/dev/null || true
umount --lazy /mnt
exec /sbin/init
