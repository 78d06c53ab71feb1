//! Bounds how long a client keeps a lock among its own tasks while other clients wait.
//!
//! A local waiter's acquire reaches the store right behind the release, so it beats every other
//! client. The reply to a release tells how many other clients are subscribed. While there are any,
//! this client uses the lock for one *turn*, and then *yields* for one turn of each of them. A
//! client that yields acquires only if the lock is still free after a pause without notifications.
//! The pause [grows](allowance) until distant clients get their turn.
//!
//! | [`Phase`] | Is followed by | When |
//! |---|---|---|
//! | No entry | `Using`, or `Yielding` for a semaphore | A release notifies other clients. |
//! | `Using` | `Yielding` | A release ends this client's turn. |
//! | `Yielding` | `Served` | Each other client has had a turn, or a [`semaphore`] enough releases. |
//! | `Yielding` | `Using` | This client acquires after a pause, so the yield is *incomplete*. |
//! | `Served` | `Yielding` | The reply to a release reports further clients. |
//! | `Served` | `Using` | This client acquires. |
//!
//! A release that notifies no other client removes the entry, in any phase.
//!
//! Only the methods whose names start with `on_` change the table. None of this affects mutual
//! exclusion, and the store keeps no state for it.

mod allowance;
mod semaphore;

use std::time::Duration;

use self::allowance::{Allowance, MIN_ALLOWANCE};
use self::semaphore::PermitUse;
use super::sparse::SparseMap;
use crate::engine::context::prune::prune_if_full;
use crate::engine::spec::kind::Kind;
use crate::model::{Name, Timestamp};

/// The normal length of a turn, and the unit in which a client counts the turns of the others.
const TURN: Duration = Duration::from_millis(50);
/// A turn is extended by this time, minus the time since its last acquire was sent. Short holds
/// would otherwise end it so close to [`TURN`] that jitter makes the waiters miss its end.
const JITTER_MARGIN: Duration = Duration::from_millis(5);
/// How long a client hands a lock between its tasks without publishing. It learns of other waiters
/// only from `PUBLISH`, and they count turns by its notifications.
pub(crate) const MAX_SILENCE: Duration = Duration::from_millis(20);
/// After an incomplete yield, a client lengthens its turn until the lock has been busy for this many
/// allowances. That limits the cost of a subscriber that never acquires the lock.
const ALLOWANCES_PER_TURN: u32 = 4;
/// A lock counts as contended for this long after a release that other clients waited for.
const CONTENTION_TTL: Duration = Duration::from_secs(1);
/// An entry that was not used for this long may be evicted.
const ENTRY_TTL: Duration = Duration::from_secs(10);

/// The locks for which other clients were waiting at this client's last release.
#[derive(Debug, Default)]
pub(crate) struct Turns(SparseMap<Name, Turn>);

/// What a call did before the request that acquired the lock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WaitHistory {
    /// It paused to let other clients go first.
    pub(crate) has_paused: bool,
    /// It received the notification of another client's release.
    pub(crate) has_seen_other_client: bool,
}

#[derive(Debug)]
struct Turn {
    phase: Phase,
    sharing: Sharing,
    /// When the current turn began, whichever client has it. Moves forward by any time for which
    /// a client had the lock out of turn.
    ///
    /// A turn lasts from one release to another. This client times its own turn by when it sends,
    /// and those of others by when it is notified, which is one round trip later.
    started: Timestamp,
    /// The length of this client's own turn.
    length: Duration,
    /// The time of this client's last grant or release, or of another's release during a yield.
    last_used: Timestamp,
    other_clients: u32,
    round_trip: Duration,
    allowance: Allowance,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// It is this client's turn.
    Using,
    /// Some other client has not had its turn yet.
    Yielding(Yield),
    /// Every other client has had its turn, and the next grant starts that of this client.
    Served(Yield),
}

#[derive(Debug)]
enum Sharing {
    Exclusive,
    Semaphore(PermitUse),
}

/// What a client has seen since the end of its turn.
#[derive(Clone, Copy, Debug)]
struct Yield {
    started: Timestamp,
    /// The turns that other clients have completed.
    turns: u32,
    /// The releases of other clients.
    releases: u32,
    holder: Holder,
}

