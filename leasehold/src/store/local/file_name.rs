//! The names of lock files.

/// The maximum number of characters of a hash tag that appear in its file name.
const MAX_NAME_PREFIX_LEN: usize = 40;

/// Returns the file name for a hash tag: a readable prefix, and a checksum of the whole tag.
///
/// Collisions are harmless, because one file can store the keys of several tags.
pub(super) fn lock_file_name(tag: &str) -> String {
    let sanitize = |c: char| match c {
        'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' => c,
        '.' => '.',
        _ => '_',
    };
    let prefix: String = tag
        .chars()
        .take(MAX_NAME_PREFIX_LEN)
        .map(sanitize)
        .collect();
    let unhidden = prefix.strip_prefix('.').map(|rest| format!("_{rest}"));
    let prefix = unhidden.unwrap_or(prefix);
    format!("{prefix}-{:08x}", crc32fast::hash(tag.as_bytes()))
}

/// Returns `true` if `name` has the form of a lock file name.
pub(super) fn is_lock_file(name: &str) -> bool {
    name.rsplit_once('-')
        .is_some_and(|(_, crc)| crc.len() == 8 && crc.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_readable_and_distinct() {
        assert_eq!(lock_file_name("orders:42"), "orders_42-0cff44c5");
        assert_ne!(lock_file_name("a/b"), lock_file_name("a:b"));
        for tag in ["..", ".hidden", "/", "\u{1F512}", &"x".repeat(300)] {
            let name = lock_file_name(tag);
            assert!(is_lock_file(&name) && !name.starts_with('.') && !name.contains('/'));
            assert!(name.len() < 60);
        }
        assert!(!is_lock_file("holds") && !is_lock_file("w"));
    }
}
