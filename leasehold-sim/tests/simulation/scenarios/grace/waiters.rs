//! Calls that wait through a grace, for every kind of lock.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, OptionalExtension, RedLock, Result, testing};

use super::{builder, connect, grace_end};
use crate::scenarios::support::{App, millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;

const TTL: Duration = secs(6);
/// Much shorter than the grace.
const OUTAGE: Duration = millis(500);
const CALLERS: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Mutex,
    Owned,
    Fair,
    Read,
    Write,
    Permit,
    Value,
    Election,
    Multi,
    RedLock,
    Computation,
    ElectionLoop,
    JobLoop,
}

/// The kinds whose wait can have a limit.
const LIMITED: [Kind; 10] = [
    Kind::Mutex,
    Kind::Owned,
    Kind::Fair,
    Kind::Read,
    Kind::Write,
    Kind::Permit,
    Kind::Value,
    Kind::Election,
    Kind::Multi,
    Kind::RedLock,
];
const UNLIMITED: [Kind; 3] = [Kind::Computation, Kind::ElectionLoop, Kind::JobLoop];

/// Three servers and a client of each. Only a RedLock uses more than the first.
struct Fixture {
    servers: Vec<Server>,
    clients: Vec<Client>,
}

impl Fixture {
    /// Connects to servers that no client has used, which starts their graces.
    async fn start() -> Self {
        let servers = join_all([""; 3].map(Server::start)).await;
        // Until then, they do not count toward the quorum of a RedLock.
        sleep(TTL + secs(2)).await;
        let mut clients = vec![];
        for server in &servers {
            let client = App::connect(builder(TTL), &server.url()).await.client;
            testing::set_slow_poll(&client, false);
            clients.push(client);
        }
        Self { servers, clients }
    }

    async fn flush(&self) {
        for server in &self.servers {
            let () = server.query(&["FLUSHALL"]).await;
        }
    }

    /// Acquires a lock within `limit`, and holds it for `work`. Returns `false` if it was busy.
    async fn call(&self, kind: Kind, limit: Option<Duration>, work: Duration) -> Result<bool> {
        macro_rules! hold {
            ($lock:expr) => {
                hold!($lock, lock, try_lock_for)
            };
            ($lock:expr, $wait:ident, $try_for:ident $(, $value:expr)?) => {{
                let lock = $lock.outage(OUTAGE);
                let guard = match limit {
                    Some(limit) => lock.$try_for($($value,)? limit).await.optional()?,
                    None => Some(lock.$wait($($value)?).await?),
                };
                if guard.is_some() {
                    sleep(work).await;
                }
                guard.is_some()
            }};
        }
        let (client, name) = (&self.clients[0], &format!("lock:{kind:?}"));
        Ok(match kind {
            Kind::Mutex => hold!(client.mutex(name)),
            Kind::Owned => hold!(client.mutex(name).owner(&client.owner())),
            Kind::Fair => hold!(client.fair_mutex(name)),
            Kind::Read => hold!(client.rw_lock(name), read, try_read_for),
            Kind::Write => hold!(client.rw_lock(name), write, try_write_for),
            Kind::Permit => hold!(
                client.permit_semaphore(name).size(1),
                acquire,
                try_acquire_for
            ),
            Kind::Value => hold!(client.value_mutex(name)),
            Kind::Election => hold!(client.election(name), campaign, try_campaign_for, "a"),
            Kind::Multi => hold!(client.multi_lock([name, "lock:second"])),
            Kind::RedLock => hold!(RedLock::new(self.clients.clone(), name).longest_lease(TTL)),
            Kind::Computation => {
                let value = client.value_mutex(name).outage(OUTAGE);
                let compute = async |_| Ok::<_, ()>(vec![1]);
                value.get_or_compute(compute).await?.is_ok()
            }
            Kind::ElectionLoop => {
                let election = client.election(name).outage(OUTAGE);
                election.run("a", async |_| true).await?
            }
            Kind::JobLoop => {
                // A period has only one run, so each caller has its own job.
                let job = client.job(&format!("{name}:{:?}", now()), secs(3600));
                job.run_next(async |_, _| true).await?
            }
        })
    }

    /// Lets several callers wait for each kind of lock, and checks when they get it.
    async fn assert_served_after_the_grace(&self, kinds: &[Kind]) {
        let wait = async |(&kind, caller): (&Kind, u32)| {
            sleep(millis(100) * caller).await;
            let result = timeout(TTL * 4, self.call(kind, None, millis(1))).await;
            assert!(matches!(result, Some(Ok(true))), "{kind:?}: {result:?}");
            let (at, end) = (now(), grace_end(self.servers[0], TTL).await);
            let expected = end..end + secs(1);
            assert!(expected.contains(&at), "{kind:?}: {at:?}, {end:?}");
        };
        join_all(callers(kinds).map(wait)).await;
    }

