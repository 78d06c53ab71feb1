//! Guards: a hold of a lock, in your hands.
//!
//! All guards are one type, [`Guard`], that says by its parameter of what it is a hold.

use std::fmt;
use std::fs::File;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use crate::engine::{Core, Grant, Hold, Kind, Patience, Request, Stake};
use crate::error::{Error, Result};
use crate::model::{HoldId, LeaseTerm, Stay, Token, Ttl};
use crate::op::renew::Renewal;

/// A hold of a [`Mutex`](crate::Mutex), given back when dropped. See [`Guard`].
pub type MutexGuard = Guard<Exclusive>;

/// A hold of the read side of a [`RwLock`](crate::RwLock), given back when dropped. See [`Guard`].
pub type ReadGuard = Guard<Reading>;

/// A hold of the write side of a [`RwLock`](crate::RwLock), given back when dropped. See [`Guard`].
pub type WriteGuard = Guard<Writing>;

/// One or several permits of a [`PermitSemaphore`](crate::PermitSemaphore), given back when
/// dropped. See [`Guard`].
pub type Permit = Guard<Leased>;

/// Marks the guards of a [`Mutex`](crate::Mutex).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "nobody has a value of it")]
pub enum Exclusive {}

/// Marks the guards of a [`PermitSemaphore`](crate::PermitSemaphore).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "nobody has a value of it")]
pub enum Leased {}

/// Marks the guards of readers.
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "nobody has a value of it")]
pub enum Reading {}

/// Marks the guards of writers.
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "nobody has a value of it")]
pub enum Writing {}

/// Marks the guards that a [`MultiGuard`](crate::MultiGuard) keeps, of whatever kind.
#[derive(Debug)]
pub(super) enum Any {}

/// Of what a guard is a hold. Nothing else implements it.
pub trait Side: Named {}

impl Side for Any {}
impl Side for Exclusive {}
impl Side for Leased {}
impl Side for Reading {}
impl Side for Writing {}

impl Named for Any {
    const NAME: &'static str = "Guard";
}

impl Named for Exclusive {
    const NAME: &'static str = "MutexGuard";
}

impl Named for Leased {
    const NAME: &'static str = "Permit";
}

impl Named for Reading {
    const NAME: &'static str = "ReadGuard";
}

impl Named for Writing {
    const NAME: &'static str = "WriteGuard";
}

use sealed::Named;

#[expect(unnameable_types, reason = "that is what seals the trait")]
mod sealed {
    pub trait Named: 'static {
        /// How the guard prints itself.
        const NAME: &'static str;
    }
}

/// A hold of a lock, given back when dropped.
///
/// It guards no data: a lock over a network can be lost while you hold it. Watch [`lost`]
/// or work inside [`with`], and let the resource check a token where a late write does harm.
///
/// # Release
///
/// In order of preference: [`with`] releases and reports; [`release`] reports; dropping the guard
/// stops the renewal at once and queues the release, which a task of the client sends. Dropping
/// needs no runtime, never blocks and never fails. If the client's runtime has ended, the lock
/// stays until its TTL. Several guards of one hold come from [`reenter`]; the last one releases.
///
/// [`lost`]: Self::lost
/// [`with`]: crate::Mutex::with
/// [`release`]: Self::release
/// [`reenter`]: Self::reenter
#[must_use = "the lock is given back when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct Guard<S: Side> {
    held: Arc<Held>,
    side: PhantomData<fn() -> S>,
}

/// What all guards of one hold share. The last one to go leaves the hold to the reaper.
struct Held {
    core: Arc<Core>,
    /// What is to be given back.
    part: Option<Part>,
    /// The hold, for those who only look.
    seen: Arc<Hold>,
}

/// Which part of a hold its guards have.
enum Part {
    Whole(Arc<Hold>),
    /// One entry of a named owner; gives itself back.
    Entry(Stake),
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(Part::Whole(hold)) = self.part.take() {
            self.core.leave(&hold);
        }
    }
}

impl<S: Side> Guard<S> {
    pub(crate) fn new(core: Arc<Core>, Grant { hold, stake, .. }: Grant) -> Self {
        let seen = Arc::clone(&hold);
        let part = Some(stake.map_or(Part::Whole(hold), Part::Entry));
        Self::of(Arc::new(Held { core, part, seen }))
    }

    /// A guard for each hold that was got in one step.
    pub(super) fn each(core: &Arc<Core>, mut grant: Grant) -> Vec<Self> {
        let along = std::mem::take(&mut grant.along);
        let along = along.into_iter().map(|hold| Grant::of(hold, None));
        let grants = std::iter::once(grant).chain(along);
        grants
            .map(|grant| Self::new(Arc::clone(core), grant))
            .collect()
    }

    pub(super) fn hold(&self) -> &Arc<Hold> {
        &self.held.seen
    }

    fn of(held: Arc<Held>) -> Self {
        let side = PhantomData;
        Self { held, side }
    }

