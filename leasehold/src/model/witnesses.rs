//! Counts the reports of the sentinels for the [rules of the failover grace](super::grace).

use super::Timestamp;
use super::grace::SLACK;
use crate::error::{Error, Result};

/// With two witnesses, no era could start after one of them has failed together with the master.
pub(crate) const MIN_WITNESSES: usize = 3;

/// The server at the other end of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Master<'a> {
    /// The host and port that the client has dialed.
    pub(crate) name: &'a str,
    /// Identifies the process. It can have several names, and a name can pass to another one. If the
    /// server reports no run ID, only its name identifies it.
    pub(crate) run_id: Option<&'a str>,
}

/// What one witness has said about the master.
#[derive(Clone, Debug)]
pub(crate) struct WitnessReport {
    /// Identifies the witness, to which several listed names may lead.
    pub(crate) id: String,
    pub(crate) master: String,
    /// `None` until the witness has read it from a new master.
    pub(crate) run_id: Option<String>,
    pub(crate) epoch: u64,
    /// When the query was sent. The witness may have seen a failover at any time since.
    pub(crate) asked_at: Timestamp,
}

impl WitnessReport {
    fn agrees_with(&self, other: &Self) -> bool {
        let has_same_master = match (&self.run_id, &other.run_id) {
            (Some(own), Some(other)) => own == other,
            _ => self.master == other.master,
        };
        has_same_master && self.epoch == other.epoch
    }

    fn contradicts(&self, master: Master<'_>) -> bool {
        self.has_run_id_of(master) == Some(false)
    }

    /// Returns `None` unless both the report and `master` have a run ID.
    fn has_run_id_of(&self, master: Master<'_>) -> Option<bool> {
        Some(self.run_id.as_deref()? == master.run_id?)
    }
}

/// The latest state of each listed witness.
#[derive(Clone, Debug)]
pub(crate) struct Witnesses {
    listed: Vec<Witness>,
    /// Enough of them have replied at some time, so the URL and the permissions were right.
    have_worked: bool,
}

#[derive(Clone, Debug)]
struct Witness {
    name: String,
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

    /// Returns the report, unless a query has failed since.
    fn current_report(&self) -> Option<&WitnessReport> {
        self.report.as_ref().filter(|_| self.failure.is_none())
    }

    fn permanent_failure(&self) -> Option<&Error> {
        self.failure.as_ref().filter(|error| !error.is_retryable())
    }

    fn describe(&self) -> String {
        let name = &self.name;
        match (&self.failure, &self.report) {
            (Some(error), _) => error.to_string(),
            (None, Some(report)) => format!(
                "{name} names {} (run ID {:.8}) in epoch {}",
                report.master,
                report.run_id.as_deref().unwrap_or("unknown"),
                report.epoch
            ),
            (None, None) => format!("{name} has not replied yet"),
        }
    }
}

impl Witnesses {
    /// Fails if there are too few `names`.
    pub(crate) fn new(names: impl Iterator<Item = String>) -> Result<Self> {
        let listed = Vec::from_iter(names.map(|name| Witness {
            name,
            report: None,
            failure: None,
        }));
        if listed.len() < MIN_WITNESSES {
            return Err(too_few(listed.len()));
        }
        Ok(Self {
            listed,
            have_worked: false,
        })
    }

    pub(crate) fn record(&mut self, index: usize, result: Result<WitnessReport>) {
        let witness = &mut self.listed[index];
        match result {
            Ok(report) => (witness.report, witness.failure) = (Some(report), None),
            Err(error) => witness.failure = Some(error),
        }
        self.have_worked |= self.count(|witness| witness.report.is_some()) >= self.quorum();
    }

    /// Returns the epoch in which the most witnesses report `master`.
    pub(crate) fn epoch_of(&self, master: Master<'_>) -> u64 {
        let about_master = self.reports().filter(|it| self.is_about(it, master));
        let epochs = about_master.map(|report| report.epoch);
        epochs
            .max_by_key(|&epoch| (self.votes(master, epoch), epoch))
            .unwrap_or(0)
    }