    /// Lets several callers wait for each kind of lock until a limit that is within the grace.
    async fn assert_refused_at_the_limit(&self, kinds: &[Kind], limit: Duration) {
        let wait = async |(&kind, caller): (&Kind, u32)| {
            // A later caller reaches its limit first, while it is not the head of the local queue.
            sleep(millis(100) * caller).await;
            let limit = limit - millis(200) * caller;
            let expected = now() + limit;
            let result = self.call(kind, Some(limit), Duration::ZERO).await;
            let remaining = result.as_ref().err().and_then(|it| it.grace_remaining());
            let remaining = remaining.unwrap_or_else(|| panic!("{kind:?} {caller}: {result:?}"));
            let (at, end) = (now(), grace_end(self.servers[0], TTL).await);
            assert!(
                at.abs_diff(expected) < millis(10),
                "{kind:?}: {at:?}, {expected:?}"
            );
            let reported = at + remaining;
            // A RedLock reports the time that was left in its last round.
            let tolerance = millis(if kind == Kind::RedLock { 1000 } else { 5 });
            assert!(
                reported.abs_diff(end) < tolerance,
                "{kind:?}: {reported:?}, {end:?}"
            );
        };
        join_all(callers(kinds).map(wait)).await;
    }

    /// Holds each kind of lock with other clients, and loses those locks in a flush after a second.
    async fn hold_until_a_flush(&self, kinds: &[Kind]) {
        let mut clients = vec![];
        for server in &self.servers {
            clients.push(connect(builder(TTL), &server.url()).await.client);
        }
        let servers = self.servers.clone();
        let rival = Self { servers, clients };
        let holds = join_all(kinds.iter().map(|kind| rival.call(*kind, None, secs(3600))));
        let flush = async {
            sleep(secs(1)).await;
            self.flush().await;
            sleep(secs(1)).await;
        };
        tokio::select! {
            biased;
            results = holds => panic!("{results:?}"),
            () = flush => {}
        }
    }
}

fn callers(kinds: &[Kind]) -> impl Iterator<Item = (&Kind, u32)> {
    kinds
        .iter()
        .flat_map(|kind| (0..CALLERS).map(move |caller| (kind, caller)))
}

#[test]
fn waiters_with_a_short_outage_acquire_within_a_second_of_the_end_of_the_grace() {
    simulate(async {
        let (fixture, kinds) = (Fixture::start().await, [&LIMITED[..], &UNLIMITED].concat());
        fixture.assert_served_after_the_grace(&kinds).await;
        sleep(secs(1)).await;
        // Now the client learns of the grace only from the replies to its first requests.
        fixture.flush().await;
        fixture.assert_served_after_the_grace(&kinds).await;
    });
}

#[test]
fn a_limited_wait_ends_at_its_limit_with_the_remaining_grace() {
    simulate(async {
        let fixture = Fixture::start().await;
        fixture.assert_refused_at_the_limit(&LIMITED, secs(3)).await;
        sleep(TTL).await;
        fixture.flush().await;
        fixture.assert_refused_at_the_limit(&LIMITED, secs(3)).await;
    });
}

#[test]
fn a_wait_that_began_at_a_busy_lock_continues_through_a_grace() {
    simulate(async {
        let fixture = Fixture::start().await;
        let mut kinds = LIMITED.to_vec();
        kinds.retain(|kind| *kind != Kind::Read);
        for client in &fixture.clients {
            // A flush publishes nothing.
            testing::set_slow_poll(client, true);
        }
        sleep(TTL * 2).await;
        tokio::join!(fixture.hold_until_a_flush(&kinds), async {
            sleep(millis(200)).await;
            tokio::join!(
                fixture.assert_refused_at_the_limit(&kinds, secs(5)),
                fixture.assert_served_after_the_grace(&kinds),
            );
        });
    });
}

#[test]
fn a_limited_wait_does_not_report_a_lock_that_was_busy_before_the_grace() {
    simulate(async {
        let server = Server::start("").await;
        let app = connect(builder(TTL).key_tracking(false), &server.url()).await;
        // The waiter sends no request after its first.
        testing::set_slow_poll(&app.client, false);
        let holder = connect(builder(TTL), &server.url()).await;
        let _guard = holder.client.mutex("lock:x").lock().await.unwrap();
        let mutex = app.client.mutex("lock:x");
        let (result, ()) = tokio::join!(mutex.try_lock_for(secs(3)), async {
            sleep(secs(1)).await;
            let () = server.query(&["FLUSHALL"]).await;
            app.client
                .mutex("lock:y")
                .try_lock()
                .await
                .optional()
                .unwrap_err();
        });
        let reported = result.unwrap_err().grace_remaining().unwrap() + now();
        assert!(reported.abs_diff(grace_end(server, TTL).await) < millis(5));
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
        let kinds = [&LIMITED[..], &UNLIMITED].concat();
        let ((), count) = tokio::join!(fixture.assert_served_after_the_grace(&kinds), count);
        // The supervisor reads the era once per second, and the roster until the client is idle.
        assert!((7..=7 + 4).contains(&count), "{count}");
    });
}