    /// Gives the lock back, and says whether it was held all the while.
    ///
    /// Repeats the request while no answer comes, for as long as the client's call timeout. After
    /// that, the client goes on trying in the background for as long as the TTL may keep the lock.
    /// A release whose answer got lost and that finds nothing when repeated counts as released; if
    /// somebody broke the lock in just that moment, you are not told.
    ///
    /// With other guards from [`reenter`](Self::reenter) around, this one just goes. With other
    /// entries of its [owner](crate::Owner) around, it takes one off the count at the store.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if the hold had ended before. [`Error::Timeout`], [`Error::Unavailable`]
    /// and [`Error::Refused`] if the store did not take the release yet. [`Error::Closed`] after
    /// the client was closed: the client still releases the lock in the background, and retries
    /// for one call timeout.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses the answer, not the release: the client finishes it.
    pub async fn release(self) -> Result<()> {
        let Some(mut last) = Arc::into_inner(self.held) else {
            return Ok(());
        };
        let core = Arc::clone(&last.core);
        match last.part.take() {
            Some(Part::Whole(hold)) => core.release(hold).await,
            Some(Part::Entry(stake)) => stake.leave().await,
            None => Ok(()),
        }
    }

    /// Whether the hold is inside its lease, so that nobody else can have the lock.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease().is_held()
    }

    /// Returns when the hold is lost; at once if it is lost already.
    ///
    /// Lost means: the store said so, or the lease ran out without a renewal. It is latched.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn lost(&self) {
        self.held.seen.lost().await;
    }

    /// The lease, to be passed to whoever works under this hold.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::of(&self.held.seen)
    }

    /// Runs `work` until it is done or the hold is lost; then `work` is dropped.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] when the hold was lost first.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// let client = leasehold::Client::memory();
    /// let guard = client.mutex("report").lock().await?;
    /// let sum = guard.while_held(async { 40 + 2 }).await?;
    /// assert_eq!(sum, 42);
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        self.lease().while_held(work).await
    }

    /// Runs `work` as [`while_held`](Self::while_held), and gives the lock back. A release that the
    /// store has not answered yet is no error.
    pub(super) async fn over<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        let lease = self.lease();
        let done = lease.while_held(work(lease.clone())).await?;
        match self.release().await {
            Err(Error::Lost(reason)) => Err(Error::Lost(reason)),
            Ok(()) | Err(_) => Ok(done),
        }
    }

    /// The name of the lock, as its [`Mutex`](crate::Mutex::name) has it.
    #[must_use]
    pub fn name(&self) -> &str {
        let (core, name) = (&self.held.core, self.held.seen.claim.name.as_str());
        let prefix = core.prefix().unwrap_or_default();
        name.strip_prefix(prefix).unwrap_or(name)
    }

    /// The identity of this hold, as it stands at the store.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        &self.held.seen.claim.id
    }

    /// The fencing token of this hold; none unless the mutex was [`fenced`](crate::Mutex::fenced).
    ///
    /// It stays the same for as long as the hold lasts, also in what [`reenter`](Self::reenter)
    /// gives, and is still told after a loss: a write that carries it is then refused by a
    /// resource that has seen the next one's.
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.held.seen.token
    }

    /// Lets a fixed lease last for `lease` from now. Never shortens it.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] for a lease that is renewed anyway or a length that cannot work;
    /// [`Error::Lost`] if the hold has ended. After [`Error::Timeout`] or [`Error::Unavailable`]
    /// the lease may or may not have been extended; it is [uncertain] until the next answer.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the lease as it was or extended; only the former is relied upon.
    ///
    /// [uncertain]: crate::LeaseState::Uncertain
    pub async fn extend(&self, lease: Duration) -> Result<()> {
        extend(&self.held.core, &self.held.seen, lease).await
    }

    /// Asks the store whether it has the hold.
    async fn look(&self) -> Result<()> {
        let (core, hold) = (&self.held.core, &self.held.seen);
        let renewal = Renewal {
            name: hold.claim.name.clone(),
            hold: hold.claim.id.clone(),
            ttl: None,
        };
        let look = core
            .shared
            .renew(hold.claim.kind, renewal, core.call_limit());
        if !core.shared.life.while_open(look).await? {
            hold.lose("the store no longer had it");
        }
        hold.loss()
            .map_or(Ok(()), |reason| Err(Error::Lost(reason)))
    }

    /// Another guard of the same hold. The lock is given back when the last one goes.
    ///
    /// This is re-entry by showing that you hold: nothing is sent, and the count at the store
    /// stays as it is. A second [`lock`](crate::Mutex::lock) would wait for the first.
    pub fn reenter(&self) -> Self {
        Self::of(Arc::clone(&self.held))
    }

    /// Lets the hold go on without this client: it is no longer renewed, lives by its TTL alone,
    /// and nobody releases it on drop. Returns its identity.
    ///
    /// Other guards of the same hold no longer release it either, those of its owner included.
    #[must_use]
    pub fn forget(self) -> HoldId {
        let hold = &self.held.seen;
        self.held.core.forget(hold);
        hold.claim.id.clone()
    }

    /// On the local store, a descriptor whose OS lock keeps this hold alive, for a child process
    /// to inherit: the hold then lasts until the child has closed it, too. None on other stores.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] if the descriptor cannot be copied.
    pub fn hold_file(&self) -> Result<Option<File>> {
        self.held
            .seen
            .claim
            .binding
            .as_ref()
            .map(|binding| binding.share())
            .transpose()
    }

    /// As [`release`](Self::release), unless another process still has the [hold file] open: then
    /// the lock stays until that process closes it. Whether it stays.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    ///
    /// [hold file]: Self::hold_file
    pub async fn hand_over(self) -> Result<bool> {
        let hold = &self.held.seen;
        let inherited = |binding: &crate::store::Binding| binding.yield_to_others();
        if hold.loss().is_none() && hold.claim.binding.as_ref().is_some_and(inherited) {
            hold.detach();
            self.held.core.shared.presence.leaves(hold.end());
            self.held.core.end(hold);
            return Ok(true);
        }
        self.release().await.map(|()| false)
    }
}

