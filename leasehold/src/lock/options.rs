//! The state that all lock handles have in common, and its validation.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::ProvedSend;
use crate::engine::{
    self, AcquireRequest, Engine, Kind, MetricLabel, OwnedHold, SingleRequest, WaitLimit,
};
use crate::error::{Error, Result};
use crate::model::{
    Backoff, Expiry, HoldId, Identity, IdentityRef, LeaseTerm, Name, Owner, Ttl, WaiterTtl,
};
use crate::op::Inspected;
use crate::op::count::{IDEMPOTENCY_TTL, RequestKeys};

/// The error for a wait without a timeout that ends without a grant.
pub(super) const WAIT_ENDED: Error = Error::Closed("the wait ended before it succeeded");

/// How long a waiting writer blocks new readers after its last request.
const WRITE_INTENT_TTL: Duration = Duration::from_secs(5);

/// The client, name and settings of a lock handle. Settings are validated when they are used.
#[derive(Clone)]
pub(crate) struct LockOptions {
    pub(super) engine: Arc<Engine>,
    /// The name without the client's prefix.
    pub(super) name: Arc<str>,
    /// The name with the client's prefix, or the reason why it is invalid.
    key: Result<Name>,
    pub(crate) lease: LeaseMode,
    pub(crate) max_hold: Option<Duration>,
    pub(super) min_hold: Duration,
    pub(crate) outage: Duration,
    /// The delays between polls, or `None` to wait for notifications.
    pub(crate) polling: Option<Backoff>,
    /// How long a fair mutex's waiter keeps its queue position without a heartbeat.
    pub(super) waiter_ttl: Duration,
    /// The side that goes first when a writer waits for readers. `None` prefers writers if the ACL allows that.
    pub(crate) preference: Option<Preference>,
    pub(crate) owner: Option<Owner>,
    pub(crate) fenced: bool,
    pub(crate) token_ttl: Option<Duration>,
    pub(crate) keeps_keys: bool,
    metric_label: MetricLabel,
    _guards: ProvedSend,
}

/// The requested lease, before validation.
#[derive(Clone, Copy)]
pub(crate) enum LeaseMode {
    Fixed(Duration),
    Renewed(Duration),
    /// Renewed with the client's default TTL.
    Default(Duration),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Preference {
    Readers,
    Writers,
}

impl LockOptions {
    pub(super) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let name = name.into();
        let key = engine.shared_name(&name);
        if let Ok(key) = &key {
            engine::warn_of_side_key(&engine, key);
        }
        Self {
            key,
            lease: LeaseMode::Default(engine.default_ttl()),
            engine,
            name,
            max_hold: None,
            min_hold: Duration::ZERO,
            outage: engine::DEFAULT_OUTAGE,
            polling: None,
            waiter_ttl: Duration::from_secs(5),
            preference: None,
            owner: None,
            fenced: false,
            token_ttl: None,
            keeps_keys: false,
            metric_label: MetricLabel::NONE,
            _guards: ProvedSend::default(),
        }
    }

    /// Creates the options of a semaphore or latch. Their requests have no lease, so the lifetime
    /// of the idempotency key stands in for one.
    pub(super) fn without_lease(engine: Arc<Engine>, name: &str) -> Self {
        Self {
            lease: LeaseMode::Fixed(IDEMPOTENCY_TTL),
            ..Self::new(engine, name)
        }
    }

    pub(crate) fn set_metric_label(&mut self, label: &str) {
        self.metric_label = self.engine.metric_label(label);
    }

    /// Returns the prefixed name, or an error if it is invalid.
    pub(super) fn key(&self) -> Result<Name> {
        self.key.clone()
    }

    /// Warns if another name has the same job claim and leader record.
    pub(super) fn warn_of_alias(&self, record: &str) {
        if let Ok(name) = &self.key {
            engine::warn_of_alias(&self.engine, name, record);
        }
    }

    /// Implements `Debug` for a handle. It prints only the name, since it can appear in traces.
    pub(super) fn fmt_handle(&self, type_name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct(type_name)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }

    /// Executes the operation that `op` builds from the prefixed name.
    pub(super) async fn execute<O: SingleRequest>(
        &self,
        op: impl FnOnce(Name) -> O,
    ) -> Result<O::Reply> {
        op(self.key()?).execute(&self.engine).await
    }

