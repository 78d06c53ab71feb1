//! The end of a client: stopping its loops, closing it, and the background work that both wait for.

pub(super) mod close;
pub(super) mod disconnect;
pub(super) mod exit;
pub(super) mod reaper;
pub(super) mod shutdown;
pub(super) mod stop;
