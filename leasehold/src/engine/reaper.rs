//! The reaper: owns every release that nobody awaits.

mod errand;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tracing::{Instrument, Span};

use super::release::Retry;
use super::{Claim, Hold, Shared, Tenure};
use crate::error::Error;
use crate::model::Timestamp;
use crate::store::{Boxed, Outcome};
use crate::sync::task::{self, JoinSet};

/// Where releases are left. Sending needs no runtime, never blocks and never fails.
#[derive(Clone, Debug)]
pub(crate) struct Debts {
    works: mpsc::UnboundedSender<Work>,
    owed: Arc<Books>,
}

/// The tally, for who counts and who waits.
#[derive(Debug, Default)]
struct Books(watch::Sender<Tally>);

impl Books {
    /// Most of the time nobody waits for an end of the debts, and then telling is for nothing. Who
    /// begins to wait reads the tally first.
    fn change(&self, change: impl FnOnce(&mut Tally)) {
        self.0.send_if_modified(|tally| {
            change(tally);
            self.0.receiver_count() > 0
        });
    }
}

/// How many releases are owed, and how the others ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) owed: usize,
    /// Requests that somebody awaits: if dropped, each becomes a debt.
    pub(crate) asking: usize,
    pub(crate) released: usize,
    pub(crate) abandoned: usize,
}

/// What the reaper is given.
enum Work {
    /// With the span of its release, if that has begun.
    Debt(Debt, Span),
    /// Runs to its end, whoever awaits it.
    Order(Boxed<'static, ()>),
}

/// What may still be at the store.
#[derive(Debug)]
pub(super) enum Debt {
    Claim(Claim),
    Hold(Arc<Hold>),
    /// Steps down to what is still needed.
    Step(Arc<Tenure>),
}

/// A release that the reaper takes over when this is dropped before it is settled.
#[derive(Debug)]
pub(crate) struct Owed<'a> {
    debts: &'a Debts,
    debt: Option<Debt>,
    /// Until then, so that a close waits for the answer. Dropped after the hold was left.
    _asking: Asking,
}

/// A request that is out and becomes a debt if it is dropped; over when this is dropped.
#[derive(Debug)]
pub(crate) struct Asking(Arc<Books>);

impl Drop for Asking {
    fn drop(&mut self) {
        self.0.change(|tally| tally.asking -= 1);
    }
}

impl Debts {
    /// Lets [`Debts::paid`] wait for a request that is about to be sent.
    pub(crate) fn asking(&self) -> Asking {
        self.owed.change(|tally| tally.asking += 1);
        Asking(Arc::clone(&self.owed))
    }

    /// Leaves a hold that nobody will release.
    pub(crate) fn leave(&self, hold: &Arc<Hold>) {
        self.send(Debt::Hold(Arc::clone(hold)));
    }

    /// Leaves a claim that may or may not have become a hold.
    pub(crate) fn leave_claim(&self, claim: Claim) {
        claim.apart().for_each(|one| self.send(Debt::Claim(one)));
    }

    /// Leaves the hold unless the caller settles it first.
    pub(crate) fn owe(&self, hold: &Arc<Hold>) -> Owed<'_> {
        self.owed(Debt::Hold(Arc::clone(hold)))
    }

    /// Leaves a step of a hold that others have entered, too.
    pub(crate) fn leave_step(&self, tenure: &Arc<Tenure>) {
        self.send(Debt::Step(Arc::clone(tenure)));
    }

    /// Leaves the step unless the caller settles it first.
    pub(crate) fn owe_step(&self, tenure: &Arc<Tenure>) -> Owed<'_> {
        self.owed(Debt::Step(Arc::clone(tenure)))
    }

    fn owed(&self, debt: Debt) -> Owed<'_> {
        Owed {
            debts: self,
            debt: Some(debt),
            _asking: self.asking(),
        }
    }

    pub(crate) fn tally(&self) -> Tally {
        *self.owed.0.borrow()
    }

    /// Returns when nothing is owed, nor can come to be.
    pub(crate) async fn paid(&self) {
        let _ = self
            .owed
            .0
            .subscribe()
            .wait_for(|tally| tally.owed == 0 && tally.asking == 0)
            .await;
    }

    /// Has an order run to its end. Nothing comes of it if the runtime has ended.
    pub(crate) fn order(&self, order: impl Future<Output = ()> + Send + 'static) {
        let _ = self.works.send(Work::Order(Box::pin(order)));
    }

    fn send(&self, debt: Debt) {
        self.owed.change(|tally| tally.owed += 1);
        self.queue(debt, Span::none());
    }

    /// For a debt that is counted already.
    fn queue(&self, debt: Debt, span: Span) {
        if self.works.send(Work::Debt(debt, span)).is_err() {
            // The runtime has ended: the TTL is what is left.
            self.owed.change(|tally| {
                tally.owed -= 1;
                tally.abandoned += 1;
            });
        }
    }
}

impl Owed<'_> {
    pub(crate) fn settled(mut self) {
        self.debt = None;
    }
}

impl Drop for Owed<'_> {
    fn drop(&mut self) {
        if let Some(debt) = self.debt.take() {
            self.debts.send(debt);
        }
    }
}

impl Debt {
    pub(super) fn claim(&self) -> &Claim {
        match self {
            Self::Claim(claim) => claim,
            Self::Hold(hold) => &hold.claim,
            Self::Step(tenure) => &tenure.hold.claim,
        }
    }

