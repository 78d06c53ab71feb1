//! A client with one caller. It applies the library's own [`Member`] as the store and the engine do.

use std::time::Duration;

use super::server::Server;
use super::{Flaw, LEASE, ticks};
use crate::model::Timestamp;
use crate::model::roster::{Checked, Grant, Member, Restore, Trailer, Verdict};

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Client {
    pub(super) member: Option<Member>,
    pub(super) caller: Caller,
    /// How many more acquires the caller may start.
    attempts: u8,
    pub(super) is_disconnected: bool,
    /// The client's events in this tick. No two of them have the same timestamp.
    pub(super) events: u8,
    /// When the latest check of a new era began.
    new_era_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) enum Caller {
    #[default]
    Idle,
    /// The server has granted the lock, but the caller does not rely on that yet.
    Granted(Reply),
    /// The grant counts if its key lasts until this tick.
    Vetting(u8),
    /// The caller works until this tick, even if it has lost the lock.
    Working { until: u8, is_lost: bool },
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Reply {
    queued_at: Timestamp,
    read_at: Option<Timestamp>,
    process: u8,
    open_era: Option<String>,
    evictions: Option<u64>,
    is_vetted: bool,
}

impl Client {
    pub(super) fn new(attempts: u8) -> Self {
        Self {
            attempts,
            ..Self::default()
        }
    }
}

/// A client's view of the world during one step.
pub(super) struct Turn<'a> {
    pub(super) id: usize,
    pub(super) client: &'a mut Client,
    pub(super) server: &'a mut Server,
    pub(super) tick: u8,
    pub(super) flaw: Option<Flaw>,
}

fn tick_of(time: Timestamp) -> u8 {
    time.since_origin().as_secs().try_into().unwrap()
}

impl Turn<'_> {
    fn now(&mut self) -> Timestamp {
        self.client.events += 1;
        let offset = Duration::from_micros(self.client.events.into());
        Timestamp::from_origin(ticks(self.tick) + offset)
    }

    fn has_key(&self) -> bool {
        self.server
            .data
            .key
            .is_some_and(|(owner, _)| owner == self.id)
    }

    fn roll_back(&mut self) {
        if self.has_key() {
            self.server.data.key = None;
        }
        self.client.caller = Caller::Idle;
    }

    pub(super) fn acquire(&mut self) -> Option<()> {
        let is_vetted = match self.client.caller {
            Caller::Idle => {
                self.client.attempts = self.client.attempts.checked_sub(1)?;
                false
            }
            Caller::Vetting(until) if until <= self.tick && self.has_key() => true,
            Caller::Vetting(_) if !self.has_key() => {
                self.roll_back();
                return Some(());
            }
            _ => return None,
        };
        let now = self.now();
        let member = self.client.member.get_or_insert_with(|| Member::new(now));
        member.on_request(ticks(LEASE), now);
        if self.server.data.key.is_none() || is_vetted {
            self.server.data.key = Some((self.id, self.tick + LEASE));
            self.client.caller = Caller::Granted(Reply {
                queued_at: now,
                read_at: None,
                process: self.server.process,
                open_era: self.server.open_era(),
                evictions: self.server.evictions,
                is_vetted,
            });
        }
        Some(())
    }

    /// Lets the caller read its reply, which it may do at any later time.
    pub(super) fn judge(&mut self) -> Option<()> {
        let Caller::Granted(mut reply) = self.client.caller.clone() else {
            return None;
        };
        let until = tick_of(reply.queued_at) + LEASE;
        let has_missed_check = self.client.new_era_at > Some(reply.queued_at);
        if reply.process != self.server.process || until <= self.tick {
            self.roll_back();
            return Some(());
        }
        let now = self.now();
        let member = self.client.member.as_mut()?;
        let verdict = member.judge(&Grant {
            queued_at: reply.queued_at,
            read_at: reply.read_at,
            trailer: Trailer {
                open_era: reply.open_era.as_deref().map(str::as_bytes),
                evictions: reply.evictions,
            },
            is_vetted: reply.is_vetted,
        });
        match verdict {
            Verdict::Undecided if reply.read_at.is_some() => return None,
            Verdict::Undecided => {
                member.want_reading(now);
                reply.read_at = Some(now);
                self.client.caller = Caller::Granted(reply);
            }
            Verdict::Counts if !has_missed_check => {
                let is_lost = false;
                self.client.caller = Caller::Working { until, is_lost };
            }
            Verdict::Counts | Verdict::Paused(_) => self.roll_back(),
            Verdict::Tentative(until) => self.client.caller = Caller::Vetting(tick_of(until)),
        }
        Some(())
    }

    /// Takes a reading if one is due in this tick.
    pub(super) fn read(&mut self) -> Option<()> {
        let now = self.now();
        let member = self.client.member.as_mut()?;
        // The clock does not advance within a tick, so a closed era is read once in each.
        let due = member
            .next_reading()
            .since_origin()
            .as_millis()
            .div_ceil(1000);
        (due <= self.tick.into()).then_some(())?;
        let owed = match self.client.caller {
            Caller::Working {
                until,
                is_lost: true,
            } if self.flaw != Some(Flaw::LostGuardsDoNotBlock) => until - self.tick,
            _ => 0,
        };
        let question = member.ask(now);
        let reading = self
            .server
            .read((self.id, &question, owed), self.tick, self.flaw);
        member.on_reading(&question, reading, now, now);
        Some(())
    }

    /// Checks the hold if that is due. One attempt stands for all, so a rival's grant can outlast them.
    pub(super) fn check(&mut self) -> Option<()> {
        let (now, has_key) = (self.now(), self.has_key());
        let member = self.client.member.as_mut()?;
        let check = member.start_check()?;
        if check.may_follow_restart() {
            self.client.new_era_at = Some(now);
        }
        let mut found = Checked::default();
        if let Caller::Working {
            until,
            is_lost: is_lost @ false,
        } = &mut self.client.caller
        {
            let key = &mut self.server.data.key;
            let is_free = key.is_none() || check.restore == Restore::Displacing;
            if has_key || (is_free && check.restore != Restore::Never) {
                *key = Some((self.id, *until));
                found.has_restored = !has_key;
            } else {
                found.has_missing = true;
                *is_lost = check.restore != Restore::Once;
            }
        }
        member.on_checked(check, found, now);
        Some(())
    }
}
