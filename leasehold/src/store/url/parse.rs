//! Removes the text that surrounds a pasted URL, and selects the parser for the rest.

use std::ffi::OsString;
use std::str::FromStr;

use super::component::{absolute, invalid};
use super::query;
use super::types::Protection;
use super::types::{Options, StoreUrl, Target};
use super::{foreign, syntax};
use crate::error::{Error, Result};

impl FromStr for StoreUrl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        // A directory name may end in whitespace.
        let text = if text.starts_with("local:") {
            text
        } else {
            unquote(strip_assignment(unquote(text)))
        };
        match text.split_once(':') {
            Some(("local", rest)) => local(rest),
            Some(("memory", rest)) => memory(rest),
            _ => {
                // A line break may separate two URLs, or be ignored inside one.
                foreign::reject_url_list(text)?;
                foreign::reject_url_list(&text.replace(['\t', '\r', '\n'], ""))?;
                syntax::parse(text).or_else(|error| foreign::parse(text).unwrap_or(Err(error)))
            }
        }
    }
}

impl TryFrom<&str> for StoreUrl {
    type Error = Error;

    fn try_from(text: &str) -> Result<Self> {
        text.parse()
    }
}

impl TryFrom<String> for StoreUrl {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

/// Removes surrounding whitespace, a byte order mark and one pair of quotation marks.
fn unquote(text: &str) -> &str {
    let is_padding = |c| c <= ' ';
    let text = text.trim_start_matches('\u{feff}').trim_matches(is_padding);
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    let unquoted = inside('"').or_else(|| inside('\''));
    unquoted.unwrap_or(text).trim_matches(is_padding)
}

/// Removes a prefix such as `REDIS_URL=` or `export REDIS_URL=`.
///
/// The name must be that of a URL, because the value of `REDIS_PASSWORD` may resemble a host.
fn strip_assignment(text: &str) -> &str {
    let assignment = text.strip_prefix("export ").unwrap_or(text);
    let (name, value) = assignment.split_once('=').unwrap_or_default();
    let name = name.trim().to_ascii_lowercase();
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "_.".contains(c);
    let suffixes = ["url", "uri", "dsn", "connection_string", "connectionstring"];
    if name.chars().all(is_name_char) && suffixes.iter().any(|suffix| name.ends_with(suffix)) {
        value
    } else {
        text
    }
}

/// Parses the text after `local:`, which is a literal path.
fn local(rest: &str) -> Result<StoreUrl> {
    let path = rest.strip_prefix("//").unwrap_or(rest);
    let directory = (!path.is_empty()).then(|| absolute(path)).transpose()?;
    let mut redacted = OsString::from("local:");
    match &directory {
        Some(directory) if !path.starts_with('/') => redacted.push(directory),
        _ => redacted.push(rest),
    }
    let warning = "a local: URL has no parameters: the text after ? is part of the directory name";
    Ok(StoreUrl {
        target: Target::Local(directory),
        options: Options::default(),
        redacted,
        warnings: Vec::from_iter(path.contains('?').then(|| warning.to_owned())),
    })
}

/// Parses the text after `memory:`, which is the name of the store.
fn memory(rest: &str) -> Result<StoreUrl> {
    let (path, parameters) = match rest.split_once('?') {
        Some((path, query)) => (path, query::protection(query)),
        None => (rest, Ok(Some(Protection::default()))),
    };
    let name = path.strip_prefix("//").unwrap_or(path);
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    let Some(protection) = parameters?.filter(|_| name.chars().all(is_name_char)) else {
        return Err(invalid(
            "a memory: URL has no credentials, and only the parameters failover_grace, lock_ttl and \
             replicas; its name may contain only ASCII letters, digits and - _ . : /",
        ));
    };
    Ok(StoreUrl {
        target: Target::Memory(name.to_owned()),
        options: Options {
            protection,
            ..Options::default()
        },
        redacted: format!("memory:{rest}").into(),
        warnings: Vec::new(),
    })
}
