//! Leader election.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::leader_guard::LeaderGuard;
use super::leader_observer::LeaderObserver;
use super::leadership::Leadership;
use super::options::{LockOptions, WAIT_ENDED};
use super::repeated_work::{WorkResult, catch, outcome_of};
use super::setters::setters;
use super::status::Status;
use crate::engine::succession::EndedTerms;
use crate::engine::{AcquireRequest, Engine, Kind, Stop, WaitLimit, WorkLoop, admin, election};
use crate::error::{Error, Result};
use crate::model::LockKind;
use crate::model::leader::{Leader, check_value};
use crate::op::election::{Keys, Read};

/// An election in which at most one candidate at a time is the leader.
///
/// Create a handle with [`Client::election`](crate::Client::election). The leader publishes a
/// *value*, such as its address, which any client can [read](Self::leader) or
/// [observe](Self::observe). Its *term* is a [fencing token](crate::manual::fencing).
///
/// The leader is the holder of the [fenced](crate::Mutex::fenced) [`Mutex`](crate::Mutex) with the
/// same name, so it has the same [guarantees](crate::manual::guarantees). See
/// [leader election](crate::manual::leader_election) in the manual.
///
/// # After a term
///
/// A former leader lets the other candidates go first, so that a leader that hangs or fails is
/// replaced. It campaigns again once another candidate leads, or after 500 ms.
///
/// `try_campaign` never pauses, and `try_campaign_for` only within its timeout. A leader that
/// resigns while nobody is waiting skips the pause, except in `run_until`.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let election = client.election("lock:scheduler");
///
/// let guard = election.campaign("10.0.0.7:8080").await?;
/// let leader = election.leader().await?.expect("there is a leader");
/// assert_eq!(leader.value, "10.0.0.7:8080");
/// assert_eq!(leader.term, guard.term());
///
/// guard.resign().await?;
/// assert_eq!(election.leader().await?, None);
/// # Ok(())
/// # }
/// ```
#[doc(
    alias = "LeaderElection",
    alias = "LeaderLatch",
    alias = "LeaderSelector"
)]
#[derive(Clone)]
pub struct Election {
    options: LockOptions,
    ended_terms: Arc<EndedTerms>,
}

impl Election {
    pub(crate) fn new(engine: Arc<Engine>, ended_terms: Arc<EndedTerms>, name: &str) -> Self {
        let mut options = LockOptions::new(engine, name);
        options.fenced = true;
        options.warn_of_alias("leader record");
        Self {
            options,
            ended_terms,
        }
    }

    /// Runs `work` in every term that this candidate wins, until `shutdown` completes.
    ///
    /// A candidate that is waiting returns at once. A leader keeps renewing its lease until `work`
    /// has returned, and then resigns. So `work` must end by itself, or watch
    /// [its lease](crate::Lease::is_shutdown_requested) for the shutdown.
    ///
    /// If `work` returns or panics before the shutdown, this logs any failure, resigns, and
    /// campaigns again after 500 ms. If the leadership is lost, it first cancels `work`.
    ///
    /// `work` cannot change what it has captured. Keep mutable state, such as the receiver of a
    /// channel, behind a mutex.
    ///
    /// `work` must be `Clone` so that the future can be spawned. Borrow a value that is not
    /// `Clone`, or put it into an `Arc`.
    ///
    /// If the store is down, this method and [`Client::close`](crate::Client::close) together
    /// delay a shutdown by one call timeout.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`run`](Self::run).
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// let client = leasehold::Client::memory();
    /// # let shutdown = tokio::task::yield_now();
    /// let lead = async |leadership: leasehold::Leadership| {
    ///     while !leadership.lease().is_shutdown_requested() {
    ///         // Do one step of the leader's work.
    ///         # tokio::task::yield_now().await;
    ///     }
    /// };
    /// let election = client.election("lock:scheduler");
    /// election.run_until("node-1", shutdown, lead).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "with_graceful_shutdown")]
    pub async fn run_until<R: WorkResult>(
        &self,
        value: &str,
        shutdown: impl Future,
        work: impl AsyncFn(Leadership) -> R + Clone,
    ) -> Result<()> {
        let work_loop = self.start_loop(Stop::default());
        let (stop, mut shutdown) = (&work_loop.stop, pin!(shutdown.fuse()));
        loop {
            let campaign = pin!(self.campaign_before_stop(value, &work_loop));
            let Some(guard) = stop.follow(shutdown.as_mut(), campaign).await? else {
                return Ok(());
            };
            let mut term = Box::pin(lead(&work_loop, guard, work.clone()));
            stop.follow(shutdown.as_mut(), term.as_mut()).await;
        }
    }

