//! Takes one request from its submission to a verified reply.
//!
//! This is the only place that waits for a connection, loads a missing script and follows cluster
//! redirects. It sends a script again only after the server has said that it did not execute it.
//! [`verify`] decides whether the caller may rely on the reply.
//!
//! ```text
//! send ──► receive ──► accept ──► verify (era, role, stale connections, replicas)
//!   ▲         │
//!   └─────────┘ not executed: the next `Form`, or a redirect
//! ```
//!
//! Most requests end with their first reply, for which they wait as a [`FirstRequest`], without a
//! future or a timer. Every other step runs in [`Request::finish`].
//!
//! The steps that every request takes are inlined, because each call would copy the request or its reply.

mod verify;

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;

use super::connect::capabilities::{Capabilities, ScriptSupport};
use super::connect::probe::discovery_failed;
use super::error::{self, ErrorClass, Redirect, Subject};
use super::io::alarm::Round;
use super::io::codec::{self, Reply};
use super::io::early_wait::{Acknowledgment, Wait};
use super::io::handle::PendingReply;
use super::io::lanes::Priority;
use super::io::merge::{self, Mergeable};
use super::pubsub_mode::PubSubMode;
use super::resp::{Commands, Extent, ServerError, Value};
use super::script;
use super::script::ScriptMode;
use super::session::demotion;
use super::session::native;
use super::session::outage::Failure;
use super::session::state::Session;
use super::slots::hash_tag;
use super::topology::discovery::Discovery;
use super::topology::router::Topology;
use crate::error::{Error, Result, UnavailableKind, excerpt};
use crate::model::Timestamp;
use crate::op::{KeyList, Merge, Native, Operation, Raw, Script};
use crate::store::request::{FirstReply, QueuedRequest};
use crate::store::{Clock, Outcome, Purpose, RequestOptions, Response};

const MAX_REDIRECTS: u32 = 5;

/// Queues `op` on its master's connection if that is open, and returns the future of its outcome.
pub(crate) fn submit<O: Operation>(
    discovery: &Discovery,
    replicas: u32,
    op: O,
    options: RequestOptions,
) -> Response<O::Reply> {
    if let Some(topology) = discovery.get() {
        return submit_to(topology, replicas, op, options);
    }
    let topology = discovery.wait(&options);
    let outcome = async move {
        match topology.await {
            Ok(topology) => submit_to(&topology, replicas, op, options).await,
            Err(error) => Outcome::NotExecuted(error),
        }
    };
    Response::new(Box::pin(outcome), O::IDEMPOTENT)
}

fn submit_to<O: Operation>(
    topology: &Arc<Topology>,
    replicas: u32,
    op: O,
    options: RequestOptions,
) -> Response<O::Reply> {
    options.in_flight.add_live();
    let request = Request {
        slot: topology.route(|| op.keys().first().copied()),
        topology: Arc::clone(topology),
        idempotent: O::IDEMPOTENT,
        keeps_order: O::KEEPS_ORDER,
        replicas,
        options,
        form: Form::First,
        sent: None,
        redirects: 0,
        source: None,
        admission: None,
        waiting_since: None,
    };
    let mut first = Box::new(FirstRequest(Some((request, TypedCall { op, reply: None }))));
    if let Some((request, call)) = &mut first.0 {
        request.send_if_connected(call);
    }
    Response::queued(first, O::IDEMPOTENT)
}

/// A request until its first reply. It is empty afterward.
struct FirstRequest<O: Operation>(Option<(Request, TypedCall<O>)>);

impl<O: Operation> QueuedRequest<O::Reply> for FirstRequest<O> {
    fn poll_outcome(&mut self, context: &Context<'_>) -> Poll<FirstReply<O::Reply>> {
        let (request, call) = self.0.as_mut().expect("the response has completed");
        let step = ready!(request.poll_first_reply(call, context));
        if let Some(Step::Return(Outcome::Done(()))) = step {
            let reply = call.take_reply();
            self.0 = None;
            return Poll::Ready(FirstReply::Done(reply));
        }
        let (mut request, mut call) = self.0.take().expect("the request was just polled");
        Poll::Ready(FirstReply::Continued(Box::pin(async move {
            let outcome = request.finish(&mut call, step).await;
            outcome.map(|()| call.take_reply())
        })))
    }
}

