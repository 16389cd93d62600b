#!/usr/bin/env bash
# The stress suite on a lab with as many workers as this machine's memory has room for.
# LAB_WORKERS, SEED, OPERATIONS, ROUNDS, STEPS and SOAK, if set, are the suite's variables of these names.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
LAB_WORKERS="${LAB_WORKERS:-$(.venv/bin/python -m SageLibrary.stress.capacity)}"
variables=(--variable "LAB_WORKERS:$LAB_WORKERS")
for name in SEED OPERATIONS ROUNDS STEPS SOAK; do
    [[ -z "${!name:-}" ]] || variables+=(--variable "$name:${!name}")
done
export LAB_OPTIONS="--workers $LAB_WORKERS --spare new-worker"
scripts/acceptance.sh stress "${variables[@]}" "$@" robot/stress.robot
