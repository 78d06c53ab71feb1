//! Replaces `calendar.rs` when the `calendar` feature is disabled.

use super::period::{LocalPeriod, Period};

#[derive(Clone, Debug)]
pub(crate) enum Calendar {}

impl Calendar {
    pub(super) fn is_cron(&self) -> bool {
        match *self {}
    }

    pub(super) fn is_started_by_cron(&self) -> bool {
        match *self {}
    }

    pub(super) fn changes_clocks_at(&self, _: u64) -> bool {
        match *self {}
    }

    pub(super) fn shortest_period(&self) -> Option<u64> {
        match *self {}
    }

    pub(super) fn to_local(&self, _: Period) -> Option<LocalPeriod> {
        match *self {}
    }

    pub(super) fn locate(&self, _: &LocalPeriod) -> Option<Period> {
        match *self {}
    }

    pub(super) fn bounds(&self, _: u64, _: u64) -> Option<[i64; 2]> {
        match *self {}
    }
}
