//! Classifies Redis errors: whether the command had an effect, and which error the caller gets.

use std::io;
use std::sync::Arc;

use crate::error::{Error, Refusal, UnavailableKind};
use crate::op;

use super::address::Address;
use super::resp::ServerError;

/// The meaning of an error reply to one command.
#[derive(Debug)]
pub(crate) struct ErrorClass {
    pub(crate) error: Error,
    /// The command certainly changed nothing.
    pub(crate) no_effect: bool,
    pub(crate) subject: Subject,
    /// The node to retry on.
    pub(crate) redirect: Option<Redirect>,
    /// The keys span several slots, so each slot needs its own request.
    pub(crate) cross_slot: bool,
}

/// What an error reply is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Subject {
    /// This command or its keys.
    Request,
    /// The connection must be replaced: to find the new master, to authenticate again, or because
    /// the server closes it.
    Connection,
    /// The server refuses all writes for now. It may no longer be the master.
    Server,
    /// The reply has no known code, so only another request can tell.
    Unknown,
}

/// A cluster redirect, with the slot and the target node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Redirect {
    /// The target now owns the slot.
    Moved(u16, Address),
    /// The slot is migrating to the target, and this key has already moved or does not exist.
    Ask(u16, Address),
}

impl Redirect {
    /// Parses `MOVED slot host:port` or `ASK slot host:port`.
    fn parse(message: &str) -> Option<Self> {
        let mut words = message.split_whitespace();
        let (code, slot, target) = (words.next()?, words.next()?, words.next()?);
        let (host, port) = target.rsplit_once(':')?;
        let address = Address {
            host: host.to_owned(),
            port: port.parse().ok()?,
        };
        match code {
            "MOVED" => Some(Self::Moved(slot.parse().ok()?, address)),
            "ASK" => Some(Self::Ask(slot.parse().ok()?, address)),
            _ => None,
        }
    }
}

impl ErrorClass {
    fn no_effect(error: Error) -> Self {
        Self {
            error,
            no_effect: true,
            subject: Subject::Request,
            redirect: None,
            cross_slot: false,
        }
    }

    fn reconnect(error: Error) -> Self {
        Self {
            subject: Subject::Connection,
            ..Self::no_effect(error)
        }
    }

    /// Classifies an error that a script may raise after a write.
    fn maybe_executed(error: Error) -> Self {
        Self {
            no_effect: false,
            ..Self::no_effect(error)
        }
    }
}

/// The error codes that may be embedded in the message of a script error.
const SCRIPT_ERROR_CODES: [&str; 13] = [
    "NOAUTH",
    "WRONGPASS",
    "NOPERM",
    "READONLY",
    "OOM",
    "WRONGTYPE",
    "LOADING",
    "MASTERDOWN",
    "BUSY",
    "CLUSTERDOWN",
    "NOREPLICAS",
    "MISCONF",
    "CROSSSLOT",
];

/// The errors without a code after which a retry can succeed, and the request may have executed.
const OUTAGE_PHRASES: [&str; 11] = [
    // The slot is migrating, and the script reached a key that has already moved.
    "non local key",
    "accessed during rehashing",
    // twemproxy passes on the system's error for the shard.
    "connection refused",
    "connection reset",
    "connection timed out",
    "broken pipe",
    "no route to host",
    "network is unreachable",
    // Envoy.
    "no upstream host",
    "upstream failure",
    "upstream protocol error",
];

/// Classifies an error reply to a command on `key`.
pub(crate) fn classify(error: &ServerError, key: &str) -> ErrorClass {
    let message = server_message(error);
    let lower = message.to_ascii_lowercase();
    if lower.contains("unknown command") && lower.contains("sentinel") {
        let cause = "the server is not a sentinel; list the sentinels in the URL (default port \
                     26379), or use a redis:// URL";
        return ErrorClass::no_effect(Error::Refused(Refusal::ScriptsDisabled(cause.to_owned())));
    }
    if lower.contains("unknown command") || lower.contains("unknown subcommand") {
        return ErrorClass::no_effect(Error::Refused(Refusal::ScriptsDisabled(message)));
    }
    // The server could not parse the request, and closes the connection after this reply.
    if lower.starts_with("err protocol error") {
        return ErrorClass::reconnect(Error::protocol(format!(
            "{message}; check that no name exceeds the server's `proto-max-bulk-len`"
        )));
    }
    // ACLs are checked per command inside a script, so an earlier command may have written.
    if lower.contains("user executing the script") || lower.contains("acl failure in script") {
        return ErrorClass::maybe_executed(Error::Refused(Refusal::Permission(message)));
    }
    // twemproxy has no system error to report if a shard closes its connection in an orderly way.
    if lower == "err unknown" || OUTAGE_PHRASES.iter().any(|phrase| lower.contains(phrase)) {
        return ErrorClass::maybe_executed(
            Error::unavailable_as(UnavailableKind::Keys, message).into_unknown_outcome(),
        );
    }
    // `DELEX` reports a key of the wrong type without the usual code.
    if lower.contains("key should be of string type") {
        return ErrorClass::no_effect(op::wrong_type(key));
    }
    if lower.contains("max number of clients") {
        return ErrorClass::no_effect(Error::unavailable(message));
    }
    match error_code(error.code(), &message) {
        "NOAUTH" | "WRONGPASS" => ErrorClass::reconnect(Error::Refused(Refusal::Auth(message))),
        "NOPERM" | "DENIED" => ErrorClass::no_effect(Error::Refused(Refusal::Permission(message))),
        "READONLY" => ErrorClass::reconnect(Error::Refused(Refusal::ReadOnly(message))),
        "OOM" => ErrorClass::no_effect(Error::Refused(Refusal::OutOfMemory(message))),
        "WRONGTYPE" => ErrorClass::no_effect(op::wrong_type(key)),
        "DAMAGED" => ErrorClass::no_effect(Error::protocol(message)),
        "CROSSSLOT" => ErrorClass {
            cross_slot: true,
            ..ErrorClass::no_effect(Error::protocol(message))
        },
        "MOVED" | "ASK" => ErrorClass {
            redirect: Redirect::parse(&message),
            ..ErrorClass::no_effect(Error::invalid(
                &["url"],
                "the server is in cluster mode; use a redis-cluster:// URL",
            ))
        },
        // Only a replica sends this.
        "MASTERDOWN" => ErrorClass::reconnect(Error::unavailable(message)),
        "LOADING" | "BUSY" | "CLUSTERDOWN" | "NOREPLICAS" | "MISCONF" => ErrorClass {
            subject: Subject::Server,
            ..ErrorClass::no_effect(Error::unavailable(message))
        },
        "TRYAGAIN" => ErrorClass::no_effect(Error::unavailable_as(UnavailableKind::Keys, message)),
        "NOSCRIPT" => ErrorClass::no_effect(Error::unavailable(message)),
        // Dragonfly has no code for it.
        _ if lower.contains("out of memory") => {
            ErrorClass::no_effect(Error::Refused(Refusal::OutOfMemory(message)))
        }
        _ => ErrorClass {
            subject: Subject::Unknown,
            ..ErrorClass::maybe_executed(Error::protocol(message))
        },
    }
}

