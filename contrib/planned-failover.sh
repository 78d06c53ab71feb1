#!/bin/sh
# Replaces a Redis or Valkey master, and tries to prove that the new one has every write. If the
# proof passes, it ends the failover grace of Leasehold's clients.
#
# docs/protocol.md#handing-over-an-era specifies the proof, and numbers its conditions as this
# script does. The manual's page "Planned failovers" has the hooks for Kubernetes.
#
# The "successor" is the replica that becomes the master. A "marker" is the key in which the clients
# of one prefix record when they first saw a master.

# No variable may be unset, and unquoted lists of addresses are not patterns.
set -uf

usage() {
    cat <<'END'
Usage: planned-failover.sh [-f] [-p PREFIX]... HOST:PORT REPLICAS ['SENTINEL:PORT ...' NAME]

  HOST:PORT      The master. The script does nothing if this is a replica.
  REPLICAS       The number of its replicas. Count every node that anyone could promote.
  SENTINEL:PORT  Every sentinel, in one argument. The first that sees a working master leads.
  NAME           The name under which the sentinels monitor the master.
  -p PREFIX      A key prefix of your clients, or '' for those without one. Repeat it for each.
                 Without it, the script scans all keys for at most 10 seconds.
  -f             Fail over even if the grace will apply, for example because a replica is down.

Environment:
  CLI            The command for the servers, such as "valkey-cli --tls --user admin".
                 It reads its password from REDISCLI_AUTH or VALKEYCLI_AUTH.
  SENTINEL_CLI   The command for the sentinels, if it differs.
  SENTINEL_AUTH  Their password, if it differs. It is empty if they have none.

The script prints the address of the new master, and reports on standard error.
Exit code: 0 each reported prefix in use was handed over, 1 the usual grace applies to one,
           2 no failover was started.
END
}

main() {
    read_arguments "$@"
    check_access
    find_markers
    wait_for_deployment
    record_nodes
    check_deployment
    copy_markers
    fail_over
    prove_that_nothing_was_lost
    hand_over_markers
    wait_until_the_old_master_may_stop
    return "$exit_code"
}

# Limits, in seconds unless the name has a unit.
call_timeout=2         # one call of the CLI
scan_timeout=10        # the search for markers
settle_timeout=12      # a sentinel reads INFO only every 10 seconds
pause_ms=3000          # the pause of writes, which ends by itself
catch_up_timeout=2     # a part of that pause
promotion_timeout=6    # CLUSTER FAILOVER gives up after 5 seconds
least_down_after=4000  # in ms: the pause also blocks the sentinels' checks of the master
announce_timeout=4     # a sentinel notices a promotion within about a second
follow_timeout=4       # the resynchronization of the other nodes
copy_ttl=60            # the copies of the markers
most_lead_ms=25        # how far the successor's clock may be ahead

newline='
'

# ---------------------------------------------------------------------------------------------
# Step 1: read the arguments, and check the permissions without which data could be lost
# ---------------------------------------------------------------------------------------------

read_arguments() {
    is_forced=no
    named_markers=
    while getopts fhp: option; do
        case $option in
        f) is_forced=yes ;;
        p) named_markers="$named_markers${OPTARG}leasehold:era$newline" ;;
        h) usage && exit 0 ;;
        *) usage >&2 && exit 2 ;;
        esac
    done
    shift $((OPTIND - 1))
    if [ $# != 2 ] && [ $# != 4 ]; then
        usage >&2
        exit 2
    fi
    master=$1
    replica_count=$2
    sentinels=${3-}
    service=${4-}

    for address in "$master" $sentinels; do
        is_address "$address" || give_up "each address must have the form HOST:PORT"
    done
    is_count "$replica_count" || give_up "REPLICAS must be a number above 0"

    if [ -z "${CLI-}" ]; then
        CLI=redis-cli
        has_program redis-cli || CLI=valkey-cli
    fi
    check_command "$CLI"
    check_command "${SENTINEL_CLI:-$CLI}"
    has_started=no
    doubt=
    successor=
}

# The messages do not repeat the command, which may contain a password.
check_command() {
    has_program "${1%% *}" || give_up "CLI and SENTINEL_CLI must begin with the name of an installed program"
    case " $1 " in
    *' -c '*) give_up "remove -c from CLI, because each command is meant for one node" ;;
    esac
}

