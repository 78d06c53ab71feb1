//! RedLock: one lock that is held on a majority of independent servers.
//!
//! Each server is a [`Node`], whose vote is one `Attempt`. [`acquire`](fn@acquire) runs
//! rounds of votes until a majority grants the lock. The resulting [`QuorumHold`] keeps trying to
//! acquire the lock on the remaining servers.

mod acquire;
mod distinct;
mod fan_out;
mod inspect;
mod maintain;
mod node;
mod release;
mod round;
mod tie;
mod vote;

pub(crate) use acquire::acquire;
pub(crate) use fan_out::query;
pub(crate) use inspect::inspect;
pub(crate) use maintain::QuorumHold;
pub(crate) use node::{Node, Nodes};
pub(crate) use release::{extend, release};
