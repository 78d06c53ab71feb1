//! Probes ACL permissions and command support by running each command on a temporary key.

use std::collections::BTreeSet;

use redis::Value;

use super::needs::{NEEDS, Need, TRIALS, verb};
use super::talk::{Talk, command};
use crate::error::Result;
use crate::model::{Finding, Name, Severity, Topic};
use crate::op::Operation;
use crate::op::mutex::Inspect;
use crate::store::redis::pubsub::Kind;
use crate::store::redis::reply::text;
use crate::store::redis::{error, script};

/// Where and how a server is tried.
#[derive(Clone, Debug)]
pub(super) struct Trial {
    /// A name that nobody uses.
    pub(super) name: Name,
    /// All names that the client may use.
    pub(super) all: Name,
    /// How releases are announced.
    pub(super) kind: Kind,
    /// Whether it is one of a cluster.
    pub(super) in_cluster: bool,
    /// Whether it has no slots there, and so no locks.
    pub(super) is_idle: bool,
}

/// What became of it.
#[derive(Default, Debug)]
pub(super) struct Access {
    /// `None` if the server rejected `ACL WHOAMI`.
    user: Option<String>,
    /// What the user may not do, as `ACL SETUSER` takes it.
    denied: BTreeSet<String>,
    /// Commands that the server does not know.
    unknown: BTreeSet<String>,
    /// Why nothing can be written, in the server's words.
    pub(super) no_writes: Option<String>,
}

impl Access {
    /// Tries everything that locks need.
    pub(super) async fn try_all(talk: &mut Talk, trial: &Trial) -> Result<Self> {
        let key = trial.name.as_str();
        let user = talk.ask(&command("ACL WHOAMI", key)).await?;
        let mut access = Self {
            user: Some(text(&user)).filter(|user| !user.is_empty()),
            ..Self::default()
        };
        // Who may not delete a key must not make one.
        let deleted = talk.ask(&command("DEL KEY", key)).await?;
        access.command("del", &deleted);
        access.place(&format!("~{}", trial.all.as_str()), &deleted);
        if access.denied.is_empty() && access.unknown.is_empty() {
            access.try_commands(talk, trial).await?;
            access.try_places(talk, trial).await?;
            access.try_scripts(talk, trial).await?;
        }
        Ok(access)
    }

    async fn try_commands(&mut self, talk: &mut Talk, trial: &Trial) -> Result<()> {
        let key = trial.name.as_str();
        let mut questions = redis::pipe();
        for (_, words) in TRIALS {
            questions.add_command(command(words, key));
        }
        questions.add_command(command("DEL KEY", key));
        let answers = talk.send_pipeline(&questions).await?;
        for ((right, _), answer) in TRIALS.iter().zip(&answers) {
            self.command(right, answer);
        }
        if let Some(Value::ServerError(refused)) = answers.first()
            && !["NOPERM", "MOVED", "ASK", "ERR"].contains(&refused.code())
        {
            self.no_writes = Some(error::words(refused));
        }
        let channel = trial.name.mutex_channel();
        for order in ["subscribe", "unsubscribe"].map(|order| verb(order, trial.kind)) {
            let answer = talk
                .ask(&command(&format!("{order} KEY"), &channel))
                .await?;
            self.command(&order, &answer);
        }
        if trial.in_cluster {
            let answer = talk.ask(&command("ASKING", key)).await?;
            self.command("asking", &answer);
        }
        Ok(())
    }

    /// Deletes keys that nobody has, and tells channels that nobody listens to.
    async fn try_places(&mut self, talk: &mut Talk, trial: &Trial) -> Result<()> {
        let publish = trial.kind.publish();
        let (mut questions, mut rights) = (redis::pipe(), vec![]);
        for need in &NEEDS {
            rights.extend(need.places(&trial.all));
            for place in need.places(&trial.name) {
                // Behind a star at the end stands anything.
                let place = place.replace('*', "0");
                let words = match place.strip_prefix('&') {
                    Some(_) => format!("{publish} KEY x"),
                    None => "DEL KEY".to_owned(),
                };
                questions.add_command(command(&words, &place[1..]));
            }
        }
        let answers = talk.send_pipeline(&questions).await?;
        for (right, answer) in rights.iter().zip(&answers) {
            self.place(right, answer);
            if right.starts_with('&') {
                self.command(&publish.to_ascii_lowercase(), answer);
            }
        }
        Ok(())
    }

