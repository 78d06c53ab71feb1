//! Writes to stdout and stderr, and formats values for display.

use std::io::{self, Write};
use std::time::Duration;

use leasehold::{HoldId, Token};
use serde_json::{Value, json};

/// Prints one escaped line on stderr, prefixed with the program name. Ignores write errors.
pub(crate) fn print_stderr(line: &str) {
    let _ = writeln!(io::stderr(), "leasehold: {}", escaped(line));
}

/// Prints one line on stdout and flushes it.
pub(crate) fn print_line(line: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()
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

/// Quotes each name and joins them with `separator`.
pub(crate) fn quoted(names: &[String], separator: &str) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{name:?}")).collect();
    names.join(separator)
}

/// Returns `true` for bidirectional controls and zero-width characters, which can disguise a name.
fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{200B}'..='\u{200F}'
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
