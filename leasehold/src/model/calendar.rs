//! Periods that follow the calendar of a time zone.

use std::fmt;
use std::sync::Arc;

use croner::{Cron, CronDateTime};
use jiff::civil::{DateTime, date};
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Span, Timestamp};

use super::cron::{self, Dialect};
use super::period::{LocalPeriod, Period, clamp_time};
use crate::error::{Error, Result};

const DAY_MS: u64 = 86_400_000;
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
/// The Monday before the epoch.
const FIRST_MONDAY: DateTime = date(1969, 12, 29).at(0, 0, 0, 0);

/// When the periods of a [`Job`](crate::Job) start, in the local time of a time zone.
///
/// Pass it to [`Client::calendar_job`](crate::Client::calendar_job). A zone is an IANA name, such
/// as `Europe/London` or `UTC`. Its rules are read once, from the system's database or, if that
/// lacks the name, from a copy in the library.
///
/// # Clock changes
///
/// A local time that the clocks skip starts its period when they change, and several such times
/// share that period. A local time that they repeat starts a period only the first time. A cron
/// expression that matches every hour is the exception: it keeps its interval through a change.
///
/// # Different time zone data
///
/// If the time zone data of two hosts differ, each period runs once, on the host that reaches it
/// first, and the other logs a warning. That needs the run record, and replicas that all record
/// their local period in it. A claim is never shortened, so data that move the zone ahead can skip
/// the frequent firings within that difference once, with a warning. An expression that matches
/// every hour is compared in UTC alone.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::Calendar;
///
/// let nightly = Calendar::cron("0 2 * * *", "Europe/London")?;
/// let quarterly = Calendar::months(3, "America/Sao_Paulo")?;
/// assert!(Calendar::days(1, "London").is_err());
/// # Ok(())
/// # }
/// ```
#[doc(alias = "CronTrigger", alias = "schedule")]
#[derive(Clone)]
pub struct Calendar {
    starts: Starts,
    zone: TimeZone,
    /// The client logs these when it creates a job.
    pub(crate) warnings: Vec<String>,
}

/// The local times at which periods start.
#[derive(Clone)]
enum Starts {
    Cron(Arc<Cron>, Dialect),
    /// Every so many days from an origin.
    Days(u32, DateTime),
    /// Every so many months, from so many months after the epoch.
    Months(u32, u32),
}

impl Calendar {
    /// Starts a period whenever `expression` matches the local time in `zone`.
    ///
    /// A period lasts until the next match, so a new or edited job is due at once. Set
    /// [`start_within`](crate::Job::start_within) to prevent that. Without it, a first attempt that
    /// is over an hour late logs a warning.
    ///
    /// # Syntax
    ///
    /// The fields are those of crontab(5): the minute, hour, day of the month, month and weekday.
    /// A sixth field in front of them has the second. Case does not matter.
    ///
    /// | Form | Field | Meaning |
    /// |---|---|---|
    /// | `*` | Any | Every value |
    /// | `?` | Any of five, or the day and weekday of six | The same as `*` |
    /// | `1,15`, `9-17` | Any | A list, and a range, which must rise |
    /// | `*/10`, `/10`, `5-55/10`, `5/10` | Any | Every tenth: of all, of a range, or from 5 |
    /// | `JAN` to `DEC` | Month | 1 to 12 |
    /// | `SUN` to `SAT` | Weekday | 0 to 6. Sunday is also 7, so it can end a range |
    /// | `L`, `LW` | Day | The month's last day, and its last one from Monday to Friday |
    /// | `15W` | Day | The month's nearest day to the 15th from Monday to Friday |
    /// | `FRI#3`, `MON-FRI#3` | Weekday | The third such day of the month |
    /// | `FRI#L`, `FRIL` | Weekday | The last Friday of the month |
    /// | `+MON` | Weekday | Monday, and the day of the month must match too |
    ///
    /// The whole expression can also be `@hourly`, `@daily`, `@midnight`, `@weekly` (on Sunday),
    /// `@monthly`, `@yearly` or `@annually`.
    ///
    /// As in cron, the day and the weekday must both match if one of them starts with `*`, so
    /// `0 0 */2 * MON` matches the Mondays with an odd date. Otherwise, or if they can never match
    /// together, either one is enough.
    ///
    /// If cron, Kubernetes, Quartz or Spring would choose other days, `calendar_job` logs a warning
    /// that says how the expression is read, and how to rewrite it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the zone is unknown, or the expression is invalid or never
    /// matches.
    pub fn cron(expression: &str, zone: &str) -> Result<Self> {
        Self::from_cron(expression, Dialect::Crontab, zone)
    }

