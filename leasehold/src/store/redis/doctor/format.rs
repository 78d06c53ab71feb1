//! Phrases that several checks use in their findings.

/// Returns the fix that applies `setting` now and keeps it across restarts.
pub(super) fn config_set_fix(setting: &str) -> String {
    // Not `CONFIG REWRITE`, which fails on a server that was started without a config file.
    format!("CONFIG SET {setting}, then update redis.conf (managed Redis: use provider settings)")
}

/// Formats a number with its noun, as in "1 node" or "3 nodes".
pub(super) fn pluralize(count: usize, noun: &str) -> String {
    let suffix = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}
