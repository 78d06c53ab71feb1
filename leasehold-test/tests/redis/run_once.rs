//! Minimum hold times and jobs with lost requests, outages and replicas.

use std::cell::Cell;
use std::time::Duration;

use leasehold::testing::set_outcome;
use leasehold::{Client, Credentials, Error, JobOutcome, RunOutcome, Wire};
use leasehold_test::proxy::{Action, Point, Proxy, Trigger};
use leasehold_test::{
    LONG, NO_SYNC_DELAY, Server, TTL, WAIT, assert_busy, eventually, long_timeouts, step,
};

/// A period that no test outlasts.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// The record of the job `x` once that period is claimed.
const CLAIMED: &str = "3153600000000";
const RECORD: &str = "{x}:leasehold_job";
const POINTS: [Point; 2] = [Point::BeforeExecution, Point::AfterExecution];

async fn start() -> (Server, Proxy, Client) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    (server, proxy, client)
}

#[tokio::test]
async fn a_canceled_acquire_ignores_the_minimum() {
    let (server, proxy, client) = start().await;
    let trigger = Trigger::script("mutex_acquire");
    let fault = proxy.inject(trigger, Point::AfterExecution, Action::Stall);
    let mutex = client.mutex("x").min_hold(LONG);
    let exists = async || server.query::<bool>(&["EXISTS", "x"]).await;
    let granted = async {
        fault.fired().await;
        assert!(exists().await);
    };
    tokio::select! {
        result = mutex.lock() => panic!("{result:?}"),
        () = granted => fault.resume(),
    }
    eventually("the acquire is rolled back", async || !exists().await).await;
}

#[tokio::test]
async fn an_early_release_is_retried_after_a_lost_request_or_reply() {
    let (server, proxy, client) = start().await;
    let scripts = [
        (Wire::Redisson, "mutex_min_hold"),
        (Wire::Plain, "plain_min_hold"),
    ];
    for (wire, script) in scripts {
        for point in POINTS {
            let mutex = client.mutex("x").wire(wire).ttl(LONG * 6).min_hold(LONG);
            let guard = mutex.lock().await.unwrap();
            let released_id = guard.hold_id().as_str().replace(':', ":-");
            let fault = proxy.inject(Trigger::script(script), point, Action::Disconnect);
            step("the release", guard.release()).await.unwrap();
            assert!(fault.has_fired());
            let status = mutex.status().await.unwrap().unwrap();
            assert_eq!(status.holders[0].hold.as_str(), released_id);
            assert!(status.remaining.unwrap() <= LONG, "{status:?}");
            server.query::<()>(&["DEL", "x"]).await;
        }
    }
}

#[tokio::test]
async fn a_job_runs_once_wherever_the_connection_fails() {
    let (server, proxy, client) = start().await;
    let job = client.job("x", CENTURY);
    for (script, nth) in [("job_inspect", 1), ("job_inspect", 2), ("job_claim", 1)] {
        for point in POINTS {
            let fault = proxy.inject(Trigger::script(script).nth(nth), point, Action::Disconnect);
            let outcome = step("the run", job.try_run(async |_period, _lease| ())).await;
            assert_eq!(outcome.unwrap(), JobOutcome::Ran(()), "{script} {point:?}");
            assert!(fault.has_fired());
            assert_eq!(server.query::<String>(&["GETDEL", RECORD]).await, CLAIMED);
        }
    }
}

#[tokio::test]
async fn a_waiting_job_outlasts_an_outage_longer_than_the_call_timeout() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts()
        .call_timeout(WAIT)
        .connect(&proxy.url())
        .await;
    let job = client.unwrap().job("x", CENTURY);
    proxy.set_upstream(0);
    proxy.disconnect_all();
    let outage = async {
        for _ in 0..2 {
            let error = job.try_run(async |_period, _lease| ()).await.unwrap_err();
            assert!(error.is_retryable(), "{error:?}");
        }
        proxy.set_upstream(server.port());
    };
    let run = step("the run", job.run_next(async |_period, _lease| 7));
    assert_eq!(tokio::join!(run, outage).0.unwrap(), 7);
}

