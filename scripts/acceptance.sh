#!/usr/bin/env bash
# Bring the lab up, run suites on it, take the lab down; end with the verdict and the report's path.
# It exits with 0 when all passed, 1 when a test failed, 3 when the lab broke, 4 when nothing was proven, 5 when tests passed
# only when they were run again. KEEP_LAB, RERUN and PROCESSES, if set, say what they say to `sage-test run`.
# usage: scripts/acceptance.sh NAME [ROBOT OPTION]... SUITE...      the report goes to results/NAME
# LAB_WORKERS, if set, is how many workers there are instead of two. LAB_OPTIONS, if set, are all arguments of `sage-lab up`.
# Without root the lab is one of machines by User Mode Linux; what they start with is made first, once.
# SAGE_LAB_TOPOLOGY, if set, is a file that says how many nodes there are, for `sage-lab up` and for the suites.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
name="$1"
shift

. .venv/bin/activate
if [[ $EUID -ne 0 && "${SAGE_LAB_PROVIDER:-uml}" == uml && "${LAB_OPTIONS:-}" != *--provider* ]]; then
    echo "without root, the lab is one of full machines: docs/labs.md (root gets one of containers)"
    make --silent uml-box || exit 3
fi
sweep() {
    python -m SageLibrary.keep_lab "$?" || sage-lab sweep >/dev/null
}
nodes="${SAGE_LAB_TOPOLOGY:+--topology $SAGE_LAB_TOPOLOGY}"
read -r -a lab_options <<<"${LAB_OPTIONS:-${nodes:---workers ${LAB_WORKERS:-2} --spare new-worker}}"
[[ -n "${LAB_OPTIONS:-$nodes}" || -z "${LAB_WORKERS:-}" ]] || set -- --variable "WORKER_COUNT:$LAB_WORKERS" "$@"
if ((${PROCESSES:-1} <= 1)); then   # side by side, each process has a lab of its own, which `sage-test run` takes down
    trap sweep EXIT
    # Where it fails it has cleaned up. A lab that is up and differs is somebody's.
    sage-lab up "${lab_options[@]}" || { trap - EXIT; exit 3; }
fi
status=0
sage-test run --outputdir "results/$name" "$@" || status=$?
if command -v robotdashboard >/dev/null; then
    scripts/trends.sh >/dev/null || echo "the trends do not have this run; 'make trends' says why" >&2
fi
exit "$status"
