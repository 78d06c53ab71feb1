//! The loops that every kind of lock shares: acquire, watchdog, hub, reaper.

pub(crate) mod acquire;
pub(crate) mod adopt;
pub(crate) mod attendance;
pub(crate) mod ballot;
pub(crate) mod bond;
pub(crate) mod chance;
pub(crate) mod claim;
pub(crate) mod close;
pub(crate) mod held;
pub(crate) mod hold;
pub(crate) mod hub;
pub(crate) mod kind;
pub(crate) mod later;
pub(crate) mod life;
#[cfg(feature = "metrics")]
mod meters;
#[cfg(not(feature = "metrics"))]
#[path = "no_meters.rs"]
mod meters;
pub(crate) mod observe;
mod order;
pub(crate) mod presence;
pub(crate) mod queue;
pub(crate) mod quorum;
pub(crate) mod reaper;
pub(crate) mod release;
mod request;
pub(crate) mod several;
pub(crate) mod tenure;
pub(crate) mod watchdog;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::error::{Error, Result};
use crate::model::{ClientId, HoldId, Name, Owner, Timestamp};
use crate::planted::{Fault, planted};
use crate::store::{Clock, SharedClientInfo, Store};

pub(crate) use acquire::bid;
pub(crate) use claim::Claim;
pub(crate) use held::Held;
pub(crate) use hold::Hold;
pub(crate) use kind::{Kind, Permits};
pub(crate) use meters::Votes;
pub(crate) use quorum::Quorum;
pub(crate) use release::returning;
pub(crate) use request::{Patience, Request};
pub(crate) use tenure::{Grant, Stake, Tenure};

use attendance::Attendance;
use hub::Hub;
use later::Later;
use life::Life;
use observe::{Cause, Observer};
use presence::Presence;
use queue::Queue;
use reaper::{Debts, Reaper};
use tenure::Tenures;
use watchdog::Watchdog;

/// Limits that the engine keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// For one call that does not wait for a lock: all its tries together.
    pub(crate) call: Duration,
}

/// One client's engine. Dropping the last one ends its tasks.
pub(crate) struct Core {
    pub(crate) shared: Arc<Shared>,
    pub(crate) debts: Debts,
    pub(crate) queue: Queue,
    pub(crate) later: Later,
    names: Names,
    pub(crate) tenures: Tenures,
    pub(crate) id: ClientId,
    serial: AtomicU64,
    /// What its mutexes are unless told otherwise, so that a suite can run on each flavour.
    #[cfg(feature = "test-util")]
    pub(crate) flavour: std::sync::OnceLock<(Kind, bool)>,
}

/// From the name that a user gives a lock to the lock's name.
#[derive(Debug)]
pub(crate) struct Names {
    /// Stands in front of every name. All else is derived from the name, so it is put there once.
    pub(crate) prefix: String,
    /// What is wrong with the settings of a client that could not report it when it was made.
    pub(crate) fault: Option<Error>,
}

impl Names {
    fn prefix(&self) -> Result<&str> {
        self.fault.clone().map_or(Ok(&self.prefix), Err)
    }

    fn name(&self, text: &str) -> Result<Name> {
        let prefix = self.prefix()?;
        if prefix.is_empty() || text.is_empty() {
            return Name::new(text);
        }
        Name::new(&format!("{prefix}{text}"))
    }
}

/// Who a client is.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) id: ClientId,
    pub(crate) introduction: Arc<SharedClientInfo>,
    pub(crate) names: Names,
}

/// What the engine's tasks share with the calls. Tasks keep it alive, and it keeps no task.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) clock: Clock,
    pub(crate) hub: Arc<Hub>,
    pub(crate) life: Life,
    pub(crate) watchdog: Watchdog,
    pub(crate) attendance: Attendance,
    pub(crate) presence: Presence,
    pub(crate) limits: Limits,
    pub(crate) counts: Counts,
    pub(crate) observer: Arc<Observer>,
}

/// What happened so far, for tests.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) woken_by_message: AtomicU64,
    pub(crate) woken_by_gap: AtomicU64,
    pub(crate) woken_by_timer: AtomicU64,
    pub(crate) woken_to_look: AtomicU64,
    pub(crate) renewal_batches: AtomicU64,
}

impl Counts {
    pub(crate) fn woken(&self, cause: Cause) {
        let count = match cause {
            Cause::Message => &self.woken_by_message,
            Cause::Gap => &self.woken_by_gap,
            Cause::Timer => &self.woken_by_timer,
            Cause::Look => &self.woken_to_look,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

impl Core {
    /// Starts the engine's tasks on the caller's runtime.
    #[track_caller]
    pub(crate) fn start(
        store: Store,
        hub: Arc<Hub>,
        limits: Limits,
        identity: Identity,
    ) -> Arc<Self> {
        let clock = store.clock();
        let Identity {
            id,
            introduction,
            names,
        } = identity;
        let observer = Observer::new(store.word(), clock);
        let shared = Arc::new(Shared {
            store,
            clock,
            hub,
            life: Life::default(),
            watchdog: Watchdog::default(),
            attendance: Attendance::default(),
            presence: Presence::new(introduction, clock.now()),
            limits,
            counts: Counts::default(),
            observer,
        });
        watchdog::start(&shared);
        attendance::start(&shared);
        let debts = Reaper::start(Arc::clone(&shared));
        Arc::new(Self {
            shared,
            debts,
            queue: Queue::default(),
            later: Later::start(clock),
            names,
            tenures: Tenures::default(),
            id,
            serial: AtomicU64::new(1),
            #[cfg(feature = "test-util")]
            flavour: std::sync::OnceLock::new(),
        })
    }

    /// The name of the lock that a user of this client calls `text`.
    pub(crate) fn name(&self, text: &str) -> Result<Name> {
        self.names.name(text)
    }

    /// What stands in front of every name.
    pub(crate) fn prefix(&self) -> Result<&str> {
        self.names.prefix()
    }

    /// A hold id that nobody ever had.
    pub(crate) fn fresh_hold(&self) -> HoldId {
        let serial = self.serial.fetch_add(1, Ordering::Relaxed);
        let one = planted(Fault::OneFieldForAll);
        self.id.hold(if one { 0 } else { serial })
    }

    /// The identity of permits that nobody ever had.
    pub(crate) fn fresh_permits(&self, count: u16) -> HoldId {
        // One number stays free: permits that follow each other are taken for those of one hold.
        let numbers = u64::from(count) + 1;
        let serial = self.serial.fetch_add(numbers, Ordering::Relaxed);
        self.id.permits(serial, count)
    }

    /// An owner that nobody ever was.
    pub(crate) fn fresh_owner(&self) -> Owner {
        Owner::new(self.id, self.serial.fetch_add(1, Ordering::Relaxed))
    }

    /// Until when a call that starts now may go on.
    pub(crate) fn call_limit(&self) -> Timestamp {
        self.shared.clock.now().after(self.shared.limits.call)
    }

    /// Runs a question or an order that belongs to no hold; repeats it while the store is away.
    pub(crate) async fn ask<O: crate::op::Operation>(&self, op: &O) -> Result<O::Reply> {
        self.shared
            .life
            .while_open(self.shared.repeat(op, self.call_limit()))
            .await
    }
}

/// Who it is, and no more: what it keeps would fill pages.
impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        self.shared.life.end("its last handle was dropped");
    }
}
