//! A mutex that guards a value.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;

use super::lease::Lease;
use super::options::{LockOptions, WAIT_ENDED};
use super::setters::setters;
use super::value_codec::Codec;
use super::value_computation::{Awaited, Computation, OldValue, any_value, fresh_value};
use super::value_guard::ValueGuard;
use crate::engine::value::{self, Flight, ValueCall, ValueHold, ValueTables, Written};
use crate::engine::{AcquireRequest, Engine, Kind, ValueSettings, WaitLimit};
use crate::error::{Error, Result};
use crate::model::HoldId;

/// A distributed mutex with a value that only its current holder can write.
///
/// Create a handle with [`Client::value_mutex`](crate::Client::value_mutex). It is the same lock as
/// the [`Mutex`](crate::Mutex) of that name. The store checks each write, so a holder that was
/// paused past its lease changes nothing. See [`manual::values`](crate::manual::values).
///
/// # Large values
///
/// - A value must cross the network within the call timeout. It delays the client's other requests
///   meanwhile, including renewals until their
///   [own connection](crate::manual::connecting#connections) is open. Choose TTLs well above that
///   time: a commit stops the renewals of its own lock.
/// - The response timeout starts only after a large write could have been sent at 128 kB/s, so the
///   client then detects a dead connection up to 8 s later. A slower link needs a longer
///   `response_timeout`.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let log = client.value_mutex("lock:log");
/// let guard = log.lock().await?;
/// let mut bytes = guard.value().cloned().unwrap_or_default();
/// bytes.extend(b"started");
/// guard.commit(bytes).await?;
/// assert_eq!(log.get().await?, Some("started".into()));
/// # Ok(())
/// # }
/// ```
#[doc(alias = "singleflight", alias = "OnceCell")]
pub struct ValueMutex<T = Vec<u8>> {
    options: LockOptions,
    tables: Arc<ValueTables>,
    codec: Codec<T>,
    shares_failures: bool,
}

impl ValueMutex {
    pub(crate) fn new(engine: Arc<Engine>, tables: Arc<ValueTables>, name: &str) -> Self {
        Self {
            options: LockOptions::new(engine, name),
            tables,
            codec: Codec::BYTES,
            shares_failures: false,
        }
    }

    /// Makes the value a `T` that is stored as JSON.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// # let client = leasehold::Client::memory();
    /// let guard = client.value_mutex("lock:invoices").json::<u64>().lock().await?;
    /// let next = guard.value().map_or(1, |last| last + 1);
    /// guard.commit(next).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "serde")]
    #[must_use]
    pub fn json<T: serde::Serialize + serde::de::DeserializeOwned>(self) -> ValueMutex<T> {
        ValueMutex {
            options: self.options,
            tables: self.tables,
            codec: Codec::json(self.codec.ttl),
            shares_failures: self.shares_failures,
        }
    }
}

