#!/bin/sh
# Manages the container of a node that may have nothing but an engine, and runs commands in it.
# usage: container.sh ACTION [COMMAND]...
# container.py puts the variables and the function with_options before this text.
# shellcheck disable=SC2154
set -u

fail() { printf '\nsage-cluster-container: %s -> %s\n' "$1" "$2" >&2 && exit 125; }

uid=$(id -u)
user=$(id -un 2>/dev/null) || user=$uid
case $user in *[!A-Za-z0-9_.-]* | ?????????????*) short_user=$uid ;; *) short_user=$user ;; esac
container=sage-$short_user-$node
while case $temp_dir in *"{user}"*) true ;; *) false ;; esac do
    temp_dir=${temp_dir%%"{user}"*}$short_user${temp_dir#*"{user}"}
done

# Sets 'state' to "true|false ENVIRONMENT SETTINGS". It is empty unless the container exists and has our label.
read_state() {
    state=$("$engine" container inspect --format \
        '{{if index .Config.Labels "sage-cluster"}}{{.State.Running}} {{index .Config.Labels "sage-cluster"}}{{end}}' \
        "$container" 2>/dev/null)
}
is_running() { read_state && [ "${state%% *}" = true ]; }

check_engine() {
    command -v "$engine" >/dev/null || fail "$engine is not installed" "install it, or name the other one in image.engine"
    output=$("$engine" ps --format '<{{.Names}}>' 2>&1) || case $engine:$output in
        docker:*[Pp]ermission\ denied*) fail "$user has no permission to use docker" "sudo usermod -aG docker $user" ;;
        *) fail "$engine does not answer: $output" "start or repair it, then try again" ;;
    esac
}

check_engine_mode() {
    if [ "$engine" = docker ]; then
        case $(docker info --format '{{.SecurityOptions}}' 2>/dev/null) in
            *rootless*) fail "rootless Docker is not supported" "use the system's Docker, or image.engine: podman" ;;
        esac
    elif [ "$uid" != 0 ] && [ "$(loginctl show-user "$uid" --property Linger 2>/dev/null)" = Linger=no ]; then
        fail "systemd would end the container when $user logs out" "sudo loginctl enable-linger $user"
    fi
}

has_image() { details=$("$engine" image inspect --format '{{.Id}} {{.Config.Env}} {{.Config.WorkingDir}}/' "$image" 2>/dev/null); }

require_image() {
    has_image && return
    check_engine
    if "$engine" image inspect "$image_name" >/dev/null 2>&1; then
        fail "$image_name is another image here than the cluster's $(printf %.12s "$image")" \
            "give all nodes the same one ('$engine save' and 'load'), or name it by its digest and restart"
    fi
    fail "the image $image_name is missing" "'sage-cluster start' pulls it; or use '$engine pull' or '$engine load' there"
}

# Arguments: options, the image and its command.
run_image() {
    require_image
    mounted=:
    # The engine would create a missing directory for root.
    for directory in "$HOME/.sage" "$sage_home" "$log_dir" "$temp_dir"; do
        directory=${directory%/}
        case $directory in [!/]* | *:*) fail "$directory cannot be mounted" "use an absolute path without a colon" ;; esac
        case $mounted in *":$directory:"*) continue ;; esac
        case $directory in "$HOME/.sage/"*) [ -L "$directory" ] || continue ;; esac
        [ -d "$directory" ] || output=$(umask 077 && mkdir -p "$directory" 2>&1) || fail "$output" "name another directory"
        if [ -L "$directory" ]; then
            case $(stat -c %u "$directory") in 0 | "$uid") ;; *) fail "$directory is another user's link" "name another directory" ;; esac
        fi
        mounted=$mounted$directory:
        set -- --volume "$directory:$directory" "$@"
    done
    # Programs need a home that they can write to, but it must not hide the image's own.
    case "$uid $details" in "0 "* | *"$HOME/"*) ;; *)
        case $mounted in *":$HOME:"*) ;; *)
            home=$HOME/.sage/container-home
            (umask 077 && mkdir -p "$home/.sage" "$home/.cache") && set -- --volume "$home:$HOME" "$@" ;;
        esac ;;
    esac
    case $engine:$uid in
        docker:*) set -- --userns host "$@" ;;
        podman:0) set -- --pids-limit -1 "$@" ;;
        *) set -- --pids-limit -1 --userns keep-id "$@" ;;
    esac
    # Ray's own images keep Python in a home that only uid 1000 and the group 100 may enter.
    # There is no log, because answers can hold secrets.
    with_options --pull never --init --entrypoint "" --no-healthcheck --log-driver none --network host --ipc host --uts host \
        --user "$uid:$(id -g)" --group-add 100 --env HOME="$HOME" --env USER="$user" --env SAGE_CLUSTER_USER="$short_user" "$@"
}

