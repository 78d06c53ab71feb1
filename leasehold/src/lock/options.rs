//! The client reference, name and settings that all lock handles have in common.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{self, AcquireRequest, Engine, Kind, OwnedHold, WaitLimit};
use crate::error::{Error, Result};
use crate::model::IdentityRef;
use crate::model::{Backoff, HoldId, Identity, LeaseTerm, Name, Owner, Ttl, WaiterTtl};
use crate::op::count::IDEMPOTENCY_TTL;

/// A client, a name, and how the lock is to be taken.
#[derive(Clone)]
pub(super) struct Handle {
    pub(super) engine: Arc<Engine>,
    /// As the user calls it.
    pub(super) name: Arc<str>,
    /// The name with the client's prefix, or the reason why it is invalid.
    key: Result<Name>,
    pub(super) lease: Length,
    pub(super) max_hold: Option<Duration>,
    pub(super) outage: Duration,
    /// The pauses of who asks again and again.
    pub(super) polling: Option<Backoff>,
    /// How long a place in a queue at the store outlives a sign of life.
    pub(super) place: Duration,
    pub(super) owner: Option<Owner>,
    pub(super) fenced: bool,
}

/// How long the lease is to be, as it was set; the last setter wins.
#[derive(Clone, Copy)]
pub(super) enum Length {
    Fixed(Duration),
    Renewed(Duration),
}

impl Handle {
    pub(super) fn new(engine: Arc<Engine>, name: &str) -> Self {
        Self {
            key: engine.name(name),
            engine,
            name: name.into(),
            lease: Length::Renewed(Ttl::DEFAULT.as_duration()),
            max_hold: None,
            outage: Duration::from_secs(30),
            polling: None,
            place: Duration::from_secs(5),
            owner: None,
            fenced: false,
        }
    }

    /// For what has no lease: asked for under an id that the store remembers for this long.
    pub(super) fn without_lease(engine: Arc<Engine>, name: &str) -> Self {
        Self {
            lease: Length::Fixed(IDEMPOTENCY_TTL),
            ..Self::new(engine, name)
        }
    }

    /// The lock's name, or the error that the user's is.
    pub(super) fn key(&self) -> Result<Name> {
        self.key.clone()
    }

    /// What a handle of that kind prints for debugging: also into the records of traces.
    pub(super) fn describe(&self, kind: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct(kind)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }

    /// Acquires the lock, or returns `None` if it stays busy.
    pub(super) async fn acquire(
        &self,
        request: &AcquireRequest,
        limit: WaitLimit,
    ) -> Result<Option<OwnedHold>> {
        let grant = engine::acquire(&self.engine, request, limit).await?;
        Ok(grant.map(|grant| grant.hold))
    }

    /// Returns the limit of a call that has no timeout.
    pub(super) fn unbounded_wait(&self) -> WaitLimit {
        let outage = self.outage;
        WaitLimit::Unbounded { outage }
    }

    /// Returns the ID of the hold that `identity` refers to, if it has one.
    pub(super) fn hold_id(&self, kind: Kind, identity: &impl Identity) -> Result<Option<HoldId>> {
        let name = self.key()?;
        match identity.as_identity() {
            IdentityRef::Hold(hold) => Ok(Some(hold.clone())),
            IdentityRef::Owner(owner) => {
                self.check_owner(owner)?;
                Ok(self.engine.owner_hold_id(owner, kind, &name))
            }
        }
    }

    fn check_owner(&self, owner: &Owner) -> Result<()> {
        if owner.belongs_to(self.engine.id()) {
            Ok(())
        } else {
            Err(Error::config(format!(
                "the owner used for lock {:?} belongs to another client; create the owner and the \
                 lock handle from the same client",
                self.name
            )))
        }
    }

    /// Refuses settings that a hold made by somebody else cannot have.
    pub(super) fn check_adopter(&self) -> Result<()> {
        if self.owner.is_some() {
            return Err(Error::config(format!(
                "cannot adopt lock {:?} with `owner` set; use a handle without an owner",
                self.name
            )));
        }
        if self.fenced {
            return Err(Error::config(format!(
                "cannot adopt lock {:?} with `fenced` set, because adopting issues no new fencing \
                 token; get the token from the previous holder",
                self.name
            )));
        }
        Ok(())
    }

    /// Checks every setting.
    pub(super) fn request(&self, kind: Kind) -> Result<AcquireRequest> {
        let max_hold = self.max_hold;
        let term = match self.lease {
            Length::Fixed(_) if max_hold.is_some() => {
                return Err(Error::config(
                    "`max_hold` cannot be combined with `fixed_lease`: it limits renewal, and a \
                     fixed lease is not renewed",
                ));
            }
            Length::Fixed(lease) => LeaseTerm::Fixed(Ttl::fixed(lease)?),
            Length::Renewed(ttl) => LeaseTerm::Renewed {
                ttl: Ttl::renewed(ttl)?,
                max_hold,
            },
        };
        if max_hold == Some(Duration::ZERO) {
            return Err(Error::config("`max_hold` must be greater than zero"));
        }
        if self.outage.is_zero() {
            return Err(Error::config("`outage` must be greater than zero"));
        }
        if let Some(backoff) = &self.polling {
            backoff.check()?;
        }
        if let Some(owner) = &self.owner {
            self.check_owner(owner)?;
            if max_hold.is_some() {
                return Err(Error::config(
                    "`max_hold` cannot be combined with `owner`, because reentrant acquisitions \
                     share one lease",
                ));
            }
        }
        let mut request = AcquireRequest::new(kind, self.key()?, term);
        // Readers get no token.
        request.fenced = self.fenced && kind != Kind::Read;
        request.polling = self.polling.clone();
        request.owner = self.owner.clone();
        if kind == Kind::Fair {
            request.waiter_ttl = Some(self.waiter_ttl()?);
        }
        Ok(request)
    }

    fn waiter_ttl(&self) -> Result<WaiterTtl> {
        let ttl = WaiterTtl::new(self.place)?;
        let max_delay = self.polling.as_ref().map(Backoff::max_delay);
        match max_delay.filter(|&delay| delay > ttl.as_duration() / 3) {
            Some(delay) => Err(Error::config(format!(
                "the maximum poll interval ({delay:?}) must not exceed one third of `keep_place` \
                 ({:?}), or the waiter could lose its queue position",
                ttl.as_duration()
            ))),
            None => Ok(ttl),
        }
    }
}
