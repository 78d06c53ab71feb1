//! The acquire loop: try, listen, try again, sleep until woken.

pub(crate) mod bid;
mod call;
mod grant;
mod place;
mod under;

use std::sync::Arc;
use std::time::Duration;

use super::attendance::Place;
use super::chance::random;
use super::hub::{Listening, Woken};
use super::observe::Cause;
use super::queue::{self, Turn, Word};
use super::reaper::Asking;
use super::release::Retry;
use super::tenure::Post;
use super::{Claim, Core, Grant, Patience, Request, Stake};
use crate::error::{Error, Refusal, Result};
use crate::model::{Backoff, HoldId, Name, Timestamp};
use crate::op::mutex::Acquired;
use crate::planted::{Fault, planted};
use crate::store::{Boxed, Outcome};

use call::Call;

/// How long to wait for a holder that has no TTL before looking again.
const LOOK: Duration = Duration::from_secs(30);
/// How long to wait for a subscription before looking without one.
const DEAF: Duration = Duration::from_secs(1);
/// How often to look where holders may announce nothing.
const SILENT: Backoff =
    Backoff::exponential(Duration::from_millis(20), Duration::from_millis(250), 2);
/// How often one who wants several locks goes from line to line before that is said to be in vain.
const MOVES: u32 = 8;
/// Servers count expiry in whole milliseconds.
const TICK: Duration = Duration::from_millis(1);

impl Core {
    /// Takes the lock, or says that it is busy. Of several locks it may also be said, before the
    /// patience is at its end, that they are never free at one time.
    ///
    /// Boxed, so that it is compiled here, and not again in every program that takes a lock.
    pub(crate) fn acquire<'a>(
        self: &'a Arc<Self>,
        request: &'a Request,
        patience: Patience,
    ) -> Boxed<'a, Result<Option<Grant>>> {
        Box::pin(self.take(request, patience))
    }

    async fn take(
        self: &Arc<Self>,
        request: &Request,
        patience: Patience,
    ) -> Result<Option<Grant>> {
        self.shared.life.check()?;
        let mut acquisition = Acquisition::new(self, request, patience);
        let mut call = Call::begin(&acquisition);
        acquisition.see_through(&mut call.acquiring).await
    }
}

/// One call that takes a lock. Whatever it leaves behind when dropped, the reaper gets.
struct Acquisition<'a> {
    core: &'a Arc<Core>,
    request: &'a Request,
    /// In whose line it stands: of several locks, the one that was busy last.
    front: &'a Name,
    patience: Patience,
    begun: Timestamp,
    limit: Timestamp,
    /// Boxed, since the many who only stand in line have none.
    claim: Option<Box<Claim>>,
    /// The claim's place in a queue at the store.
    place: Option<Box<Place>>,
    /// Where the owner holds or will hold, if there is an owner.
    post: Option<Arc<Post>>,
    /// The right to enter what the owner holds.
    stake: Option<Stake>,
    /// The write hold that was shown last, for a reader to be let in.
    shown: Option<Box<HoldId>>,
    /// While a request is out. Dropped after claim and stake were left to the reaper.
    asking: Option<Asking>,
    /// Since when every answer is missing.
    failing: Option<Timestamp>,
    retry: Retry,
    tries: u32,
    /// How often another lock than the one it waited for was busy.
    moves: u32,
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        self.abandon();
    }
}

impl<'a> Acquisition<'a> {
    fn new(core: &'a Arc<Core>, request: &'a Request, patience: Patience) -> Self {
        let now = core.shared.clock.now();
        let limit = match patience {
            Patience::Once => now.after(core.shared.limits.call),
            Patience::For(wait) => now.after(wait),
            Patience::Outage(_) => Timestamp::NEVER,
        };
        let (claim, place, stake, asking, failing) = (None, None, None, None, None);
        let shown = None;
        let Request { kind, name, .. } = request;
        let post = |owner| core.tenures.post(owner, *kind, name);
        let post = request.owner.as_ref().map(post);
        let (retry, tries, moves) = (Retry::default(), 0, 0);
        Self {
            core,
            request,
            front: name,
            patience,
            begun: now,
            limit,
            claim,
            place,
            post,
            stake,
            shown,
            asking,
            failing,
            retry,
            tries,
            moves,
        }
    }

