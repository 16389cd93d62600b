#!/usr/bin/env bash
# Merge the shards in results/nightly into one verdict, one report, and one coverage figure with its gate.
# Fails unless every shard ran to its end on this commit, and passed.
# usage: scripts/merge-nightly.sh SHARDS COMMIT      `make nightly SHARD=merge` passes both
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$(readlink -f "$0")")/.."
shards=$1 commit=$2
failed=0 suites=() coverage_data=()

rm -f results/output.xml
{
    echo
    for ((shard = 1; shard <= shards; shard++)); do
        directory=results/nightly/$shard
        if [[ "$(cat "$directory/commit" 2>/dev/null)" != "$commit" ]]; then
            failed=1
            echo "shard $shard has not finished on this commit. Run: sudo make nightly SHARD=$shard"
            continue
        fi
        sed 1,2d "$directory/layers.txt"
        ! grep -qE '^\S+ +FAILED' "$directory/layers.txt" || failed=1
        [[ ! -e "$directory/output.xml" ]] || suites+=("$directory")
        coverage_data+=("$directory"/coverage/data.*)
    done
    ((${#suites[@]} == 0)) || sage-test merge --outputdir results "${suites[@]}" || failed=1
    { coverage combine --quiet --keep "${coverage_data[@]}" && coverage report; } >results/coverage.txt 2>&1 || failed=1
    total=$(sed -n 's/^TOTAL .* //p' results/coverage.txt)
    echo "coverage: ${total:-$(tail -n 1 results/coverage.txt)}"
    if ((failed)); then echo "nightly: FAILED on $commit"; else echo "nightly: passed on $commit"; fi
} >results/layers.txt
cat results/layers.txt
exit "$failed"