check_access() {
    greeting=$(run_cli "$CLI" "$master" PING 2>&1 </dev/null)
    if ! has_line PONG "$greeting"; then
        # A server quotes the words that it does not understand, which may be part of a password.
        give_up "$master does not answer PING: ${greeting%%[\'\`]*}"
    fi

    master_info=$(node "$master" INFO ALL)
    case $(field role "$master_info") in
    master) ;;
    slave) give_up "$master is a replica, so there is nothing to do" ;;
    *) give_up "$master does not report the role of a master in INFO" ;;
    esac

    if [ "$(field cluster_enabled "$master_info")" = 1 ]; then
        topology=cluster
        [ -z "$sentinels" ] || give_up "$master is a cluster node, so it has no sentinels"
    elif [ -n "$sentinels" ]; then
        topology=sentinel
        can_pause=yes
        if ! may_demote; then
            can_pause=no
            add_doubt "$master refuses MULTI, EXEC, REPLICAOF or CLIENT: $(first_error "$replies")"
        fi
    else
        topology=endpoint
        check_that_no_sentinel_watches
        require may_read_role "the user needs ROLE, which shows whether FAILOVER can be aborted"
    fi
}

# The server queues a command only if the user may run it. The transaction is never executed, and
# the invalid arguments would make it harmless.
may_demote() {
    replies=$(node_batch "$master" <<'END'
MULTI
EXEC
MULTI
REPLICAOF invalid invalid
CLIENT PAUSE invalid WRITE
CLIENT KILL TYPE invalid
CLIENT UNPAUSE
END
    )
    [ -z "$(first_error "$replies")" ] && [ "$(count_lines QUEUED "$replies")" = 4 ]
}

may_read_role() {
    has_line master "$(node "$master" ROLE)"
}

# Sentinels would report the demoted master for half a minute after a FAILOVER.
check_that_no_sentinel_watches() {
    subscribers=$(node "$master" PUBSUB NUMSUB __sentinel__:hello | sed -n 2p)
    case $subscribers in
    0) ;;
    '') give_up "the user needs PUBSUB NUMSUB, which shows whether sentinels monitor $master" ;;
    *) give_up "sentinels monitor $master, so list them and the master's name" ;;
    esac
}

# ---------------------------------------------------------------------------------------------
# Step 2: find the markers
# ---------------------------------------------------------------------------------------------

# Sets `markers` to one line for each marker: its database, a space, and its key.
find_markers() {
    markers=
    scan_deadline=$(($(now) + scan_timeout))
    for database in $(printf '%s\n' "$master_info" | sed -n 's/^db\([0-9]*\):keys=.*/\1/p'); do
        if [ -n "$named_markers" ]; then
            find_named_markers
        else
            require scan_for_markers "the search for markers failed or took too long, so name the prefixes with -p"
        fi
    done
}

find_named_markers() {
    while IFS= read -r marker; do
        [ -n "$marker" ] || continue
        key=$(key_on_master "$marker")
        # After an error, the attempt to copy the marker reports the cause.
        if [ "$(node "$master" -n "$database" EXISTS "$key")" != 0 ]; then
            markers="$markers$database $key$newline"
        fi
    done <<END
$named_markers
END
}

# In a cluster, a marker without a hash tag ends with the first of {0}, {1} and so on that the
# master serves.
key_on_master() {
    if [ "$topology" != cluster ] || has_hash_tag "$1"; then
        printf '%s\n' "$1"
        return
    fi
    tag=0
    while is_on_another_master "$1{$tag}" && is_before "$scan_deadline"; do
        tag=$((tag + 1))
    done
    printf '%s\n' "$1{$tag}"
}

is_on_another_master() {
    node "$master" EXISTS "$1" | grep -q '^MOVED '
}

scan_for_markers() {
    cursor=0
    while is_before "$scan_deadline"; do
        page=$(node "$master" -n "$database" SCAN "$cursor" MATCH '*leasehold:era*' COUNT 5000 TYPE hash)
        cursor=${page%%"$newline"*}
        is_number "$cursor" || return 1
        keys=$(printf '%s\n' "$page" | grep -E 'leasehold:era(\{[0-9]+\})?$' | sed "s/^/$database /")
        # SCAN can return a key twice.
        markers=$(printf '%s\n%s\n' "$markers" "$keys" | sort -u)
        [ "$cursor" != 0 ] || return 0
    done
    return 1
}

# ---------------------------------------------------------------------------------------------
# Step 3: record every node, and check the deployment
# ---------------------------------------------------------------------------------------------

# In a rolling restart, the previous node may still be joining. The checks below report a timeout.
wait_for_deployment() {
    wait_until "$settle_timeout" deployment_has_settled
}

deployment_has_settled() {
    master_info=$(node "$master" INFO ALL)
    [ "$(field role "$master_info")" = master ] || return 0
    [ "$(count_lines 'slave[0-9]*:.*,port=[1-9].*,state=online,.*' "$master_info")" -ge "$replica_count" ] || return 1
    no_replica_is_loading || return 1
    [ "$topology" = sentinel ] || return 0
    choose_leader && leader_sees_every_replica && no_sentinel_remembers_a_former_master
}

