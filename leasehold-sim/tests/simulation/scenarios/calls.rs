//! Acquire calls of every kind, for the scenarios in which their callers are not polled.

use std::any::Any;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use leasehold_sim::sim::time::{sleep, timeout};
use leasehold_sim::{Client, Error, MultiLock, OptionalExtension, RedLock, Wire};

use super::support::{App, millis, secs};
use crate::world::link::Effect;
use crate::world::server::{DURABLE, Server};
use crate::world::wire::Impairment;

pub(super) const TTL: Duration = secs(30);
pub(super) const ROUND_TRIP: Duration = millis(10);

/// Releases the lock when it is dropped.
pub(super) type Guard = Box<dyn Any + Send>;
pub(super) type Call = BoxFuture<'static, Result<Option<Guard>, Error>>;

/// The kinds of call that share a local queue.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Mutex,
    Plain,
    Reentrant,
    Write,
    PreferredWrite,
    Permit,
    Multi,
    Candidate,
    RedLock,
    FencedRedLock,
}

impl Kind {
    pub(super) const ALL: [Self; 10] = [
        Self::Mutex,
        Self::Plain,
        Self::Reentrant,
        Self::Write,
        Self::PreferredWrite,
        Self::Permit,
        Self::Multi,
        Self::Candidate,
        Self::RedLock,
        Self::FencedRedLock,
    ];
}

/// What ends a call that gets no lock.
#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    Wait(Duration),
    Outage(Duration),
}

/// One client of each server.
pub(super) struct Process {
    pub(super) servers: Vec<Server>,
    pub(super) apps: Vec<App>,
    _links: Vec<Impairment>,
}

impl Process {
    /// Connects two processes to the same three servers.
    pub(super) async fn pair() -> (Self, Self) {
        let servers = join_all((0..3).map(|_| Server::start(DURABLE))).await;
        // A new server's votes count only after the longest lease.
        sleep(TTL * 3).await;
        (Self::connect(&servers).await, Self::connect(&servers).await)
    }

    async fn connect(servers: &[Server]) -> Self {
        let mut apps = vec![];
        for server in servers {
            apps.push(App::connect(Client::builder(), &server.url()).await);
        }
        // The servers then issue different tokens, so a fenced RedLock needs a second round trip.
        let delay =
            |(app, extra): (&App, u64)| app.impair(Effect::Delay(ROUND_TRIP + millis(extra)));
        let _links = apps.iter().zip(0..).map(delay).collect();
        Self {
            servers: servers.to_vec(),
            apps,
            _links,
        }
    }

    pub(super) fn client(&self) -> &Client {
        &self.apps[0].client
    }

    pub(super) fn call(&self, kind: Kind, name: &str, wait: Duration) -> Call {
        self.call_with(kind, name, Limit::Wait(wait))
    }

    pub(super) fn call_with(&self, kind: Kind, name: &str, limit: Limit) -> Call {
        macro_rules! call {
            ($lock:expr) => {
                call!($lock, lock, try_lock_for)
            };
            ($lock:expr, $wait:ident, $try_for:ident $(, $argument:expr)?) => {{
                let lock = $lock;
                Box::pin(async move {
                    let guard = match limit {
                        Limit::Wait(wait) => lock.$try_for($($argument,)? wait).await.optional()?,
                        Limit::Outage(time) => Some(lock.outage(time).$wait($($argument)?).await?),
                    };
                    Ok(guard.map(|guard| Box::new(guard) as Guard))
                })
            }};
        }
        let client = self.client();
        let red_lock = || RedLock::new(self.apps.iter().map(|app| &app.client), name);
        match kind {
            Kind::Mutex => call!(client.mutex(name)),
            Kind::Plain => call!(client.mutex(name).wire(Wire::Plain)),
            Kind::Reentrant => call!(client.mutex(name).owner(&client.owner())),
            Kind::Write => call!(client.rw_lock(name), write, try_write_for),
            Kind::PreferredWrite => {
                call!(client.rw_lock(name).prefer_writers(), write, try_write_for)
            }
            Kind::Permit => {
                let semaphore = client.permit_semaphore(name).size(1);
                call!(semaphore, acquire, try_acquire_for)
            }
            Kind::Multi => {
                // Fenced locks need a request each.
                let members = [name.to_owned(), format!("{name}:2")];
                let members = members.map(|name| client.mutex(&name).fenced());
                call!(MultiLock::of(members))
            }
            Kind::Candidate => call!(client.election(name), campaign, try_campaign_for, "me"),
            Kind::RedLock => call!(red_lock()),
            Kind::FencedRedLock => call!(red_lock().fenced()),
        }
    }

    /// Acquires the lock, and fails if that takes longer than `limit`.
    pub(super) async fn acquire(&self, kind: Kind, name: &str, limit: Duration) -> Guard {
        let guard = self.call(kind, name, limit).await.unwrap();
        guard.unwrap_or_else(|| panic!("{name} is still busy after {limit:?}"))
    }

    /// Starts a call that waits for an hour, and stops polling it after `time`.
    pub(super) async fn stall(&self, kind: Kind, name: &str, time: Duration) -> Call {
        let mut call = self.call(kind, name, secs(3600));
        assert!(timeout(time, &mut call).await.is_none(), "{name}");
        call
    }
}

pub(super) async fn poll_once(call: &mut (impl Future + Unpin)) {
    let is_pending = poll_fn(|context| Poll::Ready(call.poll_unpin(context).is_pending()));
    assert!(is_pending.await);
}

/// Polls `call` once after `offset`, and then once per `gap`.
pub(super) async fn poll_slowly<F: Future + Unpin>(
    mut call: F,
    offset: Duration,
    gap: Duration,
) -> F::Output {
    sleep(offset).await;
    loop {
        match (&mut call).now_or_never() {
            Some(result) => return result,
            None => sleep(gap).await,
        }
    }
}
