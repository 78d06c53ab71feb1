//! The local queue: of all waiters of one client on one lock, one goes to the server.

use std::collections::{HashMap, hash_map};
use std::hash::{Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, OwnedMutexGuard};

use super::Kind;
use super::hub::Listening;
use crate::error::{Error, Result};
use crate::model::{Backoff, Name, Timestamp};
use crate::planted::{Fault, planted};
use crate::store::Clock;
use crate::sync::{Mutex, MutexGuard};

/// Lines of waiters, one for each lock, kind and side.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    lines: Arc<Lines>,
}

/// Whoever waits in another way stands in another line: a slow poller keeps nobody back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Key {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) polls: Option<Box<Backoff>>,
}

/// By the name alone, which is quicker: there are hardly two lines for one.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

#[derive(Debug, Default)]
struct Lines(Mutex<HashMap<Key, Entry>>);

/// A line with somebody in it.
#[derive(Debug)]
struct Entry {
    line: Arc<Line>,
    places: usize,
}

/// One line. First come, first served: tokio's mutex is fair, and whoever leaves it is skipped.
#[derive(Debug)]
struct Line {
    key: Key,
    seat: Arc<tokio::sync::Mutex<Seat>>,
    /// What the first in line heard last.
    word: Mutex<Word>,
    /// Wakes those behind when answers stop or come back.
    turned: Notify,
}

/// What the first in line heard from the store.
#[derive(Clone, Debug, Default)]
pub(crate) enum Word {
    /// Nothing was asked yet.
    #[default]
    Nothing,
    /// A definite answer: when, and how long it took.
    Answered(Timestamp, Duration),
    /// Nothing yet, since then.
    Asked(Timestamp),
    /// No answer since then, but this.
    Failed(Error, Timestamp),
}

/// A store that does not answer for so long cannot be called busy.
pub(crate) const SILENCE: Duration = Duration::from_millis(250);

/// What the first in line finds: left there by the one before.
#[derive(Debug, Default)]
pub(crate) struct Seat {
    /// The subscription, kept while anybody waits.
    pub(crate) listening: Option<Listening>,
    /// Somebody of this client took the lock just now, and its lease ends then unless renewed.
    pub(crate) busy_until: Option<Timestamp>,
    /// When the last answer before the present question came, and how long it took.
    heard: Option<(Timestamp, Duration)>,
}

/// A place in a line.
#[derive(Debug)]
struct Place {
    lines: Arc<Lines>,
    line: Arc<Line>,
}

/// The first place in a line.
#[derive(Debug)]
pub(crate) struct Turn {
    seat: Option<OwnedMutexGuard<Seat>>,
    place: Place,
}

impl Queue {
    /// The first place in a line where nobody stands, before `limit`.
    pub(crate) fn free(&self, key: Key, clock: Clock, limit: Timestamp) -> Option<Turn> {
        let place = self.lines.enter(key);
        let seat = Arc::clone(&place.line.seat).try_lock_owned().ok();
        let seat = seat.filter(|_| clock.is_before(limit));
        seat.map(|seat| Turn {
            seat: Some(seat),
            place,
        })
    }

    /// Returns when the caller is the first in line; none at `limit`, or an error if the store
    /// answered nobody in this line at that time, or for as long as an `outage` before.
    pub(crate) fn turn(
        &self,
        key: Key,
        clock: Clock,
        limit: Timestamp,
        outage: Duration,
    ) -> impl Future<Output = Result<Option<Turn>>> + use<> {
        // Outside the future, which would keep the key a second time.
        let place = self.lines.enter(key);
        async move {
            let first = pin!(Arc::clone(&place.line.seat).lock_owned());
            let error = tokio::select! {
                biased;
                seat = first => {
                    if clock.is_before(limit) {
                        let seat = Some(seat);
                        return Ok(Some(Turn { seat, place }));
                    }
                    place.line.silence(clock.now())
                }
                error = place.line.over(clock, limit, outage) => error,
            };
            error.map_or(Ok(None), Err)
        }
    }

    /// How many locks are waited for.
    #[cfg(feature = "test-util")]
    pub(crate) fn len(&self) -> usize {
        self.lines.0.lock().len()
    }
}

impl Lines {
    fn enter(self: &Arc<Self>, key: Key) -> Place {
        if !key.kind.queues() {
            // A line of its own, which nobody else finds.
            let (lines, line) = (Arc::clone(self), Arc::new(Line::new(key)));
            return Place { lines, line };
        }
        let mut lines = self.0.lock();
        let entry = lines.entry(key).or_insert_with_key(|key| Entry {
            line: Arc::new(Line::new(key.clone())),
            places: 0,
        });
        entry.places += 1;
        Place {
            lines: Arc::clone(self),
            line: Arc::clone(&entry.line),
        }
    }
}

impl Line {
    fn new(key: Key) -> Self {
        Self {
            key,
            seat: Arc::default(),
            word: Mutex::default(),
            turned: Notify::new(),
        }
    }

