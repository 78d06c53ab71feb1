//! Takes one request from its submission to a verified reply.
//!
//! This is the only place that waits for a connection, loads a missing script, follows cluster
//! redirects, checks the master's role and waits for replicas. It sends a script again only after
//! the server has said that it did not execute it.
//!
//! Every request allocates this future, so the steps that most requests skip are boxed.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::connect::capabilities::Capabilities;
use super::error::{self, ErrorClass, Redirect};
use super::io::handle::PendingReply;
use super::io::merge::{self, MergeKey};
use super::io::queue::{Priority, Reply};
use super::pubsub_mode::PubSubMode;
use super::resp::{Commands, Value};
use super::script;
use super::script::ScriptMode;
use super::session::master;
use super::session::native;
use super::session::state::Session;
use super::slots::hash_tag;
use super::topology::discovery::Discovery;
use super::topology::router::Topology;
use crate::error::{Error, Result};
use crate::op::{KeyList, Merge, Native, Operation, Raw, Script};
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
    options.in_flight.add_live();
    let mut request = Request {
        slot: topology.route(|| op.keys().first().copied()),
        topology: Arc::clone(topology),
        idempotent: O::IDEMPOTENT,
        replicas,
        options,
        sent: None,
        has_waited: false,
    };
    let mut call = TypedCall { op, reply: None };
    request.send_if_connected(&call);
    Box::pin(async move {
        request.finish(&mut call).await.and_then(|()| {
            call.reply
                .ok_or_else(|| Error::protocol("the reply was not parsed"))
        })
    })
}

/// An operation without its type, so that [`Request`] is compiled only once.
trait Call: Send + Sync {
    fn script(&self) -> Script;
    fn keys(&self) -> KeyList<'_>;
    fn encode(&self, scripts: ScriptMode, mode: PubSubMode, commands: &mut Commands);
    fn native(&self) -> Option<Native<'_>>;
    fn merge(&self, is_hand_off: bool) -> Option<Merge>;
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

    fn keys(&self) -> KeyList<'_> {
        self.op.keys()
    }

    fn encode(&self, scripts: ScriptMode, mode: PubSubMode, commands: &mut Commands) {
        script::call(&self.op, scripts, mode, commands);
    }

    fn native(&self) -> Option<Native<'_>> {
        self.op.native()
    }

    fn merge(&self, is_hand_off: bool) -> Option<Merge> {
        self.op.merge(is_hand_off)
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
    sent: Option<Sent>,
    /// The request has been through the queue once, so it need not wait there again.
    has_waited: bool,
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
    reply: PendingReply,
    is_native: bool,
}

/// What follows a reply.
enum Step<'a> {
    Return(Outcome<()>),
    Await(BoxFuture<'a, Outcome<()>>),
}

impl Step<'_> {
    async fn run(self) -> Outcome<()> {
        match self {
            Self::Return(outcome) => outcome,
            Self::Await(rest) => rest.await,
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.stop_waiting();
        self.options.in_flight.remove_live();
    }
}

impl Request {
    /// Sends the request unless it is sent, and takes it to its outcome.
    async fn finish(&mut self, call: &mut dyn Call) -> Outcome<()> {
        let Some(sent) = &mut self.sent else {
            return self.send_when_connected(call).await;
        };
        let rest = {
            let connection = &sent.target.session.connection;
            let reply = connection
                .receive(&mut sent.reply, self.options.deadline)
                .await;
            match self.on_reply(call, reply) {
                Step::Return(outcome) => return outcome,
                Step::Await(rest) => rest,
            }
        };
        rest.await
    }

    /// Cancels the request if it is still queued.
    fn stop_waiting(&mut self) -> Option<Sent> {
        let mut sent = self.sent.take()?;
        // An acquire that was never written needs no rollback, which would add to the backlog.
        if sent.reply.cancel() {
            self.on_not_executed(&sent.target);
        }
        Some(sent)
    }

    /// This says nothing about an earlier request of the hold, which may have been executed.
    fn on_not_executed(&self, target: &Target) {
        if !target.follows_pending {
            self.options
                .in_flight
                .completed(target.session.connection.id);
        }
    }

    fn send_if_connected(&mut self, call: &dyn Call) {
        // A check must wait for earlier ones.
        if !matches!(self.options.purpose, Purpose::Check(_))
            && let Some(session) = self.open_session(call)
        {
            // After an error, `finish` tries again and reports it.
            self.sent = self.send(call, session).ok();
        }
    }

    fn is_urgent(&self) -> bool {
        matches!(self.options.purpose, Purpose::Renewal | Purpose::Check(_))
    }