    /// How long the store may keep it from now on.
    fn ttl(&self) -> Duration {
        match self {
            Self::Claim(claim) => claim.term.ttl(),
            Self::Hold(hold) => hold.longest(),
            Self::Step(tenure) => tenure.hold.longest(),
        }
        .as_duration()
    }
}

/// A debt that its runtime did not let anybody pay: on this machine, too, the TTL is what is left,
/// whoever still has a lease of the hold.
impl Drop for Debt {
    fn drop(&mut self) {
        match self {
            Self::Claim(_) | Self::Hold(_) => self.claim().settle(),
            // Others are still in.
            Self::Step(_) => {}
        }
    }
}

/// The task that pays the debts.
pub(crate) struct Reaper;

impl Reaper {
    /// Starts the task. It ends when every [`Debts`] is dropped and nothing is owed.
    pub(crate) fn start(shared: Arc<Shared>) -> Debts {
        let (works, mut debts) = mpsc::unbounded_channel();
        let owed = Arc::new(Books::default());
        let tally = Arc::clone(&owed);
        task::spawn(async move {
            let mut payments = JoinSet::new();
            loop {
                tokio::select! {
                    debt = debts.recv() => match debt {
                        Some(Work::Order(order)) => drop(payments.spawn(order)),
                        Some(Work::Debt(debt, begun)) => {
                            // After a step, others are still in.
                            let begins = begun.is_none() && !matches!(debt, Debt::Step(_));
                            let span = match begins {
                                true => shared.observer.releasing(debt.claim()),
                                false => begun,
                            };
                            let (shared, tally) = (Arc::clone(&shared), Arc::clone(&tally));
                            let payment = pay(shared, debt, tally, span.clone());
                            payments.spawn(payment.instrument(span));
                        }
                        None => break,
                    },
                    Some(_) = payments.join_next() => {}
                }
            }
            while payments.join_next().await.is_some() {}
        });
        Debts { works, owed }
    }
}

async fn pay(shared: Arc<Shared>, debt: Debt, tally: Arc<Books>, span: Span) {
    let retries = async {
        match &debt {
            Debt::Step(tenure) => step(&shared, tenure, debt.ttl()).await,
            Debt::Claim(_) | Debt::Hold(_) => free(&shared, debt.claim(), debt.ttl()).await,
        }
    };
    let paid = tokio::select! {
        biased;
        paid = retries => paid,
        // Permits without a lease never expire, so their rollback keeps all of its retries.
        () = shared.close_timeout(), if debt.claim().kind.leases() => false,
    };
    if !matches!(debt, Debt::Step(_)) {
        let outcome = if paid { "freed" } else { "unanswered" };
        shared
            .observer
            .released(debt.claim(), &span, "reaper", outcome);
    }
    tally.change(|tally| {
        tally.owed -= 1;
        if paid {
            tally.released += 1;
        } else {
            tally.abandoned += 1;
        }
    });
}

/// Brings a count that is too high down to what is needed.
async fn step(shared: &Shared, tenure: &Tenure, ttl: Duration) -> bool {
    let end = shared.clock.now().after(ttl);
    let paid = match tenure.pay(shared, end).await {
        Ok(()) => tenure.exorcise(shared, end).await,
        Err(error) => Err(error),
    };
    if let Err(error) = &paid {
        let lock = tenure.hold.claim.name.as_str();
        tracing::warn!(lock, %error,
            "cannot decrement the hold count; the final release will clear it");
    }
    paid.is_ok()
}

/// Frees whatever there may be of a claim.
async fn free(shared: &Shared, claim: &Claim, ttl: Duration) -> bool {
    let mut paid = release(shared, claim, ttl).await;
    if claim.in_flight.unanswered().is_some() {
        paid |= exorcise(shared, claim, ttl).await;
    }
    claim.settle();
    paid
}

/// Releases, again and again while the store is away, as long as the TTL may keep the hold.
async fn release(shared: &Shared, claim: &Claim, ttl: Duration) -> bool {
    let end = shared.clock.now().after(ttl);
    let mut retry = Retry::default();
    loop {
        let error = match claim.release(&shared.store, end).await {
            Outcome::Done(_) => return true,
            Outcome::NotExecuted(Error::Closed(_)) => return false,
            Outcome::NotExecuted(error) if !error.is_retryable() => {
                tracing::warn!(lock = claim.name.as_str(), %error,
                    "release rejected; the lock may stay held until its lease expires");
                return false;
            }
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => error,
        };
        if retry.pause(shared.clock, end, error).await.is_err() {
            return false;
        }
    }
}

/// Repeats a release: a delayed acquire may run before the store has killed its connection, or
/// later if the server refuses `CLIENT KILL`. Returns whether the last release was answered.
async fn exorcise(shared: &Shared, claim: &Claim, ttl: Duration) -> bool {
    let begun = shared.clock.now();
    let mut answered = false;
    let second = Duration::from_secs(1).min(ttl / 3);
    for moment in [
        begun,
        begun.after(second),
        begun.after((second * 3).min(ttl / 2)),
    ] {
        shared.clock.sleep_until(moment).await;
        let until: Timestamp = shared.clock.now().after(shared.limits.call);
        let outcome = claim.release(&shared.store, until).await;
        answered = matches!(outcome, Outcome::Done(_));
    }
    answered
}
