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
    } else if may_be_key(text) {
        "<PEM data>"
    } else {
        text
    }
}

/// Recognizes PEM, PEM in base64 as in a Kubernetes secret, and the base64 lines of a key alone.
fn may_be_key(text: &str) -> bool {
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || c.is_whitespace() || "+/=".contains(c);
    // DER begins with the byte 0x30, which base64 encodes as M.
    let is_der = text.starts_with('M') && text.len() >= 64 && text.chars().all(is_base64);
    is_der || text.contains("-----BEGIN") || text.contains("LS0tLS1CRUdJT")
}
