//! Calls scripts by their hash or their text, and loads them on servers that lack them.

use std::sync::OnceLock;

use super::error::{self, ErrorClass};
use super::pubsub_mode::PubSubMode;
use super::resp::{Commands, Extent, ServerError, Value, cmd};
use crate::error::{Error, Refusal, Result, excerpt};
use crate::op::{Args, MERGED_SCRIPTS, Operation, Raw, SCRIPTS, Script, check};

/// The hash of each script that this process has used.
static HASHES: [OnceLock<String>; SCRIPTS.len() + MERGED_SCRIPTS.len()] =
    [const { OnceLock::new() }; _];

/// How a connection calls scripts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScriptMode {
    /// `SCRIPT LOAD` once, and then `EVALSHA`.
    Hash,
    /// `EVAL`, on servers that refuse either of those.
    Text,
}

/// A script as servers receive it.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) text: &'a str,
    pub(crate) hash: &'a str,
}

impl Source<'_> {
    pub(crate) fn load(self) -> Commands {
        cmd(&["SCRIPT", "LOAD", self.text])
    }

    /// Adds a call, up to and including its keys.
    pub(crate) fn call(self, mode: ScriptMode, keys: &[&str], commands: &mut Commands) {
        let mut digits = itoa::Buffer::new();
        let count = digits.format(keys.len());
        match mode {
            ScriptMode::Hash => commands.cmd(&["EVALSHA", self.hash, count]),
            ScriptMode::Text => commands.cmd(&["EVAL", self.text, count]),
        };
        commands.args(keys);
    }
}

/// Returns the hash by which servers know a script.
pub(crate) fn hash(text: &str) -> String {
    sha1_smol::Sha1::from(text).digest().to_string()
}

pub(crate) fn source(script: Script) -> Source<'static> {
    Source {
        text: script.text,
        hash: HASHES[script.index].get_or_init(|| hash(script.text)),
    }
}

/// Adds the call for an operation, whose script publishes as `kind` requires. Returns the size of
/// the arguments that follow its keys.
pub(crate) fn call<O: Operation>(
    op: &O,
    mode: ScriptMode,
    kind: PubSubMode,
    commands: &mut Commands,
) -> Extent {
    source(O::SCRIPT).call(mode, &op.keys(), commands);
    commands.args_from(|write| op.args(&mut Args::new(kind.publish(), write)))
}

/// Classifies the error of a call. Many servers do not say which permission is missing, so this
/// adds the keys or commands that the script needs.
pub(crate) fn refused(error: &ServerError, script: Script, keys: &[&str]) -> ErrorClass {
    let mut class = error::classify(error, keys.first().map_or("", |key| key));
    if let Some(damaged) = check::parse_error(&error::server_message(error), keys) {
        class.error = damaged;
    }
    if let Error::Refused(Refusal::Permission(words)) = &mut class.error {
        if words.contains(" key") {
            *words = format!("{words}: {}", keys.join(" "));
        } else if words.contains("this command or subcommand") {
            let commands = commands(script.text).join(", ");
            *words =
                format!("the ACL user must be allowed to run all of these commands: {commands}");
        }
    }
    class
}

/// Returns the commands that a script calls.
fn commands(script: &str) -> Vec<&str> {
    let calls = script.split("call('").skip(1);
    let mut commands: Vec<_> = calls.filter_map(|rest| rest.split('\'').next()).collect();
    // A denied publish fails no script.
    commands.retain(|command| !command.ends_with("publish"));
    commands.sort_unstable();
    commands.dedup();
    commands
}

/// Returns `true` for `NOSCRIPT`, which means that nothing was executed.
pub(crate) fn is_missing(reply: &Value) -> bool {
    matches!(reply, Value::ServerError(error) if error.code() == "NOSCRIPT")
}

/// Classifies the rejection of a `SCRIPT LOAD` after which the script was still missing.
pub(crate) fn load_failed(error: &ServerError) -> ErrorClass {
    ErrorClass {
        no_effect: true,
        ..disabled(error)
    }
}

