//! Recognizes a release in the notifications of several servers.
//!
//! Notifications from a majority within one round trip are one release. Without that limit, those of
//! a slow server would count again.

use crate::engine::wait::rotation::Rotation;
use crate::model::{Timestamp, majority};

pub(super) struct Notifications {
    balances: Vec<Balance>,
    /// The time of the latest release to which the call has not reacted.
    release: Option<Timestamp>,
}

/// How many more notifications a server has sent than there were releases. A negative number means
/// that its next one belongs to a release that was counted without it.
#[derive(Clone, Copy, Default)]
struct Balance {
    surplus: i32,
    changed_at: Option<Timestamp>,
}

impl Balance {
    fn add(&mut self, change: i32, now: Timestamp) {
        self.surplus = self.surplus.saturating_add(change);
        self.changed_at = Some(now);
    }
}

impl Notifications {
    pub(super) fn new(servers: usize) -> Self {
        Self {
            balances: vec![Balance::default(); servers],
            release: None,
        }
    }

    pub(super) fn add(&mut self, server: usize, now: Timestamp, rotation: &mut Rotation) {
        for balance in &mut self.balances {
            if balance
                .changed_at
                .is_some_and(|at| now.since(at) > rotation.round_trip())
            {
                *balance = Balance::default();
            }
        }
        self.balances[server].add(1, now);
        let ahead = self.balances.iter().filter(|balance| balance.surplus > 0);
        if ahead.count() >= majority(self.balances.len()) {
            self.balances
                .iter_mut()
                .for_each(|balance| balance.add(-1, now));
            self.release = Some(now);
            rotation.on_other_release();
        }
    }

    /// Returns `true` once if the lock has just been released.
    pub(super) fn take_release(&mut self, now: Timestamp, rotation: &Rotation) -> bool {
        self.release
            .take()
            .is_some_and(|at| now.since(at) <= rotation.round_trip())
    }

    pub(super) fn discard(&mut self) {
        self.balances.fill(Balance::default());
        self.release = None;
    }
}
