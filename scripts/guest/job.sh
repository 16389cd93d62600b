#!/usr/bin/env bash
# The job of the guest that boot.sh starts. Its user runs the README's first command and the tests that depend on cgroup v2,
# with sudo and in login sessions. Root compares the host before and after, and again after a reboot.
# Every step runs even if an earlier one has failed.
set -uo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.." || exit
[[ -n "${FRESH:-}" ]] || { echo "This script changes the system. Run: make fresh COMMANDS=guest" >&2; exit 1; }
results=/mnt
mount -t hostfs -o hostfs=/machine/results none "$results" || exit
exec >>"$results/job.log" 2>&1
failed=()

step() {
    printf '\n%6s s  %s\n' "$SECONDS" "$*"
    "$@" || failed+=("$*")
}
as_user() { runuser --login someone --command "cd ${PWD@Q} && $1" 2>&1 | cat; }   # a pipe, so that nothing redraws its lines
host_changes() { python3 -B scripts/guest/host_changes.py "$@"; }

check_system() {
    echo "kernel $(uname -r); cgroup $([[ -e /sys/fs/cgroup/cgroup.controllers ]] && echo v2 || echo v1)"
    ! grep ' - cgroup ' /proc/self/mountinfo && grep ^/dev/ /proc/swaps && ! command -v sshd && [[ ! -e /usr/sbin/policy-rc.d ]] &&
        as_user "grep 'session-.*scope' /proc/self/cgroup"
}
check_all_passed() {   # OUTPUT.XML: a skipped test would not fail the run
    grep --text -E '<stat pass="[1-9][0-9]*" fail="0" skip="0">All Tests' "$1"
}
check_user_owns_clone() { ! grep --max-count 10 . <<<"$(find . -not -user someone)"; }
check_sshd_is_left_alone() {
    systemctl --quiet enable --now ssh &&
        as_user 'sudo provision/controller/install-servers.sh openssh-server' &&
        systemctl is-enabled ssh && systemctl is-active ssh &&
        systemctl --quiet disable --now ssh
}

systemctl is-system-running --wait
if [[ ! -e "$results/first.status" ]]; then
    boot=first
    step check_system
    step host_changes record "$results/before.json"
    step as_user 'sudo make lifecycle'
    step check_all_passed results/lifecycle/output.xml
    step host_changes compare "$results/before.json"
    step check_user_owns_clone
    step as_user 'sudo .venv/bin/sage-test run --test "A Task Runs On Every Node" robot/lifecycle.robot'
    step as_user '.venv/bin/sage-test check robot/lifecycle.robot'
    step as_user 'sudo scripts/acceptance.sh cgroup --include cgroup robot/failure.robot robot/recovery.robot'
    step check_user_owns_clone
    step as_user '.venv/bin/pip install --quiet pytest'
    step as_user 'sudo .venv/bin/pytest -q tests/integration/sage_lab/test_{lab_{nodes,memory,sweep},fault_kinds}.py'
    cp --recursive results "$results/"
    step as_user 'git clean -xdfq 2>&1 | tail;  test -z "$(git status --porcelain --ignored)"'
    step as_user 'sudo provision/controller/install-servers.sh postgresql redis-server'
    step check_sshd_is_left_alone
    step host_changes compare --services "$results/before.json"
else
    boot=second
    step host_changes compare --services "$results/before.json"
fi
((${#failed[@]} == 0)) || printf 'FAILED: %s\n' "${failed[@]}"
echo "${#failed[@]}" >"$results/$boot.status"
