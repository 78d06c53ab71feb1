//! Counts the reports of the sentinels for the [rules of the failover grace](super::grace).

use super::Timestamp;
use super::grace::SLACK;
use crate::error::{Error, Result};

/// With two witnesses, no era could start after one of them has failed together with the master.
const MIN_WITNESSES: usize = 3;

/// What one witness has said about the master.
#[derive(Clone, Debug)]
pub(crate) struct WitnessReport {
    /// Identifies the witness, which may be listed under several names.
    pub(crate) id: String,
    pub(crate) master: String,
    /// Identifies the master's process, which witnesses may name in different ways.
    pub(crate) run_id: Option<String>,
    pub(crate) epoch: u64,
    /// When the query was sent. The witness may have seen a failover at any time since.
    pub(crate) asked_at: Timestamp,
}

/// The latest state of each listed witness.
#[derive(Clone, Debug)]
pub(crate) struct Witnesses(Vec<Witness>);

#[derive(Clone, Debug, Default)]
struct Witness {
    report: Option<WitnessReport>,
    /// Why the latest query has failed. An earlier report remains true for its time.
    failure: Option<Error>,
}

/// Whether the witnesses let a reply count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Confirmed,
    /// Their next reports decide.
    Pending,
    /// Too many are unreachable, or report another era.
    Refused,
}

impl Witness {
    fn is_alias_of(&self, other: &Self) -> bool {
        matches!((&self.report, &other.report), (Some(own), Some(other)) if own.id == other.id)
    }
}

impl Witnesses {
    pub(crate) fn new(listed: usize) -> Self {
        Self(vec![Witness::default(); listed])
    }

    pub(crate) fn record(&mut self, index: usize, result: Result<WitnessReport>) {
        let witness = &mut self.0[index];
        match result {
            Ok(report) => (witness.report, witness.failure) = (Some(report), None),
            Err(error) => witness.failure = Some(error),
        }
    }

    /// Returns the epoch in which the most witnesses report `master`.
    pub(crate) fn epoch_of(&self, master: &str) -> u64 {
        let reports = self.0.iter().filter_map(|witness| witness.report.as_ref());
        let epochs = reports
            .filter(|report| report.master == master)
            .map(|report| report.epoch);
        epochs
            .max_by_key(|&epoch| (self.votes(master, epoch), epoch))
            .unwrap_or(0)
    }

    /// Returns `true` if a client may start the era of `master` in `epoch`.
    pub(crate) fn may_start(&self, master: &str, epoch: u64) -> bool {
        self.votes(master, epoch) * 2 > self.0.len()
    }

    /// Judges a reply from `master` in `epoch` that was read at `read_at`.
    pub(crate) fn verdict(&self, master: &str, epoch: u64, read_at: Timestamp) -> Verdict {
        // Like a lease, a report loses 1% to clock drift.
        let is_recent = |witness: &Witness| {
            let report = self.report_of(witness, master, epoch);
            report.is_some_and(|report| read_at.since(report.asked_at) <= SLACK - SLACK / 100)
        };
        let may_confirm = |witness: &Witness| {
            let agrees =
                witness.report.is_none() || self.report_of(witness, master, epoch).is_some();
            is_recent(witness) || (agrees && witness.failure.is_none())
        };
        if self.count(is_recent) >= self.quorum() {
            Verdict::Confirmed
        } else if self.count(may_confirm) >= self.quorum() {
            Verdict::Pending
        } else {
            Verdict::Refused
        }
    }

    /// Fails if there are too few witnesses, or if too many have failed permanently.
    pub(crate) fn check(&self) -> Result<()> {
        let distinct = self.count(|_| true);
        if distinct < MIN_WITNESSES {
            return Err(Error::config(format!(
                "`failover_grace` needs at least {MIN_WITNESSES} different sentinels, but the URL \
                 leads to only {distinct}; list every sentinel under its own address"
            )));
        }
        let failures = self.0.iter().filter_map(|witness| witness.failure.as_ref());
        let mut permanent = failures.filter(|error| !error.is_retryable());
        match permanent.nth(self.0.len() - self.quorum()) {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Describes the state of each witness, for an error message.
    pub(crate) fn describe(&self) -> String {
        let states = self.0.iter().map(|witness| match witness {
            Witness {
                failure: Some(error),
                ..
            } => error.to_string(),
            Witness {
                report: Some(report),
                ..
            } => format!("one names {} in epoch {}", report.master, report.epoch),
            _ => "one has not replied yet".to_owned(),
        });
        states.collect::<Vec<_>>().join("; ")
    }

    /// Returns how many witnesses must confirm a reply.
    fn quorum(&self) -> usize {
        self.0.len().div_ceil(2)
    }

    /// Returns the report of `witness` if that is about `master` in `epoch`, under whichever name.
    fn report_of<'a>(
        &self,
        witness: &'a Witness,
        master: &str,
        epoch: u64,
    ) -> Option<&'a WitnessReport> {
        let report = witness.report.as_ref().filter(|it| it.epoch == epoch)?;
        let shows_same_process = |other: &WitnessReport| {
            (other.master == master && other.epoch == epoch)
                && (report.run_id.is_some() && other.run_id == report.run_id)
        };
        let mut others = self.0.iter().filter_map(|other| other.report.as_ref());
        (report.master == master || others.any(shows_same_process)).then_some(report)
    }