    /// Returns `true` if a client may start the era of `master` in `epoch`.
    pub(crate) fn may_start(&self, master: Master<'_>, epoch: u64) -> bool {
        self.is_majority(self.votes(master, epoch))
    }

    /// Judges a reply from `master` in `epoch` that was read at `read_at`.
    pub(crate) fn verdict(&self, master: Master<'_>, epoch: u64, read_at: Timestamp) -> Verdict {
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

    /// Returns `true` if most witnesses give a run ID other than that of `master`.
    pub(crate) fn contradict(&self, master: Master<'_>) -> bool {
        let contradicts = |witness: &Witness| {
            witness
                .report
                .as_ref()
                .is_some_and(|it| it.contradicts(master))
        };
        self.is_majority(self.count(contradicts))
    }

    /// Returns `true` if the names that reply lead to different witnesses, which agree.
    pub(crate) fn are_consistent(&self) -> bool {
        let is_consistent = |(_, one): Named<'_>, (_, other): Named<'_>| {
            one.id != other.id && one.agrees_with(other)
        };
        self.pairs().all(|(one, other)| is_consistent(one, other))
    }

    /// Returns `true` if `report`, from a new connection to the name at `index`, differs from that of
    /// the current one, and is not from a witness that the client reaches under another name.
    pub(crate) fn is_news(&self, index: usize, report: &WitnessReport) -> bool {
        let is_known = |(position, witness): (usize, &Witness)| {
            witness.current_report().is_some_and(|known| {
                known.id == report.id && (position != index || known.agrees_with(report))
            })
        };
        !self.listed.iter().enumerate().any(is_known)
    }

    /// Describes two names that lead to one witness, if there are any.
    pub(crate) fn alias(&self) -> Option<String> {
        let mut pairs = self.pairs();
        let ((one, _), (other, _)) = pairs.find(|((_, one), (_, other))| one.id == other.id)?;
        Some(format!(
            "{one} and {other} lead to the same sentinel, which counts once"
        ))
    }

    /// Fails if the witnesses have never worked, and aliases or permanent failures rule out a quorum.
    pub(crate) fn check(&self) -> Result<()> {
        if self.have_worked || self.count(|it| it.permanent_failure().is_none()) >= self.quorum() {
            return Ok(());
        }
        let failure = self.listed.iter().find_map(Witness::permanent_failure);
        Err(failure.map_or_else(|| too_few(self.count(|_| true)), Error::clone))
    }

    /// Describes the state of each witness, for an error message.
    pub(crate) fn describe(&self) -> String {
        let states = self.listed.iter().map(Witness::describe);
        Vec::from_iter(states.chain(self.alias())).join("; ")
    }

    /// Returns how many witnesses must confirm a reply.
    fn quorum(&self) -> usize {
        self.listed.len().div_ceil(2)
    }

    fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.listed.len()
    }

    fn reports(&self) -> impl Iterator<Item = &WitnessReport> {
        self.listed.iter().filter_map(|it| it.report.as_ref())
    }

    /// Returns each pair of current reports.
    fn pairs(&self) -> impl Iterator<Item = (Named<'_>, Named<'_>)> {
        let listed = self.listed.iter();
        let all = listed.filter_map(|it| Some((it.name.as_str(), it.current_report()?)));
        all.clone().enumerate().flat_map(move |(index, one)| {
            all.clone().skip(index + 1).map(move |other| (one, other))
        })
    }

    fn is_about(&self, report: &WitnessReport, master: Master<'_>) -> bool {
        if let Some(is_same_process) = report.has_run_id_of(master) {
            return is_same_process;
        }
        let mut of_epoch = self.reports().filter(|other| other.epoch == report.epoch);
        report.master == master.name && !of_epoch.any(|other| other.contradicts(master))
    }

