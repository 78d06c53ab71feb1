//! Chooses the master from the reports of the sentinels. Performs no I/O.
//!
//! Invariants:
//!
//! - The choice changes only to a report that a reachable sentinel makes.
//! - While a reachable sentinel confirms the choice, its epoch does not fall.
//! - Only a higher epoch, more votes or a witnessed failover change the choice at once. Anything
//!   else must last for [`SETTLE_TIME`].

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeSet;
use std::time::Duration;

use crate::model::Timestamp;
use crate::store::redis::address::Address;

/// How long weaker evidence must last. Sentinels exchange their configurations every two seconds,
/// so one that is merely behind has caught up by then.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(5);
/// How long the master must be unreachable before a single name may lead to one that was replaced.
/// The client cannot tell whether that sentinel is stale or was recreated.
const ABANDON_TIME: Duration = Duration::from_secs(60);

/// The master that a sentinel names, and the epoch of that configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Report {
    pub(crate) epoch: u64,
    pub(crate) master: Address,
}

/// Returns the report with the highest epoch, and among those the most frequent one. The address
/// breaks a tie, so that the order of a URL's sentinels does not matter.
pub(crate) fn leading<'a>(reports: impl Iterator<Item = &'a Report> + Clone) -> Option<&'a Report> {
    let votes = |report| reports.clone().filter(|other| *other == report).count();
    let rank = |report: &&'a Report| (report.epoch, votes(*report), Reverse(&report.master));
    reports.clone().max_by_key(rank)
}

/// What the client knows of one listed sentinel.
#[derive(Clone, Debug)]
enum Sentinel {
    /// It has never replied.
    Unknown,
    Reachable {
        report: Report,
        /// It has made the report without interruption since this time.
        since: Timestamp,
        /// The master that it named before, at a lower epoch and without a failure in between.
        predecessor: Option<Address>,
    },
    /// This was its last report.
    Unreachable(Report),
}

/// The reports of the listed sentinels.
#[derive(Clone, Debug)]
pub(super) struct Tally(Vec<Sentinel>);

impl Tally {
    pub(super) fn new(listed: usize) -> Self {
        Self(vec![Sentinel::Unknown; listed])
    }

    pub(super) fn listed(&self) -> usize {
        self.0.len()
    }

    pub(super) fn on_report(&mut self, index: usize, report: Report, now: Timestamp) {
        let predecessor = match &self.0[index] {
            Sentinel::Reachable { report: last, .. } if *last == report => return,
            Sentinel::Reachable { report: last, .. } if last.epoch < report.epoch => {
                Some(last.master.clone())
            }
            _ => None,
        };
        self.0[index] = Sentinel::Reachable {
            report,
            since: now,
            predecessor,
        };
    }

    /// Returns `true` if the sentinel was reachable until now.
    pub(super) fn on_failure(&mut self, index: usize) -> bool {
        let Sentinel::Reachable { report, .. } = &self.0[index] else {
            return false;
        };
        self.0[index] = Sentinel::Unreachable(report.clone());
        true
    }

    pub(super) fn leading(&self) -> Option<&Report> {
        leading(self.reports())
    }

    /// Returns `true` if a majority of the listed sentinels make the leading report.
    pub(super) fn has_majority(&self) -> bool {
        self.leading()
            .is_some_and(|report| self.is_majority(self.votes(report)))
    }

    /// Returns the reports of the reachable sentinels.
    fn reports(&self) -> impl Iterator<Item = &Report> + Clone {
        self.0.iter().filter_map(|sentinel| match sentinel {
            Sentinel::Reachable { report, .. } => Some(report),
            Sentinel::Unknown | Sentinel::Unreachable(_) => None,
        })
    }

    /// Returns the reports that have lasted for `time`.
    fn lasting_reports(&self, time: Duration, now: Timestamp) -> impl Iterator<Item = &Report> {
        self.0.iter().filter_map(move |sentinel| match sentinel {
            Sentinel::Reachable { report, since, .. } if now.since(*since) >= time => Some(report),
            _ => None,
        })
    }

    fn votes(&self, report: &Report) -> usize {
        self.reports().filter(|other| *other == report).count()
    }

