//! A snapshot of the released Rust API, in the form of a program that uses all of it.
//!
//! It forwards to every function with the released signature, and names every field, variant and
//! implemented trait. The compiler is the check: additions and internal moves compile, and a
//! breaking change does not. The parts up to 0.1.1 were generated from rustdoc JSON.
#![allow(
    dead_code,
    deprecated,
    dropping_copy_types,
    dropping_references,
    clippy::drop_non_drop,
    clippy::semicolon_if_nothing_returned,
    clippy::single_match,
    reason = "this code is only type-checked"
)]

mod blocking;
mod connecting;
mod elections;
mod jobs;
mod locks;
mod spawning;
mod sync_futures;
mod testing;
mod v0_1_1;
mod v0_1_1_blocking;
mod v0_1_2;
mod v0_1_2_blocking;
mod v0_1_3;
mod v0_1_3_blocking;
mod v0_1_4;
mod v0_1_4_blocking;
mod v0_1_5;
mod v0_1_6;
mod values;

/// Requires that a future can still be spawned on a multi-threaded runtime.
fn send<F: Future + Send>(future: F) -> F {
    future
}
