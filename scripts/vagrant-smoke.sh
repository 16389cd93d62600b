#!/usr/bin/env bash
# Run the README's commands for virtual machines on a bare Debian 12, unless they have passed with the same inputs.
# A pass writes the inputs' digest to the record; commit it. Like `make fresh`, this tests the last commit.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
record=.ci/vagrant-smoke.passed
# What only virtual machines use, or use in their own way. The tests on containers cover the rest.
inputs=(
    Vagrantfile constraints.txt provision resources/topologies scripts/fresh scripts/fresh.sh scripts/vagrant-smoke.sh
    libraries/sage_lab/{files,slowdown,topology,vagrant_project}.py libraries/sage_lab/providers/vagrant
    libraries/sage_lab/providers/{known_hosts,ssh_access,ssh_tunnel,sshd,vm_access,vm_write_protection}.py
    libraries/sage_harness/{labs/lab_choice,settings/patience}.py
)
digest=$(git rev-parse "${inputs[@]/#/HEAD:}" | sha256sum | cut -d ' ' -f 1)   # fails if an input has moved
if [[ "$digest" == "$(cat "$record" 2>/dev/null)" ]]; then
    echo "The Vagrant smoke test is skipped: it has passed with these inputs. To run it, delete $record."
    exit
fi
make fresh DISTRIBUTIONS=debian-12 COMMANDS=vagrant
echo "$digest" >"$record"
echo "The Vagrant smoke test passed. Commit $record, so that later runs skip it."