/// Lets a fixed lease last for `lease` from now; see [`Guard::extend`].
pub(super) async fn extend(core: &Arc<Core>, hold: &Arc<Hold>, lease: Duration) -> Result<()> {
    let ttl = Ttl::fixed(lease)?;
    if matches!(hold.term(), LeaseTerm::Renewed { .. }) {
        return Err(Error::config("a renewed lease is not extended by hand"));
    }
    if let Some(reason) = hold.loss() {
        return Err(Error::Lost(reason));
    }
    let (name, id) = (hold.claim.name.clone(), hold.claim.id.clone());
    let renewal = Renewal {
        name,
        hold: id,
        ttl: Some(ttl),
    };
    hold.may_last(ttl);
    let asked = core.shared.clock.now();
    let until = core.call_limit().min(hold.deadline());
    let call = core.shared.renew(hold.claim.kind, renewal, until);
    match core.shared.life.while_open(call).await {
        Ok(true) => {
            hold.confirmed(asked, Some(ttl));
            core.shared.watch(hold, core.shared.clock.now());
        }
        Ok(false) => hold.lose("the store no longer had it"),
        Err(error) => {
            hold.distrust();
            if !matches!(error, Error::Closed(_)) {
                core.shared.watch(hold, core.shared.clock.now());
            }
            return hold
                .loss()
                .map_or(Err(error), |reason| Err(Error::Lost(reason)));
        }
    }
    hold.loss()
        .map_or(Ok(()), |reason| Err(Error::Lost(reason)))
}

impl WriteGuard {
    /// Becomes a read hold with the same lease, and lets other readers in.
    ///
    /// Nobody writes in between.
    ///
    /// With other guards or entries of the same write hold around, that one stays until they go,
    /// and so others stay out. A [`max_hold`](crate::RwLock::max_hold) counts anew.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if either hold ended meanwhile; otherwise as
    /// [`try_read`](crate::RwLock::try_read). After an error nothing is held: what was is given
    /// back in the background.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives both holds back.
    pub async fn downgrade(self) -> Result<ReadGuard> {
        let (core, hold) = (Arc::clone(&self.held.core), &self.held.seen);
        if let Some(reason) = hold.loss() {
            return Err(Error::Lost(reason));
        }
        let owner = match &self.held.part {
            Some(Part::Entry(stake)) => stake.owner().cloned(),
            Some(Part::Whole(_)) | None => None,
        };
        let request = Request {
            kind: Kind::Read,
            fenced: false,
            name: hold.claim.name.clone(),
            term: match hold.term() {
                LeaseTerm::Fixed(_) => LeaseTerm::Fixed(hold.kept()),
                renewed @ LeaseTerm::Renewed { .. } => renewed,
            },
            polls: None,
            owner,
            place: Stay::new(Duration::from_secs(5))?, // which no reader takes
            along: vec![],
            downgrades: Some(Box::new(hold.claim.id.clone())),
        };
        let Some(grant) = core.acquire(&request, Patience::Once).await? else {
            return Err(Error::Lost("the store no longer had it"));
        };
        let reader = ReadGuard::new(core, grant);
        if Arc::strong_count(&self.held) > 1 {
            // With other guards around a release asks nobody.
            self.look().await?;
        }
        if let Err(Error::Lost(reason)) = self.release().await {
            return Err(Error::Lost(reason));
        }
        // The answer may have taken longer than the lease.
        match reader.held.seen.loss() {
            Some(reason) => Err(Error::Lost(reason)),
            None => Ok(reader),
        }
    }
}

impl<S: Side> fmt::Debug for Guard<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hold = &self.held.seen;
        f.debug_struct(S::NAME)
            .field("name", &hold.claim.name)
            .field("hold", &hold.claim.id)
            .field("remaining", &hold.remaining())
            .finish()
    }
}
