//! What every store promises: one suite, run on each of them.

#[macro_use]
mod suite;
mod any;
mod counter;
mod fair;
mod latch;
mod multi;
mod mutex;
mod permits;
mod rw;
mod semaphore;
