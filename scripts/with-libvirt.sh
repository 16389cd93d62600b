#!/usr/bin/env bash
# Install Vagrant and libvirt if they are missing, and run a command beside a private libvirtd.
# usage: scripts/with-libvirt.sh pytest tests/vagrant
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
provision/controller/install.sh vm
exec provision/box/own-libvirt.sh "$@"