# The master lists a replica as online once it has sent the data, which the replica must still load.
no_replica_is_loading() {
    for replica in $(listed_replicas); do
        ! has_line master_link_status:down "$(node "$replica" INFO replication)" || return 1
    done
}

# A tool that only reads the replication stream has the port 0.
listed_replicas() {
    field 'slave[0-9][0-9]*' "$master_info" | sed -n 's/^ip=\([^,]*\),port=\([1-9][0-9]*\),.*/\1:\2/p' | sort -u
}

# Sets `leader` to the first sentinel that reports the master as up, and has no failover in progress.
choose_leader() {
    for leader in $sentinels; do
        report=$(sentinel "$leader" SENTINEL MASTER "$service")
        if is_about_master "$report" && has_line 'master\(,disconnected\)*' "$(entry flags "$report")"; then
            return 0
        fi
    done
    return 1
}

# The leader repoints only the replicas that it knows.
leader_sees_every_replica() {
    known=$(sentinel "$leader" SENTINEL REPLICAS "$service")
    [ "$(count_lines slave "$(entry flags "$known")")" -ge "$replica_count" ]
}

# Until its next INFO, a sentinel can believe that a demoted master still has that role. If the node
# were promoted meanwhile, the sentinel would see no change, and demote it.
no_sentinel_remembers_a_former_master() {
    for address in $sentinels; do
        roles=$(sentinel "$address" SENTINEL REPLICAS "$service" | roles_of_working_replicas)
        ! has_line master "$roles" || return 1
    done
}

# A node that has stopped keeps its last role forever, but has the flag s_down.
roles_of_working_replicas() {
    flags=
    while read -r name && read -r value; do
        case $name in
        flags) flags=$value ;;
        role-reported) has_line '.*s_down.*' "$flags" || echo "$value" ;;
        esac
    done
}

is_about_master() {
    [ "$(entry runid "$1")" = "$(field run_id "$master_info")" ]
}

# Sets `replicas` to those that follow the master, and `recorded` to the counters of all nodes.
record_nodes() {
    master_info=$(node "$master" INFO ALL)
    [ "$(field role "$master_info")" = master ] || give_up "$master is no longer a master"
    old_id=$(field master_replid "$master_info")
    recorded=$(counters "$master" "$master_info")

    listed=$(listed_replicas)
    replicas=
    for replica in $listed; do
        info=$(node "$replica" INFO ALL)
        if has_line master_link_status:up "$info" && has_line "master_replid:$old_id" "$info"; then
            replicas="$replicas $replica"
            recorded="$recorded$newline$(counters "$replica" "$info")"
        fi
    done
    [ -n "$replicas" ] || give_up "no replica of $master is online, and answers INFO"
}

# Prints the lines of an INFO reply that must not change, each after the node's address.
counters() {
    names='run_id|sync_full|evicted_keys|cmdstat_migrate|errorstat_ASK|cmdstat_cluster[|]syncslots'
    printf '%s\n' "$2" | grep -E "^($names):" | sort | sed "s|^|$1 |"
}

# These checks follow the record, so that the proof covers whatever happens after them.
check_deployment() {
    require every_node_is_recorded "$master does not have exactly $replica_count replicas that are online and answer (condition 1)"
    require nodes_are_distinct "two addresses lead to the same node (condition 1)"
    for replica in $replicas; do
        require may_hand_over "the user needs EVAL, TIME and ECHO on $replica"
    done
    case $topology in
    sentinel)
        choose_leader || give_up "no sentinel answers that $master is the working master of '$service'"
        may_ask_for_failover || give_up "the user needs SENTINEL FAILOVER on $leader"
        old_epoch=$(entry config-epoch "$report")
        if ! sentinels_tolerate_the_pause; then
            can_pause=no
            add_doubt "down-after-milliseconds must be at least $least_down_after"
        fi
        require every_sentinel_is_listed "$leader knows more sentinels than are listed (condition 2)"
        require most_sentinels_report_the_master "most sentinels do not report $master and its epoch (condition 2)"
        ;;
    cluster)
        old_slots=$(slots_of "$master")
        require no_slot_is_migrating "a slot of $master is migrating, or it has none (condition 4)"
        require redirects_are_counted "$master has stopped counting errors, until CONFIG RESETSTAT (condition 4)"
        ;;
    esac
}

every_node_is_recorded() {
    [ "$(count_words "$listed")" = "$replica_count" ] && [ "$(count_words "$replicas")" = "$replica_count" ]
}

nodes_are_distinct() {
    [ -z "$(printf '%s\n' "$recorded" | sed -n 's/.* run_id://p' | sort | uniq -d)" ]
}