    /// Runs `work` whenever this candidate is the leader, until `work` completes.
    ///
    /// If the leadership is lost, this cancels `work` by dropping its future, campaigns again with
    /// `value`, and calls `work` anew in the next term that it wins. While the store is
    /// unavailable, it keeps campaigning. When `work` completes, this resigns and returns its
    /// output, unless the leadership turns out to have been lost: then it campaigns again too.
    ///
    /// Each term runs a new clone of `work`. Keep state that must outlast a term behind a shared
    /// reference or an `Arc`. For a leader that shuts down gracefully and outlasts errors and
    /// panics, use [`run_until`](Self::run_until).
    ///
    /// # Errors
    ///
    /// Returns the errors of [`campaign`](Self::campaign) that are not
    /// [retryable](Error::is_retryable), and logs them as `loop_failed`. Once the loop has worked,
    /// it [outlasts a rejection](crate::manual::jobs#when-a-loop-ends) of its password or
    /// permissions, or an unknown error reply, for 30 s. It outlasts a rejection of credentials that can
    /// change without a limit.
    ///
    /// An unconfirmed resignation is not an error: the client finishes it in the background.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and resigns, or withdraws the candidate.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// let client = leasehold::Client::memory();
    /// let election = client.election("lock:scheduler");
    /// let term = election.run("node-1", async |leadership| leadership.term()).await?;
    /// println!("led term {term}");
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "while_leader", alias = "takeLeadership")]
    pub async fn run<T>(
        &self,
        value: &str,
        work: impl AsyncFnOnce(Leadership) -> T + Clone,
    ) -> Result<T> {
        let work_loop = self.start_loop(Stop::default());
        loop {
            let guard = self.campaign_through_outages(value, &work_loop).await?;
            let (lease, work) = (guard.lease(), work.clone());
            if let Ok(output) = lease.while_held(work(guard.leadership.clone())).await
                && !matches!(guard.resign().await, Err(Error::Lost(_)))
            {
                return Ok(output);
            }
        }
    }

    /// Waits until this candidate is the leader, and publishes `value`.
    ///
    /// `value` is any text of up to 4096 bytes. Each call is a separate candidate, so a second call
    /// waits for the first guard to resign, even on the same handle.
    ///
    /// After a term of this client, the call lets another candidate go first, for up to 500 ms. It
    /// does not pause if that term ended with a resignation for which nobody was waiting.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if `value` is too long, and otherwise the same errors as
    /// [`Mutex::lock`](crate::Mutex::lock).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future withdraws the candidate. If it was just elected, it resigns.
    pub async fn campaign(&self, value: &str) -> Result<LeaderGuard> {
        let limit = self.options.unbounded_wait();
        self.campaign_within(value, limit).await?.ok_or(WAIT_ENDED)
    }

    /// Attempts to become the leader without waiting, or fails with [`Error::Busy`] if the lock is held.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`campaign`](Self::campaign), but retries for the
    /// [call timeout](crate::ClientBuilder::call_timeout) instead of the outage timeout. Returns
    /// [`Error::Lost`] if the lock was lost before `value` was published.
    ///
    /// # Cancel safety
    ///
    /// Same as [`campaign`](Self::campaign).
    pub async fn try_campaign(&self, value: &str) -> Result<LeaderGuard> {
        self.campaign_within(value, WaitLimit::NO_WAIT)
            .await?
            .ok_or(Error::Busy)
    }

    /// Waits up to `wait` to become the leader, or fails with [`Error::Busy`] if the lock is still held.
    ///
    /// Once elected, the call takes up to one more call timeout to publish `value`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`try_campaign`](Self::try_campaign). If the store does not
    /// reply, the result is an error other than `Busy`.
    ///
    /// # Cancel safety
    ///
    /// Same as [`campaign`](Self::campaign).
    pub async fn try_campaign_for(&self, value: &str, wait: Duration) -> Result<LeaderGuard> {
        self.campaign_within(value, WaitLimit::Timeout(wait))
            .await?
            .ok_or(Error::Busy)
    }

    /// Queries the store for the current leader, or returns `None` if there is none.
    ///
    /// A leader that has crashed is reported until its lease expires. A client that holds the lock
    /// as a [`Mutex`](crate::Mutex) has no value, and is not reported.
    ///
    /// The value is stored in a second key, which the leader rewrites every 10 s and after a
    /// reconnect, and which expires a minute after the last write. If that key is deleted, no
    /// leader is reported until the next write.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the name is invalid, [`Error::Protocol`] if the key is not a
    /// mutex, or another [`Error`] if the request fails.
    #[doc(alias = "getLeader")]
    pub async fn leader(&self) -> Result<Option<Leader>> {
        let current = self.options.execute(|name| Read(Keys::new(&name))).await?;
        Ok(current.map(|current| current.leader))
    }

    /// Returns an observer that reports the current leader, and then each change.
    ///
    /// The observer is not a candidate. It sends no request until it is first polled.
    #[doc(alias = "watch", alias = "subscribe")]
    pub fn observe(&self) -> LeaderObserver {
        LeaderObserver::new(self.options.clone())
    }

    /// Returns the name of the election, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    setters! {
        /// Sets the TTL of the leader's lease, which the client renews automatically.
        ///
        /// If the leader crashes, the election has no working leader for up to one TTL. The default
        /// and the limits are those of [`Mutex::ttl`](crate::Mutex::ttl).
        pub fn ttl(..);

        /// Stops renewal once a term has lasted for `longest`, so that it ends within one more TTL.
        ///
        /// This ends the term of a healthy leader too, which counts as a lost lock.
        /// [`run`](Self::run) then campaigns again, behind any waiting candidate. To replace only a
        /// leader that hangs, give each step of its work a
        /// [timeout](crate::manual::leader_election#a-leader-that-hangs). By default there is no limit.
        pub fn max_hold(..);

        /// Sets the outage timeout: how long [`campaign`](Self::campaign) retries while the store
        /// is unavailable.
        ///
        /// Defaults to 30 seconds, and must be greater than zero. [`run`](Self::run) and
        /// [`observe`](Self::observe) retry without a limit.
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Sets when the unused counter of terms expires. See
        /// [`Mutex::token_ttl`](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Returns the status of the election's lock, with the leader's host and process, or `None` if
    /// it is free.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::status`](crate::Mutex::status).
    ///
    /// # Cancel safety
    ///
    /// Same as [`Mutex::status`](crate::Mutex::status).
    pub async fn status(&self) -> Result<Option<Status>> {
        Status::read_expecting(&self.options, &[LockKind::Mutex]).await
    }

    /// Removes the leader, and returns `true` if there was one. The old leader keeps working until
    /// it detects the loss, so its work can overlap the next leader's.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::force_unlock`](crate::Mutex::force_unlock).
    ///
    /// # Cancel safety
    ///
    /// Same as [`Mutex::force_unlock`](crate::Mutex::force_unlock).
    pub async fn force_unlock(&self) -> Result<bool> {
        admin::force_unlock(&self.options.engine, Kind::Mutex, &self.options.key()?).await
    }

    pub(crate) fn start_loop(&self, stop: Stop) -> WorkLoop {
        WorkLoop::new(&self.options.engine, self.name(), stop)
    }

    /// Campaigns until this candidate is elected, or an error ends `work_loop`.
    pub(crate) fn campaign_through_outages<'a>(
        &'a self,
        value: &'a str,
        work_loop: &'a WorkLoop,
    ) -> BoxFuture<'a, Result<LeaderGuard>> {
        Box::pin(async move {
            let (engine, limit) = (&self.options.engine, self.options.unbounded_wait());
            let request = work_loop.watch(work_loop.report(self.request(value))?);
            let terms = &self.ended_terms;
            let campaign = election::campaign_through_outages(
                work_loop, engine, terms, &request, value, limit,
            );
            let won = work_loop.report(campaign.await)?;
            won.map(LeaderGuard::new).ok_or(WAIT_ENDED)
        })
    }

    /// Campaigns for a loop, and returns `None` once that must stop.
    pub(crate) fn campaign_before_stop<'a>(
        &'a self,
        value: &'a str,
        work_loop: &'a WorkLoop,
    ) -> BoxFuture<'a, Result<Option<LeaderGuard>>> {
        Box::pin(async move {
            let guard = tokio::select! {
                biased;
                () = work_loop.stop.requested() => return Ok(None),
                guard = self.campaign_through_outages(value, work_loop) => guard?,
            };
            guard.owned.hold().set_stop(&work_loop.stop);
            Ok(Some(guard))
        })
    }

    fn campaign_within<'a>(
        &'a self,
        value: &'a str,
        limit: WaitLimit,
    ) -> BoxFuture<'a, Result<Option<LeaderGuard>>> {
        Box::pin(async move {
            let request = self.request(value)?;
            let won = election::campaign(
                &self.options.engine,
                &self.ended_terms,
                &request,
                value,
                limit,
            )
            .await?;
            Ok(won.map(LeaderGuard::new))
        })
    }

    /// Checks `value` and every setting.
    fn request(&self, value: &str) -> Result<AcquireRequest> {
        check_value(value)?;
        self.options.long_lived_request()
    }
}

/// Runs `work` for one term.
async fn lead<R: WorkResult>(
    work_loop: &WorkLoop,
    guard: LeaderGuard,
    work: impl AsyncFnOnce(Leadership) -> R,
) {
    let (lease, leadership) = (guard.lease(), guard.leadership.clone());
    let scoped = {
        let call = pin!(async { outcome_of(&work(leadership).await) });
        lease.until_ended(call, catch).await
    };
    if let Ok(outcome) = scoped.into_result() {
        work_loop.on_outcome(&outcome);
    }
    Stop::catch_up().await;
    guard.step_down().await;
}

impl fmt::Debug for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("Election", f)
    }
}
