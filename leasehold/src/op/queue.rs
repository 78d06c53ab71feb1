//! The queue of a fair lock in Redisson's format, with heartbeats for Leasehold's waiters.
//!
//! Redisson evicts a waiter once its timeout score has passed, and its own waiters set that score
//! once, minutes ahead. Leasehold's waiters refresh a heartbeat and their score every few seconds,
//! and Leasehold evicts them by the heartbeat. A waiter's *margin* is its score minus the expiry of
//! its heartbeat.
//!
//! Scores may have any value, so arithmetic on them saturates. The scripts also limit how many
//! entries one call scans, because a script blocks the server. This model limits only heartbeats.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::mem::discriminant;

use super::KeyList;
use super::check::wrong_type;
use super::keyspace::{Keyspace, Value};
use super::number::to_score;
use crate::error::Result;
use crate::model::{HoldId, Name, Now};

/// The wait time that a Redisson waiter adds to its predecessor's score by default, in ms.
const REDISSON_WAIT: i64 = 300_000;
/// The most queue entries that a heartbeat visits.
const MAX_SCAN: usize = 5_000;

/// The keys of a fair lock.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) lock: Name,
    waiters: String,
    scores: String,
    heartbeats: String,
}

impl Keys {
    pub(crate) fn new(lock: &Name) -> Self {
        Self {
            lock: lock.clone(),
            waiters: lock.queue_key(),
            scores: lock.timeouts_key(),
            heartbeats: lock.heartbeats_key(),
        }
    }

    pub(crate) fn all(&self) -> KeyList<'_> {
        KeyList::from_slice(&[
            self.lock.as_str(),
            &self.waiters,
            &self.scores,
            &self.heartbeats,
        ])
    }
}

/// A queue that has been [taken](Self::take) out of a keyspace for changing.
#[derive(Debug)]
pub(crate) struct Queue<'a> {
    keys: &'a Keys,
    /// In order of arrival.
    waiters: VecDeque<String>,
    /// The time at which Redisson evicts each waiter.
    scores: BTreeMap<String, i64>,
    /// The expiry time of each heartbeat. Only Leasehold's waiters have one.
    heartbeats: BTreeMap<String, i64>,
    now: i64,
    /// The lock's remaining TTL.
    lock_ttl: i64,
}

impl<'a> Queue<'a> {
    /// Moves the queue out of `state`. The caller must call [`put_back`](Self::put_back).
    pub(crate) fn take(state: &mut Keyspace, keys: &'a Keys, now: Now) -> Result<Self> {
        let (list, sorted) = (
            Value::List(VecDeque::new()),
            Value::SortedSet(BTreeMap::new()),
        );
        let types = [
            (&keys.waiters, &list),
            (&keys.scores, &sorted),
            (&keys.heartbeats, &sorted),
        ];
        // Check all types first, so that an error leaves no key taken.
        for (key, expected) in types {
            let is_other = |value| discriminant(value) != discriminant(expected);
            if state.value(key).is_some_and(is_other) {
                return Err(wrong_type(key));
            }
        }
        let waiters = match state.take(&keys.waiters) {
            Some(Value::List(waiters)) => waiters,
            _ => VecDeque::new(),
        };
        let [scores, heartbeats] =
            [&keys.scores, &keys.heartbeats].map(|key| match state.take(key) {
                Some(Value::SortedSet(members)) => members,
                _ => BTreeMap::new(),
            });
        Ok(Self {
            keys,
            waiters,
            scores,
            heartbeats,
            now: to_score(now.epoch_ms),
            lock_ttl: state.pttl(keys.lock.as_str(), now.mono_ms).max(0),
        })
    }

    pub(crate) fn put_back(self, state: &mut Keyspace) {
        state.replace(&self.keys.waiters, Value::List(self.waiters));
        state.replace(&self.keys.scores, Value::SortedSet(self.scores));
        state.replace(&self.keys.heartbeats, Value::SortedSet(self.heartbeats));
    }

