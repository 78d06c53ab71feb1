//! Takes one request from its submission to a verified reply.
//!
//! This is the only place that waits for a connection, loads a missing script, follows cluster
//! redirects, checks the master's role and waits for replicas. It sends a script again only after
//! the server has said that it did not execute it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use redis::{Cmd, Value};

use super::error::{ErrorClass, Redirect};
use super::pipeline::PendingReply;
use super::session::Session;
use super::topology::Topology;
use super::{master, script};
use crate::error::{Error, Result};
use crate::op::{Operation, Raw, Script};
use crate::planted::{Fault, planted};
use crate::store::{Clock, Outcome, ReplyUse, RequestOptions};

const MAX_REDIRECTS: u32 = 5;

/// Queues `op` on its master's connection if that is open, and returns the future that completes it.
pub(super) fn submit<O: Operation>(
    topology: &Arc<Topology>,
    replicas: u32,
    op: O,
    options: RequestOptions,
) -> BoxFuture<'static, Outcome<O::Reply>> {
    let call = match script::call(&op, topology.pubsub_mode()) {
        Ok(call) => call,
        Err(error) => return Box::pin(std::future::ready(Outcome::NotExecuted(error))),
    };
    let reply_use = options.reply_use;
    let request = Request {
        slot: topology.route(|| script::keys(&call).into_iter().next()),
        topology: Arc::clone(topology),
        script: O::SCRIPT,
        call: Arc::new(call),
        idempotent: O::IDEMPOTENT,
        replicas,
        options,
    };
    let session = topology.try_session(request.slot);
    let sent = session.and_then(|session| request.send(session).ok());
    Box::pin(async move {
        // Only this closure depends on `O`, so that `Request` is compiled once.
        let mut reply = None;
        let mut parse = |raw| {
            let reply = reply.insert(O::parse(raw)?);
            Ok(ReplyChecks {
                verify_master: op.reports_loss(reply) && reply_use != ReplyUse::Ignored,
                replicate: op.needs_replication(reply) || reply_use == ReplyUse::SetsDeadline,
            })
        };
        let outcome = request.complete(sent, &mut parse).await;
        outcome.and_then(|()| reply.ok_or_else(|| Error::protocol("the reply was not parsed")))
    })
}

/// Parses and keeps a script's reply, and returns the checks that it needs.
type Parser<'a> = dyn FnMut(Raw) -> Result<ReplyChecks> + Send + 'a;

#[derive(Clone, Copy)]
struct ReplyChecks {
    /// The reply reports a loss, which only a master can know.
    verify_master: bool,
    /// The caller will rely on the reply, so it must survive a failover.
    replicate: bool,
}

struct Request {
    topology: Arc<Topology>,
    slot: u16,
    script: Script,
    call: Arc<Cmd>,
    idempotent: bool,
    replicas: u32,
    options: RequestOptions,
}

/// The script call on one connection.
struct Sent {
    session: Arc<Session>,
    /// `None` if the call must follow `ASKING`, because the node is still importing the slot.
    reply: Option<PendingReply<Value>>,
    /// An earlier request of the same hold was pending when this one was sent.
    follows_pending: bool,
}

impl Request {
    fn send(&self, session: Arc<Session>) -> Result<Sent> {
        let mut sent = self.mark_in_flight(session)?;
        sent.reply = Some(sent.session.connection.submit(Arc::clone(&self.call)));
        Ok(sent)
    }

    /// Records the request before its first byte can be written, unless its deadline has passed.
    fn mark_in_flight(&self, session: Arc<Session>) -> Result<Sent> {
        if !Clock::Boot.is_before(self.options.deadline) {
            let message = "timed out before the request could be sent";
            return Err(Error::unavailable(message));
        }
        let follows_pending = self.options.in_flight.is_pending();
        self.options.in_flight.sent(session.connection.id);
        Ok(Sent {
            session,
            reply: None,
            follows_pending,
        })
    }

    async fn complete(&self, sent: Option<Sent>, parse: &mut Parser<'_>) -> Outcome<()> {
        let deadline = self.options.deadline;
        let mut next = match sent {
            Some(sent) => Ok(sent),
            None => {
                let session = self.topology.session(self.slot, deadline).await;
                session.and_then(|session| self.send(session))
            }
        };
        let mut redirects = 0;
        loop {
            let mut sent = match next {
                Ok(sent) => sent,
                Err(error) => return Outcome::NotExecuted(error),
            };
            let is_asking = sent.reply.is_none();
            let rejection = match self.receive(&sent.session, sent.reply.take()).await {
                Ok(Ok(reply)) => return self.verify(&sent.session, is_asking, reply, parse).await,
                Ok(Err(rejection)) => rejection,
                Err(error) => {
                    self.topology.mark_stale();
                    return Outcome::Unknown(error);
                }
            };
            self.on_rejection(&sent, &rejection);
            let ErrorClass { error, .. } = rejection;
            if !rejection.no_effect && error.is_retryable() {
                return Outcome::Unknown(error);
            }
            let (Some(redirect), Topology::Cluster(cluster)) =
                (rejection.redirect, &*self.topology)
            else {
                return Outcome::NotExecuted(error);
            };
            if redirects == MAX_REDIRECTS {
                return Outcome::NotExecuted(Error::unavailable(
                    "too many redirects: the cluster nodes disagree on which one serves the key's \
                     slot",
                ));
            }
            redirects += 1;
            let target = cluster.redirect(&sent.session, &redirect, deadline).await;
            next = target.and_then(|session| match redirect {
                Redirect::Moved(..) => self.send(session),
                Redirect::Ask(..) => self.mark_in_flight(session),
            });
        }
    }

