//! A command connection to a master, and the state that lasts as long as it does.

mod blocking;
pub(super) mod connection;
pub(super) mod data_writes;
pub(super) mod demotion;
pub(super) mod epoch;
pub(super) mod map_digest;
pub(super) mod native;
pub(super) mod outage;
pub(super) mod peers;
pub(super) mod replicas;
pub(super) mod state;
pub(super) mod tracking;
mod wait_progress;
