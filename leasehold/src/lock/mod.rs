//! The public lock types: handles, guards, leases and status reports.

mod counter;
pub mod fair;
mod float_counter;
pub mod guard;
mod holder;
mod latch;
mod lease;
mod multi;
mod mutex;
mod options;
mod permit_semaphore;
mod red_lock;
mod rw_lock;
mod semaphore;
mod status;
mod survey;

pub use counter::Counter;
pub use fair::FairMutex;
pub use float_counter::FloatCounter;
pub use guard::{MutexGuard, Permit, ReadGuard, WriteGuard};
pub use holder::Holder;
pub use latch::Latch;
pub use lease::Lease;
pub use multi::{Member, MultiGuard, MultiHold, MultiLock};
pub use mutex::Mutex;
pub use permit_semaphore::PermitSemaphore;
pub use red_lock::{RedLock, RedLockGuard};
pub use rw_lock::RwLock;
pub use semaphore::Semaphore;
pub use status::Status;
