//! The Redis store: the only place that knows a server.
//!
//! One connection carries every command, pipelined; a second one, made when somebody first waits,
//! carries the announcements. Both are dialled and kept up here. The crate `redis` only encodes,
//! decodes and matches replies to commands: no command is ever sent twice by itself.

mod backoff;
mod cluster;
mod cork;
mod courier;
mod desk;
mod detour;
mod dial;
mod error;
mod examine;
mod line;
mod master;
mod node;
mod origin;
mod peers;
mod pubsub;
mod reach;
mod replicas;
mod reply;
mod script;
mod sentinel;
mod slots;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
mod tls;
mod url;

use std::sync::Arc;
use std::time::Duration;

use redis::{Cmd, Value};
use tokio::sync::watch;

use super::errand::Errand;
use super::{Boxed, Clock, Events, Flight, Introduction, Outcome};
use crate::error::{Error, Result};
use crate::model::{Examined, Moment, Name, Origin};
use crate::op::{Operation, Raw, Script};
use crate::planted::{Fault, planted};
use crate::store::url::StoreUrl;

use courier::{Parcel, Typed};
use dial::Endpoint;
use error::{Elsewhere, Verdict};
use examine::Examiner;
use line::Line;
use reach::Reach;

pub(crate) use tls::Trust;

/// How often a call follows the words of servers that have not its key.
const MOVES: u32 = 5;
/// How many keys the server looks at in one step of a walk.
const STEP: u32 = 500;

/// What a client brings along to one server.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// For DNS, connect and handshake together.
    pub(crate) connect_timeout: Duration,
    /// For the answer to one command.
    pub(crate) response_timeout: Duration,
    /// How many replicas must have a hold before it counts.
    pub(crate) replicas: u32,
    /// For TLS.
    pub(crate) trust: Trust,
    /// Where servers say that they are, and where they are reached.
    pub(crate) addresses: Vec<(String, String)>,
    /// Whether a cluster's releases are announced on channels with slots, if that was said.
    pub(crate) sharded: Option<bool>,
    /// Whether to begin before a server is reached.
    pub(crate) lazy: bool,
    /// How the connections are called.
    pub(crate) name: String,
    pub(crate) introduction: Arc<Introduction>,
}

/// One of these is the master, as far as is known. It changes when another one is.
type Masters = watch::Receiver<Vec<Arc<Endpoint>>>;

/// An operation without its type: the way to a server is the same for all, and made once.
struct Question<'a> {
    script: Script,
    call: Cmd,
    keys: &'a [&'a str],
    /// Whether the caller can retry it after an unknown outcome.
    idempotent: bool,
    /// Reads the reply, and says what hangs on it.
    read: &'a mut (dyn FnMut(Raw) -> Result<Weight> + Send),
}

/// What hangs on a reply.
#[derive(Clone, Copy, Debug)]
struct Weight {
    /// A hold is given up by it.
    denies: bool,
    /// Somebody counts from now on on what was written.
    counts: bool,
}

/// One client's connections. Dropping it closes them.
#[derive(Debug)]
pub(crate) struct RedisStore {
    reach: Reach,
    response_timeout: Duration,
    replicas: u32,
    examiner: Examiner,
}

impl RedisStore {
    /// Connects, or says why not.
    pub(crate) async fn connect(
        url: &StoreUrl,
        settings: Settings,
        events: Arc<dyn Events>,
    ) -> Result<Self> {
        let store = Self {
            reach: Reach::connect(url, &settings, events).await?,
            response_timeout: settings.response_timeout,
            replicas: settings.replicas,
            examiner: Examiner::new(url, &settings)?,
        };
        if store.replicas > 0 {
            let limit = store.response_timeout;
            let until = Clock::Boot.now().after(limit);
            for line in store.reach.present() {
                replicas::probe(&line, until, limit).await?;
            }
        }
        Ok(store)
    }

    /// Looks whether the servers of that URL are safe for locks whose names begin with `prefix`,
    /// also if no client could use them.
    pub(crate) async fn examine_at(
        url: &StoreUrl,
        settings: &Settings,
        prefix: &str,
    ) -> Result<Vec<Examined>> {
        Examiner::new(url, settings)?.examine(prefix).await
    }

    /// The same for the servers of this client.
    pub(crate) async fn examine(&self, prefix: &str) -> Result<Vec<Examined>> {
        self.examiner.examine(prefix).await
    }

