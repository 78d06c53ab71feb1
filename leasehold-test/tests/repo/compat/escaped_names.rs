//! The output of `escape_name`. It is part of lock names, so a change would let an old and a new
//! client hold the same lock.

use leasehold::escape_name;

/// Each text and its result.
const FROZEN: &[(&str, &str)] = &[
    ("", "%"),
    ("%", "%25"),
    ("%25", "%2525"),
    ("0123456789-_.", "0123456789-_."),
    ("abcdefghijklmnopqrstuvwxyz", "abcdefghijklmnopqrstuvwxyz"),
    ("ABCDEFGHIJKLMNOPQRSTUVWXYZ", "ABCDEFGHIJKLMNOPQRSTUVWXYZ"),
    (
        " !\"#$%&'()*+,/",
        "%20%21%22%23%24%25%26%27%28%29%2A%2B%2C%2F",
    ),
    (":;<=>?@", "%3A%3B%3C%3D%3E%3F%40"),
    ("[\\]^`{|}~", "%5B%5C%5D%5E%60%7B%7C%7D%7E"),
    ("\0\t\n\r\x1f\x7f", "%00%09%0A%0D%1F%7F"),
    ("..", ".."),
    ("timeout", "timeout"),
    ("/a b/{é}:1", "%2Fa%20b%2F%7B%C3%A9%7D%3A1"),
    ("\u{e9}", "%C3%A9"),
    ("e\u{301}", "e%CC%81"),
    ("\u{20ac}\u{1f512}", "%E2%82%AC%F0%9F%94%92"),
];

#[test]
fn escaped_text_is_unchanged() {
    let escape: fn(&str) -> String = escape_name;
    for (text, escaped) in FROZEN {
        assert_eq!(escape(text), *escaped, "{text:?}");
    }
}
