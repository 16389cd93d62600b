#!/usr/bin/env bash
# Regenerate constraints.txt with the newest versions that pyproject.toml allows, for every supported Python.
# usage: scripts/constraints.sh
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
tools="$(mktemp -d)"
trap 'rm -rf -- "$tools"' EXIT
python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check uv
{
    echo "# The versions that \`make\` installs. \`make constraints\` writes this file from the ranges in pyproject.toml."
    "$tools/bin/uv" pip compile pyproject.toml --all-extras --universal --python-version 3.11 --system-certs \
        --no-header --no-annotate --quiet
} >"$tools/constraints.txt"
cp "$tools/constraints.txt" constraints.txt
