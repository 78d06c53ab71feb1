//! Semaphores and latches under lost requests and replies. Each change is applied once, and a
//! canceled call is either rolled back or completed.

use std::sync::Arc;
use std::time::Duration;

use leasehold::testing::{self, Call, Count, stats};
use leasehold::{Client, Error, Refusal, Result};
use leasehold_test::proxy::{Action, Point, Proxy, Trigger};
use leasehold_test::{
    Canceler, HANG, Random, Server, TaskSet, eventually, long_timeouts, spawn, within,
};
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use crate::support::connect;

const SETTLE_DELAY: Duration = Duration::from_millis(50);
/// The clients' response timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The count before each operation.
const INITIAL_COUNT: i64 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Acquire,
    Release,
    ReleaseIfExists,
    Drain,
    Set,
    Delete,
    CountDown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    Cut,
    Mute,
    /// Like `Mute`, but the buffered data is delivered after the client has closed.
    DeliverLate,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    operation: Operation,
    point: Point,
    failure: Failure,
    /// `true` if the caller awaits the result, `false` if it cancels the call.
    awaited: bool,
}

impl Operation {
    fn script(self) -> &'static str {
        match self {
            Self::Acquire => "semaphore_acquire",
            Self::Release | Self::ReleaseIfExists => "semaphore_add",
            Self::Drain | Self::Set | Self::Delete => "count_put",
            Self::CountDown => "latch_count_down",
        }
    }

    /// Runs the operation and converts its result to an integer.
    async fn run(self, client: Client, name: String) -> Result<i64> {
        let semaphore = client.counting_semaphore(&name);
        match self {
            Self::Acquire => semaphore.acquire().await.map(|()| 0),
            Self::Release => semaphore.release().await.map(|()| 0),
            Self::ReleaseIfExists => semaphore.release_if_exists(1).await.map(i64::from),
            Self::Drain => semaphore.drain_permits().await,
            Self::Set => semaphore.try_set_permits(9).await.map(i64::from),
            Self::Delete => semaphore.delete().await.map(i64::from),
            Self::CountDown => client.latch(&name).count_down().await.map(|()| 0),
        }
    }

    fn expected_result(self) -> i64 {
        match self {
            Self::Acquire | Self::Release | Self::CountDown => 0,
            Self::ReleaseIfExists | Self::Set | Self::Delete => 1,
            Self::Drain => INITIAL_COUNT,
        }
    }

    /// Returns the count that must be stored afterwards.
    fn final_count(self, awaited: bool) -> Option<i64> {
        match self {
            Self::Acquire => Some(INITIAL_COUNT - i64::from(awaited)),
            Self::Release | Self::ReleaseIfExists => Some(INITIAL_COUNT + 1),
            Self::Drain => Some(0),
            Self::Set => Some(9),
            Self::Delete => None,
            Self::CountDown => Some(INITIAL_COUNT - 1),
        }
    }
}

impl Case {
    async fn run(self, server: Arc<Server>) {
        let (name, operation) = (format!("{self:?}"), self.operation);
        let proxy = Proxy::start(server.port()).await;
        // This user may not run `CLIENT KILL`, so a request on an old connection can still execute.
        let url = proxy.url().replace("redis://", "redis://restricted@");
        let builder = long_timeouts().response_timeout(RESPONSE_TIMEOUT);
        let client = builder.connect(&url).await.unwrap();
        if operation != Operation::Set {
            server
                .query::<()>(&["SET", &name, &INITIAL_COUNT.to_string()])
                .await;
        }
        let then = match self.failure {
            Failure::Cut => Action::Disconnect,
            Failure::Mute | Failure::DeliverLate => Action::Stall,
        };
        let fault = proxy.inject(Trigger::script(operation.script()), self.point, then);
        let call = spawn(operation.run(client.clone(), name.clone()));
        fault.fired().await;
        if self.awaited {
            let result = within(&name, call).await.unwrap();
            assert_eq!(result.unwrap(), operation.expected_result(), "{name}");
        } else {
            call.abort();
            drop(call.await);
        }
        let is_applied_once = async || {
            stats(&client).left() == 0
                && server.query::<Option<i64>>(&["GET", &name]).await
                    == operation.final_count(self.awaited)
        };
        eventually(&format!("{name} is applied once"), is_applied_once).await;
        client.close().await;
        if self.failure == Failure::DeliverLate {
            fault.resume();
        }
        sleep(SETTLE_DELAY).await;
        let left: Option<i64> = server.query(&["GET", &name]).await;
        assert_eq!(
            left,
            operation.final_count(self.awaited),
            "{name}, after the delayed request"
        );
    }
}

