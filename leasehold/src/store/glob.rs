//! Patterns for lock names.

/// Returns `true` if `name` matches `pattern`, in which `*` matches any string and `?` matches one
/// character.
pub(crate) fn glob(pattern: &str, name: &str) -> bool {
    wildmatch::WildMatch::new(pattern).matches(name)
}
