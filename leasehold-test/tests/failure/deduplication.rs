//! Semaphores and latches whose requests and answers get lost: each change counts once, and what
//! nobody waits for any more is undone or finished.

use std::sync::Arc;
use std::time::Duration;

use leasehold::testing::{self, Call, Count, stats};
use leasehold::{Client, Error, Refusal, Result};
use leasehold_test::proxy::{Aim, Point, Proxy, Then};
use leasehold_test::{HANG, Random, Server, eventually, long_timeouts, within};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, timeout};

use crate::support::connect;

const MOMENT: Duration = Duration::from_millis(50);
/// How long the clients bear a missing answer.
const SILENCE: Duration = Duration::from_millis(500);
/// How many there are before each step.
const FIRST: i64 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Acquire,
    Release,
    ReleaseIfExists,
    Drain,
    Set,
    Delete,
    CountDown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Cut,
    Mute,
    /// Mute, and what was on its way arrives when everybody has gone on.
    Late,
}

#[derive(Clone, Copy, Debug)]
struct Cell {
    step: Step,
    point: Point,
    ending: Ending,
    /// Whether the caller waits for its answer.
    kept: bool,
}

impl Step {
    fn script(self) -> &'static str {
        match self {
            Self::Acquire => "semaphore_acquire",
            Self::Release | Self::ReleaseIfExists => "semaphore_add",
            Self::Drain | Self::Set | Self::Delete => "count_put",
            Self::CountDown => "latch_count_down",
        }
    }

    /// What it says, as a number.
    async fn run(self, client: Client, name: String) -> Result<i64> {
        let semaphore = client.semaphore(&name);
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

    fn answer(self) -> i64 {
        match self {
            Self::Acquire | Self::Release | Self::CountDown => 0,
            Self::ReleaseIfExists | Self::Set | Self::Delete => 1,
            Self::Drain => FIRST,
        }
    }

    /// What is there afterwards.
    fn left(self, kept: bool) -> Option<i64> {
        match self {
            Self::Acquire => Some(FIRST - i64::from(kept)),
            Self::Release | Self::ReleaseIfExists => Some(FIRST + 1),
            Self::Drain => Some(0),
            Self::Set => Some(9),
            Self::Delete => None,
            Self::CountDown => Some(FIRST - 1),
        }
    }
}

impl Cell {
    async fn run(self, server: Arc<Server>) {
        let (name, step) = (format!("{self:?}"), self.step);
        let proxy = Proxy::start(server.port()).await;
        // Who may not end its old connections at the server.
        let url = proxy.url().replace("redis://", "redis://barred@");
        let builder = long_timeouts().response_timeout(SILENCE);
        let client = builder.connect(&url).await.unwrap();
        if step != Step::Set {
            server
                .query::<()>(&["SET", &name, &FIRST.to_string()])
                .await;
        }
        let then = match self.ending {
            Ending::Cut => Then::Cut,
            Ending::Mute | Ending::Late => Then::Mute,
        };
        let fault = proxy.plan(Aim::script(step.script()), self.point, then);
        let acting = tokio::spawn(step.run(client.clone(), name.clone()));
        fault.fired().await;
        if self.kept {
            let answer = within(&name, acting).await.unwrap();
            assert_eq!(answer.unwrap(), step.answer(), "{name}");
        } else {
            acting.abort();
            drop(acting.await);
        }
        let is_right = async || {
            stats(&client).left() == 0
                && server.query::<Option<i64>>(&["GET", &name]).await == step.left(self.kept)
        };
        eventually(&format!("{name} counts once"), is_right).await;
        client.close().await;
        if self.ending == Ending::Late {
            fault.resume();
        }
        sleep(MOMENT).await;
        let left: Option<i64> = server.query(&["GET", &name]).await;
        assert_eq!(left, step.left(self.kept), "{name}, later");
    }
}

async fn at_every_point(step: Step) {
    let server = Arc::new(Server::start().await);
    let barred = "ACL SETUSER barred on nopass ~* &* +@all -client";
    let barred: Vec<_> = barred.split(' ').collect();
    server.query::<()>(&barred).await;
    let (local, mut cells) = (LocalSet::new(), JoinSet::new());
    for point in [
        Point::BeforeExecution,
        Point::HalfSent,
        Point::AfterExecution,
    ] {
        for ending in [Ending::Cut, Ending::Mute, Ending::Late] {
            for kept in [true, false] {
                let cell = Cell {
                    step,
                    point,
                    ending,
                    kept,
                };
                cells.spawn_local_on(cell.run(Arc::clone(&server)), &local);
            }
        }
    }
    local.run_until(cells.join_all()).await;
}

#[tokio::test]
async fn an_acquire_may_fail_anywhere() {
    at_every_point(Step::Acquire).await;
}

