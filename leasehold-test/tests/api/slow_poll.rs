//! The slow poll, which finds a lock that became free without a notification.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex as StdMutex};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::testing::{self, stats};
use leasehold::{Client, Memory, OptionalExtension, RedLock, Wire};
use leasehold_test::{Backend, Kind, LONG, TTL, TaskSet, long_timeouts, step, waiters_parked};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
/// The longest interval, and the rounding of its timer.
const BOUND: Duration = Duration::from_millis(2_005);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Waiter {
    Mutex,
    Plain,
    Fair,
    Read,
    Write,
    Permit,
    Semaphore,
    Latch,
    Multi,
    Quorum,
    Candidate,
    Observer,
}

impl Waiter {
    const ALL: [Self; 12] = [
        Self::Mutex,
        Self::Plain,
        Self::Fair,
        Self::Read,
        Self::Write,
        Self::Permit,
        Self::Semaphore,
        Self::Latch,
        Self::Multi,
        Self::Quorum,
        Self::Candidate,
        Self::Observer,
    ];

    /// Makes the lock busy for longer than any test waits. Returns what must stay alive for that.
    async fn block(self, client: &Client) -> leasehold::Result<Box<dyn Send>> {
        let mutex = client.mutex("x").fixed_lease(LONG);
        let lock = client.rw_lock("x").fixed_lease(LONG);
        let permits = client.permit_semaphore("x").fixed_lease(LONG);
        Ok(match self {
            Self::Mutex | Self::Multi | Self::Quorum => Box::new(mutex.lock().await?),
            Self::Plain => Box::new(mutex.wire(Wire::Plain).lock().await?),
            Self::Fair => Box::new(client.fair_mutex("x").fixed_lease(LONG).lock().await?),
            Self::Read | Self::Write => Box::new(lock.write().await?),
            Self::Permit => {
                permits.try_set_permits(1).await?;
                Box::new(permits.acquire().await?)
            }
            Self::Semaphore => Box::new(client.counting_semaphore("x").try_set_permits(0).await?),
            Self::Latch => Box::new(client.latch("x").try_set(1).await?),
            Self::Candidate | Self::Observer => {
                Box::new(client.election("x").ttl(LONG).campaign("first").await?)
            }
        })
    }

    async fn free_without_notification(self, backend: &Backend) {
        match self {
            Self::Permit | Self::Semaphore => backend.set_string("x", "1").await,
            _ => backend.remove("x").await,
        }
    }

    /// Waits for the lock, and releases it.
    async fn wait(self, client: Client) -> leasehold::Result<()> {
        let (mutex, lock) = (client.mutex("x"), client.rw_lock("x"));
        match self {
            Self::Mutex => mutex.lock().await?.release().await,
            Self::Plain => mutex.wire(Wire::Plain).lock().await?.release().await,
            Self::Fair => {
                let fair = client.fair_mutex("x").keep_place(LONG);
                fair.lock().await?.release().await
            }
            // A release would notify the other readers.
            Self::Read => lock.read().await.map(|guard| drop(guard.forget())),
            // A writer with preference also refreshes its intent.
            Self::Write => lock.prefer_readers().write().await?.release().await,
            Self::Permit => {
                let permits = client.permit_semaphore("x");
                permits.acquire().await?.release().await
            }
            Self::Semaphore => {
                client.counting_semaphore("x").acquire().await?;
                client.counting_semaphore("x").release().await
            }
            Self::Latch => client.latch("x").wait().await,
            Self::Multi => client.multi_lock(["w", "x"]).lock().await?.release().await,
            Self::Quorum => {
                let lock = RedLock::new([&client], "x").answer_timeout(LONG);
                // A new server's grants count only after the longest lease.
                let lock = lock.ttl(TTL).longest_lease(TTL);
                lock.lock().await?.release().await
            }
            Self::Candidate => client.election("x").campaign("next").await?.resign().await,
            Self::Observer => {
                let mut observer = client.election("x").observe();
                assert!(observer.next().await?.is_some());
                assert_eq!(observer.next().await?, None);
                Ok(())
            }
        }
    }

    fn spawn(self, client: &Client, count: usize) -> TaskSet<()> {
        let wait = |client| async move { self.wait(client).await.unwrap() };
        vec![client.clone(); count].into_iter().map(wait).collect()
    }
}