    /// Like [`cron`](Self::cron), for a program that a crontab or a Kubernetes `CronJob` starts
    /// with the same expression.
    ///
    /// A day counts if either scheduler fires on it. The `try_` methods of the job serve the latest
    /// firing by the store's clock, however late. But if the next one is due within 30 s and a
    /// quarter of the time between the two, the caller's clock is ahead, and they wait for that
    /// one.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`cron`](Self::cron).
    pub fn started_by_cron(expression: &str, zone: &str) -> Result<Self> {
        Self::from_cron(expression, Dialect::CrontabOrKubernetes, zone)
    }

    fn from_cron(expression: &str, dialect: Dialect, zone: &str) -> Result<Self> {
        let (cron, warning) = cron::parse(expression, dialect)?;
        let mut calendar = Self::new(Starts::Cron(cron.into(), dialect), zone)?;
        calendar.warnings.extend(warning);
        Ok(calendar)
    }

    /// Starts a period at midnight in `zone`, every `count` days from 1 January 1970.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the zone is unknown, or a period would be empty or longer than
    /// 100 years.
    pub fn days(count: u32, zone: &str) -> Result<Self> {
        Self::new(Starts::Days(checked(count, 36_525, "days")?, EPOCH), zone)
    }

    /// Starts a period at midnight on a Monday in `zone`, every `count` weeks.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`days`](Self::days).
    pub fn weeks(count: u32, zone: &str) -> Result<Self> {
        let days = checked(count, 5_217, "weeks")? * 7;
        Self::new(Starts::Days(days, FIRST_MONDAY), zone)
    }

    /// Starts a period at midnight on the first of a month in `zone`, every `count` months from
    /// January 1970. A count of 3 gives quarters, and 12 gives years.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`days`](Self::days).
    #[doc(alias = "years")]
    pub fn months(count: u32, zone: &str) -> Result<Self> {
        Self::new(Starts::Months(checked(count, 1_200, "months")?, 0), zone)
    }

    /// Starts the periods of [`months`](Self::months) later by whole calendar months.
    ///
    /// Quarters with an offset of 1 start in February, May, August and November.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] unless a period consists of more than `offset` months.
    pub fn offset_months(mut self, offset: u32) -> Result<Self> {
        match &mut self.starts {
            Starts::Months(count, current) if offset < *count => *current = offset,
            _ => {
                return Err(Error::invalid(
                    &["offset"],
                    format!("`offset` must have fewer months than the period, got {offset}"),
                ));
            }
        }
        Ok(self)
    }

    fn new(starts: Starts, name: &str) -> Result<Self> {
        let zone = TimeZone::get(name).or_else(|_| TimeZoneDatabase::bundled().get(name));
        let zone = zone.ok().filter(|zone| !zone.is_unknown());
        let zone = zone.ok_or_else(|| {
            Error::invalid(&["zone"], format!(
                "the time zone {name:?} is unknown; use an IANA name, such as Europe/London or UTC"
            ))
        })?;
        let mut warnings = vec![];
        if name.eq_ignore_ascii_case("localtime") {
            warnings.push(format!(
                "the time zone {name:?} can differ between hosts; use an IANA name, such as \
                 Europe/London or UTC"
            ));
        }
        Ok(Self {
            starts,
            zone,
            warnings,
        })
    }

    pub(super) fn is_cron(&self) -> bool {
        matches!(self.starts, Starts::Cron(..))
    }

    pub(super) fn is_started_by_cron(&self) -> bool {
        matches!(self.starts, Starts::Cron(_, Dialect::CrontabOrKubernetes))
    }

