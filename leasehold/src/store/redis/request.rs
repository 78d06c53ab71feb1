//! Takes one request from its submission to a verified reply.
//!
//! This is the only place that waits for a connection, loads a missing script, follows cluster
//! redirects, checks the master's role and waits for replicas. It sends a script again only after
//! the server has said that it did not execute it.
//!
//! Every request allocates this future, so the steps that most requests skip are boxed.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use redis::{Cmd, Value};

use super::error::{ErrorClass, Redirect};
use super::io::pipeline::{Commands, PendingReply};
use super::pubsub_mode::PubSubMode;
use super::script;
use super::script::ScriptMode;
use super::session::master;
use super::session::native;
use super::session::state::Session;
use super::slots::hash_tag;
use super::topology::discovery::Discovery;
use super::topology::router::Topology;
use crate::error::{Error, Result};
use crate::op::{Native, Operation, Raw, Script};
use crate::planted::{Fault, planted};
use crate::store::{Clock, Outcome, Purpose, RequestOptions};

const MAX_REDIRECTS: u32 = 5;

/// Queues `op` on its master's connection if that is open, and returns the future of its outcome.
pub(crate) fn submit<O: Operation>(
    discovery: &Discovery,
    replicas: u32,
    op: O,
    options: RequestOptions,
) -> BoxFuture<'static, Outcome<O::Reply>> {
    if let Some(topology) = discovery.get() {
        return submit_to(topology, replicas, op, options);
    }
    let topology = discovery.wait(&options);
    Box::pin(async move {
        match topology.await {
            Ok(topology) => submit_to(&topology, replicas, op, options).await,
            Err(error) => Outcome::NotExecuted(error),
        }
    })
}

fn submit_to<O: Operation>(
    topology: &Arc<Topology>,
    replicas: u32,
    op: O,
    options: RequestOptions,
) -> BoxFuture<'static, Outcome<O::Reply>> {
    let request = Request {
        slot: topology.route(|| op.keys().first().copied()),
        topology: Arc::clone(topology),
        idempotent: O::IDEMPOTENT,
        replicas,
        options,
    };
    let mut call = TypedCall { op, reply: None };
    let (purpose, optimistic) = (request.options.purpose, request.options.optimistic);
    let sent = match purpose {
        Purpose::Check(_) => None,
        Purpose::Call | Purpose::Renewal => request.open_session(&call),
    };
    let sent = sent.and_then(|session| request.send(&call, session, optimistic).ok());
    Box::pin(async move {
        let outcome = match sent {
            Some(sent) => request.receive(&mut call, sent).await,
            None => request.send_when_connected(&mut call, optimistic).await,
        };
        outcome.and_then(|()| {
            call.reply
                .ok_or_else(|| Error::protocol("the reply was not parsed"))
        })
    })
}

/// An operation without its type, so that [`Request`] is compiled only once.
trait Call: Send + Sync {
    fn script(&self) -> Script;
    fn keys(&self) -> Vec<&str>;
    fn command(&self, scripts: ScriptMode, mode: PubSubMode) -> Cmd;
    fn native(&self) -> Option<Native<'_>>;
    /// Parses and keeps the script's reply, and returns the checks that it needs.
    fn set_reply(&mut self, raw: Raw) -> Result<ReplyChecks>;
}

struct TypedCall<O: Operation> {
    op: O,
    reply: Option<O::Reply>,
}

impl<O: Operation> Call for TypedCall<O> {
    fn script(&self) -> Script {
        O::SCRIPT
    }

    fn keys(&self) -> Vec<&str> {
        self.op.keys()
    }

    fn command(&self, scripts: ScriptMode, mode: PubSubMode) -> Cmd {
        script::call(&self.op, scripts, mode)
    }

    fn native(&self) -> Option<Native<'_>> {
        self.op.native()
    }

    fn set_reply(&mut self, raw: Raw) -> Result<ReplyChecks> {
        let reply = self.reply.insert(O::parse(raw)?);
        Ok(ReplyChecks {
            reports_loss: self.op.reports_loss(reply),
            needs_replication: self.op.needs_replication(reply),
        })
    }
}

