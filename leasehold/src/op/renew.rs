//! Batch renewal of holds.

use super::{Args, KeyList, Keyspace, Operation, Script, scripts};
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Now, Ttl};

/// One hold of a batch. Without a TTL, it is only checked.
#[derive(Clone, Debug)]
pub(crate) struct Renewal {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
    pub(crate) ttl: Option<Ttl>,
}

impl Renewal {
    pub(crate) fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str())
            .number(self.ttl.map_or(0, Ttl::as_millis));
    }

    /// Extends the lock's TTL, unless this is only a check.
    pub(crate) fn extend_ttl(&self, state: &mut Keyspace, now: Now) {
        if let Some(ttl) = self.ttl {
            state.extend_ttl(self.name.as_str(), ttl.as_millis(), now.mono_ms);
        }
    }
}

/// Returns `true` if a batch with the reply `held` has extended any lease.
pub(crate) fn extends_any<'a>(batch: impl IntoIterator<Item = &'a Renewal>, held: &[bool]) -> bool {
    let mut both = batch.into_iter().zip(held);
    both.any(|(renewal, held)| *held && renewal.ttl.is_some())
}

/// Renews many holds that are fields of hashes, all in one slot. Replies whether each is held, in
/// order.
#[derive(Clone, Debug)]
pub(crate) struct Batch(pub(crate) Vec<Renewal>);

impl Operation for Batch {
    const SCRIPT: Script = scripts::RENEW;
    type Reply = Vec<bool>;

    fn keys(&self) -> KeyList<'_> {
        self.0.iter().map(|renewal| renewal.name.as_str()).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.iter().for_each(|renewal| renewal.args(out));
    }

    fn needs_replication(&self, held: &Vec<bool>) -> bool {
        extends_any(&self.0, held)
    }

    fn reports_loss(&self, held: &Vec<bool>) -> bool {
        held.contains(&false)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Vec<bool>> {
        let renewed = |renewal: &Renewal| {
            let key = renewal.name.as_str();
            let count = match state.count(key, renewal.hold.as_str()) {
                Ok(count) => count,
                Err(Error::Protocol(_)) => 0,
                Err(other) => return Err(other),
            };
            let held = count > 0;
            if held {
                renewal.extend_ttl(state, now);
            }
            Ok(held)
        };
        self.0.iter().map(renewed).collect()
    }
}
