//! Keeps passwords and private keys out of error messages.

/// Returns `true` if `text` looks like a connection string, which no message may quote.
pub(crate) fn may_contain_password(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ["://", "pass=", "password="]
        .iter()
        .any(|marker| text.contains(marker))
}

/// Returns `text`, or a placeholder if it may contain a password or a private key.
pub(crate) fn redacted(text: &str) -> &str {
    if may_contain_password(text) {
        "<URL>"
    } else if text.contains("-----BEGIN") {
        "<PEM data>"
    } else {
        text
    }
}