    pub(crate) async fn run<O: Operation>(
        &self,
        op: &O,
        flight: &Flight,
        until: Moment,
    ) -> Outcome<O::Reply> {
        let call = match script::call(op, self.reach.kind()) {
            Ok(call) => call,
            Err(error) => return Outcome::Refused(error),
        };
        let mut said = None;
        let mut read = |raw| {
            let reply = O::parse(raw)?;
            let weight = Weight {
                denies: op.denies(&reply),
                counts: op.is_counted_on(&reply),
            };
            said = Some(reply);
            Ok(weight)
        };
        let keys = op.keys();
        let question = Question {
            script: O::SCRIPT,
            call,
            keys: &keys,
            idempotent: O::REPEATABLE,
            read: &mut read,
        };
        let outcome = self.put(question, flight, until).await;
        match (outcome, said) {
            (Outcome::Done(()), Some(reply)) => Outcome::Done(reply),
            (Outcome::Done(()), None) => {
                Outcome::Refused(Error::protocol("the reply was not parsed"))
            }
            (Outcome::Refused(error), _) => Outcome::Refused(error),
            (Outcome::Unknown(error), _) => Outcome::Unknown(error),
        }
    }

    /// Whether one server has all keys, and no replica is waited for.
    pub(crate) fn takes_errands(&self) -> bool {
        self.replicas == 0 && matches!(self.reach, Reach::Master { .. })
    }

    pub(crate) fn has(&self, line: u64) -> bool {
        self.reach.master().is_some_and(|now| now.number == line)
    }

    pub(crate) fn send<O: Operation>(
        &self,
        op: O,
        flight: Arc<Flight>,
        until: Moment,
        errand: impl Errand<O::Reply>,
    ) {
        if let Some(line) = self.reach.master().filter(|_| self.takes_errands()) {
            let load = Typed { op, flight, errand };
            line.post(Parcel::new(until, self.response_timeout, load));
        }
    }

