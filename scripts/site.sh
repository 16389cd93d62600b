#!/usr/bin/env bash
# Build the manual as a site. A broken link or anchor fails the build, as does a page that the README does not list.
# usage: scripts/site.sh [ROOT]     reads the pages of ROOT, by default this checkout, and writes ROOT/results/site
set -euo pipefail
checkout="$(dirname "$(readlink -f "$0")")/.."
root="${1:-$checkout}"
site="$root/results/site"
# Sphinx checks only the links of changed pages, and keeps removed ones.
rm -rf -- "$site"
"$checkout/.venv/bin/sphinx-build" --quiet --fail-on-warning --conf-dir "$checkout/scripts/site" "$root" "$site"
rm -r -- "$site/.doctrees"
echo "open: $(readlink -f "$site")/index.html"