may_hand_over() {
    replies=$(printf '%s\n' 'EVAL "return 1" 0' TIME 'ECHO 1' | node_batch "$replica")
    [ "$(count_lines '[0-9][0-9]*' "$replies")" = 4 ]
}

# A sentinel checks the permission before it finds that no master has an empty name.
may_ask_for_failover() {
    ! has_line 'NOPERM .*' "$(sentinel "$leader" SENTINEL FAILOVER '')"
}

sentinels_tolerate_the_pause() {
    [ "$(entry down-after-milliseconds "$report")" -ge "$least_down_after" ]
}

every_sentinel_is_listed() {
    others=$(sentinel "$leader" SENTINEL SENTINELS "$service")
    ! has_line 'NOPERM .*' "$others" || give_up "the user needs SENTINEL SENTINELS on $leader"
    [ "$(count_words "$sentinels")" -gt "$(count_lines sentinel "$(entry flags "$others")")" ]
}

# A sentinel that lags could name an earlier epoch of the same master, whose grace is over.
most_sentinels_report_the_master() {
    [ "$(ask_each_sentinel print_vote | epoch_of_majority)" = "$old_epoch" ]
}

no_slot_is_migrating() {
    case $old_slots in
    '' | *'['*) return 1 ;;
    esac
}

# Redis 7.4 and later stop after 128 kinds of errors.
redirects_are_counted() {
    ! has_line 'errorstat_ERRORSTATS_DISABLED:.*' "$master_info"
}

# ---------------------------------------------------------------------------------------------
# Step 4: copy the markers
# ---------------------------------------------------------------------------------------------

# The first client that reaches the successor replaces a marker, so a copy must be replicated to it.
copy_lua="
local marker, copy = KEYS[1], KEYS[2]
local old_id, ttl = ARGV[1], ARGV[2]

redis.call('del', copy)
if redis.call('hget', marker, 'replid') ~= old_id then
    return 'idle'
end
if redis.call('copy', marker, copy) ~= 1 then
    return 'COPY failed'
end
redis.call('expire', copy, ttl)
return 'copied'
"

# Sets `copied` to the markers that clients use on this master.
copy_markers() {
    copied=
    while IFS= read -r line; do
        read_marker "$line" || continue
        reply=$(node "$master" -n "$database" EVAL "$copy_lua" 2 "$key" "$key:copy" "$old_id" "$copy_ttl")
        case $reply in
        copied) copied="$copied$line$newline" ;;
        idle) report_marker "skipped, because no client has used it on this master" ;;
        *) add_doubt "the marker '$key' cannot be copied: $reply" ;;
        esac
    done <<END
$markers
END
}

# ---------------------------------------------------------------------------------------------
# Step 5: fail over
# ---------------------------------------------------------------------------------------------

fail_over() {
    case $topology in
    sentinel) fail_over_with_sentinel ;;
    cluster) fail_over_in_cluster ;;
    endpoint) fail_over_behind_endpoint ;;
    esac
    if [ -n "$successor" ]; then
        printf '%s\n' "$successor"
    fi
}

# SENTINEL FAILOVER alone lets the old master accept writes for about ten more seconds. A sentinel
# then demotes it, which discards them. This pauses writes for three seconds, and demotes the old
# master as soon as the sentinels have announced the successor. The proof relies on neither.
#
# If they announce nothing, the old master keeps its role and its data, and the pause ends by itself.
fail_over_with_sentinel() {
    if [ "$can_pause" = yes ]; then
        require replicas_catch_up "a replica lags"
        suspend_pings
        require pause_writes "$master did not pause writes"
        require replicas_catch_up "a replica lags"
    fi
    start_failover sentinel "$leader" SENTINEL FAILOVER "$service"
    wait_for_successor || return
    measure_clocks
    if ! most_sentinels_announce_the_successor; then
        add_doubt "most sentinels have announced no new master (condition 2)"
    elif ! is_successor "$successor" "$(node "$successor" INFO ALL)"; then
        add_doubt "$successor has failed since its promotion"
    elif [ "$can_pause" = yes ]; then
        demote_old_master
    fi
}

# A paused master still pings its replicas, by default every ten seconds. A ping after the promotion
# is a write that the successor lacks, so a full sync and the grace would follow.
#
# If the script is killed, the setting stays. The sentinels' messages then keep the replicas connected.
suspend_pings() {
    never=2147483647
    period=$(node "$master" CONFIG GET repl-ping-replica-period | sed -n 2p)
    if [ "$period" = "$never" ]; then
        say "repl-ping-replica-period of $master is still suspended by another run; reset it if that run was killed"
    elif ! is_number "$period" || ! set_ping_period; then
        say "$master refuses CONFIG GET or CONFIG SET, so a ping of its replicas may prevent the handover"
    fi
}

