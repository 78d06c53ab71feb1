//! The state that all calls and guards of one owner share for one lock name.
//!
//! The state owns the hold IDs. Each mode, such as read or write, goes through these states:
//!
//! ```text
//! idle ──► Acquiring ── granted ──► Held
//!              │ given up             │ last entry, or lost
//!              └────► Releasing ◄─────┘
//!                         └── the release has ended ──► idle
//! ```
//!
//! A mode need not wait to become idle: its next ID can be `Acquiring` beside a `Releasing` one, so
//! that both requests share a round trip.
//!
//! Invariants:
//!
//! - A mode has at most one ID that is `Acquiring` or `Held`, and no ID returns to an earlier state.
//! - An ID that the store may have is listed, unless its guard was forgotten or its release has failed.
//! - Acquires, increments and decrements are sent only with the permit of [`OwnerState::requests`]. Final
//!   releases and rollbacks need none.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::Notify;

use super::request_queue::RequestQueue;
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::pending::PendingHold;
use crate::engine::send::budget::RequestTime;
use crate::engine::send::dispatch;
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::stall::call::Caller;
use crate::engine::stall::monitor::{Contended, StallMonitor, Visit};
use crate::error::Result;
use crate::model::{HoldId, Name, Owner, Timestamp};
use crate::op::reply::Acquired;
use crate::store::RequestOptions;
use crate::sync::Mutex;

type Key = (Owner, Name);

/// The states of a client that are in use.
#[derive(Clone, Default)]
pub(in crate::engine) struct OwnerTable(Arc<Mutex<HashMap<Key, Weak<OwnerState>>>>);

impl OwnerTable {
    pub(in crate::engine) fn state(&self, owner: &Owner, name: &Name) -> Arc<OwnerState> {
        let key = (owner.clone(), name.clone());
        let mut states = self.0.lock();
        if let Some(state) = states.get(&key).and_then(Weak::upgrade) {
            return state;
        }
        let state = Arc::new(OwnerState {
            key: key.clone(),
            table: self.clone(),
            requests: RequestQueue::default(),
            ids: Mutex::default(),
            changed: Notify::new(),
        });
        states.insert(key, Arc::downgrade(&state));
        state
    }

    #[cfg(feature = "__test-util")]
    pub(in crate::engine) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

/// Calls, guards and releases keep it alive.
pub(in crate::engine) struct OwnerState {
    key: Key,
    table: OwnerTable,
    pub(in crate::engine) requests: RequestQueue,
    /// Never use `requests` while this is locked: a preempted request locks it when it is dropped.
    pub(in crate::engine) ids: Mutex<Ids>,
    /// Notified when an ID leaves `Acquiring`, or needs another sender.
    pub(in crate::engine) changed: Notify,
}

impl OwnerState {
    pub(in crate::engine) fn owner(&self) -> &Owner {
        &self.key.0
    }

