#!/usr/bin/env bash
# The first process of a machine of with-lab.sh, in new namespaces: it runs an SSH server and a Docker engine of its own.
# usage: machine.sh NAME ROOT SCRATCH
set -euo pipefail
name="$1" base="$2" scratch="$3"
user_step="$(<"$(dirname "$0")/../../provision/node/10-user.sh")"
mkdir "$scratch/$name"{,-docker}
mount -t tmpfs -o size=4G tmpfs "$scratch/$name"   # a disk of its own, because the suites check its free space
cd "$scratch/$name"
mkdir upper work root
mount -t overlay -o "lowerdir=$base,upperdir=upper,workdir=work" overlay root
cd root
mkdir -p var/lib/docker old root/.ssh
mount --bind "$scratch/$name-docker" var/lib/docker
mount -t proc proc proc
mount -t sysfs sysfs sys
mount --rbind /sys/fs/cgroup sys/fs/cgroup
mount --rbind /dev dev
mount -t tmpfs tmpfs dev/shm
mount -t tmpfs -o mode=755 tmpfs run
install -d -m 1777 tmp tmp/ray
mkdir run/sshd
cp "$scratch/hosts" etc/hosts
cp "$scratch/host_key" etc/ssh/ssh_host_ed25519_key
cp "$scratch/key.pub" root/.ssh/authorized_keys
: >etc/resolv.conf
pivot_root . old
hash -r
umount --lazy /old
hostname "$name"
SAGE_USER=sage SAGE_UID=2000 SAGE_AUTHORIZED_KEY="$(</root/.ssh/authorized_keys)" sh -c "$user_step"
usermod --append --groups docker sage
/usr/sbin/sshd -o UsePAM=no -o MaxStartups=200 -o PasswordAuthentication=no
# As a service manager would, start the engine again when it ends.
exec tini -- sh -c 'while :; do dockerd --bridge none --iptables=false --insecure-registry head:5000; sleep 1; done'