    /// Also counts the last votes of unreachable sentinels, which have not withdrawn them.
    fn standing_votes(&self, report: &Report) -> usize {
        let is_last_vote = |sentinel: &&Sentinel| matches!(sentinel, Sentinel::Unreachable(last) if last == report);
        self.votes(report) + self.0.iter().filter(is_last_vote).count()
    }

    /// Returns `true` if a sentinel has gone from the master of `old` to `new` since `time`, and
    /// none confirms `old`. That order holds even if the sentinels count epochs from 0 again.
    fn shows_failover(&self, old: &Report, new: &Report, time: Timestamp) -> bool {
        let is_witness = |sentinel: &Sentinel| match sentinel {
            Sentinel::Reachable {
                report,
                since,
                predecessor,
            } => report == new && *since > time && predecessor.as_ref() == Some(&old.master),
            Sentinel::Unknown | Sentinel::Unreachable(_) => false,
        };
        self.votes(old) == 0 && self.0.iter().any(is_witness)
    }

    fn is_majority(&self, votes: usize) -> bool {
        votes * 2 > self.listed()
    }
}

/// Whether the client has a connection to the chosen master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Master {
    Connected,
    Disconnected,
    /// It replies, but as a replica.
    Demoted,
}

/// The report that the client follows.
#[derive(Clone, Debug)]
pub(super) struct Choice {
    current: Report,
    chosen_at: Timestamp,
    /// When the master was chosen, or last seen connected.
    worked_at: Timestamp,
    /// The masters that have lost against better evidence.
    replaced: BTreeSet<Address>,
}

impl Choice {
    /// Makes the first choice. Returns `None` if no sentinel is reachable.
    pub(super) fn new(tally: &Tally, now: Timestamp) -> Option<Self> {
        let mut choice = Self {
            current: tally.leading()?.clone(),
            chosen_at: now,
            worked_at: now,
            replaced: BTreeSet::new(),
        };
        choice.remember_losers(tally);
        Some(choice)
    }

    pub(super) fn epoch(&self) -> u64 {
        self.current.epoch
    }

    pub(super) fn master(&self) -> &Address {
        &self.current.master
    }

    /// Returns the masters of a disagreement that no failover explains, if there is one.
    pub(super) fn disagreement(&self, tally: &Tally, now: Timestamp) -> Option<BTreeSet<Address>> {
        let unconfirmed = (tally.votes(&self.current) == 0).then_some(&self.current);
        let reports = tally.lasting_reports(SETTLE_TIME, now).chain(unconfirmed);
        let mut masters = BTreeSet::new();
        masters.extend(reports.map(|report| report.master.clone()));
        (masters.len() > 1).then_some(masters)
    }

    pub(super) fn update(&mut self, tally: &Tally, master: Master, now: Timestamp) {
        if master == Master::Connected {
            self.worked_at = now;
        }
        let Some(leading) = tally.leading() else {
            return;
        };
        if is_better(leading, &self.current, tally)
            || tally.shows_failover(&self.current, leading, self.chosen_at)
        {
            self.replaced.insert(self.current.master.clone());
            self.follow(leading, now);
        } else if self.accepts_reset(leading, tally, master, now) {
            self.follow(leading, now);
        }
        self.remember_losers(tally);
    }

    fn follow(&mut self, report: &Report, now: Timestamp) {
        self.current = report.clone();
        self.chosen_at = now;
        self.worked_at = now;
        self.replaced.remove(&report.master);
    }

    /// Returns `true` if `report`, which is no better than the choice, must be followed because the
    /// sentinels have been set up anew.
    fn accepts_reset(
        &self,
        report: &Report,
        tally: &Tally,
        master: Master,
        now: Timestamp,
    ) -> bool {
        let settled = tally.lasting_reports(SETTLE_TIME, now);
        let votes = settled.filter(|other| *other == report).count();
        if votes == 0 || tally.votes(&self.current) > 0 {
            return false;
        }
        let is_master_gone = now.since(self.worked_at) >= SETTLE_TIME;
        // While no sentinel was reachable either, the fault may have been the client's own.
        let is_abandoned = now.since(self.worked_at) >= ABANDON_TIME
            && tally
                .lasting_reports(ABANDON_TIME, now)
                .any(|other| other == report);
        // A single name may stand for several sentinels, so it needs further evidence.
        let is_confirmed = votes > 1
            || master == Master::Demoted
            || is_abandoned
            || report.master == self.current.master;
        (tally.is_majority(votes) && is_confirmed)
            || (is_master_gone && !self.replaced.contains(&report.master))
    }

