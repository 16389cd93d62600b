#!/bin/sh
# The keys of the lab's own SSH server; then both SSH servers read what the steps before have written.
set -eu
: "${SAGE_AUTHORIZED_KEY:?public key}"

own=/etc/sage-lab
install -m 600 /etc/ssh/ssh_host_ed25519_key "$own/host_key"
printf '%s\n' "$SAGE_AUTHORIZED_KEY" >"$own/authorized_keys"
if [ -n "${SAGE_OPERATOR_KEY:-}" ] && ! grep -qxF -- "$SAGE_OPERATOR_KEY" /home/sage/.ssh/authorized_keys; then
    printf '%s\n' "$SAGE_OPERATOR_KEY" >>/home/sage/.ssh/authorized_keys
fi
systemctl reload-or-restart sage-lab ssh

# Did it take?
systemctl is-active --quiet sage-lab
