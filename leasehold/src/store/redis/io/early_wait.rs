//! Writes `WAIT` behind a batch of acquires, so that their callers need no second round trip.
//!
//! `WAIT` blocks the connection, even if every lock in the batch is busy. The connection therefore
//! writes an early one only if its last `WAIT`, early or shared, has succeeded promptly.
//!
//! A `WAIT` blocks from the reply before it until its own. That time depends neither on the link's
//! round trip nor on when a caller polls.

use std::time::Duration;

use tokio::sync::watch;

use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::resp::{Commands, Value, cmd};

/// For how long a prompt `WAIT` may block its connection.
const PROMPT: Duration = Duration::from_millis(20);

/// How a request waits for a number of replicas.
#[derive(Clone, Copy)]
pub(crate) enum Wait {
    None,
    /// An early `WAIT` should follow the request's batch and its trailer.
    Early(u32),
    /// The request's last command is the shared `WAIT`.
    Shared(u32),
}

/// The result of a `WAIT` that was written after a request, on the same connection.
pub(crate) struct Acknowledgment(watch::Receiver<bool>);

impl Acknowledgment {
    /// Returns `false` if the `WAIT` has failed, or has counted too few replicas.
    pub(super) async fn succeeds(mut self) -> bool {
        self.0.wait_for(|&is_enough| is_enough).await.is_ok()
    }
}

/// The state of one connection.
#[derive(Default)]
pub(super) struct EarlyWait {
    /// Set if the latest `WAIT` to end has succeeded promptly, and none has started since.
    is_allowed: bool,
    in_flight: Option<InFlight>,
    /// The arrival of the latest reply to the no-op writes before the shared `WAIT`, even if it is an error.
    shared_blocks_since: Option<Timestamp>,
}

struct InFlight {
    replicas: u32,
    /// The arrival of the latest reply. The server starts the `WAIT` after the last one before it.
    blocks_since: Timestamp,
    is_enough: watch::Sender<bool>,
}

impl EarlyWait {
    /// Returns the command to write, if one is allowed now.
    pub(super) fn start(&mut self, replicas: u32) -> Option<Commands> {
        if self.in_flight.is_some() || !self.is_allowed {
            return None;
        }
        self.is_allowed = false;
        self.in_flight = Some(InFlight {
            replicas,
            blocks_since: Clock::Boot.now(),
            is_enough: watch::Sender::new(false),
        });
        let timeout = PROMPT.as_millis().to_string();
        Some(cmd(&["WAIT", &replicas.to_string(), &timeout]))
    }

    /// Returns the `WAIT` that follows the request whose reply has just arrived. Replies arrive in
    /// order, so any `WAIT` that is still in flight was written after that request.
    pub(super) fn on_other_reply(&mut self) -> Option<Acknowledgment> {
        let wait = self.in_flight.as_mut()?;
        wait.blocks_since = Clock::Boot.now();
        Some(Acknowledgment(wait.is_enough.subscribe()))
    }

    pub(super) fn on_reply(&mut self, reply: &Value) {
        if let Some(wait) = self.in_flight.take() {
            let is_enough = counts_at_least(reply, wait.replicas);
            self.is_allowed = is_enough && is_prompt(wait.blocks_since);
            wait.is_enough.send_replace(is_enough);
        }
    }

    /// Forbids an early `WAIT`, because the replicas may have become slow.
    pub(super) fn on_shared_start(&mut self) {
        self.is_allowed = false;
    }

    pub(super) fn on_reply_before_shared(&mut self) {
        self.shared_blocks_since = Some(Clock::Boot.now());
    }

    /// A `WAIT` without a no-op before it is never prompt, because the replicas had a head start.
    pub(super) fn on_shared_reply(&mut self, reply: &Value, replicas: u32) {
        let blocks_since = self.shared_blocks_since.take();
        self.is_allowed = counts_at_least(reply, replicas) && blocks_since.is_some_and(is_prompt);
    }
}

fn counts_at_least(reply: &Value, replicas: u32) -> bool {
    matches!(reply, Value::Int(count) if *count >= i64::from(replicas))
}

/// Returns `true` if a `WAIT` has ended within [`PROMPT`]. Its timeout does not ensure that, because
/// an idle server notices a timeout up to 100 ms late.
fn is_prompt(blocks_since: Timestamp) -> bool {
    Clock::Boot.is_before(blocks_since.after(PROMPT))
}
