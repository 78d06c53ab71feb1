//! Which addresses of a host name an attempt tries, and in which order.

use std::net::SocketAddr;

#[derive(Clone)]
pub(super) enum AddressChoice {
    /// All of them, in the resolver's order.
    All,
    /// All of them in sorted order, from the one with this index.
    StartingAt(usize),
    Except(Vec<SocketAddr>),
    Only(SocketAddr),
}

impl AddressChoice {
    pub(super) fn allows(&self, address: &SocketAddr) -> bool {
        match self {
            Self::All | Self::StartingAt(_) => true,
            Self::Except(excluded) => !excluded.contains(address),
            Self::Only(only) => only == address,
        }
    }

    /// Returns the addresses to try, given the resolver's `answer`.
    pub(super) fn apply(&self, mut answer: Vec<SocketAddr>) -> Vec<SocketAddr> {
        match self {
            Self::All => {}
            Self::StartingAt(turn) => {
                let first = turn.checked_rem(answer.len()).unwrap_or(0);
                answer.sort();
                answer.rotate_left(first);
            }
            Self::Except(_) => answer.retain(|address| self.allows(address)),
            Self::Only(only) => answer = vec![*only],
        }
        answer
    }
}
