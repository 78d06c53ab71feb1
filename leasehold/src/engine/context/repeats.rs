//! Keeps a condition that lasts from being reported at each retry, and by each caller.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::time::Duration;

use tokio::sync::watch;

use super::prune::prune_if_full;
use crate::model::Timestamp;
use crate::store::Clock;
use crate::sync::Mutex;

/// A condition has ended if it has not occurred for this long.
const QUIET_TIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Repeats {
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// When each condition last occurred, by its hash.
    seen: HashMap<u64, Timestamp>,
    /// A new connection ends every condition.
    reconnects: watch::Receiver<()>,
}

impl Repeats {
    pub(in crate::engine) fn new(clock: Clock, reconnects: watch::Receiver<()>) -> Self {
        let seen = HashMap::new();
        let state = Mutex::new(State { seen, reconnects });
        Self { clock, state }
    }

    /// Records that `condition` has occurred, and returns `true` if it is new.
    pub(in crate::engine) fn is_first(&self, condition: impl Hash) -> bool {
        let now = self.clock.now();
        let is_recent = |at: Timestamp| now.since(at) < QUIET_TIME;
        let State { seen, reconnects } = &mut *self.state.lock();
        if reconnects.borrow_and_update().has_changed() {
            seen.clear();
        }
        prune_if_full(seen, |at| is_recent(*at));
        let key = seen.hasher().hash_one(condition);
        !seen.insert(key, now).is_some_and(is_recent)
    }

    /// Makes the next occurrence of `condition` a new one.
    pub(in crate::engine) fn forget(&self, condition: impl Hash) {
        let seen = &mut self.state.lock().seen;
        seen.remove(&seen.hasher().hash_one(condition));
    }
}

/// Like `log!(warn, ..)`, but once for as long as the failure of a lock lasts.
macro_rules! warn_once {
    ($shared:expr, $event:ident, $message:literal, $lock:ident, $error:ident) => {
        if $shared.repeats.is_first((stringify!($event), &$lock)) {
            $crate::telemetry::log!(warn, $event, $message, $lock, $error);
        }
    };
}

pub(in crate::engine) use warn_once;
