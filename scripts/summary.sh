#!/usr/bin/env bash
# Write a run's summary to the CI job's page, and save summary.md, summary.json and junit.xml with the results.
# usage: scripts/summary.sh RESULTS      the directory with the run's output.xml
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
results="$1"
exec 3>&1   # the step's log, where GitHub finds its annotations
[[ -z "${GITHUB_STEP_SUMMARY:-}" ]] || exec >>"$GITHUB_STEP_SUMMARY"
# Show all steps of `make nightly`, because the suites can pass while lint or unit tests fail.
[[ ! -s "$results/layers.txt" ]] || printf '```%s\n```\n\n' "$(cat "$results/layers.txt")"
rm -f "$results/summary.md" "$results/summary.json" "$results/junit.xml"
output="$results/output.xml"
[[ ! -s "$output.partial" ]] || grep -qs '^</robot>' "$output" || output+=.partial   # the run was killed
if [[ ! -s "$output" ]]; then
    echo "The run left no results in $results: see the step that failed."
    exit 0
fi
.venv/bin/sage-test verdict "$output" --markdown "$results/summary.md" \
    --json "$results/summary.json" >&3 2>"$results/summary.err" || true   # the test step reports the failure
# If the output is unreadable, show the error instead, indented as a Markdown code block.
cat "$results/summary.md" 2>/dev/null || sed 's/^/    /' "$results/summary.err"
rm -f "$results/summary.err"
.venv/bin/rebot --output NONE --log NONE --report NONE --xunit junit.xml --outputdir "$results" "$output" >/dev/null || true
