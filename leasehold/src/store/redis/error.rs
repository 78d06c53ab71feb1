//! What an error means: whether the command ran, and what the caller is told.

use std::sync::Arc;

use redis::{ErrorKind, RedisError, ServerError};

use crate::error::{Error, Refusal};
use crate::op;

use super::dial::Address;

/// What a server's error says about one command.
#[derive(Debug)]
pub(super) struct ErrorClass {
    pub(super) error: Error,
    /// Certainly nothing was changed, so nothing of the command is left behind.
    pub(super) no_effect: bool,
    /// The connection is of no use any more: another one may find a better server, or log in.
    pub(super) redial: bool,
    /// Who has the key instead.
    pub(super) redirect: Option<Redirect>,
    /// The keys have several slots, and must be sent by themselves.
    pub(super) apart: bool,
}

/// What a server of a cluster says of a key that it does not have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Redirect {
    /// From now on that one has the slot.
    Moved(u16, Address),
    /// The slot is on its way there, and this key has come already or is new.
    Ask(u16, Address),
}

impl Redirect {
    /// Reads `MOVED slot host:port` and `ASK slot host:port`.
    fn read(words: &str) -> Option<Self> {
        let mut words = words.split_whitespace();
        let (code, slot, place) = (words.next()?, words.next()?, words.next()?);
        let (host, port) = place.rsplit_once(':')?;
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
            redial: false,
            redirect: None,
            apart: false,
        }
    }

    fn redial(error: Error) -> Self {
        Self {
            redial: true,
            ..Self::no_effect(error)
        }
    }

    /// An error that a script may raise after it has written.
    fn perhaps_touched(error: Error) -> Self {
        Self {
            no_effect: false,
            ..Self::no_effect(error)
        }
    }
}

/// The code words that may stand inside the text of an error that a script raised.
const CODES: [&str; 12] = [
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
];

/// Reads a server's error in reply to a command on `key`.
pub(super) fn classify(error: &ServerError, key: &str) -> ErrorClass {
    let words = words(error);
    let lower = words.to_ascii_lowercase();
    if lower.contains("unknown command") && lower.contains("sentinel") {
        let cause = "the server is not a sentinel; list the sentinels in the URL (default port \
                     26379), or use a redis:// URL";
        return ErrorClass::no_effect(Error::Refused(Refusal::ScriptsDisabled(cause.to_owned())));
    }
    if lower.contains("unknown command") || lower.contains("unknown subcommand") {
        return ErrorClass::no_effect(Error::Refused(Refusal::ScriptsDisabled(words)));
    }
    // Rights inside a script are looked at call by call, so an earlier call may have written.
    if lower.contains("user executing the script") || lower.contains("acl failure in script") {
        return ErrorClass::perhaps_touched(Error::Refused(Refusal::Permission(words)));
    }
    // The slot is on its way: a key that the script came to later is not here any more.
    if lower.contains("non local key") || lower.contains("accessed during rehashing") {
        return ErrorClass::perhaps_touched(Error::Unavailable {
            message: words,
            source: None,
            outcome_unknown: true,
        });
    }
    if lower.contains("max number of clients") {
        return ErrorClass::no_effect(Error::unavailable(words));
    }
    match code(error.code(), &words) {
        "NOAUTH" | "WRONGPASS" => ErrorClass::redial(Error::Refused(Refusal::Auth(words))),
        "NOPERM" | "DENIED" => ErrorClass::no_effect(Error::Refused(Refusal::Permission(words))),
        "READONLY" => ErrorClass::redial(Error::Refused(Refusal::ReadOnly(words))),
        "OOM" => ErrorClass::no_effect(Error::Refused(Refusal::OutOfMemory(words))),
        "WRONGTYPE" => ErrorClass::no_effect(op::wrong_type(key)),
        "DAMAGED" => ErrorClass::no_effect(Error::protocol(words)),
        "MOVED" | "ASK" | "CROSSSLOT" => ErrorClass {
            redirect: Redirect::read(&words),
            apart: words.starts_with("CROSSSLOT"),
            ..ErrorClass::no_effect(Error::config(
                "the server is in cluster mode; use a redis-cluster:// URL",
            ))
        },
        "LOADING" | "MASTERDOWN" | "BUSY" | "TRYAGAIN" | "CLUSTERDOWN" | "NOREPLICAS"
        | "MISCONF" | "NOSCRIPT" => ErrorClass::no_effect(Error::unavailable(words)),
        _ => ErrorClass::perhaps_touched(Error::protocol(words)),
    }
}

/// The code word of an error. Old servers bury that of an error raised inside a script.
fn code<'a>(code: &'a str, words: &'a str) -> &'a str {
    if code != "ERR" && !code.starts_with('@') {
        return code;
    }
    let mut inside = words
        .split_whitespace()
        .map(|word| word.trim_start_matches('-'));
    inside.find(|word| CODES.contains(word)).unwrap_or(code)
}

