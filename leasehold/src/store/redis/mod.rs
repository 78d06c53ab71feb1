//! The Redis store: the only place that knows a server.
//!
//! One connection carries every command, pipelined; a second one, made when somebody first waits,
//! carries the announcements. Both are dialled and kept up here. The crate `redis` only encodes,
//! decodes and matches replies to commands: no command is ever sent twice by itself.

mod address_map;
mod backoff;
mod cluster;
mod connection;
mod cork;
mod courier;
mod dial;
mod doctor;
mod error;
mod master;
mod node;
mod origin;
mod peers;
mod pubsub;
mod replicas;
mod reply;
mod script;
mod sentinel;
mod slots;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
mod tls;
mod topology;
mod url;

use std::sync::Arc;
use std::time::Duration;

use redis::{Cmd, Value};
use tokio::sync::watch;

use super::errand::Errand;
use super::{Boxed, Clock, EventHandler, InFlight, Outcome, SharedClientInfo};
use crate::error::{Error, Result};
use crate::model::{Examined, Name, ServerEpoch, Timestamp};
use crate::op::{Operation, Raw, Script};
use crate::planted::{Fault, planted};
use crate::store::url::StoreUrl;

use address_map as detour;
use connection::Connection;
use courier::{Parcel, Typed};
use dial::Endpoint;
use doctor::Examiner;
use error::{ErrorClass, Redirect};
use topology::Topology;

pub(crate) use tls::TlsConfig;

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
    pub(crate) trust: TlsConfig,
    /// Where servers say that they are, and where they are reached.
    pub(crate) addresses: Vec<(String, String)>,
    /// Whether a cluster's releases are announced on channels with slots, if that was said.
    pub(crate) sharded: Option<bool>,
    /// Whether to begin before a server is reached.
    pub(crate) lazy: bool,
    /// How the connections are called.
    pub(crate) name: String,
    pub(crate) introduction: Arc<SharedClientInfo>,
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
    reports_loss: bool,
    /// Somebody counts from now on on what was written.
    counts: bool,
}

/// One client's connections. Dropping it closes them.
#[derive(Debug)]
pub(crate) struct RedisStore {
    topology: Topology,
    response_timeout: Duration,
    replicas: u32,
    examiner: Examiner,
}