#[tokio::test]
async fn a_waiting_job_keeps_its_period_if_the_claim_times_out() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts()
        .call_timeout(WAIT)
        .connect(&proxy.url())
        .await;
    let job = client.unwrap().job("x", CENTURY);
    let delay = Action::Delay(WAIT + WAIT / 4);
    let fault = proxy.inject(Trigger::script("job_claim"), Point::AfterExecution, delay);
    let run = step("the run", job.run_next(async |_period, _lease| 7));
    assert_eq!(run.await.unwrap(), 7);
    assert!(fault.has_fired());
}

#[tokio::test]
async fn a_claim_that_times_out_leaves_the_period_to_the_next_caller() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().call_timeout(WAIT);
    let client = builder.connect(&proxy.url()).await.unwrap();
    let trigger = Trigger::script("job_claim");
    let fault = proxy.inject(trigger, Point::AfterExecution, Action::Stall);
    let job = client.job("x", CENTURY);
    let failed = job.try_run(async |_period, _lease| 1).await;
    assert!(matches!(failed, Err(Error::Timeout(_))), "{failed:?}");
    assert!(fault.has_fired());
    fault.resume();
    eventually("the mutex is free", async || {
        !server.query::<bool>(&["EXISTS", "x"]).await
    })
    .await;
    let next = Client::connect(&server.url()).await.unwrap();
    let job = next.job("x", CENTURY);
    let outcome = job.try_run(async |_period, _lease| 2).await;
    assert_eq!(outcome.unwrap(), JobOutcome::Ran(2));
}

#[tokio::test]
async fn a_run_does_not_start_if_the_mutex_is_lost_before_the_claim() {
    let (server, proxy, client) = start().await;
    let trigger = Trigger::script("job_claim");
    let fault = proxy.inject(trigger, Point::BeforeExecution, Action::Stall);
    let (job, ran) = (client.job("x", CENTURY), Cell::new(false));
    let remove = async {
        fault.fired().await;
        server.query::<()>(&["DEL", "x"]).await;
        fault.resume();
    };
    let (result, ()) = tokio::join!(job.try_run(async |_period, _lease| ran.set(true)), remove);
    assert!(matches!(result, Err(Error::Lost(_))), "{result:?}");
    assert!(!ran.get() && !server.query::<bool>(&["EXISTS", RECORD]).await);
}

#[tokio::test]
async fn a_run_starts_only_once_its_claim_is_replicated() {
    let master = Server::start_with(&NO_SYNC_DELAY).await;
    let port = master.port().to_string();
    let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    master.wait_for_replicas(1).await;
    let proxy = Proxy::start(master.port()).await;
    let client = long_timeouts().replicas(1).connect(&proxy.url()).await;
    let (job, ran) = (client.unwrap().job("x", CENTURY), Cell::new(false));
    let trigger = Trigger::script("job_claim");
    let fault = proxy.inject(trigger, Point::BeforeExecution, Action::Stall);
    let run = job.try_run(async |_period, _lease| {
        ran.set(true);
        replica.query::<String>(&["GET", RECORD]).await
    });
    let delay_replication = async {
        fault.fired().await;
        replica.pause();
        let waits = master.calls("wait").await;
        fault.resume();
        let is_waiting = async || {
            let clients: String = master.query(&["INFO", "clients"]).await;
            clients.contains("blocked_clients:1") || master.calls("wait").await > waits
        };
        eventually("the client waits for the replica", is_waiting).await;
        assert!(!ran.get());
        replica.resume();
    };
    let (outcome, ()) = tokio::join!(run, delay_replication);
    assert_eq!(outcome.unwrap(), JobOutcome::Ran(CLAIMED.to_owned()));
}

#[tokio::test]
async fn a_dropped_guard_keeps_a_repeatable_run_locked_until_its_outcome_is_stored() {
    let (server, proxy, client) = start().await;
    let other = Client::connect(&server.url()).await.unwrap();
    let [job, standby] = [client, other].map(|client| client.job("x", CENTURY).attempts(2));
    let (run, guard) = job.try_start().await.unwrap();
    set_outcome(run, RunOutcome::Finished);
    let update = || Trigger::script("job_update");
    let rejected = proxy.reject(update().repeating(), "TRYAGAIN later");
    drop(guard);
    rejected.fired().await;
    // This follows whatever the drop has sent.
    assert_eq!(job.status().await.unwrap().last_run.unwrap().outcome, None);
    proxy.clear_faults();
    let retry = step("the release", standby.try_start_for(LONG)).await;
    assert_busy!(retry);
    assert!(standby.status().await.unwrap().last_success.is_some());
}

