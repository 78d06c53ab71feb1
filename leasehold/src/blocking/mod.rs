#![doc = include_str!("../manual/rustdoc_links.txt")]
#![doc = include_str!("../manual/blocking.md")]

mod active_run;
mod client;
mod counter;
mod credentials;
mod driver;
mod election;
mod exit_hook;
mod guard;
mod interrupt;
mod job;
mod latch;
mod leader_guard;
mod leader_observer;
mod lease;
mod multi;
mod mutex;
mod permit_semaphore;
mod recovery;
mod red_lock;
mod rw_lock;
mod scan;
mod semaphore;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod try_with;
mod value_guard;
mod value_mutex;

pub use active_run::ActiveRun;
pub use client::{Client, ClientBuilder};
pub use counter::{Counter, FloatCounter};
pub use election::Election;
pub use guard::{Guard, MutexGuard, Permit, ReadGuard, WriteGuard};
pub use interrupt::Interrupt;
pub use job::Job;
pub use latch::Latch;
pub use leader_guard::LeaderGuard;
pub use leader_observer::LeaderObserver;
pub use lease::Lease;
pub use multi::{Member, MultiGuard, MultiLock};
pub use mutex::{FairMutex, Mutex};
pub use permit_semaphore::PermitSemaphore;
pub use red_lock::{RedLock, RedLockGuard};
pub use rw_lock::RwLock;
pub use scan::Scan;
pub use semaphore::Semaphore;
pub use value_guard::ValueGuard;
pub use value_mutex::ValueMutex;
