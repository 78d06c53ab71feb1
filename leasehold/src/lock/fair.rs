//! The fair mutex, and the marker types that select a mutex's fairness.

pub use super::fairness::{Fair, Order, Unfair};
use super::mutex::Mutex;

/// A [`Mutex`] that serves waiters in FIFO order across processes and hosts.
///
/// # When not to use it
///
/// If order does not matter, prefer a [`Mutex`]: it puts less load on the store, and a stalled
/// waiter cannot delay others. The exception is a
/// [lock that many processes keep busy](crate::manual::choosing#a-lock-that-many-processes-keep-busy).
///
/// Do not use a fair and an unfair mutex with the same name. The unfair mutex bypasses the queue,
/// and its release does not notify queued waiters, so they notice it only at their next heartbeat.
///
/// # Fairness
///
/// The store queues waiters in arrival order, and a release wakes only the first. [`try_lock`]
/// never joins the queue, and succeeds only if the lock is free and the queue is empty. A waiter
/// that times out or is canceled leaves the queue. A waiter that crashes, stalls or cannot reach
/// the store is removed after the [waiter TTL](Mutex::keep_place), and rejoins at the back if it
/// recovers.
///
/// Redisson clients share the same queue. A crashed Redisson waiter keeps its position until
/// Redisson's own timeout expires: five minutes, unless it specified a wait time. A crashed
/// Leasehold waiter delays Redisson clients longer than it delays Leasehold clients; see
/// [`keep_place`](Mutex::keep_place).
///
/// # Reentrancy
///
/// As with a [`Mutex`], re-enter through a guard or an [`owner`](Mutex::owner). A reentrant
/// acquisition bypasses the queue.
///
/// # Cancel safety
///
/// Dropping a waiting future removes it from the queue in the background. When [`try_lock_for`]
/// times out, it leaves the queue before returning, which can add up to 250 ms if the store is
/// slow.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let mutex = client.fair_mutex("lock:orders:42");
/// let guard = mutex.lock().await?;
/// let (next, ()) = tokio::join!(mutex.lock(), async {
///     // `try_lock` does not bypass the holder or the queue.
///     assert!(matches!(mutex.try_lock().await, Err(leasehold::Error::Busy)));
///     guard.release().await.unwrap();
/// });
/// next?.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// [`try_lock`]: Mutex::try_lock
/// [`try_lock_for`]: Mutex::try_lock_for
#[doc(alias = "RedissonFairLock")]
#[doc(alias = "FairLock")]
#[doc(alias = "fifo")]
pub type FairMutex = Mutex<Fair>;
