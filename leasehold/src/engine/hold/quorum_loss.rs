//! Decides which lost hold of a RedLock reports the loss of the whole lock.

use std::sync::Arc;

use crate::engine::spec::hold::HoldSpec;
use crate::model::lease::LossReason;
use crate::sync::Mutex;
use crate::telemetry::Telemetry;

/// Counts the holds of one RedLock guard that are not known to be lost.
#[derive(Debug)]
pub(in crate::engine) struct QuorumLoss {
    quorum: usize,
    /// `None` once the loss has been reported.
    holds: Mutex<Option<usize>>,
}

impl QuorumLoss {
    /// Starts with a number of `holds`, each of which must then be [linked](super::Hold::link).
    pub(in crate::engine) fn new(quorum: usize, holds: usize) -> Arc<Self> {
        Arc::new(Self {
            quorum,
            holds: Mutex::new(Some(holds)),
        })
    }

    /// Counts a further hold, which must then be linked too.
    pub(in crate::engine) fn add(&self) {
        if let Some(holds) = &mut *self.holds.lock() {
            *holds += 1;
        }
    }

    /// Subtracts a lost hold. Returns `true` for the first one that leaves no majority.
    fn subtract(&self) -> bool {
        let mut holds = self.holds.lock();
        let before = *holds;
        *holds = before
            .map(|holds| holds - 1)
            .filter(|left| *left >= self.quorum);
        before.is_some() && holds.is_none()
    }
}

/// Reports that the hold of `spec` is lost, unless it is a vote whose RedLock is not lost with it.
///
/// A vote has no `quorum` while no guard relies on it.
pub(in crate::engine) fn report_loss(
    telemetry: &Arc<Telemetry>,
    spec: &HoldSpec,
    quorum: Option<&QuorumLoss>,
    reason: LossReason,
) {
    if !spec.settings.is_vote || quorum.is_some_and(QuorumLoss::subtract) {
        telemetry.lost(&spec.name, &spec.id, reason);
    }
}
