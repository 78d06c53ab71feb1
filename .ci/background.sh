# shellcheck shell=bash
# Runs parts of ./check at idle priority, beside the others.

background_logs=$PWD/target/background
# The process group of each part that may still be running.
declare -A background_groups=()

start_background_parts() {
    local part
    mkdir -p "$background_logs"
    echo "check: running $* in the background; their output is in $background_logs"
    trap stop_background_parts EXIT
    set -m
    for part in "$@"; do
        (
            chrt --idle --pid 0 $BASHPID
            run_part "$part"
        ) </dev/null &>"$background_logs/$part.log" &
        background_groups[$part]=$!
    done
    set +m
}

# Prints the output of each named part that has been started, and fails if the part has failed.
wait_for_background_parts() {
    local part status
    for part in "$@"; do
        [ -n "${background_groups[$part]:-}" ] || continue
        echo "check: waiting for $part"
        status=0
        wait "${background_groups[$part]}" || status=$?
        unset "background_groups[$part]"
        cat "$background_logs/$part.log"
        [ "$status" = 0 ] || die "the part $part has failed"
    done
}

stop_background_parts() {
    local group
    for group in "${background_groups[@]}"; do
        kill -- "-$group" 2>/dev/null || true
    done
}
