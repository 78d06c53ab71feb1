//! Calls scripts by their hash or their text, and loads them on servers that lack them.

use std::borrow::Cow;
use std::sync::OnceLock;

use redis::{Cmd, Pipeline, ServerError, ServerErrorKind, Value};

use super::error::{self, ErrorClass};
use super::pubsub_mode::PubSubMode;
use crate::error::{Error, Refusal, Result};
use crate::op::{Args, Operation, Raw, SCRIPTS, Script, check};
use crate::planted::{Fault, planted};

/// Enough capacity to build a typical call without reallocating.
const ARGS_CAPACITY: usize = 7;
const BYTES_CAPACITY: usize = 256;

/// The text and hash of each script that this process has used.
static SOURCES: [OnceLock<(Cow<'static, str>, String)>; SCRIPTS.len()] =
    [const { OnceLock::new() }; SCRIPTS.len()];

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
    pub(crate) fn load(self) -> Cmd {
        let mut load = redis::cmd("SCRIPT");
        load.arg("LOAD").arg(self.text);
        load
    }

    /// Writes a call, up to and including its keys, to an empty command.
    pub(crate) fn call(self, mode: ScriptMode, keys: &[&str], command: &mut Cmd) {
        match mode {
            ScriptMode::Hash => command.arg("EVALSHA").arg(self.hash),
            ScriptMode::Text => command.arg("EVAL").arg(self.text),
        };
        command.arg(keys.len()).arg(keys);
    }
}

/// The planted faults that patch a script: the fault, the script, a pattern and its replacement.
const PATCHES: [(Fault, &str, &str, &str); 5] = [
    (
        Fault::ScriptWithoutOwner,
        "mutex_release",
        "count < 1 or",
        "",
    ),
    (
        Fault::ScriptWithoutTtl,
        "mutex_acquire",
        "(is_new or lock_ttl < tonumber(ttl))",
        "false",
    ),
    (
        Fault::ScriptForgetsRequests,
        "semaphore_add",
        "if stored then",
        "if false then",
    ),
    (
        Fault::ScriptCountsDownAgain,
        "latch_count_down",
        "if stored then",
        "if false then",
    ),
    (
        Fault::ScriptKeepsDeadPermits,
        "permit_acquire",
        "'-inf', now",
        "'-inf', 0",
    ),
];

/// Returns the source that servers receive.
fn text(script: &Script) -> Cow<'static, str> {
    for (fault, name, pattern, replacement) in PATCHES {
        if name == script.name && planted(fault) {
            return script.text.replace(pattern, replacement).into();
        }
    }
    script.text.into()
}

fn source(script: Script) -> Source<'static> {
    let (text, hash) = SOURCES[script.index].get_or_init(|| {
        let text = text(&script);
        let hash = redis::Script::new(&text).get_hash().to_owned();
        (text, hash)
    });
    Source { text, hash }
}

/// Builds the `SCRIPT LOAD` for a script.
pub(crate) fn load(script: Script) -> Cmd {
    source(script).load()
}

/// Builds the call for an operation, whose script publishes as `kind` requires.
pub(crate) fn call<O: Operation>(op: &O, mode: ScriptMode, kind: PubSubMode) -> Cmd {
    pack(O::SCRIPT, &op.keys(), &|args| op.args(args), mode, kind)
}

fn pack(
    script: Script,
    keys: &[&str],
    add: &dyn Fn(&mut Args<'_>),
    mode: ScriptMode,
    kind: PubSubMode,
) -> Cmd {
    let mut call = Cmd::with_capacity(ARGS_CAPACITY, BYTES_CAPACITY);
    source(script).call(mode, keys, &mut call);
    let mut take = |arg: &[u8]| {
        call.arg(arg);
    };
    add(&mut Args::new(kind.publish(), &mut take));
    call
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

/// Prefixes a call with `SCRIPT LOAD` for a server that lacks the script, and with `ASKING` for a
/// node that is importing the slot.
pub(crate) fn pipeline(missing: Option<Script>, is_asking: bool, call: &Cmd) -> Pipeline {
    let mut pipeline = redis::pipe();
    if let Some(script) = missing {
        pipeline.add_command(load(script));
    }
    if is_asking {
        pipeline.cmd("ASKING");
    }
    pipeline.add_command(call.clone());
    pipeline
}

/// Returns `true` for `NOSCRIPT`, which means that nothing was executed.
pub(crate) fn is_missing(reply: &Value) -> bool {
    let Value::ServerError(error) = reply else {
        return false;
    };
    error.kind() == Some(ServerErrorKind::NoScript)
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
    }
    class
}

/// Converts a reply to [`Raw`]. No script returns an error inside an array.
pub(crate) fn raw(reply: Value) -> Result<Raw> {
    Ok(match reply {
        Value::Nil => Raw::Nil,
        Value::Int(value) => Raw::Int(value),
        Value::Boolean(value) => Raw::Int(value.into()),
        Value::BulkString(bytes) => Raw::Bytes(bytes),
        Value::SimpleString(text) => Raw::Bytes(text.into_bytes()),
        Value::Okay => Raw::Bytes(b"OK".to_vec()),
        Value::Array(items) | Value::Set(items) => {
            Raw::List(items.into_iter().map(raw).collect::<Result<_>>()?)
        }
        other => return Err(Error::protocol(format!("a script returned {other:?}"))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Name;
    use crate::op::mutex::Inspect;

    #[test]
    fn every_planted_patch_matches_exactly_once() {
        for (_, name, pattern, _) in PATCHES {
            let script = SCRIPTS.iter().find(|script| script.name == name).unwrap();
            assert_eq!(script.text.matches(pattern).count(), 1, "{name}");
        }
    }

    #[test]
    fn a_call_names_hash_keys_and_arguments() {
        let name = Name::new("a b").unwrap();
        let packed =
            call(&Inspect { name }, ScriptMode::Hash, PubSubMode::Global).get_packed_command();
        let packed = String::from_utf8(packed).unwrap();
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
            let value = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).unwrap();
            let Value::ServerError(error) = value else {
                panic!("{reply} is not an error");
            };
            let error = refused(&error, Inspect::SCRIPT, &["n"]).error.to_string();
            assert!(error.ends_with(expected), "{error}");
        }
    }

    #[test]
    fn replies_convert_to_raw() {
        let reply = Value::Array(vec![Value::Int(-2), Value::Nil, Value::Okay]);
        let want = vec![Raw::Int(-2), Raw::Nil, Raw::Bytes(b"OK".to_vec())];
        assert_eq!(raw(reply).unwrap(), Raw::List(want));
        assert!(raw(Value::Array(vec![Value::Double(1.0)])).is_err());
    }
}
