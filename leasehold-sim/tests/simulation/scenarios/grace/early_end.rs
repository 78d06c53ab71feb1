//! Calls that wait for a grace whose marker an operator backdates.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep};

use super::waiters::{Fixture, Kind, LIMITED, TTL, UNLIMITED, callers};
use super::{builder, grace_end, shard_of_lock};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::marker::GRACE_SLACK;
use crate::world::runner::simulate;
use crate::world::server::Server;

/// The supervisor's interval, and the time in which the callers of one lock take their turns.
const NOTICE: Duration = millis(1100);
/// A RedLock also finishes the delay between two of its rounds.
const RED_LOCK_NOTICE: Duration = millis(1600);

/// Makes every era of `master` this much older.
async fn backdate(master: Server, age: Duration) {
    for key in master
        .query::<Vec<String>>(&["KEYS", "leasehold:era*"])
        .await
    {
        let fields: BTreeMap<String, String> = master.query(&["HGETALL", &key]).await;
        for (scope, value) in &fields {
            if let Some((start, cause)) = value.split_once(' ') {
                let start = start.parse::<u128>().unwrap() - age.as_millis();
                let value = format!("{start} {cause}");
                let () = master.query(&["HSET", &key, scope, &value]).await;
            }
        }
    }
}

/// Lets several callers wait for each kind of lock, and backdates the markers by `age` meanwhile.
/// Checks that each caller acquires soon after the new end of the grace.
async fn assert_served_early(kinds: &[Kind], limit: Option<Duration>, age: Duration) {
    let fixture = Fixture::start().await;
    let wait = async |(&kind, caller): (&Kind, u32)| {
        sleep(millis(100) * caller).await;
        let result = fixture.call(kind, limit, millis(1)).await;
        assert!(matches!(result, Ok(true)), "{kind:?}: {result:?}");
        (kind, now())
    };
    let operator = async {
        // The supervisor has just read the era, so the callers wait for its whole interval.
        sleep(millis(1050)).await;
        for server in &fixture.servers {
            backdate(*server, age).await;
        }
        now().max(grace_end(fixture.servers[0], TTL).await)
    };
    let (served, end) = tokio::join!(join_all(callers(kinds).map(wait)), operator);
    for (kind, at) in served {
        let notice = match kind {
            Kind::RedLock => RED_LOCK_NOTICE,
            _ => NOTICE,
        };
        assert!(
            (end..end + notice).contains(&at),
            "{kind:?}: {at:?}, {end:?}"
        );
    }
}

fn all_kinds() -> Vec<Kind> {
    [&LIMITED[..], &UNLIMITED].concat()
}

#[test]
fn every_kind_of_caller_acquires_about_a_second_after_a_marker_is_backdated() {
    simulate(async { assert_served_early(&all_kinds(), None, TTL + GRACE_SLACK).await });
}

#[test]
fn a_limited_wait_acquires_about_a_second_after_a_marker_is_backdated() {
    simulate(async { assert_served_early(&LIMITED, Some(secs(6)), TTL + GRACE_SLACK).await });
}

#[test]
fn callers_wait_for_the_rest_of_a_grace_that_is_only_shortened() {
    simulate(async { assert_served_early(&all_kinds(), None, secs(4)).await });
}

#[test]
fn a_limited_wait_keeps_its_limit_when_the_grace_is_shortened() {
    simulate(async {
        let fixture = Fixture::start().await;
        let operator = async {
            sleep(millis(1050)).await;
            for server in &fixture.servers {
                backdate(*server, secs(2)).await;
            }
        };
        let callers = fixture.assert_refused_at_the_limit(&LIMITED, secs(4));
        tokio::join!(callers, operator);
    });
}

#[test]
fn callers_send_no_request_while_a_grace_runs_its_course() {
    simulate(async {
        let fixture = Fixture::start().await;
        let scripts = async || {
            let stats = fixture.servers[0]
                .info("commandstats", "cmdstat_evalsha")
                .await;
            stats
                .split(['=', ','])
                .nth(1)
                .unwrap()
                .parse::<u32>()
                .unwrap()
        };
        let count = async {
            sleep(millis(500)).await;
            let before = scripts().await;
            sleep(secs(7)).await;
            scripts().await - before
        };
        let kinds = all_kinds();
        let ((), count) = tokio::join!(fixture.assert_served_after_the_grace(&kinds), count);
        // The supervisor reads the era once per second, and the roster until the client is idle.
        assert!((7..=7 + 4).contains(&count), "{count}");
    });
}

/// Replaces the master while a caller waits for its grace, and then ends the grace of the successor.
async fn assert_follows_the_successor(topology: Topology) {
    let ttl = secs(120);
    let servers = Deployment::start(topology, "").await;
    let (old, new) = shard_of_lock(&servers).await;
    let new = new.unwrap();
    let app = App::connect(builder(ttl), &servers.urls()[0]).await;
    let caller = async {
        let _guard = app.client.mutex("lock:x").lock().await.unwrap();
        now()
    };
    let operator = async {
        sleep(secs(2)).await;
        servers.switch_over(old, new).await;
        sleep(secs(1)).await;
        servers.settle().await;
        sleep(secs(5)).await;
        assert_eq!(shard_of_lock(&servers).await.0.port, new.port);
        backdate(new, ttl + GRACE_SLACK).await;
        now()
    };
    let (at, end) = tokio::join!(caller, operator);
    // No client has been active on the successor, so the first request starts an era of its roster.
    assert!(
        (end..end + NOTICE + secs(2)).contains(&at),
        "{at:?}, {end:?}"
    );
}

#[test]
fn a_caller_notices_the_early_end_on_the_next_master_of_sentinels() {
    simulate(assert_follows_the_successor(Topology::Sentinel));
}

#[test]
fn a_caller_notices_the_early_end_on_the_next_master_of_a_host_list() {
    simulate(assert_follows_the_successor(Topology::HostList));
}

#[test]
fn a_caller_notices_the_early_end_on_the_next_master_of_a_shard() {
    simulate(assert_follows_the_successor(Topology::Cluster));
}
