//! Requests that reach the server late, and replies that the caller reads late.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use leasehold::{Client, Error, OptionalExtension, RedLock, Result, Wire};
use leasehold_test::proxy::{Action, Fault, Point, Trigger};
use leasehold_test::{DURABLE, LONG, Proxy, Server, eventually, long_timeouts, step};

#[derive(Clone, Copy, Debug)]
enum Lock {
    Mutex,
    Plain,
    Fair,
    Read,
    Write,
    Permit,
    Multi,
    Red,
    Semaphore,
}

/// Owns a guard of any type. Calling it calls `forget` on the guard.
type Forget = Box<dyn FnOnce()>;

impl Lock {
    /// Acquires the lock `x`, unless it is busy.
    async fn try_acquire(self, client: &Client) -> Result<Option<Forget>> {
        macro_rules! erase {
            ($acquire:expr) => {
                $acquire
                    .await
                    .optional()?
                    .map(|guard| -> Forget { Box::new(move || _ = guard.forget()) })
            };
        }
        Ok(match self {
            Self::Mutex => erase!(client.mutex("x").try_lock()),
            Self::Plain => erase!(client.mutex("x").wire(Wire::Plain).try_lock()),
            Self::Fair => erase!(client.fair_mutex("x").try_lock()),
            Self::Read => erase!(client.rw_lock("x").try_read()),
            Self::Write => erase!(client.rw_lock("x").try_write()),
            Self::Permit => erase!(client.permit_semaphore("x").try_acquire()),
            Self::Multi => erase!(client.multi_lock(["x", "y"]).try_lock()),
            Self::Red => erase!(RedLock::new([client], "x").answer_timeout(LONG).try_lock()),
            Self::Semaphore => {
                let acquired = client
                    .counting_semaphore("x")
                    .try_acquire()
                    .await
                    .optional()?;
                acquired.map(|()| -> Forget { Box::new(|| ()) })
            }
        })
    }

    /// The kind of hold that conflicts with this one.
    fn rival(self) -> Self {
        match self {
            Self::Read => Self::Write,
            other => other,
        }
    }
}

struct Fixture {
    lock: Lock,
    server: Server,
    proxy: Proxy,
    /// Connected through the proxy.
    client: Client,
    /// Connected directly.
    other: Client,
}

impl Fixture {
    async fn start(lock: Lock, response_timeout: Duration) -> Self {
        let server = match lock {
            // RedLock ignores the vote of a new server without persistence.
            Lock::Red => Server::start_with(&DURABLE).await,
            _ => Server::start().await,
        };
        let proxy = Proxy::start(server.port()).await;
        let builder = long_timeouts().response_timeout(response_timeout);
        // A renewal connection would be taken for an old one.
        let client = builder
            .renewal_thread(false)
            .label("subject")
            .connect(&proxy.url())
            .await
            .unwrap();
        let other = long_timeouts().connect(&server.url()).await.unwrap();
        let fixture = Self {
            lock,
            server,
            proxy,
            client,
            other,
        };
        fixture.erase_holds().await;
        fixture
    }

    async fn erase_holds(&self) {
        // After a flush, the client would restore its holds.
        for key in self.server.keys().await {
            self.server.query::<()>(&["DEL", &key]).await;
        }
        if matches!(self.lock, Lock::Permit | Lock::Semaphore) {
            self.server.query::<()>(&["SET", "x", "1"]).await;
        }
    }

    /// Stalls the connection at the next request for `x`, until the fault is resumed.
    fn stall(&self, point: Point) -> Fault {
        let trigger = Trigger::matching(|words| words.iter().any(|word| word == "x"));
        self.proxy.inject(trigger, point, Action::Stall)
    }

    /// Acquires by a retry on a new connection, while the proxy holds back the first request.
    async fn acquire_by_retry(&self) -> (Forget, Fault) {
        let delayed = self.stall(Point::BeforeExecution);
        let guard = step("the retry", self.lock.try_acquire(&self.client)).await;
        assert!(delayed.has_fired());
        (guard.unwrap().expect("the lock is free"), delayed)
    }

    /// Frees the lock, lets the delayed request through, and checks that it has no effect.
    async fn assert_not_reacquired(&self, delayed: Fault) {
        self.erase_holds().await;
        delayed.resume();
        eventually("the old connections have ended", async || {
            let clients: String = self.server.query(&["CLIENT", "LIST"]).await;
            clients.matches("leasehold:subject").count() <= 1
        })
        .await;
        let next = self.lock.rival().try_acquire(&self.other).await.unwrap();
        assert!(
            next.is_some(),
            "the delayed request acquired the lock again"
        );
    }

    /// Polls `call` until the server has executed its first request. The client then receives the
    /// reply, but `call` does not read it.
    async fn leave_reply_unread(&self, mut call: Pin<&mut impl Future>) {
        let reply = self.stall(Point::AfterExecution);
        tokio::select! {
            _ = &mut call => panic!("the call returned without a reply"),
            () = reply.fired() => reply.resume(),
        }
        // Replies arrive in order, so the client has the earlier one after this round trip.
        self.client.mutex("probe").is_locked().await.unwrap();
    }

    async fn reconnect(&self) {
        self.proxy.disconnect_all();
        self.client.mutex("probe").is_locked().await.unwrap();
    }

    /// Completes `call` after the server lost its data and another client acquired the lock.
    async fn finish_after_reset<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        self.leave_reply_unread(call.as_mut()).await;
        self.erase_holds().await;
        let rival = self.lock.rival().try_acquire(&self.other).await.unwrap();
        assert!(rival.is_some());
        self.reconnect().await;
        step("the call", call).await
    }
}