/// Who uses the lock during a yield.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Holder {
    Others,
    /// This client acquired the lock at this time without a pause, and still holds it.
    OutOfTurn(Timestamp),
}

impl Phase {
    fn yielding_since(started: Timestamp) -> Self {
        Self::Yielding(Yield {
            started,
            turns: 0,
            releases: 0,
            holder: Holder::Others,
        })
    }

    fn may_precede(&self, next: &Self) -> bool {
        match (self, next) {
            (Self::Using, Self::Yielding(next)) => next.turns == 0,
            (Self::Yielding(_) | Self::Served(_), Self::Using)
            | (Self::Yielding(_), Self::Served(_))
            | (Self::Served(_), Self::Yielding(_)) => true,
            _ => false,
        }
    }
}

impl Turn {
    /// Creates the state for a client whose release from `sent_at` has found other clients waiting.
    fn new(kind: Kind, other_clients: u32, sent_at: Timestamp) -> Self {
        let (sharing, phase) = match kind.permits() {
            None => (Sharing::Exclusive, Phase::Using),
            // The others already count that release as this client's turn.
            Some(_) => (
                Sharing::Semaphore(PermitUse::default()),
                Phase::yielding_since(sent_at),
            ),
        };
        Self {
            phase,
            sharing,
            started: sent_at,
            length: TURN,
            last_used: sent_at,
            other_clients,
            round_trip: Duration::ZERO,
            allowance: Allowance::default(),
        }
    }

    fn enter(&mut self, next: Phase) {
        debug_assert!(self.phase.may_precede(&next), "{next:?} after {self:?}");
        self.phase = next;
    }

    /// Ends or resumes a yield, after its turns or the number of clients have changed.
    fn compare_turns_with_clients(&mut self) {
        match self.phase {
            Phase::Yielding(yielded) if yielded.turns >= self.other_clients => {
                self.enter(Phase::Served(yielded));
            }
            Phase::Served(yielded) if yielded.turns < self.other_clients => {
                self.enter(Phase::Yielding(yielded));
            }
            _ => {}
        }
    }

    fn is_yielding(&self) -> bool {
        matches!(self.phase, Phase::Yielding(_))
    }

    fn least_allowance(&self) -> Duration {
        match self.sharing {
            // Only about one of the clients doubles its allowance in each cycle.
            Sharing::Exclusive => MIN_ALLOWANCE * self.other_clients,
            // A longer pause would leave the free permits unused.
            Sharing::Semaphore(_) => MIN_ALLOWANCE,
        }
    }

    fn pause(&self) -> Duration {
        self.round_trip + self.allowance.get(self.least_allowance())
    }

    fn on_release(&mut self, now: Timestamp) {
        let margin = JITTER_MARGIN.saturating_sub(now.since(self.last_used));
        self.last_used = now;
        match &mut self.phase {
            Phase::Using => {
                if now.since(self.started) >= self.length + margin {
                    self.enter(Phase::yielding_since(now));
                    self.started = now.after(self.round_trip);
                }
            }
            Phase::Yielding(yielded) | Phase::Served(yielded) => {
                if let Holder::OutOfTurn(acquired_at) = yielded.holder {
                    yielded.holder = Holder::Others;
                    let latest = now.after(self.round_trip);
                    self.started = self.started.after(now.since(acquired_at)).min(latest);
                }
            }
        }
    }

    fn on_grant(&mut self, sent_at: Timestamp, history: WaitHistory) {
        let unused = sent_at.since(self.last_used);
        self.last_used = self.last_used.max(sent_at);
        // Notifications name no sender, so less than a turn serves only a sole client.
        let has_served_sole_client = self.other_clients == 1 && history.has_seen_other_client;
        match &mut self.phase {
            Phase::Using => self.continue_turn(sent_at, unused, history),
            Phase::Yielding(yielded) if !history.has_paused => {
                yielded.holder = Holder::OutOfTurn(sent_at);
            }
            &mut Phase::Yielding(yielded) if !has_served_sole_client => {
                self.on_incomplete_yield(yielded);
                self.start_turn(sent_at);
            }
            Phase::Yielding(_) | Phase::Served(_) => {
                self.on_complete_yield();
                self.start_turn(sent_at);
            }
        }
    }

