//! Who leads after a term has ended, and leaders that stop when they are told to.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::Election;
use leasehold_test::{Backend, Kind, PAST_TTL, TTL, step, waiters_parked};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

pub(super) async fn a_standby_replaces_a_hung_leader_in_twenty_elections(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    let elections = (0..20).map(async |index| {
        let name = format!("x{index}");
        let (started, terms) = (Notify::new(), AtomicU32::new(0));
        let hung = a.election(&name).ttl(TTL).max_hold(TTL / 2);
        let hung = hung.run("hung", async |_leadership| {
            terms.fetch_add(1, Ordering::Relaxed);
            started.notify_one();
            pending::<()>().await;
        });
        let standby = async {
            started.notified().await;
            b.election(&name).campaign("standby").await.unwrap()
        };
        tokio::select! {
            result = hung => panic!("{result:?}"),
            _leader = step("the standby's term", standby) => terms.load(Ordering::Relaxed),
        }
    });
    assert_eq!(join_all(elections).await, [1; 20]);
}

pub(super) async fn a_standby_follows_a_leader_that_resigns_and_campaigns_again(kind: Kind) {
    let store = Backend::start(kind).await;
    for (name, is_dropped) in [("a", false), ("b", true)] {
        let (a, b) = store.clients().await;
        let (first, standby) = (a.election(name), b.election(name));
        let leader = first.campaign("first").await.unwrap();
        let again = async {
            waiters_parked(&b).await;
            if is_dropped {
                drop(leader);
            } else {
                leader.resign().await.unwrap();
            }
            first.campaign("again").await
        };
        let standby = step("the standby's term", standby.campaign("standby"));
        tokio::select! {
            again = again => panic!("{again:?}"),
            leader = standby => drop(leader.unwrap()),
        }
    }
}

pub(super) async fn a_sole_candidate_campaigns_again_without_a_pause(kind: Kind) {
    let store = Backend::start(kind).await;
    let (election, started) = (store.client().await.election("x"), Instant::now());
    election
        .campaign("a")
        .await
        .unwrap()
        .resign()
        .await
        .unwrap();
    drop(election.campaign("a").await.unwrap());
    let _leader = election.campaign("a").await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
}

pub(super) async fn a_leader_outlasts_failures_and_finishes_its_work_at_a_shutdown(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    let [leader, follower]: [Election; 2] = [a, b].map(|client| client.election("x").ttl(TTL));
    let (terms, stop) = (AtomicU32::new(0), Notify::new());
    let work = async |leadership: leasehold::Leadership| {
        match terms.fetch_add(1, Ordering::Relaxed) {
            0 => panic!("bad input"),
            1 => return Err("no database"),
            _ => stop.notify_one(),
        }
        let idle = follower.run_until("b", sleep(TTL / 10), async |_| pending::<()>().await);
        step("the follower's shutdown", idle).await.unwrap();
        sleep(PAST_TTL).await;
        assert!(leadership.lease().is_held());
        terms.store(100, Ordering::Relaxed);
        Ok(())
    };
    let run = leader.run_until("a", stop.notified(), work);
    step("the leader's shutdown", run).await.unwrap();
    assert_eq!(terms.into_inner(), 100);
    assert_eq!(follower.leader().await.unwrap(), None);
}