    /// Records the masters that reachable sentinels name in spite of a better report.
    fn remember_losers(&mut self, tally: &Tally) {
        for report in tally.reports() {
            if report.master != self.current.master && is_better(&self.current, report, tally) {
                self.replaced.insert(report.master.clone());
            }
        }
    }
}

/// Returns `true` if reachable sentinels make `report`, and it is newer or more widely shared than
/// `other`.
fn is_better(report: &Report, other: &Report, tally: &Tally) -> bool {
    match report.epoch.cmp(&other.epoch) {
        Ordering::Greater => tally.votes(report) > 0,
        // A name may lead to another sentinel after a reconnect, so its earlier vote still ties.
        Ordering::Equal => tally.votes(report) > tally.standing_votes(other).max(1),
        Ordering::Less => false,
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    const SETTLE_SECONDS: u64 = SETTLE_TIME.as_secs();

    /// The epoch and the master's port that a sentinel reports, or `None` if it is unreachable.
    type Reply = Option<(u64, u16)>;

    /// A client that polls its sentinels once per second.
    struct Client {
        tally: Tally,
        choice: Choice,
        now: Timestamp,
    }

    fn record(tally: &mut Tally, index: usize, reply: Reply, now: Timestamp) {
        let Some((epoch, port)) = reply else {
            tally.on_failure(index);
            return;
        };
        let host = "host".to_owned();
        let master = Address { host, port };
        tally.on_report(index, Report { epoch, master }, now);
    }

    impl Client {
        fn start(replies: &[Reply]) -> Self {
            let now = Timestamp::from_origin(Duration::ZERO);
            let mut tally = Tally::new(replies.len());
            for (index, reply) in replies.iter().enumerate() {
                record(&mut tally, index, *reply, now);
            }
            let choice = Choice::new(&tally, now).unwrap();
            Self { tally, choice, now }
        }

        /// Returns the port of the master afterwards.
        fn poll(&mut self, seconds: u64, replies: &[Reply], master: Master) -> u16 {
            for _ in 0..seconds {
                self.now = self.now.after(Duration::from_secs(1));
                for (index, reply) in replies.iter().enumerate() {
                    record(&mut self.tally, index, *reply, self.now);
                    self.choice.update(&self.tally, master, self.now);
                }
            }
            self.choice.master().port
        }
    }

    fn any_reply(rng: &mut Rng, max_epoch: u64) -> Reply {
        (rng.u8(..3) > 0).then(|| (rng.u64(..=max_epoch), rng.u16(1..4)))
    }

    fn any_master(rng: &mut Rng) -> Master {
        [Master::Connected, Master::Disconnected, Master::Demoted][rng.usize(..3)]
    }

    /// Returns a client that has seen arbitrary reports with epochs up to 3.
    fn any_client(rng: &mut Rng, listed: usize) -> Client {
        let mut client = Client::start(&vec![Some((0, 1)); listed]);
        for _ in 0..rng.u8(..6) {
            let replies: Vec<_> = (0..listed).map(|_| any_reply(rng, 3)).collect();
            client.poll(rng.u64(1..8), &replies, any_master(rng));
        }
        client
    }

    #[test]
    fn a_minority_without_a_higher_epoch_never_moves_a_connected_client() {
        for seed in 0..200 {
            let rng = &mut Rng::with_seed(seed);
            let listed = rng.usize(1..=5);
            let right = Some((2, 2));
            let mut client = Client::start(&vec![right; listed]);
            for _ in 0..10 {
                let mut replies: Vec<_> =
                    (0..listed).map(|_| right.filter(|_| rng.bool())).collect();
                let wrong = || any_reply(rng, 2).filter(|(_, port)| *port != 2);
                replies[..(listed / 2).max(1)].fill_with(wrong);
                let port = client.poll(rng.u64(1..8), &replies, Master::Connected);
                assert_eq!(port, 2, "seed {seed}");
            }
        }
    }

    #[test]
    fn a_stale_minority_never_brings_back_a_replaced_master() {
        for seed in 0..200 {
            let rng = &mut Rng::with_seed(seed);
            let old = Some((0, 1));
            let new = Some((1, 2));
            let at_start = if rng.bool() { old } else { new };
            let mut client = Client::start(&[old, at_start, at_start]);
            client.poll(1, &[None, new, new], Master::Connected);
            for _ in 0..10 {
                let replies = [old, new, new].map(|reply| reply.filter(|_| rng.bool()));
                let port = client.poll(rng.u64(1..12), &replies, any_master(rng));
                assert_eq!(port, 2, "seed {seed}");
            }
        }
    }

    #[test]
    fn one_report_of_a_higher_epoch_wins_at_once_after_any_history() {
        for seed in 0..200 {
            let rng = &mut Rng::with_seed(seed);
            let mut replies: Vec<_> = (0..rng.u8(1..=5)).map(|_| any_reply(rng, 3)).collect();
            let port = rng.u16(1..4);
            replies[0] = Some((4, port));
            rng.shuffle(&mut replies);
            let mut client = any_client(rng, replies.len());
            assert_eq!(
                client.poll(1, &replies, any_master(rng)),
                port,
                "seed {seed}"
            );
        }
    }

    #[test]
    fn after_any_history_a_client_agrees_with_a_new_one_that_has_a_majority() {
        for seed in 0..200 {
            let rng = &mut Rng::with_seed(seed);
            let listed = rng.usize(2..=5);
            let epoch = rng.u64(..=3);
            let port = rng.u16(1..4);
            let mut replies = vec![Some((epoch, port)); listed];
            replies[..(listed - 1) / 2].fill_with(|| any_reply(rng, epoch));
            rng.shuffle(&mut replies);
            assert_eq!(
                Client::start(&replies).choice.master().port,
                port,
                "seed {seed}"
            );
            let mut client = any_client(rng, listed);
            let chosen = client.poll(SETTLE_SECONDS + 1, &replies, any_master(rng));
            assert_eq!(chosen, port, "seed {seed}");
        }
    }

    #[test]
    fn a_majority_with_a_lower_epoch_must_be_unopposed_and_last() {
        let high = Some((3, 1));
        let low = Some((0, 2));
        let mut client = Client::start(&[high; 3]);
        assert_eq!(client.poll(60, &[low, low, high], Master::Disconnected), 1);
        let mut client = Client::start(&[high; 3]);
        assert_eq!(client.poll(SETTLE_SECONDS, &[low; 3], Master::Connected), 1);
        assert_eq!(client.poll(1, &[low; 3], Master::Connected), 2);
    }

    #[test]
    fn one_sentinel_with_a_lower_epoch_wins_only_once_the_master_stays_unreachable() {
        let low = Some((0, 2));
        for replies in [&[low][..], &[None, None, low]] {
            let mut client = Client::start(&vec![Some((3, 1)); replies.len()]);
            assert_eq!(client.poll(60, replies, Master::Connected), 1);
            assert_eq!(
                client.poll(SETTLE_SECONDS - 1, replies, Master::Disconnected),
                1
            );
            assert_eq!(client.poll(1, replies, Master::Disconnected), 2);
        }
    }

    #[test]
    fn a_single_name_brings_back_a_replaced_master_only_if_its_successor_is_demoted_or_long_gone() {
        let old = [Some((0, 1))];
        for (seconds, master) in [(1, Master::Demoted), (11, Master::Disconnected)] {
            let mut client = Client::start(&old);
            client.poll(1, &[Some((1, 2))], Master::Connected);
            client.poll(60, &[None], Master::Disconnected);
            assert_eq!(client.poll(50, &old, Master::Disconnected), 2);
            assert_eq!(client.poll(seconds, &old, master), 1);
        }
    }

    #[test]
    fn the_first_failover_of_a_recreated_sentinel_is_followed_at_once() {
        let mut client = Client::start(&[Some((3, 1)); 3]);
        client.poll(1, &[None, None, Some((0, 1))], Master::Connected);
        assert_eq!(
            client.poll(1, &[None, None, Some((1, 2))], Master::Connected),
            2
        );
    }

    #[test]
    fn a_sentinel_that_has_missed_the_failover_back_does_not_repeat_the_first() {
        let away = Some((1, 2));
        let back = Some((2, 1));
        let mut client = Client::start(&[Some((0, 1)); 3]);
        client.poll(1, &[away; 3], Master::Connected);
        client.poll(1, &[back, back, away], Master::Connected);
        assert_eq!(
            client.poll(60, &[None, None, away], Master::Disconnected),
            1
        );
    }
}