    /// Makes the monitor watch this state, whose `ids` are locked, if a call depends on a sender.
    pub(in crate::engine) fn watch(self: &Arc<Self>, ids: &mut Ids, stalls: &StallMonitor) {
        if !ids.is_watched && ids.blockers().next().is_some() {
            ids.is_watched = true;
            stalls.watch(self);
        }
    }
}

/// A reply that its sender leaves unread may be a grant, which nobody announces to the other calls.
impl Contended for OwnerState {
    fn visit(&self, _: Timestamp) -> Visit {
        let mut ids = self.ids.lock();
        let blockers = Vec::from_iter(ids.blockers().cloned());
        ids.is_watched = !blockers.is_empty();
        if ids.is_watched {
            Visit::Probe(blockers)
        } else {
            Visit::End
        }
    }
}

impl Drop for OwnerState {
    fn drop(&mut self) {
        let mut states = self.table.0.lock();
        // Another call may already have replaced the entry.
        let is_stale = |state: &Weak<Self>| state.strong_count() == 0;
        if states.get(&self.key).is_some_and(is_stale) {
            states.remove(&self.key);
        }
    }
}

/// The hold IDs of one owner for one name. A mode that has none is idle.
#[derive(Default)]
pub(in crate::engine) struct Ids {
    states: Vec<State>,
    /// The calls that have neither returned nor been canceled.
    pub(in crate::engine) calls: usize,
    /// The stall monitor watches this state.
    is_watched: bool,
    pub(in crate::engine) last_request: RequestNumber,
}

/// Rises whenever a call becomes the sender of an `Acquiring` ID.
pub(in crate::engine) type RequestNumber = u64;

enum State {
    Acquiring(Box<Acquiring>),
    Held(Held),
    Releasing(Weak<Releasing>),
}

pub(in crate::engine) struct Acquiring {
    pub(in crate::engine) pending: PendingHold,
    /// The calls that rely on this ID. The last one to leave gives it up.
    pub(in crate::engine) callers: usize,
    pub(in crate::engine) latest: LatestRequest,
    /// The call that has sent the latest request.
    pub(in crate::engine) sender: Caller,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum LatestRequest {
    /// One of the callers must send a request.
    Needed,
    /// Its sender retries it if necessary.
    Sent(RequestNumber),
    /// The lock was busy, and no ID that the owner has given up can have caused that.
    Busy(RequestNumber, Acquired),
}

pub(in crate::engine) struct Held {
    pub(in crate::engine) hold: Arc<Hold>,
    /// The number of guards, plus calls that are re-entering. It is never 0.
    pub(in crate::engine) entries: u64,
    /// The count in the store, or `None` during a request and after one with an unknown outcome.
    pub(in crate::engine) stored_count: Option<u64>,
}

/// Keeps an ID in the `Releasing` state. Its release owns this.
pub(in crate::engine) struct Releasing {
    spec: HoldSpec,
    /// Another call has found the hold in order to release it, so it was not lost before.
    pub(in crate::engine) was_found: AtomicBool,
    _state: Arc<OwnerState>,
}

impl Releasing {
    pub(in crate::engine) fn new(state: &Arc<OwnerState>, spec: &HoldSpec) -> Arc<Self> {
        Arc::new(Self {
            spec: spec.clone(),
            was_found: AtomicBool::new(false),
            _state: Arc::clone(state),
        })
    }

    /// Ensures that the store no longer has the ID. Its own release may be delayed or no longer
    /// polled, or a late acquire may have undone it.
    pub(in crate::engine) async fn finish(
        self: Arc<Self>,
        shared: Arc<Shared>,
        time: RequestTime,
    ) -> Result<()> {
        let spec = &self.spec;
        let has_ended = Arc::strong_count(&self) == 1;
        if has_ended && !spec.in_flight.is_pending() {
            return Ok(());
        }
        // The ID's own release would take tracked requests for a delayed acquire.
        let options = || RequestOptions {
            fail_fast: time.fail_fast,
            ..RequestOptions::new(time.deadline)
        };
        // The reply to the release below could come too late for the caller that awaits its own.
        if dispatch::renew(&shared.store, spec, None, options())
            .await
            .into_result()?
        {
            self.was_found.store(true, Ordering::SeqCst);
        }
        dispatch::release(&shared.store, spec, options())
            .await
            .into_result()
            .map(drop)
    }
}

impl State {
    /// Returns the spec of an ID that has not been given up.
    fn current(&self) -> Option<&HoldSpec> {
        match self {
            Self::Acquiring(acquiring) => Some(&acquiring.pending.spec),
            Self::Held(held) => Some(&held.hold.spec),
            Self::Releasing(_) => None,
        }
    }

    fn is_current(&self, mode: Kind) -> bool {
        self.current().is_some_and(|spec| spec.kind == mode)
    }
}

impl Ids {
    /// Returns the callers that have a request without a reply, if the owner has another call.
    fn blockers(&self) -> impl Iterator<Item = &Caller> {
        self.states.iter().filter_map(|state| match state {
            State::Acquiring(it) if matches!(it.latest, LatestRequest::Sent(_)) => {
                (self.calls > 1).then_some(&it.sender)
            }
            State::Acquiring(_) | State::Held(_) | State::Releasing(_) => None,
        })
    }

