#!/usr/bin/env bash
# Turn a root of `make fresh` into an ordinary host: systemd, logind, and a user with sudo who has a clone.
# The guest has no network, so what the README's commands install is downloaded now, but not installed.
# usage: FRESH=1 scripts/guest/setup.sh
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
[[ -n "${FRESH:-}" ]] || { echo "This script changes the system. Run: make fresh COMMANDS=guest" >&2; exit 1; }
umask 022
export DEBIAN_FRONTEND=noninteractive
home=/home/someone

install -m 755 /dev/stdin /usr/sbin/policy-rc.d <<<$'#!/bin/sh\nexit 101'   # no service may start in this machine's network
apt-get -qq update
apt-get -qq install --no-install-recommends systemd-sysv udev dbus libpam-systemd sudo python3-venv kmod procps >/dev/null
rm /usr/sbin/policy-rc.d   # an ordinary host has none

mkdir -p /srv/packages/partial
apt-get -qq install --no-install-recommends --download-only -o Dir::Cache::archives=/srv/packages \
    runc openssh-server iproute2 nftables tini iputils-ping postgresql redis-server >/dev/null
for package in /srv/packages/*.deb; do
    file="${package//%/_}"   # apt would decode the name
    [[ "$file" == "$package" ]] || mv "$package" "$file"
    dpkg-deb --field "$file"
    printf 'Filename: %s\nSize: %s\nSHA256: %s\n\n' "${file##*/}" "$(stat --format=%s "$file")" "$(sha256sum <"$file" | cut -d ' ' -f 1)"
done >/srv/packages/Packages
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/packages ./' >/etc/apt/sources.list

python3 -m venv /tmp/downloader
/tmp/downloader/bin/pip wheel --quiet --constraint constraints.txt --wheel-dir /srv/wheels . hatchling editables pytest
rm -r /tmp/downloader /srv/wheels/sage_cluster_lab-*
printf '[global]\nno-index = true\nfind-links = /srv/wheels\n' >/etc/pip.conf

useradd --create-home --shell /bin/bash someone
install -m 440 /dev/stdin /etc/sudoers.d/someone <<<'someone ALL=(ALL:ALL) NOPASSWD: ALL'
git clone --quiet --no-hardlinks . "$home/sage-cluster-lab"
chown --recursive someone: "$home"
chmod 700 "$home"

echo guest >/etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 guest\n' >/etc/hosts
printf '/dev/ubda / ext4 defaults 0 0\n/dev/ubdb none swap defaults 0 0\n' >/etc/fstab
cat >/etc/systemd/system/guest-job.service <<END
[Unit]
After=multi-user.target
SuccessAction=poweroff
FailureAction=poweroff

[Service]
Environment=FRESH=1
ExecStart=$home/sage-cluster-lab/scripts/guest/job.sh
StandardOutput=journal+console
StandardError=inherit

[Install]
WantedBy=multi-user.target
END
systemctl --quiet enable guest-job.service
# Nobody answers an emergency shell.
install -D -m 644 /dev/stdin /etc/systemd/system/emergency.service.d/poweroff.conf <<<$'[Service]\nExecStartPre=systemctl poweroff --force'
