//! Decides whether a failed login is a rejection of this client, or an outage.
//!
//! Hosted services refuse logins in their own words while their login service is down, so only a
//! definite rejection is permanent.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use crate::error::{Error, Refusal, UnavailableKind};
use crate::store::credentials::Credentials;
use crate::store::redis::error::{classify, server_message, unreachable};
use crate::store::redis::resp::ServerError;

/// A server may quote only a part of a long password, so any part of this length is a quote.
const MIN_QUOTE_LENGTH: usize = 6;

/// Why a login failed.
pub(crate) enum LoginError {
    Refused(ServerError),
    Io(Arc<io::Error>),
}

impl LoginError {
    /// Returns `true` if the server closed the connection.
    pub(super) fn is_closed(&self) -> bool {
        use io::ErrorKind::{
            BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof,
        };

        let kinds = [
            BrokenPipe,
            ConnectionAborted,
            ConnectionReset,
            NotConnected,
            UnexpectedEof,
        ];
        matches!(self, Self::Io(cause) if kinds.contains(&cause.kind()))
    }

    /// `server` is the address, and `is_plaintext` is `true` for TCP without TLS.
    pub(super) fn into_error(
        self,
        server: &str,
        used: Option<&Credentials>,
        is_plaintext: bool,
    ) -> Error {
        let is_closed = self.is_closed();
        match self {
            Self::Refused(reply) => login_refused(&reply, server, used),
            Self::Io(cause) if is_closed => {
                let tls = if is_plaintext {
                    "requires TLS (rediss://) or "
                } else {
                    ""
                };
                let message = format!(
                    "cannot connect to {server}: the connection was closed during the handshake; \
                     check that it is a Redis server, and whether it {tls}has too many clients"
                );
                Error::unavailable(message).with_source(cause)
            }
            Self::Io(cause) => unreachable(server, cause),
        }
    }
}

/// Converts the error `reply` of `server` to a login with the credentials `used`.
pub(super) fn login_refused(
    reply: &ServerError,
    server: &str,
    used: Option<&Credentials>,
) -> Error {
    let message = server_message(reply);
    // A gap in a well-known message would reveal the password, so a quote hides the whole text.
    let is_withheld = used.is_some_and(|used| quotes(&message, &used.password));
    let words = if is_withheld {
        "(text withheld)".to_owned()
    } else {
        message.clone()
    };
    let rejected = |reason| Error::Refused(Refusal::Auth(reason));
    let wrong_password = || rejected(format!("{server} rejected the user name or password"));
    match classify(reply, "").error {
        // The server's message describes `HELLO`, which would not help the user.
        Error::Refused(Refusal::Auth(_)) if reply.code() == "NOAUTH" && used.is_none() => {
            rejected(format!("{server} requires a password, but none was given"))
        }
        Error::Refused(Refusal::Auth(_)) if !is_withheld => rejected(words),
        Error::Refused(Refusal::Permission(_)) if reply.code() == "DENIED" => {
            Error::Refused(Refusal::Permission(words))
        }
        Error::Refused(Refusal::Auth(_) | Refusal::Permission(_) | Refusal::ScriptsDisabled(_)) => {
            wrong_password()
        }
        _ if reply.code() == "ERR" && is_about_credentials(&message) => wrong_password(),
        _ => Error::unavailable_as(
            UnavailableKind::LoginRefused,
            format!(
                "{server} refused the login: {}",
                words.trim_end_matches('.')
            ),
        ),
    }
}

/// A server without users, such as Kvrocks, rejects a user name as one argument too many.
fn is_about_credentials(message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    message.contains("password") || message.contains("wrong number of arguments")
}

/// Turns a permanent `error` into an outage, because it may come from another server that has taken
/// over the address. `evidence` says why the right server may be gone.
pub(crate) fn from_unconfirmed_server(error: Error, evidence: &str) -> Error {
    if error.is_retryable() || matches!(error, Error::Closed(_)) {
        return error;
    }
    Error::unavailable(format!("{evidence}: {error}"))
}

/// Combines the `errors` of all hosts that a URL lists. They are permanent only if each one is,
/// because the server that rejects this client may not be the right one.
pub(crate) fn combine(summary: &str, errors: &[(String, Error)]) -> Error {
    let all_are_permanent = errors.iter().all(|(_, error)| !error.is_retryable());
    match errors {
        [] => Error::unavailable(summary),
        [(_, first), others @ ..] if others.is_empty() || all_are_permanent => first.clone(),
        _ => {
            let describe = |(host, error): &(String, Error)| format!("{host}: {error}");
            let causes: Vec<_> = errors.iter().map(describe).collect();
            // A server that has refused the login shows that the URL is not just mistyped.
            let kind = if errors.iter().any(|(_, error)| is_refused_login(error)) {
                UnavailableKind::LoginRefused
            } else {
                UnavailableKind::Outage
            };
            Error::unavailable_as(kind, format!("{summary}: {}", causes.join("; ")))
        }
    }
}

/// Like [`combine`], for seeds or sentinels. One that has accepted the login and then contradicts the
/// URL is believed.
pub(crate) fn combine_queries(summary: &str, errors: &[(String, Error)]) -> Error {
    match errors.iter().find(|(_, it)| matches!(it, Error::Config(_))) {
        Some((_, error)) => error.clone(),
        None => combine(summary, errors),
    }
}

/// Converts the `error` of a first connect at which no sentinel has answered.
///
/// A server without the command `SENTINEL` says nothing about the other servers in the URL. Its own
/// error is therefore not an [`Error::Config`], which [`combine_queries`] would believe at once.
pub(crate) fn without_sentinels(error: Error) -> Error {
    match error {
        Error::Refused(Refusal::ScriptsDisabled(cause)) => Error::invalid(&["url"], cause),
        other => other,
    }
}

fn is_refused_login(error: &Error) -> bool {
    matches!(
        error,
        Error::Unavailable {
            kind: UnavailableKind::LoginRefused,
            ..
        }
    )
}

/// Returns `true` if `message` contains `password`, or a part of it.
fn quotes(message: &str, password: &str) -> bool {
    let length = password.len().clamp(1, MIN_QUOTE_LENGTH);
    let parts: HashSet<_> = password.as_bytes().windows(length).collect();
    message
        .as_bytes()
        .windows(length)
        .any(|window| parts.contains(window))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(reply: &str) -> Error {
        let used = Credentials::new("hunter2-0123456789");
        login_refused(&ServerError::new(reply), "host:1", Some(&used))
    }

    #[test]
    fn only_a_definite_rejection_is_permanent() {
        for (reply, is_permanent) in [
            ("WRONGPASS invalid username-password pair", true),
            ("NOAUTH Authentication required.", true),
            ("NOPERM no", true),
            ("DENIED Redis is running in protected mode", true),
            ("ERR Invalid Password", true),
            ("ERR IAM Authentication service is not available.", false),
            ("ERR max number of clients reached", false),
            ("LOADING the password file", false),
        ] {
            assert_eq!(!refused(reply).is_retryable(), is_permanent, "{reply}");
        }
    }

    #[test]
    fn a_quoted_password_is_redacted_even_if_it_is_cut_off() {
        for reply in [
            "ERR unknown command 'AUTH', with args beginning with: 'u' 'hunter2-0123456789'",
            "ERR cannot check token=hunter2-01...",
            "WRONGPASS hunter2-0123456789",
            "DENIED hunter2-0123456789",
        ] {
            let error = refused(reply);
            assert!(!format!("{error} {error:?}").contains("hunter"), "{error}");
        }
    }
}
