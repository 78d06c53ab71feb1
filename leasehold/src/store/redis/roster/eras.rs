//! Tells a caller the era, and lets a client without holds notice the next one.
//!
//! A client *watches* a master while an [`Era`] is in use. It still leaves the roster when it is idle, but keeps
//! the name of an active client, so that an era after a flush has its floor. It checks in as soon as the server
//! reports a flush, or the connection ends.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::{Link, Roster, State};
use crate::error::Result;
use crate::model::Timestamp;
use crate::model::roster::{Era, Member, USUAL_PAUSE};
use crate::store::Clock;

/// The longest time for which a watching client is idle. An unused roster expires after a day, which starts an era.
const CHECK_IN_INTERVAL: Duration = Duration::from_secs(2 * 3600);

impl State {
    pub(super) fn is_watching(&self) -> bool {
        Arc::strong_count(&self.watch) > 1
    }

    /// Makes the client active. One that watches then checks in if the era has changed while it was idle.
    pub(super) fn activate(&mut self, now: Timestamp) -> &mut Member {
        let former = self.former.as_ref().filter(|_| self.is_watching());
        self.member
            .get_or_insert_with(|| former.map_or_else(|| Member::new(now), |it| it.successor(now)))
    }

    /// Keeps a watching client active while it has no connection, and makes it check in from time to time.
    pub(super) fn keep_watch(&mut self, now: Timestamp) {
        if !self.is_watching() || self.has_departed() {
            return;
        }
        let from = now.before(CHECK_IN_INTERVAL);
        if self.open_main().is_none() {
            self.resume(now);
        } else if self.member.is_some()
            || self
                .former
                .as_ref()
                .is_some_and(|it| it.is_used_since(from))
        {
            return;
        }
        self.activate(now).on_watch(now);
    }

    fn open_main(&self) -> Option<Arc<dyn Link>> {
        let main = self.main.as_ref().and_then(Weak::upgrade);
        main.filter(|it| it.connection().is_open())
    }
}

impl Roster {
    /// Returns the era. Unless it must be current, the client's latest knowledge suffices. Returns `None` if the
    /// client does without the roster.
    pub(in crate::store::redis) async fn era(
        &self,
        session: &Arc<impl Link>,
        is_current: bool,
        deadline: Timestamp,
    ) -> Result<Option<Era>> {
        let now = Clock::Boot.now();
        let from = if is_current {
            now
        } else {
            now.before(USUAL_PAUSE)
        };
        let decide = |state: &mut State, now| {
            if is_current {
                state.on_use();
            }
            let is_watching = state.is_watching();
            if state.has_departed() {
                return Some(None);
            }
            if is_watching && !is_current {
                let member = state.member.as_ref().or(state.former.as_ref());
                if let Some(era) = member.and_then(|it| it.last_era(&state.watch)) {
                    return Some(Some(era));
                }
            }
            state.activate(now).on_watch(now);
            let users = Arc::clone(&state.watch);
            let Some(member) = state.member(now) else {
                return Some(None);
            };
            member
                .last_era(&users)
                .filter(|_| member.has_reading_from(from))
                .map(Some)
        };
        self.await_decision(session, from, deadline, decide).await
    }

    /// Returns `true` if the client watches, and the server will report a flush to it.
    pub(super) fn awaits_flush(&self, state: &State) -> bool {
        let is_watching =
            state.is_watching() && !state.has_departed() && self.settings.key_tracking;
        is_watching && state.open_main().is_some_and(|it| it.track_flushes())
    }

    /// Makes a reading due if the server lists this client as active.
    pub(in crate::store::redis) fn on_flush(&self) {
        {
            let (mut state, now) = (self.state.lock(), Clock::Boot.now());
            if state.server.is_named && state.member.is_none() && !state.has_departed() {
                state.activate(now).on_watch(now);
            }
        }
        self.repeat_reading();
    }
}
