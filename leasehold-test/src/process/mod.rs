//! Child processes, and the clocks, namespaces and file systems that a test can give them.

pub(crate) mod clock;
pub mod holder;
pub(crate) mod isolation;
pub mod peer;
mod signal;
pub(crate) mod tmpfs;

pub(crate) use signal::signal;
