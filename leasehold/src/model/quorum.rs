//! The arithmetic of a lock that most of several independent stores have to grant.

use std::time::Duration;

use super::Timestamp;
use crate::planted::{Fault, planted};

/// How many of `size` are needed, so that two groups of so many always have one in common.
pub(crate) fn majority(size: usize) -> usize {
    match planted(Fault::HalfIsEnough) {
        true => (size / 2).max(1),
        false => size / 2 + 1,
    }
}

/// How few answers of `size` can decide anything, either way.
pub(crate) fn fewest(size: usize) -> usize {
    majority(size).min(size - majority(size) + 1)
}

/// What votes come to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tally {
    /// The rest decides.
    Open,
    Won,
    Lost,
}

/// What it comes to when of `size` so many have voted for it, and so many can do so no more.
pub(crate) fn tally(size: usize, votes: usize, against: usize) -> Tally {
    let need = majority(size);
    match (votes >= need, size.saturating_sub(against) < need) {
        (true, _) => Tally::Won,
        (false, true) => Tally::Lost,
        (false, false) => Tally::Open,
    }
}

/// The most that `need` of the values reach; none if there are fewer.
pub(crate) fn reached<T: Ord>(need: usize, values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<_> = values.collect();
    values.sort_by(|one, two| two.cmp(one));
    values.into_iter().nth(need.checked_sub(1)?)
}

/// Whether one more may count while so many others last. With fewer, somebody else may have had the
/// lock before that one was made.
pub(crate) fn may_join(need: usize, lasting: usize) -> bool {
    lasting >= need
}

/// Where a store's memory begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ServerEpoch {
    /// Since when it has surely forgotten nothing; none if it never does.
    pub(crate) since: Option<Timestamp>,
    /// Which store it is, where that is known.
    pub(crate) store: Option<u64>,
}

impl ServerEpoch {
    /// How long it may still have forgotten what somebody holds, if nobody holds anything for
    /// longer than `longest` without asking again.
    pub(crate) fn doubtful(&self, now: Timestamp, longest: Duration) -> Duration {
        let since = self.since.filter(|_| !planted(Fault::ForgetfulVote));
        since.map_or(Duration::ZERO, |since| since.after(longest).since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_majorities_always_share_one() {
        for size in 1..=9 {
            assert!(2 * majority(size) > size, "{size}");
            assert!(majority(size) <= size, "{size}");
        }
    }

    #[test]
    fn votes_are_decided_as_soon_as_the_rest_cannot_change_it() {
        for size in 1..=9 {
            for votes in 0..=size {
                for against in 0..=size - votes {
                    let open = size - votes - against;
                    let ends = [votes, votes + open].map(|all| all >= majority(size));
                    let expected = match ends {
                        [true, _] => Tally::Won,
                        [false, true] => Tally::Open,
                        [false, false] => Tally::Lost,
                    };
                    assert_eq!(
                        tally(size, votes, against),
                        expected,
                        "{size} {votes} {against}"
                    );
                }
            }
        }
    }

    #[test]
    fn what_so_many_reach_is_the_least_of_the_best() {
        assert_eq!(reached(3, [4, 1, 9, 7, 2].into_iter()), Some(4));
        assert_eq!(reached(1, [4, 9].into_iter()), Some(9));
        assert_eq!(reached(3, [4, 9].into_iter()), None);
        assert_eq!(reached(0, [4, 9].into_iter()), None);
    }

    #[test]
    fn a_young_store_is_in_doubt_for_the_longest_lease() {
        let second = Duration::from_secs(1);
        let at = |seconds| Timestamp::from_origin(second * seconds);
        let since = Some(at(100));
        let young = ServerEpoch { since, store: None };
        assert_eq!(young.doubtful(at(110), second * 30), second * 20);
        assert_eq!(young.doubtful(at(130), second * 30), Duration::ZERO);
        assert_eq!(
            ServerEpoch::default().doubtful(at(0), second * 30),
            Duration::ZERO
        );
    }
}
