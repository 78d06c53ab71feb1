//! Encodes the commands for a roster, and parses their replies.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use crate::error::{Error, Result, excerpt};
use crate::model::roster::{Cause, EraId, Evictions, Moment, Question, Reading, Replicas, Trailer};
use crate::model::{Unlocked, millis};
use crate::store::redis::reply::pairs;
use crate::store::redis::resp::{Commands, Value, cmd};
use crate::store::redis::script::{self, ScriptMode, Source};

/// A script and its hash.
pub(super) struct Script(&'static str, LazyLock<String>);

pub(crate) const ROSTER_SCRIPT: &str = include_str!("roster.lua");

pub(super) static ROSTER: Script = Script(ROSTER_SCRIPT, LazyLock::new(|| script::hash(ROSTER.0)));

pub(super) static TRAILER: Script = Script(
    include_str!("trailer.lua"),
    LazyLock::new(|| script::hash(TRAILER.0)),
);

pub(super) static SILENT: Script = Script(
    include_str!("silent.lua"),
    LazyLock::new(|| script::hash(SILENT.0)),
);

/// A server has this script if it has had an open era. A flush keeps it, but a restart does not.
pub(crate) const HAS_OPENED_SCRIPT: &str = "return 'leasehold: an era has opened'";

pub(super) static HAS_OPENED: Script = Script(
    HAS_OPENED_SCRIPT,
    LazyLock::new(|| script::hash(HAS_OPENED.0)),
);

impl Script {
    pub(super) fn source(&self) -> Source<'_> {
        Source {
            text: self.0,
            hash: &self.1,
        }
    }
}

/// A roster, and how its server runs the script.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) key: &'a str,
    pub(super) scripts: ScriptMode,
    pub(super) has_info: bool,
}

/// What the script's actions `read` and `leave` need beside the [`Question`].
pub(super) struct Extras {
    pub(super) owed: Duration,
    /// An era, and the only clients that were active at some time in it.
    pub(super) listed: Option<(EraId, Vec<String>)>,
    pub(super) replicas: u32,
    pub(super) is_confirmed: bool,
    pub(super) has_grace: bool,
}

impl Target<'_> {
    /// Returns the call of an `action` that needs only one argument.
    pub(super) fn call(self, action: &str, argument: &str) -> Commands {
        let mut call = Commands::default();
        ROSTER.source().call(self.scripts, &[self.key], &mut call);
        call.args(&[action, argument])
            .number(u8::from(self.has_info));
        call
    }

    pub(super) fn ask(
        self,
        action: &str,
        (client, node): (&str, &str),
        question: &Question,
        extras: &Extras,
    ) -> Commands {
        let (report, listed) = (question.report, extras.listed.as_ref());
        let mut call = self.call(action, client);
        call.arg(node)
            .number(millis(question.longest_lease))
            .arg(question.checked.as_deref().unwrap_or_default())
            .number(u8::from(question.is_expected))
            .number(millis(extras.owed))
            .arg(question.ends.as_deref().unwrap_or_default())
            .number(u8::from(question.has_evicted_lock))
            .number(report.map_or(0, |it| it.server_time))
            .number(report.map_or(0, |it| it.clients))
            .number(report.map_or(0, |it| millis(it.remaining)))
            .arg(listed.map_or("", |(era, _)| era))
            .arg(listed.map(|(_, ids)| ids.join(" ")).unwrap_or_default())
            .number(extras.replicas)
            .number(u8::from(extras.is_confirmed))
            .number(u8::from(extras.has_grace));
        call
    }

    /// Returns the command that follows the acquires of a batch.
    pub(super) fn trailer(self, can_evict: bool) -> Commands {
        if !can_evict {
            return plain_trailer(self.key);
        }
        let mut call = Commands::default();
        TRAILER.source().call(self.scripts, &[self.key], &mut call);
        call
    }
}

/// Returns the trailer for a server that evicts no keys.
pub(super) fn plain_trailer(key: &str) -> Commands {
    cmd(&["HGET", key, "open"])
}

pub(super) fn parse_trailer(reply: Option<&Value>) -> Trailer<'_> {
    let (era, evictions) = match reply {
        Some(Value::Array(items)) => (items.first(), items.get(1)),
        era => (era, None),
    };
    Trailer {
        open_era: match era {
            Some(Value::Bytes(era)) => Some(era),
            _ => None,
        },
        evictions: match evictions {
            Some(Value::Int(count)) => u64::try_from(*count).ok(),
            _ => None,
        },
    }
}

