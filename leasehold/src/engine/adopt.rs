//! Taking over a hold that somebody else has made.

use std::sync::Arc;

use super::{Claim, Core, Grant, Hold, Kind, Request};
use crate::error::{Error, Result};
use crate::model::lease::Tracker;
use crate::model::{HoldId, LeaseTerm, Now, Ttl};
use crate::op::renew::Renewal;
use crate::op::{
    Args, Keyspace, Operation, Raw, Script, mutex, permit, permit_count, plain, rw_whole,
};
use crate::planted::{Fault, planted};

impl Core {
    /// Renews the hold to the term asked for, or for a fixed one looks how long it lasts, and keeps
    /// it from then on.
    pub(crate) async fn adopt(self: &Arc<Self>, request: &Request, id: HoldId) -> Result<Grant> {
        let shared = &self.shared;
        // A repeat counts from the first, which may be the one that was run.
        let asked = shared.clock.now();
        let term = self.adopted_term(request, &id).await?;
        let claim = Claim::adopted(request.kind, &request.name, id, term);
        let tracker = Tracker::granted(term, asked);
        let observer = &shared.observer;
        let hold = Hold::granted(claim, shared.clock, tracker, None, observer);
        let hold = Arc::new(hold);
        if let Some(reason) = hold.loss() {
            return Err(Error::Lost(reason));
        }
        if !shared.watch_new(&hold) {
            return Err(Error::config(format!(
                "this client already has a guard for hold {} of {:?}",
                hold.claim.id, request.name
            )));
        }
        // After that, so that a close either finds the hold watched or is seen here.
        if let Err(closed) = shared.life.check() {
            shared.watchdog.forget(&hold);
            return Err(closed);
        }
        Ok(Grant::of(hold, None))
    }

    /// The term that the hold has from now on.
    async fn adopted_term(&self, request: &Request, id: &HoldId) -> Result<LeaseTerm> {
        let gone = Error::Lost(
            "the hold ID does not hold this lock (it expired, was released, or belongs to another \
             lock)",
        );
        let (name, term) = (request.name.clone(), request.term);
        if matches!(request.kind, Kind::Mutex | Kind::Fair) {
            // A read hold looks the same, and its release would take the other readers along.
            let name = name.clone();
            self.ask(&mutex::Inspect { name }).await?.holder()?;
        }
        match term {
            LeaseTerm::Renewed { ttl, .. } => {
                let (hold, ttl) = (id.clone(), Some(ttl));
                let renewal = Renewal { name, hold, ttl };
                let renewed = self.shared.renew(request.kind, renewal, self.call_limit());
                let held = self.shared.life.while_open(renewed).await?;
                match held || planted(Fault::AdoptedUnseen) {
                    true => Ok(term),
                    false => Err(gone),
                }
            }
            LeaseTerm::Fixed(lease) => {
                let (held, left) = match request.kind {
                    Kind::Mutex | Kind::Fair => {
                        let seen = self.ask(&Replicated(mutex::Inspect { name })).await?;
                        (seen.count_of(id) > 0, seen.remaining())
                    }
                    Kind::Plain => {
                        let seen = self.ask(&Replicated(plain::Inspect { name })).await?;
                        (seen.is_held_by(id), seen.remaining())
                    }
                    Kind::Semaphore(_) | Kind::Latch => (false, None),
                    Kind::Permits(_) => {
                        let (keys, hold) = (permit::Keys::new(name), Some(id.clone()));
                        let seen = self
                            .ask(&Replicated(permit_count::Inspect { keys, hold }))
                            .await?;
                        (seen.is_held(), seen.remaining())
                    }
                    kind @ (Kind::Read | Kind::Write) => {
                        let seen = self.ask(&Replicated(rw_whole::Inspect { name })).await?;
                        let seen = seen.find(id, kind == Kind::Write);
                        (seen.is_some(), seen.and_then(|seen| seen.remaining))
                    }
                };
                if !held {
                    return Err(gone);
                }
                // A lock without an end is relied upon for as long as was asked for.
                Ok(LeaseTerm::Fixed(left.map_or(lease, Ttl::left)))
            }
        }
    }
}

/// A read that sets a deadline. The master's TTL may come from a write that no replica has yet,
/// so the reply counts only once it is replicated.
#[derive(Clone)]
struct Replicated<O>(O);

impl<O: Operation> Operation for Replicated<O> {
    const SCRIPT: Script = O::SCRIPT;
    type Reply = O::Reply;

    fn keys(&self) -> Vec<&str> {
        self.0.keys()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.args(out);
    }

    fn parse(raw: Raw) -> Result<O::Reply> {
        O::parse(raw)
    }

    fn needs_replication(&self, _reply: &O::Reply) -> bool {
        true
    }

    fn reports_loss(&self, reply: &O::Reply) -> bool {
        self.0.reports_loss(reply)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<O::Reply> {
        self.0.apply(state, now)
    }
}
