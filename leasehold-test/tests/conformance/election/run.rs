//! Running work while leader.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};

use leasehold::Error;
use leasehold_test::{Backend, Kind, LONG, TTL, spawn, step};
use tokio::sync::{mpsc, oneshot};

pub(super) async fn run_cancels_its_work_at_a_loss_and_campaigns_again(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    let (started, mut terms) = mpsc::unbounded_channel();
    let election = a.election("x").ttl(TTL);
    // The future must be `Send` although the closure borrows from it.
    let running = spawn(async move {
        let calls = AtomicU32::new(0);
        let output = election.run("a", async |leadership| {
            let call = calls.fetch_add(1, Ordering::Relaxed) + 1;
            let (_running, ended) = oneshot::channel::<()>();
            started.send((leadership.term(), ended)).unwrap();
            if call == 1 {
                pending::<()>().await;
            }
            leadership.set_value("done").await.unwrap();
            (call, leadership)
        });
        output.await.unwrap()
    });
    let (first, ended) = step("the first term", terms.recv()).await.unwrap();
    assert!(b.force_unlock("x").await.unwrap());
    step("the cancellation", ended).await.unwrap_err();
    let (second, _) = step("the second term", terms.recv()).await.unwrap();
    assert!(second > first);
    let (calls, ended) = step("the output", running).await.unwrap();
    assert_eq!((calls, ended.term()), (2, second));
    // The handle does not keep the candidate elected.
    assert!(matches!(ended.set_value("late").await, Err(Error::Lost(_))));
    assert!(!b.mutex("x").is_locked().await.unwrap());
}

pub(super) async fn dropping_run_resigns(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    let (started, mut terms) = mpsc::unbounded_channel();
    let election = a.election("x").ttl(LONG);
    let running = election.run("a", async |leadership| {
        started.send(leadership.term()).unwrap();
        pending::<()>().await;
    });
    let term = tokio::select! {
        result = running => panic!("the work never ends, got {result:?}"),
        term = terms.recv() => term.unwrap(),
    };
    let next = step("the election", b.election("x").campaign("b"))
        .await
        .unwrap();
    assert!(next.term() > term);
}

pub(super) async fn run_campaigns_again_if_the_resignation_finds_a_loss(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.build(leasehold_test::long_timeouts()).await;
    let (election, calls) = (client.election("x").ttl(LONG), AtomicU32::new(0));
    let output = election.run("a", async |_| {
        let call = calls.fetch_add(1, Ordering::Relaxed) + 1;
        if call == 1 {
            store.remove("x").await;
        }
        call
    });
    assert_eq!(output.await.unwrap(), 2);
}

pub(super) async fn a_term_ends_after_the_maximum_hold_time(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    let limited = a.election("x").ttl(TTL).max_hold(TTL / 4);
    let first = limited.campaign("a").await.unwrap();
    let second = step("the next term", b.election("x").campaign("b")).await;
    assert!(!first.is_leader() && second.unwrap().term() > first.term());
}