    /// Returns the report of `witness` if that is about `master` in `epoch`.
    fn report_of<'a>(
        &self,
        witness: &'a Witness,
        master: Master<'_>,
        epoch: u64,
    ) -> Option<&'a WitnessReport> {
        let report = witness.report.as_ref();
        report.filter(|report| report.epoch == epoch && self.is_about(report, master))
    }

    fn votes(&self, master: Master<'_>, epoch: u64) -> usize {
        // A report that counts only by its name no longer does once its witness has failed.
        let stands = |witness: &Witness| {
            let report = self.report_of(witness, master, epoch);
            report.is_some_and(|it| it.has_run_id_of(master).is_some() || witness.failure.is_none())
        };
        self.count(stands)
    }

    /// Counts the selected witnesses. Those with one ID count once.
    fn count(&self, select: impl Fn(&Witness) -> bool) -> usize {
        let is_first = |(index, witness): &(usize, &Witness)| {
            let mut earlier = self.listed[..*index].iter();
            select(witness) && !earlier.any(|other| other.is_alias_of(witness) && select(other))
        };
        self.listed.iter().enumerate().filter(is_first).count()
    }
}

/// A report, and the listed name from which it came.
type Named<'a> = (&'a str, &'a WitnessReport);

fn too_few(distinct: usize) -> Error {
    Error::invalid(
        &["failover_grace", "url"],
        format!(
            "`failover_grace` needs at least {MIN_WITNESSES} different sentinels, but the URL \
             leads to only {distinct}; list every sentinel under its own address"
        ),
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MASTER: Master<'static> = Master {
        name: "a:6379",
        run_id: Some("p"),
    };

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_origin(Duration::from_millis(millis))
    }

    fn report(id: usize, epoch: u64, asked_at: u64) -> WitnessReport {
        WitnessReport {
            id: id.to_string(),
            master: MASTER.name.to_owned(),
            run_id: None,
            epoch,
            asked_at: at(asked_at),
        }
    }

    fn unasked(listed: usize) -> Witnesses {
        Witnesses::new((0..listed).map(|index| format!("s{index}"))).unwrap()
    }

    /// Returns witnesses that have reported `MASTER` in these epochs at time 0.
    fn in_epochs(epochs: &[u64]) -> Witnesses {
        let mut witnesses = unasked(epochs.len());
        for (index, &epoch) in epochs.iter().enumerate() {
            witnesses.record(index, Ok(report(index, epoch, 0)));
        }
        witnesses
    }

    /// Returns witnesses that have reported these names, run IDs and epochs at time 0.
    fn naming(masters: [(&str, Option<&str>, u64); 3]) -> Witnesses {
        let mut witnesses = unasked(3);
        for (index, (master, run_id, epoch)) in masters.into_iter().enumerate() {
            let report = WitnessReport {
                master: master.to_owned(),
                run_id: run_id.map(str::to_owned),
                ..report(index, epoch, 0)
            };
            witnesses.record(index, Ok(report));
        }
        witnesses
    }

    #[test]
    fn a_report_counts_by_its_run_id_and_only_without_one_by_its_name() {
        let (name, p, q) = (MASTER.name, Some("p"), Some("q"));
        for (masters, counts) in [
            ([(name, p, 1), ("b:1", p, 1), (name, q, 1)], true),
            ([(name, p, 1), ("b:1", p, 2), (name, q, 1)], false),
            ([(name, p, 1), (name, q, 1), (name, q, 1)], false),
            ([(name, None, 1), (name, None, 1), (name, p, 1)], true),
            ([(name, None, 1), (name, None, 1), (name, q, 0)], true),
            ([(name, None, 1), (name, None, 1), (name, q, 1)], false),
            ([(name, None, 1), (name, p, 1), ("b:1", q, 1)], false),
            ([(name, p, 1), ("b:1", None, 1), ("b:1", None, 1)], false),
        ] {
            let witnesses = naming(masters);
            assert_eq!(witnesses.may_start(MASTER, 1), counts, "{masters:?}");
            let verdict = witnesses.verdict(MASTER, 1, at(0));
            assert_eq!(verdict == Verdict::Confirmed, counts, "{masters:?}");
        }
    }

    #[test]
    fn every_report_counts_by_its_name_if_the_server_has_no_run_id() {
        let master = Master {
            run_id: None,
            ..MASTER
        };
        // A sentinel keeps the run ID of an earlier server at that address.
        for run_id in [None, Some("q")] {
            for (name, counts) in [(MASTER.name, true), ("b:1", false)] {
                let witnesses = naming([MASTER.name, name, name].map(|name| (name, run_id, 1)));
                assert_eq!(witnesses.may_start(master, 1), counts);
                assert!(!witnesses.contradict(master));
            }
        }
    }

    #[test]
    fn a_witness_that_has_failed_starts_an_era_only_by_a_run_id() {
        for run_id in [None, Some("p")] {
            let mut witnesses = naming([1, 1, 0].map(|epoch| (MASTER.name, run_id, epoch)));
            witnesses.record(0, Err(Error::unavailable("down")));
            assert_eq!(witnesses.may_start(MASTER, 1), run_id.is_some());
        }
    }

    #[test]
    fn only_a_majority_with_other_run_ids_contradicts_a_master() {
        let contradict =
            |ids: [_; 3]| naming(ids.map(|id| (MASTER.name, id, 0))).contradict(MASTER);
        assert!(contradict([Some("p"), Some("q"), Some("q")]));
        assert!(!contradict([None, None, Some("q")]));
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
        witnesses.record(0, Ok(report(0, 0, 5000)));
        witnesses.record(2, Ok(report(2, 0, 5000)));
        assert_eq!(witnesses.verdict(MASTER, 0, at(1981)), Verdict::Confirmed);
    }

    #[test]
    fn a_witness_with_two_names_counts_once() {
        let mut witnesses = in_epochs(&[1, 0, 1]);
        assert_eq!(witnesses.verdict(MASTER, 1, at(0)), Verdict::Confirmed);
        witnesses.record(2, Ok(report(0, 1, 0)));
        assert_eq!(witnesses.verdict(MASTER, 1, at(0)), Verdict::Refused);
        assert!(witnesses.describe().contains("s0 and s2 lead to the same"));
        witnesses.record(1, Ok(report(1, 1, 0)));
        assert_eq!(witnesses.verdict(MASTER, 1, at(0)), Verdict::Confirmed);
    }

    #[test]
    fn a_new_connection_is_news_unless_it_repeats_a_witness() {
        let mut witnesses = in_epochs(&[0, 0, 0]);
        assert!(witnesses.are_consistent());
        witnesses.record(1, Ok(report(0, 0, 0)));
        assert!(!witnesses.are_consistent());
        for (index, id, epoch, is_news) in [
            (1, 1, 0, true),
            (1, 2, 1, false),
            (2, 2, 0, false),
            (2, 2, 1, true),
        ] {
            assert_eq!(witnesses.is_news(index, &report(id, epoch, 0)), is_news);
        }
        assert!(!in_epochs(&[0, 0, 1]).are_consistent());
    }

    #[test]
    fn a_quorum_that_is_ruled_out_is_an_error_only_if_there_has_never_been_one() {
        let failure = || Err(Error::config("no ID"));
        let alias = || Ok(report(0, 0, 0));
        for results in [
            [failure(), failure()],
            [alias(), failure()],
            [alias(), alias()],
        ] {
            let (mut new, mut running) = (unasked(3), in_epochs(&[0, 0, 0]));
            new.record(0, alias());
            for (index, result) in (1..).zip(results) {
                assert!(new.check().is_ok());
                new.record(index, result.clone());
                running.record(index, result);
            }
            assert!(matches!(new.check(), Err(Error::Config(_))));
            assert!(running.check().is_ok());
        }
    }
}