    fn continue_turn(&mut self, sent_at: Timestamp, unused: Duration, history: WaitHistory) {
        // Other clients' holds and long gaps neither count toward this turn nor restart it.
        if history.has_seen_other_client || unused >= self.length {
            self.started = self.started.after(unused);
        }
        if let Sharing::Semaphore(permits) = &mut self.sharing {
            permits.on_further_grant(sent_at.since(self.started));
        }
    }

    fn start_turn(&mut self, sent_at: Timestamp) {
        self.enter(Phase::Using);
        self.started = sent_at.before(self.round_trip);
        if let Sharing::Semaphore(permits) = &mut self.sharing {
            permits.on_first_grant();
        }
    }

    fn on_complete_yield(&mut self) {
        self.length = TURN;
        let least = self.least_allowance();
        self.allowance.on_complete_yield(least, self.other_clients);
    }

    fn on_incomplete_yield(&mut self, yielded: Yield) {
        let busy_time = TURN * yielded.turns;
        let least = self.least_allowance();
        let length = self.allowance.get(least) * ALLOWANCES_PER_TURN;
        self.length = length.saturating_sub(busy_time).max(TURN);
        self.allowance.on_incomplete_yield(least);
    }

    fn on_other_releases(&mut self, count: u32, now: Timestamp) {
        let (Phase::Yielding(yielded) | Phase::Served(yielded)) = &mut self.phase else {
            return;
        };
        self.last_used = now;
        yielded.holder = Holder::Others;
        yielded.releases = yielded.releases.saturating_add(count);
        if let Sharing::Semaphore(permits) = &self.sharing {
            self.allowance
                .raise_to(semaphore::affordable_allowance(yielded));
            if permits.has_served(self.other_clients, yielded, self.round_trip, now) {
                yielded.turns = self.other_clients;
                self.compare_turns_with_clients();
            }
        }
        self.count_turn(now);
    }

    /// Counts another client's turn if it has lasted long enough. The holder applies the same rule
    /// at the same releases, so they roughly agree on a turn of the normal length.
    fn count_turn(&mut self, now: Timestamp) {
        if let Phase::Yielding(yielded) = &mut self.phase
            && yielded.holder == Holder::Others
            && now.since(self.started) >= TURN
        {
            yielded.turns += 1;
            self.started = now;
            self.compare_turns_with_clients();
        }
    }
}

impl Turns {
    /// Records that a release is about to be sent. Returns `false` if this client's turn is over.
    pub(crate) fn on_release(&self, name: &Name, now: Timestamp) -> bool {
        let continues = self.update(name, |turn| {
            turn.on_release(now);
            !turn.is_yielding()
        });
        continues.unwrap_or(true)
    }

    /// Records that the release sent at `sent_at` notified `other_clients`.
    pub(crate) fn on_notified(
        &self,
        name: &Name,
        kind: Kind,
        other_clients: u32,
        sent_at: Timestamp,
        now: impl FnOnce() -> Timestamp,
    ) {
        if other_clients == 0 {
            if let Some(mut turns) = self.0.lock_if_used() {
                turns.remove(name);
            }
            return;
        }
        let mut turns = self.0.lock();
        let now = now();
        prune_if_full(&mut turns, |turn| now.since(turn.last_used) < ENTRY_TTL);
        let turn = turns
            .entry(name.clone())
            .or_insert_with(|| Turn::new(kind, other_clients, sent_at));
        // A reply may be read late, so one sample raises the estimate only gradually.
        let limit = turn.round_trip * 2 + MIN_ALLOWANCE;
        turn.round_trip = now.since(sent_at).min(limit);
        turn.other_clients = other_clients;
        turn.compare_turns_with_clients();
    }

    /// Records that the request sent at `sent_at` acquired the lock.
    ///
    /// That ends an unfinished yield only if the caller has paused for this lock. A `try_lock`, or
    /// a multi-lock that waited for another member, gave the other clients no chance.
    pub(crate) fn on_grant(&self, name: &Name, sent_at: Timestamp, history: WaitHistory) {
        self.update(name, |turn| turn.on_grant(sent_at, history));
    }