# The controller uses a terminal if a login script reads all input.
use_raw_input() { [ ! -t 0 ] || stty raw -echo; }
in_container() { use_raw_input && exec "$engine" exec --interactive "$container" "$@"; }
in_temporary_container() { use_raw_input && run_image --rm --interactive "$image" "$@"; }
host_has_python() { python3 -I -S -c 'import sys; sys.exit(sys.version_info < (3, 9))' 2>/dev/null; }

remove() {
    output=$("$engine" kill "$container" 2>&1; "$engine" rm --force --volumes "$container" 2>&1) || ! read_state ||
        fail "the container $container cannot be removed: $output" "check $engine, then try again"
    state=
}

# The last name is that of a start or stop that holds the node lock.
is_busy() {
    # shellcheck disable=SC2016
    output=$("$engine" exec "$container" sh -c 'for file in /proc/[0-9]*/comm; do read -r name <"$file" || continue
        case $name in raylet | gcs_server | sage???????????) exit 0 ;; esac; done; exit 3' 2>&1)
    case $? in 0) return 0 ;; 3) return 1 ;; esac
    is_running && fail "the container $container does not answer: $output" "try again, or remove it with '$engine rm --force'"
}

create() {
    flock 9 2>/dev/null # some file systems have no locks
    {
        read_state
        case $state in
            "" | "true $environment $settings") ;;
            "true $environment "*) is_busy || remove ;; # a running Ray keeps its settings
            *) require_image && remove ;;
        esac
        [ -n "$state" ] || run_image --detach --name "$container" --label "sage-cluster=$environment $settings" "$image" sleep 2147483647
    } 9<&- >/dev/null </dev/null # Podman's monitor would inherit the lock
}

# The check of on_node/member_mark.py comes too late if the cluster's record has chosen both the machine and the image.
[ -z "$needed_mark" ] || ls "$HOME"/.sage/state/*-cluster-"$needed_mark"/member >/dev/null 2>&1 ||
    fail "only the cluster's record names this worker, and it has never been started on this machine" \
        "if it belongs to the cluster, confirm that with 'sage-cluster scale add'"

action=$1
shift
case $action in
    start)
        mkdir -p "$HOME/.sage/state"
        (create) 9>>"$HOME/.sage/state/$container.lock" && in_container "$@" ;;
    run | query)
        ! is_running || in_container "$@"
        [ "$action" = query ] && host_has_python && check_engine && exec "$@"
        in_temporary_container "$@" ;;
    try) in_temporary_container "$@" ;;
    host | guess)
        [ "$action" = host ] && host_has_python && exec "$@"
        ! is_running || in_container "$@"
        if host_has_python || ! has_image; then exec "$@"; else in_temporary_container "$@"; fi ;;
    watch)
        until is_running; do
            check_engine
            printf '%s\n' "$idle_heartbeat" && sleep "$heartbeat_interval" || exit
        done
        in_container "$@" ;;
    login)
        is_running || { echo "no container runs here, so this is the host" >&2 && exec "$@"; }
        # shellcheck disable=SC2016
        set -- "$container" sh -c 'SHELL=$(command -v bash || echo sh) exec "$@"' sh "$@"
        [ ! -t 0 ] || set -- --tty --env TERM "$@"
        exec "$engine" exec --interactive "$@" ;;
    release)
        if ! read_state && check_engine; then
            case $output in *"<$container>"*) fail "the container $container cannot be inspected" "check $engine, then try again" ;; esac
        fi
        [ -z "$state" ] || is_busy || remove ;;
    find | pull)
        if ! has_image; then
            check_engine
            [ "$action" = find ] || output=$("$engine" pull --quiet "$image_name" 2>&1) ||
                "$engine" image inspect "$image_name" >/dev/null 2>&1 ||
                fail "the image $image_name cannot be pulled: $output" "check its name and '$engine login' there, or use '$engine load'"
            require_image
        fi
        is_running || check_engine_mode
        details=${details%% *}
        printf '\nimage-id=%s\n' "${details#sha256:}" ;;
esac