    /// Acquires the lock, or returns `None` if it stays busy.
    pub(super) fn acquire<'a>(
        &'a self,
        request: &'a AcquireRequest,
        limit: WaitLimit,
    ) -> impl Future<Output = Result<Option<OwnedHold>>> + Send {
        engine::acquire(&self.engine, request, limit)
            .map(|grant| Ok(grant?.map(|grant| grant.hold)))
    }

    /// Returns the keys of a new request that the store must apply only once.
    pub(super) fn request_keys(&self) -> Result<RequestKeys> {
        Ok(RequestKeys::new(
            &self.key()?,
            &self.engine.new_request_id(),
        ))
    }

    pub(super) fn inspect(&self, kind: Kind) -> BoxFuture<'_, Result<Inspected>> {
        Box::pin(async move { engine::admin::inspect_as(&self.engine, kind, &self.key()?).await })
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
            Err(Error::invalid(
                &["owner"],
                format!(
                    "the owner used for lock {:?} belongs to another client; create the owner and \
                     the lock handle from the same client",
                    self.name
                ),
            ))
        }
    }

    /// Rejects the settings that cannot apply to an adopted hold.
    pub(super) fn check_adoptable(&self) -> Result<()> {
        if self.owner.is_some() {
            return Err(Error::invalid(
                &["owner"],
                format!(
                    "cannot adopt lock {:?} with `owner` set; use a handle without an owner",
                    self.name
                ),
            ));
        }
        if !self.min_hold.is_zero() {
            return Err(Error::invalid(
                &["min_hold"],
                format!(
                    "cannot adopt lock {:?} with `min_hold` set, because the time of its \
                     acquisition is unknown; use a handle without `min_hold`",
                    self.name
                ),
            ));
        }
        if self.fenced {
            return Err(Error::invalid(
                &["fenced"],
                format!(
                    "cannot adopt lock {:?} with `fenced` set, because adopting issues no new \
                     fencing token; get the token from the previous holder",
                    self.name
                ),
            ));
        }
        Ok(())
    }

    /// Validates the settings and builds an acquire request.
    pub(super) fn request(&self, kind: Kind) -> Result<AcquireRequest> {
        let max_hold = self.max_hold;
        let term = match self.lease {
            LeaseMode::Fixed(_) if max_hold.is_some() => {
                return Err(Error::invalid(
                    &["max_hold", "lease"],
                    "`max_hold` cannot be combined with `fixed_lease`: it limits renewal, and a \
                     fixed lease is not renewed",
                ));
            }
            LeaseMode::Fixed(lease) => LeaseTerm::Fixed(Ttl::fixed(lease)?),
            LeaseMode::Renewed(ttl) | LeaseMode::Default(ttl) => LeaseTerm::Renewed {
                ttl: Ttl::renewed(ttl)?,
                max_hold,
            },
        };
        if kind.has_lease() {
            self.engine.check_lease(term.ttl())?;
        }
        if max_hold == Some(Duration::ZERO) {
            return Err(Error::invalid(
                &["max_hold"],
                "`max_hold` must be greater than zero",
            ));
        }
        if self.outage.is_zero() {
            return Err(Error::invalid(
                &["outage"],
                "`outage` must be greater than zero",
            ));
        }
        if let Some(backoff) = &self.polling {
            backoff.check()?;
        }
        if let Some(owner) = &self.owner {
            self.check_owner(owner)?;
            if max_hold.is_some() {
                return Err(Error::invalid(
                    &["max_hold", "owner"],
                    "`max_hold` cannot be combined with `owner`, because reentrant acquisitions \
                     share one lease",
                ));
            }
        }
        let mut request = AcquireRequest::new(kind, self.key()?, term);
        request.settings.min_hold = self.checked_min_hold(kind)?;
        // Readers get no token.
        request.settings.fenced = self.fenced && kind != Kind::Read;
        request.settings.expiry = self.checked_expiry(kind)?;
        request.settings.metric_label = self.metric_label;
        request.polling = self.polling.clone();
        request.owner = self.owner.clone();
        let prefers_readers = self.preference == Some(Preference::Readers);
        match kind {
            Kind::Fair => request.waiter_ttl = Some(self.checked_waiter_ttl()?),
            Kind::Write if !prefers_readers => {
                request.waiter_ttl = Some(WaiterTtl::new(WRITE_INTENT_TTL)?);
                request.is_intent_optional = self.preference.is_none();
            }
            // A waiting writer waits for the enclosing read, which waits for this one.
            Kind::Read => {
                request.settings.passes_writers =
                    prefers_readers || engine::is_enclosed(&request.name);
            }
            _ => {}
        }
        engine::warn_of_shared_key(&self.engine, &request);
        Ok(request)
    }

    /// Builds the request for the mutex of an election or a job.
    pub(super) fn long_lived_request(&self) -> Result<AcquireRequest> {
        let mut request = self.request(Kind::Mutex)?;
        request.settings.is_long_lived = true;
        Ok(request)
    }

    fn checked_expiry(&self, kind: Kind) -> Result<Expiry> {
        if self.token_ttl.is_some() && !self.fenced {
            return Err(Error::invalid(
                &["token_ttl"],
                format!(
                    "`token_ttl` is set for lock {:?}, which has no fencing tokens; set `fenced` too",
                    self.name
                ),
            ));
        }
        // The local store removes idle token counters by itself, and needs no clock for that.
        let is_swept = self.engine.directory().is_some() && !matches!(kind, Kind::Permits(_));
        Ok(match self.token_ttl {
            Some(ttl) => Expiry::After(Ttl::of_token(ttl)?),
            None if self.keeps_keys || is_swept => Expiry::Never,
            None => Expiry::IfNew,
        })
    }

    fn checked_min_hold(&self, kind: Kind) -> Result<Option<Ttl>> {
        let min_hold = self.min_hold;
        if min_hold.is_zero() {
            Ok(None)
        } else if min_hold > Ttl::MAX {
            Err(Error::invalid(
                &["min_hold"],
                format!("`min_hold` must be at most 100 years, got {min_hold:?}"),
            ))
        } else if self.owner.is_some() {
            Err(Error::invalid(
                &["min_hold", "owner"],
                "`min_hold` cannot be combined with `owner`, because reentrant acquisitions share \
                 one lease",
            ))
        } else if matches!(kind, Kind::Mutex | Kind::Plain) {
            Ok(Ttl::at_least(min_hold))
        } else {
            Err(Error::invalid(
                &["min_hold"],
                "`min_hold` requires an unfair mutex",
            ))
        }
    }

    fn checked_waiter_ttl(&self) -> Result<WaiterTtl> {
        let ttl = WaiterTtl::new(self.waiter_ttl)?;
        let max_delay = self.polling.as_ref().map(Backoff::max_delay);
        match max_delay.filter(|&delay| delay > ttl.as_duration() / 3) {
            Some(delay) => Err(Error::invalid(
                &["wait", "keep_place"],
                format!(
                    "the maximum poll interval ({delay:?}) must not exceed one third of \
                     `keep_place` ({:?}), or the waiter could lose its queue position",
                    ttl.as_duration()
                ),
            )),
            None => Ok(ttl),
        }
    }
}
