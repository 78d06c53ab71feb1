//! Makes a hung holder and a hot lock visible, in the log and in the gauges.

pub(super) mod gauges;
mod holder;
mod streak;
pub(super) mod waits;
