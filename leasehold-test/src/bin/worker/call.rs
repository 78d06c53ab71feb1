//! Performs one acquire and release, and records each step in the history.

use std::sync::Arc;
use std::time::Duration;

use leasehold::fair::Order;
use leasehold::guard::{Guard, Leased, Reading, Side, Writing};
use leasehold::{Mutex, OptionalExtension, PermitSemaphore, Result, RwLock, Token, guard, testing};
use leasehold_test::Random;
use leasehold_test::history::event::{ANY, nanos};
use leasehold_test::history::{EventKind, Log};
use leasehold_test::worker::PERMITS;
use tokio::time::timeout;

/// The ways to acquire a lock.
#[derive(Clone, Copy, Debug)]
enum AcquireMode {
    Lock,
    Try,
    For(Duration),
    /// Drops the future after this timeout.
    Cancelled(Duration),
}

/// The ways to release a lock.
#[derive(Clone, Copy, Debug)]
enum ReleaseMode {
    Release,
    /// Drops the future after this timeout.
    Cancelled(Duration),
    Drop,
}

/// A common interface to all locks that return a guard.
pub(crate) trait Lockable: Sync {
    type Side: Side;
    /// The maximum number of concurrent holders.
    const MAX_HOLDERS: u64 = 1;

    fn lock(&self) -> impl Future<Output = Result<Guard<Self::Side>>> + Send;
    fn try_once(&self) -> impl Future<Output = Result<Option<Guard<Self::Side>>>> + Send;
    fn try_for(
        &self,
        wait: Duration,
    ) -> impl Future<Output = Result<Option<Guard<Self::Side>>>> + Send;
}

macro_rules! impl_lockable {
    ($([$($o:ident: $order:ident)?] $lockable:ty: $side:ty, $max_holders:expr,
        |$this:ident| $inner:expr => $lock:ident $try_once:ident $try_for:ident;)*) => {$(
        impl$(<$o: $order>)? Lockable for $lockable {
            type Side = $side;
            const MAX_HOLDERS: u64 = $max_holders;

            async fn lock(&self) -> Result<Guard<$side>> {
                let $this = self;
                $inner.$lock().await
            }

            async fn try_once(&self) -> Result<Option<Guard<$side>>> {
                let $this = self;
                $inner.$try_once().await.optional()
            }

            async fn try_for(&self, wait: Duration) -> Result<Option<Guard<$side>>> {
                let $this = self;
                $inner.$try_for(wait).await.optional()
            }
        }
    )*};
}

/// The shared side of a read-write lock.
pub(crate) struct Reader(pub(crate) RwLock);
/// The exclusive side of a read-write lock.
pub(crate) struct Writer(pub(crate) RwLock);

impl_lockable! {
    [O: Order] Mutex<O>: guard::Exclusive, 1, |it| it => lock try_lock try_lock_for;
    [] Reader: Reading, ANY, |it| it.0 => read try_read try_read_for;
    [] Writer: Writing, 1, |it| it.0 => write try_write try_write_for;
    [] PermitSemaphore: Leased, PERMITS.1, |it| it => acquire try_acquire try_acquire_for;
}

/// One acquire call, as identified in the history.
pub(crate) struct Call {
    pub(crate) log: Arc<Log>,
    pub(crate) lock: &'static str,
    pub(crate) op: u64,
}

impl Call {
    pub(crate) fn record(&self, what: EventKind) {
        self.log.record(self.lock, self.op, what);
    }

    pub(crate) async fn acquire<D: Lockable>(
        &self,
        lockable: &D,
        random: &mut Random,
    ) -> Option<Guard<D::Side>> {
        let mode = match random.between(0, 8) {
            0 => AcquireMode::Try,
            // A shorter timeout could expire before the first reply, which is an error, during a
            // stall that is too short to be recorded (under 200 ms).
            1 | 2 => AcquireMode::For(Duration::from_millis(random.between(300, 1_000))),
            3 | 4 => AcquireMode::Cancelled(random.up_to(Duration::from_millis(50))),
            _ => AcquireMode::Lock,
        };
        let mut cancel_guard = CancelGuard {
            call: self,
            completed: false,
        };
        self.record(EventKind::Acquiring {
            method: format!("{mode:?}"),
        });
        let result = match mode {
            AcquireMode::Lock => lockable.lock().await.map(Some),
            AcquireMode::Try => lockable.try_once().await,
            AcquireMode::For(time) => lockable.try_for(time).await,
            AcquireMode::Cancelled(time) => timeout(time, lockable.lock()).await.ok()?.map(Some),
        };
        cancel_guard.completed = true;
        self.record(match &result {
            Ok(None) => EventKind::Busy,
            Ok(Some(guard)) => acquired_event(guard, D::MAX_HOLDERS),
            Err(error) => EventKind::Failed {
                error: error.to_string(),
                retryable: error.is_retryable(),
            },
        });
        result.ok().flatten()
    }
}

/// Returns the event for a newly acquired guard.
pub(crate) fn acquired_event<S: Side>(guard: &Guard<S>, max_holders: u64) -> EventKind {
    EventKind::Acquired {
        hold: guard.hold_id().to_string(),
        token: guard.token().map(Token::get),
        until: nanos(testing::deadline(&guard.lease())),
        max_holders,
    }
}

/// Records a cancellation if it is dropped before the call completes.
struct CancelGuard<'a> {
    call: &'a Call,
    completed: bool,
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if !self.completed {
            self.call.record(EventKind::Cancelled);
        }
    }
}

/// Records the end of the critical section, whether it completed or was cancelled.
pub(crate) struct ExitGuard<'a>(pub(crate) &'a Call);

impl Drop for ExitGuard<'_> {
    fn drop(&mut self) {
        self.0.record(EventKind::Exit);
    }
}

/// A guard that records its release before releasing.
pub(crate) struct RecordedGuard<'a, S: Side> {
    pub(crate) guard: Option<Guard<S>>,
    pub(crate) call: &'a Call,
}

impl<S: Side> RecordedGuard<'_, S> {
    pub(crate) fn guard(&self) -> &Guard<S> {
        self.guard.as_ref().expect("the guard was already released")
    }

    /// Records that the guard is about to be released, and returns it.
    fn take_guard(&mut self) -> Option<Guard<S>> {
        let guard = self.guard.take()?;
        let until = nanos(testing::deadline(&guard.lease()));
        self.call.record(EventKind::Releasing { until });
        Some(guard)
    }

    pub(crate) async fn release(mut self, random: &mut Random) {
        let mode = match random.between(0, 6) {
            0 => ReleaseMode::Drop,
            1 => ReleaseMode::Cancelled(random.up_to(Duration::from_millis(2))),
            _ => ReleaseMode::Release,
        };
        let (Some(guard), call) = (self.take_guard(), self.call) else {
            return;
        };
        let result = match mode {
            ReleaseMode::Drop => return,
            ReleaseMode::Release => guard.release().await,
            ReleaseMode::Cancelled(time) => match timeout(time, guard.release()).await {
                Ok(result) => result,
                Err(_) => return,
            },
        };
        let error = result.err().map(|error| error.to_string());
        call.record(EventKind::Released { error });
    }
}

impl<S: Side> Drop for RecordedGuard<'_, S> {
    fn drop(&mut self) {
        drop(self.take_guard());
    }
}