    /// Gives the claim to the reaper if anything of it may be, or come to be, at the store.
    fn abandon(&mut self) {
        // Kept until the reaper has the claim.
        let place = self.place.take();
        let Some(claim) = self.claim.take() else {
            return;
        };
        let left = place.is_some() || claim.in_flight.unanswered().is_some();
        if left && !planted(Fault::DroppedClaimStays) {
            self.core.debts.leave_claim(*claim);
        } else {
            claim.settle();
        }
    }

    async fn run(&mut self) -> Result<Option<Grant>> {
        // No copy of the clock: whoever waits has all this.
        let shared = &self.core.shared;
        let waits = !matches!(self.patience, Patience::Once);
        let mut turn = None;
        loop {
            let name = self.front;
            if self.is_open() {
                // Who holds already waits for nobody.
                turn = None;
            } else if waits && turn.is_none() {
                turn = self.core.queue.free(self.line(), shared.clock, self.limit);
                if turn.is_some() {
                    continue;
                }
                let (limit, outage) = (self.limit, self.patience.outage());
                let line = self.line();
                // Boxed, since who asks once stands in no line.
                let standing = Box::pin(self.core.queue.turn(line, shared.clock, limit, outage));
                turn = tokio::select! {
                    biased;
                    () = self.opened() => continue,
                    turn = shared.observer.waiting(name, standing) => turn?,
                };
                if turn.is_none() {
                    break;
                }
            }
            let known = turn.as_mut().and_then(|turn| turn.busy_until(shared.clock));
            let late = |turn: &Turn| turn.is_too_late(shared.clock, self.limit);
            if known.is_none() && turn.as_ref().is_some_and(late) {
                break;
            }
            let busy_until = match known {
                Some(until) => until,
                // Boxed, so that the many who only stand in line stay small.
                None => match Box::pin(self.attempt(turn.as_mut())).await? {
                    Attempt::Held(grant) => return Ok(Some(grant)),
                    Attempt::Busy(_) if !waits => break,
                    Attempt::Busy(until) => until,
                    Attempt::Late => break,
                    Attempt::Again => continue,
                    Attempt::Elsewhere if !waits || self.moves == MOVES => break,
                    Attempt::Elsewhere => {
                        self.moves += 1;
                        // Whoever is next in this line looks for itself.
                        turn = None;
                        continue;
                    }
                },
            };
            // What the owner held was lost just now: it has to stand in line after all.
            let Some(turn) = turn.as_mut() else {
                continue;
            };
            // Boxed for the same reason.
            let wait = Box::pin(self.wait(turn, busy_until));
            if !shared.observer.waiting(name, wait).await {
                break;
            }
        }
        if self.place.is_some() {
            Box::pin(self.give_up()).await;
        }
        Ok(None)
    }

    /// The line of those who wait for the same in the same way.
    fn line(&self) -> queue::Key {
        queue::Key {
            kind: self.request.kind,
            name: self.front.clone(),
            polls: self.request.polls.clone(),
        }
    }