    /// Returns the script's reply, or the server's rejection. Loads the script if it is missing.
    ///
    /// After the outer error, the server may have executed the script.
    async fn receive(
        &self,
        session: &Session,
        pending: Option<PendingReply<Value>>,
    ) -> Result<Result<Value, ErrorClass>> {
        let (connection, deadline) = (&session.connection, self.options.deadline);
        let is_asking = pending.is_none();
        let mut reply = match pending {
            Some(pending) => connection.receive(pending, deadline).await?,
            None => {
                let replies = connection.send_pipeline(script::asking(&self.call), deadline);
                replies.await?.pop().unwrap_or_default()
            }
        };
        if script::is_missing(&reply) {
            if planted(Fault::NoscriptIsBusy) {
                return Ok(Ok(Value::Int(30_000)));
            }
            let commands = script::load_and_call(self.script, &self.call, is_asking);
            let mut replies = connection.send_pipeline(commands, deadline).await?;
            reply = replies.pop().unwrap_or_default();
            if script::is_missing(&reply) {
                let load_reply = replies.first().unwrap_or(&Value::Nil);
                return Ok(Err(script::load_failed(load_reply)));
            }
        }
        Ok(match reply {
            Value::ServerError(error) => Err(script::refused(&error, self.script, &self.call)),
            reply => Ok(reply),
        })
    }

    fn on_rejection(&self, sent: &Sent, rejection: &ErrorClass) {
        let connection = &sent.session.connection;
        if rejection.reconnect {
            connection.close();
        }
        if rejection.cross_slot {
            self.topology.enforce_slots();
        }
        // The rejection says nothing about an earlier request, which may have been executed.
        if rejection.no_effect && !sent.follows_pending {
            self.options.in_flight.completed(connection.id);
        }
    }

    /// Parses a reply, and makes sure that the caller can rely on it.
    async fn verify(
        &self,
        session: &Session,
        is_asking: bool,
        reply: Value,
        parse: &mut Parser<'_>,
    ) -> Outcome<()> {
        let (connection, in_flight) = (&session.connection, &self.options.in_flight);
        let deadline = self.options.deadline;
        let checks = match script::raw(reply).and_then(parse) {
            Ok(checks) => checks,
            // A retry would get the same reply. The request stays in flight, so it is rolled back.
            Err(error) => return Outcome::NotExecuted(error),
        };
        in_flight.completed(connection.id);
        // A script that reports a loss has changed nothing, so the caller can retry on the master.
        if checks.verify_master
            && let Err(error) = master::verify(connection, deadline).await
        {
            return Outcome::NotExecuted(error);
        }
        let mut killed = Ok(());
        if let Some(oldest) = in_flight.oldest() {
            killed = session.kill_earlier_connections(oldest, deadline).await;
        }
        if !checks.replicate {
            return Outcome::Done(());
        }
        // If the caller is canceled or fails from here on, it must release what it was granted.
        in_flight.sent(connection.id);
        if let Err(error) = killed {
            return Outcome::Unknown(error);
        }
        if let Err(error) = self.confirm_grant(session, is_asking).await {
            return Outcome::Unknown(error.with_unknown_outcome());
        }
        in_flight.completed(connection.id);
        Outcome::Done(())
    }

    /// Waits for the replicas, and checks that the server has not restarted since its reply.
    async fn confirm_grant(&self, session: &Session, is_asking: bool) -> Result<()> {
        let connection = &session.connection;
        if self.replicas > 0 {
            let keys = script::keys(&self.call);
            let replication = &session.replication;
            let deadline = self.options.deadline;
            let replicated = replication.wait(&keys, is_asking, self.replicas, deadline);
            if !planted(Fault::ReplicasAreNotAwaited) {
                replicated.await?;
            }
        }
        // The caller may read a reply long after it arrived. The watchdog revalidates holds after a
        // reconnect, but it may have done so before it knew of this grant.
        if self.idempotent && !connection.is_open() {
            return Err(Error::unavailable(format!(
                "the connection to {} ended before its reply was read",
                connection.server
            )));
        }
        Ok(())
    }
}
