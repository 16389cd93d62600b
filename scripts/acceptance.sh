#!/usr/bin/env bash
# Bring the lab up, run suites on it, take it down, and print the verdict and the report's path.
# usage: scripts/acceptance.sh NAME [ROBOT OPTION]... SUITE...      the report goes to results/NAME
# Exit status: 0 all passed, 1 a test failed, 3 the lab broke, 4 inconclusive, 5 tests passed only on a rerun.
# Optional variables:
#   KEEP_LAB, RERUN, PROCESSES   as for `sage-test run`
#   LAB_WORKERS                  the number of workers (default 2)
#   LAB_GIB                      the memory that one lab needs; if set, two labs are used where there is room
#   LAB_OPTIONS                  replaces all arguments of `sage-lab up`
#   SAGE_LAB_TOPOLOGY            a topology file, for both `sage-lab up` and the suites
# Without root, the lab uses User Mode Linux, whose kernel and disk are built on first use.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
name="$1"
shift

. .venv/bin/activate
if [[ $EUID -ne 0 && "${SAGE_LAB_PROVIDER:-uml}" == uml && "${LAB_OPTIONS:-}" != *--provider* ]]; then
    echo "without root, the lab uses full machines instead of containers: see docs/labs.md"
    make --silent uml-box || exit 3
fi
sweep() {
    python -m sage_harness.labs.keep_lab "$?" || sage-lab sweep >/dev/null
}
has_room_for_two_labs() {
    local chosen="${SAGE_LAB:-}${SAGE_LAB_PROVIDER:-}${LAB_OPTIONS:-}${KEEP_LAB:-}" free_gib
    free_gib=$(awk '/^MemAvailable/ { print int($2 / 2^20) }' /proc/meminfo)
    [[ $EUID -eq 0 && -z "$chosen" && ! -d .vagrant/machines && $(nproc) -ge 2 && $free_gib -ge $((2 * LAB_GIB)) ]]
}
if [[ -n "${LAB_GIB:-}" && -z "${PROCESSES:-}" ]] && has_room_for_two_labs; then
    export PROCESSES=2
fi
nodes="${SAGE_LAB_TOPOLOGY:+--topology $SAGE_LAB_TOPOLOGY}"
read -r -a lab_options <<<"${LAB_OPTIONS:-${nodes:---workers ${LAB_WORKERS:-2} --spare new-worker}}"
[[ -n "${LAB_OPTIONS:-$nodes}" || -z "${LAB_WORKERS:-}" ]] || set -- --variable "WORKER_COUNT:$LAB_WORKERS" "$@"
if ((${PROCESSES:-1} <= 1)); then   # in a parallel run, `sage-test run` manages one lab per process
    trap sweep EXIT
    # Do not sweep on failure: `up` cleans up after itself, and a different lab that is up may be in use.
    sage-lab up "${lab_options[@]}" || { trap - EXIT; exit 3; }
fi
status=0
sage-test run --outputdir "results/$name" "$@" || status=$?
if command -v robotdashboard >/dev/null; then
    scripts/trends.sh >/dev/null || echo "this run was not added to the trends; run 'make trends' to see why" >&2
fi
exit "$status"
