#!/usr/bin/env bash
# What machines by User Mode Linux start with, made once: the kernel, Debian's package unpacked and not installed, and a disk
# as the box of provision/box has it. Both lie in results/box, or where SAGE_BOX_DIRECTORY says. What is there stays.
# It needs no root, but newuidmap (Debian's uidmap) for the disk of a user.
# SAGE_MIRROR       a Debian mirror for mmdebstrap
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH="$PATH:/usr/sbin:/sbin"
out="${SAGE_BOX_DIRECTORY:-$PWD/results/box}"
export SAGE_PYTHON="${SAGE_PYTHON:-$PWD/.venv/bin/python}"
umask 022     # whatever the operator's is: another user runs the kernel
suite=forky   # the first with seccomp mode, without which several machines are too slow

say() { printf '%6s s  %s\n' "$SECONDS" "$*"; }

as_root=()
if [[ $EUID -ne 0 ]]; then
    as_root=(unshare --user --map-root-user --mount)
    "${as_root[@]}" mount -t tmpfs tmpfs /run 2>/dev/null || {
        echo "prepare.sh: $(id -un) cannot become root of a user namespace"
        "$SAGE_PYTHON" -c 'from sage_lab.machine.user_namespace import get_user_namespace_advice; print("  ->", get_user_namespace_advice())'
        exit 1
    } >&2
fi
[[ ! -e "$out/uml" || ! -e "$out/sage-lab.raw" ]] || { say "kernel and disk are in $out"; exit; }   # maybe another user's
command -v mmdebstrap >/dev/null || { printf 'prepare.sh: mmdebstrap is not installed\n  -> apt-get install mmdebstrap\n' >&2; exit 1; }
mkdir -p "$out"
exec 9>"$out/lock"
flock 9   # the second one finds it made
if [[ ! -e "$out/uml" ]]; then
    say "kernel, from Debian $suite"
    scratch="$(mktemp -d "$out/uml.XXXXXX")"
    trap 'rm -rf -- "$scratch"' EXIT
    chmod 755 "$scratch"
    "${as_root[@]}" mmdebstrap --mode=root --variant=extract --include=user-mode-linux,tini --quiet \
        --aptopt='Acquire::Check-Valid-Until "false"' --aptopt='Acquire::Retries "3"' "$suite" "$scratch" ${SAGE_MIRROR:+"$SAGE_MIRROR"}
    # Where its container mounts things; an unpacked package has no links of a merged /usr.
    mkdir -p "$scratch"/{proc,dev,tmp,machine,box}
    : >"$scratch/box/disk"
    for directory in lib lib64 bin; do ln -sfn "usr/$directory" "$scratch/$directory"; done
    test -x "$scratch/usr/bin/linux.uml" && test -x "$scratch/usr/bin/tini"
    mv "$scratch" "$out/uml"
fi
if [[ ! -e "$out/sage-lab.raw" ]]; then
    say "disk"
    provision/box/build.sh disk 9>&-
fi
say "kernel and disk are in $out"
