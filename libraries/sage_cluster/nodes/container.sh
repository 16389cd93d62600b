#!/bin/sh
# Manages the container of a node that may have nothing but an engine, and runs commands in it.
# usage: container.sh ACTION [COMMAND]...
# container.py puts the variables, the function with_options and container_files.sh before this text.
# shellcheck disable=SC2154
set -u

fail() { printf '\nsage-cluster-container: %s -> %s\n' "$1" "$2" >&2 && exit 125; }

uid=$(id -u) gid=$(id -g)
user=$(id -un 2>/dev/null) || user=$uid
case $user in *[!A-Za-z0-9_.-]* | ?????????????*) short_user=$uid ;; *) short_user=$user ;; esac
container=sage-$short_user-$node
while case $temp_dir in *"{user}"*) true ;; *) false ;; esac do
    temp_dir=${temp_dir%%"{user}"*}$short_user${temp_dir#*"{user}"}
done

# Sets 'state' to "true|false ENVIRONMENT SETTINGS". It is empty unless the container exists and has our label.
inspect_container() {
    state=$("$engine" container inspect --format \
        '{{if index .Config.Labels "sage-cluster"}}{{.State.Running}} {{index .Config.Labels "sage-cluster"}}{{end}}' \
        "$container" 2>/dev/null)
}

# Like inspect_container, but an error does not count as a missing container. A stopped one is then "damaged".
read_state() {
    inspect_container && return
    state=
    check_engine --all
    case $output in *"<$container>"*) inspect_container && return ;; *) return 0 ;; esac
    check_engine
    case $output in *"<$container>"*) fail "the container $container cannot be inspected" "check $engine, then try again" ;; esac
    state=damaged
}
is_running() { read_state && [ "${state%% *}" = true ]; }
is_known_to_run() { inspect_container && [ "${state%% *}" = true ]; }

# Sets 'output' to the names of our containers. Arguments: options for the engine's `ps`.
check_engine() {
    command -v "$engine" >/dev/null || fail "$engine is not installed" "install it, or name the other one in image.engine"
    output=$("$engine" ps "$@" --filter label=sage-cluster --format '<{{.Names}}>' 2>&1) || case $engine:$output in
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

# Sets 'details' and 'image_id', or 'image_error'.
has_image() {
    if details=$("$engine" image inspect --format '{{.ID}} {{.Config.Env}} {{.Config.WorkingDir}}/' "$image" 2>/dev/null); then
        image_id=${details%% *} && image_id=${image_id#sha256:}
    else
        image_error=$("$engine" image inspect --format '{{.ID}} {{.Config.Env}} {{.Config.WorkingDir}}/' "$image" 2>&1)
        return 1
    fi
}

# Succeeds if the engine says that it lacks the image. Any other error of the engine ends the script.
is_image_missing() {
    ! has_image || return 1
    check_engine
    case $image_error in *[Nn]"o such image"* | *[Nn]"o such object"* | *"image not known"*) return 0 ;; esac
    fail "$engine cannot inspect the image $image_name: $image_error" "check $engine; if the image is damaged, remove it with '$engine rmi'"
}

require_image() {
    is_image_missing || return 0
    if "$engine" image inspect "$image_name" >/dev/null 2>&1; then
        fail "$image_name is another image here than the cluster's $(printf %.12s "$image")" \
            "give all nodes the same kind of image store and the same image ('$engine save' and 'load'), or name it by its digest and restart"
    fi
    fail "the image $image_name is missing" "'sage-cluster start' pulls it; or use '$engine pull' or '$engine load' there"
}

# Tags the images of the node's last three environments, because an engine may delete an image that loses its name.
keep_image() {
    repository=localhost/sage-cluster-$uid-${node##*-} history=$HOME/.sage/state/$container.images
    "$engine" tag "$image" "$repository:$environment" 2>/dev/null || return 0 # a running container outlives its image
    recent=$environment count=1
    # shellcheck disable=SC2013
    for name in $(cat "$history" 2>/dev/null); do
        [ "$name" != "$environment" ] || continue
        if [ $((count += 1)) -le 3 ]; then recent="$recent $name"; else "$engine" rmi "$repository:$name" 2>/dev/null; fi
    done
    write_cache "$history" "$recent"
}

# Arguments: options, the image and its command.
run_image() {
    require_image
    plan_cluster_volumes
    directory=${details##*] } && directory=${directory%/} && directory=${working_directory:-${directory%/}}
    list_kept_directories "$directory"
    # Ray's own images keep Python in a home that only uid 1000 and the group 100 may enter.
    group_options='--group-add 100'
    case $engine:$uid:$keeps_groups in
        docker:*) engine_options='--userns host' ;;
        podman:0:*) engine_options='--pids-limit -1' ;;
        *:) engine_options='--pids-limit -1 --userns keep-id' ;;
        *) engine_options='--pids-limit -1 --userns keep-id:gid=100' group_options='--group-add keep-groups' gid=100 ;;
    esac
    case $engine:$uid in docker:* | podman:0) for group in $(id -G); do group_options="$group_options --group-add $group"; done ;; esac
    # There is no log, because answers can hold secrets.
    engine_options="$engine_options --pull never --init --no-healthcheck --log-driver none --network host --ipc host --uts host"
    [ -n "$directory" ] || set -- --workdir "$HOME" "$@" # as without an image
    # shellcheck disable=SC2086
    read_image_contents $engine_options --entrypoint ""
    plan_kept_volumes
    plan_account_volumes
    IFS=$newline
    set -f
    # shellcheck disable=SC2086
    set -- $volumes "$@"
    set +f
    unset IFS
    # shellcheck disable=SC2086
    with_options $engine_options $group_options --entrypoint "" --user "$uid:$gid" \
        --env HOME="$HOME" --env USER="$user" --env SAGE_CLUSTER_USER="$short_user" "$@"
}

