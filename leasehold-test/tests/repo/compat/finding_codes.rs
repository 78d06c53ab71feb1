//! The codes of `doctor`'s findings, on which programs match.

use std::path::Path;
use std::process::Command;

const CODES: &str = "
    active_active asynchronous_replication atomicity_unchecked attached_tools backlog_ttl
    batch_rejected chained_replicas clock_skew cluster_node_as_server connection_usage
    default_coverage
    eviction_policy failover_time grace_coverage grace_not_set granted_twice last_writer_wins
    locking_failed memory_usage missing_commands missing_node missing_permissions missing_run_id
    no_master no_notification no_replica no_sentinel_quorum no_sharded_pubsub no_spare_replica
    no_write_limit not_distributed other_boot_id persistence protected_url replica_as_server
    replica_migration scripts_may_not_be_atomic scripts_not_atomic sentinel_aliases
    sentinel_as_server sentinel_failed sentinels_disagree several_masters shard_size
    shared_addresses skipped_checks stale_replica too_few_masters too_few_sentinels
    too_many_replicas ttl_exceeds_grace ttl_too_short unassigned_slots unlisted_sentinels
    unreachable unverified_tls write_limit_ignored writes_rejected
";

/// Most findings need a particular deployment, so this reads the files that create them.
#[test]
fn the_library_still_has_each_code() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../leasehold/src");
    let search = Command::new("grep")
        .args(["-rl", "Finding::new("])
        .arg(sources)
        .output();
    let files = String::from_utf8(search.unwrap().stdout).unwrap();
    let text = String::from_iter(
        files
            .lines()
            .map(|file| std::fs::read_to_string(file).unwrap()),
    );
    let is_missing = |code: &&str| !text.contains(&format!("{code:?}"));
    let missing = Vec::from_iter(CODES.split_whitespace().filter(is_missing));
    assert_eq!(missing, [""; 0]);
}