    fn votes(&self, master: &str, epoch: u64) -> usize {
        self.count(|witness| self.report_of(witness, master, epoch).is_some())
    }

    /// Counts the selected witnesses. Those with one ID count once.
    fn count(&self, select: impl Fn(&Witness) -> bool) -> usize {
        let is_first = |(index, witness): &(usize, &Witness)| {
            let mut earlier = self.0[..*index].iter();
            select(witness) && !earlier.any(|other| other.is_alias_of(witness) && select(other))
        };
        self.0.iter().enumerate().filter(is_first).count()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MASTER: &str = "a:6379";

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_origin(Duration::from_millis(millis))
    }

    fn report(id: &str, master: &str, epoch: u64, asked_at: u64) -> Result<WitnessReport> {
        Ok(WitnessReport {
            id: id.to_owned(),
            master: master.to_owned(),
            run_id: None,
            epoch,
            asked_at: at(asked_at),
        })
    }

    /// Returns witnesses that have reported `MASTER` in these epochs at time 0.
    fn in_epochs(epochs: &[u64]) -> Witnesses {
        let mut witnesses = Witnesses::new(epochs.len());
        for (index, &epoch) in epochs.iter().enumerate() {
            witnesses.record(index, report(&index.to_string(), MASTER, epoch, 0));
        }
        witnesses
    }

    #[test]
    fn another_name_counts_only_for_the_same_process_and_epoch() {
        for (run_id, epoch, counts) in [("p", 1, true), ("q", 1, false), ("p", 2, false)] {
            let mut witnesses = Witnesses::new(3);
            for (index, master, run_id, epoch) in [(0, MASTER, "p", 1), (1, "b:1", run_id, epoch)] {
                let mut report = report(&index.to_string(), master, epoch, 0).unwrap();
                report.run_id = Some(run_id.to_owned());
                witnesses.record(index, Ok(report));
            }
            assert_eq!(witnesses.may_start(MASTER, 1), counts);
            assert!(!witnesses.may_start(MASTER, 2));
        }
    }

    #[test]
    fn a_new_era_never_starts_while_the_old_one_is_confirmed() {
        for listed in MIN_WITNESSES..=6 {
            for moved in 0..=listed {
                let epochs: Vec<_> = (0..listed).map(|index| u64::from(index < moved)).collect();
                let witnesses = in_epochs(&epochs);
                let is_old_confirmed = witnesses.verdict(MASTER, 0, at(0)) == Verdict::Confirmed;
                assert_ne!(
                    witnesses.may_start(MASTER, 1),
                    is_old_confirmed,
                    "{epochs:?}"
                );
            }
        }
    }

    #[test]
    fn an_old_report_needs_a_new_one_from_a_reachable_witness() {
        let mut witnesses = in_epochs(&[0, 0, 0]);
        assert_eq!(witnesses.verdict(MASTER, 0, at(1980)), Verdict::Confirmed);
        assert_eq!(witnesses.verdict(MASTER, 0, at(1981)), Verdict::Pending);
        for index in [0, 1] {
            witnesses.record(index, Err(Error::unavailable("down")));
        }
        assert_eq!(witnesses.verdict(MASTER, 0, at(1980)), Verdict::Confirmed);
        assert_eq!(witnesses.verdict(MASTER, 0, at(1981)), Verdict::Refused);
        witnesses.record(0, report("0", MASTER, 0, 5000));
        witnesses.record(2, report("2", MASTER, 0, 5000));
        assert_eq!(witnesses.verdict(MASTER, 0, at(1981)), Verdict::Confirmed);
    }

    #[test]
    fn reports_of_another_master_confirm_nothing() {
        let witnesses = in_epochs(&[0, 0, 0]);
        assert_eq!(witnesses.verdict("b:6379", 0, at(0)), Verdict::Refused);
        assert!(!witnesses.may_start("b:6379", 0));
    }

    #[test]
    fn a_witness_with_two_names_counts_once() {
        let mut witnesses = in_epochs(&[1, 0, 0, 1]);
        assert_eq!(witnesses.verdict(MASTER, 1, at(0)), Verdict::Confirmed);
        witnesses.record(3, report("0", MASTER, 1, 0));
        assert_eq!(witnesses.verdict(MASTER, 1, at(0)), Verdict::Refused);
        assert!(witnesses.check().is_ok());
        witnesses.record(2, report("0", MASTER, 1, 0));
        assert!(matches!(witnesses.check(), Err(Error::Config(_))));
    }

    #[test]
    fn permanent_failures_are_an_error_once_they_rule_out_a_quorum() {
        let mut witnesses = in_epochs(&[0, 0, 0]);
        witnesses.record(0, Err(Error::config("no ID")));
        witnesses.record(1, Err(Error::unavailable("down")));
        assert!(witnesses.check().is_ok());
        witnesses.record(1, Err(Error::config("no ID")));
        assert!(matches!(witnesses.check(), Err(Error::Config(_))));
    }
}