    fn priority(&self, target: &Target) -> Priority {
        // An earlier request without a reply may have acquired a lock that nobody renews.
        let may_pass =
            self.options.purpose == Purpose::Release || self.has_waited || target.follows_pending;
        if self.is_urgent() {
            Priority::Urgent
        } else if may_pass && self.options.in_flight.has_one_live() {
            Priority::High
        } else {
            Priority::Normal
        }
    }

    fn open_session(&self, call: &dyn Call) -> Option<Arc<Session>> {
        let key = self.is_urgent().then(|| call.keys().first().copied());
        let renewal = key
            .flatten()
            .and_then(|key| self.topology.renewal_session(self.slot, key));
        renewal.or_else(|| self.topology.try_session(self.slot))
    }

    fn send(&self, call: &dyn Call, session: Arc<Session>) -> Result<Sent> {
        let capabilities = session.connection.capabilities;
        if capabilities.may_misroute_keys() {
            self.check_one_hash_tag(call)?;
        }
        if capabilities.lacks_getex {
            script::check_runs_before_6_2(call.script())?;
        }
        Commands::with_spare(|commands| self.enqueue(call, session, commands))
    }

    fn enqueue(
        &self,
        call: &dyn Call,
        session: Arc<Session>,
        commands: &mut Commands,
    ) -> Result<Sent> {
        let (capabilities, mode) = (session.connection.capabilities, self.topology.pubsub_mode());
        let merge = self.merge(call, capabilities);
        // A hand-off saves more than a native command does, which saves more than other merges.
        if self.options.optimistic
            && !matches!(merge, Some(Merge::HandOff(_) | Merge::TakeOver(_)))
            && let Some(native) = call.native()
        {
            native::add(&native, mode, &session.delete_if_equal, commands);
        }
        let is_native = commands.count() > 0;
        if !is_native {
            session.load_once(call.script());
            call.encode(capabilities.scripts, mode, commands);
        }
        let merge = merge.filter(|_| !is_native).map(|script| MergeKey {
            script,
            slot: self.topology.slot(call.keys()[0]),
        });
        let target = self.mark_in_flight(session, false)?;
        let reply = target.session.connection.handle.submit_mergeable(
            commands,
            self.priority(&target),
            merge,
        );
        self.track(call, &target);
        Ok(Sent {
            target,
            reply,
            is_native,
        })
    }

    /// Returns the merged script in which the request may run, if it has suitable neighbors.
    fn merge(&self, call: &dyn Call, server: Capabilities) -> Option<Merge> {
        if server.scripts != ScriptMode::Hash || server.may_misroute_keys() {
            return None;
        }
        // A retry runs alone, and in its order.
        let is_hand_off = self.options.is_hand_off && !self.options.in_flight.is_pending();
        call.merge(is_hand_off)
            .filter(|_| is_hand_off || self.options.optimistic)
    }

    /// Sends the script again after `commands`, and returns all replies.
    async fn resend(
        &self,
        call: &dyn Call,
        target: &Target,
        mut commands: Commands,
        scripts: ScriptMode,
    ) -> Result<Vec<Value>> {
        if target.is_asking {
            commands.cmd(&["ASKING"]);
        }
        call.encode(scripts, self.topology.pubsub_mode(), &mut commands);
        let connection = &target.session.connection;
        connection
            .send_with_priority(&commands, self.priority(target), self.options.deadline)
            .await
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

    fn track(&self, call: &dyn Call, target: &Target) {
        if self.options.track {
            target.session.track(&call.keys(), self.priority(target));
        }
    }

    fn send_when_connected<'a>(&'a mut self, call: &'a mut dyn Call) -> BoxFuture<'a, Outcome<()>> {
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
            match session.clone().and_then(|session| self.send(call, session)) {
                Ok(sent) => self.sent = Some(sent),
                Err(error) => return Outcome::NotExecuted(error),
            }
            self.finish(call).await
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

    fn on_reply<'a>(&'a mut self, call: &'a mut dyn Call, reply: Result<Reply>) -> Step<'a> {
        let Some(Sent {
            target, is_native, ..
        }) = self.stop_waiting()
        else {
            unreachable!("only a request that was sent has a reply");
        };
        self.has_waited = true;
        let failure = match reply {
            Ok(reply) if reply.is_merged => {
                return self.on_merged_reply(call, target, reply.into_last());
            }
            Ok(reply) if is_native => match (native::script_reply(&reply.values), &reply.values[0])
            {
                (Some(raw), _) => return self.accept(call, target, Ok(raw)),
                (None, first @ Value::ServerError(error)) if native::is_final(error) => {
                    Ok(first.clone())
                }
                (None, _) => return self.send_own_script(call, &target),
            },
            reply => match reply.map(Reply::into_last) {
                failure @ (Ok(Value::ServerError(_)) | Err(_)) => failure,
                Ok(reply) => return self.accept(call, target, script::raw(reply)),
            },
        };
        Step::Await(Box::pin(self.recover(call, target, failure)))
    }

    fn on_merged_reply<'a>(
        &'a mut self,
        call: &'a mut dyn Call,
        target: Target,
        reply: Value,
    ) -> Step<'a> {
        let reason = match reply {
            Value::Int(entry) => match merge::script_reply(entry) {
                Some(raw) => return self.accept(call, target, Ok(raw)),
                None => return self.send_own_script(call, &target),
            },
            Value::Bytes(token) => return self.accept(call, target, Ok(Raw::Bytes(token))),
            Value::ServerError(error) => {
                let rejection = error::classify(&error, "");
                if rejection.cross_slot {
                    self.topology.enforce_slots();
                }
                if rejection.no_effect {
                    return self.send_own_script(call, &target);
                }
                error::server_message(&error)
            }
            other => format!("a script returned {other:?}"),
        };
        // The cause may be another caller's entry, so a retry, which is not merged, can succeed.
        Step::Return(Outcome::Unknown(Error::outage_reply(reason)))
    }

