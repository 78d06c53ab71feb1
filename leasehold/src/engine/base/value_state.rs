//! What the requests of a mutex with a value share with its guard.

use crate::op::value::Found;
use crate::sync::Mutex;

/// What a release tells the next holder.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Ending {
    /// The next holder gets the same report as this one.
    #[default]
    Unchanged,
    Abandoned,
    Orderly,
}

#[derive(Default)]
pub(crate) struct ValueState {
    /// The reply to the last acquire request.
    pub(in crate::engine) found: Mutex<Found>,
    pub(in crate::engine) ending: Mutex<Ending>,
}
