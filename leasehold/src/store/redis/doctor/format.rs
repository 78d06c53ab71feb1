//! Phrases that several checks use in their findings.

use super::probe::ServerInfo;
use crate::model::{Finding, Severity, Topic};

/// Returns the fix that gives each setting its value, now and after a restart.
pub(super) fn settings_fix(server: &ServerInfo, settings: &[(&str, &str)]) -> String {
    let list = |format: fn(&str, &str) -> String, separator| {
        let items: Vec<_> = settings
            .iter()
            .map(|(name, value)| format(name, value))
            .collect();
        items.join(separator)
    };
    let assignments = list(|name, value| format!("{name} to {value}"), " and ");
    // Envoy may send `CONFIG SET` to only some of its shards.
    if server.is_envoy {
        return format!("set {assignments} on each server behind Envoy");
    }
    // Managed services remove `CONFIG`, or support only some of its parameters.
    if settings
        .iter()
        .any(|(name, _)| server.setting(name).is_none())
    {
        return format!(
            "set {assignments} in the provider's console or parameter group, or in the server's \
             configuration"
        );
    }
    // Not `CONFIG REWRITE`, which fails unless the server has a file that it may write.
    let persist = match server.field("config_file") {
        Some("") => format!(
            "add {} to the server's command line",
            list(|name, value| format!("--{name} {value}"), " ")
        ),
        Some(file) => format!("update {file}"),
        None => "update the server's configuration".to_owned(),
    };
    format!(
        "{}, then {persist} (managed Redis: use the provider's console or parameter group)",
        list(|name, value| format!("CONFIG SET {name} {value}"), ", ")
    )
}

/// Returns the note that some checks were skipped, for the reason `seen`.
pub(super) fn unseen(seen: String) -> Finding {
    let why = "some checks were skipped, so this report may be incomplete";
    Finding::new("skipped_checks", Severity::Note, Topic::Unseen, seen, why)
}

/// Formats a number with its noun, as in "1 node" or "3 nodes".
pub(super) fn pluralize(count: usize, noun: &str) -> String {
    let suffix = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}