    /// Puts a question to whoever has its keys.
    fn put<'a>(
        &'a self,
        question: Question<'a>,
        flight: &'a Flight,
        until: Moment,
    ) -> Boxed<'a, Outcome<()>> {
        Box::pin(self.follow(question, flight, until))
    }

    /// Goes from server to server until one answers that has the keys.
    async fn follow(
        &self,
        mut question: Question<'_>,
        flight: &Flight,
        until: Moment,
    ) -> Outcome<()> {
        let slot = self.reach.slot_of(question.keys);
        let mut line = self.reach.line(slot, until).await;
        let (mut asking, mut moves) = (false, 0);
        loop {
            let at = match line {
                Ok(line) if Clock::Boot.now() < until => line,
                Ok(_) => {
                    let late = Error::unavailable("timed out before the request could be sent");
                    return Outcome::Refused(late);
                }
                Err(error) => return Outcome::Refused(error),
            };
            let answer = self.call(&at, &mut question, asking, flight, until).await;
            let denies = matches!(&answer, Ok(Outcome::Done(weight)) if weight.denies);
            if denies && let Err(error) = self.vouch(&at, until).await {
                // It has changed nothing, so it may be asked again as if it had never been.
                return Outcome::Refused(error);
            }
            if let Ok(Outcome::Done(weight)) = &answer {
                let killed = self.kill_earlier_attempts(&at, flight, until).await;
                if weight.counts
                    && let Err(error) = killed
                {
                    return Outcome::Unknown(error);
                }
            }
            let refused = match answer {
                Ok(Outcome::Done(weight)) if weight.counts => {
                    let outcome = match self.replicas {
                        0 => Outcome::Done(()),
                        // Boxed, to keep the future small for clients without replicas.
                        _ => Box::pin(self.spread(&at, question.keys, asking, flight, until)).await,
                    };
                    if !question.idempotent {
                        return outcome;
                    }
                    return reject_if_stale(outcome, &at, flight);
                }
                Ok(outcome) => return outcome.map(|_| ()),
                Err(verdict) => verdict,
            };
            let Some(word) = refused.elsewhere else {
                return Outcome::Refused(refused.error);
            };
            if moves == MOVES {
                let error = Error::unavailable(
                    "too many redirects: the cluster nodes disagree on which one serves the key's \
                     slot",
                );
                return Outcome::Refused(error);
            }
            moves += 1;
            asking = matches!(word, Elsewhere::Ask(..));
            line = self.reach.elsewhere(&at, &word, refused.error, until).await;
        }
    }

    /// Keeps the server from executing attempts that are unanswered on an earlier connection.
    async fn kill_earlier_attempts(
        &self,
        line: &Line,
        flight: &Flight,
        until: Moment,
    ) -> Result<()> {
        let Some(oldest) = flight.unanswered() else {
            return Ok(());
        };
        // Boxed to keep the future of an ordinary request small.
        Box::pin(
            line.peers
                .kill_since(oldest, line, until, self.response_timeout),
        )
        .await
    }

    /// Waits until enough replicas have what was written, so that the next master knows of it.
    async fn spread(
        &self,
        line: &Line,
        keys: &[&str],
        asking: bool,
        flight: &Flight,
        until: Moment,
    ) -> Outcome<()> {
        // Whoever does not wait for the end of this leaves something to be given back.
        flight.sent(line.number);
        let request = replicas::Request {
            write: replicas::noop_write(keys),
            asking,
            replicas: self.replicas,
            response_timeout: self.response_timeout,
            until,
        };
        match request.confirm(line).await {
            Err(missing) if !planted(Fault::ReplicasAreNotAwaited) => {
                Outcome::Unknown(missing.after_silence())
            }
            _ => {
                flight.answered(line.number);
                Outcome::Done(())
            }
        }
    }

    /// Sees to it that the server still is a master. A replica, too, answers scripts that write
    /// nothing.
    async fn vouch(&self, line: &Line, until: Moment) -> Result<()> {
        let ask = redis::cmd("ROLE");
        let role = line.ask(&ask, until, self.response_timeout).await?;
        if master::is_replica(&role) {
            line.end();
            let words = format!(
                "{} was demoted to a replica during the request",
                line.server
            );
            return Err(Error::unavailable(words));
        }
        Ok(())
    }

    /// Calls the script at one server. The error says why that one did not run it.
    async fn call(
        &self,
        line: &Line,
        question: &mut Question<'_>,
        asking: bool,
        flight: &Flight,
        until: Moment,
    ) -> Result<Outcome<Weight>, Verdict> {
        let earlier = flight.unanswered();
        flight.sent(line.number);
        let asked = (question.script, &question.call);
        let verdict = match self.evaluate(line, asked, asking, until).await {
            Err(error) => {
                self.reach.doubt();
                return Ok(Outcome::Unknown(error));
            }
            Ok(Ok(reply)) => {
                return Ok(match script::raw(reply).and_then(&mut *question.read) {
                    Ok(weight) => {
                        // Replies come in order, so this one also settles what was sent before.
                        flight.answered(line.number);
                        Outcome::Done(weight)
                    }
                    // Asking again would bring the same reply, so it counts as refused. But what
                    // it means is not known, so the flight stays open for whoever cleans up.
                    Err(error) => Outcome::Refused(error),
                });
            }
            Ok(Err(verdict)) => verdict,
        };
        if verdict.redial {
            line.end();
        }
        if verdict.apart {
            self.reach.keep_apart();
        }
        // A refusal says nothing about what was sent before it and may have run.
        if verdict.untouched && earlier.is_none() {
            flight.answered(line.number);
        }
        // Whoever may ask again must know that it may have run.
        if !verdict.untouched && verdict.error.is_retryable() {
            return Ok(Outcome::Unknown(verdict.error));
        }
        Err(verdict)
    }

    /// Calls the script, and loads it first where the server does not have it.
    ///
    /// An outer error leaves open whether the script ran.
    async fn evaluate(
        &self,
        line: &Line,
        (script, call): (Script, &Cmd),
        asking: bool,
        until: Moment,
    ) -> Result<Result<Value, Verdict>> {
        let mut reply = match asking {
            false => line.ask(call, until, self.response_timeout).await?,
            true => {
                let both = script::asking(call);
                let replies = line.ask_all(&both, until, self.response_timeout).await?;
                replies.into_iter().next_back().unwrap_or_default()
            }
        };
        if script::is_missing(&reply) && planted(Fault::NoscriptIsBusy) {
            return Ok(Ok(Value::Int(30_000)));
        }
        if script::is_missing(&reply) {
            let all = script::load_and_call(script, call, asking);
            let mut replies = line
                .ask_all(&all, until, self.response_timeout)
                .await?
                .into_iter();
            let loaded = replies.next().unwrap_or_default();
            reply = replies.next_back().unwrap_or_default();
            if script::is_missing(&reply) {
                return Ok(Err(script::load_failed(&loaded)));
            }
        }
        Ok(match reply {
            Value::ServerError(refused) => Err(script::refused(&refused, script, call)),
            reply => Ok(reply),
        })
    }

    pub(crate) fn is_there(&self) -> bool {
        !self.reach.present().is_empty()
    }

    pub(crate) fn known_origin(&self) -> Option<Origin> {
        self.reach.master()?.known_origin()
    }

    /// Where the memory of the server begins that has the key of that name.
    pub(crate) async fn origin(&self, name: &Name, until: Moment) -> Origin {
        let limit = self.response_timeout;
        match self.reach.line(self.reach.slot_of_name(name), until).await {
            Ok(line) => line.origin(until, limit).await,
            Err(_) => origin::unknown(),
        }
    }

    pub(crate) fn listen(&self, channel: &str) {
        self.reach.listen(channel);
    }

    pub(crate) fn unlisten(&self, channel: &str) {
        self.reach.unlisten(channel);
    }

    /// Names of hashes that match `pattern`; one may come twice.
    pub(crate) async fn names(&self, pattern: &str, until: Moment) -> Result<Vec<String>> {
        if !pattern.contains(['*', '?']) {
            return Ok(vec![pattern.to_owned()]);
        }
        let mut names = self.walk("hash", pattern, until).await?;
        // Of a semaphore whose permits have leases, only these say what the number is.
        let permits = self.walk("zset", "*:timeout", until).await?;
        let semaphores = permits.iter().flat_map(|key| Name::of_permits(key));
        names.extend(semaphores.filter(|name| super::glob(pattern, name)));
        Ok(names)
    }

    /// The keys of that type that match `pattern`.
    async fn walk(&self, of: &str, pattern: &str, until: Moment) -> Result<Vec<String>> {
        let wide = server_pattern(pattern);
        let mut names = Vec::new();
        for line in self.reach.lines(until).await? {
            let mut cursor = "0".to_owned();
            loop {
                let mut scan = redis::cmd("SCAN");
                scan.arg(&cursor).arg("MATCH").arg(&wide);
                scan.arg("TYPE").arg(of).arg("COUNT").arg(STEP);
                let reply = line.ask(&scan, until, self.response_timeout).await?;
                let keys;
                (cursor, keys) = page(reply)?;
                names.extend(keys.into_iter().filter(|key| super::glob(pattern, key)));
                if cursor == "0" {
                    break;
                }
            }
        }
        Ok(names)
    }

    /// Keys of equal slot may go in one operation.
    pub(crate) fn slot(&self, name: &Name) -> u64 {
        self.reach.slot(name)
    }
}

