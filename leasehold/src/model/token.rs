//! Fencing tokens.

use std::fmt;
use std::num::TryFromIntError;

/// A fencing token: a number that increases with every fenced acquisition of a lock.
///
/// Store the token in the protected resource before or with your first read, and send it with each
/// write. The resource must reject any token lower than the highest it has seen. See
/// [`manual::fencing`](crate::manual::fencing) for examples.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let mutex = client.mutex("lock:orders:42").fenced();
/// let guard = mutex.lock().await?;
/// let first = guard.token().unwrap();
/// guard.release().await?;
/// let guard = mutex.lock().await?;
/// assert!(guard.token().unwrap() > first);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "FencingToken")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(u64);

impl Token {
    /// Creates a token from a number, such as one read from a database.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the token as a number. Tokens issued by Redis always fit in an `i64`.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl From<u64> for Token {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<Token> for u64 {
    fn from(token: Token) -> Self {
        token.0
    }
}

impl TryFrom<i64> for Token {
    type Error = TryFromIntError;

    fn try_from(number: i64) -> Result<Self, Self::Error> {
        number.try_into().map(Self)
    }
}

/// Converts a token for an SQL `BIGINT`. This succeeds for every token that a store issues.
impl TryFrom<Token> for i64 {
    type Error = TryFromIntError;

    fn try_from(token: Token) -> Result<Self, Self::Error> {
        token.0.try_into()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