impl RedisStore {
    /// Connects, or says why not.
    pub(crate) async fn connect(
        url: &StoreUrl,
        settings: Settings,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let store = Self {
            topology: Topology::connect(url, &settings, events).await?,
            response_timeout: settings.response_timeout,
            replicas: settings.replicas,
            examiner: Examiner::new(url, &settings)?,
        };
        if store.replicas > 0 {
            let limit = store.response_timeout;
            let deadline = Clock::Boot.now().after(limit);
            for line in store.topology.present() {
                replicas::probe(&line, deadline, limit).await?;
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
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Outcome<O::Reply> {
        let call = match script::call(op, self.topology.kind()) {
            Ok(call) => call,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let mut said = None;
        let mut read = |raw| {
            let reply = O::parse(raw)?;
            let weight = Weight {
                reports_loss: op.reports_loss(&reply),
                counts: op.needs_replication(&reply),
            };
            said = Some(reply);
            Ok(weight)
        };
        let keys = op.keys();
        let question = Question {
            script: O::SCRIPT,
            call,
            keys: &keys,
            idempotent: O::IDEMPOTENT,
            read: &mut read,
        };
        let outcome = self.put(question, in_flight, deadline).await;
        match (outcome, said) {
            (Outcome::Done(()), Some(reply)) => Outcome::Done(reply),
            (Outcome::Done(()), None) => {
                Outcome::NotExecuted(Error::protocol("the reply was not parsed"))
            }
            (Outcome::NotExecuted(error), _) => Outcome::NotExecuted(error),
            (Outcome::Unknown(error), _) => Outcome::Unknown(error),
        }
    }

    /// Whether one server has all keys, and no replica is waited for.
    pub(crate) fn takes_errands(&self) -> bool {
        self.replicas == 0 && matches!(self.topology, Topology::Master { .. })
    }

    pub(crate) fn has(&self, line: u64) -> bool {
        self.topology.master().is_some_and(|now| now.number == line)
    }

    pub(crate) fn send<O: Operation>(
        &self,
        op: O,
        in_flight: Arc<InFlight>,
        deadline: Timestamp,
        errand: impl Errand<O::Reply>,
    ) {
        if let Some(line) = self.topology.master().filter(|_| self.takes_errands()) {
            let load = Typed {
                op,
                in_flight,
                errand,
            };
            line.post(Parcel::new(deadline, self.response_timeout, load));
        }
    }

    /// Puts a question to whoever has its keys.
    fn put<'a>(
        &'a self,
        question: Question<'a>,
        in_flight: &'a InFlight,
        deadline: Timestamp,
    ) -> Boxed<'a, Outcome<()>> {
        Box::pin(self.follow(question, in_flight, deadline))
    }

    /// Goes from server to server until one answers that has the keys.
    async fn follow(
        &self,
        mut question: Question<'_>,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Outcome<()> {
        let slot = self.topology.slot_of(question.keys);
        let mut line = self.topology.line(slot, deadline).await;
        let (mut asking, mut moves) = (false, 0);
        loop {
            let at = match line {
                Ok(line) if Clock::Boot.now() < deadline => line,
                Ok(_) => {
                    let late = Error::unavailable("timed out before the request could be sent");
                    return Outcome::NotExecuted(late);
                }
                Err(error) => return Outcome::NotExecuted(error),
            };
            let answer = self
                .call(&at, &mut question, asking, in_flight, deadline)
                .await;
            let reports_loss = matches!(&answer, Ok(Outcome::Done(weight)) if weight.reports_loss);
            if reports_loss && let Err(error) = self.vouch(&at, deadline).await {
                // It has changed nothing, so it may be asked again as if it had never been.
                return Outcome::NotExecuted(error);
            }
            if let Ok(Outcome::Done(weight)) = &answer {
                let killed = self.kill_earlier_attempts(&at, in_flight, deadline).await;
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
                        _ => {
                            Box::pin(self.spread(&at, question.keys, asking, in_flight, deadline))
                                .await
                        }
                    };
                    if !question.idempotent {
                        return outcome;
                    }
                    return reject_if_stale(outcome, &at, in_flight);
                }
                Ok(outcome) => return outcome.map(|_| ()),
                Err(class) => class,
            };
            let Some(word) = refused.redirect else {
                return Outcome::NotExecuted(refused.error);
            };
            if moves == MOVES {
                let error = Error::unavailable(
                    "too many redirects: the cluster nodes disagree on which one serves the key's \
                     slot",
                );
                return Outcome::NotExecuted(error);
            }
            moves += 1;
            asking = matches!(word, Redirect::Ask(..));
            line = self
                .topology
                .redirect(&at, &word, refused.error, deadline)
                .await;
        }
    }

