//! The I/O of one connection.

pub(super) mod driver;
pub(super) mod handle;
pub(super) mod pipeline;
pub(super) mod window;
