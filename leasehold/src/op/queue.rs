//! The queue of a fair lock, as Redisson keeps it, and beside it what is known of our own waiters.
//!
//! Java's clients take a waiter for gone when its score has passed. Theirs write it once, minutes
//! ahead. Ours say every few seconds that they live, and write it anew; our scripts go by the sign.
//!
//! Scores may have any value, so arithmetic on them saturates. The scripts also limit how many
//! entries one call scans, because a script blocks the server. This model scans them all.

use std::collections::{BTreeMap, VecDeque};
use std::mem::discriminant;

use super::keyspace::Value;
use super::{Keyspace, wrong_type};
use crate::error::Result;
use crate::model::{HoldId, Name, Now};
use crate::planted::{Fault, planted};

/// What a Java client adds to a score, unless it was told how long to wait.
const ALLOWANCE: i64 = 300_000;

/// The keys of a fair lock.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) lock: Name,
    waiters: String,
    scores: String,
    signs: String,
}

impl Keys {
    pub(crate) fn new(lock: &Name) -> Self {
        Self {
            lock: lock.clone(),
            waiters: lock.prefixed("redisson_lock_queue"),
            scores: lock.prefixed("redisson_lock_timeout"),
            signs: lock.prefixed("leasehold_waiting"),
        }
    }

    pub(crate) fn all(&self) -> Vec<&str> {
        vec![self.lock.as_str(), &self.waiters, &self.scores, &self.signs]
    }
}

/// A queue that is [taken](Self::take), changed, and [kept](Self::keep).
#[derive(Debug)]
pub(crate) struct Queue<'a> {
    keys: &'a Keys,
    /// First come, first served.
    waiters: VecDeque<String>,
    /// Until when Java's clients count each of them as waiting.
    scores: BTreeMap<String, i64>,
    /// Until when each of them that is ours is known to live.
    signs: BTreeMap<String, i64>,
    now: i64,
    /// What is left of the lock's lease.
    left: i64,
}

impl<'a> Queue<'a> {
    /// Takes it out of the state, for [`keep`](Self::keep) to put it back.
    pub(crate) fn take(state: &mut Keyspace, keys: &'a Keys, now: Now) -> Result<Self> {
        let (list, sorted) = (Value::List(VecDeque::new()), Value::Sorted(BTreeMap::new()));
        let types = [
            (&keys.waiters, &list),
            (&keys.scores, &sorted),
            (&keys.signs, &sorted),
        ];
        // All of them first: what was taken has to be put back.
        for (key, like) in types {
            let is_other = |value| discriminant(value) != discriminant(like);
            if state.value(key).is_some_and(is_other) {
                return Err(wrong_type(key));
            }
        }
        let waiters = match state.take(&keys.waiters) {
            Some(Value::List(waiters)) => waiters,
            _ => VecDeque::new(),
        };
        let [scores, signs] = [&keys.scores, &keys.signs].map(|key| match state.take(key) {
            Some(Value::Sorted(members)) => members,
            _ => BTreeMap::new(),
        });
        Ok(Self {
            keys,
            waiters,
            scores,
            signs,
            now: millis(now.epoch_ms),
            left: state.pttl(keys.lock.as_str(), now.mono_ms).max(0),
        })
    }

    pub(crate) fn keep(self, state: &mut Keyspace) {
        state.change(&self.keys.waiters, Value::List(self.waiters));
        state.change(&self.keys.scores, Value::Sorted(self.scores));
        state.change(&self.keys.signs, Value::Sorted(self.signs));
    }

    pub(crate) fn waiters(&self) -> impl Iterator<Item = &str> {
        self.waiters.iter().map(String::as_str)
    }

    fn is_ours(&self, waiter: &str) -> bool {
        self.signs.contains_key(waiter)
    }

    /// How many of ours live. Java's clients take away the dead, but not their signs of life.
    fn living(&self) -> usize {
        let lives = |ends: &&i64| **ends > self.now;
        self.signs.values().filter(lives).count()
    }