    fn current(&mut self, mode: Kind) -> Option<&mut State> {
        self.states.iter_mut().find(|state| state.is_current(mode))
    }

    pub(in crate::engine) fn acquiring(&mut self, mode: Kind) -> Option<&mut Acquiring> {
        match self.current(mode)? {
            State::Acquiring(acquiring) => Some(acquiring),
            State::Held(_) | State::Releasing(_) => None,
        }
    }

    /// Returns the hold of `mode`, which may have been lost or forgotten.
    pub(in crate::engine) fn held(&mut self, mode: Kind) -> Option<&mut Held> {
        match self.current(mode)? {
            State::Held(held) => Some(held),
            State::Acquiring(_) | State::Releasing(_) => None,
        }
    }

    /// Returns `None` if `hold` is no longer `Held`.
    pub(in crate::engine) fn state_of(&mut self, hold: &Arc<Hold>) -> Option<&mut Held> {
        self.held(hold.spec.kind)
            .filter(|held| Arc::ptr_eq(&held.hold, hold))
    }

    pub(in crate::engine) fn hold_id(&mut self, mode: Kind) -> Option<HoldId> {
        Some(self.held(mode)?.hold.id().clone())
    }

    /// Returns `true` if the owner has a hold of `mode` that a call can enter.
    pub(in crate::engine) fn holds(&mut self, mode: Kind) -> bool {
        self.held(mode).is_some_and(|held| held.hold.is_active())
    }

    /// Returns the IDs of all modes that are `Acquiring`.
    pub(in crate::engine) fn pending(&self) -> impl Iterator<Item = &PendingHold> {
        self.states.iter().filter_map(|state| match state {
            State::Acquiring(acquiring) => Some(&acquiring.pending),
            State::Held(_) | State::Releasing(_) => None,
        })
    }

    pub(in crate::engine) fn releasing(&mut self) -> Vec<Arc<Releasing>> {
        let mut all = vec![];
        self.states.retain(|state| match state {
            State::Releasing(releasing) => releasing
                .upgrade()
                .map(|releasing| all.push(releasing))
                .is_some(),
            State::Acquiring(_) | State::Held(_) => true,
        });
        all
    }

    /// Idle to `Acquiring`.
    pub(in crate::engine) fn begin(&mut self, pending: PendingHold) {
        debug_assert!(
            self.current(pending.spec.kind).is_none(),
            "the mode is not idle"
        );
        self.states.push(State::Acquiring(Box::new(Acquiring {
            pending,
            callers: 0,
            latest: LatestRequest::Needed,
            sender: Caller::none(),
        })));
    }

    /// `Acquiring` to `Held`, with one entry.
    pub(in crate::engine) fn grant(&mut self, hold: &Arc<Hold>) {
        debug_assert!(self.pending().any(|pending| pending.spec.id == *hold.id()));
        self.remove(hold.spec.kind);
        self.states.push(State::Held(Held {
            hold: Arc::clone(hold),
            entries: 1,
            stored_count: Some(1),
        }));
    }

    /// `Acquiring` or `Held` to `Releasing`.
    pub(in crate::engine) fn release(&mut self, releasing: &Arc<Releasing>) {
        debug_assert!(
            self.states
                .iter()
                .filter_map(State::current)
                .any(|spec| spec.id == releasing.spec.id)
        );
        self.remove(releasing.spec.kind);
        self.states
            .push(State::Releasing(Arc::downgrade(releasing)));
    }

    /// `Acquiring` or `Held` to idle, for an ID that needs no release.
    pub(in crate::engine) fn remove(&mut self, mode: Kind) {
        self.states.retain(|state| !state.is_current(mode));
    }
}