/// An operation without its type, so that [`Request`] is compiled only once.
trait Call: Send + Sync {
    fn script(&self) -> Script;
    fn keys(&self) -> KeyList<'_>;
    fn encode(&self, scripts: ScriptMode, mode: PubSubMode, commands: &mut Commands) -> Extent;
    fn native(&self) -> Option<Native<'_>>;
    fn merge(&self, is_hand_off: bool) -> Option<Merge>;
    /// Returns `true` if the script, or else the native command, cannot grant a lock without a write.
    fn grant_is_write(&self, is_native: bool) -> bool;
    /// Parses and keeps the script's reply, and returns the checks that it needs.
    fn set_reply(&mut self, raw: Raw) -> Result<ReplyChecks>;
}

struct TypedCall<O: Operation> {
    op: O,
    reply: Option<O::Reply>,
}

impl<O: Operation> TypedCall<O> {
    fn take_reply(&mut self) -> O::Reply {
        self.reply
            .take()
            .expect("a request is done only with a parsed reply")
    }
}

impl<O: Operation> Call for TypedCall<O> {
    fn script(&self) -> Script {
        O::SCRIPT
    }

    fn keys(&self) -> KeyList<'_> {
        self.op.keys()
    }

    fn encode(&self, scripts: ScriptMode, mode: PubSubMode, commands: &mut Commands) -> Extent {
        script::call(&self.op, scripts, mode, commands)
    }

    fn native(&self) -> Option<Native<'_>> {
        self.op.native()
    }

    fn merge(&self, is_hand_off: bool) -> Option<Merge> {
        self.op.merge(is_hand_off)
    }

    fn grant_is_write(&self, is_native: bool) -> bool {
        if is_native {
            matches!(self.op.native(), Some(Native::SetIfAbsent { .. }))
        } else {
            O::GRANT_IS_WRITE
        }
    }

    fn set_reply(&mut self, raw: Raw) -> Result<ReplyChecks> {
        let reply = self.reply.insert(O::parse(raw)?);
        Ok(ReplyChecks {
            reports_loss: self.op.reports_loss(reply),
            needs_replication: self.op.needs_replication(reply),
            writes_data: self.op.writes_data(reply),
        })
    }
}

#[derive(Clone, Copy)]
struct ReplyChecks {
    /// The reply says that a hold is gone, which only a master can know.
    reports_loss: bool,
    /// The caller will rely on the reply, so it must survive a failover.
    needs_replication: bool,
    /// No holder would restore this write after a failover.
    writes_data: bool,
}

struct Request {
    topology: Arc<Topology>,
    slot: u16,
    idempotent: bool,
    keeps_order: bool,
    replicas: u32,
    options: RequestOptions,
    form: Form,
    sent: Option<Sent>,
    redirects: u32,
    /// The node that has replied with `ASK`, because it lacks the keys. It may have lost them.
    source: Option<Box<Target>>,
    /// Lets a check be in flight.
    admission: Option<OwnedSemaphorePermit>,
    /// When it has first had to wait for a connection or a further command.
    waiting_since: Option<Timestamp>,
}

/// How the operation is encoded. If the server does not execute one form, it gets the next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// Native commands or an entry of a merged script if the options allow it, or else the script.
    First,
    /// The operation's own script, which handles a busy lock and reports why it is rejected.
    Script,
    /// The same after `SCRIPT LOAD`, because the server did not know its hash.
    Reload,
    /// The same after the `SCRIPT LOAD` of another request.
    Reloaded,
    /// Its text. A proxy has loaded it on another shard, or the server has flushed it again.
    Text,
}

/// The node that a script call goes to.
struct Target {
    session: Arc<Session>,
    /// The node is still importing the slot, so each command must follow `ASKING`.
    is_asking: bool,
    /// An earlier request of the same hold was pending when this call was sent.
    follows_pending: bool,
    queued_at: Timestamp,
    /// The replies to the commands that have followed the call, and read the master's eras.
    trailer: Option<codec::TrailerReply>,
    /// The client waits for replicas, and a grant of this call would be a write for `WAIT` to cover.
    grant_is_write: bool,
    /// A `WAIT` that was written after the call.
    acknowledgment: Option<Acknowledgment>,
}