/// Returns `true` if the server refuses the command itself, in whatever words. Otherwise the error
/// is about the server's current state, the credentials or the key's slot.
pub(crate) fn refuses_command(error: &ServerError) -> bool {
    let class = classify(error, "");
    !class.error.is_retryable() && class.subject != Subject::Connection && class.redirect.is_none()
}

/// Returns the error code. Older servers embed the code of a script error in the message.
fn error_code<'a>(code: &'a str, message: &'a str) -> &'a str {
    if code != "ERR" && !code.starts_with('@') {
        return code;
    }
    let mut words = message
        .split_whitespace()
        .map(|word| word.trim_start_matches('-'));
    words
        .find(|word| SCRIPT_ERROR_CODES.contains(word))
        .unwrap_or(code)
}

/// Returns the server's message without the echoed command arguments, which may contain secrets.
pub(crate) fn server_message(error: &ServerError) -> String {
    let details = error
        .details()
        .split(", with args beginning with")
        .next()
        .unwrap_or_default();
    format!("{} {}", error.code(), details.trim_end())
}

/// Builds the error for a failed connection attempt. No command was sent.
pub(crate) fn unreachable(
    server: &str,
    cause: impl std::error::Error + Send + Sync + 'static,
) -> Error {
    Error::unavailable(format!("cannot connect to {server}: {cause}")).with_source(Arc::new(cause))
}

/// Builds the error for a connection that was lost while a command may have been executing.
pub(crate) fn connection_lost(server: &str, cause: Arc<io::Error>) -> Error {
    let message = format!("the connection to {server} was lost: {cause}");
    Error::unavailable(message)
        .with_source(cause)
        .into_unknown_outcome()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify_reply(reply: &str) -> ErrorClass {
        classify(&ServerError::new(reply), "a key")
    }

    #[test]
    fn errors_are_classified_by_leading_or_embedded_code() {
        for (reply, expected) in [
            ("NOAUTH Authentication required.", "authentication"),
            ("WRONGPASS invalid username-password pair", "authentication"),
            ("NOPERM this user has no permissions", "permission"),
            ("READONLY You can't write", "read-only"),
            (
                "ERR Error running script (call to f_0): @user_script:5: -READONLY You can't",
                "read-only",
            ),
            (
                "@user_script: 12: -OOM command not allowed",
                "out of memory",
            ),
            ("OOM command not allowed", "out of memory"),
            (
                "ERR unknown command 'EVALSHA', with args beginning with: 'a'",
                "unsupported or disabled command",
            ),
            ("WRONGTYPE Operation against a key", "wrong type"),
            (
                "ERR Error running script: @user_script: 5: WRONGTYPE Operation",
                "wrong type",
            ),
            (
                "ERR Key should be of string type if conditions are specified",
                "wrong type",
            ),
            ("LOADING Redis is loading", "unavailable"),
            ("ERR max number of clients reached", "unavailable"),
        ] {
            let class = classify_reply(reply);
            let text = class.error.to_string();
            assert!(
                text.contains(expected) && class.no_effect,
                "{reply}: {class:?}"
            );
        }
    }

    #[test]
    fn an_acl_error_inside_a_script_may_follow_a_write() {
        for reply in [
            "ERR The user executing the script can't run this command or subcommand script: 1",
            "NOPERM The user executing the script can't run this command or subcommand",
            "ERR ACL failure in script: User u has no permissions to run the 'pexpire' command",
        ] {
            let class = classify_reply(reply);
            let denied = matches!(class.error, Error::Refused(Refusal::Permission(_)));
            assert!(denied && !class.no_effect, "{reply}: {class:?}");
        }
    }

    #[test]
    fn a_proxy_that_lost_its_shard_reports_an_outage_with_an_unknown_outcome() {
        for reply in [
            "ERR Connection timed out",
            "ERR unknown",
            "upstream failure",
        ] {
            let class = classify_reply(reply);
            assert!(class.error.is_retryable() && !class.no_effect, "{class:?}");
        }
    }

    #[test]
    fn an_unknown_error_keeps_its_message_and_may_have_had_an_effect() {
        let class = classify_reply("ERR something new");
        assert!(matches!(&class.error, Error::Protocol(message) if message == "ERR something new"));
        assert!(!class.no_effect);
    }
}