async fn polling_client(backend: &Backend) -> Client {
    let client = backend.build(long_timeouts()).await;
    testing::set_slow_poll(&client, true);
    client
}

/// Counts the requests that `client` sends to the memory store.
fn count_requests(client: &Client, requests: &Arc<AtomicU32>) {
    let (again, requests) = (client.clone(), Arc::clone(requests));
    let count = move || {
        requests.fetch_add(1, Ordering::Relaxed);
        count_requests(&again, &requests);
    };
    testing::meanwhile(client, count).unwrap();
}

/// Otherwise the poll would make every test of a notification pass.
#[tokio::test(start_paused = true)]
async fn the_poll_is_off_in_the_test_suites() {
    let backend = Backend::start(Kind::Memory).await;
    let (holder, client) = backend.clients().await;
    let _held = Waiter::Mutex.block(&holder).await.unwrap();
    let waiters = Waiter::Mutex.spawn(&client, 1);
    sleep(SECOND).await;
    backend.remove("x").await;
    assert!(timeout(LONG / 2, waiters.join_all()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn every_waiter_finds_a_free_lock_within_two_seconds() {
    for waiter in Waiter::ALL {
        for waited in [10, 1_900, 100_000].map(Duration::from_millis) {
            let backend = Backend::start(Kind::Memory).await;
            let _held = waiter.block(&backend.client().await).await.unwrap();
            let waiters = waiter.spawn(&polling_client(&backend).await, 5);
            sleep(waited).await;
            waiter.free_without_notification(&backend).await;
            // The waiters of a RedLock pause between their turns.
            let pauses = SECOND / 10 * u32::from(waiter == Waiter::Quorum);
            let result = timeout(BOUND + pauses, waiters.join_all()).await;
            assert!(result.is_ok(), "{waiter:?} after {waited:?}");
        }
    }
}

#[tokio::test]
async fn every_waiter_finds_a_key_that_was_changed_without_a_notification_on_redis() {
    let check = async |waiter: Waiter| {
        let backend = Backend::start(Kind::Redis).await;
        let _held = waiter
            .block(&backend.build(long_timeouts()).await)
            .await
            .unwrap();
        let client = polling_client(&backend).await;
        let waiters = waiter.spawn(&client, 1);
        waiters_parked(&client).await;
        // Otherwise the heartbeat of a fair lock would publish a notification.
        let deny_publish = ["ACL", "SETUSER", "default", "-publish"];
        backend.write(&deny_publish).await;
        waiter.free_without_notification(&backend).await;
        step(&format!("{waiter:?}"), waiters.join_all()).await;
        // A RedLock's read after its subscription may come later than the change.
        let is_polled = stats(&client).woken_to_look > 0;
        assert!(is_polled || waiter == Waiter::Quorum, "{waiter:?}");
    };
    join_all(Waiter::ALL.map(check)).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_sends_one_poll_for_all_waiters_of_a_lock() {
    // A plain lock has its own faster poll.
    let is_slow = |waiter: &Waiter| *waiter != Waiter::Plain;
    for waiter in Waiter::ALL.into_iter().filter(is_slow) {
        let backend = Backend::start(Kind::Memory).await;
        let _held = waiter.block(&backend.client().await).await.unwrap();
        let (client, requests) = (polling_client(&backend).await, Arc::default());
        let _waiters = waiter.spawn(&client, 20);
        sleep(SECOND).await;
        count_requests(&client, &requests);
        sleep(60 * SECOND).await;
        let requests = requests.load(Ordering::Relaxed);
        // A constant interval of 2 s would give 30.
        assert!((31..=41).contains(&requests), "{waiter:?}: {requests}");
    }
}

#[tokio::test(start_paused = true)]
async fn readers_without_a_subscription_share_one_poll_per_second() {
    let backend = Backend::start(Kind::Memory).await;
    let _held = Waiter::Read.block(&backend.client().await).await.unwrap();
    let (client, requests) = (polling_client(&backend).await, Arc::default());
    testing::hold_back_subscriptions(&client, true).unwrap();
    let readers = Waiter::Read.spawn(&client, 20);
    sleep(SECOND / 2).await;
    count_requests(&client, &requests);
    sleep(10 * SECOND).await;
    assert_eq!(requests.load(Ordering::Relaxed), 10);
    backend.remove("x").await;
    timeout(SECOND, readers.join_all()).await.unwrap();
}

/// Each head of the local queue continues the wait of the previous one without a request.
#[tokio::test(start_paused = true)]
async fn overlapping_short_waits_do_not_postpone_the_poll() {
    let backend = Backend::start(Kind::Memory).await;
    let _held = Waiter::Mutex.block(&backend.client().await).await.unwrap();
    let (client, mut calls) = (polling_client(&backend).await, TaskSet::default());
    for index in 0..10 {
        let mutex = client.mutex("x");
        calls.spawn(async move {
            sleep(index * SECOND / 4).await;
            mutex
                .try_lock_for(SECOND)
                .await
                .optional()
                .unwrap()
                .is_some()
        });
    }
    sleep(SECOND / 10).await;
    backend.remove("x").await;
    let acquired = calls.join_all().await;
    // Only the calls that end within the longest interval can time out.
    assert!(acquired.iter().filter(|&&is_some| is_some).count() >= 5);
}

#[tokio::test(start_paused = true)]
async fn a_reader_whose_future_is_not_polled_does_not_stop_the_poll() {
    let backend = Backend::start(Kind::Memory).await;
    let _held = Waiter::Read.block(&backend.client().await).await.unwrap();
    let client = polling_client(&backend).await;
    let mut stalled = Box::pin(Waiter::Read.wait(client.clone()));
    assert!(timeout(5 * SECOND, &mut stalled).await.is_err());
    let reader = Waiter::Read.spawn(&client, 1);
    sleep(SECOND).await;
    backend.remove("x").await;
    timeout(BOUND, reader.join_all()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn polls_keep_the_order_of_a_fair_queue() {
    let backend = Backend::start(Kind::Memory).await;
    let _held = Waiter::Fair.block(&backend.client().await).await.unwrap();
    let clients = [
        polling_client(&backend).await,
        polling_client(&backend).await,
    ];
    let mut waiters = TaskSet::default();
    for index in 0..6 {
        let lock = clients[index % 2].fair_mutex("x");
        waiters.spawn(async move {
            let _ = lock.lock().await.unwrap().forget();
            index
        });
        sleep(SECOND).await;
    }
    for index in 0..6 {
        backend.remove("x").await;
        let next = timeout(BOUND, waiters.join_next()).await.unwrap();
        assert_eq!(next.unwrap().unwrap(), index);
    }
}

/// Returns the clients in the order in which they held a mutex, each time for several polls.
async fn holders(slow_poll: bool) -> Vec<usize> {
    let (memory, order) = (Memory::new(), Arc::new(StdMutex::new(vec![])));
    let mut tasks = TaskSet::default();
    for index in 0..4 {
        let client = Client::builder().memory(&memory);
        testing::set_slow_poll(&client, slow_poll);
        for _ in 0..2 {
            let (mutex, order) = (client.mutex("x").ttl(LONG), Arc::clone(&order));
            tasks.spawn(async move {
                loop {
                    let guard = mutex.lock().await.unwrap();
                    order.lock().unwrap().push(index);
                    sleep(7 * SECOND + SECOND / 3).await;
                    guard.release().await.unwrap();
                }
            });
        }
    }
    sleep(300 * SECOND).await;
    order.lock().unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn polls_do_not_count_as_turns_of_other_clients() {
    for slow_poll in [false, true] {
        let order = holders(slow_poll).await;
        for client in 0..4 {
            let holds = order.iter().filter(|&&holder| holder == client).count();
            assert!(holds >= order.len() / 4 - 2, "{slow_poll}: {order:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_faults_no_hand_over_waits_for_the_poll() {
    for waiter in Waiter::ALL {
        let backend = Backend::start(Kind::Memory).await;
        let (holder, client) = (backend.client().await, polling_client(&backend).await);
        let held = waiter.block(&holder).await.unwrap();
        let waiters = waiter.spawn(&client, 1);
        sleep(10 * SECOND).await;
        let (released, messages) = (Instant::now(), stats(&client).woken_by_message);
        match waiter {
            Waiter::Semaphore => holder.counting_semaphore("x").release().await.unwrap(),
            Waiter::Latch => holder.latch("x").count_down().await.unwrap(),
            _ => drop(held),
        }
        waiters.join_all().await;
        assert!(released.elapsed() < SECOND / 10, "{waiter:?}");
        assert!(stats(&client).woken_by_message > messages, "{waiter:?}");
    }
}
