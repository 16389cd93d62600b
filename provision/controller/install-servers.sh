#!/usr/bin/env bash
# Install Debian's packages of servers that tests run on nodes, without starting or enabling their system services.
# usage, as root: provision/controller/install-servers.sh postgresql redis-server
set -euo pipefail
new=()
for package in "$@"; do
    [[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" == installed ]] || new+=("$package")
done
((${#new[@]})) || exit 0

# Debian's packages ask this program before they start a service. An administrator's own policy stays in force.
policy=/usr/sbin/policy-rc.d
if [[ ! -e "$policy" && ! -L "$policy" ]]; then
    trap 'rm -f "$policy"' EXIT
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod 755 "$policy"
fi
DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends "${new[@]}" >/dev/null
for package in "${new[@]}"; do
    update-rc.d "$package" disable   # also disables the systemd unit
done
