//! RedLock: one lock that is held on a majority of independent servers.
//!
//! Each server is a [`Node`], whose vote is one `Attempt`. The [`machine`] decides when a call votes,
//! reads or waits, and the [`driver`] sends its requests. The resulting [`QuorumHold`] keeps trying
//! to acquire the lock on the remaining servers.

mod acquire;
mod adopt;
mod distinct;
mod driver;
mod fan_out;
mod inspect;
mod listener;
mod machine;
mod maintain;
mod node;
mod release;
mod vote;
mod voting;

pub(crate) use acquire::acquire;
pub(crate) use adopt::adopt;
pub(crate) use fan_out::query;
pub(crate) use inspect::inspect;
pub(crate) use maintain::QuorumHold;
pub(crate) use node::{Node, Nodes};
pub(crate) use release::{extend, release};
