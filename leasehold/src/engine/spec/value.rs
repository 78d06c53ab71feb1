//! What the requests of a mutex with a value share with its guard.

use std::sync::atomic::AtomicBool;

use crate::model::Ttl;
use crate::op::value::Found;
use crate::sync::Mutex;

/// What a release tells the next holder.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Ending {
    /// The next holder gets the same report as this one.
    #[default]
    Unchanged,
    /// Like `Unchanged`, and the callers that wait for the value fail.
    Failed,
    Abandoned,
    Orderly,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ValueSettings {
    pub(crate) ttl: Option<Ttl>,
}

pub(crate) struct ValueState {
    pub(in crate::engine) value_ttl: Option<Ttl>,
    /// The reply to the last acquire request.
    pub(in crate::engine) found: Mutex<Found>,
    pub(in crate::engine) ending: Mutex<Ending>,
    /// The holder has read or written a value, and has not removed it.
    pub(in crate::engine) has_value: AtomicBool,
}

impl ValueState {
    pub(in crate::engine) fn new(settings: ValueSettings) -> Self {
        Self {
            value_ttl: settings.ttl,
            found: Mutex::default(),
            ending: Mutex::default(),
            has_value: AtomicBool::new(false),
        }
    }
}