impl<T> ValueMutex<T> {
    /// Returns the value. If there is none, one caller runs `compute` under the lock and stores
    /// its result, for which the others wait.
    ///
    /// An error of `compute` is not stored, and is returned as the inner result. Another caller
    /// then computes, unless they [share failures](Self::share_failures). See
    /// [single flight](crate::manual::values#single-flight).
    ///
    /// # Time limits
    ///
    /// `max_hold` limits a computation that hangs. To limit the whole call, use
    /// `tokio::time::timeout`, or `get_or_compute_interruptibly` in the blocking API.
    ///
    /// If the store is down when a computation ends, the client retries the commit until the lease
    /// or `outage` ends, and for at least the call timeout. It continues if the caller is canceled
    /// or an async client is closed, but not after the process exits. `close` waits for it only for
    /// the call timeout, so let your calls return first.
    ///
    /// # Cost
    ///
    /// Each call starts with a read or two, which concurrent calls share. The waiters of a client
    /// then share one subscription, a poll about every 2 s, and up to four scripts after each
    /// release. With `replicas`, each read also waits for the replicas.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock) and [`ValueGuard::commit`]. If the lock is
    /// lost, cancels `compute` and returns [`Error::Lost`]. A shared failure is
    /// [`Error::ComputationFailed`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `compute` and releases the lock, so another caller takes over.
    /// If `compute` has already returned, the commit continues in the background.
    #[doc(
        alias = "get_or_try_init",
        alias = "get_or_insert_with",
        alias = "single_flight"
    )]
    pub async fn get_or_compute<E>(
        &self,
        compute: impl AsyncFnOnce(Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let awaited = self.get_or_lock(any_value).await?;
        Box::pin(awaited.complete(|_, lease| compute(lease))).await
    }

    /// Like [`get_or_compute`](Self::get_or_compute), but also replaces a value that `is_fresh`
    /// rejects, or that cannot be decoded.
    ///
    /// `compute` receives what the store has while the lock is held, so it needs no check of its
    /// own. If it returns an error, the old value stays. A caller accepts the result of a
    /// computation that ends while it waits, without `is_fresh`, except during a reconnect of its
    /// client. A value that version 0.1.2 has stored counts as such a result. If a writer keeps the lock,
    /// the caller may see its value only at the next poll.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`get_or_compute`](Self::get_or_compute), except that `compute`
    /// decides about an undecodable value.
    ///
    /// # Cancel safety
    ///
    /// Same as [`get_or_compute`](Self::get_or_compute).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::OldValue;
    ///
    /// # let client = leasehold::Client::memory();
    /// let rates = client.value_mutex("lock:rates");
    /// let is_of_today = |rates: &Vec<u8>| rates.starts_with(b"Monday");
    /// let download = async |old, _lease| match old {
    ///     OldValue::Missing | OldValue::Stale(_) => Ok(b"Monday: 1.08".to_vec()),
    ///     OldValue::Undecodable(error) => Err(error),
    /// };
    /// assert_eq!(rates.get_or_refresh(is_of_today, download).await??, b"Monday: 1.08");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn get_or_refresh<E>(
        &self,
        is_fresh: impl Fn(&T) -> bool,
        compute: impl AsyncFnOnce(OldValue<T>, Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let awaited = self.get_or_lock(fresh_value(is_fresh)).await?;
        Box::pin(awaited.complete(|old, lease| compute(old, lease))).await
    }

    /// Reads the value without acquiring the lock or waiting for replicas.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] if the value cannot be decoded, or another [`Error`] if no
    /// request succeeds within the shorter of [`outage`](Self::outage) and the call timeout.
    pub async fn get(&self) -> Result<Option<T>> {
        let name = self.options.key()?;
        // Unlike an acquire, a read has never refused an outage timeout of zero.
        let outage = Some(self.options.outage).filter(|outage| !outage.is_zero());
        let bytes = value::get(
            &self.options.engine,
            &self.tables,
            &name,
            outage.unwrap_or(Duration::MAX),
        )
        .await?;
        bytes
            .map(|bytes| self.codec.decode(&name, &bytes))
            .transpose()
    }

    /// Acquires the lock, waiting until it is available. The same request reads the value.
    ///
    /// A stored value that cannot be decoded causes an error that names its key. To repair it,
    /// `store` or `clear` it through a handle for bytes, or run
    /// `leasehold run NAME -- leasehold value NAME delete`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::lock`](crate::Mutex::lock). If the value cannot be
    /// decoded, releases the lock, leaves the value unchanged and returns [`Error::Protocol`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Mutex::lock`](crate::Mutex::lock).
    pub async fn lock(&self) -> Result<ValueGuard<T>> {
        let guard = self.acquire(self.options.unbounded_wait()).await?;
        guard.ok_or(WAIT_ENDED)
    }

    /// Attempts to acquire the lock without waiting, or fails with [`Error::Busy`] if it is busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock).
    pub async fn try_lock(&self) -> Result<ValueGuard<T>> {
        self.acquire(WaitLimit::NO_WAIT).await?.ok_or(Error::Busy)
    }

    /// Waits up to `wait` to acquire the lock, or fails with [`Error::Busy`] if it is still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock).
    pub async fn try_lock_for(&self, wait: Duration) -> Result<ValueGuard<T>> {
        self.acquire(WaitLimit::Timeout(wait))
            .await?
            .ok_or(Error::Busy)
    }

    /// Returns the name of the lock, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// Makes each value that this handle writes expire after `ttl`, even while the lock is held.
    ///
    /// By default, a write makes the value permanent. `ttl` must be between 1 ms and 100 years.
    /// The record of an [abandoned](ValueGuard::was_abandoned) lock expires too, `ttl` after the
    /// lease of its holder. A reboot of a local store removes such a record early.
    #[must_use]
    pub fn value_ttl(mut self, ttl: Duration) -> Self {
        self.codec.ttl = Some(ttl);
        self
    }

    /// Makes the callers that wait for a computation fail if it returns an error, instead of
    /// computing one after another.
    ///
    /// They get [`Error::ComputationFailed`], in any process. The error itself is not stored, and a
    /// later call computes again. So does a waiting caller after a panic, a reconnect, a
    /// cancellation or a crash, or if the computation has received [`OldValue::Undecodable`]. Both
    /// the computing and the waiting handle need this setting.
    #[must_use]
    pub fn share_failures(mut self) -> Self {
        self.shares_failures = true;
        self
    }

    setters! {
        /// Sets the TTL of the renewed lease, as [`Mutex::ttl`](crate::Mutex::ttl) does.
        pub fn ttl(..);

        /// Sets a [lease that is not renewed](crate::Mutex::fixed_lease).
        pub fn fixed_lease(..);

        /// [Stops renewal](crate::Mutex::max_hold) once the lock has been held for `longest`.
        pub fn max_hold(..);

        /// Sets the [outage timeout](crate::Mutex::outage) of `lock`, `get` and single flight.
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Requests a [fencing token](crate::Mutex::fenced), for writes to other resources.
        pub fn fenced(..);

        /// Sets [when the fencing token counter expires](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Returns a value that `accept` takes, or else the lock under which the caller must compute
    /// one.
    pub(crate) async fn get_or_lock(
        &self,
        accept: impl Fn(Result<T>, Written) -> Result<Option<T>>,
    ) -> Result<Awaited<T>> {
        let (request, codec) = (self.request()?, self.codec);
        let (outage, shares_failures) = (self.options.outage, self.shares_failures);
        let name = request.name.clone();
        let mut offers = ValueCall {
            engine: &self.options.engine,
            tables: &self.tables,
            request,
            outage,
            shares_failures,
        }
        .offers();
        let (hold, bytes) = loop {
            match offers.next().await.ok_or(WAIT_ENDED)?? {
                Flight::Locked(hold, bytes) => break (hold, bytes),
                Flight::Offer(bytes, written) => {
                    if let Some(value) = accept(codec.decode(&name, &bytes), written)? {
                        return Ok(Awaited::Value(value));
                    }
                }
            }
        };
        let old = match bytes.map(|bytes| codec.decode(&name, &bytes)) {
            None => OldValue::Missing,
            Some(Ok(value)) => OldValue::Stale(value),
            Some(Err(error)) => OldValue::Undecodable(error),
        };
        Ok(Awaited::Lock(
            Computation {
                hold,
                codec,
                outage,
                // Another version of the program may be able to decode the value.
                shares_failures: shares_failures && !matches!(old, OldValue::Undecodable(_)),
            },
            old,
        ))
    }

    /// Stores `value` for `hold`, without a guard.
    ///
    /// `hold` may belong to any process, such as the `leasehold run` that started this one. It must
    /// hold a mutex in the hash format, a fair mutex or a write lock of this name.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`ValueGuard::store`]. For a reader, that is [`Error::Lost`].
    pub async fn store_as(&self, hold: &HoldId, value: T) -> Result<()> {
        self.update_as(hold, Some(value)).await
    }

    /// Removes the value for `hold`, without a guard.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`store_as`](Self::store_as).
    pub async fn clear_as(&self, hold: &HoldId) -> Result<()> {
        self.update_as(hold, None).await
    }

    async fn update_as(&self, hold: &HoldId, value: Option<T>) -> Result<()> {
        let name = self.options.key()?;
        let (update, _) = self.codec.encode(&name, value.as_ref())?;
        value::store_as(&self.options.engine, &name, hold, update).await
    }

    async fn acquire(&self, limit: WaitLimit) -> Result<Option<ValueGuard<T>>> {
        let request = self.request()?;
        let grant = ValueHold::acquire(&self.options.engine, &request, limit).await?;
        let guard = grant.map(|(hold, found)| ValueGuard::new(hold, found, self.codec));
        guard.transpose()
    }

    /// Checks every setting.
    fn request(&self) -> Result<AcquireRequest> {
        let ttl = self.codec.checked_ttl()?;
        let mut request = self.options.request(Kind::Mutex)?;
        request.value = Some(ValueSettings { ttl });
        Ok(request)
    }
}

impl<T> Clone for ValueMutex<T> {
    fn clone(&self) -> Self {
        Self {
            options: self.options.clone(),
            tables: Arc::clone(&self.tables),
            codec: self.codec,
            shares_failures: self.shares_failures,
        }
    }
}

impl<T> fmt::Debug for ValueMutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("ValueMutex", f)
    }
}