# Prints the user's name if logind deletes their shared memory at logout. A container cannot ask logind.
find_user_losing_ipc() {
    [ "$uid" -ge 1000 ] && [ -d /run/systemd/seats ] && [ "$(loginctl show-user "$uid" --property Linger)" != Linger=yes ] &&
        [ "$(timeout 5 busctl get-property org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager RemoveIPC)" = "b true" ] &&
        echo "$user"
} 2>/dev/null </dev/null

# The controller uses a terminal if a login script reads all input.
use_raw_input() { [ ! -t 0 ] || stty raw -echo; }
in_container() { use_raw_input && exec "$engine" exec --interactive --env "$logind_variable" "$container" "$@"; }
in_temporary_container() { use_raw_input && run_image --rm --interactive --env "$logind_variable" "$image" "$@"; }
host_has_python() { python3 -I -S -c 'import sys; sys.exit(sys.version_info < (3, 9))' 2>/dev/null; }

lock() { flock 9 2>/dev/null; } # some file systems have no locks

save_and_remove() {
    "$engine" kill "$container" >/dev/null 2>&1
    save_files
    removal=$("$engine" rm --force --volumes "$container" 2>&1) || { read_state && [ -z "$state" ]; } ||
        fail "the container $container cannot be removed: $removal" "check $engine, then try again"
}

# The inner timeout leaves the process group, so that a long copy survives the time limit of this command. It keeps the lock.
remove() {
    # shellcheck disable=SC2016
    timeout 1d sh -c 'eval "$(echo "$0" | base64 -d)"' "$0" save-and-remove || exit
}

# The last name is that of a start or stop that holds the node lock.
is_busy() {
    # shellcheck disable=SC2016
    output=$("$engine" exec "$container" sh -c 'for file in /proc/[0-9]*/comm; do read -r name <"$file" || continue
        case $name in raylet | gcs_server | sage???????????) exit 0 ;; esac; done; exit 3' 2>&1)
    case $? in 0) return 0 ;; 3) return 1 ;; esac
    is_running && fail "the container $container does not answer: $output" "try again, or remove it with '$engine rm --force'"
}

# Engines run without the lock's descriptor, because Podman's monitor would inherit it and hold the lock.
create() {
    lock
    { keep_image; read_state; } 9<&-
    case $state in
        "") ;;
        "true $environment $settings") return 0 ;;
        "true $environment "*) if is_busy 9<&-; then return 0; else remove; fi ;; # a running Ray keeps its settings
        *) require_image 9<&- && remove ;;
    esac
    {
        run_image --detach --name "$container" --label "sage-cluster=$environment $settings" "$image" sleep 2147483647 || exit
        for_each_line open_shared_directory "$shared_directories"
    } 9<&-
    return 0
}

release() {
    lock
    { keep_image; read_state; } 9<&- # release 0.4.0 made no tag
    [ -z "$state" ] || is_busy 9<&- || remove
}

with_lock_file() { mkdir -p "$HOME/.sage/state" && ("$1") 9>>"$HOME/.sage/state/$container.lock" >/dev/null </dev/null; }

# The check of on_node/cluster_record/member_mark.py comes too late if the cluster's record has chosen both the machine and the image.
[ -z "$needed_mark" ] || ls "$HOME"/.sage/state/*-cluster-"$needed_mark"/member >/dev/null 2>&1 ||
    fail "only the cluster's record names this worker, and it has never been started on this machine" \
        "if it belongs to the cluster, confirm that with 'sage-cluster scale add'"

action=$1
shift
logind_variable=SAGE_CLUSTER_REMOVE_IPC=
case $action in start | run | try) logind_variable=$logind_variable$(find_user_losing_ipc) ;; esac
case $action in
    start) with_lock_file create && in_container "$@" ;;
    run | query)
        ! is_running || in_container "$@"
        [ "$action" = query ] && host_has_python && exec "$@"
        in_temporary_container "$@" ;;
    try) in_temporary_container "$@" ;;
    host | guess)
        [ "$action" = host ] && host_has_python && exec "$@"
        ! is_known_to_run || in_container "$@"
        if host_has_python || ! has_image; then exec "$@"; else in_temporary_container "$@"; fi ;;
    watch)
        use_raw_input # the request waits in the terminal, which would cut a long line
        until is_running; do
            printf '%s\n' "$idle_heartbeat" && sleep "$heartbeat_interval" || exit
        done
        in_container "$@" ;;
    login)
        # The host is where a broken engine is repaired, so its error only precedes the login.
        (is_running) || { echo "no running container was found, so this is the host" >&2 && exec "$@"; }
        # shellcheck disable=SC2016
        set -- "$container" sh -c 'SHELL=$(command -v bash || echo sh) exec "$@"' sh "$@"
        [ ! -t 0 ] || set -- --tty --env TERM "$@"
        exec "$engine" exec --interactive "$@" ;;
    release) read_state && { [ -z "$state" ] || with_lock_file release; } ;;
    save-and-remove)
        trap '' HUP PIPE
        save_and_remove 9<&- ;; # Podman's helpers would inherit the lock
    find | pull)
        if is_image_missing; then
            [ "$action" = find ] || output=$("$engine" pull --quiet "$image_name" 2>&1) ||
                "$engine" image inspect "$image_name" >/dev/null 2>&1 ||
                fail "the image $image_name cannot be pulled: $output" "check its name and '$engine login' there, or use '$engine load'"
            require_image
        fi
        is_running || check_engine_mode
        printf '\nimage-id=%s\n' "$image_id" ;;
esac
