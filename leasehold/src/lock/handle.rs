//! The client reference, name and settings that all lock handles have in common.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{Core, Grant, Kind, Patience, Request};
use crate::error::{Error, Result};
use crate::model::{Backoff, LeaseTerm, Name, Owner, Ttl, WaiterTtl};
use crate::op::count::REMEMBERED;

/// A client, a name, and how the lock is to be taken.
#[derive(Clone)]
pub(super) struct Handle {
    pub(super) core: Arc<Core>,
    /// As the user calls it.
    pub(super) name: Arc<str>,
    /// The lock's name, or what is wrong with it. Boxed, since many copies of a handle may wait.
    key: std::result::Result<Name, Box<Error>>,
    pub(super) lease: Length,
    pub(super) max_hold: Option<Duration>,
    pub(super) outage: Duration,
    /// The pauses of who asks again and again.
    pub(super) polls: Option<Box<Backoff>>,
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
    pub(super) fn new(core: Arc<Core>, name: &str) -> Self {
        Self {
            key: core.name(name).map_err(Box::new),
            core,
            name: name.into(),
            lease: Length::Renewed(Ttl::DEFAULT.as_duration()),
            max_hold: None,
            outage: Duration::from_secs(30),
            polls: None,
            place: Duration::from_secs(5),
            owner: None,
            fenced: false,
        }
    }

    /// For what has no lease: asked for under an id that the store remembers for this long.
    pub(super) fn without_lease(core: Arc<Core>, name: &str) -> Self {
        Self {
            lease: Length::Fixed(REMEMBERED),
            ..Self::new(core, name)
        }
    }

    /// The lock's name, or the error that the user's is.
    pub(super) fn key(&self) -> Result<Name> {
        self.key.clone().map_err(|wrong| *wrong)
    }

    /// What a handle of that kind prints for debugging: also into the records of traces.
    pub(super) fn describe(&self, kind: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct(kind)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }

    /// Takes the lock, or says that it is busy.
    pub(super) async fn acquire(
        &self,
        request: &Request,
        patience: Patience,
    ) -> Result<Option<Grant>> {
        let grant = self.core.acquire(request, patience).await?;
        // An owner's further entries have the token of its first, so that one must have asked.
        if request.fenced
            && grant
                .as_ref()
                .is_some_and(|grant| grant.hold.token.is_none())
        {
            return Err(Error::config(format!(
                "the owner already holds lock {:?} without a fencing token; set `fenced` on its \
                 first acquisition too",
                self.name
            )));
        }
        Ok(grant)
    }

    /// As long as the lock is busy, and while the store is away no longer than the outage.
    pub(super) fn patience(&self) -> Patience {
        Patience::Outage(self.outage)
    }

    pub(super) fn check_owner(&self, owner: &Owner) -> Result<()> {
        if owner.belongs_to(self.core.id) {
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
    pub(super) fn request(&self, kind: Kind) -> Result<Request> {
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
        if let Some(backoff) = &self.polls {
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
        Ok(Request {
            kind,
            // Readers get no token.
            fenced: self.fenced && kind != Kind::Read,
            name: self.key()?,
            along: vec![],
            term,
            polls: self.polls.clone(),
            place: WaiterTtl::new(self.place)?,
            owner: self.owner.clone(),
            downgrades: None,
        })
    }
}
