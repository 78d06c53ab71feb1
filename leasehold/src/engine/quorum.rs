//! Several holds that are one for whoever works under them, as long as enough of them last.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::Hold;
use crate::model::lease::LeaseState;
use crate::model::quorum::may_join;
use crate::model::reached;
use crate::sync::{Mutex, MutexGuard};

/// Holds of which so many are needed.
pub(crate) struct Quorum {
    need: usize,
    holds: Mutex<Vec<Arc<Hold>>>,
    /// Tells that one more has joined.
    joined: Notify,
}

/// What a hold is watched for.
#[derive(Clone, Copy)]
enum Sign {
    Lost,
    /// Lost or given back.
    Over,
    /// At most so much is left.
    Within(Duration),
}

impl Sign {
    fn is_on(self, hold: &Hold) -> bool {
        match self {
            Self::Lost => hold.loss().is_some(),
            Self::Over => hold.over().is_some(),
            Self::Within(margin) => hold.remaining() <= margin,
        }
    }

    async fn of(self, hold: &Hold) {
        match self {
            Self::Lost => hold.lost().await,
            Self::Over => hold.ended().await,
            Self::Within(margin) => hold.ends_within(margin).await,
        }
    }
}

impl Quorum {
    /// Holds that are all needed.
    pub(crate) fn all(holds: Vec<Arc<Hold>>) -> Self {
        Self::of(holds.len(), holds)
    }

    pub(crate) fn of(need: usize, holds: Vec<Arc<Hold>>) -> Self {
        Self {
            need,
            holds: Mutex::new(holds),
            joined: Notify::new(),
        }
    }

    /// Counts one more hold, that was asked for while enough of the others lasted. False if too
    /// few last now: then somebody else may have had the lock before this hold was made.
    pub(crate) fn join(&self, hold: &Arc<Hold>) -> bool {
        let mut holds = self.lock();
        let lasts = |hold: &Arc<Hold>| hold.over().is_none();
        let lasting = holds.iter().filter(|hold| lasts(hold)).count();
        if !may_join(self.need, lasting) {
            return false;
        }
        holds.retain(lasts);
        holds.push(Arc::clone(hold));
        drop(holds);
        self.joined.notify_waiters();
        true
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Hold>>> {
        self.holds.lock()
    }

    /// All that are counted now.
    pub(crate) fn holds(&self) -> Vec<Arc<Hold>> {
        self.lock().clone()
    }

    /// Returns when one more has joined since `joined` was called.
    pub(crate) fn joined(&self) -> Notified<'_> {
        self.joined.notified()
    }

    /// How far as many as are needed may be relied upon.
    pub(crate) fn state(&self) -> LeaseState {
        let trust = |state: LeaseState| match state {
            LeaseState::Held => 3,
            LeaseState::Uncertain => 2,
            LeaseState::Released => 1,
            LeaseState::Lost => 0,
        };
        let holds = self.lock();
        let states = holds.iter().map(|hold| trust(hold.state()));
        match reached(self.need, states) {
            Some(3) => LeaseState::Held,
            Some(2) => LeaseState::Uncertain,
            Some(1) => LeaseState::Released,
            Some(_) | None => LeaseState::Lost,
        }
    }

    pub(crate) fn remaining(&self) -> Duration {
        let holds = self.lock();
        let left = holds.iter().map(|hold| hold.remaining());
        reached(self.need, left).unwrap_or_default()
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn deadline(&self) -> crate::model::Timestamp {
        let holds = self.lock();
        let deadlines = holds.iter().map(|hold| hold.deadline());
        reached(self.need, deadlines).unwrap_or(crate::model::Timestamp::NEVER)
    }

    /// Why too many were lost, if they were.
    pub(crate) fn loss(&self) -> Option<&'static str> {
        self.why(Hold::loss)
    }

    /// Why too few last, if so.
    pub(crate) fn over(&self) -> Option<&'static str> {
        self.why(Hold::over)
    }

    fn why(&self, why: impl Fn(&Hold) -> Option<&'static str>) -> Option<&'static str> {
        let holds = self.lock();
        let reasons: Vec<_> = holds.iter().filter_map(|hold| why(hold)).collect();
        let left = holds.len() - reasons.len();
        reasons.first().copied().filter(|_| left < self.need)
    }

    pub(crate) async fn lost(&self) {
        self.wait(Sign::Lost).await;
    }

    pub(crate) async fn ended(&self) {
        self.wait(Sign::Over).await;
    }

    pub(crate) async fn ends_within(&self, margin: Duration) {
        self.wait(Sign::Within(margin)).await;
    }

    /// Returns once the sign is on so many that the others are too few.
    async fn wait(&self, sign: Sign) {
        loop {
            // Made before the look, so that nobody joins in between.
            let joined = self.joined();
            let mut rest = self.holds();
            rest.retain(|hold| !sign.is_on(hold));
            if rest.len() < self.need {
                return;
            }
            let signs = rest.iter().map(|hold| sign.of(hold));
            let mut signs = signs.collect::<FuturesUnordered<_>>();
            tokio::select! {
                _ = signs.next() => {}
                () = joined => {}
            }
        }
    }
}

impl fmt::Debug for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quorum")
            .field("need", &self.need)
            .field("holds", &self.lock().len())
            .finish()
    }
}