    /// Returns `true` if the clocks change at `time`, in ms.
    pub(super) fn changes_clocks_at(&self, time: u64) -> bool {
        let offset = |time| Some(self.zone.to_offset(instant(time)?));
        offset(time) != offset(time.saturating_sub(1))
    }

    /// Returns the minimum length of a period in local time, in ms, or `None` for a cron
    /// expression.
    pub(super) fn shortest_period(&self) -> Option<u64> {
        let days = match self.starts {
            Starts::Cron(..) => return None,
            Starts::Days(count, _) => count,
            Starts::Months(count, _) => count / 12 * 365 + count % 12 * 28,
        };
        Some(u64::from(days) * DAY_MS)
    }

    /// Returns the start and end of the period that contains `time`, if every period starts
    /// `offset` later in local time. All are in ms. Returns `None` for a time in the far future.
    pub(super) fn bounds(&self, time: u64, offset: u64) -> Option<[i64; 2]> {
        let time = instant(time)?;
        if let Some(cron) = self.starts.hourly_cron() {
            let second = Timestamp::from_second(time.as_second()).ok()?;
            let bounds = cron_bounds(cron, &second.to_zoned_datetime(self.zone.clone()))?;
            return Some(bounds.map(|bound| bound.timestamp().as_millisecond()));
        }
        let offset = SignedDuration::from_millis(offset.try_into().ok()?);
        let local = self.latest_local_time(time).checked_sub(offset).ok()?;
        let [start, end] = self.starts.bounds(local)?.map(|bound| {
            let instant = self.first_instant(bound.checked_add(offset).ok()?)?;
            Some(instant.as_millisecond())
        });
        Some([start?, end?])
    }

    /// Returns `period` in local time, if that identifies it.
    pub(super) fn to_local(&self, period: Period) -> Option<LocalPeriod> {
        if self.starts.hourly_cron().is_some() {
            return None;
        }
        let local = |time| Some(self.zone.to_datetime(instant(time)?).to_string());
        Some(LocalPeriod {
            zone: self.zone.iana_name()?.to_owned(),
            start: local(period.start)?,
            end: local(period.end)?,
        })
    }

    /// Returns where this host's data put `local`, unless it is in another zone.
    pub(super) fn locate(&self, local: &LocalPeriod) -> Option<Period> {
        if self.zone.iana_name()? != local.zone {
            return None;
        }
        let [start, end] = [&local.start, &local.end].map(|text| {
            let time = self.first_instant(text.parse().ok()?)?;
            Some(clamp_time(time.as_millisecond()))
        });
        Some(Period {
            start: start?,
            end: end?,
        })
    }

    /// Returns the latest local time that the clocks have shown up to `time`. It stands still while
    /// they repeat an hour.
    fn latest_local_time(&self, time: Timestamp) -> DateTime {
        let tick = SignedDuration::from_millis(1);
        let after = time.checked_add(tick).unwrap_or(time);
        let change = self.zone.preceding(after).next();
        let before_change = change.and_then(|change| change.timestamp().checked_sub(tick).ok());
        let local = |time| self.zone.to_datetime(time);
        local(time).max(local(before_change.unwrap_or(time)))
    }

    /// Returns the first instant at which the clocks show `local` or a later time.
    fn first_instant(&self, local: DateTime) -> Option<Timestamp> {
        let candidates = self.zone.to_ambiguous_timestamp(local);
        let is_skipped = matches!(candidates.offset(), AmbiguousOffset::Gap { .. });
        let earlier = candidates.earlier().ok()?;
        if is_skipped {
            return Some(self.zone.following(earlier).next()?.timestamp());
        }
        Some(earlier)
    }
}

impl Starts {
    /// Returns the expression if it matches every hour, so that clock changes do not affect it.
    fn hourly_cron(&self) -> Option<&Cron> {
        let Self::Cron(cron, _) = self else {
            return None;
        };
        (0..24)
            .all(|hour| cron.pattern.hour_match(hour) == Ok(true))
            .then_some(cron)
    }