async fn at_every_point(operation: Operation) {
    let server = Arc::new(Server::start().await);
    let acl = "ACL SETUSER restricted on nopass ~* &* +@all -client";
    let acl: Vec<_> = acl.split(' ').collect();
    server.query::<()>(&acl).await;
    let (local, mut cases) = (LocalSet::new(), TaskSet::default());
    for point in [
        Point::BeforeExecution,
        Point::HalfSent,
        Point::AfterExecution,
    ] {
        for failure in [Failure::Cut, Failure::Mute, Failure::DeliverLate] {
            for awaited in [true, false] {
                let case = Case {
                    operation,
                    point,
                    failure,
                    awaited,
                };
                cases.spawn_local_on(case.run(Arc::clone(&server)), &local);
            }
        }
    }
    local.run_until(cases.join_all()).await;
}

#[tokio::test]
async fn acquire_tolerates_any_connection_fault() {
    at_every_point(Operation::Acquire).await;
}

#[tokio::test]
async fn release_tolerates_any_connection_fault() {
    at_every_point(Operation::Release).await;
}

#[tokio::test]
async fn release_if_exists_tolerates_any_connection_fault() {
    at_every_point(Operation::ReleaseIfExists).await;
}

#[tokio::test]
async fn drain_tolerates_any_connection_fault() {
    at_every_point(Operation::Drain).await;
}

#[tokio::test]
async fn try_set_permits_tolerates_any_connection_fault() {
    at_every_point(Operation::Set).await;
}

#[tokio::test]
async fn delete_tolerates_any_connection_fault() {
    at_every_point(Operation::Delete).await;
}

#[tokio::test]
async fn count_down_tolerates_any_connection_fault() {
    at_every_point(Operation::CountDown).await;
}

#[tokio::test]
async fn permits_are_conserved_under_random_connection_faults() {
    const PERMITS: i64 = 3;
    let server = Server::start().await;
    let direct = connect(&server.url()).await;
    let semaphore = direct.counting_semaphore("s");
    semaphore.try_set_permits(3).await.unwrap();
    let mut random = Random::seeded("permits_are_conserved_under_random_connection_faults");
    let canceler = Canceler::default();
    let (mut workers, mut clients) = (TaskSet::default(), vec![]);
    for _ in 0..3 {
        let proxy = Proxy::start(server.port()).await;
        let builder = Client::builder().response_timeout(RESPONSE_TIMEOUT);
        let client = builder.connect(&proxy.url()).await.unwrap();
        proxy.inject_random(random.number(), 15);
        for _ in 0..4 {
            let (client, direct, canceler) = (client.clone(), semaphore.clone(), canceler.clone());
            let mut random = Random::fixed(random.number());
            workers.spawn(async move {
                let semaphore = client.counting_semaphore("s");
                for _ in 0..25 {
                    let permits = u32::try_from(random.between(1, 4)).unwrap();
                    let limit = random.up_to(Duration::from_millis(700));
                    match canceler.run(limit, semaphore.acquire_many(permits)).await {
                        None => continue,
                        Some(got) => got.unwrap(),
                    }
                    let free = direct.available_permits().await.unwrap();
                    let max = PERMITS - i64::from(permits);
                    assert!((0..=max).contains(&free), "{free} free of {max}");
                    let limit = random.up_to(Duration::from_millis(700));
                    let release = semaphore.release_many(permits);
                    canceler.run(limit, release).await.transpose().unwrap();
                }
            });
        }
        clients.push((client, proxy));
    }
    within("the work", workers.join_all()).await;
    canceler.assert_canceled();
    for (client, proxy) in clients {
        proxy.clear_faults();
        let is_idle = async || stats(&client).left() == 0;
        eventually("the client has no pending work", is_idle).await;
        assert_eq!(client.close().await.unreleased, 0);
    }
    assert_eq!(semaphore.available_permits().await.unwrap(), PERMITS);
}