/// A command that is queued on a connection.
struct Sent {
    target: Target,
    reply: PendingReply,
    round: Round,
    is_native: bool,
}

/// Where the request goes next.
enum Route {
    Master,
    /// The connection of the last reply.
    Same(Target),
    /// The cluster node that this session's server has named.
    Redirect(Arc<Session>, Redirect),
}

/// What follows a reply.
enum Step {
    /// The server has not executed the request.
    Send(Form, Route),
    Verify(Target, ReplyChecks),
    /// The server has replied with an unknown error, which an outage may explain.
    Diagnose(Target, Error),
    /// A single master has replied with a redirect.
    Reroute(Target, Error),
    Return(Outcome<()>),
}

impl Drop for Request {
    fn drop(&mut self) {
        self.stop_waiting();
        self.options.in_flight.remove_live();
    }
}

impl Request {
    /// Returns what follows the first reply, or `None` if only [`Self::finish`] can wait for it.
    fn poll_first_reply(
        &mut self,
        call: &mut dyn Call,
        context: &Context<'_>,
    ) -> Poll<Option<Step>> {
        let (deadline, is_patient) = (self.options.reply_deadline(), self.is_patient());
        let Some(Sent {
            target,
            reply,
            round,
            ..
        }) = self.sent.as_mut().filter(|_| is_patient)
        else {
            return Poll::Ready(None);
        };
        let reply = ready!(
            target
                .session
                .connection
                .poll_reply(reply, deadline, round, context)
        );
        Poll::Ready(reply.map(|reply| self.on_reply(call, Ok(reply))))
    }

