#!/usr/bin/env bash
# The shell of the Makefile's recipes. It names root's files that are in the way, and under sudo it afterwards gives
# the files that the recipe has created to the owner of the clone.
# usage: scripts/make-shell.sh -c COMMAND
user="$EUID"
((EUID != 0)) || user="${SUDO_UID:-0}"
[[ "$user" != 0 && "$(stat -c %u .)" == "$user" ]] || exec /bin/bash "$@"

# Neither caches of Python nor files with several links, which are not handed back, stop a recipe.
in_the_way="$(find .venv results build .vagrant .hypothesis .*_cache .coverage* -xdev -maxdepth 4 \
    \( -name __pycache__ -o -path results/box/'*' \) -prune -o \
    -uid 0 \( -type d -o -type f -links 1 \) ! -perm -o+w -print -quit 2>/dev/null)"
if [[ -n "$in_the_way" ]]; then
    echo "$PWD/$in_the_way: belongs to root, probably from a run with sudo" >&2
    printf '  -> once that run has ended: sudo chown -R --from=0 %s %q\n' "$(stat -c %u:%g .)" "$PWD" >&2
    ((EUID == 0)) || exit 1
fi
((EUID == 0)) || exec /bin/bash "$@"

start_time="$(date +%s.%N)"
# The terminal sends its signals to the recipe too, but make sends SIGTERM only to this shell.
trap : INT QUIT HUP
trap 'kill -TERM "$recipe" 2>/dev/null' TERM
# A background job would ignore SIGINT and SIGQUIT. The variable is that of libraries/sage_cli/sudo.py.
env --default-signal=INT,QUIT _SAGE_HANDED_BACK="$(pwd -P)" /bin/bash "$@" <&0 &
recipe=$!
while kill -0 "$recipe" 2>/dev/null; do wait "$recipe"; done
wait "$recipe"
status=$?

trap '' INT QUIT HUP TERM
# Without a Python, the recipe has not got far enough to create anything.
python="$(command -v python3 || command -v .venv/bin/python)" &&
    "$python" -I -B libraries/sage_cli/hand_back.py . "$start_time"
exit "$status"