    async fn try_scripts(&mut self, talk: &mut Talk, trial: &Trial) -> Result<()> {
        let name = trial.name.clone();
        let call = script::call(&Inspect { name }, trial.kind)?;
        let both = script::load_and_call(Inspect::SCRIPT, &call, false);
        let answers = talk.send_pipeline(&both).await?;
        for (right, answer) in ["script|load", "evalsha"].iter().zip(&answers) {
            // What a script is refused was found already.
            let word = right.split('|').next().unwrap_or_default();
            if words(answer).contains(word) {
                self.command(right, answer);
            }
        }
        Ok(())
    }

    /// Takes the answer to a command.
    fn command(&mut self, right: &str, answer: &Value) {
        let words = words(answer);
        let is_known = !["unknown command", "unknown subcommand", "syntax error"]
            .iter()
            .any(|said| words.contains(said));
        if !is_known {
            self.unknown.insert(right.to_owned());
        } else if is_denied(&words) && !words.contains("to access") && !right.contains(' ') {
            self.denied.insert(format!("+{right}"));
        }
    }

    /// Takes the answer to a command on a key or a channel.
    fn place(&mut self, right: &str, answer: &Value) {
        let words = words(answer);
        if is_denied(&words) && words.contains("to access") {
            self.denied.insert(right.to_owned());
        }
    }

    /// One finding for all that is missing and matters alike.
    pub(super) fn findings(&self, trial: &Trial) -> Vec<Finding> {
        let denied = |need: &Need| {
            let commands = need
                .commands(trial.kind)
                .map(|command| format!("+{command}"));
            let all = commands.chain(need.places(&trial.all));
            all.filter(|right| self.denied.contains(right)).collect()
        };
        let unknown = |need: &Need| {
            let commands = need.commands(trial.kind);
            commands
                .filter(|word| self.unknown.contains(word))
                .collect()
        };
        let mut findings = vec![];
        for severity in [Severity::Error, Severity::Warning, Severity::Note] {
            if let Some((rules, impact)) = missing(severity, denied) {
                findings.push(self.acl_finding(severity, &rules, impact));
            }
            if let Some((commands, impact)) = missing(severity, unknown) {
                let commands = commands.join(", ").to_ascii_uppercase().replace('|', " ");
                let seen = format!("the server does not support {commands}");
                let fix = "use Redis 6.2 or later, or Valkey, and remove any rename-command \
                           directive for these commands";
                findings.push(Finding::new(severity, Topic::Commands, seen, impact).cured_by(fix));
            }
        }
        findings
    }

    /// Builds the finding for a user that lacks the ACL `rules`.
    fn acl_finding(&self, severity: Severity, rules: &[String], impact: String) -> Finding {
        let list = rules.join(" ");
        let seen = match &self.user {
            Some(user) => format!("ACL user {user:?} lacks {list}"),
            None => format!("the ACL user lacks {list}"),
        };
        let user = self.user.as_deref().unwrap_or("<username>");
        let mut fix = format!("ACL SETUSER {user} {list}");
        // Without a prefix, the probe key is outside the key patterns of any restricted user.
        if rules.iter().any(|rule| rule == "~*") {
            fix.push_str(", or set `prefix` to a key prefix that the user may access");
        }
        Finding::new(severity, Topic::Rights, seen, impact).cured_by(fix)
    }
}

/// Returns what the requirements of this severity lack, and the impact.
fn missing(
    severity: Severity,
    lacks: impl Fn(&Need) -> Vec<String>,
) -> Option<(Vec<String>, String)> {
    let (mut all, mut what) = (BTreeSet::new(), vec![]);
    for need in NEEDS.iter().filter(|need| need.severity == severity) {
        let lacking = lacks(need);
        if !lacking.is_empty() {
            all.extend(lacking);
            what.push(need.what);
        }
    }
    let all: Vec<_> = all.into_iter().collect();
    let impact = format!("these features fail or degrade: {}", what.join("; "));
    (!all.is_empty()).then_some((all, impact))
}

/// The words of a refusal, in small letters; none for any other answer.
fn words(answer: &Value) -> String {
    match answer {
        Value::ServerError(refused) => error::words(refused).to_ascii_lowercase(),
        _ => String::new(),
    }
}

fn is_denied(words: &str) -> bool {
    words.starts_with("noperm") || words.contains("no permissions")
}