# The master may apply the setting even if its reply never arrives, so the reset is prepared first.
set_ping_period() {
    ping_period=$period
    trap resume_pings EXIT
    trap 'exit 1' HUP INT PIPE TERM
    case $(node "$master" CONFIG SET repl-ping-replica-period "$never") in
    OK | '') ;;
    *) ping_period= && return 1 ;;
    esac
}

resume_pings() {
    [ -n "${ping_period-}" ] || return 0
    reply=$(node "$master" CONFIG SET repl-ping-replica-period "$ping_period")
    [ "$reply" = OK ] || say "repl-ping-replica-period of $master was not reset to $ping_period: ${reply:-no reply}"
    ping_period=
}

# The script does not lift the pause if it gives up. A master has only one, on which others may rely.
pause_writes() {
    [ "$(node "$master" CLIENT PAUSE "$pause_ms" WRITE)" = OK ]
}

replicas_catch_up() {
    last_offset=$(field master_repl_offset "$(node "$master" INFO replication)")
    is_number "$last_offset" && wait_until "$catch_up_timeout" replicas_have_last_offset
}

replicas_have_last_offset() {
    for replica in $replicas; do
        offset=$(field master_repl_offset "$(node "$replica" INFO replication)")
        is_number "$offset" && [ "$offset" -ge "$last_offset" ] || return 1
    done
}

# A sentinel later skips a node that is a replica already, so this does all that it would do. The
# transaction ensures that no client stays connected to a replica if the script is killed.
demote_old_master() {
    replies=$(node_batch "$master" <<END
MULTI
REPLICAOF $(host_of "$successor") $(port_of "$successor")
CLIENT KILL TYPE normal
CLIENT KILL TYPE pubsub
CLIENT UNPAUSE
EXEC
END
    )
    failure=$(first_error "$replies")
    if [ -z "$replies" ] || [ -n "$failure" ]; then
        add_doubt "$master was not demoted, so it may lose writes: ${failure:-no reply}"
        return
    fi
    resume_pings
    save_role
}

# This is outside of the transaction, which it would abort if the user lacked the permission.
save_role() {
    reply=$(node "$master" CONFIG REWRITE)
    [ "$reply" = OK ] || say "$master has not saved its new role: ${reply:-no reply}"
}

# Sets `new_epoch`.
most_sentinels_announce_the_successor() {
    new_epoch=$(ask_each_sentinel wait_until "$announce_timeout" print_new_vote | epoch_of_majority)
    [ -n "$new_epoch" ]
}

print_new_vote() {
    vote=$(print_vote) && [ "${vote#* }" -gt "$old_epoch" ] && echo "$vote"
}

fail_over_in_cluster() {
    for replica in $replicas; do
        # Its pod may have stopped since the record.
        [ "$(node "$replica" PING)" != PONG ] || break
    done
    start_failover node "$replica" CLUSTER FAILOVER
    wait_for_successor && measure_clocks
}

fail_over_behind_endpoint() {
    start_failover node "$master" FAILOVER TIMEOUT "$pause_ms"
    if wait_for_successor; then
        measure_clocks
    else
        abort_failover
    fi
}

# A master that cannot reach its successor pauses writes without a limit, despite the timeout.
abort_failover() {
    state=$(field master_failover_state "$(node "$master" INFO replication)")
    [ "$state" = failover-in-progress ] || return 0
    if has_not_reached_the_successor; then
        reply=$(node "$master" FAILOVER ABORT)
        say "$master replied '$reply' to FAILOVER ABORT"
    else
        say "$master pauses writes until its replica takes over; if that node has stopped for good, send FAILOVER ABORT"
    fi
}

# A replica that has the master's request can take over at any time. An abort would then leave two
# masters. The fourth line of ROLE is the state of the connection for that request.
has_not_reached_the_successor() {
    has_line 'connect\(ing\)*' "$(node "$master" ROLE | sed -n 4p)"
}

# Runs the command that starts the failover. Without a reply, it may have started too.
start_failover() {
    reply=$("$@")
    case $reply in
    OK | '') has_started=yes ;;
    *) give_up "$2 refused the failover: $reply" ;;
    esac
}

wait_for_successor() {
    wait_until "$promotion_timeout" find_successor && return 0
    add_doubt "no replica has become the master with the data of $master"
    return 1
}

# Sets `successor`, and its replication ID `new_id`.
find_successor() {
    for replica in $replicas; do
        info=$(node "$replica" INFO ALL)
        if is_successor "$replica" "$info"; then
            successor=$replica
            new_id=$(field master_replid "$info")
            return 0
        fi
    done
    return 1
}

# A replica that has restarted as an empty master would erase every node that follows it.
is_successor() {
    has_line role:master "$2" && has_line "master_replid2:$old_id" "$2" && has_not_restarted "$1" "$2"
}

