#!/bin/sh
# Manages the environments of a node that may have no Python. The file .complete marks a finished installation.
# usage: node.sh FUNCTION SAGE_HOME OWNER NAME [ARGUMENT...]      OWNER tells apart the nodes that share a home
set -eu
function=$1 home=$2 owner=$3 name=$4
shift 4
case $home in /*) ;; \~ | \~/*) home=$HOME${home#?} ;; *) home=$PWD/$home ;; esac
root=$home/environments
prefix=$root/$name packages=$root/.packages-$owner

answer() { printf '\nsage-cluster-answer:%s=%s\n' "$1" "$2"; }
fail() { echo "$*" >&2 && exit 1; }
lock() { exec 9>>"$root/.lock" && { flock 9 2>/dev/null || true; }; } # some file systems have no locks
link_current() { ln -sfn "$name" "$root/.current-$owner" && mv -fT "$root/.current-$owner" "$root/current"; }

inspect() {
    case $root in *[\'\"\\]*) fail "conda's Python does not work in a path with quotes or backslashes" ;; esac
    answer machine "$(uname -m)"
    answer libc "$(getconf GNU_LIBC_VERSION 2>/dev/null || ldd --version 2>&1 | head -n 1)"
    [ -n "$name" ] || prefix=$home
    [ ! -f "$prefix/.complete" ] || [ ! -f "$prefix/bin/ray" ] || answer installed "$(cat "$prefix/.complete")"
    [ ! -d "$packages" ] || answer received "$(cd "$packages" && echo *)"
    existing_dir=$root
    until [ -d "$existing_dir" ]; do existing_dir=$(dirname "$existing_dir"); done
    answer free "$(stat -f -c '%a %S' "$existing_dir")"
}

# Reads COUNT files, each after a line with its size, digest and name.
receive() {
    mkdir -p "$packages"
    cd "$packages"
    rm -f .part-*
    trap 'rm -f .part-$$' EXIT
    files_left=$1
    while [ "$files_left" -gt 0 ]; do
        read -r size digest file || fail "the packages did not arrive: a login script may read standard input"
        dd of=.part-$$ bs=1M count="$size" iflag=count_bytes,fullblock status=none
        [ "$(sha256sum <.part-$$)" = "$digest  -" ] || fail "$file arrived damaged"
        mv .part-$$ "$file"
        files_left=$((files_left - 1))
    done
}

# Arguments: CPU architecture, package files. Conda environments cannot be moved, so this builds in place.
install() {
    machine=$1
    shift
    lock
    trap '[ -f "$prefix/.complete" ] || remove_programs; rm -rf "$packages"' EXIT
    trap 'exit 1' HUP INT PIPE TERM
    [ ! -f "$prefix/.complete" ] || [ ! -f "$prefix/bin/ray" ] || return 0
    remove_programs
    cd "$packages"
    echo @EXPLICIT >.conda.txt
    : >.wheels.txt
    for file; do
        case $file in *.whl) echo "./$file" >>.wheels.txt ;; *.conda | *.bz2) echo "$PWD/$file" >>.conda.txt ;; esac
    done
    chmod +x micromamba
    [ -x micromamba ] || fail "programs cannot be run in $root, which is mounted with noexec"
    mkdir -p "$prefix/conda-meta" .root/pkgs
    : >"$prefix/conda-meta/history"
    isolated ./micromamba install --no-rc --offline --quiet --yes --no-pyc --root-prefix "$PWD/.root" --prefix "$prefix" --file .conda.txt
    isolated "$prefix/bin/uv" pip install --no-config --no-index --no-deps --quiet --python "$prefix/bin/python" -r .wheels.txt
    # This also compiles the modules that Ray's agents need within their deadline.
    isolated "$prefix/bin/python" -c 'import ray.scripts.scripts, ray.dashboard.agent, ray.dashboard.optional_deps'
    cd ..
    rm -rf "$packages"
    sync -f "$prefix" 2>/dev/null || sync
    [ -f "$root/current/.complete" ] || link_current
    echo "$machine" >"$prefix/.complete.new"
    sync "$prefix/.complete.new"
    mv "$prefix/.complete.new" "$prefix/.complete"
    sync "$prefix" "$root"
}

isolated() { env -i HOME="$packages" TMPDIR="$packages" PATH="$PATH" "$@" >&2; }

# Deletes everything in the environment except deployed code.
remove_programs() {
    rm -f "$prefix/.complete"
    for entry in "$prefix"/*; do [ "$entry" = "$prefix/deploy" ] || rm -rf "$entry"; done
    rmdir "$prefix" 2>/dev/null || true
}

# Makes NAME the current environment. The arguments name other environments that this node wants to keep.
# Deletes every environment that no node keeps and no running process uses.
activate() {
    configuration=$home/config.yaml
    if [ -z "$name" ] && [ "$(readlink "$configuration")" = environments/current/config.yaml ]; then
        rm "$configuration"
        [ ! -f "$home/deploy/current/config.yaml" ] || ln -s deploy/current/config.yaml "$configuration"
    fi
    case $name in image-*) mkdir -p "$prefix" && : >"$prefix/.complete" ;; esac # it holds only deployed code
    [ -f "$prefix/.complete" ] || return 0
    lock
    link_current
    echo "$name $*" >"$root/.new-$owner"
    mv "$root/.new-$owner" "$root/.keep-$owner"
    if [ -f "$prefix/config.yaml" ] && { [ ! -e "$configuration" ] || [ "$(readlink "$configuration")" = deploy/current/config.yaml ]; }; then
        ln -sfn environments/current/config.yaml "$configuration"
    fi
    names_in_use=$(cat "$root"/.keep-* && { readlink /proc/[0-9]*/exe 2>/dev/null || true; })
    for candidate in "$root"/python3.*-ray*-?????? "$root"/image-????????????; do
        case $names_in_use in *"${candidate##*/}"*) ;; *) retire "$candidate" ;; esac
    done
    for retired in "$root"/.retired-*; do [ ! -d "$retired" ] || answer retired yes; done
}

# Deletes an environment, but leaves its deployed code to retired_code.py, which can tell the files that jobs wrote.
retire() {
    rm -f "$1/.complete"
    if [ -d "$1/deploy" ]; then
        retired=$(mktemp -d "$root/.retired-XXXXXX") && mv "$1/deploy" "$retired/" || return 0
    fi
    rm -rf "$1"
}

"$function" "$@"
answer "$function" ended
