//! Lets a waiting candidate go first after this client's term has ended.
//!
//! A campaign that follows its own release reaches the store before any other candidate has been
//! notified, so a leader that hung or stepped down would be elected again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::context::prune::prune_if_full;
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::state::Engine;
use crate::model::{HoldId, Name, Timestamp};
use crate::op::election::{Keys, Read};
use crate::store::Store;
use crate::sync::Mutex;

/// How long after a term the client leaves the election to others.
const PAUSE: Duration = Duration::from_millis(500);

/// How often the client checks during that pause whether another candidate has been elected.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The terms of one client that ended less than [`PAUSE`] ago, and possibly some older ones.
#[derive(Debug, Default)]
pub(crate) struct EndedTerms(Mutex<HashMap<Name, EndedTerm>>);

#[derive(Clone, Debug)]
struct EndedTerm {
    hold: HoldId,
    paused_until: Timestamp,
    reason: EndReason,
}

/// How a term ended, which determines what the client knows about other candidates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EndReason {
    /// The reply to the release has told whether any were waiting.
    Released,
    /// A background release is about to tell that.
    Dropped,
    /// No reply will tell that, or the next campaign must pause in any case.
    Yielded,
}

/// Records the end of a term when it is dropped.
pub(crate) struct TermEnd {
    pub(in crate::engine) shared: Arc<Shared>,
    pub(in crate::engine) terms: Arc<EndedTerms>,
    pub(in crate::engine) hold: Arc<Hold>,
    pub(crate) reason: EndReason,
}

impl Drop for TermEnd {
    fn drop(&mut self) {
        let reason = self.hold.loss().map_or(self.reason, |_| EndReason::Yielded);
        let mut terms = self.terms.0.lock();
        let now = self.shared.clock.now();
        prune_if_full(&mut terms, |term| term.paused_until > now);
        let hold = self.hold.id().clone();
        let paused_until = now.after(PAUSE);
        terms.insert(
            self.hold.name().clone(),
            EndedTerm {
                hold,
                paused_until,
                reason,
            },
        );
    }
}

impl EndedTerms {
    /// Sleeps while another candidate for `name` may be on its way, but not beyond `deadline`.
    pub(crate) async fn let_others_go_first(
        &self,
        engine: &Engine,
        name: &Name,
        deadline: Timestamp,
    ) {
        let Some(term) = self.0.lock().get(name).cloned() else {
            return;
        };
        let shared = &engine.shared;
        let clock = shared.clock;
        let until = term.paused_until.min(deadline);
        let pause = async {
            if term.reason == EndReason::Dropped {
                shared.reaper.drained().await;
            }
            if term.reason != EndReason::Yielded && !engine.turns.is_contended(name, || clock.now())
            {
                return;
            }
            loop {
                clock.sleep_until(clock.now().after(POLL_INTERVAL)).await;
                let read = |store: &Store, options| store.submit(Read(Keys::new(name)), options);
                let current = shared.execute(read).await.ok().flatten();
                if current.is_some_and(|current| current.leader.hold != term.hold) {
                    return;
                }
            }
        };
        if clock.is_before(until) {
            clock.timeout_at(until, pause).await;
        }
    }
}