/// The client replaces a stalled connection after two such timeouts.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(400);

macro_rules! for_each_lock {
    ($($module:ident: $lock:ident),*) => {$(
        mod $module {
            use super::*;

            #[tokio::test]
            async fn a_delayed_acquire_has_no_effect_after_forget() {
                let fixture = Fixture::start(Lock::$lock, RESPONSE_TIMEOUT).await;
                let (forget, delayed) = fixture.acquire_by_retry().await;
                forget();
                fixture.assert_not_reacquired(delayed).await;
            }

            #[tokio::test]
            async fn a_grant_read_after_a_reset_is_not_trusted() {
                let fixture = Fixture::start(Lock::$lock, LONG).await;
                let acquire = Lock::$lock.try_acquire(&fixture.client);
                let guard = fixture.finish_after_reset(acquire).await.unwrap();
                assert!(guard.is_none(), "two clients hold the lock");
            }
        }
    )*};
}

for_each_lock! {
    mutex: Mutex, plain: Plain, fair: Fair, read: Read, write: Write,
    permit: Permit, multi: Multi, red: Red, semaphore: Semaphore
}

#[tokio::test]
async fn a_delayed_acquire_has_no_effect_after_close_with_a_live_guard() {
    let fixture = Fixture::start(Lock::Mutex, RESPONSE_TIMEOUT).await;
    let (_guard, delayed) = fixture.acquire_by_retry().await;
    assert_eq!(fixture.client.clone().close().await.outstanding, 1);
    fixture.assert_not_reacquired(delayed).await;
}

#[tokio::test]
async fn an_unanswered_client_kill_is_retried_before_the_acquire_returns() {
    let fixture = Fixture::start(Lock::Mutex, RESPONSE_TIMEOUT).await;
    let trigger = Trigger::matching(|words| words.iter().any(|word| word == "KILL"));
    let kill = fixture
        .proxy
        .inject(trigger, Point::BeforeExecution, Action::Stall);
    let (_guard, delayed) = fixture.acquire_by_retry().await;
    assert!(kill.has_fired());
    fixture.assert_not_reacquired(delayed).await;
}

#[tokio::test]
async fn a_grant_that_survives_a_reconnect_is_returned() {
    let fixture = Fixture::start(Lock::Mutex, LONG).await;
    let mutex = fixture.client.mutex("x");
    let mut acquire = pin!(mutex.try_lock());
    fixture.leave_reply_unread(acquire.as_mut()).await;
    fixture.reconnect().await;
    let guard = acquire.await.expect("the server kept the hold");
    assert_eq!(mutex.hold_count(guard.hold_id()).await.unwrap(), 1);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn an_acquire_cancelled_after_a_stale_grant_is_rolled_back() {
    let fixture = Fixture::start(Lock::Mutex, LONG).await;
    let mutex = fixture.client.mutex("x").ttl(LONG);
    let mut acquire = Box::pin(mutex.try_lock());
    fixture.leave_reply_unread(acquire.as_mut()).await;
    fixture.reconnect().await;
    let polled = poll_fn(|context| Poll::Ready(acquire.as_mut().poll(context))).await;
    assert!(polled.is_pending(), "{polled:?}");
    drop(acquire);
    eventually("the lock is free", async || {
        !mutex.is_locked().await.unwrap()
    })
    .await;
}

#[tokio::test]
async fn an_adoption_read_after_a_reset_is_lost() {
    for fixed in [false, true] {
        let fixture = Fixture::start(Lock::Plain, LONG).await;
        let mut mutex = fixture.client.mutex("x").wire(Wire::Plain);
        if fixed {
            mutex = mutex.fixed_lease(LONG);
        }
        let hold = mutex.lock().await.unwrap().forget();
        let adopted = fixture.finish_after_reset(mutex.adopt(hold)).await;
        assert!(matches!(adopted, Err(Error::Lost(_))), "{adopted:?}");
    }
}

#[tokio::test]
async fn a_reentry_read_after_a_reset_is_busy() {
    let fixture = Fixture::start(Lock::Mutex, LONG).await;
    let mutex = fixture.client.mutex("x").owner(&fixture.client.owner());
    let _outer = mutex.lock().await.unwrap();
    let inner = fixture.finish_after_reset(mutex.try_lock()).await;
    assert!(matches!(inner, Err(Error::Busy)), "{inner:?}");
}

/// After a failover, the new master may have the hold but not its extension.
#[tokio::test]
async fn an_extension_read_after_a_reset_is_sent_again() {
    let fixture = Fixture::start(Lock::Mutex, LONG).await;
    let mutex = fixture.client.mutex("x").fixed_lease(LONG);
    let guard = mutex.lock().await.unwrap();
    let mut extend = pin!(guard.extend(LONG * 10));
    fixture.leave_reply_unread(extend.as_mut()).await;
    let seconds = LONG.as_secs().to_string();
    fixture.server.query::<()>(&["EXPIRE", "x", &seconds]).await;
    fixture.reconnect().await;
    extend.await.unwrap();
    let stored = mutex.remaining().await.unwrap().unwrap();
    assert!(stored >= guard.lease().remaining(), "{stored:?} {guard:?}");
}

#[tokio::test]
async fn a_downgrade_read_after_a_reset_is_lost() {
    let fixture = Fixture::start(Lock::Write, LONG).await;
    let writer = fixture.client.rw_lock("x").write().await.unwrap();
    let reader = fixture.finish_after_reset(writer.downgrade()).await;
    assert!(matches!(reader, Err(Error::Lost(_))), "{reader:?}");
}