    /// Takes the request to its outcome, from the `first` step if it has had a reply.
    async fn finish(&mut self, call: &mut dyn Call, mut first: Option<Step>) -> Outcome<()> {
        let mut route = Some(Route::Master).filter(|_| self.sent.is_none() && first.is_none());
        let follow_up: BoxFuture<'_, _> = loop {
            if let Some(route) = route.take()
                && let Err(error) = Box::pin(self.send_when_connected(call, route)).await
            {
                return Outcome::NotExecuted(error);
            }
            let step = if let Some(step) = first.take() {
                step
            } else {
                let reply = self.receive().await;
                self.on_reply(call, reply)
            };
            match step {
                Step::Send(form, next) => {
                    self.form = form;
                    route = Some(next);
                }
                Step::Verify(target, checks) => break Box::pin(self.verify(call, target, checks)),
                Step::Diagnose(target, error) => {
                    break Box::pin(self.diagnose(call, target, error).map(Outcome::Unknown));
                }
                Step::Reroute(target, error) => {
                    break Box::pin(self.reroute(target, error).map(Outcome::NotExecuted));
                }
                Step::Return(outcome) => return outcome,
            }
        };
        follow_up.await
    }

    /// Returns `true` if the request waits through a silence of its connection. A retry on that
    /// connection could not be answered any sooner.
    fn is_patient(&self) -> bool {
        let is_last_attempt = self.options.fail_fast && self.options.late_reply_until.is_none();
        self.idempotent && !is_last_attempt
    }

    async fn receive(&mut self) -> Result<Reply> {
        let is_patient = self.is_patient();
        let Some(Sent { target, reply, .. }) = &mut self.sent else {
            unreachable!("only a request that was sent has a reply");
        };
        let connection = &target.session.connection;
        let deadline = self.options.reply_deadline();
        if is_patient {
            connection.receive(reply, target.queued_at, deadline).await
        } else {
            Box::pin(connection.promptly(connection.receive(reply, target.queued_at, deadline)))
                .await
        }
    }

    /// Cancels the request if it is still queued.
    #[inline(always)]
    fn stop_waiting(&mut self) {
        let was_queued = self.sent.as_mut().is_some_and(|sent| sent.reply.cancel());
        // An acquire that was never written needs no rollback, which would add to the backlog.
        if was_queued && let Some(sent) = &self.sent {
            self.on_not_executed(&sent.target);
        }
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
            let _ = self.send(call, session, false);
        }
    }

    async fn send_when_connected(&mut self, call: &dyn Call, route: Route) -> Result<()> {
        self.waiting_since.get_or_insert_with(|| Clock::Boot.now());
        let (session, is_asking) = match (route, &*self.topology) {
            (Route::Same(target), _) => (target.session, target.is_asking),
            (Route::Redirect(source, redirect), Topology::Cluster(cluster)) => {
                let session = cluster.redirect(&source, &redirect, self.options.deadline);
                (session.await?, matches!(redirect, Redirect::Ask(..)))
            }
            (_, topology) => match self.open_session(call) {
                Some(session) => (session, false),
                None => (topology.session_for(self.slot, &self.options).await?, false),
            },
        };
        if let (Purpose::Check(holds), Form::First) = (self.options.purpose, self.form) {
            // The earlier checks end at the latest with the connection.
            self.admission = session.admit_check(holds).await;
        }
        self.send(call, session, is_asking)
    }

    fn is_urgent(&self) -> bool {
        matches!(self.options.purpose, Purpose::Renewal | Purpose::Check(_))
    }

    fn priority(&self, target: &Target) -> Priority {
        // A request need not wait in the queue twice. And an earlier one without a reply may have
        // acquired a lock that nobody renews.
        let is_new = self.form == Form::First && !target.follows_pending;
        match self.options.purpose {
            Purpose::Independent if is_new && !self.keeps_order => Priority::Unordered,
            Purpose::Independent | Purpose::Call if is_new => Priority::Normal,
            _ => self.follow_up_priority(),
        }
    }

    /// Returns the priority of the commands that finish what this or an earlier request has begun.
    fn follow_up_priority(&self) -> Priority {
        if self.is_urgent() {
            Priority::Urgent
        } else if self.options.in_flight.has_one_live() {
            Priority::High
        } else {
            Priority::Normal
        }
    }

    #[inline(always)]
    fn open_session(&self, call: &dyn Call) -> Option<Arc<Session>> {
        if self.is_urgent()
            && let Some(key) = call.keys().first()
        {
            return self
                .topology
                .with_node(self.slot, |node| node.renewal_session(key))?;
        }
        self.topology.try_session(self.slot)
    }

    /// Queues the request in its current form.
    fn send(&mut self, call: &dyn Call, session: Arc<Session>, is_asking: bool) -> Result<()> {
        let capabilities = session.connection.capabilities;
        if capabilities.may_misroute_keys() {
            self.check_one_hash_tag(call)?;
        }
        if capabilities.lacks_getex {
            script::check_runs_before_6_2(call.script())?;
        }
        let now = Clock::Boot.now();
        let trailer = self.trailer(&session, now)?;
        let merge = self.merge(call, capabilities);
        let mut target = self.mark_in_flight(session, is_asking, now)?;
        let priority = self.priority(&target);
        let mut commands = Commands::in_spare_buffer();
        let is_native = self.encode_native(call, merge, &target, &mut commands);
        let merge = if is_native {
            None
        } else {
            let args = self.encode_script(call, &target, &mut commands);
            merge.map(|script| {
                let keys = call.keys();
                Mergeable {
                    script,
                    slot: self.topology.slot(keys[0]),
                    lock_bytes: Extent::of(&keys[..1]).bytes,
                    keys: Extent::of(&keys),
                    args,
                }
            })
        };
        // A retry can store the values that a key already has, which a server need not replicate.
        target.grant_is_write =
            self.replicas > 0 && !target.follows_pending && call.grant_is_write(is_native);
        let request = codec::Request {
            commands,
            merge,
            trailer,
            wait: if target.grant_is_write {
                Wait::Early(self.replicas)
            } else {
                Wait::None
            },
        };
        let handle = &target.session.connection.handle;
        let reply = handle.submit_request(request, priority, self.options.is_awaited);
        if let Some(read) = self.tracking_read(call, &target.session) {
            handle.submit_detached(&read, priority);
        }
        self.sent = Some(Sent {
            target,
            reply,
            round: Round::default(),
            is_native,
        });
        Ok(())
    }

    /// Adds the commands that replace the script. Returns `false` if there are none.
    fn encode_native(
        &self,
        call: &dyn Call,
        merge: Option<Merge>,
        target: &Target,
        commands: &mut Commands,
    ) -> bool {
        // Without scripts, a lock from a native command could be neither renewed nor released.
        let scripts = target.session.connection.capabilities.script_support;
        // Only script calls can be merged, so both requests of a hand-off must remain scripts. If
        // either were a native command, this would happen:
        //
        // 1. The release runs alone, and publishes a notification.
        // 2. The acquire of the next local waiter takes the lock.
        // 3. Every other waiting client wakes up, and sends a request that finds the lock busy.
        //
        // Any other merge only saves the start of a script, and a native command runs no script.
        if self.form == Form::First
            && scripts == ScriptSupport::Confirmed
            && self.options.optimistic
            && !matches!(
                merge,
                Some(Merge::HandOff(_) | Merge::TakeOver(_) | Merge::TakeOverMutex)
            )
            && let Some(native) = call.native()
        {
            let mode = self.topology.pubsub_mode();
            let session = &target.session;
            native::add(
                &native,
                mode,
                &session.connection,
                &session.delete_if_equal,
                commands,
            );
        }
        commands.count() > 0
    }

    /// Adds the script call, and returns the size of its arguments.
    fn encode_script(&self, call: &dyn Call, target: &Target, commands: &mut Commands) -> Extent {
        let scripts = match self.form {
            Form::First | Form::Script => {
                target.session.load_once(call.script());
                target.session.connection.capabilities.scripts
            }
            Form::Reload => {
                commands.append(&script::source(call.script()).load());
                ScriptMode::Hash
            }
            Form::Reloaded => ScriptMode::Hash,
            Form::Text => ScriptMode::Text,
        };
        if target.is_asking {
            commands.cmd(&["ASKING"]);
        }
        call.encode(scripts, self.topology.pubsub_mode(), commands)
    }

    /// Returns the merged script in which the request may run, if it has suitable neighbors.
    fn merge(&self, call: &dyn Call, server: Capabilities) -> Option<Merge> {
        if self.form != Form::First
            || server.scripts != ScriptMode::Hash
            || server.may_misroute_keys()
        {
            return None;
        }
        // A retry runs alone, and in its order.
        let is_hand_off = self.options.is_hand_off && !self.options.in_flight.is_pending();
        call.merge(is_hand_off)
            .filter(|_| is_hand_off || self.options.optimistic)
    }

    /// Rejects a request whose keys a proxy may keep on different shards. The engine then sends one
    /// request for each lock, as it does after `CROSSSLOT`.
    fn check_one_hash_tag(&self, call: &dyn Call) -> Result<()> {
        if has_one_hash_tag(&call.keys()) {
            return Ok(());
        }
        self.topology.enforce_slots();
        Err(Error::protocol(
            "the keys of one request must share a hash tag on a server that may be a proxy",
        ))
    }

    #[inline(always)]
    fn tracking_read(&self, call: &dyn Call, session: &Session) -> Option<Commands> {
        if !self.options.track {
            return None;
        }
        session.tracking_read(&call.keys())
    }

    /// Records the request before its first byte can be written, unless its deadline has passed.
    fn mark_in_flight(
        &self,
        session: Arc<Session>,
        is_asking: bool,
        now: Timestamp,
    ) -> Result<Target> {
        let deadline = match self.form {
            Form::First => self.options.deadline,
            _ => self.options.reply_deadline(),
        };
        // A late renewal would extend a lock that its holder has lost.
        let blocking = &session.connection.blocking;
        if now >= deadline && (self.is_urgent() || now >= blocking.extend(now, deadline)) {
            let server = &session.connection.server;
            let message = format!("timed out before the request could be sent to {server}");
            return Err(Error::unavailable(message));
        }
        let follows_pending = self.options.in_flight.is_pending();
        self.options.in_flight.sent(session.connection.id);
        Ok(Target {
            session,
            is_asking,
            follows_pending,
            queued_at: now,
            trailer: None,
            grant_is_write: false,
            acknowledgment: None,
        })
    }

    #[inline(always)]
    fn on_reply(&mut self, call: &mut dyn Call, mut reply: Result<Reply>) -> Step {
        self.stop_waiting();
        let Some(Sent {
            mut target,
            is_native,
            ..
        }) = self.sent.take()
        else {
            unreachable!("only a request that was sent has a reply");
        };
        if let Ok(reply) = &mut reply {
            target.trailer = reply.trailer.take();
            target.acknowledgment = reply.acknowledgment.take();
        }
        let queued_at = target.queued_at;
        let step = match reply {
            Ok(reply) if reply.is_merged => self.on_merged_reply(call, target, reply.into_last()),
            Ok(mut reply) if is_native => self.on_native_reply(call, target, &mut reply.values),
            Ok(reply) => self.on_script_reply(call, target, reply),
            Err(error) => {
                self.topology.mark_stale();
                Step::Return(Outcome::Unknown(error))
            }
        };
        if self.options.may_be_read_late && matches!(step, Step::Send(..) | Step::Verify(..)) {
            let (now, deadline) = (Clock::Boot.now(), self.options.deadline);
            if now >= deadline {
                self.options.deadline = now.after(deadline.since(queued_at));
            }
        }
        step
    }

    fn on_native_reply(
        &mut self,
        call: &mut dyn Call,
        target: Target,
        replies: &mut [Value],
    ) -> Step {
        let raw = call
            .native()
            .and_then(|it| native::script_reply(&it, replies));
        match (raw, &replies[0]) {
            (Some(raw), _) => self.accept(call, target, Ok(raw)),
            (None, Value::ServerError(error)) if native::is_final(error) => {
                let rejection = classify(call, &target, error);
                self.on_rejection(target, rejection)
            }
            (None, _) => self.fall_back(&target),
        }
    }

    fn on_merged_reply(&mut self, call: &mut dyn Call, target: Target, reply: Value) -> Step {
        let reason = match reply {
            Value::Int(entry) => match merge::script_reply(entry) {
                Some(raw) => return self.accept(call, target, Ok(raw)),
                None => return self.fall_back(&target),
            },
            Value::Bytes(token) => return self.accept(call, target, Ok(Raw::Bytes(token))),
            Value::ServerError(error) => {
                let rejection = error::classify(&error, "");
                match rejection.subject {
                    Subject::Server => return self.on_rejection(target, rejection),
                    // If one entry is too large, only its own retry must fail, on a new connection.
                    Subject::Connection => target.session.connection.close(),
                    Subject::Request | Subject::Unknown => {}
                }
                if rejection.cross_slot {
                    self.topology.enforce_slots();
                }
                if rejection.no_effect {
                    return self.fall_back(&target);
                }
                error::server_message(&error)
            }
            other => format!("a script returned {}", excerpt(&other)),
        };
        // The cause may be another caller's entry, so a retry, which is not merged, can succeed.
        let error = Error::unavailable_as(UnavailableKind::Keys, reason).into_unknown_outcome();
        Step::Return(Outcome::Unknown(error))
    }

    /// Follows a shortcut that had no effect.
    fn fall_back(&self, target: &Target) -> Step {
        self.on_not_executed(target);
        Step::Send(Form::Script, Route::Master)
    }

    fn on_script_reply(&mut self, call: &mut dyn Call, target: Target, mut reply: Reply) -> Step {
        let last = reply.values.pop().unwrap_or_default();
        let Value::ServerError(error) = &last else {
            return self.accept(call, target, script::raw(last));
        };
        let rejection = match (self.form, reply.values.first()) {
            (Form::Text, _) => {
                script::eval_refused(&last).unwrap_or_else(|| classify(call, &target, error))
            }
            _ if !script::is_missing(&last) => classify(call, &target, error),
            (Form::Reload, Some(Value::ServerError(load))) => script::load_failed(load),
            (form, _) => {
                self.on_not_executed(&target);
                let next = match form {
                    Form::Reload => Form::Text,
                    // The other request was canceled or overtaken, or its load has failed.
                    Form::Reloaded => Form::Reload,
                    _ if target.session.claim_reload(call.script(), target.queued_at) => {
                        Form::Reload
                    }
                    _ => Form::Reloaded,
                };
                return Step::Send(next, Route::Same(target));
            }
        };
        self.on_rejection(target, rejection)
    }

    #[cold]
    fn on_rejection(&mut self, target: Target, rejection: ErrorClass) -> Step {
        match rejection.subject {
            Subject::Request => {}
            Subject::Connection => target.session.connection.close(),
            Subject::Server => target.session.doubt_role(),
            Subject::Unknown => return Step::Diagnose(target, rejection.error),
        }
        if rejection.cross_slot {
            self.topology.enforce_slots();
        }
        if !rejection.no_effect {
            return Step::Return(Outcome::Unknown(rejection.error));
        }
        self.on_not_executed(&target);
        let Some(redirect) = rejection.redirect else {
            return Step::Return(Outcome::NotExecuted(rejection.error));
        };
        if let Topology::Single { .. } = *self.topology {
            return Step::Reroute(target, rejection.error);
        }
        self.redirects += 1;
        if self.redirects > MAX_REDIRECTS {
            return Step::Return(Outcome::NotExecuted(Error::unavailable(
                "too many redirects: the cluster nodes disagree on which one serves the key's slot",
            )));
        }
        let session = Arc::clone(&target.session);
        self.source = matches!(redirect, Redirect::Ask(..)).then(|| Box::new(target));
        Step::Send(Form::Script, Route::Redirect(session, redirect))
    }

    /// Makes the `error` of a redirect transient if the server has become a replica, in which case
    /// its address may lead to the new master.
    async fn reroute(&self, target: Target, error: Error) -> Error {
        target.session.doubt_role();
        let connection = &target.session.connection;
        let role = demotion::verify(connection, Priority::High, self.options.reply_deadline());
        match role.await {
            Ok(()) => error,
            Err(cause) => discovery_failed(&connection.server, cause),
        }
    }

    /// Makes an unknown `error` transient if the server was refusing all writes.
    async fn diagnose(&self, call: &dyn Call, target: Target, error: Error) -> Error {
        let session = &target.session;
        let keys = call.keys();
        let (Error::Protocol(message), Some(key)) = (&error, keys.first()) else {
            return error;
        };
        let failure = Failure {
            message,
            key,
            queued_at: target.queued_at,
        };
        let deadline = self.options.reply_deadline();
        if !session
            .outages
            .explains(failure, &session.connection, deadline)
            .await
        {
            return error;
        }
        session.doubt_role();
        // Behind a sharding proxy, the probe has reached only the shard of the first key.
        let outage = if has_one_hash_tag(&keys) {
            Error::unavailable(message)
        } else {
            Error::unavailable_as(UnavailableKind::Keys, message.clone())
        };
        outage.into_unknown_outcome()
    }

    /// Parses a script's reply, and decides whether the caller can rely on it yet.
    #[inline(always)]
    fn accept(&self, call: &mut dyn Call, target: Target, reply: Result<Raw>) -> Step {
        let (connection, in_flight) = (&target.session.connection, &self.options.in_flight);
        let checks = match reply.and_then(|raw| call.set_reply(raw)) {
            Ok(checks) => checks,
            Err(error) => return Step::Return(Outcome::Unknown(error)),
        };
        in_flight.completed(connection.id);
        if checks.reports_loss
            || in_flight.is_pending()
            || self.replicas > 0
            || self.source.is_some()
            || !connection.is_open()
            || (checks.writes_data && self.awaits_fresh_replicas(&target, checks))
            || self.claim(&target, checks).is_some()
            || self
                .grant(&target, checks)
                .is_some_and(|(roster, reply)| !roster.counts_at_once(reply))
        {
            return Step::Verify(target, checks);
        }
        Step::Return(Outcome::Done(()))
    }
}

fn has_one_hash_tag(keys: &[&str]) -> bool {
    keys.windows(2)
        .all(|two| hash_tag(two[0]) == hash_tag(two[1]))
}

fn classify(call: &dyn Call, target: &Target, error: &ServerError) -> ErrorClass {
    if target.session.connection.capabilities.script_support == ScriptSupport::Refused {
        script::disabled(error)
    } else {
        script::refused(error, call.script(), &call.keys())
    }
}
