//! The marker types that select the fairness of a mutex.

/// The fairness policy of a [`Mutex`](crate::Mutex): [`Unfair`] or [`Fair`].
///
/// This trait is sealed and cannot be implemented outside this crate.
#[doc(alias = "Fairness")]
pub trait Order: Sealed {}

/// Marks a mutex that is granted to the first request that arrives after a release.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::exhaustive_enums, reason = "uninhabited marker type")]
pub enum Unfair {}

/// Marks a mutex that is granted to waiters in FIFO order.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::exhaustive_enums, reason = "uninhabited marker type")]
pub enum Fair {}

impl Order for Unfair {}
impl Order for Fair {}
impl Sealed for Unfair {}
impl Sealed for Fair {}

use sealed::Sealed;

#[expect(unnameable_types, reason = "this seals the trait")]
mod sealed {
    pub trait Sealed: Copy + std::fmt::Debug + 'static {}
}