has_not_restarted() {
    printf '%s\n' "$recorded" | grep -Fqx "$1 run_id:$(field run_id "$2")"
}

# Sets `lead_ms` to an upper bound of how far the successor's clock is ahead, or to nothing.
#
# Keys expire early on such a clock. A holder allows 1% of its lease for that, and at least 2 ms.
# This starts a timer that outlasts each lease whose allowance is less than twice the lead.
measure_clocks() {
    samples=$(times_of_old_master | ask_for_time | node_batch "$successor")
    lead_ms=$(printf '%s\n' "$samples" | leads | sort -n | sed -n 1p)
    short_leases=
    if clock_is_close && [ "$lead_ms" -gt 1 ]; then
        wait_ms=$((lead_ms * 200))
        sleep_at_least "$(printf '%d.%03d' $((wait_ms / 1000)) $((wait_ms % 1000)))" >/dev/null 2>&1 &
        short_leases=$!
    fi
}

times_of_old_master() {
    run_cli "$CLI" "$master" -r 10 -i 0.01 TIME 2>/dev/null </dev/null
}

# For each time of the old master, asks the successor for its own, and to repeat the old master's. Both
# connections stay open, so the difference includes only one round trip.
ask_for_time() {
    while read -r seconds && read -r micros; do
        is_number "$seconds" && is_number "$micros" || return
        printf 'TIME\nECHO "%s %s"\n' "$seconds" "$micros"
    done
}

# Prints each difference in milliseconds, rounded up.
leads() {
    while read -r successor_seconds && read -r successor_micros && read -r seconds micros; do
        is_number "$successor_seconds" && is_number "$successor_micros" && is_number "$seconds" || return
        lead=$(((successor_seconds - seconds) * 1000 + (successor_micros - micros) / 1000 + 1))
        echo $((lead > 0 ? lead : 0))
    done
}

# ---------------------------------------------------------------------------------------------
# Step 6: prove that the successor has every lock
# ---------------------------------------------------------------------------------------------

# A master accepts a partial resynchronization only from a node whose history is a prefix of its own.
prove_that_nothing_was_lost() {
    [ -n "$successor" ] || return 0
    require every_node_follows_the_successor "a node has not continued from the old history (condition 3)"
    require counters_are_unchanged "a node has restarted, served a full sync, evicted a key or migrated one (condition 4)"
    if [ "$topology" = cluster ]; then
        require slots_are_unchanged "$successor does not have the slots of $master (condition 4)"
    fi
    require clock_is_close "the clock of $successor may be more than $most_lead_ms ms ahead, or TIME failed (condition 5)"
    if [ -z "$doubt" ] && [ -n "$short_leases" ]; then
        require short_leases_have_ended "the wait for short leases was interrupted (condition 5)"
    fi
}

every_node_follows_the_successor() {
    wait_until "$follow_timeout" reread_nodes
}

# Sets `reread` to the counters, from the same replies that show each node's replication IDs.
reread_nodes() {
    reread=
    are_following=yes
    for address in "$master" $replicas; do
        info=$(node "$address" INFO ALL)
        reread="${reread:+$reread$newline}$(counters "$address" "$info")"
        if ! has_line "master_replid:$new_id" "$info" || ! has_line "master_replid2:$old_id" "$info"; then
            are_following=no
        fi
    done
    [ "$are_following" = yes ]
}

counters_are_unchanged() {
    [ "$reread" = "$recorded" ]
}

slots_are_unchanged() {
    [ "$(slots_of "$successor")" = "$old_slots" ]
}

clock_is_close() {
    is_number "$lead_ms" && [ "$lead_ms" -le "$most_lead_ms" ]
}

short_leases_have_ended() {
    wait "$short_leases"
}

# ---------------------------------------------------------------------------------------------
# Step 7: give the successor the start of its predecessor's era
# ---------------------------------------------------------------------------------------------

hand_over_lua="
local marker, copy = KEYS[1], KEYS[2]
local old_id, new_id, old_scope, new_scope, lead_ms = unpack(ARGV)

local function is_still_the_successor()
    local info = redis.call('info', 'replication')
    return info:find('role:master', 1, true) and info:find('master_replid:' .. new_id, 1, true)
end

local function has_copy()
    return redis.call('hget', copy, 'replid') == old_id
end

-- A client that finds no marker starts a grace with the cause 'missing'.
local function has_kept_marker()
    local id = redis.call('hget', marker, 'replid')
    if id ~= new_id then
        return id == old_id
    end
    local fields = redis.call('hgetall', marker)
    for i = 2, #fields, 2 do
        if fields[i]:find(' missing$') then
            return false
        end
    end
    return true
end