    /// Asks once.
    async fn attempt(&mut self, mut turn: Option<&mut Turn>) -> Result<Attempt> {
        let core = Arc::clone(self.core);
        let clock = core.shared.clock;
        self.inherit_outage(turn.as_deref());
        let begun = clock.now();
        // No longer than other calls, so that those in line hear of a silence.
        let until = self.until(begun).min(begun.after(core.shared.limits.call));
        self.asking = Some(self.core.debts.asking());
        // After that, so that a close either waits for this request or is seen here.
        core.shared.life.check()?;
        let post = self.post.clone();
        let opening = match &post {
            Some(post) => match post.opening(clock, until).await {
                Ok(opening) => Some(opening),
                // Another call of this owner has no answer yet.
                Err(error) => return self.failed(begun, error, None).await,
            },
            None => None,
        };
        if self.stakes() {
            drop(opening);
            // Boxed, since most calls have no owner.
            return Box::pin(self.enter(until)).await;
        }
        let (under, claim) = (self.shows(), self.claim()?);
        let asked = clock.now();
        if let Some(turn) = turn.as_deref_mut() {
            turn.asks(asked);
        }
        let outcome = claim.acquire(&core.shared.store, under, until).await;
        let (answered, settled) = (clock.now(), claim.in_flight.unanswered().is_none());
        let asking = self.asking.take_if(|_| settled);
        if let (Some(turn), Outcome::Done(_)) = (turn.as_deref_mut(), &outcome) {
            turn.answered(asked, answered);
        }
        match outcome {
            Outcome::Done(Acquired::Held(token)) => {
                let granted = self.granted(asked, answered, token)?;
                // Only now: a close finds the hold watched, or left to the reaper.
                drop(asking);
                let Some(grant) = granted else {
                    drop(opening);
                    let why = "the lease expired before the reply arrived; use a longer lease";
                    return self.failed(asked, Error::unavailable(why), turn).await;
                };
                if let Some(turn) = turn {
                    turn.is_busy(asked.after(self.request.term.ttl().as_duration()));
                }
                Ok(Attempt::Held(grant))
            }
            Outcome::Done(Acquired::Busy(left)) => {
                self.is_busy();
                let left = left.map_or(LOOK, |left| left + TICK);
                Ok(Attempt::Busy(answered.after(left)))
            }
            Outcome::Done(Acquired::Elsewhere(number)) => Ok(self.elsewhere(number)),
            Outcome::Done(Acquired::Gone) => self.gone(),
            Outcome::NotExecuted(error) if !self.request.along.is_empty() && answered < until => {
                // On this error, the multi-lock acquires its members one by one.
                Err(Error::protocol(error.to_string()))
            }
            Outcome::NotExecuted(error) if !worth_waiting(&error) => Err(error),
            // Asked too late for an answer, or to be asked at all; just before, the lock was busy.
            Outcome::Unknown(Error::Timeout(_))
            | Outcome::NotExecuted(Error::Unavailable { .. })
                if answered >= self.limit
                    && turn
                        .as_deref_mut()
                        .is_some_and(|turn| turn.was_late(asked, answered)) =>
            {
                Ok(Attempt::Late)
            }
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => {
                drop((asking, opening));
                self.failed(asked, error, turn).await
            }
        }
    }

    /// Counts an outage that began while this caller was queued behind another waiter.
    fn inherit_outage(&mut self, turn: Option<&Turn>) {
        if let (None, Some(turn)) = (self.failing, turn) {
            self.failing = turn.failing_since().map(|since| since.max(self.begun));
        }
    }

    /// Whether the owner holds, so that it may enter again.
    fn is_open(&self) -> bool {
        self.post.as_ref().is_some_and(|post| post.is_open())
    }

    /// Returns when the owner holds; never without an owner.
    async fn opened(&self) {
        match &self.post {
            Some(post) => Box::pin(post.opened(None)).await,
            None => std::future::pending().await,
        }
    }

    /// Takes a right to enter what the owner holds. False if it holds nothing.
    fn stakes(&mut self) -> bool {
        let Some(post) = &self.post else { return false };
        let usable = |stake: &Stake| stake.hold().is_some_and(|hold| hold.is_usable());
        if !self.stake.as_ref().is_some_and(usable) {
            self.stake = post.stake(self.core);
        }
        if self.stake.is_none() {
            post.clear(self.core);
            return false;
        }
        // What was asked for before somebody else of this owner got it.
        self.abandon();
        true
    }

    /// Enters once what the owner holds.
    async fn enter(&mut self, until: Timestamp) -> Result<Attempt> {
        let asked = self.core.shared.clock.now();
        let Some(stake) = self.stake.take() else {
            return Ok(Attempt::Again);
        };
        // Dropped in the middle it steps back.
        let outcome = stake.rise(self.request.term, until).await;
        match (outcome, stake.hold().cloned()) {
            (Outcome::Done(true), Some(hold)) => {
                self.asking = None;
                let stake = Some(stake);
                Ok(Attempt::Held(Grant::of(hold, stake)))
            }
            // It was lost: the next try starts anew.
            (Outcome::Done(_), _) => Ok(Attempt::Again),
            (Outcome::NotExecuted(error), _) if !worth_waiting(&error) => Err(error),
            (Outcome::NotExecuted(error) | Outcome::Unknown(error), _) => {
                // With the request still out for a close, which waits until the stake is gone.
                self.stake = Some(stake);
                self.failed(asked, error, None).await
            }
        }
    }

