//! Parsers for option values.

use std::time::Duration;

/// Parses `FROM=TO`.
pub(super) fn address_mapping(text: &str) -> Result<(String, String), &'static str> {
    let (from, to) = text
        .split_once('=')
        .ok_or("expected ANNOUNCED=REACHABLE, as in 172.18.0.2=localhost")?;
    Ok((from.to_owned(), to.to_owned()))
}

/// Parses a duration with units, or a number of seconds as flock(1) does.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let with_hint = |error: String| {
        format!("{error}; expected a duration such as 10s or 1m30s, or a number of seconds")
    };
    if !text.contains(|each: char| !each.is_ascii_digit() && each != '.') {
        let seconds: f64 = text
            .parse()
            .map_err(|_| with_hint("not a number".to_owned()))?;
        return Duration::try_from_secs_f64(seconds).map_err(|error| with_hint(error.to_string()));
    }
    // humantime would read `5M` as five months, and `1 30s` as 130 seconds.
    if text
        .split(|c: char| !c.is_alphabetic())
        .any(|unit| unit == "M")
    {
        return Err("the unit M is ambiguous; write m for minutes, or months".to_owned());
    }
    let is_digit = |c: char| c.is_ascii_digit();
    let mut pairs = text.split_whitespace().zip(text.split_whitespace().skip(1));
    if pairs.any(|(left, right)| left.ends_with(is_digit) && right.starts_with(is_digit)) {
        return Err(with_hint("a number has no unit".to_owned()));
    }
    humantime::parse_duration(text).map_err(|error| with_hint(error.to_string()))
}