#[derive(Clone, Copy)]
struct ReplyChecks {
    /// The reply says that a hold is gone, which only a master can know.
    reports_loss: bool,
    /// The caller will rely on the reply, so it must survive a failover.
    needs_replication: bool,
}

struct Request {
    topology: Arc<Topology>,
    slot: u16,
    idempotent: bool,
    replicas: u32,
    options: RequestOptions,
}

/// The node that a script call goes to.
struct Target {
    session: Arc<Session>,
    /// The node is still importing the slot, so each command must follow `ASKING`.
    is_asking: bool,
    /// An earlier request of the same hold was pending when this call was sent.
    follows_pending: bool,
}

/// A command that is queued on a connection.
struct Sent {
    target: Target,
    reply: PendingReply<Value>,
    is_native: bool,
}

impl Request {
    fn open_session(&self, call: &dyn Call) -> Option<Arc<Session>> {
        let key = (self.options.purpose != Purpose::Call).then(|| call.keys().first().copied());
        let renewal = key
            .flatten()
            .and_then(|key| self.topology.renewal_session(self.slot, key));
        renewal.or_else(|| self.topology.try_session(self.slot))
    }

    fn send(&self, call: &dyn Call, session: Arc<Session>, try_native: bool) -> Result<Sent> {
        let capabilities = session.connection.capabilities;
        if capabilities.may_misroute_keys() {
            self.check_one_hash_tag(call)?;
        }
        if capabilities.lacks_getex {
            script::check_runs_before_6_2(call.script())?;
        }
        let mode = self.topology.pubsub_mode();
        let native = try_native.then(|| call.native()).flatten();
        let native = native.and_then(|op| native::commands(&op, mode, &session.delete_if_equal));
        let is_native = native.is_some();
        let commands = native.unwrap_or_else(|| {
            session.load_once(call.script());
            Commands::One(self.command(call, &session))
        });
        let target = self.mark_in_flight(session, false)?;
        let (connection, in_flight) = (&target.session.connection, &self.options.in_flight);
        let mut reply = connection.submit(commands);
        if !target.follows_pending {
            reply.only_request_of = Some((Arc::clone(in_flight), connection.id));
        }
        self.track(call, &target.session);
        Ok(Sent {
            target,
            reply,
            is_native,
        })
    }

    fn command(&self, call: &dyn Call, session: &Session) -> Cmd {
        let scripts = session.connection.capabilities.scripts;
        call.command(scripts, self.topology.pubsub_mode())
    }

    /// Rejects a request whose keys a proxy may keep on different shards. The engine then sends one
    /// request for each lock, as it does after `CROSSSLOT`.
    fn check_one_hash_tag(&self, call: &dyn Call) -> Result<()> {
        let keys = call.keys();
        if keys
            .windows(2)
            .all(|two| hash_tag(two[0]) == hash_tag(two[1]))
        {
            return Ok(());
        }
        self.topology.enforce_slots();
        Err(Error::protocol(
            "the keys of one request must share a hash tag on a server that may be a proxy",
        ))
    }

    fn track(&self, call: &dyn Call, session: &Session) {
        if self.options.track {
            session.track(&call.keys());
        }
    }

