//! Reads files and cleans values as editors, shells and container runtimes leave them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::output::{is_invisible, print_stderr};

/// Opening and closing quotation marks, including those that word processors substitute.
const QUOTES: [(char, char); 4] = [
    ('"', '"'),
    ('\'', '\''),
    ('\u{201c}', '\u{201d}'),
    ('\u{2018}', '\u{2019}'),
];

/// Returns `true` for whitespace, a byte order mark and other invisible characters.
pub(crate) fn is_padding(c: char) -> bool {
    c.is_whitespace() || is_invisible(c)
}

pub(crate) fn is_quote(c: char) -> bool {
    QUOTES.iter().any(|&(open, close)| c == open || c == close)
}

/// Removes surrounding padding and one pair of quotation marks.
pub(crate) fn clean(text: &str) -> &str {
    let text = text.trim_matches(is_padding);
    let inside = |&(open, close): &(char, char)| text.strip_prefix(open)?.strip_suffix(close);
    let unquoted = QUOTES.iter().find_map(inside);
    unquoted.unwrap_or(text).trim_matches(is_padding)
}

/// Cleans the path of a file to read, unless a file has exactly that name.
pub(crate) fn clean_path(path: PathBuf) -> PathBuf {
    match path.to_str().filter(|_| !path.exists()) {
        Some(text) => clean(text).into(),
        None => path,
    }
}

/// Returns the text before a comment, which begins with a `#` after whitespace.
pub(crate) fn before_comment(text: &str) -> Option<&str> {
    let mut candidates = text.match_indices('#').map(|(at, _)| &text[..at]);
    candidates.find(|before| before.ends_with(is_padding))
}

/// Warns if a value that selects the lock has stray characters. Removing them would select another
/// lock than earlier versions do. `subject` names and quotes the value.
pub(crate) fn warn_if_unclean(value: &str, subject: impl FnOnce() -> String) {
    let cause = if value.starts_with(is_padding) || value.ends_with(is_padding) {
        "begins or ends with whitespace or an invisible character"
    } else if clean(value) != value {
        "includes its quotation marks"
    } else if before_comment(value).is_some_and(|before| value[before.len()..].starts_with("# ")) {
        "includes a comment"
    } else {
        return;
    };
    print_stderr(&format!(
        "warning: {} {cause}; it is used unchanged, so clients that omit those characters use \
         other locks",
        subject()
    ));
}

/// Reads a file of at most `max_mib` MiB. A file such as `/dev/zero` never ends.
pub(crate) fn read(path: &Path, max_mib: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?.take((max_mib << 20) + 1);
    let mut contents = Vec::new();
    file.read_to_end(&mut contents)?;
    if file.limit() == 0 {
        return Err(io::Error::other(format!("it is larger than {max_mib} MiB")));
    }
    Ok(contents)
}