/// The server's own words, on one line and without what it repeats of the command.
pub(super) fn words(error: &ServerError) -> String {
    let details = error.details().unwrap_or_default();
    let details = details
        .split(", with args beginning with")
        .next()
        .unwrap_or_default();
    format!("{} {}", error.code(), details.trim_end())
}

/// Why a connection could not be set up. `server` is its address, which is no secret; `plain` says
/// that it was not asked for TLS.
pub(super) fn refused_connection(error: RedisError, server: &str, plain: bool) -> Error {
    if let Ok(error) = ServerError::try_from(error.clone()) {
        return match classify(&error, "").error {
            // The server's words are about the handshake, which nobody wrote.
            Error::Refused(Refusal::Auth(words)) if words.starts_with("NOAUTH") => {
                let words = format!("{server} requires a password, but none was given");
                Error::Refused(Refusal::Auth(words))
            }
            // Without the handshake's command nothing works, scripts or not.
            Error::Refused(Refusal::ScriptsDisabled(words)) => Error::protocol(words),
            other => other,
        };
    }
    match error.kind() {
        ErrorKind::AuthenticationFailed => Error::Refused(Refusal::Auth(format!(
            "{server} rejected the user name or password"
        ))),
        ErrorKind::RESP3NotSupported => Error::protocol(format!(
            "{server} does not support RESP3: it is too old, or the HELLO command is disabled"
        )),
        // The only setting that the handshake sends beside the log-in is the database number.
        ErrorKind::Server(_) => {
            let words = error.detail().unwrap_or("no reason given").to_owned();
            if words.contains("no permissions") {
                Error::Refused(Refusal::Permission(words))
            } else {
                Error::config(format!("{server} rejected the database number: {words}"))
            }
        }
        _ if error.is_connection_dropped() => {
            let tls = if plain {
                "requires TLS (rediss://) or "
            } else {
                ""
            };
            Error::Unavailable {
                message: format!(
                    "cannot connect to {server}: the connection was closed during the handshake; \
                     check that it is a Redis server, and whether it {tls}has too many clients"
                ),
                source: Some(Arc::new(error)),
                outcome_unknown: false,
            }
        }
        _ => unreachable(server, error),
    }
}

/// The server cannot be reached; no command was sent.
pub(super) fn unreachable(
    server: &str,
    cause: impl std::error::Error + Send + Sync + 'static,
) -> Error {
    Error::Unavailable {
        message: format!("cannot connect to {server}: {cause}"),
        source: Some(Arc::new(cause)),
        outcome_unknown: false,
    }
}

/// The connection failed under a command that may have run.
pub(super) fn broken(server: &str, cause: RedisError) -> Error {
    Error::Unavailable {
        message: format!("the connection to {server} was lost: {cause}"),
        source: Some(Arc::new(cause)),
        outcome_unknown: true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(reply: &str) -> ErrorClass {
        let value = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).unwrap();
        let redis::Value::ServerError(error) = value else {
            panic!("{reply} is no error");
        };
        classify(&error, "a key")
    }

    #[test]
    fn a_refusal_is_told_by_its_code_word_wherever_it_stands() {
        for (reply, said) in [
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
            ("LOADING Redis is loading", "unavailable"),
            ("ERR max number of clients reached", "unavailable"),
        ] {
            let class = judged(reply);
            let text = class.error.to_string();
            assert!(text.contains(said) && class.no_effect, "{reply}: {class:?}");
        }
    }

    #[test]
    fn a_right_missed_inside_a_script_may_have_been_missed_too_late() {
        for reply in [
            "ERR The user executing the script can't run this command or subcommand script: 1",
            "NOPERM The user executing the script can't run this command or subcommand",
            "ERR ACL failure in script: User u has no permissions to run the 'pexpire' command",
        ] {
            let class = judged(reply);
            let denied = matches!(class.error, Error::Refused(Refusal::Permission(_)));
            assert!(denied && !class.no_effect, "{reply}: {class:?}");
        }
    }

    #[test]
    fn a_server_that_quotes_the_log_in_is_not_quoted() {
        let quoting = "ERR unknown command 'HELLO', with args beginning with: 'AUTH' 'u' 'hunter2'";
        let value = redis::parse_redis_value(format!("-{quoting}\r\n").as_bytes()).unwrap();
        let error = refused_connection(value.extract_error().unwrap_err(), "host:1", true);
        assert!(matches!(error, Error::Protocol(_)), "{error:?}");
        assert!(!format!("{error} {error:?}").contains("hunter2"));
    }

    #[test]
    fn an_unknown_error_keeps_the_servers_words_and_says_nothing_of_the_outcome() {
        let class = judged("ERR something new");
        assert!(matches!(&class.error, Error::Protocol(words) if words == "ERR something new"));
        assert!(!class.no_effect);
    }
}
