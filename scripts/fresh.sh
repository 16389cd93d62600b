#!/usr/bin/env bash
# Run the README's commands on bare systems: root file systems with only git, make, Python and CA certificates.
# Each root has its own mount and pid namespaces, shares the host's kernel and network, and gets a clone of the last
# commit. Everything is removed afterwards, even on failure; only downloaded packages are cached.
# usage: scripts/fresh.sh DISTRIBUTION...      debian-12, debian-13, debian-forky, ubuntu-24.04, ubuntu-26.04
# COMMANDS selects what to run in each root:
#   lifecycle, unit, test    these make targets, or others such as wheel
#   user                     'make lifecycle' as a user without sudo
#   guest                    boot the root as an ordinary host, with systemd and a user with sudo (Debian 13); name it last
#   box                      install Vagrant and build the box (Debian 12 and 13)
#   vagrant                  the README's commands for virtual machines, as a user (Debian 12 and 13)
#   libvirt                  the tests in tests/vagrant, beside a private libvirtd (Debian 12 and 13)
#   kvm-job                  the steps of the workflow's job `kvm`, on emulated machines (Debian 12 and 13)
#   workflow                 the workflow of `sage-test init`, from the wheel; name it first
#   runner                   boot the root as a self-hosted runner with KVM (Debian 12 and 13)
# MIRROR overrides the package mirror. Logs and the result table go to results/fresh.
# Exits with 1 if a command fails or a Debian root cannot be built. Other distributions are skipped if their archive is
# unreachable.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
checkout="$PWD"
results="$checkout/results/fresh"
cache=/var/cache/sage-cluster-lab
roots=/var/tmp/sage-fresh
declare -A suite_of=(
    [debian-12]=bookworm [debian-13]=trixie [debian-forky]=forky [ubuntu-24.04]=noble [ubuntu-26.04]=resolute
)
# The proxy and package index variables to pass into each root.
passed_on='^(https?_proxy|HTTPS?_PROXY|no_proxy|NO_PROXY|PIP_INDEX_URL|PIP_EXTRA_INDEX_URL|PIP_DEFAULT_TIMEOUT)='

if [[ "${1:-}" == --inside ]]; then   # running as pid 1 in the root's namespaces
    root="$2" directory="$3"
    shift 3
    mount --bind "$root" "$root"
    for tree in dev sys; do mount --rbind "/$tree" "$root/$tree"; done
    mount -t proc proc "$root/proc"
    mount --bind "$cache/apt/${root##*/}" "$root/var/cache/apt/archives"
    for tool in pip uv; do mount --bind "$cache/$tool" "$root/root/.cache/$tool"; done
    mapfile -t settings < <(env | grep -E "$passed_on" || true)
    cd "$root"
    pivot_root . .
    umount --lazy .
    cd "$directory"
    umask 077
    # No exec: this shell must remain pid 1 to reap orphaned processes.
    env --ignore-environment "${settings[@]}" HOME=/root USER=root LANG=C TERM=dumb \
        PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@"
    exit
fi

