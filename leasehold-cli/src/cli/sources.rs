//! Records which flag or environment variable supplied each setting, for use in messages.
//!
//! The library's messages write the names of its API in backticks, and begin advice with a semicolon.
//! The tables here know only those names, and none of the words around them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use leasehold::{ConfigError, Error};
use serde::{Deserialize, Serialize};

use super::redact::redacted;
use crate::output::split_quoted;

/// The library's name for a setting, and the option that supplies it.
const OPTIONS: &[(&str, &str)] = &[
    ("ca_certificate", "cacert"),
    ("client_certificate", "cert"),
    ("client_key", "key"),
    ("connect_timeout", "connect-timeout"),
    ("directory", "dir"),
    ("failover_grace", "failover-grace"),
    ("label", "label"),
    ("leader_value", "value"),
    ("lease", "lease"),
    ("longest_lease", "longest-lease"),
    ("map_addresses", "map-address"),
    ("offset", "offset"),
    ("period", "once-per"),
    ("prefix", "prefix"),
    ("recovery_dir", "recovery-dir"),
    ("replicas", "replicas"),
    ("response_timeout", "response-timeout"),
    ("tls_insecure", "insecure"),
    ("tls_server_name", "tls-server-name"),
    ("ttl", "ttl"),
    ("url", "url"),
    ("value_ttl", "value-ttl"),
    ("zone", "tz"),
];

/// The options whose value comes from the URL if they are not set.
const IN_URL: [&str; 6] = ["cacert", "cert", "dir", "insecure", "key", "url"];

/// Items of the library that its advice names, and what the CLI advises instead.
const EQUIVALENTS: &[(&str, &str)] = &[
    ("Calendar::started_by_cron", "--cron"),
    ("Client::job", "--once-per"),
    ("Job::reset", "`leasehold job NAME reset`"),
    ("Wire::Plain", "--plain"),
    ("client_certificate", "--cert and --key"),
];

/// Items of the library for which the CLI has no equivalent.
const ONLY_IN_RUST: [&str; 2] = ["escape_name", "start_within"];

/// The source of each global option that is set, by its long name.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Sources {
    by_option: BTreeMap<String, String>,
    /// An enclosing `run` seems to have supplied the URL, so it cannot have a password.
    pub(crate) is_url_inherited: bool,
}

impl Sources {
    pub(super) fn new(command: &Command, matches: &ArgMatches) -> Self {
        let sources = command.get_arguments().filter_map(|arg| {
            let (id, long) = (arg.get_id().as_str(), arg.get_long()?);
            let mut source = match matches.value_source(id)? {
                ValueSource::EnvVariable => arg.get_env()?.display().to_string(),
                _ => format!("--{long}"),
            };
            // The library reports other values itself, but does not name files.
            if let Ok(Some(file)) = matches.try_get_one::<PathBuf>(id) {
                source = format!("{source} {:?}", redacted(&file.to_string_lossy()));
            }
            Some((long.to_owned(), source))
        });
        Self {
            by_option: sources.collect(),
            ..Self::default()
        }
    }

    /// Returns a likely reason why the server has denied access.
    pub(crate) fn password_hint(&self) -> Option<&'static str> {
        self.is_url_inherited.then_some(
            "the enclosing `leasehold run` or `elect` removes the password from LEASEHOLD_URL; \
             give it --url-file or LEASEHOLD_URL_FILE, which nested commands inherit",
        )
    }

    /// Records a source that clap does not resolve: that of `url`, or of the local store's `dir`.
    pub(crate) fn insert(&mut self, setting: &str, source: String) {
        self.by_option.insert(setting.to_owned(), source);
    }

    pub(crate) fn insert_unless_set(&mut self, long: &str, source: &str) {
        let entry = self.by_option.entry(long.to_owned());
        entry.or_insert_with(|| source.to_owned());
    }

    /// Returns the flag or variable that set the option `long`, followed by its file, if any.
    pub(crate) fn of(&self, long: &str) -> String {
        let source = self.by_option.get(long).cloned();
        source.unwrap_or_else(|| format!("--{long}"))
    }

    /// Rewrites a library message so that it names flags and variables, not builder methods.
    pub(crate) fn translate(&self, message: &str) -> String {
        self.translate_blaming(&[], message)
    }

    /// Formats a library error with the source of the offending value.
    pub(crate) fn describe(&self, error: &Error) -> String {
        match error {
            Error::Config(invalid) if !self.blame(invalid).is_empty() => self.explain(invalid),
            other => self.translate(&other.to_string()),
        }
    }

    /// Formats the message of `invalid`, after the sources that it does not name itself.
    pub(crate) fn explain(&self, invalid: &ConfigError) -> String {
        let (mut blamed, original) = (self.blame(invalid), invalid.to_string());
        let message = self.translate_blaming(&blamed, &original);
        blamed.retain(|(setting, _)| !names(&original, setting));
        let mut sources = Vec::from_iter(blamed.into_iter().map(|(_, source)| source));
        sources.dedup();
        if sources.is_empty() {
            return message;
        }
        format!("{}: {message}", sources.join(" and "))
    }

    /// Returns each setting of `invalid` for which the CLI has an option, and its source.
    fn blame(&self, invalid: &ConfigError) -> Vec<(&'static str, String)> {
        let blame = |setting: &&'static str| {
            let (_, long) = OPTIONS.iter().find(|(name, _)| name == setting)?;
            let source = if IN_URL.contains(long) {
                let source = self.by_option.get(*long);
                source.or_else(|| self.by_option.get("url"))?.clone()
            } else {
                self.of(long)
            };
            Some((*setting, source))
        };
        invalid.settings().iter().filter_map(blame).collect()
    }

    /// Names the `blamed` settings by their whole source. Advice on another setting omits its file.
    fn translate_blaming(&self, blamed: &[(&str, String)], message: &str) -> String {
        let blamed = blamed.iter().cloned();
        let equivalents = EQUIVALENTS
            .iter()
            .map(|(item, text)| (*item, (*text).to_owned()));
        let options = OPTIONS
            .iter()
            .map(|(setting, long)| (*setting, name_of(&self.of(long)).to_owned()));
        let replacements = Vec::from_iter(blamed.chain(equivalents).chain(options));
        let translate = |(text, quoted): (&str, &str)| {
            let replace = |text: String, (item, new): &(&str, String)| {
                text.replace(&format!("`{item}`"), new)
            };
            replacements.iter().fold(text.to_owned(), replace) + quoted
        };
        let message = without_advice(message, &ONLY_IN_RUST);
        split_quoted(&message).map(translate).collect()
    }
}

/// Returns `true` if `message` names the library's `item`, other than in a quoted value.
fn names(message: &str, item: &str) -> bool {
    split_quoted(message).any(|(text, _)| text.contains(&format!("`{item}`")))
}

/// Returns the flag or variable of `source`, without its file.
fn name_of(source: &str) -> &str {
    source.split_once(" \"").map_or(source, |(name, _)| name)
}

/// Removes each clause after a semicolon that names one of the library's `items`.
pub(crate) fn without_advice(message: &str, items: &[&str]) -> String {
    let mut clauses = vec![String::new()];
    for (text, quoted) in split_quoted(message) {
        let mut parts = text.split("; ");
        let last = clauses.len() - 1;
        clauses[last].extend(parts.next());
        clauses.extend(parts.map(str::to_owned));
        let last = clauses.len() - 1;
        clauses[last] += quoted;
    }
    let mut advice = clauses.split_off(1);
    advice.retain(|clause| !items.iter().any(|item| names(clause, item)));
    [clauses, advice].concat().join("; ")
}
