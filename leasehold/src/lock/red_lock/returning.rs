//! Releases a `RedLock` on its servers concurrently.

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::engine::Held;
use crate::engine::ballot::Count;
use crate::engine::returning::{Return, Returned};
use crate::engine::several::background;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Boxed;

/// Holds that are being given back, whoever waits for that.
pub(super) struct Returns {
    said: Count<Returned>,
    /// How many have an errand.
    sent: usize,
    asked: FuturesUnordered<Boxed<'static, Result<()>>>,
    until: Timestamp,
}

impl Returns {
    /// Fewer than `enough` answers decide nothing.
    pub(super) fn of(holds: Vec<Held>, enough: usize) -> Self {
        let mut returns = Self {
            said: Count::new(holds.len()),
            sent: 0,
            asked: FuturesUnordered::new(),
            until: Timestamp::from_origin(Duration::ZERO),
        };
        for held in holds {
            let back = Return::of(held);
            returns.until = returns.until.max(back.until());
            match back.send(returns.said.ballot()) {
                None => returns.sent += 1,
                Some(back) => returns.asked.push(Box::pin(back.finish())),
            }
        }
        let enough = enough.saturating_sub(returns.asked.len());
        returns.said.expect(enough);
        returns
    }

    /// How many have not answered.
    pub(super) fn len(&self) -> usize {
        self.sent + self.asked.len()
    }

    /// How long it is tried.
    pub(super) fn until(&self) -> Timestamp {
        self.until
    }

    /// What came of one of them; none when all have answered. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Result<()>> {
        loop {
            let said = tokio::select! {
                biased;
                said = self.said.next(), if self.sent > 0 => said,
                Some(released) = self.asked.next() => return Some(released),
                else => return None,
            };
            self.sent -= 1;
            match said {
                Returned::Freed => return Some(Ok(())),
                Returned::Lost(reason) => return Some(Err(Error::Lost(reason))),
                Returned::Unheard(back) => self.asked.push(Box::pin(back.finish())),
            }
        }
    }

    /// Lets the rest be given back in the background.
    pub(super) fn go_on(self) {
        background(self.asked);
    }
}
