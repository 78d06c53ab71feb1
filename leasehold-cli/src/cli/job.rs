//! Arguments of `job`, and of `run --once-per`.

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};

use super::values::duration;

const WEEK_SECS: u64 = 7 * 24 * 3600;

#[derive(Debug, Args)]
pub(crate) struct JobArgs {
    /// Run once per PERIOD, on any host
    ///
    /// Exits as busy if the current period is already claimed or an earlier run is in progress.
    /// With --wait, it waits for the store and for that run, but claims only the period in which it
    /// first reaches the store. See Periods below. For a job that cron starts in local time, set
    /// --tz.
    ///
    /// Takes one name and one URL, and cannot be combined with --lease, --min-hold, --kind,
    /// --permits, --plain or -s. `leasehold job` shows how the last runs ended.
    #[arg(
        long,
        value_name = "PERIOD",
        value_parser = period,
        conflicts_with_all = ["lease", "min_hold", "kind", "permits", "plain", "shared"]
    )]
    pub(crate) once_per: Option<Period>,

    /// Count --once-per in the calendar of ZONE
    ///
    /// ZONE is an IANA name, such as Europe/London or UTC. PERIOD must be whole days, weeks, months
    /// or years. They start at local midnight, and weeks start on Monday.
    #[arg(
        long,
        value_name = "ZONE",
        requires = "once_per",
        hide_short_help = true
    )]
    pub(crate) tz: Option<String>,

    /// Start each period of --once-per later by TIME
    ///
    /// With 1d and an offset of 2h, a period lasts from 02:00 to 02:00. TIME must be shorter than
    /// PERIOD.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    #[arg(requires = "once_per", hide_short_help = true)]
    pub(crate) offset: Option<Duration>,

    /// Allow N runs per period until one succeeds [default: 1]
    ///
    /// If CMD fails, or its host crashes, the next `run` in the same period repeats it, on any
    /// host. With --wait, a `run` that finds CMD running stands by to repeat it. CMD must be
    /// idempotent. One `run` starts it at most once.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    #[arg(requires = "once_per", hide_short_help = true)]
    pub(crate) attempts: Option<u32>,
}

/// The value of `--once-per`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Period {
    Fixed(Duration),
    Weeks(u32),
    Months(u32),
    /// Has months or years, but not a whole number of them, so it assumes their average length.
    Approximate(Duration),
}

fn period(text: &str) -> Result<Period, String> {
    let (length, text) = (duration(text)?, text.to_ascii_lowercase());
    let split = |keep: fn(char) -> bool| {
        let parts = text.split(move |c| !keep(c));
        parts.filter(|part| !part.is_empty()).collect::<Vec<_>>()
    };
    let (numbers, units) = (
        split(|c| c.is_ascii_digit() || c == '.'),
        split(char::is_alphabetic),
    );
    let months_in = |unit: &str| match unit {
        "month" | "months" => Some(1),
        _ => unit.starts_with('y').then_some(12),
    };
    if units.iter().any(|unit| months_in(unit).is_some()) {
        let add = |sum: u32, (number, unit): (&&str, &&str)| {
            sum.checked_add(number.parse::<u32>().ok()?.checked_mul(months_in(unit)?)?)
        };
        let months = numbers.iter().zip(&units).try_fold(0, add);
        return Ok(months.map_or(Period::Approximate(length), Period::Months));
    }
    let weeks = u32::try_from(length.as_secs() / WEEK_SECS).unwrap_or(0);
    let has_weeks = !units.is_empty() && units.iter().all(|unit| unit.starts_with('w'));
    Ok(
        if has_weeks && Period::Weeks(weeks).length() == Some(length) {
            Period::Weeks(weeks)
        } else {
            Period::Fixed(length)
        },
    )
}

impl Period {
    /// Returns the length, unless it depends on the calendar.
    pub(crate) fn length(self) -> Option<Duration> {
        match self {
            Self::Fixed(length) | Self::Approximate(length) => Some(length),
            Self::Weeks(count) => Some(Duration::from_secs(WEEK_SECS) * count),
            Self::Months(_) => None,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Job {
    /// Job name
    pub(crate) name: String,

    /// Operation to perform
    #[arg(value_enum, default_value_t = JobAction::Show)]
    pub(crate) action: JobAction,

    /// Exit with 1 unless a run has succeeded within TIME
    ///
    /// TIME counts from the end of that run, by the store's clock.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) max_age: Option<Duration>,

    /// Print a JSON object
    ///
    /// Fields: name, now_ms, claimed_until_ms, last_run, previous_run and last_success. Each run is
    /// null, or has period_start_ms, period_end_ms, attempt, host, started_ms, ended_ms, outcome,
    /// exit_code and message. The outcome is running, succeeded, finished, failed, lost or
    /// abandoned.
    ///
    /// Times are Unix milliseconds on the store's clock, and ended_ms is null until the run reports
    /// its end. Attempts count from 1 in each period. exit_code and message give the cause of a
    /// failure, or are null.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum JobAction {
    /// Print the claim, the last two runs and the last success
    Show,
    /// Delete all of that, so that the current period is due again
    Reset,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_keeps_its_calendar_unit() {
        let secs = Duration::from_secs;
        for (text, expected) in [
            ("90", Period::Fixed(secs(90))),
            ("5m", Period::Fixed(secs(300))),
            ("7d", Period::Fixed(secs(WEEK_SECS))),
            ("1w 1d", Period::Fixed(secs(691_200))),
            ("2 Weeks", Period::Weeks(2)),
            ("1month", Period::Months(1)),
            ("1y 6months", Period::Months(18)),
            ("1month 1s", Period::Approximate(secs(2_630_017))),
            ("0.5y", Period::Approximate(secs(15_778_800))),
        ] {
            assert_eq!(period(text), Ok(expected), "{text}");
        }
    }
}