    fn send_when_connected<'a>(
        &'a self,
        call: &'a mut dyn Call,
        try_native: bool,
    ) -> BoxFuture<'a, Outcome<()>> {
        Box::pin(async move {
            let session = match self.open_session(call) {
                Some(session) => Ok(session),
                None => self.topology.session_for(self.slot, &self.options).await,
            };
            let _permit = match (&session, self.options.purpose) {
                (Ok(session), Purpose::Check(holds)) => {
                    let admitted = session.admit_check(holds);
                    Clock::Boot
                        .timeout_at(self.options.deadline, admitted)
                        .await
                }
                _ => None,
            };
            match (session.clone()).and_then(|session| self.send(call, session, try_native)) {
                Ok(sent) => self.receive(call, sent).await,
                Err(error) => Outcome::NotExecuted(error),
            }
        })
    }

    /// Records the request before its first byte can be written, unless its deadline has passed.
    fn mark_in_flight(&self, session: Arc<Session>, is_asking: bool) -> Result<Target> {
        if !Clock::Boot.is_before(self.options.deadline) {
            let message = "timed out before the request could be sent";
            return Err(Error::unavailable(message));
        }
        let follows_pending = self.options.in_flight.is_pending();
        self.options.in_flight.sent(session.connection.id);
        Ok(Target {
            session,
            is_asking,
            follows_pending,
        })
    }

    async fn receive(&self, call: &mut dyn Call, sent: Sent) -> Outcome<()> {
        let (target, deadline) = (sent.target, self.options.deadline);
        let connection = &target.session.connection;
        let failure = match connection.receive(sent.reply, deadline).await {
            Ok(reply) if sent.is_native => match native::script_reply(reply) {
                Ok(raw) => return self.accept(call, &target, Ok(raw)).await,
                Err(Value::ServerError(error)) if native::is_final(&error) => {
                    Ok(Value::ServerError(error))
                }
                // The script handles a busy lock, and reports why a request is rejected.
                Err(_) => {
                    if !target.follows_pending {
                        self.options.in_flight.completed(connection.id);
                    }
                    return self.send_when_connected(call, false).await;
                }
            },
            failure @ (Ok(Value::ServerError(_)) | Err(_)) => failure,
            Ok(reply) => return self.accept(call, &target, script::raw(reply)).await,
        };
        Box::pin(self.recover(call, target, failure)).await
    }

    /// Handles a missing reply or an error reply. Loads the script and follows redirects.
    async fn recover(
        &self,
        call: &mut dyn Call,
        mut target: Target,
        mut reply: Result<Value>,
    ) -> Outcome<()> {
        for redirects in 0.. {
            let rejection = match self.load_if_missing(call, &target, reply).await {
                Ok(Ok(reply)) => {
                    self.track(call, &target.session);
                    return self.accept(call, &target, script::raw(reply)).await;
                }
                Ok(Err(rejection)) => rejection,
                Err(error) => {
                    self.topology.mark_stale();
                    if self.options.purpose == Purpose::Renewal
                        && matches!(error, Error::Timeout(_))
                    {
                        target.session.on_renewal_timeout();
                    }
                    return Outcome::Unknown(error);
                }
            };
            self.on_rejection(&target, &rejection);
            if !rejection.no_effect && rejection.error.is_retryable() {
                return Outcome::Unknown(rejection.error);
            }
            let (Some(redirect), Topology::Cluster(cluster)) =
                (rejection.redirect, &*self.topology)
            else {
                return Outcome::NotExecuted(rejection.error);
            };
            if redirects == MAX_REDIRECTS {
                break;
            }
            let (deadline, is_asking) =
                (self.options.deadline, matches!(redirect, Redirect::Ask(..)));
            let session = cluster.redirect(&target.session, &redirect, deadline).await;
            target = match session.and_then(|session| self.mark_in_flight(session, is_asking)) {
                Ok(target) => target,
                Err(error) => return Outcome::NotExecuted(error),
            };
            target.session.load_once(call.script());
            let command = self.command(call, &target.session);
            let commands = script::pipeline(None, is_asking, &command);
            let replies = target.session.connection.send_pipeline(commands, deadline);
            reply = replies.await.map(|mut all| all.pop().unwrap_or_default());
        }
        Outcome::NotExecuted(Error::unavailable(
            "too many redirects: the cluster nodes disagree on which one serves the key's slot",
        ))
    }

    /// Returns the script's reply or the server's rejection, after loading a missing script.
    ///
    /// After the outer error, the server may have executed the script.
    async fn load_if_missing(
        &self,
        call: &dyn Call,
        target: &Target,
        reply: Result<Value>,
    ) -> Result<Result<Value, ErrorClass>> {
        let mut reply = reply?;
        if script::is_missing(&reply) {
            if planted(Fault::NoscriptIsBusy) {
                return Ok(Ok(Value::Int(30_000)));
            }
            let command = self.command(call, &target.session);
            let commands = script::pipeline(Some(call.script()), target.is_asking, &command);
            let connection = &target.session.connection;
            let mut replies = connection
                .send_pipeline(commands, self.options.deadline)
                .await?;
            reply = replies.pop().unwrap_or_default();
            if script::is_missing(&reply) {
                if let Some(Value::ServerError(rejection)) = replies.first() {
                    return Ok(Err(script::load_failed(rejection)));
                }
                // A proxy has loaded it on another shard, or the server has flushed it again.
                let command = call.command(ScriptMode::Text, self.topology.pubsub_mode());
                let commands = script::pipeline(None, target.is_asking, &command);
                let replies = connection.send_pipeline(commands, self.options.deadline);
                reply = replies.await?.pop().unwrap_or_default();
                if let Some(rejection) = script::eval_refused(&reply) {
                    return Ok(Err(rejection));
                }
            }
        }
        Ok(match reply {
            Value::ServerError(error) if target.session.connection.capabilities.refuses_scripts => {
                Err(script::disabled(&error))
            }
            Value::ServerError(error) => Err(script::refused(&error, call.script(), &call.keys())),
            reply => Ok(reply),
        })
    }

    fn on_rejection(&self, target: &Target, rejection: &ErrorClass) {
        let connection = &target.session.connection;
        if rejection.reconnect {
            connection.close();
        }
        if rejection.cross_slot {
            self.topology.enforce_slots();
        }
        // The rejection says nothing about an earlier request, which may have been executed.
        if rejection.no_effect && !target.follows_pending {
            self.options.in_flight.completed(connection.id);
        }
    }

    /// Parses a script's reply, and makes sure that the caller can rely on it.
    async fn accept(
        &self,
        call: &mut dyn Call,
        target: &Target,
        reply: Result<Raw>,
    ) -> Outcome<()> {
        let (session, options) = (&target.session, &self.options);
        let (connection, in_flight) = (&session.connection, &options.in_flight);
        let checks = match reply.and_then(|raw| call.set_reply(raw)) {
            Ok(checks) => checks,
            // A retry would get the same reply. The request stays in flight, so it is rolled back.
            Err(error) => return Outcome::NotExecuted(error),
        };
        in_flight.completed(connection.id);
        // A script that reports a loss has changed nothing, so the caller can retry on the master.
        if checks.reports_loss
            && let Err(error) = Box::pin(master::verify(connection, options.deadline)).await
        {
            return Outcome::NotExecuted(error);
        }
        let mut killed = Ok(());
        if let Some(oldest) = in_flight.oldest() {
            killed = Box::pin(session.kill_earlier_connections(oldest, options.deadline)).await;
        }
        if !checks.needs_replication && !options.sets_deadline {
            return Outcome::Done(());
        }
        // If the caller is canceled or fails from here on, it must release what it was granted.
        in_flight.sent(connection.id);
        if let Err(error) = killed {
            return Outcome::Unknown(error);
        }
        if let Err(error) = self.confirm_grant(call, target).await {
            return Outcome::Unknown(error.with_unknown_outcome());
        }
        in_flight.completed(connection.id);
        Outcome::Done(())
    }

    /// Waits for the replicas, and checks that the server has not restarted since its reply.
    async fn confirm_grant(&self, call: &dyn Call, target: &Target) -> Result<()> {
        let (session, deadline) = (&target.session, self.options.deadline);
        if self.replicas > 0 && !planted(Fault::ReplicasAreNotAwaited) {
            let (keys, replication) = (call.keys(), session.replication());
            let waited = replication.wait(&keys, target.is_asking, self.replicas, deadline);
            let waited = Box::pin(waited).await;
            // The write that precedes `WAIT` has ended the tracking of its key.
            self.track(call, session);
            waited?;
        }
        // The caller may read a reply long after it arrived. The watchdog revalidates holds after a
        // reconnect, but it may have done so before it knew of this grant.
        if self.idempotent && !session.connection.is_open() {
            return Err(Error::unavailable(format!(
                "the connection to {} ended before its reply was read",
                session.connection.server
            )));
        }
        Ok(())
    }
}
