#!/bin/sh
# The name of a virtual machine. Vagrant's own way to set it takes a dozen logins and restarts the network.
set -eu
: "${SAGE_NAME:?name of the node}"

printf '%s\n' "$SAGE_NAME" >/etc/hostname
hostname "$SAGE_NAME"

# Did it take?
test "$(uname -n)" = "$SAGE_NAME"