    pub(crate) fn waiters(&self) -> impl Iterator<Item = &str> {
        self.waiters.iter().map(String::as_str)
    }

    fn has_heartbeat(&self, waiter: &str) -> bool {
        self.heartbeats.contains_key(waiter)
    }

    /// Counts unexpired heartbeats. Redisson evicts dead waiters but leaves their heartbeats
    /// behind.
    fn live_heartbeats(&self) -> usize {
        let is_live = |expiry: &&i64| **expiry > self.now;
        self.heartbeats.values().filter(is_live).count()
    }

    /// Estimates the number of Redisson waiters. Dead Leasehold waiters count too.
    fn foreign_waiters(&self) -> usize {
        self.scores.len().saturating_sub(self.live_heartbeats())
    }

    fn remove_scores(&mut self, waiter: &str) {
        self.scores.remove(waiter);
        self.heartbeats.remove(waiter);
    }

    /// Evicts expired waiters from the head of the queue and returns the first live one.
    pub(crate) fn prune_head(&mut self) -> Option<String> {
        while let Some(waiter) = self.waiters.front().cloned() {
            let expiry = self
                .heartbeats
                .get(&waiter)
                .or_else(|| self.scores.get(&waiter));
            if expiry.is_some_and(|&expiry| expiry > self.now) {
                return Some(waiter);
            }
            self.waiters.pop_front();
            self.remove_scores(&waiter);
        }
        // Any remaining scores are orphans.
        self.scores.clear();
        self.heartbeats.clear();
        None
    }

    /// Dequeues the first waiter, which has acquired the lock for `ttl_ms`.
    pub(crate) fn dequeue_head(&mut self, ttl_ms: u64) {
        self.lock_ttl = to_score(ttl_ms);
        self.remove(0);
    }

    /// Refreshes a waiter's heartbeat, and appends the waiter if it is not queued.
    /// Returns the predecessor of a waiter that it has appended.
    pub(crate) fn enqueue(&mut self, hold: &HoldId, waiter_ttl_ms: u64) -> Option<HoldId> {
        let (hold, waiter_ttl) = (hold.as_str(), to_score(waiter_ttl_ms));
        let expiry = self.now + waiter_ttl;
        let heartbeat = self.heartbeats.get(hold);
        let score = match (self.scores.get(hold), heartbeat) {
            // Advance the score with the heartbeat, which keeps the margin.
            (Some(score), Some(heartbeat)) => {
                score.saturating_sub(*heartbeat).saturating_add(expiry)
            }
            (Some(score), None) => *score,
            (None, _) => expiry + self.initial_margin(waiter_ttl),
        };
        let is_queued = || heartbeat.is_some() && self.waiters().any(|waiter| waiter == hold);
        let mut predecessor = None;
        if !self.scores.contains_key(hold) && !is_queued() {
            predecessor = self.waiters.back().map(|last| HoldId::found(last));
            self.waiters.push_back(hold.to_owned());
        }
        self.scores.insert(hold.to_owned(), score);
        self.heartbeats.insert(hold.to_owned(), expiry);
        predecessor
    }

    /// Removes a waiter from the queue.
    pub(crate) fn leave(&mut self, hold: &HoldId) {
        let hold = hold.as_str();
        if !self.has_heartbeat(hold) && !self.scores.contains_key(hold) {
            return;
        }
        if let Some(at) = self.waiters.iter().position(|waiter| waiter == hold) {
            let next = self.waiters.get(at + 1);
            if next.is_none_or(|next| self.has_heartbeat(next)) || self.foreign_waiters() == 0 {
                self.waiters.remove(at);
            } else {
                self.remove(at);
            }
        }
        self.remove_scores(hold);
    }

