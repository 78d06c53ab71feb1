//! Jobs, on any clock.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::join_all;
use leasehold::testing::{RunOnceCall, call_run_once};
use leasehold::{Error, Job, JobOutcome, Period};
use leasehold_test::{Backend, Kind, PAST_TTL, TTL, spawn, step};
use tokio::sync::Notify;
use tokio::time::sleep;

/// A period that no test outlasts. The current one started at the Unix epoch.
pub(super) const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
pub(super) const SHORT: Duration = Duration::from_millis(50);

pub(super) async fn try_run(job: &Job) -> JobOutcome<Period> {
    job.try_run(async |period, _lease| period).await.unwrap()
}

/// Returns the next period, and fails unless the current one is claimed.
pub(super) async fn next_after_claim(job: &Job) -> Period {
    match try_run(job).await {
        JobOutcome::AlreadyClaimed { next, .. } => next,
        other => panic!("{other:?}"),
    }
}

pub(super) async fn a_period_runs_once(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let jobs = [&one, &two, &one, &two].map(|client| client.job("x", CENTURY));
    let runs = Cell::new(0);
    let attempts = jobs.iter().map(|job| {
        job.try_run(async |period, lease| {
            assert_eq!(period.start(), UNIX_EPOCH);
            assert_eq!(period.end(), UNIX_EPOCH + CENTURY);
            assert!(lease.is_held() && one.mutex("x").is_locked().await.unwrap());
            runs.set(runs.get() + 1);
        })
    });
    let outcomes = join_all(attempts).await.into_iter().map(Result::unwrap);
    let ran = outcomes.filter(|outcome| *outcome == JobOutcome::Ran(()));
    assert_eq!((ran.count(), runs.get()), (1, 1));
    assert!(!one.mutex("x").is_locked().await.unwrap());
    for job in &jobs {
        assert_eq!(next_after_claim(job).await.start(), UNIX_EPOCH + CENTURY);
    }
}

pub(super) async fn a_long_run_is_never_overlapped(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let [long, other] = [one, two].map(|client| client.job("x", SHORT).ttl(TTL));
    let (started, is_running) = (Notify::new(), Cell::new(false));
    let first = long.run_next(async |period, _lease| {
        is_running.set(true);
        started.notify_one();
        sleep(PAST_TTL).await;
        for job in [&long, &other] {
            let outcome = try_run(job).await;
            assert!(matches!(outcome, JobOutcome::Busy { .. }), "{outcome:?}");
        }
        is_running.set(false);
        period
    });
    let second = async {
        started.notified().await;
        let check = async |period, _lease| (period, is_running.get());
        other.run_next(check).await.unwrap()
    };
    let (first, (second, overlapped)) = tokio::join!(first, second);
    assert!(!overlapped);
    // The periods that passed during the run are skipped.
    assert!(second.start() >= first.unwrap().start() + PAST_TTL - SHORT);
}

pub(super) async fn a_canceled_run_is_not_repeated(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let (job, started) = (one.job("x", CENTURY), Notify::new());
    let run = job.try_run(async |_period, _lease| {
        started.notify_one();
        pending::<()>().await;
    });
    tokio::select! {
        outcome = run => panic!("{outcome:?}"),
        () = started.notified() => {}
    }
    let _guard = step("the release", two.mutex("x").lock()).await.unwrap();
    let next = next_after_claim(&two.job("x", CENTURY)).await;
    assert_eq!(next.start(), UNIX_EPOCH + CENTURY);
}

pub(super) async fn a_lost_mutex_cancels_the_run_and_the_loop_continues(kind: Kind) {
    let store = Backend::start(kind).await;
    let job = store.client().await.job("x", SHORT).ttl(TTL);
    let (periods, ran_again) = (RefCell::new(vec![]), Notify::new());
    let run = job.run_until(pending::<()>(), async |period, _lease| {
        periods.borrow_mut().push(period);
        if periods.borrow().len() == 1 {
            store.remove("x").await;
        } else {
            ran_again.notify_one();
        }
        pending::<()>().await;
    });
    tokio::select! {
        result = run => panic!("{result:?}"),
        () = step("the second run", ran_again.notified()) => {}
    }
    let periods = periods.take();
    assert!(periods[0].end() <= periods[1].start(), "{periods:?}");
}

