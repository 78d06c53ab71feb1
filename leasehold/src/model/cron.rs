//! Reads a cron expression, and explains where other schedulers would read it differently.

use croner::Cron;
use croner::parser::{CronParser, Year};
use jiff::civil::date;

use crate::error::{Error, Result};

/// The name and the values of each field, starting with the optional one.
const FIELDS: [(&str, &str); 6] = [
    ("second", "0 to 59, as in 0,30"),
    ("minute", "0 to 59, as in 5-55/10"),
    ("hour", "0 to 23, as in 22-23,0-6"),
    ("day of the month", "1 to 31, as in 1-7, 15W or L"),
    ("month", "1 to 12 or JAN to DEC, as in NOV-DEC,JAN"),
    (
        "weekday",
        "0 to 7 or SUN to SAT, as in FRI-SUN,MON or FRI#3",
    ),
];

/// Decides the days of an expression that restricts both the day of the month and the weekday.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dialect {
    Crontab,
    /// The days on which either cron or Kubernetes fires.
    CrontabOrKubernetes,
}

/// Returns the schedule, and a warning if the expression is ambiguous.
pub(super) fn parse(expression: &str, dialect: Dialect) -> Result<(Cron, Option<String>)> {
    let invalid = |fix: &str| {
        Error::invalid(
            &["cron"],
            format!("the cron expression {expression:?} is invalid: {fix}"),
        )
    };
    let mut text = expression.to_uppercase();
    // Kubernetes accepts `?` in every field. With six, it could hide a trailing field for the year.
    if text.split_whitespace().count() == 5 {
        text = text.replace('?', "*");
    }
    let fields: Vec<_> = text.split_whitespace().collect();
    let either = compile(&text, false).ok_or_else(|| invalid(&fix_for(&fields)))?;
    if !matches_a_date(&either) {
        return Err(invalid(
            "it matches no date; choose a day that one of its months has",
        ));
    }
    let [.., day, _, weekday] = fields[..] else {
        return Ok((either, None));
    };
    let days = DayFields {
        day: day.replace('?', "*"),
        weekday: weekday.replace('?', "*"),
        has_seconds: fields.len() == FIELDS.len(),
    };
    // If the two fields never match together, either one is enough, so that the job still runs.
    let both = compile(&text, true).filter(|both| days.needs_both(dialect) && matches_a_date(both));
    let doubts = [days.combination_doubt(both.is_some()), days.weekday_doubt()];
    let doubts: Vec<_> = doubts.into_iter().flatten().collect();
    let cron = both.unwrap_or(either);
    let warning = (!doubts.is_empty()).then(|| {
        format!(
            "the cron expression {expression:?} is read as: {} {}",
            cron.describe(),
            doubts.join(". ")
        )
    });
    Ok((cron, warning))
}

fn compile(text: &str, needs_both_days: bool) -> Option<Cron> {
    let parser = CronParser::builder()
        .year(Year::Disallowed)
        .sloppy_ranges(true)
        .dom_and_dow(needs_both_days);
    parser.build().parse(text).ok()
}

fn matches_a_date(cron: &Cron) -> bool {
    let epoch = date(1970, 1, 1).at(0, 0, 0, 0);
    cron.find_next_occurrence(&epoch, true).is_ok()
}

/// Says how to correct an expression that does not compile.
fn fix_for(fields: &[&str]) -> String {
    let fix = match fields {
        [first, ..] if first.contains("TZ=") => "remove the time zone, and pass it as `zone`",
        ["@EVERY", ..] => "write the times, as in \"0 */6 * * *\", or use `Client::job`",
        [first, ..] if first.starts_with('@') => {
            "use five fields, or only one of @hourly, @daily, @weekly, @monthly and @yearly"
        }
        _ => match invalid_field(fields) {
            Some(fix) => return fix,
            None => {
                "write the minute, hour, day of the month, month and weekday, as in \
                 \"30 4 * * MON\", without a year or a command"
            }
        },
    };
    fix.to_owned()
}

fn invalid_field(fields: &[&str]) -> Option<String> {
    let omitted = FIELDS.len().checked_sub(fields.len()).filter(|n| *n <= 1)?;
    let (index, field) = (omitted..).zip(fields).find(|(index, field)| {
        let mut alone = ["*"; FIELDS.len()];
        alone[*index] = field;
        compile(&alone.join(" "), false).is_none()
    })?;
    let (name, values) = FIELDS[index];
    let order = match omitted {
        0 => "; six fields start with the second, and have no year",
        _ => "",
    };
    Some(format!(
        "{field:?} is not a valid {name}; use *, or lists, rising ranges and steps of \
         {values}{order}"
    ))
}

struct DayFields {
    day: String,
    weekday: String,
    has_seconds: bool,
}

impl DayFields {
    /// Every scheduler requires both fields to match if one is a wildcard, and otherwise only one.
    /// They differ in what a wildcard is.
    fn needs_both_if(&self, is_wildcard: fn(&str) -> bool) -> bool {
        self.weekday.starts_with('+') || is_wildcard(&self.day) || is_wildcard(&self.weekday)
    }

    fn needs_both_in_cron(&self) -> bool {
        self.needs_both_if(|field| field.starts_with('*'))
    }

    fn needs_both_in_kubernetes(&self) -> bool {
        self.needs_both_if(|field| field.split(',').any(|item| matches!(item, "*" | "*/1")))
    }

    fn needs_both(&self, dialect: Dialect) -> bool {
        match dialect {
            Dialect::Crontab => self.needs_both_in_cron(),
            Dialect::CrontabOrKubernetes => {
                self.needs_both_in_cron() && self.needs_both_in_kubernetes()
            }
        }
    }

    /// Names the schedulers that combine the two fields differently.
    fn combination_doubt(&self, needs_both: bool) -> Option<String> {
        let mut others = vec![
            ("cron", self.needs_both_in_cron()),
            ("Kubernetes", self.needs_both_in_kubernetes()),
        ];
        if self.has_seconds {
            others.push(("Spring", true));
        }
        others.retain(|(_, other)| *other != needs_both);
        let names: Vec<_> = others.iter().map(|(name, _)| *name).collect();
        let rule = if needs_both {
            "Both the day of the month and the weekday must match"
        } else {
            "Either the day of the month or the weekday must match"
        };
        (!names.is_empty()).then(|| {
            format!(
                "{rule}, unlike in {}. To require both, put + before the weekday. To accept \
                 either, use five fields and write ranges instead of * in those two, as in 1-31/2",
                names.join(" and ")
            )
        })
    }

    fn weekday_doubt(&self) -> Option<String> {
        // The number after `#` counts weeks.
        let items = || {
            self.weekday
                .split(',')
                .filter_map(|item| item.split('#').next())
        };
        let has_number = items().any(|item| item.contains(|c: char| c.is_ascii_digit()));
        let has_open_range = items().any(|item| item.contains('/') && !item.contains(['*', '-']));
        let doubt = if has_number && (self.has_seconds || self.weekday.contains(['#', 'L'])) {
            "Weekday 1 is Monday, but Sunday in Quartz"
        } else if has_open_range {
            "A step from one weekday ends with Sunday, but with Saturday in Kubernetes"
        } else {
            return None;
        };
        Some(format!("{doubt}; list the weekdays by name, as in MON,WED"))
    }
}