    /// Keeps the server from executing attempts that are unanswered on an earlier connection.
    async fn kill_earlier_attempts(
        &self,
        line: &Connection,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Result<()> {
        let Some(oldest) = in_flight.unanswered() else {
            return Ok(());
        };
        // Boxed to keep the future of an ordinary request small.
        Box::pin(
            line.peers
                .kill_since(oldest, line, deadline, self.response_timeout),
        )
        .await
    }

    /// Waits until enough replicas have what was written, so that the next master knows of it.
    async fn spread(
        &self,
        line: &Connection,
        keys: &[&str],
        asking: bool,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Outcome<()> {
        // Whoever does not wait for the end of this leaves something to be given back.
        in_flight.sent(line.number);
        let request = replicas::Request {
            write: replicas::noop_write(keys),
            asking,
            replicas: self.replicas,
            response_timeout: self.response_timeout,
            deadline,
        };
        match request.confirm(line).await {
            Err(missing) if !planted(Fault::ReplicasAreNotAwaited) => {
                Outcome::Unknown(missing.after_silence())
            }
            _ => {
                in_flight.answered(line.number);
                Outcome::Done(())
            }
        }
    }

    /// Sees to it that the server still is a master. A replica, too, answers scripts that write
    /// nothing.
    async fn vouch(&self, line: &Connection, deadline: Timestamp) -> Result<()> {
        let ask = redis::cmd("ROLE");
        let role = line.send(&ask, deadline, self.response_timeout).await?;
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
        line: &Connection,
        question: &mut Question<'_>,
        asking: bool,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Result<Outcome<Weight>, ErrorClass> {
        let earlier = in_flight.unanswered();
        in_flight.sent(line.number);
        let asked = (question.script, &question.call);
        let class = match self.evaluate(line, asked, asking, deadline).await {
            Err(error) => {
                self.topology.doubt();
                return Ok(Outcome::Unknown(error));
            }
            Ok(Ok(reply)) => {
                return Ok(match script::raw(reply).and_then(&mut *question.read) {
                    Ok(weight) => {
                        // Replies come in order, so this one also settles what was sent before.
                        in_flight.answered(line.number);
                        Outcome::Done(weight)
                    }
                    // Asking again would bring the same reply, so it counts as refused. But what
                    // it means is not known, so the flight stays open for whoever cleans up.
                    Err(error) => Outcome::NotExecuted(error),
                });
            }
            Ok(Err(class)) => class,
        };
        if class.redial {
            line.end();
        }
        if class.apart {
            self.topology.keep_apart();
        }
        // A refusal says nothing about what was sent before it and may have run.
        if class.no_effect && earlier.is_none() {
            in_flight.answered(line.number);
        }
        // Whoever may ask again must know that it may have run.
        if !class.no_effect && class.error.is_retryable() {
            return Ok(Outcome::Unknown(class.error));
        }
        Err(class)
    }

    /// Calls the script, and loads it first where the server does not have it.
    ///
    /// An outer error leaves open whether the script ran.
    async fn evaluate(
        &self,
        line: &Connection,
        (script, call): (Script, &Cmd),
        asking: bool,
        deadline: Timestamp,
    ) -> Result<Result<Value, ErrorClass>> {
        let mut reply = match asking {
            false => line.send(call, deadline, self.response_timeout).await?,
            true => {
                let both = script::asking(call);
                let replies = line
                    .send_pipeline(&both, deadline, self.response_timeout)
                    .await?;
                replies.into_iter().next_back().unwrap_or_default()
            }
        };
        if script::is_missing(&reply) && planted(Fault::NoscriptIsBusy) {
            return Ok(Ok(Value::Int(30_000)));
        }
        if script::is_missing(&reply) {
            let all = script::load_and_call(script, call, asking);
            let mut replies = line
                .send_pipeline(&all, deadline, self.response_timeout)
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
        !self.topology.present().is_empty()
    }

    pub(crate) fn known_epoch(&self) -> Option<ServerEpoch> {
        self.topology.master()?.known_epoch()
    }

    /// Where the memory of the server begins that has the key of that name.
    pub(crate) async fn origin(&self, name: &Name, deadline: Timestamp) -> ServerEpoch {
        let limit = self.response_timeout;
        match self
            .topology
            .line(self.topology.slot_of_name(name), deadline)
            .await
        {
            Ok(line) => line.origin(deadline, limit).await,
            Err(_) => origin::unknown(),
        }
    }

    pub(crate) fn subscribe(&self, channel: &str) {
        self.topology.subscribe(channel);
    }

    pub(crate) fn unsubscribe(&self, channel: &str) {
        self.topology.unsubscribe(channel);
    }

    /// Names of hashes that match `pattern`; one may come twice.
    pub(crate) async fn names(&self, pattern: &str, deadline: Timestamp) -> Result<Vec<String>> {
        if !pattern.contains(['*', '?']) {
            return Ok(vec![pattern.to_owned()]);
        }
        let mut names = self.walk("hash", pattern, deadline).await?;
        // Of a semaphore whose permits have leases, only these say what the number is.
        let permits = self.walk("zset", "*:timeout", deadline).await?;
        let semaphores = permits.iter().flat_map(|key| Name::of_permits(key));
        names.extend(semaphores.filter(|name| super::glob(pattern, name)));
        Ok(names)
    }

    /// The keys of that type that match `pattern`.
    async fn walk(&self, of: &str, pattern: &str, deadline: Timestamp) -> Result<Vec<String>> {
        let wide = server_pattern(pattern);
        let mut names = Vec::new();
        for line in self.topology.lines(deadline).await? {
            let mut cursor = "0".to_owned();
            loop {
                let mut scan = redis::cmd("SCAN");
                scan.arg(&cursor).arg("MATCH").arg(&wide);
                scan.arg("TYPE").arg(of).arg("COUNT").arg(STEP);
                let reply = line.send(&scan, deadline, self.response_timeout).await?;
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
        self.topology.slot(name)
    }
}

/// Turns a grant into an unknown outcome if its connection ended before the caller read it.
///
/// The server may have lost its data since. The watchdog revalidates holds after a reconnect, but
/// it may have done so before it knew of this grant.
fn reject_if_stale(outcome: Outcome<()>, line: &Connection, in_flight: &InFlight) -> Outcome<()> {
    if !matches!(outcome, Outcome::Done(())) || line.is_usable() {
        return outcome;
    }
    // The server may also still have the hold, so a caller that gives up must release it.
    in_flight.sent(line.number);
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
        Value::ServerError(refused) => return Err(error::classify(&refused, "").error),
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
