//! A claim's operations for who does not wait for them.

use std::sync::Arc;

use super::{Claim, Kind};
use crate::model::Timestamp;
use crate::op::mutex::{self, Acquired, Released};
use crate::op::plain;
use crate::store::errand::Errand;
use crate::store::{InFlight, Store};

/// A release that can be handed over together with its claim.
pub(crate) struct Letter {
    in_flight: Arc<InFlight>,
    order: Order,
}

enum Order {
    Mutex(mutex::Release),
    Plain(plain::Release),
}

impl Claim {
    /// Asks for the lock once. False if such a lock is always waited for.
    pub(crate) fn ask(
        &self,
        store: &Store,
        until: Timestamp,
        errand: impl Errand<Acquired>,
    ) -> bool {
        let (in_flight, ttl) = (Arc::clone(&self.in_flight), self.term.ttl());
        match self.kind {
            Kind::Mutex => store.send(self.mutex(1, ttl), in_flight, until, errand),
            Kind::Plain => store.send(self.plain(ttl), in_flight, until, errand),
            _ => return false,
        }
        true
    }

    /// Gives the lock back once. None if that is always waited for.
    pub(crate) fn letter(&self) -> Option<Letter> {
        let order = match self.kind {
            Kind::Mutex => Order::Mutex(self.mutex_release(0, self.term.ttl())),
            Kind::Plain => Order::Plain(self.plain_release()),
            _ => return None,
        };
        let in_flight = Arc::clone(&self.in_flight);
        Some(Letter { in_flight, order })
    }
}

impl Letter {
    pub(crate) fn send(self, store: &Store, until: Timestamp, errand: impl Errand<Released>) {
        match self.order {
            Order::Mutex(release) => store.send(release, self.in_flight, until, errand),
            Order::Plain(release) => store.send(release, self.in_flight, until, errand),
        }
    }
}
