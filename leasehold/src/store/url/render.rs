//! Writes a parsed URL in Leasehold's own syntax, without its passwords.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::component::invalid;
use super::types::{Host, Options, StoreUrl, Target};
use crate::error::Error;

/// The text that precedes the suggested URL in an error.
pub(super) const SUGGESTION: &str = "the equivalent URL is ";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED.remove(b'/');

/// Returns an error that states `problem` and shows the equivalent of `url`, followed by `note`.
pub(super) fn suggest(problem: &str, url: &StoreUrl, note: Option<&str>) -> Error {
    let encoding = url
        .has_password()
        .then_some("insert the password, percent-encoded");
    let notes: Vec<_> = encoding.into_iter().chain(note).collect();
    let mut message = format!("{problem}; {SUGGESTION}{}", render(url, true));
    if !notes.is_empty() {
        message += &format!(" ({})", notes.join("; "));
    }
    invalid(message)
}

pub(super) fn without_passwords(url: &StoreUrl) -> String {
    render(url, false)
}

impl StoreUrl {
    /// Names the servers and the database. It omits the user name, which may be a password.
    pub(crate) fn address(&self) -> Option<String> {
        let address = match &self.target {
            Target::Local(_) | Target::Memory(_) => return None,
            Target::Socket(path) => path.display().to_string(),
            Target::Hosts(hosts) | Target::Cluster(hosts) => list(hosts),
            Target::Sentinels(hosts, service) => format!("{}/{service}", list(hosts)),
        };
        Some(match self.database() {
            0 => address,
            database => format!("{address}/{database}"),
        })
    }
}

/// Writes the URL for a log, with a placeholder for anything that may be a password.
impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&render(self, true))
    }
}

fn render(url: &StoreUrl, with_placeholders: bool) -> String {
    let options = &url.options;
    let user = options.credentials.username.as_deref().map(escape);
    let userinfo = match (user, &options.credentials.password) {
        (user, Some(_)) if with_placeholders => format!("{}:PASSWORD@", user.unwrap_or_default()),
        // Without a password, the apparent user name may be one.
        (Some(_), None) if with_placeholders => "USER@".to_owned(),
        (Some(user), _) => format!("{user}@"),
        (None, _) => String::new(),
    };
    let tls = if options.tls == Some(true) { "s" } else { "" };
    let mut query = parameters(options, with_placeholders);
    let mut text = match &url.target {
        Target::Local(_) | Target::Memory(_) => return url.redacted.display().to_string(),
        Target::Socket(path) => format!("unix://{userinfo}{}", escape_path(path)),
        Target::Hosts(hosts) => format!("redis{tls}://{userinfo}{}", list(hosts)),
        Target::Cluster(hosts) => format!("redis{tls}-cluster://{userinfo}{}", list(hosts)),
        Target::Sentinels(hosts, service) => {
            format!("redis{tls}-sentinel://{userinfo}{}/{service}", list(hosts))
        }
    };
    match (options.database, &url.target) {
        (Some(number), Target::Socket(_)) => query.insert(0, format!("db={number}")),
        (Some(number), _) => text += &format!("/{number}"),
        (None, _) => {}
    }
    if !query.is_empty() {
        text += &format!("?{}", query.join("&"));
    }
    if options.insecure == Some(true) {
        text += "#insecure";
    }
    text
}

fn parameters(options: &Options, with_placeholders: bool) -> Vec<String> {
    let (sentinel, protection) = (&options.sentinel_credentials, options.protection);
    let file = |path: &Option<PathBuf>| path.as_deref().map(escape_path);
    let placeholder = |value: &Option<String>, text: &str| value.as_ref().map(|_| text.to_owned());
    let (username, password) = match &sentinel.password {
        None if with_placeholders => (placeholder(&sentinel.username, "USER"), None),
        password => (
            sentinel.username.as_deref().map(escape),
            placeholder(password, "SENTINEL_PASSWORD").filter(|_| with_placeholders),
        ),
    };
    let all = [
        ("ssl_ca_certs", file(&options.ca_file)),
        ("ssl_certfile", file(&options.cert_file)),
        ("ssl_keyfile", file(&options.key_file)),
        ("tls_server_name", options.server_name.clone()),
        ("sentinel_username", username),
        ("sentinel_password", password),
        (
            "failover_grace",
            protection.failover_grace.map(|it| {
                it.longest_lease()
                    .map_or_else(|| "off".to_owned(), format_duration)
            }),
        ),
        ("lock_ttl", protection.lock_ttl.map(format_duration)),
        (
            "replicas",
            protection.replicas.map(|count| count.to_string()),
        ),
    ];
    let pair = |(name, value): (&str, Option<String>)| Some(format!("{name}={}", value?));
    all.into_iter().filter_map(pair).collect()
}

fn format_duration(duration: Duration) -> String {
    match duration.subsec_millis() {
        0 => format!("{}s", duration.as_secs()),
        _ => format!("{}ms", duration.as_millis()),
    }
}

impl Target {
    /// Formats the listed servers as the events of their connections do.
    pub(crate) fn addresses(&self) -> String {
        match self {
            Self::Hosts(hosts) | Self::Sentinels(hosts, _) | Self::Cluster(hosts) => list(hosts),
            Self::Socket(path) => path.display().to_string(),
            Self::Local(_) | Self::Memory(_) => String::new(),
        }
    }
}

pub(super) fn list(hosts: &[Host]) -> String {
    let address = |Host { name, port }: &Host| {
        if name.contains(':') {
            format!("[{name}]:{port}")
        } else {
            format!("{name}:{port}")
        }
    };
    hosts.iter().map(address).collect::<Vec<_>>().join(",")
}

pub(super) fn escape(text: &str) -> String {
    percent_encode(text.as_bytes(), ESCAPED).to_string()
}

pub(super) fn escape_path(path: &Path) -> String {
    percent_encode(path.as_os_str().as_encoded_bytes(), ESCAPED_IN_PATH).to_string()
}
