#!/usr/bin/env bash
# Run the stress suite on a lab with as many workers as fit into this machine's memory.
# LAB_WORKERS, SEED, OPERATIONS, ROUNDS, STEPS and SOAK, if set, are passed to the suite as variables.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
LAB_WORKERS="${LAB_WORKERS:-$(.venv/bin/python -m SageLibrary.selftest.stress.capacity)}"
variables=(--variable "LAB_WORKERS:$LAB_WORKERS")
for name in SEED OPERATIONS ROUNDS STEPS SOAK; do
    [[ -z "${!name:-}" ]] || variables+=(--variable "$name:${!name}")
done
export LAB_OPTIONS="--workers $LAB_WORKERS --spare new-worker"
scripts/acceptance.sh stress "${variables[@]}" "$@" robot/stress.robot
