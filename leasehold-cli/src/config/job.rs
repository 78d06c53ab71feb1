//! Validates the schedule of `run --cron` and `run --once-per`.

use std::time::Duration;

use leasehold::{Calendar, Error};

use crate::cli::{JobArgs, MONTH, Period, Sources};
use crate::error::UsageError;
use crate::input::clean;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// When a job runs.
#[derive(Debug)]
pub(crate) struct JobSpec {
    pub(crate) periods: Periods,
    pub(crate) offset: Duration,
    pub(crate) attempts: u32,
    pub(crate) retry_delay: Option<Duration>,
    pub(crate) interrupted_code: Option<u8>,
    /// The periods follow UTC, although cron may start the job in local time.
    pub(crate) ignores_clock_changes: bool,
    /// The period or the offset has months of an average length.
    pub(crate) is_approximate: bool,
}

#[derive(Debug)]
pub(crate) enum Periods {
    Fixed(Duration),
    Calendar(Calendar),
    Cron(Calendar),
}

impl JobSpec {
    /// Returns `None` if the arguments have no schedule.
    pub(super) fn new(args: &JobArgs) -> Result<Option<Self>, UsageError> {
        let zone = args.tz.as_deref().map(clean);
        let offset = args.offset.unwrap_or_default();
        let periods = match (&args.cron, args.once_per) {
            (Some(expression), _) => {
                Calendar::started_by_cron(clean(expression), zone.unwrap_or_default())
                    .map(Periods::Cron)
            }
            (None, Some(period)) => periods(period, zone, offset.months),
            (None, None) => return Ok(None),
        };
        if let Some(Period::Months(count @ 1..)) = args.once_per
            && offset.length >= MONTH * count
        {
            return Err("--offset must be shorter than --once-per".into());
        }
        let counts_months = matches!(args.once_per, Some(Period::Months(_)));
        Ok(Some(Self {
            periods: periods.map_err(usage_error)?,
            offset: if counts_months {
                offset.rest
            } else {
                offset.length
            },
            attempts: args.attempts.unwrap_or(1),
            retry_delay: args.retry_delay,
            interrupted_code: args.interrupted_code,
            ignores_clock_changes: zone.is_none(),
            is_approximate: matches!(args.once_per, Some(Period::Approximate(_)))
                || offset.has_fraction
                || offset.months > 0 && !counts_months,
        }))
    }

    /// Returns the option that has set the schedule.
    pub(super) fn option(&self) -> &'static str {
        match self.periods {
            Periods::Fixed(_) | Periods::Calendar(_) => "--once-per",
            Periods::Cron(_) => "--cron",
        }
    }
}

fn periods(period: Period, zone: Option<&str>, offset_months: u32) -> Result<Periods, Error> {
    let length = period.length().unwrap_or_default();
    let calendar = match (period, zone, whole_days(length)) {
        (Period::Months(count), _, _) => {
            Calendar::months(count, zone.unwrap_or("UTC"))?.offset_months(offset_months)?
        }
        (Period::Weeks(count), Some(zone), _) => Calendar::weeks(count, zone)?,
        (Period::Fixed(_), Some(zone), Some(days)) => Calendar::days(days, zone)?,
        (_, Some(zone), _) if !matches!(&*zone.to_ascii_uppercase(), "UTC" | "ETC/UTC") => {
            return Err(Error::config(format!(
                "with a --tz other than UTC, --once-per must be whole days, weeks, months or \
                 years, got {}; use --cron with the scheduler's expression",
                humantime::format_duration(length)
            )));
        }
        _ => return Ok(Periods::Fixed(length)),
    };
    Ok(Periods::Calendar(calendar))
}

fn usage_error(error: Error) -> UsageError {
    match error {
        Error::Config(invalid) => Sources::default().explain(&invalid),
        other => other.to_string(),
    }
}

fn whole_days(length: Duration) -> Option<u32> {
    let days = u32::try_from(length.as_secs() / DAY.as_secs()).ok()?;
    (DAY * days == length).then_some(days)
}
