//! The auto traits of the public types and futures, which a change of a private field can remove.
//!
//! The compiler is the check. The `futures` suite checks that every future is `Send`.

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use leasehold::*;

macro_rules! assert_traits {
    ([$($bounds:tt)+] for $($name:ty),+ $(,)?) => {
        const _: () = {
            const fn check<T: $($bounds)+ + 'static>() {}
            $(check::<$name>();)+
        };
    };
}

assert_traits! {
    [Clone + Debug + Send + Sync + Unpin] for
    Answer, Client, Counter, Election, Error, FairMutex, FloatCounter, Job, JobOutcome<()>, Latch,
    Leadership, Lease, Member, MultiLock, Mutex, PermitSemaphore, RedLock, RwLock, Semaphore,
    ValueMutex, WorkOutcome<()>, blocking::Client, blocking::Counter, blocking::Election,
    blocking::FairMutex, blocking::FloatCounter, blocking::Job, blocking::Latch, blocking::Lease,
    blocking::Member, blocking::MultiLock, blocking::Mutex, blocking::PermitSemaphore,
    blocking::RedLock, blocking::RwLock, blocking::Semaphore, blocking::ValueMutex,
}

assert_traits! {
    [Clone + Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe] for
    Backoff, Calendar, ClientBuilder, CloseReport, Credentials, Examined, Finding, HoldId, Holder,
    JobRun, JobStatus, Leader, LeaseState, LockKind, Loss, Memory, MultiHold, Owner, Period,
    Refusal, RunOutcome, Severity, Status, StoreUrl, Token, Topic, Wait, Wire,
    blocking::ClientBuilder, blocking::Interrupt, fair::Fair, fair::Unfair,
}

assert_traits! {
    [Debug + Send + Sync + Unpin] for
    ActiveRun, LeaderGuard, MultiGuard, MutexGuard, OldValue<String>, Permit, ReadGuard,
    RedLockGuard, Scan, ValueGuard, WriteGuard, blocking::ActiveRun, blocking::LeaderGuard,
    blocking::MultiGuard, blocking::MutexGuard, blocking::Permit, blocking::ReadGuard,
    blocking::RedLockGuard, blocking::Scan, blocking::ValueGuard, blocking::WriteGuard,
}

assert_traits! {
    [Clone + Debug + Send + Sync + Unpin] for
    ConfigError, LostError, Pause, QuorumError, TimeoutError, UnavailableKind,
}

assert_traits! {
    [Debug + Send + Unpin] for
    LeaderObserver, blocking::LeaderObserver,
}

assert_traits! {
    [Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe] for
    guard::Exclusive, guard::Leased, guard::Reading, guard::Writing,
}

/// The futures that are `Sync`. None is `Unpin` or unwind safe.
#[expect(dead_code, reason = "this code is only type-checked")]
mod sync_futures {
    use super::*;

    fn sync<F: Future + Send + Sync>(_future: F) {}

    fn client(this: &Client) {
        sync(this.recover());
    }

    fn guard<S: guard::Side>(this: &guard::Guard<S>) {
        sync(this.lost());
        sync(this.while_held(async {}));
    }

    fn leader_guard(this: &LeaderGuard) {
        sync(this.lost());
        sync(this.while_held(async {}));
    }

    fn lease(this: &Lease) {
        sync(this.lost());
        sync(this.ends_within(Duration::ZERO));
        sync(this.while_held(async {}));
        sync(this.shutdown_requested());
    }

    fn multi_guard(this: &MultiGuard) {
        sync(this.lost());
        sync(this.while_held(async {}));
    }

    fn multi_lock(this: &MultiLock) {
        sync(this.lock());
        sync(this.try_lock());
        sync(this.try_lock_for(Duration::ZERO));
    }

    fn red_lock_guard(this: &RedLockGuard) {
        sync(this.lost());
        sync(this.while_held(async {}));
    }

    fn value_guard(this: &ValueGuard<String>) {
        sync(this.lost());
        sync(this.while_held(async {}));
    }
}
