//! Stores the fencing token of a round on a majority of the servers that have granted the lock.
//!
//! The token is the highest that the first majority has issued. A later grant often has a higher one,
//! and adopting that costs another round trip. The round does so only once its writes are overdue.

use super::Step;
use super::protocol::Action;
use crate::error::{Error, Result};
use crate::model::Token;
use crate::model::quorum::supports_token;

/// What a round knows about the token counter of a server that has granted the lock.
pub(super) struct Counter {
    issued: Token,
    requested: Token,
    stored: Token,
    /// The permanent error of a write.
    rejection: Option<Box<Error>>,
}

impl Counter {
    pub(super) fn new(issued: Token) -> Self {
        Self {
            issued,
            requested: issued,
            stored: issued,
            rejection: None,
        }
    }

    pub(super) fn on_stored(&mut self, result: Result<Token>) {
        match result {
            Ok(token) => self.stored = self.stored.max(token),
            Err(error) if error.is_retryable() => {}
            Err(error) => self.rejection = Some(Box::new(error)),
        }
    }
}

/// The counters of all grants, with their servers.
pub(super) struct Counters<'a>(pub(super) Vec<(usize, &'a mut Counter)>);

impl Counters<'_> {
    /// Returns `None` if the lock is not fenced.
    pub(super) fn highest_issued(&self) -> Option<Token> {
        self.0.iter().map(|(_, counter)| counter.issued).max()
    }

    pub(super) fn raise_to(&mut self, token: Token, step: &mut Step<'_>) {
        for (server, counter) in &mut self.0 {
            if counter.requested < token {
                counter.requested = token;
                step.actions.push(Action::Store(*server, token));
            }
        }
    }

    /// Returns the token that the most servers support, and those servers.
    pub(super) fn best_supported(&self) -> (Vec<usize>, Option<Token>) {
        let supporters = |token| {
            let counters = self.0.iter();
            let supporting = counters
                .filter(|(_, counter)| supports_token(counter.issued, counter.stored, &token));
            (
                supporting.map(|(server, _)| *server).collect::<Vec<_>>(),
                Some(token),
            )
        };
        let candidates = self.0.iter().map(|(_, counter)| supporters(counter.stored));
        candidates
            .max_by_key(|(servers, token)| (servers.len(), *token))
            .unwrap_or_default()
    }

    pub(super) fn rejections(&self) -> impl Iterator<Item = &Error> {
        self.0
            .iter()
            .filter_map(|(_, counter)| counter.rejection.as_deref())
    }

    /// Returns the error of a round that has run out of time or servers.
    pub(super) fn too_few(&self, servers: usize) -> Error {
        let stored = self.best_supported().0.len();
        let rejections: Vec<_> = self
            .rejections()
            .map(|error| format!("; one replied: {error}"))
            .collect();
        Error::unavailable(format!(
            "only {stored} of {servers} servers stored the fencing token; a quorum is required{}",
            rejections.concat()
        ))
    }
}