    fn forget(&mut self, waiter: &str) {
        self.scores.remove(waiter);
        self.signs.remove(waiter);
    }

    /// The first who lives. Whoever was in front of it is taken away.
    pub(crate) fn first(&mut self) -> Option<String> {
        while let Some(waiter) = self.waiters.front().cloned() {
            let ends = self.signs.get(&waiter).or_else(|| self.scores.get(&waiter));
            if ends.is_some_and(|&ends| ends > self.now) || planted(Fault::DeadWaiterStays) {
                return Some(waiter);
            }
            self.waiters.pop_front();
            self.forget(&waiter);
        }
        // Scores of nobody.
        self.scores.clear();
        self.signs.clear();
        None
    }

    /// The first has got the lock, for so long.
    pub(crate) fn advance(&mut self, ttl_ms: u64) {
        self.left = millis(ttl_ms);
        self.remove(0);
    }

    /// Gives one's place a sign of life; takes one at the end where there is none.
    pub(crate) fn stand(&mut self, hold: &HoldId, place_ms: u64) {
        let (hold, place) = (hold.as_str(), millis(place_ms));
        let ends = self.now + place;
        let sign = self.signs.get(hold);
        let score = match (self.scores.get(hold), sign) {
            // Both go on by as much.
            (Some(score), Some(sign)) => score.saturating_sub(*sign).saturating_add(ends),
            (Some(score), None) => *score,
            (None, _) => ends + self.beyond_all(place),
        };
        let stands = || sign.is_some() && self.waiters().any(|waiter| waiter == hold);
        if !self.scores.contains_key(hold) && !stands() {
            self.waiters.push_back(hold.to_owned());
        }
        self.scores.insert(hold.to_owned(), score);
        self.signs.insert(hold.to_owned(), ends);
    }

    /// Gives one's place up.
    pub(crate) fn leave(&mut self, hold: &HoldId) {
        let hold = hold.as_str();
        if !self.is_ours(hold) && !self.scores.contains_key(hold) {
            return;
        }
        if let Some(at) = self.waiters.iter().position(|waiter| waiter == hold) {
            self.remove(at);
        }
        self.forget(hold);
    }

