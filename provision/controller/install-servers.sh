#!/usr/bin/env bash
# Install Debian's packages of servers that a lab runs on its nodes, without starting or enabling them on this machine.
# Packages that are installed already, and their services, are left alone.
# usage, as root: provision/controller/install-servers.sh openssh-server postgresql redis-server
set -euo pipefail
export LC_ALL=C DEBIAN_FRONTEND=noninteractive PATH="$PATH:/usr/sbin:/sbin"
[[ $EUID -eq 0 ]] || { echo "Only root can install packages. Run this command with sudo." >&2; exit 1; }

list_packages() { dpkg-query -W -f '${db:Status-Status} ${Package}\n' | sed -nE '/^(not-installed|config-files) /!s/^[^ ]+ //p' | sort -u; }
before="$(list_packages)"
wanted=()
for package in "$@"; do
    grep -qxF -- "$package" <<<"$before" || wanted+=("$package")
done
((${#wanted[@]})) || exit 0

disable_services() {   # PACKAGE
    local file name
    while read -r file; do
        name="${file##*/}"
        case "$file" in
            /etc/init.d/*) update-rc.d "$name" disable >/dev/null 2>&1 || true ;;   # fails for a script without runlevels
            */systemd/system/*/* | */systemd/system/*@.*) ;;
            */systemd/system/*.service | */systemd/system/*.socket | */systemd/system/*.timer)
                DPKG_MAINTSCRIPT_PACKAGE="$1" deb-systemd-helper disable "$name"
                # An administrator's own policy may have allowed the start.
                [[ ! -d /run/systemd/system ]] || ! systemctl --quiet is-active "$name" || systemctl stop "$name"
                ;;
        esac
    done < <(dpkg-query --listfiles "$1")
    # From release 256 on, systemd makes sockets of its own for an installed sshd at each boot, one of them for a hypervisor.
    if [[ "$1" == openssh-server && -x /usr/lib/systemd/system-generators/systemd-ssh-generator ]]; then
        for name in sshd-unix-local sshd-vsock; do
            [[ -e "/etc/systemd/system/$name.socket" ]] || ln -s /dev/null "/etc/systemd/system/$name.socket"   # a mask
        done
    fi
}
finish() {
    local package
    [[ -z "$own_policy" ]] || rm -f "$own_policy"
    # A server's service can belong to one of its dependencies. The init system itself may be another.
    for package in $(comm -13 <(echo "$before") <(list_packages)); do
        [[ "$package" == @(systemd*|udev|dbus*) ]] || disable_services "$package"
    done
    [[ ! -d /run/systemd/system ]] || systemctl daemon-reload
}

apt-get -qq install --no-install-recommends --download-only "${wanted[@]}" >/dev/null
trap '' INT TERM HUP   # whoever completed a half-installed package later would start its service
own_policy=""
trap finish EXIT
# Debian's packages ask this program before they start a service. An administrator's own policy stays in force.
# Ours answers only this installation, so it does no harm if a power cut leaves it behind.
if [[ ! -e /usr/sbin/policy-rc.d && ! -L /usr/sbin/policy-rc.d ]]; then
    own_policy=/usr/sbin/policy-rc.d
    install -m 755 /dev/stdin "$own_policy" <<<$'#!/bin/sh\n[ -z "$SAGE_START_NO_SERVICE" ] || exit 101'
fi
SAGE_START_NO_SERVICE=1 apt-get -qq install --no-install-recommends "${wanted[@]}" >/dev/null
