//! Decides whether a caller may rely on a reply: checks the master's era and role, ends stale
//! connections, and waits for the replicas.

use std::ptr;
use std::sync::Arc;

use super::{Call, ReplyChecks, Request, Target};
use crate::error::{Error, Result, UnavailableKind};
use crate::model::Timestamp;
use crate::model::grace::Claim;
use crate::model::roster::LossVerdict;
use crate::store::redis::grace::FailoverGrace;
use crate::store::redis::io::codec::Trailer;
use crate::store::redis::io::early_wait::Acknowledgment;
use crate::store::redis::roster::{GrantReply, Roster};
use crate::store::redis::session::demotion;
use crate::store::redis::session::replicas::NoOp;
use crate::store::redis::session::state::Session;
use crate::store::{Clock, Outcome};

impl Request {
    /// Returns the commands that must follow the request on `session`. Fails if its reply could not count.
    #[inline(always)]
    pub(super) fn trailer(&self, session: &Arc<Session>, now: Timestamp) -> Result<Trailer> {
        // Both pauses must start with the same request. The error is that of the longer one.
        let roster = match (&session.roster, self.options.lease) {
            (Some(roster), Some(lease)) => roster.prepare(session, lease, now),
            _ => Ok(None),
        };
        let mut trailer = Trailer::default();
        if let (Some(grace), Some(claim)) = (&session.grace, self.options.claim) {
            trailer.grace = grace.prepare(session, claim)?;
        }
        trailer.roster = roster?;
        Ok(trailer)
    }