    /// Why nobody in this line can be told that the lock is busy, if that is so.
    fn silence(&self, now: Timestamp) -> Option<Error> {
        match self.word().clone() {
            Word::Failed(error, _) => Some(error),
            Word::Asked(since) if now.since(since) >= SILENCE => {
                Some(Error::Timeout(now.since(since)))
            }
            Word::Asked(_) | Word::Answered(..) | Word::Nothing => None,
        }
    }

    /// Returns at `limit`, or when nobody in this line was answered for as long as an `outage`: why
    /// nobody can be told that the lock is busy, if that is so.
    async fn over(&self, clock: Clock, limit: Timestamp, outage: Duration) -> Option<Error> {
        let begun = clock.now();
        loop {
            // Made before the look, so that no turn comes between.
            let mut turned = pin!(self.turned.notified());
            let failing = self.word().failing_since();
            let patience = failing.map(|since| begun.max(since).after(outage));
            let end = patience.map_or(limit, |end| end.min(limit));
            if end == Timestamp::NEVER {
                turned.as_mut().await;
                continue;
            }
            // Boxed, so that the many who wait without a limit stay small.
            if Box::pin(clock.timeout_at(end, turned.as_mut()))
                .await
                .is_none()
            {
                let error = self.silence(end);
                if end == limit || error.is_some() {
                    return error;
                }
            }
        }
    }

    fn word(&self) -> MutexGuard<'_, Word> {
        self.word.lock()
    }
}

impl Word {
    fn failing_since(&self) -> Option<Timestamp> {
        match self {
            Self::Failed(_, since) => Some(*since),
            Self::Nothing | Self::Answered(..) | Self::Asked(_) => None,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut lines = self.lines.0.lock();
        if let hash_map::Entry::Occupied(mut entry) = lines.entry(self.line.key.clone()) {
            entry.get_mut().places -= 1;
            // The line itself goes with this place, when the mutex is free again.
            if entry.get().places == 0 {
                entry.remove();
            }
        }
    }
}

impl Turn {
    pub(crate) fn seat(&mut self) -> Option<&mut Seat> {
        self.seat.as_deref_mut()
    }

    /// The next in line need not ask before then, if one holder bars everybody else.
    pub(crate) fn is_busy(&mut self, until: Timestamp) {
        let exclusive = self.place.line.key.kind.excludes();
        if let Some(seat) = self.seat().filter(|_| exclusive) {
            seat.busy_until = Some(until);
        }
    }

    /// Until when the lock is busy, if that is known without asking. Said once.
    ///
    /// The one before took it with the subscription live, and has listened since.
    pub(crate) fn busy_until(&mut self, clock: Clock) -> Option<Timestamp> {
        let seat = self.seat()?;
        let live = seat.listening.as_ref().is_some_and(Listening::was_live);
        let busy_until = seat.busy_until.take();
        busy_until.filter(|&until| live && clock.now() < until)
    }

    /// Since when this line has had no answer, if that is so.
    pub(crate) fn failing_since(&self) -> Option<Timestamp> {
        self.place.line.word().failing_since()
    }

    /// Whether no answer can be expected before `limit`. Who asked all the same would get none, and
    /// leave as little time to the next.
    pub(crate) fn is_too_late(&self, clock: Clock, limit: Timestamp) -> bool {
        match *self.place.line.word() {
            Word::Answered(at, took) if limit != Timestamp::NEVER => {
                let now = clock.now();
                now.since(at) < SILENCE && limit.since(now) < took
            }
            _ => false,
        }
    }

    /// The store is about to be asked: whatever was announced until now is over.
    pub(crate) fn asks(&mut self, now: Timestamp) {
        let heard = match *self.place.line.word() {
            Word::Answered(at, took) => Some((at, took)),
            _ => None,
        };
        self.tell(Word::Asked(now));
        let Some(seat) = self.seat() else { return };
        seat.heard = heard;
        if let Some(listening) = &mut seat.listening {
            listening.mark();
        }
    }

    /// The store gave a definite answer.
    pub(crate) fn answered(&self, asked: Timestamp, now: Timestamp) {
        self.tell(Word::Answered(now, now.since(asked)));
    }

    /// Whether the store was only asked too late, and had answered just before. Then those behind
    /// know that it takes longer.
    pub(crate) fn was_late(&mut self, asked: Timestamp, now: Timestamp) -> bool {
        let heard = self.seat().and_then(|seat| seat.heard);
        let heard = heard.filter(|_| now.since(asked) < SILENCE);
        if let Some((at, took)) = heard {
            self.tell(Word::Answered(at, took * 2));
        }
        heard.is_some()
    }

    /// Tells those behind what was heard. Asking again does not undo a failure.
    pub(crate) fn tell(&self, word: Word) {
        let line = &self.place.line;
        let mut last = line.word();
        let before = last.failing_since().is_some();
        if !before || !matches!(word, Word::Asked(_)) {
            *last = word;
        }
        let turns = last.failing_since().is_some() != before;
        drop(last);
        if turns {
            line.turned.notify_waiters();
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if planted(Fault::TurnLeavesToo) {
            let gave_up = |seat: &mut OwnedMutexGuard<Seat>| seat.busy_until.is_none();
            std::mem::forget(self.seat.take_if(gave_up));
        }
        // Before the place, so that the line can be seen to be empty.
        self.seat = None;
    }
}
