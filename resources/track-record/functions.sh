# Helpers for the reproductions. SSH_CONFIG is the lab's OpenSSH configuration, RAY_PROGRAMS the nodes' directory with ray.
# A reproduction exits with 0 if Ray is correct, and calls 'shows' if the bug is present; any other exit is inconclusive.
on() {   # NODE COMMAND...: run it in a shell there
    # Ray wants a token since 2.61, by default.
    ssh -F "$SSH_CONFIG" "$1" "PATH=$RAY_PROGRAMS:\$PATH; export RAY_AUTH_MODE=disabled; ${*:2}"
}
start() {   # NODE OPTION...: start Ray there, small
    local node="$1" role=(--address=head:6379)
    [[ "$node" != head ]] || role=(--head --port=6379)
    on "$node" ray start "${role[@]}" --num-cpus=1 --object-store-memory=80000000 --disable-usage-stats "${@:2}"
}
await() {   # SECONDS COMMAND...: whether it succeeds within this time
    local until=$((SECONDS + $1))
    while ! "${@:2}"; do ((SECONDS < until)) || return 1; sleep 0.5; done
}
shows() {   # WORDS: what is wrong
    echo "$*"
    exit 42
}
