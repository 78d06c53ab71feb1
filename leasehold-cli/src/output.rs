//! What people and programs read.

use std::io::{self, Write};
use std::time::Duration;

use leasehold::{HoldId, Token};
use serde_json::{Value, json};

/// One line on stderr that says who speaks. A stderr that is gone is nobody's concern.
pub(crate) fn complain(line: &str) {
    let _ = writeln!(io::stderr(), "leasehold: {}", escaped(line));
}

/// One line on stdout.
pub(crate) fn say(line: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()
}

/// A whole page on stdout.
pub(crate) fn print(page: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(page)?;
    out.flush()
}

/// `text` with the control characters written out, so that a name cannot steer a terminal.
pub(crate) fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for each in text.chars() {
        if each.is_control() || is_invisible(each) {
            shown.extend(each.escape_default());
        } else {
            shown.push(each);
        }
    }
    shown
}

/// Quotes each name and joins them with `separator`.
pub(crate) fn quoted(names: &[String], separator: &str) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{name:?}")).collect();
    names.join(separator)
}

/// Marks that turn the direction of text around or take no room: they disguise a name.
fn is_invisible(each: char) -> bool {
    matches!(
        each,
        '\u{200B}'..='\u{200F}'
            | '\u{2028}'..='\u{202E}'
            | '\u{2060}'..='\u{2069}'
            | '\u{FEFF}'
    )
}

/// A time as people say it: to the second, below ten seconds to the tenth.
pub(crate) fn span(time: Duration) -> String {
    let step = match time.as_secs() {
        0..10 => 100,
        10.. => 1000,
    };
    humantime::format_duration(Duration::from_millis(millis(time) / step * step)).to_string()
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A hold that was just taken, as JSON. Its token is a text: many readers round large numbers.
pub(crate) fn taken(name: &str, hold: &HoldId, token: Option<Token>, left: Duration) -> Value {
    let mut value = json!({
        "name": name,
        "hold": hold.as_str(),
        "remaining_ms": millis(left),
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
    fn a_name_cannot_steer_a_terminal() {
        assert_eq!(escaped("a\x1b[2J\r\nb\u{9b}"), "a\\u{1b}[2J\\r\\nb\\u{9b}");
        assert_eq!(escaped("\u{202e}x"), "\\u{202e}x");
        assert_eq!(escaped("orders:42 \u{e9}"), "orders:42 \u{e9}");
    }

    #[test]
    fn times_are_short_to_read() {
        assert_eq!(span(Duration::from_millis(29_876)), "29s");
        assert_eq!(span(Duration::from_millis(2_345)), "2s 300ms");
        assert_eq!(span(Duration::ZERO), "0s");
    }
}