#[tokio::test]
async fn a_release_may_fail_anywhere() {
    at_every_point(Step::Release).await;
}

#[tokio::test]
async fn a_conditional_release_may_fail_anywhere() {
    at_every_point(Step::ReleaseIfExists).await;
}

#[tokio::test]
async fn a_drain_may_fail_anywhere() {
    at_every_point(Step::Drain).await;
}

#[tokio::test]
async fn a_setting_may_fail_anywhere() {
    at_every_point(Step::Set).await;
}

#[tokio::test]
async fn a_deletion_may_fail_anywhere() {
    at_every_point(Step::Delete).await;
}

#[tokio::test]
async fn a_count_down_may_fail_anywhere() {
    at_every_point(Step::CountDown).await;
}

#[tokio::test]
async fn permits_stay_as_many_while_connections_fail_at_random() {
    const PERMITS: i64 = 3;
    let server = Server::start().await;
    let direct = connect(&server.url()).await;
    let semaphore = direct.semaphore("s");
    semaphore.try_set_permits(3).await.unwrap();
    let mut random = Random::seeded("permits_stay_as_many_while_connections_fail_at_random");
    let (mut workers, mut subjects) = (JoinSet::new(), vec![]);
    for _ in 0..3 {
        let proxy = Proxy::start(server.port()).await;
        let builder = Client::builder().response_timeout(SILENCE);
        let client = builder.connect(&proxy.url()).await.unwrap();
        proxy.disturb(random.number(), 15);
        for _ in 0..4 {
            let (client, direct) = (client.clone(), semaphore.clone());
            let mut random = Random::fixed(random.number());
            workers.spawn(async move {
                let semaphore = client.semaphore("s");
                for _ in 0..25 {
                    let permits = u32::try_from(random.between(1, 4)).unwrap();
                    let patience = random.up_to(Duration::from_millis(700));
                    match timeout(patience, semaphore.acquire_many(permits)).await {
                        Err(_) => continue,
                        Ok(got) => got.unwrap(),
                    }
                    let free = direct.available_permits().await.unwrap();
                    let most = PERMITS - i64::from(permits);
                    assert!((0..=most).contains(&free), "{free} free of {most}");
                    let patience = random.up_to(Duration::from_millis(700));
                    if let Ok(told) = timeout(patience, semaphore.release_many(permits)).await {
                        told.unwrap();
                    }
                }
            });
        }
        subjects.push((client, proxy));
    }
    within("the work", workers.join_all()).await;
    for (client, proxy) in subjects {
        proxy.calm();
        let owes_nothing = async || stats(&client).left() == 0;
        eventually("a client owes nothing", owes_nothing).await;
        assert_eq!(client.close().await.unreleased, 0);
    }
    assert_eq!(semaphore.available_permits().await.unwrap(), PERMITS);
}

#[tokio::test]
async fn a_missed_message_is_a_delay_only() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    client.latch("l").try_set(1).await.unwrap();
    let (semaphore, latch) = (client.semaphore("s"), client.latch("l"));
    let waiting = tokio::spawn(async move { tokio::join!(semaphore.acquire(), latch.wait()) });
    eventually("they listen", async || stats(&client).live == 2).await;
    sleep(MOMENT * 2).await;
    // Nobody is told.
    server.query::<()>(&["SET", "s", "1"]).await;
    server.query::<()>(&["DEL", "l"]).await;
    let done = timeout(HANG, waiting).await;
    let (acquired, open) = done.expect("they look by themselves").unwrap();
    acquired.unwrap();
    open.unwrap();
}

/// Rights are looked at call by call, so one may be missing when the request is kept already.
#[tokio::test]
async fn a_change_that_was_refused_is_refused_again() {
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
            let right = matches!(refused, Err(Error::Refused(Refusal::Permission(_))));
            assert!(right, "{call:?}: {refused:?}");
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

/// What the manual says that is lost when a store stays away for too long.
#[tokio::test(start_paused = true)]
async fn a_request_is_remembered_for_a_minute() {
    let client = Client::memory();
    let semaphore = client.semaphore("s");
    semaphore.release().await.unwrap();
    let remembered = || {
        let keys = testing::keys(&client).unwrap();
        keys.iter()
            .any(|key| key.starts_with("leasehold_once:{s}:"))
    };
    sleep(Duration::from_secs(59)).await;
    semaphore.available_permits().await.unwrap();
    assert!(remembered());
    sleep(Duration::from_secs(2)).await;
    semaphore.available_permits().await.unwrap();
    assert!(!remembered());
}

#[tokio::test]
async fn a_counter_is_sent_once_and_says_that_it_does_not_know() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    let counter = client.counter("n");
    for (point, after) in [(Point::BeforeExecution, 0), (Point::AfterExecution, 1)] {
        let fault = proxy.plan(Aim::script("counter_add"), point, Then::Cut);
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