#[tokio::test]
async fn a_guard_that_is_dropped_at_exit_records_its_outcome() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    for (attempts, is_cut) in [(1, false), (2, false), (2, true)] {
        let url = server.url();
        let main = move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(async {
                let job = Client::connect(&url).await.unwrap().job("x", CENTURY);
                let (run, _guard) = job.attempts(attempts).try_start().await.unwrap();
                set_outcome(run, RunOutcome::Finished);
                if is_cut {
                    // This blocks the runtime, so the client notices the cut only at its exit.
                    let mut admin = redis::Client::open(url).unwrap();
                    redis::cmd("CLIENT")
                        .arg(&["KILL", "TYPE", "normal"])
                        .exec(&mut admin)
                        .unwrap();
                }
            });
        };
        std::thread::spawn(main).join().unwrap();
        let job = client.job("x", CENTURY);
        let run = job.status().await.unwrap().last_run.unwrap();
        assert_eq!(run.outcome, Some(RunOutcome::Finished));
        assert!(!server.query::<bool>(&["EXISTS", "x"]).await);
        job.reset().await.unwrap();
    }
}

#[tokio::test]
async fn a_run_that_cannot_be_repeated_is_released_although_its_outcome_is_rejected() {
    let (server, proxy, client) = start().await;
    for is_awaited in [true, false] {
        let job = client
            .job("x", CENTURY)
            .ttl(if is_awaited { TTL } else { LONG });
        let (run, guard) = job.try_start().await.unwrap();
        set_outcome(run, RunOutcome::Finished);
        let _full = proxy.reject(Trigger::script("job_update").repeating(), "OOM no memory");
        if is_awaited {
            guard.release().await.unwrap();
        } else {
            let _cut = proxy.inject(Trigger::command("HDEL"), POINTS[0], Action::Disconnect);
            drop(guard);
        }
        eventually("the release", async || {
            !server.query::<bool>(&["EXISTS", "x"]).await
        })
        .await;
        proxy.clear_faults();
        eventually("the outcome", async || {
            job.status().await.unwrap().last_success.is_some()
        })
        .await;
        job.reset().await.unwrap();
    }
}

#[tokio::test]
async fn an_outcome_a_result_and_a_release_outlast_a_gap_in_rotating_credentials() {
    let server = Server::start().await;
    let user = ["ACL", "SETUSER", "app", "on", ">p", "~*", "&*", "+@all"];
    server.query::<()>(&user).await;
    let token = async || Ok::<_, String>(Credentials::new("p").username("app"));
    let builder = Client::builder().credentials_provider(token).ttl(LONG);
    let client = builder.connect(&server.url()).await.unwrap();
    let job = client.job("x", CENTURY).attempts(2);
    let (run, guard) = job.try_start().await.unwrap();
    let dropped = client.mutex("dropped").lock().await.unwrap();
    let (on_gap, gap) = tokio::sync::oneshot::channel();
    let is_final = async || job.status().await.is_err_and(|error| !error.is_retryable());
    let value = client.value_mutex("v");
    let compute = value.get_or_compute(async |_| {
        server.query::<()>(&["ACL", "DELUSER", "app"]).await;
        eventually("the rejection counts as permanent", is_final).await;
        drop(dropped);
        on_gap.send(()).map(|()| b"token".to_vec())
    });
    let finish = async {
        gap.await.unwrap();
        let end_gap = async {
            assert!(is_final().await);
            server.query::<()>(&user).await;
        };
        tokio::join!(biased; run.finish(RunOutcome::Succeeded), end_gap).0
    };
    let (computed, stored) = tokio::join!(compute, step("the outcome", finish));
    stored.unwrap();
    assert_eq!(computed.unwrap().ok(), value.get().await.unwrap());
    drop(
        step("the release", client.mutex("dropped").lock())
            .await
            .unwrap(),
    );
    guard.release().await.unwrap();
    assert!(job.status().await.unwrap().last_success.is_some());
}
