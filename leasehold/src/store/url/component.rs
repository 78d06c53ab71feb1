//! Parsers and errors that the authority, path and query of a URL have in common.

use std::fmt;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

use super::types::Credentials;
use crate::error::{Error, Result};

/// Parses `user:password`. Either part may be empty.
pub(super) fn credentials(userinfo: &str) -> Result<Credentials> {
    let (username, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
    let optional = |text: &str| (!text.is_empty()).then(|| decode(text)).transpose();
    Ok(Credentials {
        username: optional(username)?,
        password: optional(password)?,
    })
}

pub(super) fn database(text: &str) -> Result<i64> {
    let number = text.parse().ok().filter(|number| *number >= 0);
    number.ok_or_else(|| invalid("the database number must be a non-negative integer"))
}

pub(super) fn decode(text: &str) -> Result<String> {
    percent_decode_str(text)
        .decode_utf8()
        .map(String::from)
        .map_err(|_| invalid("a percent-encoded value is not UTF-8; write a literal % as %25"))
}

/// Returns `true` if `text` can be the name of a master, and needs no escaping in a URL.
pub(super) fn is_service_name(text: &str) -> bool {
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    !text.is_empty() && text.chars().all(is_name_char)
}

pub(super) fn absolute(path: &str) -> Result<PathBuf> {
    std::path::absolute(path)
        .map_err(|error| invalid(format!("cannot resolve a relative path: {error}")))
}

/// Rejects a password after the wrong separator, as in the .NET form `host,password=secret`.
/// It would otherwise become part of a host, user name or path, which are not kept secret.
pub(super) fn reject_embedded_password(text: &str) -> Result<()> {
    let text = text.to_ascii_lowercase();
    let mut pieces = text.split([',', ';', '&', '?', ' ']).skip(1);
    if pieces.any(|piece| piece.starts_with("password=") || piece.starts_with("pass=")) {
        return Err(invalid(
            "a password follows the wrong separator; parameters begin with ? and are joined \
             by &, as in redis://host:port?password=PASSWORD&ssl=true",
        ));
    }
    Ok(())
}

pub(super) fn unescaped_delimiter() -> Error {
    invalid("unexpected @ or #; in a user name or password, write / as %2F, # as %23, ? as %3F")
}

pub(super) fn invalid(reason: impl fmt::Display) -> Error {
    Error::invalid(&["url"], format!("invalid URL: {reason}"))
}
