//! The stores that tests run on: Redis servers, their topologies, and the programs around them.

pub mod backend;
pub mod cluster;
pub(crate) mod daemon;
pub mod deployment;
pub mod group;
pub(crate) mod partition;
pub(crate) mod port;
pub mod server;
pub(crate) mod server_args;
pub mod test_ca;
pub mod topology;
