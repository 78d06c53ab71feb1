//! The Leasehold user manual.
//!
//! | Page | Contents |
//! |---|---|
//! | [`choosing`] | Which lock type, store and settings to use |
//! | [`connecting`] | URLs, TLS, Sentinel and Cluster |
//! | [`services`] | Managed services, proxies and Redis-compatible servers |
//! | [`guarantees`] | What is and is not guaranteed under each failure |
//! | [`leases_and_loss`] | Lease renewal, and detecting a lost lock |
//! | [`cancelling`] | Cancel safety and graceful shutdown |
//! | [`fencing`] | Rejecting stale writes with fencing tokens |
//! | [`values`] | Values that only the holder can write, single flight and abandoned locks |
//! | [`leader_election`] | Electing one process as the leader, and following it |
//! | [`reentrancy`] | Reentrant locking, owners, and transferring a lock |
//! | [`jobs`] | Running scheduled work once across replicas |
//! | [`blocking`](crate::blocking) | Using locks from synchronous code |
//! | [`testing`] | Testing your code without a Redis server |
//! | [`serializing`] | IDs, tokens and status reports as text and JSON |
//! | [`operations`] | ACLs, persistence, eviction and `leasehold doctor` |
//! | [`observing`] | Spans, events and metrics |
//! | [`the_command`] | The `leasehold` CLI and its exit codes |
//! | [`recipes`] | Using the CLI with cron, systemd and Kubernetes |
//! | [`from_redisson`] | Redisson's methods and their Leasehold equivalents |
//! | [`glossary`] | Terms used in the documentation, API and telemetry |

#[doc = include_str!("cancelling.md")]
pub mod cancelling {}

#[doc = include_str!("choosing.md")]
pub mod choosing {}

#[doc = include_str!("connecting.md")]
pub mod connecting {}

#[doc = include_str!("fencing.md")]
pub mod fencing {}

#[doc = include_str!("from_redisson.md")]
pub mod from_redisson {}

#[doc = include_str!("glossary.md")]
pub mod glossary {}

#[doc = include_str!("guarantees.md")]
pub mod guarantees {}

#[doc = include_str!("jobs.md")]
pub mod jobs {}

#[doc = include_str!("leader_election.md")]
pub mod leader_election {}

#[doc = include_str!("leases_and_loss.md")]
pub mod leases_and_loss {}

#[doc = include_str!("observing.md")]
pub mod observing {}

#[doc = include_str!("operations.md")]
pub mod operations {}

#[doc = include_str!("recipes.md")]
pub mod recipes {}

#[doc = include_str!("reentrancy.md")]
pub mod reentrancy {}

#[doc = include_str!("serializing.md")]
pub mod serializing {}

#[doc = include_str!("services.md")]
pub mod services {}

#[doc = include_str!("testing.md")]
pub mod testing {}

#[doc = include_str!("the_command.md")]
pub mod the_command {}

#[doc = include_str!("values.md")]
pub mod values {}

// Compile the README's examples as doctests. Its path differs in the packaged crate.
#[cfg(doctest)]
#[doc = include_str!(concat!("../../", env!("CARGO_PKG_README")))]
mod readme {}