/// Turns a grant into an unknown outcome if its connection ended before the caller read it.
///
/// The server may have lost its data since. The watchdog revalidates holds after a reconnect, but
/// it may have done so before it knew of this grant.
fn reject_if_stale(outcome: Outcome<()>, line: &Line, flight: &Flight) -> Outcome<()> {
    if !matches!(outcome, Outcome::Done(())) || line.is_usable() {
        return outcome;
    }
    // The server may also still have the hold, so a caller that gives up must release it.
    flight.sent(line.number);
    let message = format!(
        "the connection to {} ended before its reply was read",
        line.server
    );
    Outcome::Unknown(Error::unavailable(message).after_silence())
}

/// A server's pattern that matches at least what ours matches. A server's `?` is one byte, ours
/// is one character, and brackets are no wildcards here.
fn server_pattern(pattern: &str) -> String {
    let mut wide = String::with_capacity(pattern.len());
    for character in pattern.chars() {
        match character {
            '?' => wide.push('*'),
            '[' | ']' | '\\' => wide.extend(['\\', character]),
            other => wide.push(other),
        }
    }
    wide
}

/// One step of a walk over the keys: where to go on, and what was found.
fn page(reply: Value) -> Result<(String, Vec<String>)> {
    let items = match reply {
        Value::Array(items) => items,
        Value::ServerError(refused) => return Err(error::judge(&refused, "").error),
        other => return Err(Error::protocol(format!("SCAN returned {other:?}"))),
    };
    let [cursor, Value::Array(keys)] = items.as_slice() else {
        return Err(Error::protocol(
            "SCAN did not return a cursor and an array of keys",
        ));
    };
    // A key that is no text is no lock of ours.
    let name = |key: &Value| match key {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
        _ => None,
    };
    Ok((reply::text(cursor), keys.iter().filter_map(name).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_star_and_question_mark_are_wild() {
        assert_eq!(server_pattern(r"a[b]\*?c"), r"a\[b\]\\**c");
    }
}