pub(super) async fn a_claim_is_idempotent_and_needs_the_mutex(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let guard = client.mutex("x").lock().await.unwrap();
    let hold = guard.hold_id().clone();
    let call = async |call| call_run_once(&client, &call).await.unwrap().text;
    let claim = |period_end| RunOnceCall::Claim {
        name: "x".to_owned(),
        hold: hold.clone(),
        period_end,
    };
    for period_end in [2000, 2000, 1000] {
        assert_eq!(call(claim(period_end)).await, "true");
    }
    guard.release().await.unwrap();
    assert_eq!(call(claim(3000)).await, "false");
    let name = "x".to_owned();
    assert_eq!(call(RunOnceCall::Read { name }).await, "2000");
}

pub(super) async fn a_changed_period_starts_after_the_last_claim(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let nothing = async |_period, _lease| ();
    client.job("a", CENTURY).run_next(nothing).await.unwrap();
    let shorter = next_after_claim(&client.job("a", SHORT)).await;
    assert_eq!(shorter.start(), UNIX_EPOCH + CENTURY);

    client.job("b", SHORT).run_next(nothing).await.unwrap();
    sleep(SHORT).await;
    let longer = next_after_claim(&client.job("b", CENTURY)).await;
    assert_eq!(longer.start(), UNIX_EPOCH + CENTURY);
}

pub(super) async fn closing_the_client_ends_the_loop(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let job = client.job("x", CENTURY);
    let (ran, mut runs) = tokio::sync::mpsc::unbounded_channel();
    let work = async move |period, _lease| ran.send(period).unwrap();
    let task = spawn(async move { job.run_until(pending::<()>(), work).await });
    step("the first run", runs.recv()).await.unwrap();
    client.close().await;
    let result = step("the end of the loop", task).await.unwrap();
    assert!(matches!(result, Err(Error::Closed(_))), "{result:?}");
    assert_eq!(runs.recv().await, None);
}

pub(super) async fn the_record_of_a_job_is_not_listed(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let listed = async || {
        let locks = client.list("*").await.unwrap();
        locks.into_iter().map(|lock| lock.name).collect::<Vec<_>>()
    };
    for name in ["x", "app:{x}:job"] {
        let job = client.job(name, CENTURY);
        let during = job.run_next(async |_period, _lease| listed().await).await;
        assert_eq!(during.unwrap(), [name]);
        assert_eq!(listed().await, [""; 0]);
        assert!(client.status(name).await.unwrap().is_none());
    }
}

pub(super) async fn invalid_job_settings_are_rejected(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let sent = store.lock_commands().await;
    for job in [
        client.job("", SHORT),
        client.job("x", Duration::ZERO),
        client.job("x", Duration::from_millis(9)),
        client.job("x", SHORT + Duration::from_micros(1)),
        client.job("x", Duration::MAX),
        client.job("x", SHORT).ttl(Duration::ZERO),
        client.job("x", SHORT).max_hold(Duration::ZERO),
    ] {
        let errors = [
            job.try_run(async |_period, _lease| ()).await.err(),
            job.run_until(pending::<()>(), async |_period, _lease| ())
                .await
                .err(),
        ];
        for error in errors {
            assert!(matches!(error, Some(Error::Config(_))), "{error:?}");
        }
    }
    assert_eq!(store.lock_commands().await, sent);
}

pub(super) async fn a_fenced_job_gives_its_work_a_token(kind: Kind) {
    let store = Backend::start(kind).await;
    let job = store.client().await.job("x", SHORT).fenced();
    let run = async || job.run_next(async |_, lease| lease.token()).await.unwrap();
    let (first, second) = (run().await, run().await);
    assert!(first.is_some() && second > first, "{first:?}, {second:?}");
}

pub(super) async fn try_run_keeps_the_output_of_work_that_finished_after_a_loss(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.build(leasehold_test::long_timeouts()).await;
    let job = client.job("x", CENTURY).ttl(leasehold_test::LONG);
    let outcome = job.try_run(async |_, _| store.remove("x").await).await;
    let expected = JobOutcome::RanButLost((), leasehold::Loss::Removed);
    assert_eq!(outcome.unwrap(), expected);
}
