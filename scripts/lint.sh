#!/usr/bin/env bash
# Check style, formatting, types, import rules and unused suite vocabulary.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
. .venv/bin/activate
trap wait EXIT
# Restore SIGINT, which a script's background jobs would otherwise ignore.
# mypy runs in the background because it takes as long as all other checks together.
env --default-signal=INT mypy -p sage_cluster -p sage_lab -p SageLibrary -p sage_results -p sage_test -p sage_cli \
    -p sage_apps -p sage_harness -p benchmarks -p scripts.tiers &
types=$!
ruff check --no-cache .  # its cache misses that a new directory changes the order of imports
ruff format --check .
lint-imports --verbose | tail -n 4
shellcheck --severity=warning scripts/*.sh scripts/*/*.sh provision/*/*.sh provision/*/*/*.sh .ci/run
shellcheck scripts/wheel.sh libraries/sage_cluster/provisioning/environments/node.sh libraries/sage_cluster/nodes/container*.sh \
    libraries/sage_cluster/deployment/git_guard/git libraries/sage_harness/managers/sage/ssh.sh
vermin --quiet --no-tips --violations --target=3.9- libraries/*/on_node libraries/*/*/on_node libraries/sage_cli/node_call/server.py
vermin --quiet --no-tips --violations --target=3.6- libraries/sage_cli/node_call/loader.py
robocop format --check --diff robot resources tests/images tests/conda
robocop check robot resources tests/images tests/conda
python scripts/unused_words.py
wait "$types"
