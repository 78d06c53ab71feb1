//! What a store knows about the runs of a job.

use std::time::SystemTime;

use super::period::{LocalPeriod, Period, system_time};

/// The longest message of a failed run, in characters.
const MAX_MESSAGE_LEN: usize = 200;

/// The claim and the recent runs of a job. Returned by [`Job::status`](crate::Job::status).
///
/// All times are by the store's clock.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct JobStatus {
    /// The time at which the store reported this.
    pub now: SystemTime,
    /// The end of the last claimed period, unless the job has never run or was reset.
    ///
    /// If this differs from the end of the last run's period, the claim was made by a client that
    /// records no runs.
    pub claimed_until: Option<SystemTime>,
    /// The run that started last. It may be in progress.
    pub last_run: Option<JobRun>,
    /// The run before that, such as the attempt that the last run repeats.
    pub previous_run: Option<JobRun>,
    /// The last run that [succeeded](RunOutcome::Succeeded) or [finished](RunOutcome::Finished).
    pub last_success: Option<JobRun>,
}

/// One run of a job, as its store has recorded it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct JobRun {
    /// The period that the run claimed.
    pub period: Period,
    /// The number of this run within its period, from 1. A resumed run keeps its number.
    pub attempt: u32,
    /// The name of the host that ran it.
    pub host: String,
    /// How the run ended, or `None` while it holds the job's mutex.
    pub outcome: Option<RunOutcome>,
    pub(crate) started: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) local: Option<Box<LocalPeriod>>,
    /// The run has failed before its work started, so it uses no attempt.
    pub(crate) is_unstarted: bool,
}

impl JobRun {
    /// Returns the time at which the run started.
    #[must_use]
    pub fn started(&self) -> SystemTime {
        system_time(self.started)
    }

    /// Returns the time at which the run ended, or `None` if it is in progress or did not report
    /// its end.
    #[must_use]
    pub fn ended(&self) -> Option<SystemTime> {
        self.ended.map(system_time)
    }

    /// Returns `true` if the run has [failed before its work started](crate::ActiveRun::finish_unstarted), which
    /// leaves its period due.
    #[must_use]
    pub fn is_unstarted(&self) -> bool {
        self.is_unstarted
    }
}

/// How a run of a job ended.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use = "the run may have failed"]
pub enum RunOutcome {
    /// The work reported success.
    Succeeded,
    /// The work of `try_run` or `run_next` returned anything but an `Err`.
    Finished,
    /// The work reported an error, or panicked.
    Failed {
        /// The exit code, if the work was a process.
        exit_code: Option<i32>,
        /// The cause. The store keeps its first 200 characters, so it must not contain a secret.
        message: String,
    },
    /// The job's mutex was lost during the run.
    Lost,
    /// The run was canceled, or its process ended or lost the store before it reported an outcome.
    Abandoned,
    /// The work stopped unfinished because of a shutdown. This uses no attempt, and any replica
    /// resumes the run within its period.
    Interrupted,
}

impl RunOutcome {
    /// Returns `true` for the outcomes after which a period is never run again:
    /// [`Succeeded`](Self::Succeeded) and [`Finished`](Self::Finished).
    #[must_use]
    pub fn is_success(&self) -> bool {
        matches!(self, Self::Succeeded | Self::Finished)
    }

    /// Returns the name of the variant in lowercase.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Finished => "finished",
            Self::Failed { .. } => "failed",
            Self::Lost => "lost",
            Self::Abandoned => "abandoned",
            Self::Interrupted => "interrupted",
        }
    }

    pub(crate) fn failed(exit_code: Option<i32>, message: &str) -> Self {
        let message = message.chars().take(MAX_MESSAGE_LEN).collect();
        Self::Failed { exit_code, message }
    }
}

/// The contents of a job's run record. It is empty if the record is missing or was not read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RunRecord {
    pub(crate) last_id: String,
    pub(crate) last: Option<JobRun>,
    pub(crate) previous: Option<JobRun>,
    pub(crate) success: Option<JobRun>,
}

impl RunRecord {
    /// Returns the last run, if its period ends with the claim.
    pub(crate) fn claiming_run(&self, claimed_until: u64) -> Option<&JobRun> {
        self.last
            .as_ref()
            .filter(|run| run.period.end == claimed_until)
    }
}