    /// Records that other clients have released the lock `count` times, which may end a turn.
    pub(crate) fn on_other_releases(&self, name: &Name, count: u32, now: Timestamp) {
        self.update(name, |turn| turn.on_other_releases(count, now));
    }

    /// Records that a call that polls has woken. It sees no releases, so it must assume one.
    pub(crate) fn on_assumed_release(&self, name: &Name, now: Timestamp) {
        self.update(name, |turn| turn.count_turn(now));
    }

    /// Records that this client may have missed a notification, as it does between its calls.
    ///
    /// Only the last turn may end without one. An earlier turn must not: its release would count
    /// again, and skip a client.
    pub(crate) fn on_possible_release(&self, name: &Name, now: Timestamp) {
        self.update(name, |turn| {
            if let Phase::Yielding(yielded) = turn.phase
                && yielded.turns + 1 == turn.other_clients
            {
                turn.count_turn(now);
            }
        });
    }

    /// Records that a semaphore could have granted this client's last request `spare` more times.
    pub(crate) fn on_spare_permits(&self, name: &Name, spare: u32) {
        self.update(name, |turn| {
            if let Sharing::Semaphore(permits) = &mut turn.sharing {
                permits.set_spare(spare);
            }
        });
    }

    /// Returns how long a waiter must pause, if this client is yielding.
    pub(crate) fn pause(&self, name: &Name) -> Option<Duration> {
        self.read(name, |turn| turn.is_yielding().then(|| turn.pause()))?
    }

    pub(crate) fn is_yielding(&self, name: &Name) -> bool {
        self.read(name, Turn::is_yielding).unwrap_or(false)
    }

    /// Returns `true` if other clients were waiting at this client's last release.
    pub(crate) fn has_other_clients(&self, name: &Name) -> bool {
        self.read(name, |_| ()).is_some()
    }

    /// Returns `true` if other clients were recently waiting for the lock.
    pub(crate) fn is_contended(&self, name: &Name, now: impl FnOnce() -> Timestamp) -> bool {
        let is_recent = |turn: &Turn| now().since(turn.last_used) < CONTENTION_TTL;
        self.read(name, is_recent).unwrap_or(false)
    }

    fn read<T>(&self, name: &Name, query: impl FnOnce(&Turn) -> T) -> Option<T> {
        self.0.lock_if_used()?.get(name).map(query)
    }

    fn update<T>(&self, name: &Name, change: impl FnOnce(&mut Turn) -> T) -> Option<T> {
        self.0.lock_if_used()?.get_mut(name).map(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSED: WaitHistory = WaitHistory {
        has_paused: true,
        has_seen_other_client: false,
    };

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_origin(Duration::from_millis(millis))
    }

    /// Releases at `millis` with an immediate reply. Returns `true` if the turn continues.
    fn release(turns: &Turns, name: &Name, millis: u64, other_clients: u32) -> bool {
        let continues = turns.on_release(name, at(millis));
        turns.on_notified(name, Kind::Mutex, other_clients, at(millis), || at(millis));
        continues
    }

    /// Records another client's release at `millis`, and returns the pause that follows it.
    fn notify(turns: &Turns, name: &Name, millis: u64) -> Option<Duration> {
        turns.on_other_releases(name, 1, at(millis));
        turns.pause(name)
    }

    /// Records that a call that polls wakes at `millis`, and returns its pause.
    fn poll(turns: &Turns, name: &Name, millis: u64) -> Option<Duration> {
        turns.on_assumed_release(name, at(millis));
        turns.pause(name)
    }

    #[test]
    fn a_client_yields_for_one_turn_of_each_other_client() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        assert!(release(&turns, &name, 0, 2));
        assert!(release(&turns, &name, 49, 2));
        assert!(!release(&turns, &name, 54, 2));
        // One long hold is one turn, and many short ones are another.
        for millis in [54, 5_000, 5_010, 5_049] {
            assert_eq!(poll(&turns, &name, millis), Some(MIN_ALLOWANCE * 2));
        }
        assert_eq!(poll(&turns, &name, 5_050), None);
    }