-- Returns the field that continues a field of the copy. Earlier Sentinel epochs have none.
local function new_field_for(scope)
    if scope == old_scope then
        return new_scope
    end
    return scope:match('^direct$') or scope:match('^direct/%d+$')
end

if not is_still_the_successor() then
    return 'the new master has been replaced or restarted (condition 6)'
elseif not has_copy() then
    return 'the copy of the marker was flushed or has expired (condition 7)'
elseif not has_kept_marker() then
    return 'the marker was deleted (condition 7)'
end

-- Condition 8: each era keeps its start, so a grace that was running goes on.
local fields, eras = redis.call('hgetall', copy), {}
for i = 1, #fields, 2 do
    local scope = new_field_for(fields[i])
    local start, cause = fields[i + 1]:match('^(%d+) (%a+)$')
    if scope and start then
        table.insert(eras, scope)
        table.insert(eras, string.format('%.0f %s', start + lead_ms, cause))
    end
end
if #eras == 0 then
    return 'no client has used the marker in the previous Sentinel epoch (condition 8)'
end

redis.call('del', copy)
if redis.call('hget', marker, 'replid') ~= new_id then
    redis.call('del', marker)
end
redis.call('hset', marker, 'replid', new_id, unpack(eras))
return 'handed over'
"

# Sets `exit_code` to 0 if a marker was handed over, and none was refused or missing.
hand_over_markers() {
    exit_code=0
    if [ -z "$copied" ]; then
        say "nothing was handed over, because ${doubt:-no client has used a failover grace on $master}"
        exit_code=1
    fi
    while IFS= read -r line; do
        read_marker "$line" || continue
        result=${doubt:-$(hand_over_marker)}
        if [ "$result" = 'handed over' ]; then
            report_marker "handed over"
        else
            report_marker "not handed over, because ${result:-$successor did not reply}"
            exit_code=1
        fi
    done <<END
$copied
END
    report_prefixes_without_marker
}

hand_over_marker() {
    node "$successor" -n "$database" EVAL "$hand_over_lua" 2 "$key" "$key:copy" "$old_id" "$new_id" \
        "sentinel:$service:${old_epoch-}" "sentinel:$service:${new_epoch-}" "$lead_ms"
}

report_prefixes_without_marker() {
    found=$(printf '%s\n' "$markers" | sed -e 's/^[0-9]* //' -e 's/{[0-9]*}$//')
    while IFS= read -r marker; do
        [ -n "$marker" ] || continue
        printf '%s\n' "$found" | grep -Fqx -e "$marker" && continue
        say "prefix '${marker%leasehold:era}': not handed over, because $master had no marker for it"
        exit_code=1
    done <<END
$named_markers
END
}

# ---------------------------------------------------------------------------------------------
# Step 8: wait until nothing depends on the old master
# ---------------------------------------------------------------------------------------------

# The leader may stop together with the old master, and must repoint the other replicas first.
wait_until_the_old_master_may_stop() {
    if [ "$topology" = sentinel ] && [ -n "$successor" ]; then
        wait_until "$settle_timeout" leader_has_finished || say "$leader is still repointing the replicas"
    fi
}

leader_has_finished() {
    ! has_line '.*failover_in_progress.*' "$(sentinel "$leader" SENTINEL MASTER "$service")"
}

# ---------------------------------------------------------------------------------------------
# Refusals and reports
# ---------------------------------------------------------------------------------------------

# require CONDITION REASON: records a doubt unless the function CONDITION succeeds.
require() {
    "$1" || add_doubt "$2"
}

# Any doubt leaves the grace in place. Before the failover, it also ends the script, except with -f.
add_doubt() {
    if [ "$has_started" = no ] && [ "$is_forced" = no ]; then
        give_up "$1; -f fails over anyway, with the usual grace"
    fi
    doubt=${doubt:-$1}
}

give_up() {
    say "no failover was started: $1"
    exit 2
}

say() {
    printf 'planned-failover: %s\n' "$1" >&2
}