#[tokio::test]
async fn a_missed_notification_only_delays_waiters() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    testing::set_slow_poll(&client, true);
    client.latch("l").try_set(1).await.unwrap();
    let (semaphore, latch) = (client.counting_semaphore("s"), client.latch("l"));
    let waiting = spawn(async move { tokio::join!(semaphore.acquire(), latch.wait()) });
    eventually("both waiters have subscribed", async || {
        stats(&client).live == 2
    })
    .await;
    sleep(SETTLE_DELAY * 2).await;
    // Change the keys without publishing a notification.
    server.query::<()>(&["SET", "s", "1"]).await;
    server.query::<()>(&["DEL", "l"]).await;
    let done = timeout(HANG, waiting).await;
    let (acquired, open) = done.expect("the waiters poll").unwrap();
    acquired.unwrap();
    open.unwrap();
}

/// Redis checks ACLs for each command of a script, so a script can fail after it has written its
/// idempotency key.
#[tokio::test]
async fn a_rejected_request_is_rejected_again_on_retry() {
    let server = Server::start().await;
    let user = "ACL SETUSER u on nopass ~* &* +@all -del";
    let user: Vec<_> = user.split(' ').collect();
    server.query::<()>(&user).await;
    server.query::<()>(&["SET", "s", "1"]).await;
    let url = format!("redis://u:any@127.0.0.1:{}/", server.port());
    let client = connect(&url).await;
    let requests = ["1", "2"].map(|one| format!("71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:{one}"));
    for (request, count) in requests.iter().zip([Count::Delete, Count::CountDown]) {
        let (name, request) = ("s".to_owned(), request.parse().unwrap());
        let call = Call::Count {
            name,
            request,
            count,
        };
        for _ in 0..2 {
            let refused = testing::call(&client, &call).await;
            let is_denied = matches!(refused, Err(Error::Refused(Refusal::Permission(_))));
            assert!(is_denied, "{call:?}: {refused:?}");
        }
    }
    assert_eq!(server.query::<String>(&["GET", "s"]).await, "1");
    server.query::<()>(&["SET", "s", "text"]).await;
    let call = Call::Count {
        name: "s".to_owned(),
        request: "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:3".parse().unwrap(),
        count: Count::Release(1, false),
    };
    for _ in 0..2 {
        let reply = testing::call(&client, &call).await.unwrap();
        assert_eq!(reply.text, "Protocol");
    }
}

/// `docs/limits.md` documents this limit on deduplication during a long outage.
#[tokio::test(start_paused = true)]
async fn an_idempotency_key_expires_after_a_minute() {
    let client = Client::memory();
    let semaphore = client.counting_semaphore("s");
    semaphore.release().await.unwrap();
    let has_idempotency_key = || {
        let keys = testing::keys(&client).unwrap();
        keys.iter()
            .any(|key| key.starts_with("leasehold_once:{s}:"))
    };
    sleep(Duration::from_secs(59)).await;
    semaphore.available_permits().await.unwrap();
    assert!(has_idempotency_key());
    sleep(Duration::from_secs(2)).await;
    semaphore.available_permits().await.unwrap();
    assert!(!has_idempotency_key());
}

#[tokio::test]
async fn a_counter_update_is_not_retried_and_reports_an_unknown_outcome() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    let counter = client.counter("n");
    for (point, after) in [(Point::BeforeExecution, 0), (Point::AfterExecution, 1)] {
        let fault = proxy.inject(Trigger::script("counter_add"), point, Action::Disconnect);
        let error = counter.fetch_add(1).await.unwrap_err();
        fault.fired().await;
        assert!(error.outcome_is_unknown(), "{error:?}");
        assert_eq!(counter.load().await.unwrap(), after);
    }
    server.pause();
    let error = counter.store(7).await.unwrap_err();
    assert!(matches!(error, Error::Timeout(_)), "{error:?}");
    server.resume();
}