/// Returns a transient error if `reply` refuses the `EVAL` that followed a successful load.
/// The documented ACL lacks `EVAL`, and the next load can succeed.
pub(crate) fn eval_refused(reply: &Value) -> Option<ErrorClass> {
    let Value::ServerError(error) = reply else {
        return None;
    };
    let class = error::classify(error, "");
    let is_refused = matches!(
        class.error,
        Error::Refused(Refusal::Permission(_) | Refusal::ScriptsDisabled(_))
    );
    (is_refused && class.no_effect).then(|| ErrorClass {
        error: Error::unavailable("the server replied NOSCRIPT right after SCRIPT LOAD"),
        ..class
    })
}

/// Fails for a script that uses `GETEX` or `ZADD GT`, which might fail only after a lock is
/// acquired, and for one that creates a key which only such scripts can use.
pub(crate) fn check_runs_before_6_2(script: Script) -> Result<()> {
    let creates_count = matches!(script.name, "permit_set" | "count_put");
    if !creates_count && !script.text.contains("'getex'") && !script.text.contains("'GT'") {
        return Ok(());
    }
    Err(Error::Refused(Refusal::ScriptsDisabled(
        "this call needs Redis 6.2 or later, but the server has no GETEX".to_owned(),
    )))
}

/// Classifies an error from a server that cannot run scripts, whatever its wording.
pub(crate) fn disabled(error: &ServerError) -> ErrorClass {
    let mut class = error::classify(error, "");
    if matches!(class.error, Error::Protocol(_)) {
        class.error = Error::Refused(Refusal::ScriptsDisabled(error::server_message(error)));
        class.subject = error::Subject::Request;
    }
    class
}

/// Converts a reply to [`Raw`]. No script returns an error inside an array.
pub(crate) fn raw(reply: Value) -> Result<Raw> {
    Ok(match reply {
        Value::Nil => Raw::Nil,
        Value::Int(value) => Raw::Int(value),
        Value::Bytes(bytes) => Raw::Bytes(bytes),
        Value::Okay => Raw::Bytes(b"OK".to_vec()),
        Value::Array(items) => Raw::List(items.into_iter().map(raw).collect::<Result<_>>()?),
        other => {
            return Err(Error::protocol(format!(
                "a script returned {}",
                excerpt(&other)
            )));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Name;
    use crate::op::mutex::Inspect;

    #[test]
    fn a_call_names_hash_keys_and_arguments() {
        let name = Name::new("a b").unwrap();
        let mut packed = Commands::default();
        call(
            &Inspect { name },
            ScriptMode::Hash,
            PubSubMode::Global,
            &mut packed,
        );
        let packed = str::from_utf8(packed.as_bytes()).unwrap();
        let hash = source(Inspect::SCRIPT).hash;
        assert_eq!(hash.len(), 40);
        assert!(packed.contains(hash) && packed.ends_with("$1\r\n1\r\n$3\r\na b\r\n"));
    }

    #[test]
    fn a_refusal_names_the_keys_or_the_commands_that_may_be_missing() {
        for (reply, expected) in [
            ("NOPERM No permissions to access a key", "a key: n"),
            (
                "ERR The user executing the script can't run this command or subcommand",
                "commands: hdel, hgetall, hlen, pttl",
            ),
        ] {
            let error = ServerError::new(reply);
            let error = refused(&error, Inspect::SCRIPT, &["n"]).error.to_string();
            assert!(error.ends_with(expected), "{error}");
        }
    }

    #[test]
    fn replies_convert_to_raw() {
        let reply = Value::Array(vec![Value::Int(-2), Value::Nil, Value::Okay]);
        let want = vec![Raw::Int(-2), Raw::Nil, Raw::Bytes(b"OK".to_vec())];
        assert_eq!(raw(reply).unwrap(), Raw::List(want));
        assert!(raw(Value::Array(vec![Value::Map(vec![])])).is_err());
    }
}