# Sets `database` and `key` from a line of `markers`. Fails for an empty line.
read_marker() {
    database=${1%% *}
    key=${1#* }
    [ -n "$1" ]
}

report_marker() {
    say "prefix '${key%leasehold:era*}' in database $database: $1"
}

# ---------------------------------------------------------------------------------------------
# Requests
# ---------------------------------------------------------------------------------------------

# node ADDRESS ARGUMENT...: prints a server's reply. The status is that of the CLI.
node() {
    node_reply=$(run_cli "$CLI" "$@" 2>/dev/null </dev/null)
    node_status=$?
    printf '%s\n' "$node_reply" | tr -d '\r'
    return "$node_status"
}

# node_batch ADDRESS: sends each line of standard input as a command, on one connection.
node_batch() {
    run_cli "$CLI" "$1" 2>/dev/null
}

# sentinel ADDRESS ARGUMENT...: prints a sentinel's reply.
sentinel() (
    if [ -n "${SENTINEL_AUTH-}" ]; then
        export REDISCLI_AUTH="$SENTINEL_AUTH" VALKEYCLI_AUTH="$SENTINEL_AUTH"
    elif [ "${SENTINEL_AUTH+set}" = set ]; then
        unset REDISCLI_AUTH VALKEYCLI_AUTH
    fi
    CLI=${SENTINEL_CLI:-$CLI}
    node "$@"
)

# run_cli COMMAND ADDRESS ARGUMENT...: without `timeout`, the CLI waits for a reply without a limit.
run_cli() (
    command=$1
    address=$2
    shift 2
    if has_program timeout; then
        command="timeout $call_timeout $command"
    fi
    # shellcheck disable=SC2086 # The command has several words.
    exec $command -h "$(host_of "$address")" -p "$(port_of "$address")" --no-auth-warning --raw "$@"
)

# Runs a function for each `address` of a sentinel, all at once. Waiting for a slow sentinel before
# asking the next would outlast the pause.
ask_each_sentinel() {
    for address in $sentinels; do
        # Without `exec`, some shells keep a copy of standard error open after the script has ended.
        (exec 2>/dev/null && "$@") &
    done
}

# Prints the ID of the sentinel at `address`, and its epoch.
print_vote() {
    epoch=$(entry config-epoch "$(sentinel "$address" SENTINEL MASTER "$service")")
    is_number "$epoch" || return 1
    id=$(sentinel "$address" SENTINEL MYID)
    has_line '[0-9a-f]\{40\}' "$id" && echo "$id $epoch"
}

# Reads votes until most sentinels agree, and prints their epoch. One that is listed twice counts once.
epoch_of_majority() {
    votes=
    while read -r id epoch; do
        votes=$(printf '%s\n%s\n' "$votes" "$id $epoch" | sort -u)
        if is_majority "$(count_lines ".* $epoch" "$votes")"; then
            echo "$epoch"
            return
        fi
    done
}

is_majority() {
    [ $(($1 * 2)) -gt "$(count_words "$sentinels")" ]
}

# Prints the slots of a cluster node, and each of its migrations in square brackets.
slots_of() {
    node "$1" CLUSTER NODES | grep ' myself,' | cut -s -d ' ' -f 9-
}

# ---------------------------------------------------------------------------------------------
# Text and time
# ---------------------------------------------------------------------------------------------

# field NAME TEXT: prints a value from a reply to INFO.
field() {
    printf '%s\n' "$2" | sed -n "s/^$1://p"
}

# entry NAME TEXT: prints each value of that name from a sentinel's reply, in which names and values alternate.
entry() {
    printf '%s\n' "$2" | sed -n "/^$1\$/{n;p;}"
}

# Prints the first reply in a transaction that is neither a success nor a number.
first_error() {
    printf '%s\n' "$1" | grep -Ev '^(OK.*|QUEUED|[0-9]*)$' | sed -n 1p
}

# has_line PATTERN TEXT
has_line() {
    printf '%s\n' "$2" | grep -qx -e "$1"
}

# count_lines PATTERN TEXT
count_lines() {
    printf '%s\n' "$2" | grep -cx -e "$1"
}

count_words() {
    # shellcheck disable=SC2086 # This splits the list.
    set -- $1
    echo $#
}

is_number() {
    case $1 in
    '' | *[!0-9]*) return 1 ;;
    esac
}

is_count() {
    is_number "$1" && [ "${1#0}" = "$1" ]
}

is_address() {
    case $1 in
    *[/@\|]*) return 1 ;;
    ?*:*) is_number "$(port_of "$1")" ;;
    *) return 1 ;;
    esac
}

# An IPv6 address may be in square brackets.
host_of() {
    host=${1%:*}
    host=${host#\[}
    printf '%s\n' "${host%\]}"
}

port_of() {
    printf '%s\n' "${1##*:}"
}

has_hash_tag() {
    has_line '[^{]*{[^}][^}]*}.*' "$1"
}

has_program() {
    command -v "$1" >/dev/null
}

now() {
    date +%s
}

is_before() {
    [ "$(now)" -lt "$1" ]
}

# wait_until SECONDS CONDITION: polls a function. The clock has whole seconds, so the wait can be
# up to one second shorter.
wait_until() {
    set -- $(($(now) + $1)) "$2"
    until "$2"; do
        is_before "$1" || return 1
        sleep_at_least 0.02
    done
}

# Sleeps for at least this time. POSIX does not require `sleep` to accept a fraction.
sleep_at_least() {
    sleep "$1" 2>/dev/null || sleep $((${1%.*} + 1))
}

main "$@"
