#!/usr/bin/env bash
# Turn a root of `make fresh` into the system of a self-hosted runner, which runs runner-job.sh at boot and then powers off.
# usage: FRESH=1 scripts/fresh/runner-setup.sh
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
scripts/fresh/vm-user.sh
umask 022

DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends \
    linux-image-amd64 initramfs-tools systemd-sysv libpam-systemd dbus udev kmod apparmor polkitd procps >/dev/null
# Add the box now, as an earlier job would have: unpacking it takes minutes under emulation, and vagrant.sh tests that.
runuser --login runner --command 'cd .cache/sage-lab/box && vagrant box add --no-tty --name "$(cat sage-lab.box.name)" sage-lab.box'
chmod 700 /boot
printf 'LABEL=runner / ext4 defaults 0 0\nLABEL=swap none swap defaults 0 0\n' >/etc/fstab
echo runner >/etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 runner\n' >/etc/hosts
cat >/etc/systemd/system/runner-job.service <<'END'
[Unit]
After=multi-user.target
SuccessAction=poweroff
FailureAction=poweroff

[Service]
Environment=FRESH=1
ExecStart=/home/runner/sage-cluster-lab/scripts/fresh/runner-job.sh
StandardOutput=file:/dev/ttyS1
StandardError=inherit

[Install]
WantedBy=multi-user.target
END
systemctl --quiet enable runner-job.service