/// The reply to `read` or `peek`.
pub(super) struct Reply {
    pub(super) reading: Reading,
    pub(super) replicas: Replicas,
    /// The server's time of the client's previous reading, or 0 if the client had no entry.
    pub(super) last_seen: u64,
    /// The replication IDs of the master and of its predecessor.
    pub(super) history: [String; 2],
    pub(super) has_info: bool,
    /// The era is closed because of its floor, and perhaps for other reasons too.
    pub(super) awaits_floor: bool,
    /// Some of the clients whose entries block the era.
    pub(super) awaited: Vec<String>,
    /// The number of clients that a report expects, and that have not returned.
    pub(super) missing: u64,
    /// The server's `maxmemory-policy`, if it can evict.
    pub(super) policy: String,
    /// The holds that have recently been force-unlocked.
    pub(super) unlocked: Arc<[Unlocked]>,
    /// The script has deleted the client's entry.
    pub(super) has_left: bool,
}

impl Reply {
    pub(super) fn parse(reply: &Value) -> Result<Self> {
        let unexpected =
            || Error::protocol(format!("the roster script returned {}", excerpt(reply)));
        let fields = pairs(reply);
        let text = |name: &str| fields.get(name).cloned().ok_or_else(unexpected);
        let number = |name| text(name)?.parse::<u64>().map_err(|_| unexpected());
        let duration = |name| number(name).map(Duration::from_millis);
        let policy = text("policy")?;
        let evictions = Evictions {
            count: number("evicted")?,
            harmless: number("harmless")?,
            quiet_for: duration("quiet")?,
        };
        let has_info = number("has_info")? == 1;
        let unlocked = text("unlocked")?;
        let unlocked = unlocked.lines().flat_map(|line| line.split(' ').skip(1));
        let unlocked = unlocked.filter_map(Unlocked::parse).collect();
        let kept = Moment {
            era: text("previous")?.into(),
            server_time: number("kept_at")?,
        };
        let reading = Reading {
            era: text("era")?.into(),
            cause: match text("cause")?.as_str() {
                "restart" => Cause::Restart,
                "removed" => Cause::RemovedLock,
                _ => Cause::MissingRoster,
            },
            kept: Some(kept).filter(|it| !it.era.is_empty()),
            age: duration("age")?,
            open_for: duration("open_for")?,
            pause: (number("is_open")? == 0).then_some(duration("remaining")?),
            server_time: number("now")?,
            clients: number("size")?,
            longest_lease: duration("longest")?,
            evictions: (has_info && !policy.is_empty()).then_some(evictions),
            sees_restarts: number("sees_restarts")? == 1,
        };
        let count = |name| Ok::<_, Error>(u32::try_from(number(name)?).unwrap_or(u32::MAX));
        let (fresh, expected) = (count("fresh")?, count("replicas")?);
        let last_seen = number("last_seen")?;
        let replicas = Replicas {
            fresh: fresh.min(expected),
            expected,
            doubt: (fresh < expected).then_some(duration("doubt")?),
            may_be_cut_off: number("may_be_cut_off")? == 1,
            contested_for: (number("is_contested")? == 1).then_some(reading.age),
            is_new_entry: last_seen == 0,
            // Only the client knows the previous era.
            follows_data_loss: false,
        };
        Ok(Self {
            reading,
            replicas,
            last_seen,
            history: [text("replication")?, text("predecessor")?],
            has_info,
            awaits_floor: number("floor")? > 0,
            awaited: Vec::from_iter(text("awaited")?.split_terminator(',').map(str::to_owned)),
            missing: number("missing")?,
            policy,
            unlocked,
            has_left: number("has_left")? == 1,
        })
    }

    /// Says what a closed era waits for.
    pub(super) fn describe_wait(&self) -> String {
        let awaited = self.awaited.join(", ");
        match (awaited.is_empty(), self.missing) {
            (true, 0) => "any holder that has yet to notice".to_owned(),
            (true, missing) => format!("{missing} of its former clients"),
            (false, 0) => format!("the clients {awaited}"),
            (false, missing) => format!("the clients {awaited}, and {missing} of its former ones"),
        }
    }
}
