//! The methods that create the handles of locks.

use std::sync::Arc;
use std::time::Duration;

use super::Client;
#[cfg(doc)]
use crate::error::Error;
use crate::lock::{
    Counter, Election, FairMutex, FloatCounter, Job, Latch, MultiLock, Mutex, PermitSemaphore,
    RwLock, Semaphore, ValueMutex,
};
use crate::model::Owner;
use crate::model::schedule::Periods;

impl Client {
    /// Returns a handle to the [`Mutex`] named `name`.
    ///
    /// Creating a handle sends no request.
    ///
    /// # Lock names
    ///
    /// **The name is used as a Redis key, so it must not be the key of any application data.** To
    /// protect the data at `orders:42`, name the lock `lock:orders:42`, or set a
    /// [`prefix`](crate::ClientBuilder::prefix) on the client. The same applies to all other lock types,
    /// and to semaphores, latches and counters.
    ///
    /// The key must not be empty, and may contain braces only if it has a non-empty Redis Cluster
    /// hash tag, as in `lock:{orders}:42`. An invalid name is reported as [`Error::Config`] when
    /// the handle is used. To build a name from outside text, such as a request path, use
    /// [`escape_name`](crate::escape_name).
    #[doc(alias = "getLock")]
    #[doc(alias = "getNonReentrantLock")]
    #[must_use]
    pub fn mutex(&self, name: &str) -> Mutex {
        Mutex::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`FairMutex`] named `name`, which serves waiters in FIFO order.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getFairLock")]
    #[doc(alias = "getNonReentrantFairLock")]
    #[must_use]
    pub fn fair_mutex(&self, name: &str) -> FairMutex {
        FairMutex::fair(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the mutex named `name` and to the value that only its holder can write.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[must_use]
    pub fn value_mutex(&self, name: &str) -> ValueMutex {
        ValueMutex::new(
            Arc::clone(&self.engine),
            Arc::clone(&self.value_tables),
            name,
        )
    }

    /// Returns a handle to the [`RwLock`] named `name`, which allows many readers or one writer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getReadWriteLock")]
    #[must_use]
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock::new(Arc::clone(&self.engine), name)
    }

    /// Returns a [`MultiLock`] that acquires all of the named mutexes or none of them.
    ///
    /// This sends no request. Each name is a Redis key; see [`mutex`](Self::mutex). To combine
    /// other lock types or handles with their own settings, use [`MultiLock::of`].
    #[doc(alias = "getMultiLock")]
    #[must_use]
    pub fn multi_lock(&self, names: impl IntoIterator<Item: AsRef<str>>) -> MultiLock {
        MultiLock::new(&self.engine, names.into_iter())
    }

    /// Returns a handle to the leader [`Election`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "leader_election")]
    #[must_use]
    pub fn election(&self, name: &str) -> Election {
        Election::new(
            Arc::clone(&self.engine),
            Arc::clone(&self.ended_terms),
            name,
        )
    }

    /// Returns a handle to the [`PermitSemaphore`] named `name`, whose permits have leases.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getPermitExpirableSemaphore", alias = "semaphore")]
    #[must_use]
    pub fn permit_semaphore(&self, name: &str) -> PermitSemaphore {
        PermitSemaphore::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`Semaphore`] named `name`, whose permits have no owner or lease.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    ///
    /// A permit has no guard, so you must release it yourself. For a semaphore like tokio's, use
    /// [`permit_semaphore`](Self::permit_semaphore). There is no method `semaphore` that could be
    /// mistaken for one:
    ///
    /// ```compile_fail,E0599
    /// # async fn example(client: leasehold::Client) -> leasehold::Result<()> {
    /// let _permit = client.semaphore("lock:uploads").acquire().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "getSemaphore")]
    #[must_use]
    pub fn counting_semaphore(&self, name: &str) -> Semaphore {
        Semaphore::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the countdown [`Latch`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getCountDownLatch")]
    #[must_use]
    pub fn latch(&self, name: &str) -> Latch {
        Latch::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`Job`] named `name`, which runs at most once per `period`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex). `period` must be
    /// a whole number of milliseconds between 10 ms and 100 years.
    #[must_use]
    pub fn job(&self, name: &str, period: Duration) -> Job {
        Job::new(Arc::clone(&self.engine), name, Periods::Fixed(period))
    }

    /// Returns a handle to the [`Job`] named `name`, whose periods follow `calendar`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[cfg(feature = "calendar")]
    #[doc(alias = "cron")]
    #[must_use]
    pub fn calendar_job(&self, name: &str, calendar: crate::Calendar) -> Job {
        for warning in &calendar.warnings {
            crate::telemetry::config_warning(warning);
        }
        Job::new(Arc::clone(&self.engine), name, Periods::Calendar(calendar))
    }

    /// Returns a handle to the [`Counter`] named `name`, an atomic integer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicLong")]
    #[must_use]
    pub fn counter(&self, name: &str) -> Counter {
        Counter::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`FloatCounter`] named `name`, an atomic float.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicDouble")]
    #[must_use]
    pub fn float_counter(&self, name: &str) -> FloatCounter {
        FloatCounter::new(Arc::clone(&self.engine), name)
    }

    /// Creates a new [`Owner`], an identity for reentrant locking.
    ///
    /// Pass it to [`Mutex::owner`] to re-enter a lock that the owner already holds. This sends no
    /// request.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.engine.new_owner()
    }
}