    /// Gives the places of `holds` a sign of life and the score that is due, but no new sign to
    /// `turn`: whose turn it is has to come by itself. Whether each of them stands in the queue.
    pub(crate) fn attend(
        &mut self,
        holds: &[HoldId],
        place_ms: u64,
        turn: Option<&str>,
    ) -> Vec<bool> {
        let number = |(number, hold): (usize, &'_ HoldId)| (hold.as_str().to_owned(), number);
        let numbers: BTreeMap<_, _> = holds.iter().enumerate().map(number).collect();
        let mut stand = vec![false; holds.len()];
        let place = millis(place_ms);
        let all = self.waiters.len();
        let only_ours = (self.scores.len(), self.living()) == (all, all);
        // By how much a score is to be later than the sign of life, so that it outlasts what those
        // of other libraries before it take off when they go.
        let mut due = room(place);
        // The score of the waiter in front, and whether that is of another library.
        let first = self.left.max(place + due);
        let (mut front, mut follows) = (Some(self.now.saturating_add(first)), false);
        // What those of other libraries right behind one of ours get or lose.
        let mut more = 0;
        let (mut alive, mut changed) = (vec![], vec![]);
        for waiter in &self.waiters {
            let score = self.scores.get(waiter).copied();
            let sign = self.signs.get(waiter).copied();
            if let Some(&number) = numbers.get(waiter) {
                stand[number] = true;
                let old = sign.filter(|_| turn == Some(waiter));
                let ends = old.unwrap_or(self.now + place);
                let had = score
                    .zip(sign)
                    .map(|(score, sign)| score.saturating_sub(sign));
                more = had.map_or(0, |had| due.saturating_sub(had).min(ALLOWANCE));
                alive.push((waiter.clone(), ends));
                changed.push((waiter.clone(), ends.saturating_add(due)));
                follows = false;
            } else if only_ours || sign.is_some() {
                (more, follows) = (0, false);
            } else {
                let seen = score
                    .zip(front)
                    .map(|(score, front)| score.saturating_sub(front));
                due = due.saturating_add(adds(seen.unwrap_or(ALLOWANCE), follows));
                let moved = score.filter(|_| more != 0);
                changed.extend(moved.map(|score| (waiter.clone(), score.saturating_add(more))));
                follows = score.is_some();
            }
            front = score;
        }
        self.signs.extend(alive);
        self.scores.extend(changed);
        let absent = holds.iter().zip(&stand).filter(|(_, stands)| !**stands);
        absent.for_each(|(hold, _)| self.forget(hold.as_str()));
        stand
    }

    /// By how much the score of one of ours is later than its sign of life. Whoever of another
    /// library stands right behind has added to that.
    fn beyond(&self, waiter: &str) -> i64 {
        let both = self.scores.get(waiter).zip(self.signs.get(waiter));
        both.map_or(0, |(score, sign)| score.saturating_sub(*sign))
    }

    /// What that is for who comes last, until its next sign of life.
    fn beyond_all(&self, place: i64) -> i64 {
        let others = self.scores.len().saturating_sub(self.living());
        let most = room(place) + i64::try_from(others).unwrap_or(i64::MAX) * ALLOWANCE;
        let last = self.waiters.back();
        let Some((last, score)) = last.and_then(|last| Some((last, self.scores.get(last)?))) else {
            return most;
        };
        let all = match self.is_ours(last) {
            true => self.beyond(last).max(room(place)),
            false => score.saturating_sub(self.now + place).max(room(place)) + ALLOWANCE,
        };
        all.min(most)
    }

    /// Takes one of ours away. Those of other libraries right behind it have then as much in their
    /// scores as if they had come behind the one in front of it.
    fn remove(&mut self, at: usize) {
        let Some(hold) = self.waiters.remove(at) else {
            return;
        };
        let (score, had) = (self.scores.get(&hold).copied(), self.beyond(&hold));
        self.forget(&hold);
        let next = self.waiters.get(at).filter(|next| !self.is_ours(next));
        let next = next.and_then(|next| self.scores.get(next));
        let (Some(score), Some(next)) = (score, next) else {
            return;
        };
        let less = match at.checked_sub(1).and_then(|at| self.waiters.get(at)) {
            None => had.saturating_sub(self.left).max(0),
            Some(before) if self.is_ours(before) => had.saturating_sub(self.beyond(before)),
            Some(before) => {
                match score.saturating_sub(*self.scores.get(before).unwrap_or(&score)) {
                    // Only the next knows how much it has added; most add this.
                    less @ 1.. => {
                        let added = next.saturating_sub(score);
                        added.saturating_add(less - ALLOWANCE).clamp(0, less)
                    }
                    less => less,
                }
            }
        };
        for waiter in self.waiters.range(at..) {
            if self.signs.contains_key(waiter) {
                return;
            }
            if let Some(score) = self.scores.get_mut(waiter) {
                *score = score.saturating_sub(less);
            }
        }
    }
}

/// Java's clocks may be fast by so much before its clients throw out who is known to live.
fn room(place: i64) -> i64 {
    place.saturating_mul(5).min(ALLOWANCE)
}

/// How much one of another library takes off when it goes, as far as can be seen: by so much its
/// score is later than that of the waiter in front.
fn adds(seen: i64, follows: bool) -> i64 {
    match follows {
        true => seen.max(0),
        // It may have stood there for long, and have added more than is seen.
        false if seen > ALLOWANCE * 11 / 10 => seen.saturating_add(ALLOWANCE),
        false => ALLOWANCE,
    }
}

fn millis(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