    /// Returns the reply if it starts or extends a lease, which the master's roster must admit.
    #[inline(always)]
    pub(super) fn grant<'t>(
        &self,
        target: &'t Target,
        checks: ReplyChecks,
    ) -> Option<(&'t Arc<Roster>, GrantReply<'t>)> {
        let (roster, lease) = (target.session.roster.as_ref()?, self.options.lease?);
        let reply = GrantReply {
            lease,
            queued_at: target.queued_at,
            trailer: target.trailer.as_ref().and_then(|replies| replies.first()),
        };
        let is_relied_on = checks.needs_replication && self.options.claim.is_some();
        is_relied_on.then_some((roster, reply))
    }

    /// Returns `true` if the default makes a write of data wait, because the setting `replicas` does not.
    pub(super) fn awaits_fresh_replicas(&self, target: &Target, checks: ReplyChecks) -> bool {
        let (session, now) = (&target.session, Clock::Boot.now());
        let is_covered = self.replicas > 0 && checks.needs_replication;
        let roster = session
            .roster
            .as_ref()
            .filter(|_| checks.writes_data && !is_covered);
        roster.is_some_and(|it| !session.data_writes.skips(it.has_replicas(now), now))
    }

    /// Returns the nodes whose keys have decided the reply from `target`.
    fn deciding_nodes<'t>(&'t self, target: &'t Target) -> impl Iterator<Item = &'t Target> {
        self.source.as_deref().into_iter().chain([target])
    }

    /// Checks that a reply which reports a loss is from a master, and that no restore has followed it.
    async fn verify_loss(&self, target: &Target) -> Result<()> {
        let (options, read_at) = (&self.options, Clock::Boot.now());
        let rosters = self.deciding_nodes(target).filter_map(|node| {
            let roster = node
                .session
                .roster
                .as_ref()
                .filter(|_| !options.is_recovery)?;
            roster.on_missing_hold(&node.session, read_at);
            Some((roster, node))
        });
        let rosters = Vec::from_iter(rosters);
        let connection = &target.session.connection;
        let deadline = connection
            .blocking
            .extend(target.queued_at, options.reply_deadline());
        demotion::verify(connection, self.follow_up_priority(), deadline).await?;
        for (roster, node) in rosters {
            let submitted_at = node.queued_at.min(self.waiting_since.unwrap_or(read_at));
            let verdict = roster.explain_loss(&node.session, (submitted_at, read_at), deadline);
            let verdict = verdict.await?;
            if verdict != LossVerdict::Lost {
                options.in_flight.mark_stayed_exclusive(roster.unlocked());
            }
            if verdict == LossVerdict::Outdated {
                let server = &node.session.connection.server;
                return Err(Error::unavailable(format!(
                    "{server} had lost locks of this client, which may have restored them since"
                )));
            }
        }
        Ok(())
    }

    /// Returns what the master's era must confirm before the caller may see the reply.
    ///
    /// That includes a busy lock, since an old master's is out of date. It excludes a mere loss.
    pub(super) fn claim<'t>(
        &self,
        target: &'t Target,
        checks: ReplyChecks,
    ) -> Option<(&'t FailoverGrace, Claim)> {
        let (grace, claim) = (target.session.grace.as_deref()?, self.options.claim?);
        let is_needed =
            checks.needs_replication || (claim == Claim::NewHold && !checks.reports_loss);
        is_needed.then_some((grace, claim))
    }

    /// Checks that the reply counts under the failover grace. If not, the request stays pending, so
    /// that the caller releases what it may have been granted.
    async fn verify_era(&self, target: &Target, checks: ReplyChecks) -> Result<()> {
        let Some((grace, claim)) = self.claim(target, checks) else {
            return Ok(());
        };
        let (session, in_flight) = (&target.session, &self.options.in_flight);
        let deadline = self.decision_deadline(target, checks);
        in_flight.sent(session.connection.id);
        let reply = target.trailer.as_ref().and_then(|replies| replies.last());
        let trailer = (reply, target.queued_at);
        let priority = self.follow_up_priority();
        let confirmed = grace
            .confirm(session, claim, trailer, priority, deadline)
            .await;
        confirmed.map_err(|error| for_each_hold(error, checks))?;
        in_flight.completed(session.connection.id);
        Ok(())
    }

    /// Returns until when the request may wait to learn whether its reply counts. A batch that has lost a hold must not wait.
    fn decision_deadline(&self, target: &Target, checks: ReplyChecks) -> Timestamp {
        if checks.reports_loss {
            target.queued_at
        } else {
            self.options.reply_deadline()
        }
    }

    pub(super) async fn verify(
        &self,
        call: &dyn Call,
        mut target: Target,
        checks: ReplyChecks,
    ) -> Outcome<()> {
        let acknowledgment = target.acknowledgment.take();
        if let Err(error) = self.verify_era(&target, checks).await {
            return Outcome::Unknown(error.with_unknown_outcome());
        }
        let (session, options) = (&target.session, &self.options);
        let (connection, in_flight) = (&session.connection, &options.in_flight);
        let priority = self.follow_up_priority();
        let deadline = options.reply_deadline();
        if checks.reports_loss {
            // The other holds of a batch wait for this reply too, so it can become overdue.
            in_flight.sent(connection.id);
            let verified = Box::pin(self.verify_loss(&target)).await;
            in_flight.completed(connection.id);
            match verified {
                Ok(()) => {}
                // A script changes nothing for a lost hold, but a batch may have renewed others.
                Err(error) if checks.needs_replication => return Outcome::Unknown(error),
                Err(error) => return Outcome::NotExecuted(error),
            }
        }
        let mut killed = Ok(());
        if let Some(oldest) = in_flight.oldest() {
            killed = session
                .peers
                .kill_since(oldest, connection, priority, deadline)
                .await;
        }
        if self.awaits_fresh_replicas(&target, checks) {
            // If the caller is canceled meanwhile, it must release what it was granted.
            in_flight.sent(connection.id);
            let _delay = session.roster.as_ref().map(|it| it.begin_delay());
            if let Err(error) = session.data_writes.wait(deadline).await {
                return Outcome::Unknown(error.into_unknown_outcome());
            }
            in_flight.completed(connection.id);
        }
        if !checks.needs_replication && !options.sets_deadline {
            return Outcome::Done(());
        }
        // If the caller is canceled or fails from here on, it must release what it was granted.
        in_flight.sent(connection.id);
        if let Err(error) = killed {
            return Outcome::Unknown(error);
        }
        if let Err(error) = self.confirm_grant(call, &target, acknowledgment).await {
            return Outcome::Unknown(if options.is_irrevocable {
                error.into_unknown_outcome()
            } else {
                error.with_unknown_outcome()
            });
        }
        // This comes last, so that the watchdog gets a new hold right after it.
        for node in self.deciding_nodes(&target) {
            // Only a new hold relies on the absence of a key.
            let applies = |reply: &GrantReply<'_>| reply.lease.is_new || ptr::eq(node, &target);
            let Some((roster, reply)) = self.grant(node, checks).filter(|it| applies(&it.1)) else {
                continue;
            };
            let deadline = self.decision_deadline(&target, checks);
            let deadline = deadline.max(options.admission_deadline.unwrap_or(deadline));
            let confirmed = Box::pin(roster.confirm(&node.session, reply, in_flight, deadline));
            if let Err(error) = confirmed.await {
                return Outcome::Unknown(for_each_hold(error, checks).with_unknown_outcome());
            }
        }
        in_flight.completed(connection.id);
        Outcome::Done(())
    }

    /// Waits for the replicas, and checks that the server has not restarted since its reply.
    async fn confirm_grant(
        &self,
        call: &dyn Call,
        target: &Target,
        acknowledgment: Option<Acknowledgment>,
    ) -> Result<()> {
        let session = &target.session;
        if self.replicas > 0 && !self.is_acknowledged_early(target, acknowledgment).await {
            let no_op = NoOp {
                keys: call.keys(),
                tracking_read: self.tracking_read(call, session),
                is_asking: target.is_asking,
                is_optional: target.grant_is_write,
            };
            let (replicas, options) = (self.replicas, &self.options);
            let on_shortfall = |error| options.in_flight.set_cause_of_delay(error);
            session
                .replication()
                .wait(no_op, replicas, options, on_shortfall)
                .await?;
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

    /// Returns `true` if the request has written, and an early `WAIT` behind it has succeeded.
    async fn is_acknowledged_early(&self, target: &Target, early: Option<Acknowledgment>) -> bool {
        let Some(early) = early.filter(|_| target.grant_is_write) else {
            return false;
        };
        let succeeds = target.session.connection.handle.is_acknowledged(early);
        let deadline = self.options.reply_deadline();
        Clock::Boot.timeout_at(deadline, succeeds).await == Some(true)
    }
}

/// Makes the caller of a batch that has lost a hold renew each hold alone.
fn for_each_hold(error: Error, checks: ReplyChecks) -> Error {
    if checks.reports_loss {
        Error::unavailable_as(UnavailableKind::Keys, error.to_string())
    } else {
        error
    }
}
