//! A timer that follows a connection's task from one runtime to another.

use std::task::Context;

use futures_util::future::{BoxFuture, FutureExt};
use tokio::runtime;

use crate::model::Timestamp;
use crate::store::Clock;

pub(super) struct Timer {
    pub(super) due: Timestamp,
    runtime: runtime::Id,
    sleep: BoxFuture<'static, ()>,
}

impl Timer {
    pub(super) fn new(due: Timestamp) -> Self {
        Self {
            due,
            runtime: runtime::Handle::current().id(),
            sleep: Clock::Boot.sleep_until(due).boxed(),
        }
    }

    pub(super) fn has_fired(&mut self, context: &mut Context<'_>) -> bool {
        // The task has moved, perhaps because the timer's runtime is blocked or gone.
        if self.runtime != runtime::Handle::current().id() {
            *self = Self::new(self.due);
        }
        self.sleep.poll_unpin(context).is_ready()
    }
}