    /// Follows a shortcut that had no effect. The operation's script handles a busy lock, and
    /// reports why a request is rejected.
    fn send_own_script<'a>(&'a mut self, call: &'a mut dyn Call, target: &Target) -> Step<'a> {
        self.on_not_executed(target);
        (self.options.optimistic, self.options.is_hand_off) = (false, false);
        Step::Await(self.send_when_connected(call))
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
                    self.track(call, &target);
                    return self.accept(call, target, script::raw(reply)).run().await;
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
            let scripts = target.session.connection.capabilities.scripts;
            let replies = self.resend(call, &target, Commands::default(), scripts);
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
            let load = script::source(call.script()).load();
            let mut replies = self.resend(call, target, load, ScriptMode::Hash).await?;
            reply = replies.pop().unwrap_or_default();
            if script::is_missing(&reply) {
                if let Some(Value::ServerError(rejection)) = replies.first() {
                    return Ok(Err(script::load_failed(rejection)));
                }
                // A proxy has loaded it on another shard, or the server has flushed it again.
                let replies = self.resend(call, target, Commands::default(), ScriptMode::Text);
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
        if rejection.no_effect {
            self.on_not_executed(target);
        }
    }

    /// Parses a script's reply, and makes sure that the caller can rely on it.
    fn accept<'a>(
        &'a self,
        call: &'a mut dyn Call,
        target: Target,
        reply: Result<Raw>,
    ) -> Step<'a> {
        let (connection, in_flight) = (&target.session.connection, &self.options.in_flight);
        let checks = match reply.and_then(|raw| call.set_reply(raw)) {
            Ok(checks) => checks,
            // A retry would get the same reply. The request stays in flight, so it is rolled back.
            Err(error) => return Step::Return(Outcome::NotExecuted(error)),
        };
        in_flight.completed(connection.id);
        if checks.reports_loss
            || in_flight.is_pending()
            || self.replicas > 0
            || !connection.is_open()
        {
            return Step::Await(Box::pin(self.verify(call, target, checks)));
        }
        Step::Return(Outcome::Done(()))
    }

    async fn verify(&self, call: &dyn Call, target: Target, checks: ReplyChecks) -> Outcome<()> {
        let (session, options) = (&target.session, &self.options);
        let (connection, in_flight) = (&session.connection, &options.in_flight);
        // A script that reports a loss has changed nothing, so the caller can retry on the master.
        if checks.reports_loss
            && let Err(error) = master::verify(connection, options.deadline).await
        {
            return Outcome::NotExecuted(error);
        }
        let mut killed = Ok(());
        if let Some(oldest) = in_flight.oldest() {
            killed = session
                .peers
                .kill_since(oldest, connection, options.deadline)
                .await;
        }
        if !checks.needs_replication && !options.sets_deadline {
            return Outcome::Done(());
        }
        // If the caller is canceled or fails from here on, it must release what it was granted.
        in_flight.sent(connection.id);
        if let Err(error) = killed {
            return Outcome::Unknown(error);
        }
        if let Err(error) = self.confirm_grant(call, &target).await {
            return Outcome::Unknown(error.with_unknown_outcome());
        }
        in_flight.completed(connection.id);
        Outcome::Done(())
    }

    /// Waits for the replicas, and checks that the server has not restarted since its reply.
    async fn confirm_grant(&self, call: &dyn Call, target: &Target) -> Result<()> {
        let (session, deadline) = (&target.session, self.options.deadline);
        if self.replicas > 0 {
            let (keys, replication) = (call.keys(), session.replication());
            let waited = replication.wait(&keys, target.is_asking, self.replicas, deadline);
            let waited = waited.await;
            // The write that precedes `WAIT` has ended the tracking of its key.
            self.track(call, target);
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
