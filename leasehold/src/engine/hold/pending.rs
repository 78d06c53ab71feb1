//! A hold ID from before its first acquire request until it is granted or given up.

use std::iter::once;
use std::sync::Arc;

use crate::engine::context::reaper::InFlightGuard;
use crate::engine::context::shared::Shared;
use crate::engine::send::dispatch::{self, AcquireArgs};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::wait::heartbeat::{Heartbeats, QueueEntry, QueueHealth};
use crate::model::lease::Tracker;
use crate::model::{HoldId, Timestamp, WaiterTtl};
use crate::op::fair::NOT_FIRST_WAIT;
use crate::op::reply::Acquired;
use crate::store::{RequestOptions, Response, Store};

/// Retries reuse the ID, which makes them idempotent. The `Attempt` or `OwnerState` that contains this
/// must accept its grant or roll it back.
pub(in crate::engine) struct PendingHold {
    pub(in crate::engine) spec: HoldSpec,
    /// The other locks of an atomic multi-lock request. `spec` tracks that request for all.
    pub(in crate::engine) extra: Vec<HoldSpec>,
    /// The TTL with which a busy lock enqueues this ID, or records its intent.
    pub(in crate::engine) enqueue: Option<WaiterTtl>,
    pub(in crate::engine) upgrades: Option<HoldId>,
    pub(in crate::engine) stored: Stored,
}

/// What the store has under the ID, according to its replies.
pub(in crate::engine) enum Stored {
    NotAsked,
    Nothing,
    QueueEntry(Box<QueueEntry>),
    /// Possibly a writer's intent, whose removal `close` awaits.
    Intent {
        _in_flight: InFlightGuard,
    },
    /// At least part of the hold.
    Hold,
    /// The same, and a guard is responsible for it.
    Accepted,
}

impl PendingHold {
    pub(in crate::engine) fn specs(&self) -> impl Iterator<Item = &HoldSpec> {
        once(&self.spec).chain(&self.extra)
    }

    /// Returns `true` if a request without a reply may have been granted, or may still be.
    pub(in crate::engine) fn is_unresolved(&self) -> bool {
        self.spec.in_flight.is_pending()
    }

    /// Returns `true` if the store may list the ID as a waiter.
    pub(in crate::engine) fn is_recorded(&self) -> bool {
        matches!(self.stored, Stored::QueueEntry(_) | Stored::Intent { .. })
    }

    pub(in crate::engine) fn needs_rollback(&self) -> bool {
        match self.stored {
            Stored::NotAsked | Stored::Accepted => false,
            Stored::Nothing => self.is_unresolved(),
            Stored::QueueEntry(_) | Stored::Intent { .. } | Stored::Hold => true,
        }
    }

    /// Returns the queue of a fair lock in which the ID has a place.
    pub(in crate::engine) fn queue(&self) -> Option<&QueueHealth> {
        match &self.stored {
            Stored::QueueEntry(entry) => Some(&entry.queue),
            _ => None,
        }
    }

    /// Submits one acquire request. `options` must come from `SendOptions::for_hold`.
    pub(in crate::engine) fn submit(
        &mut self,
        store: &Store,
        parent_write_hold: Option<&HoldId>,
        options: RequestOptions,
    ) -> Response<Acquired> {
        debug_assert!(
            !matches!(self.stored, Stored::Hold | Stored::Accepted),
            "a granted ID is never sent again"
        );
        if let Stored::NotAsked = self.stored {
            self.stored = Stored::Nothing;
        }
        let ttl = self.spec.initial_ttl();
        if self.extra.is_empty() {
            let args = AcquireArgs {
                count: 1,
                ttl,
                enqueue: self.enqueue,
                parent_write_hold,
                upgrades: self.upgrades.as_ref(),
            };
            dispatch::acquire(store, &self.spec, &args, options)
        } else {
            dispatch::acquire_all(store, self.specs(), ttl, options)
        }
    }

    /// Records `reply`, and returns it without the details of a fair lock's queue.
    pub(in crate::engine) fn on_reply(
        &mut self,
        shared: &Shared,
        heartbeats: &Arc<Heartbeats>,
        reply: Acquired,
    ) -> Acquired {
        let (reply, predecessor) = match reply {
            Acquired::Behind(predecessor) => {
                (Acquired::Busy(Some(NOT_FIRST_WAIT)), Some(predecessor))
            }
            reply => (reply, None),
        };
        match (reply, self.enqueue) {
            (Acquired::Held(_) | Acquired::Gone, _) => self.stored = Stored::Hold,
            _ if self.is_recorded() => {}
            (Acquired::Busy(_), _) if self.spec.records_intent => {
                self.stored = Stored::Intent {
                    _in_flight: shared.reaper.in_flight(),
                };
            }
            (Acquired::Busy(_), Some(ttl)) => {
                let entry =
                    heartbeats.register(&self.spec, ttl, predecessor, shared.reaper.in_flight());
                self.stored = Stored::QueueEntry(Box::new(entry));
            }
            _ => {}
        }
        reply
    }

    /// Returns the lease that a request from `sent_at` was granted, unless that has expired by `now`.
    /// The caller must then create the holds, because nothing rolls them back any more.
    pub(in crate::engine) fn accept(
        &mut self,
        sent_at: Timestamp,
        now: Timestamp,
    ) -> Option<Tracker> {
        debug_assert!(matches!(self.stored, Stored::Hold), "there is no grant");
        let mut lease = Tracker::granted(self.spec.term, sent_at);
        if lease.end(now).is_some() {
            return None;
        }
        self.share_in_flight();
        self.stored = Stored::Accepted;
        // The grant has removed the intent.
        self.spec.records_intent = false;
        Some(lease)
    }

    /// Marks a pending multi-lock request as in flight for each of its locks.
    pub(in crate::engine) fn share_in_flight(&self) {
        if let Some(connection) = self.spec.in_flight.oldest() {
            for spec in &self.extra {
                spec.in_flight.sent(connection);
            }
        }
    }
}
