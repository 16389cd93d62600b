#!/bin/sh
# Run the provisioning steps in a directory, in the order of their names, on a machine or in a box that is being built.
# A step that has completed with the same text and the same settings is skipped, so a box can carry the steps that are the
# same on every machine, and a run that was interrupted continues where it stopped.
# usage: provision.sh DIRECTORY
set -eu
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
completed=/var/lib/sage-lab-steps
install -d -m 755 "$completed"

for step in "$1"/*.sh; do
    name="${step##*/}"
    digest="$({
        cat "$step"
        grep -o 'SAGE_[A-Z_]*' "$step" | xargs -r printenv || true
    } | sha256sum)"
    [ "$(cat "$completed/$name" 2>/dev/null)" != "$digest" ] || continue
    echo "$name"
    sh "$step" </dev/null
    sync   # or a power cut could keep the record and lose the step's files
    printf '%s\n' "$digest" >"$completed/$name"
done
sync