    /// Refreshes the heartbeats and scores of `holds`, and returns whether each is queued. The
    /// heartbeat of `turn`, the head of a free lock, is kept, so that it expires unless it
    /// acquires.
    pub(crate) fn refresh(
        &mut self,
        holds: &[HoldId],
        waiter_ttl_ms: u64,
        turn: Option<&str>,
    ) -> Vec<bool> {
        let position = |(position, hold): (usize, &'_ HoldId)| (hold.as_str().to_owned(), position);
        let positions: HashMap<_, _> = holds.iter().enumerate().map(position).collect();
        let mut queued = vec![false; holds.len()];
        let waiter_ttl = to_score(waiter_ttl_ms);
        let all = self.waiters.len();
        let only_leasehold = (self.scores.len(), self.live_heartbeats()) == (all, all);
        // The margin must cover what the Redisson waiters ahead subtract from all scores when they
        // leave.
        let mut margin = skew_margin(waiter_ttl);
        let first = self.lock_ttl.max(waiter_ttl + margin);
        let (mut previous_score, mut follows_foreign) =
            (Some(self.now.saturating_add(first)), false);
        // Applies to the Redisson waiters directly behind a waiter whose margin has changed.
        let mut shift = 0;
        let (mut new_heartbeats, mut new_scores) = (vec![], vec![]);
        // The other waiters matter only to the scores of Redisson waiters.
        let is_relevant = |waiter: &&String| !only_leasehold || positions.contains_key(*waiter);
        for waiter in self.waiters.iter().take(MAX_SCAN).filter(is_relevant) {
            let score = self.scores.get(waiter).copied();
            let heartbeat = self.heartbeats.get(waiter).copied();
            if let Some(&position) = positions.get(waiter) {
                queued[position] = true;
                let old = heartbeat.filter(|_| turn == Some(waiter));
                let expiry = old.unwrap_or(self.now + waiter_ttl);
                let old_margin = score
                    .zip(heartbeat)
                    .map(|(score, heartbeat)| score.saturating_sub(heartbeat));
                shift = old_margin.map_or(0, |old_margin| {
                    margin.saturating_sub(old_margin).min(REDISSON_WAIT)
                });
                new_heartbeats.push((waiter.clone(), expiry));
                new_scores.push((waiter.clone(), expiry.saturating_add(margin)));
                follows_foreign = false;
            } else if heartbeat.is_some() {
                (shift, follows_foreign) = (0, false);
            } else {
                let gap = score
                    .zip(previous_score)
                    .map(|(score, previous_score)| score.saturating_sub(previous_score));
                margin = margin
                    .saturating_add(estimate_wait(gap.unwrap_or(REDISSON_WAIT), follows_foreign));
                let moved = score.filter(|_| shift != 0);
                new_scores.extend(moved.map(|score| (waiter.clone(), score.saturating_add(shift))));
                follows_foreign = score.is_some();
            }
            previous_score = score;
        }
        if all >= MAX_SCAN {
            // A waiter beyond the scan limit counts as queued while it has both of its scores.
            for (waiter, &position) in &positions {
                if !queued[position]
                    && self.has_heartbeat(waiter)
                    && self.scores.contains_key(waiter)
                {
                    queued[position] = true;
                    let (expiry, margin) =
                        (self.now + waiter_ttl, self.margin_of(waiter).max(margin));
                    new_heartbeats.push((waiter.clone(), expiry));
                    new_scores.push((waiter.clone(), expiry.saturating_add(margin)));
                }
            }
        }
        self.heartbeats.extend(new_heartbeats);
        self.scores.extend(new_scores);
        let absent = holds
            .iter()
            .zip(&queued)
            .filter(|(_, is_queued)| !**is_queued);
        absent.for_each(|(hold, _)| self.remove_scores(hold.as_str()));
        queued
    }

    /// Returns a waiter's margin. The score of a Redisson waiter directly behind it includes that.
    fn margin_of(&self, waiter: &str) -> i64 {
        let both = self.scores.get(waiter).zip(self.heartbeats.get(waiter));
        both.map_or(0, |(score, heartbeat)| score.saturating_sub(*heartbeat))
    }

    /// Estimates the margin of a waiter that joins the queue. Its next heartbeat corrects it.
    fn initial_margin(&self, waiter_ttl: i64) -> i64 {
        let min = skew_margin(waiter_ttl);
        let last = self.waiters.back();
        let inherited = match last.and_then(|last| Some((last, self.scores.get(last)?))) {
            None => i64::MAX,
            Some((last, _)) if self.has_heartbeat(last) => self.margin_of(last),
            Some((_, score)) => score
                .saturating_sub(self.now + waiter_ttl)
                .max(min)
                .saturating_add(REDISSON_WAIT),
        };
        if inherited <= min {
            return min;
        }
        let foreign = i64::try_from(self.foreign_waiters()).unwrap_or(i64::MAX);
        inherited.min(min + foreign * REDISSON_WAIT)
    }

    /// Removes the waiter at index `at`. The Redisson waiters directly behind it get the scores
    /// that they would have had if they had joined behind its predecessor.
    fn remove(&mut self, at: usize) {
        let Some(hold) = self.waiters.remove(at) else {
            return;
        };
        let (score, old_margin) = (self.scores.get(&hold).copied(), self.margin_of(&hold));
        self.remove_scores(&hold);
        let next = self
            .waiters
            .get(at)
            .filter(|next| !self.has_heartbeat(next));
        let next = next.and_then(|next| self.scores.get(next));
        let (Some(score), Some(next)) = (score, next) else {
            return;
        };
        let excess = match at.checked_sub(1).and_then(|at| self.waiters.get(at)) {
            None => old_margin.saturating_sub(self.lock_ttl).max(0),
            Some(before) if self.has_heartbeat(before) => {
                old_margin.saturating_sub(self.margin_of(before))
            }
            Some(before) => {
                match score.saturating_sub(*self.scores.get(before).unwrap_or(&score)) {
                    // The next waiter's wait time is unknown, so assume the default.
                    excess @ 1.. => {
                        let added = next.saturating_sub(score);
                        added
                            .saturating_add(excess - REDISSON_WAIT)
                            .clamp(0, excess)
                    }
                    excess => excess,
                }
            }
        };
        for waiter in self.waiters.range(at..) {
            if self.heartbeats.contains_key(waiter) {
                return;
            }
            if let Some(score) = self.scores.get_mut(waiter) {
                *score = score.saturating_sub(excess);
            }
        }
    }
}

/// Returns how far ahead a Redisson client's clock may be before it evicts a live waiter.
fn skew_margin(waiter_ttl: i64) -> i64 {
    waiter_ttl.saturating_mul(5).min(REDISSON_WAIT)
}

/// Estimates how much a Redisson waiter subtracts when it leaves, from the `gap` between its score
/// and its predecessor's.
fn estimate_wait(gap: i64, follows_foreign: bool) -> i64 {
    if follows_foreign {
        gap.max(0)
    } else if gap > REDISSON_WAIT * 11 / 10 {
        // The predecessor's score has advanced since this waiter joined, which hides part of the
        // wait.
        gap.saturating_add(REDISSON_WAIT)
    } else {
        REDISSON_WAIT
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ClientId;

    #[test]
    fn a_heartbeat_refreshes_a_waiter_beyond_the_scan_limit() {
        let (mut state, client) = (Keyspace::default(), ClientId::random());
        let keys = Keys::new(&Name::new("x").unwrap());
        let now = Now {
            mono_ms: 0,
            epoch_ms: 0,
            epoch_us: 0,
        };
        let mut queue = Queue::take(&mut state, &keys, now).unwrap();
        let last = MAX_SCAN as u64;
        (0..=last).for_each(|serial| _ = queue.enqueue(&client.hold(serial), 1_000));
        let holds = [0, last, last + 1].map(|serial| client.hold(serial));
        assert_eq!(queue.refresh(&holds, 2_000, None), [true, true, false]);
        assert_eq!(queue.heartbeats[holds[1].as_str()], 2_000);
    }
}
