#!/usr/bin/env bash
# Add the latest run of each results directory to the trends database, and write results/trends.html.
# usage: scripts/trends.sh
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
. .venv/bin/activate
outputs=()
for output in results/output.xml results/*/output.xml; do
    [[ ! -s "$output" || "$output" == results/attempt-* ]] || outputs+=(--outputpath "$output")
done
if ((${#outputs[@]} == 0)) && [[ ! -s results/trends.db ]]; then
    echo "There are no results yet: run 'make lifecycle' first." >&2
    exit 1
fi
# Embed scripts and styles so that the page works offline. Runs already in the database are skipped.
robotdashboard "${outputs[@]}" --databasepath results/trends.db --namedashboard results/trends.html \
    --dashboardtitle "Trends" --offlinedependencies true --listruns false |
    sed -n '/ERROR/{/add the same output again/!p}' >&2
echo "open: $PWD/results/trends.html"