    #[test]
    fn a_turn_of_short_holds_counts_although_the_waiter_started_its_timer_late() {
        let name = Name::new("a").unwrap();
        let holder = Turns::default();
        let end = (50..200).find(|&millis| {
            holder.on_grant(&name, at(millis - 1), WaitHistory::default());
            !release(&holder, &name, millis, 1)
        });

        let waiter = Turns::default();
        release(&waiter, &name, 0, 1);
        assert!(!release(&waiter, &name, 53, 1));
        assert_eq!(poll(&waiter, &name, end.unwrap()), None);
    }

    #[test]
    fn a_client_does_not_yield_once_the_others_have_left() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        assert!(!release(&turns, &name, 60, 0));
        assert_eq!(poll(&turns, &name, 60), None);
        assert!(turns.0.lock().is_empty());
    }

    #[test]
    fn the_pause_grows_up_to_a_limit_while_no_client_takes_the_lock() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        let pauses = (1..10).map(|round| {
            let now = round * 2_000;
            release(&turns, &name, now, 1);
            let pause = poll(&turns, &name, now).unwrap();
            turns.on_grant(&name, at(now).after(pause), PAUSED);
            pause.as_millis()
        });
        let pauses: Vec<_> = pauses.collect();
        assert_eq!(pauses, [2, 4, 8, 16, 32, 64, 128, 128, 128]);
    }

    #[test]
    fn many_clients_lengthen_only_the_pause_of_an_exclusive_lock_and_only_up_to_a_limit() {
        let name = Name::new("a").unwrap();
        for (kind, millis) in [(Kind::Mutex, 130), (Kind::Permits(1), 4)] {
            let turns = Turns::default();
            turns.on_notified(&name, kind, 100_000, at(0), || at(2));
            turns.on_release(&name, at(50));
            let pause = turns.pause(&name).unwrap();
            assert_eq!(pause.as_millis(), millis, "{kind:?}");
        }
    }

    #[test]
    fn a_hold_without_a_pause_neither_ends_a_yield_nor_counts_as_a_turn() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        assert!(!release(&turns, &name, 50, 1));
        turns.on_grant(&name, at(51), WaitHistory::default());
        assert_eq!(poll(&turns, &name, 200), Some(MIN_ALLOWANCE));
        assert!(!release(&turns, &name, 500, 1));
        assert_eq!(poll(&turns, &name, 540), Some(MIN_ALLOWANCE));
        // The time between such holds does count.
        turns.on_grant(&name, at(541), WaitHistory::default());
        release(&turns, &name, 542, 1);
        assert_eq!(poll(&turns, &name, 550), None);
    }

    #[test]
    fn a_hold_without_a_pause_does_not_add_a_round_trip_to_the_turn_of_another_client() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        // The estimate of the round trip needs several samples to reach 30 ms.
        for _ in 0..5 {
            turns.on_notified(&name, Kind::Mutex, 1, at(0), || at(30));
        }
        assert!(!turns.on_release(&name, at(50)));
        turns.on_grant(&name, at(50), WaitHistory::default());
        turns.on_release(&name, at(100));
        assert!(poll(&turns, &name, 179).is_some());
        assert_eq!(poll(&turns, &name, 180), None);
    }

    #[test]
    fn any_grant_after_a_finished_yield_starts_a_turn_that_ends() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        assert!(!release(&turns, &name, 50, 1));
        assert_eq!(poll(&turns, &name, 100), None);
        turns.on_grant(&name, at(110), WaitHistory::default());
        assert!(release(&turns, &name, 159, 1));
        assert!(!release(&turns, &name, 164, 1));
    }

    #[test]
    fn a_hold_that_is_never_released_does_not_stop_the_count() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        release(&turns, &name, 50, 1);
        turns.on_grant(&name, at(51), WaitHistory::default());
        assert_eq!(notify(&turns, &name, 100), None);
    }

    #[test]
    fn the_holds_of_another_client_do_not_use_up_a_turn() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 3);
        let history = WaitHistory {
            has_seen_other_client: true,
            ..WaitHistory::default()
        };
        turns.on_grant(&name, at(30), history);
        assert!(release(&turns, &name, 79, 3));
        assert!(!release(&turns, &name, 84, 3));
    }

    #[test]
    fn only_the_turn_after_an_incomplete_yield_is_long() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        for second in 1..=10 {
            release(&turns, &name, second * 1_000, 1);
            turns.on_grant(&name, at(second * 1_000), PAUSED);
        }
        assert!(release(&turns, &name, 10_511, 1));
        assert!(!release(&turns, &name, 10_516, 1));
        // The other client's turn counts at its normal length.
        assert_eq!(poll(&turns, &name, 10_566), None);
        turns.on_grant(&name, at(10_566), PAUSED);
        assert!(!release(&turns, &name, 10_616, 1));
    }

    #[test]
    fn the_turns_of_the_others_shorten_a_long_turn() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 25);
        release(&turns, &name, 50, 25);
        poll(&turns, &name, 100);
        poll(&turns, &name, 150);
        // Four allowances are 200 ms, of which two turns have used half.
        turns.on_grant(&name, at(200), PAUSED);
        assert!(release(&turns, &name, 299, 25));
        assert!(!release(&turns, &name, 304, 25));
    }

    /// Returns after how many releases a yield to ten clients of a semaphore ends. They come every
    /// 10 ms, after a turn with `grants` grants.
    fn releases_in_yield(grants: u32, spare: u32, round_trip: u64) -> u64 {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        // The estimate of the round trip needs several samples.
        for _ in 0..5 {
            turns.on_notified(&name, Kind::Permits(1), 10, at(0), || at(round_trip));
        }
        // The grant of an earlier turn does not count, and neither does one late in the turn.
        turns.on_grant(&name, at(20), PAUSED);
        assert!(!turns.on_release(&name, at(200)));
        for _ in 0..grants {
            turns.on_grant(&name, at(300), PAUSED);
        }
        assert!(turns.on_release(&name, at(330)));
        turns.on_grant(&name, at(360), PAUSED);
        turns.on_spare_permits(&name, spare);
        assert!(!turns.on_release(&name, at(1_000)));
        let ends_yield = |number: &u64| {
            turns.on_other_releases(&name, 1, at(1_000 + number * 10));
            !turns.is_yielding(&name)
        };
        (1..100).find(ends_yield).unwrap()
    }

    #[test]
    fn only_the_client_of_a_semaphore_yields_after_its_first_release() {
        let name = Name::new("a").unwrap();
        let yields = |kind| {
            let turns = Turns::default();
            turns.on_notified(&name, kind, 10, at(0), || at(0));
            turns.is_yielding(&name)
        };
        assert!(yields(Kind::Permits(1)));
        assert!(!yields(Kind::Mutex));
    }

    #[test]
    fn the_pause_on_a_semaphore_grows_while_it_stays_busy() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        turns.on_notified(&name, Kind::Permits(1), 8, at(0), || at(0));
        let pauses = [50, 100, 150, 200, 250, 300]
            .map(|millis| notify(&turns, &name, millis).unwrap().as_millis());
        assert_eq!(pauses, [2, 4, 8, 12, 16, 20]);
    }

    #[test]
    fn a_yield_on_a_semaphore_lasts_for_a_turn_if_any_client_lacks_a_permit() {
        assert_eq!(releases_in_yield(1, 9, 0), 5);
    }

    #[test]
    fn a_yield_on_a_semaphore_gives_each_other_client_as_many_holds() {
        assert_eq!(releases_in_yield(1, 0, 0), 10);
        assert_eq!(releases_in_yield(3, 0, 0), 30);
    }

    #[test]
    fn unused_permits_and_uncounted_releases_shorten_a_yield() {
        assert_eq!(releases_in_yield(1, 4, 0), 6);
        assert_eq!(releases_in_yield(1, 0, 11), 7);
        assert_eq!(releases_in_yield(1, 100, 0), 1);
    }

    #[test]
    fn unused_entries_are_evicted() {
        let turns = Turns::default();
        for second in 0..10_000 {
            let name = Name::new(&format!("lock {second}")).unwrap();
            release(&turns, &name, second * 1_000, 1);
        }
        assert!(turns.0.lock().len() < 100);
    }
}
