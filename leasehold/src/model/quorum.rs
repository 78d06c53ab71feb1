//! The quorum arithmetic of a lock that a majority of independent stores must grant.

use std::time::Duration;

use super::Timestamp;

/// Returns the size of a majority. Any two majorities have a member in common.
pub(crate) fn majority(size: usize) -> usize {
    size / 2 + 1
}

/// The state of a vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tally {
    /// The outcome depends on the remaining replies.
    Open,
    Won,
    Lost,
}

/// Returns the state of a vote in which `votes` of `size` nodes have granted and `against` no
/// longer can.
pub(crate) fn tally(size: usize, votes: usize, against: usize) -> Tally {
    let quorum = majority(size);
    match (votes >= quorum, size.saturating_sub(against) < quorum) {
        (true, _) => Tally::Won,
        (false, true) => Tally::Lost,
        (false, false) => Tally::Open,
    }
}

/// Returns `true` if a grant counts toward the quorum of a hold with this `token`. Its server has
/// `issued` a token with the grant, and has `stored` one since.
///
/// The next holder's majority includes such a server, which then issues a higher token. That holder's
/// token is in turn at least as high as all that its majority has issued.
pub(crate) fn supports_token<T: Ord>(issued: T, stored: T, token: &T) -> bool {
    (issued..=stored).contains(token)
}

/// Returns the largest value that `quorum` of the values reach, or `None` if there are too few.
pub(crate) fn nth_largest<T: Ord>(quorum: usize, values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<_> = values.collect();
    values.sort();
    values.into_iter().rev().nth(quorum.checked_sub(1)?)
}

/// Returns `true` if a late grant may count toward the quorum while `valid` other leases are
/// valid. With fewer than `quorum`, another client may have held the lock before that grant.
pub(crate) fn may_join(quorum: usize, valid: usize) -> bool {
    valid >= quorum
}

/// The identity of a server, and the last time it may have lost data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ServerEpoch {
    /// The time since which it has lost no data, or `None` if it never does.
    pub(crate) intact_since: Option<Timestamp>,
    /// How long it had already been running then. That can be longer than this host's clock has.
    pub(crate) uptime: Duration,
    /// Identifies the server, if known.
    pub(crate) server_id: Option<u64>,
    /// The server may be behind a proxy whose connections outlive a restart.
    pub(crate) hides_restarts: bool,
}

impl ServerEpoch {
    /// Returns how much longer a hold that the server has lost may still be valid, given that no
    /// lease exceeds `max_ttl`.
    pub(crate) fn quarantine_remaining(&self, now: Timestamp, max_ttl: Duration) -> Duration {
        let rest = max_ttl.saturating_sub(self.uptime);
        self.intact_since
            .map_or(Duration::ZERO, |since| since.after(rest).since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_majorities_always_overlap() {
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
    fn nth_largest_counts_from_one() {
        assert_eq!(nth_largest(3, [4, 1, 9, 7, 2].into_iter()), Some(4));
        assert_eq!(nth_largest(1, [4, 9].into_iter()), Some(9));
        assert_eq!(nth_largest(3, [4, 9].into_iter()), None);
        assert_eq!(nth_largest(0, [4, 9].into_iter()), None);
    }

    #[test]
    fn a_restarted_server_is_quarantined_for_the_maximum_ttl() {
        let second = Duration::from_secs(1);
        let at = |seconds| Timestamp::from_origin(second * seconds);
        let since = Some(at(100));
        let restarted = ServerEpoch {
            intact_since: since,
            ..ServerEpoch::default()
        };
        assert_eq!(
            restarted.quarantine_remaining(at(110), second * 30),
            second * 20
        );
        assert_eq!(
            restarted.quarantine_remaining(at(130), second * 30),
            Duration::ZERO
        );
        assert_eq!(
            ServerEpoch::default().quarantine_remaining(at(0), second * 30),
            Duration::ZERO
        );
    }
}