(($#)) || set -- debian-12 debian-13 debian-forky ubuntu-24.04 ubuntu-26.04
for distribution in "$@"; do
    [[ -n "${suite_of[$distribution]:-}" ]] ||
        { echo "unknown distribution '$distribution'; there are: ${!suite_of[*]}" >&2; exit 2; }
done
[[ $EUID -eq 0 ]] || { echo "Only root can make a root file system. Run: sudo make fresh" >&2; exit 1; }
mkdir -p "$cache"/{pip,uv} "$roots" "$results"
exec 9>"$roots.lock"
flock --nonblock 9 || { echo "another 'make fresh' is running on this machine: wait for it to finish" >&2; exit 1; }

inside=
within() {   # ROOT DIRECTORY COMMAND...: runs in the background, so that this shell handles signals at once
    setpriv --pdeathsig KILL unshare --mount --pid --fork --kill-child --propagation private -- \
        "$checkout/scripts/fresh.sh" --inside "$@" 9>&- </dev/null &
    inside=$!
    local status=0
    wait "$inside" || status=$?
    inside=
    return "$status"
}
# A root's processes and mounts end with its pid 1. Only control groups survive, so sweep its labs first.
remove() {   # ROOT
    local lab
    for lab in "$1"/var/lib/sage-lab/*/ledger.jsonl; do
        [[ ! -e "$lab" ]] ||
            within "$1" "$clone" .venv/bin/sage-lab sweep --name "$(basename "${lab%/*}")" >/dev/null || true
    done
    rm -rf --one-file-system -- "$1"
}
end() {
    local status=$?
    trap '' INT TERM HUP
    [[ -z "$inside" ]] || { kill -KILL "$inside" && wait "$inside"; } 2>/dev/null || true
    for root in "$roots"/*; do [[ ! -e "$root" ]] || remove "$root"; done
    rmdir "$roots"
    exit "$status"
}
trap end EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP
# Test the hardest case: a non-ASCII path, together with the C locale and a strict umask.
clone=/root/Clüster/sage-cluster-lab
for root in "$roots"/*; do [[ ! -e "$root" ]] || remove "$root"; done   # left by a killed run

make_root() {   # SUITE: steps need `|| return`, because the caller's `if` disables errexit
    local components=main
    # Ubuntu's installers also enable universe, which has tini and other required packages.
    [[ "$distribution" != ubuntu-* ]] || components=main,universe
    mkdir -p "$cache/apt/$1"
    mmdebstrap --quiet --variant=minbase --include=git,make,python3,ca-certificates --skip=essential/unlink \
        --components="$components" \
        --aptopt='Acquire::Check-Valid-Until "false"' \
        --setup-hook='mkdir -p "$1/var/cache/apt/archives"' --setup-hook="sync-in $cache/apt/$1 /var/cache/apt/archives" \
        --customize-hook="sync-out /var/cache/apt/archives $cache/apt/$1" "$1" "$roots/$1" ${MIRROR:+"$MIRROR"} || return
    mkdir -p "$roots/$1/root/.cache"/{pip,uv}
    printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$(hostname)" >"$roots/$1/etc/hosts"   # as an installer would
    # Copy the host's extra CA certificates: reaching packages through a company proxy can require them.
    [[ ! -d /usr/local/share/ca-certificates ]] ||
        cp --recursive /usr/local/share/ca-certificates/. "$roots/$1/usr/local/share/ca-certificates/" || return
    (umask 077 && git clone --quiet "$checkout" "$roots/$1$clone") || return
    within "$roots/$1" / update-ca-certificates >/dev/null
}
# Check that an ordinary user is told what root must install for a lab, and can still use sage-cluster.
as_user='
    useradd --create-home somebody
    git clone --quiet . /home/somebody/sage-cluster-lab
    chown --recursive somebody: /home/somebody
    cd /home/somebody/sage-cluster-lab
    somebody=(setpriv --reuid somebody --regid somebody --init-groups env HOME=/home/somebody USER=somebody)
    ! output="$("${somebody[@]}" make lifecycle 2>&1)"
    tee /dev/stderr <<<"$output" | grep -q "^  sudo apt-get update .* mmdebstrap"
    "${somebody[@]}" .venv/bin/sage-cluster config init
    "${somebody[@]}" .venv/bin/sage-cluster config get head.head_port
'
execute() {   # ROOT COMMAND
    case "$2" in
        guest)
            # The guest shows what the first installation changes, so no earlier command may have run in its root.
            { [[ "$commands" == guest ]] || { remove "$1" && make_root "${1##*/}"; }; } &&
                make --silent uml-box 9>&- &&
                within "$1" "$clone" env FRESH=1 scripts/guest/setup.sh &&
                scripts/guest/boot.sh "$1" "$results/guest" 9>&-
            ;;
        vagrant) within "$1" "$clone" env FRESH=1 scripts/fresh/vagrant.sh ;;
        kvm-job) within "$1" "$clone" env FRESH=1 scripts/fresh/vagrant.sh kvm-job ;;
        libvirt) within "$1" "$clone" env FRESH=1 scripts/fresh/libvirt.sh ;;
        workflow) within "$1" "$clone" env FRESH=1 scripts/fresh/workflow.sh ;;
        runner)
            provision/controller/install.sh fresh runner &&
                within "$1" "$clone" env FRESH=1 scripts/fresh/runner-setup.sh &&
                scripts/fresh/runner-boot.sh "$1" "$1$clone/results/runner" 9>&-
            ;;
        user) within "$1" "$clone" bash -euxo pipefail -c "$as_user" ;;
        *) within "$1" "$clone" make "$2" ;;
    esac
}
facts() {   # ROOT LOG: print the Python, OpenSSH, kernel and cgroup versions of the root, or of the guest in LOG
    within "$1" / sh -c 'python3 -c "import platform; print(platform.python_version())"
        ssh -V 2>&1 | sed -nE "s/^OpenSSH_([^, ]+).*/\1/p" | grep . || echo none' >"$results/facts"
    sed -nE 's/^kernel ([^ ]+); cgroup (v.)\r?$/\1\n\2/p' "$2" | grep . >>"$results/facts" || {
        uname -r | cut -d - -f 1
        if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then echo v2; else echo v1; fi
    } >>"$results/facts"
    cat "$results/facts"
}
row() { printf '| %-12s | %-6s | %-7s | %-7s | %-6s | %-9s | %-36s | %7s |\n' "$@" | tee -a "$results/table.md"; }

failed=0
rm -f "$results/table.md"
row distribution Python OpenSSH kernel cgroup command result seconds
row --- --- --- --- --- --- --- ---
for distribution in "$@"; do
    suite="${suite_of[$distribution]}" root="$roots/${suite_of[$distribution]}"
    log="$results/$distribution.root.log"
    if ! make_root "$suite" >"$log" 2>&1; then
        if [[ "$distribution" == debian-* ]]; then
            failed=1 result="FAILED: ${log##*/}"
        else
            result="skipped: ${log##*/}"   # its archive or keyring is not available here
        fi
        row "$distribution" - - - - "(root)" "$result" -
        rm -rf --one-file-system -- "$root"
        continue
    fi
    commands="${COMMANDS:-lifecycle test wheel user}"
    [[ -n "${COMMANDS:-}" || "$distribution" != debian-1[23] ]] || commands+=" vagrant"
    [[ -n "${COMMANDS:-}" || "$distribution" != debian-12 ]] || commands+=" runner"
    [[ -n "${COMMANDS:-}" || "$distribution" != debian-13 ]] || commands+=" guest"
    for command in $commands; do
        log="$results/$distribution.$command.log" began=$SECONDS status=0
        execute "$root" "$command" >"$log" 2>&1 || status=$?
        took=$((SECONDS - began))
        result=passed
        if ((status)); then
            failed=1 result="FAILED ($status): ${log##*/}"
            # Keep the results, except the machines' disk images, which take gigabytes.
            mkdir -p "$results/$distribution.$command" "$root$clone/results"
            tar --create --directory "$root$clone/results" --exclude=./box --exclude=./vm/lib . |
                tar --extract --directory "$results/$distribution.$command"
        fi
        mapfile -t facts < <(facts "$root" "$log")
        row "$distribution" "${facts[@]}" "$command" "$result" "$took"
    done
    remove "$root"
done
rm -f "$results/facts"
exit "$failed"
