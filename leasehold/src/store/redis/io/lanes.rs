//! The order in which a connection writes its queued requests.

use std::collections::BTreeMap;

/// The number of requests for which a cancellation is taken as a sign of overload.
const OVERLOAD_SPAN: u32 = 64;
/// During an overload, one in this many requests is still the oldest. Its caller may be patient.
const OLDEST_EVERY: u32 = 16;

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
    /// The requests of each priority, by their numbers.
    lanes: [BTreeMap<u64, T>; 4],
    next_number: u64,
    /// The number of requests until the overload is over.
    overload: u32,
    /// The number of requests that have been taken during overloads.
    turn: u32,
}

impl<T> Default for Lanes<T> {
    fn default() -> Self {
        Self {
            lanes: Default::default(),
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
        self.lanes[priority as usize].insert(number, request);
        Position { priority, number }
    }

    /// Records that a caller has given up. Returns `true` if its request was still queued.
    pub(super) fn cancel(&mut self, position: Position) -> bool {
        let lane = &mut self.lanes[position.priority as usize];
        let was_queued = lane.remove(&position.number).is_some();
        if position.priority == Priority::Unordered {
            self.overload = OVERLOAD_SPAN;
        }
        was_queued
    }

    /// Returns the number of requests that may be written if there is `room` for that many.
    pub(super) fn ready(&self, room: usize) -> usize {
        let [urgent, others @ ..] = self.lanes.each_ref().map(BTreeMap::len);
        urgent + room.min(others.iter().sum())
    }

    /// Takes the next request. Unless there is `room` for more, only an urgent one.
    pub(super) fn pop(&mut self, room: usize) -> Option<T> {
        let [urgent, high, normal, unordered] = &mut self.lanes;
        if !urgent.is_empty() || room == 0 {
            return Some(urgent.pop_first()?.1);
        }
        if let Some((_, request)) = high.pop_first() {
            return Some(request);
        }
        if normal.len() + unordered.len() <= room {
            // All of them fit, so a cancellation had another reason.
            self.overload = 0;
        }
        if self.overload > 0 {
            self.overload -= 1;
            self.turn = self.turn.wrapping_add(1);
            if !self.turn.is_multiple_of(OLDEST_EVERY) {
                return Some(normal.pop_first().or_else(|| unordered.pop_last())?.1);
            }
        }
        let fronts = normal
            .first_entry()
            .into_iter()
            .chain(unordered.first_entry());
        Some(fronts.min_by_key(|front| *front.key())?.remove())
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
    fn an_overload_still_serves_the_oldest_requests_and_ends() {
        let order = order(&[Unordered; 200], true, 1);
        let (during, after) = order.split_at(OVERLOAD_SPAN as usize);
        assert_eq!(during[0], 199);
        assert!(during.contains(&0) && during.contains(&1));
        assert!(after.is_sorted());
    }
}
