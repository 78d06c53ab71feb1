//! Writes to stdout and stderr, and formats values for display.

pub(crate) mod notice;
pub(crate) mod status_line;
pub(crate) mod stderr;

use std::borrow::Cow;
use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::{HoldId, Token};
use serde_json::{Value, json};

/// The most characters of a name or value that a message shows.
const MAX_SHOWN: usize = 256;

/// Prints one escaped line on stderr, prefixed with the program name. Abbreviates long quoted
/// values. Ignores write errors.
pub(crate) fn print_stderr(line: &str) {
    print_stderr_lines([line]);
}

/// Prints the lines with one write, so that other processes cannot write in between.
pub(crate) fn print_stderr_lines<'a>(lines: impl IntoIterator<Item = &'a str>) {
    let format = |line| format!("leasehold: {}\n", escaped(&shortened(line)));
    let text: String = lines.into_iter().map(format).collect();
    stderr::write(text);
}

/// Prints one line on stdout and flushes it.
pub(crate) fn print_line(line: &str) -> io::Result<()> {
    print(format!("{line}\n").as_bytes())
}

/// Writes `page` to stdout and flushes it.
pub(crate) fn print(page: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(page)?;
    out.flush()
}

/// Escapes control characters, so that a lock name cannot inject terminal escape sequences.
pub(crate) fn escaped(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() || is_invisible(c) {
            result.extend(c.escape_default());
        } else {
            result.push(c);
        }
    }
    result
}

/// Formats `value` as JSON that is safe to show in a terminal. serde_json escapes only C0 controls.
pub(crate) fn json_text(value: &Value) -> String {
    let mut result = String::new();
    for c in value.to_string().chars() {
        // These occur only inside strings, and each is one UTF-16 code unit.
        if c.is_control() || is_invisible(c) {
            result.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            result.push(c);
        }
    }
    result
}

/// Quotes and abbreviates each name, and joins them with `separator`.
pub(crate) fn quoted(names: &[String], separator: &str) -> String {
    let quote = |name: &String| format!("{:?}", abbreviated(name));
    Vec::from_iter(names.iter().map(quote)).join(separator)
}

/// Replaces the middle of a long name or value with the number of omitted characters.
pub(crate) fn abbreviated(text: &str) -> Cow<'_, str> {
    const KEPT: usize = 40;
    let length = text.chars().count();
    if length <= MAX_SHOWN {
        return text.into();
    }
    let head: String = text.chars().take(KEPT).collect();
    let tail: String = text.chars().skip(length - KEPT).collect();
    format!("{head}[{} characters omitted]{tail}", length - 2 * KEPT).into()
}

/// Abbreviates each quoted value in `message`.
pub(crate) fn shortened(message: &str) -> String {
    let parts = split_quoted(message).flat_map(|(text, value)| {
        let is_closed = value.ends_with('"');
        let value = if is_closed {
            abbreviated(value)
        } else {
            value.into()
        };
        [text.into(), value]
    });
    parts.collect()
}

/// Splits a message into pairs of its own text and the quoted value that follows it.
pub(crate) fn split_quoted(mut message: &str) -> impl Iterator<Item = (&str, &str)> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        let (text, rest) = message.split_at(message.find('"').unwrap_or(message.len()));
        let mut escaped = false;
        let closing = rest.bytes().enumerate().skip(1).find(|&(_, byte)| {
            let closes = byte == b'"' && !escaped;
            escaped = byte == b'\\' && !escaped;
            closes
        });
        let (quoted, rest) = rest.split_at(closing.map_or(rest.len(), |(at, _)| at + 1));
        message = rest;
        Some((text, quoted))
    })
}

/// Returns `true` for bidirectional controls and zero-width characters, which can disguise a name.
pub(crate) fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{061C}'
            | '\u{200B}'..='\u{200F}'
            | '\u{2028}'..='\u{202E}'
            | '\u{2060}'..='\u{2069}'
            | '\u{FEFF}'
    )
}

/// Formats a duration, rounded down to seconds, or to tenths of a second below ten seconds.
pub(crate) fn format_duration(duration: Duration) -> String {
    let step = match duration.as_secs() {
        0..10 => 100,
        10.. => 1000,
    };
    humantime::format_duration(Duration::from_millis(millis(duration) / step * step)).to_string()
}

/// Formats `time` in UTC as in RFC 3339, with milliseconds only if it has any.
pub(crate) fn format_time(time: SystemTime) -> String {
    // The format ends with the year 9999.
    let latest = UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    let text = humantime::format_rfc3339_millis(time.clamp(UNIX_EPOCH, latest));
    text.to_string().replace(".000Z", "Z")
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the JSON for a new hold. The token is a string because many JSON parsers round large
/// integers.
pub(crate) fn acquired_json(
    name: &str,
    hold: &HoldId,
    token: Option<Token>,
    remaining: Duration,
) -> Value {
    let mut value = json!({
        "name": name,
        "hold": hold.as_str(),
        "remaining_ms": millis(remaining),
    });
    if let Some(token) = token {
        value["token"] = token.to_string().into();
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escaped("a\x1b[2J\r\nb\u{9b}"), "a\\u{1b}[2J\\r\\nb\\u{9b}");
        assert_eq!(escaped("\u{202e}x"), "\\u{202e}x");
        assert_eq!(escaped("orders:42 \u{e9}"), "orders:42 \u{e9}");
    }

    #[test]
    fn durations_are_rounded_down_for_display() {
        assert_eq!(format_duration(Duration::from_millis(29_876)), "29s");
        assert_eq!(format_duration(Duration::from_millis(2_345)), "2s 300ms");
        assert_eq!(format_duration(Duration::ZERO), "0s");
    }
}