    /// No answer, or a refusal that may pass: pauses, or gives up with the error.
    async fn failed(
        &mut self,
        asked: Timestamp,
        error: Error,
        turn: Option<&mut Turn>,
    ) -> Result<Attempt> {
        let since = *self.failing.get_or_insert(asked);
        if let Some(turn) = turn {
            turn.tell(Word::Failed(error.clone(), since));
        }
        let clock = self.core.shared.clock;
        let until = self.until(clock.now());
        self.retry.pause(clock, until, error).await?;
        Ok(Attempt::Again)
    }

    /// Until when the store may stay away.
    fn until(&self, now: Timestamp) -> Timestamp {
        match self.patience {
            Patience::Once | Patience::For(_) => self.limit,
            Patience::Outage(outage) => self.failing.unwrap_or(now).after(outage),
        }
    }

    /// Sleeps until the lock may be free. Whether the caller still wants it then.
    async fn wait(&mut self, turn: &mut Turn, busy_until: Timestamp) -> bool {
        let clock = self.core.shared.clock;
        let Some(seat) = turn.seat() else {
            return false;
        };
        // Waited for once: after that, the store is asked.
        seat.busy_until = None;
        match &self.request.polls {
            None => {
                let listening = self.listen(seat);
                let look = match self.request.kind.announces() {
                    true => Timestamp::NEVER,
                    false => clock.now().after(self.rest(&SILENT)),
                };
                tokio::select! {
                    () = self.let_in() => {}
                    () = self.notified(listening, busy_until, look) => {}
                }
            }
            Some(backoff) => {
                let pause = self.rest(backoff);
                let end = clock.now().after(pause).min(self.limit);
                let _ = clock.timeout_at(end, self.let_in()).await;
            }
        }
        let wanted = clock.now() < self.limit;
        if !wanted {
            // Whoever is next goes on where this one stops, and hears what was announced meanwhile.
            turn.is_busy(busy_until);
        }
        wanted
    }

    /// How long to rest before the next try.
    fn rest(&mut self, backoff: &Backoff) -> Duration {
        let pause = backoff.pause(self.tries, random());
        self.tries = self.tries.saturating_add(1);
        pause
    }

    /// Sleeps until an announcement, a gap, the end of the holder's lease, or the next look.
    async fn notified(&self, listening: &mut Listening, busy_until: Timestamp, look: Timestamp) {
        let core = self.core;
        let clock = core.shared.clock;
        let end = match planted(Fault::NoLookAtTheEnd) {
            true => self.limit,
            false => busy_until.min(look).min(self.limit),
        };
        let timer = match look < busy_until {
            true => Cause::Look,
            false => Cause::Timer,
        };
        if !listening.was_live() && !planted(Fault::NoSecondLook) {
            // Between the last try and this point anything may have been announced: the next try
            // finds out.
            let deaf = end.min(clock.now().after(DEAF));
            let live = clock.timeout_at(deaf, listening.live()).await;
            if live.is_none() && deaf < self.limit {
                self.woken(timer);
            }
            return;
        }
        match clock.timeout_at(end, listening.woken()).await {
            Some(Woken::Message) => self.woken(Cause::Message),
            Some(Woken::Gap) => self.woken(Cause::Gap),
            None if end == self.limit => {}
            None => self.woken(timer),
        }
    }

    fn woken(&self, cause: Cause) {
        let shared = &self.core.shared;
        shared.counts.woken(cause);
        shared.observer.woken(self.front, cause);
    }
}

/// What came of one try.
enum Attempt {
    Held(Grant),
    /// Somebody holds, at most until then unless the lease is renewed.
    Busy(Timestamp),
    /// Somebody held a moment ago, and there is no time to ask again.
    Late,
    Again,
    /// Another of the locks is busy, in whose line to stand now.
    Elsewhere,
}

/// Refusals that may pass by themselves while a caller waits.
fn worth_waiting(error: &Error) -> bool {
    error.is_retryable() && !matches!(error, Error::Refused(Refusal::OutOfMemory(_)))
}