    /// Returns the last start up to `local`, and the first one after it.
    fn bounds(&self, local: DateTime) -> Option<[DateTime; 2]> {
        let (index, count, origin, unit) = match self {
            Self::Cron(cron, _) => {
                return cron_bounds(cron, &local.with().subsec_nanosecond(0).build().ok()?);
            }
            Self::Days(count, origin) => {
                let days = local.duration_since(*origin).as_secs().div_euclid(86_400);
                (days, count, *origin, Span::new().days(1))
            }
            Self::Months(count, offset) => {
                let months = (i64::from(local.year()) - 1970) * 12 + i64::from(local.month()) - 1;
                let offset = i64::from(*offset);
                let origin = EPOCH.checked_add(Span::new().months(offset)).ok()?;
                (months - offset, count, origin, Span::new().months(1))
            }
        };
        let count = i64::from(*count);
        let first = index - index.rem_euclid(count);
        let at = |index| origin.checked_add(unit.checked_mul(index).ok()?).ok();
        Some([at(first)?, at(first + count)?])
    }
}

fn instant(millis: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(millis.try_into().ok()?).ok()
}

fn cron_bounds<T: CronDateTime>(cron: &Cron, time: &T) -> Option<[T; 2]> {
    let start = cron.find_previous_occurrence(time, true).ok()?;
    Some([start, cron.find_next_occurrence(time, false).ok()?])
}

fn checked(count: u32, max: u32, unit: &str) -> Result<u32> {
    if (1..=max).contains(&count) {
        return Ok(count);
    }
    Err(Error::invalid(
        &["period"],
        format!("a job's period must have between 1 and {max} {unit}, got {count}"),
    ))
}

impl fmt::Debug for Calendar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut printed = f.debug_struct("Calendar");
        match &self.starts {
            Starts::Cron(cron, _) => printed.field("cron", &cron.as_str()),
            Starts::Days(count, _) => printed.field("days", count),
            Starts::Months(count, offset) => printed.field("months", count).field("offset", offset),
        };
        printed.field("zone", &self.zone.iana_name()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the starts of the periods from the one that contains `time`, in UTC.
    fn starts<const N: usize>(calendar: Result<Calendar>, time: &str) -> [String; N] {
        let calendar = calendar.unwrap();
        let mut time = time.parse::<Timestamp>().unwrap().as_millisecond();
        [(); N].map(|()| {
            let bounds = calendar.bounds(time.unsigned_abs(), 0).unwrap();
            assert_eq!(
                calendar.bounds(bounds[1].unsigned_abs() - 1, 0),
                Some(bounds)
            );
            time = bounds[1];
            Timestamp::from_millisecond(bounds[0]).unwrap().to_string()[5..16].to_owned()
        })
    }

    #[test]
    fn a_day_without_a_midnight_starts_when_the_clocks_change() {
        let days = starts(Calendar::days(1, "America/Sao_Paulo"), "2018-11-03T12:00Z");
        assert_eq!(days, ["11-03T03:00", "11-04T03:00", "11-05T02:00"]);
    }

    #[test]
    fn a_skipped_time_fires_even_if_the_clocks_change_to_another_day() {
        let monthly = Calendar::cron("30 23 30 * *", "America/Nuuk");
        assert_eq!(starts(monthly, "2024-03-31T12:00Z"), ["03-31T01:00"]);
    }

    #[test]
    fn only_an_expression_for_every_hour_fires_twice_in_a_repeated_hour() {
        let london = |text| starts(Calendar::cron(text, "Europe/London"), "2026-10-25T00:40Z");
        let hourly = ["10-25T00:30", "10-25T01:30", "10-25T02:30"];
        assert_eq!(london("30 * * * *"), hourly);
        let twice = ["10-25T00:30", "10-25T02:30", "10-26T01:30"];
        assert_eq!(london("30 1,2 * * *"), twice);
    }

    #[test]
    fn a_time_beyond_the_calendar_has_no_period() {
        let calendar = Calendar::cron("@daily", "UTC").unwrap();
        assert_eq!(calendar.bounds(253_402_300_800_000, 0), None);
    }
}
