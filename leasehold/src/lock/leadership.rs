//! A handle to one term of a leader.

use std::fmt;

use super::lease::Lease;
use crate::engine::election::Publisher;
use crate::error::Result;
use crate::model::Token;
use crate::model::leader::check_value;

/// A handle to the current term, which [`Election::run`](crate::Election::run) passes to its work.
///
/// It is cheap to clone, for example for a spawned task. Unlike a
/// [`LeaderGuard`](crate::LeaderGuard), it does not keep the candidate elected.
#[derive(Clone)]
pub struct Leadership {
    publisher: Publisher,
}

impl Leadership {
    pub(super) fn new(publisher: Publisher) -> Self {
        Self { publisher }
    }

    /// Returns the term: a [fencing token](crate::manual::fencing) that is greater than that of
    /// every earlier leader.
    #[doc(alias = "token", alias = "epoch")]
    #[must_use]
    pub fn term(&self) -> Token {
        self.publisher.term
    }

    /// Publishes a new value of up to 4096 bytes for the rest of this term.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`LeaderGuard::set_value`](crate::LeaderGuard::set_value). After
    /// a resignation, the error is [`Lost`](crate::Error::Lost).
    ///
    /// # Cancel safety
    ///
    /// Same as [`LeaderGuard::set_value`](crate::LeaderGuard::set_value).
    #[doc(alias = "proclaim")]
    pub async fn set_value(&self, value: &str) -> Result<()> {
        check_value(value)?;
        self.publisher.set_value(value).await
    }

    /// Returns the [`Lease`], which tells whether and for how long this term is still valid.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(&self.publisher.hold)
    }
}

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leadership")
            .field("term", &self.term())
            .field("lease", &self.lease())
            .finish()
    }
}
