//! Workloads that run under injected faults, and the checks of their histories.

pub mod history;
pub mod long_holds;
pub mod nemesis;
mod observer;
pub mod run;
pub mod worker;
pub mod workload;
