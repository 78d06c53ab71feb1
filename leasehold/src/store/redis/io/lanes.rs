//! The order in which a connection writes its queued requests.

use std::cmp::min_by_key;
use std::collections::VecDeque;

/// The number of requests for which a cancellation is taken as a sign of overload. On a narrow
/// link, that is several windows, so the order does not change between two cancellations.
const OVERLOAD_SPAN: u32 = 256;
/// During an overload, one in this many requests is still the oldest. Its caller may be patient.
const OLDEST_EVERY: u32 = 16;
/// After a backlog of more requests than this, an idle queue frees its memory.
pub(super) const MAX_IDLE_CAPACITY: usize = 256;

/// Requests of one priority are written in order, and before those of any lower one, except as
/// [`Priority::Unordered`] states.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Priority {
    /// Written even if the limit of requests in flight is reached.
    Urgent,
    High,
    Normal,
    /// The same as `Normal` until callers give up on such requests. The oldest are then likely to
    /// be canceled before their replies arrive, so the newest go first, after all normal ones.
    Unordered,
}

/// Identifies a request, also after it has left its lane.
#[derive(Clone, Copy)]
pub(super) struct Position {
    priority: Priority,
    number: u64,
}

pub(super) struct Lanes<T> {
    /// One for each priority.
    lanes: [Lane<T>; 4],
    next_number: u64,
    /// The number of requests until the overload is over.
    overload: u32,
    /// The number of requests that have been taken during overloads.
    turn: u32,
}

impl<T> Default for Lanes<T> {
    fn default() -> Self {
        Self {
            lanes: std::array::from_fn(|_| Lane::new()),
            next_number: 0,
            overload: 0,
            turn: 0,
        }
    }
}

impl<T> Lanes<T> {
    pub(super) fn push(&mut self, priority: Priority, request: T) -> Position {
        let number = self.next_number;
        self.next_number += 1;
        self.lanes[priority as usize].push(number, request);
        Position { priority, number }
    }

    /// Records that a caller has given up. Returns `true` if its request was still queued.
    pub(super) fn cancel(&mut self, position: Position) -> bool {
        let lane = &mut self.lanes[position.priority as usize];
        let was_queued = lane.remove(position.number).is_some();
        if position.priority == Priority::Unordered {
            self.overload = OVERLOAD_SPAN;
        }
        was_queued
    }

    /// Returns `true` while callers give up on requests during a backlog.
    pub(super) fn is_overloaded(&self) -> bool {
        self.overload > 0
    }

    /// Returns the number of requests that may be written if there is `room` for that many.
    pub(super) fn ready(&self, room: usize) -> usize {
        let [urgent, others @ ..] = self.lanes.each_ref().map(|lane| lane.len);
        urgent + room.min(others.iter().sum())
    }

    /// Takes the next request. Unless there is `room` for more, only an urgent one.
    pub(super) fn pop(&mut self, room: usize) -> Option<T> {
        let [urgent, high, normal, unordered] = &mut self.lanes;
        if urgent.len > 0 || room == 0 {
            return urgent.pop_oldest();
        }
        if let Some(request) = high.pop_oldest() {
            return Some(request);
        }
        if normal.len + unordered.len <= room {
            // All of them fit, so a cancellation had another reason.
            self.overload = 0;
        }
        if self.overload > 0 {
            self.overload -= 1;
            self.turn = self.turn.wrapping_add(1);
            if !self.turn.is_multiple_of(OLDEST_EVERY) {
                return normal.pop_oldest().or_else(|| unordered.pop_newest());
            }
        }
        min_by_key(normal, unordered, |lane| lane.oldest_number()).pop_oldest()
    }
}

/// The requests of one priority, in the order of their numbers.
struct Lane<T> {
    /// A canceled request leaves a gap, so that the others need not move. Neither end is a gap, and
    /// at most half of the entries are.
    entries: VecDeque<(u64, Option<T>)>,
    /// The number of requests.
    len: usize,
}

impl<T> Lane<T> {
    fn new() -> Self {
        Self {
            entries: VecDeque::new(),
            len: 0,
        }
    }

    fn push(&mut self, number: u64, request: T) {
        self.entries.push_back((number, Some(request)));
        self.len += 1;
    }

    fn oldest_number(&self) -> u64 {
        self.entries.front().map_or(u64::MAX, |(number, _)| *number)
    }

    #[inline(always)]
    fn pop_oldest(&mut self) -> Option<T> {
        let (_, request) = self.entries.pop_front()?;
        self.on_removed();
        request
    }

    fn pop_newest(&mut self) -> Option<T> {
        let (_, request) = self.entries.pop_back()?;
        self.on_removed();
        request
    }

    fn remove(&mut self, number: u64) -> Option<T> {
        let index = self.entries.binary_search_by_key(&number, |entry| entry.0);
        let request = self.entries[index.ok()?].1.take()?;
        self.on_removed();
        Some(request)
    }

    fn on_removed(&mut self) {
        self.len -= 1;
        while let Some((_, None)) = self.entries.front() {
            self.entries.pop_front();
        }
        while let Some((_, None)) = self.entries.back() {
            self.entries.pop_back();
        }
        if self.len == 0 {
            self.entries.shrink_to(MAX_IDLE_CAPACITY);
        } else if self.entries.len() > 2 * self.len {
            self.entries.retain(|(_, request)| request.is_some());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{High, Normal, Unordered, Urgent};
    use super::*;

    /// Queues one request of each priority, and returns their indexes in the order of writing.
    fn order(priorities: &[Priority], is_canceling: bool, room: usize) -> Vec<usize> {
        let mut lanes = Lanes::default();
        for (index, priority) in priorities.iter().enumerate() {
            lanes.push(*priority, index);
        }
        if is_canceling {
            let position = lanes.push(Unordered, usize::MAX);
            assert!(lanes.cancel(position));
        }
        std::iter::from_fn(|| lanes.pop(room)).collect()
    }

    #[test]
    fn calls_keep_their_order_unless_callers_cancel_during_a_backlog() {
        let requests = [Unordered, Normal, Unordered, High, Normal, Urgent];
        assert_eq!(order(&requests, false, 1), [5, 3, 0, 1, 2, 4]);
        assert_eq!(order(&requests, true, 10), [5, 3, 0, 1, 2, 4]);
        assert_eq!(order(&requests, true, 1), [5, 3, 1, 4, 2, 0]);
        assert_eq!(order(&requests, true, 0), [5]);
    }

    #[test]
    fn cancellations_in_any_order_leave_the_other_requests() {
        let mut lanes = Lanes::default();
        let mut queued: Vec<_> = (0..100)
            .map(|index| (index, lanes.push(Normal, index)))
            .collect();
        fastrand::Rng::with_seed(1).shuffle(&mut queued);
        for (_, position) in queued.drain(10..) {
            assert!(lanes.cancel(position) && !lanes.cancel(position));
        }
        queued.sort_by_key(|(index, _)| *index);
        assert!(std::iter::from_fn(|| lanes.pop(1)).eq(queued.iter().map(|(index, _)| *index)));
    }

    #[test]
    fn an_overload_still_serves_the_oldest_requests_and_ends() {
        let order = order(&[Unordered; 400], true, 1);
        let (during, after) = order.split_at(OVERLOAD_SPAN as usize);
        assert_eq!(during[0], 399);
        assert!(during.contains(&0) && during.contains(&1));
        assert!(after.is_sorted());
    }
}
