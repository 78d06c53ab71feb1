//! The simulated clock, threads, resolver and sockets. All of them run on one real thread.

pub mod dns;
pub mod socket;
pub(crate) mod thread;
pub mod time;

pub use thread::{Host, Suspension, next_timer, run_one_thread};
