//! Bounds how long a client keeps a lock among its own tasks while other clients wait.
//!
//! A local waiter's acquire reaches the store right behind the release, so it beats every other
//! client. The reply to a release tells how many other clients are subscribed. While there are any,
//! this client uses the lock for one *turn*, and then *yields* for one turn of each of them. A
//! client that yields acquires only if the lock is still free after a pause without notifications.
//! The pause grows until distant clients get their turn.
//!
//! The turns on a semaphore can overlap, so their time says little. There, a yield also ends once
//! the others have released as often as their turns would need.
//!
//! None of this affects mutual exclusion, and the store keeps no state for it.

use std::time::Duration;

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
/// The *allowance* is the time that a yielding client gives the others, beyond its own round trips.
const MIN_ALLOWANCE: Duration = Duration::from_millis(2);
const MAX_ALLOWANCE: Duration = Duration::from_millis(128);
/// The allowance halves after this many complete yields in a row for each other client. While a
/// distant client starves, only one of the nearby ones has an incomplete yield in each cycle.
const COMPLETE_YIELDS_PER_CLIENT: u32 = 2;
/// After an incomplete yield, a client lengthens its turn until the lock has been busy for this many
/// allowances. That limits the cost of a subscriber that never acquires the lock.
const ALLOWANCES_PER_TURN: u32 = 4;
/// A yield raises a semaphore's allowance to at least this much for each turn that it has timed.
const ALLOWANCE_PER_BUSY_TURN: Duration = Duration::from_millis(4);
/// For this many round trips, the turns on a semaphore pass without being counted: while a client
/// subscribes again, while a waiter that has its permit unsubscribes, and during the next acquire.
const UNCOUNTED_ROUND_TRIPS: u32 = 3;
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
    /// `None` for an exclusive lock.
    permit_use: Option<PermitUse>,
    round_trip: Duration,
    /// Doubles when a yield ends before every other client has had a turn: one may be far away.
    learned_allowance: Duration,
    /// The consecutive yields in which every other client had a turn.
    complete_yields: u32,
    yielding: Option<Yield>,
}

/// What this client has seen of a semaphore.
#[derive(Debug, Default)]
struct PermitUse {
    /// Its grants in the first [`TURN`] of its latest turn. Zero if it has had no grant since it
    /// learned of the other clients.
    grants: u32,
    /// How many further requests of the same size would have succeeded.
    spare: u32,
}

#[derive(Debug)]
struct Yield {
    started: Timestamp,
    /// The turns that other clients have completed.
    turns: u32,
    /// The releases of other clients.
    releases: u32,
    /// When this client acquired the lock without a pause, if it still holds it.
    bypassed_at: Option<Timestamp>,
}

impl Yield {
    fn new(started: Timestamp) -> Self {
        Self {
            started,
            turns: 0,
            releases: 0,
            bypassed_at: None,
        }
    }

    /// Returns the counted releases, plus those of [`UNCOUNTED_ROUND_TRIPS`] at the same rate.
    fn estimate_releases(&self, now: Timestamp, round_trip: Duration) -> f64 {
        let uncounted = round_trip * UNCOUNTED_ROUND_TRIPS;
        f64::from(self.releases) * (1.0 + uncounted.div_duration_f64(now.since(self.started)))
    }
}

impl Turn {
    /// The minimum grows with the number of clients, because only about one of them doubles its
    /// allowance in each cycle. A semaphore's does not, because a longer pause would leave its free
    /// permits unused.
    fn allowance(&self) -> Duration {
        let minimum = if self.permit_use.is_none() {
            MIN_ALLOWANCE * self.other_clients
        } else {
            MIN_ALLOWANCE
        };
        self.learned_allowance.max(minimum).min(MAX_ALLOWANCE)
    }

    /// Starts the next turn and returns `true` if the current one has lasted for `length`. The
    /// holder and the yielding clients call this at the same releases, so they roughly agree on a
    /// turn of the normal length.
    fn advance(&mut self, now: Timestamp, length: Duration) -> bool {
        let is_over = now.since(self.started) >= length;
        if is_over {
            self.started = now;
        }
        is_over
    }

    /// Adapts the allowance and the next turn's length to the result of a yield.
    fn adapt(&mut self, is_complete: bool) {
        if !is_complete {
            // A semaphore may have had free permits during the turns of the others.
            let busy_time = match &self.yielding {
                Some(yielding) if self.permit_use.is_none() => TURN * yielding.turns,
                _ => Duration::ZERO,
            };
            let length = (self.allowance() * ALLOWANCES_PER_TURN).saturating_sub(busy_time);
            self.length = length.max(TURN);
            self.learned_allowance = self.allowance() * 2;
            self.complete_yields = 0;
            return;
        }
        self.length = TURN;
        self.complete_yields += 1;
        if self.complete_yields / COMPLETE_YIELDS_PER_CLIENT >= self.other_clients {
            self.learned_allowance = self.allowance() / 2;
            self.complete_yields = 0;
        }
    }

    fn is_yielding(&self) -> bool {
        let yielding = self.yielding.as_ref();
        yielding.is_some_and(|yielding| yielding.turns < self.other_clients)
    }
}

impl Turns {
    /// Records that a release is about to be sent. Returns `false` if this client's turn is over.
    pub(crate) fn on_release(&self, name: &Name, now: Timestamp) -> bool {
        let mut turns = self.0.lock_if_used();
        let Some(turn) = turns.as_mut().and_then(|turns| turns.get_mut(name)) else {
            return true;
        };
        let margin = JITTER_MARGIN.saturating_sub(now.since(turn.last_used));
        turn.last_used = now;
        if let Some(yielding) = &mut turn.yielding {
            if let Some(acquired_at) = yielding.bypassed_at.take() {
                let latest = now.after(turn.round_trip);
                turn.started = turn.started.after(now.since(acquired_at)).min(latest);
            }
        } else if turn.advance(now, turn.length + margin) {
            turn.yielding = Some(Yield::new(now));
            turn.started = now.after(turn.round_trip);
        }
        !turn.is_yielding()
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
        let turn = turns.entry(name.clone()).or_insert_with(|| Turn {
            started: sent_at,
            length: TURN,
            last_used: sent_at,
            other_clients,
            permit_use: kind.permits().map(|_| PermitUse::default()),
            round_trip: Duration::ZERO,
            learned_allowance: Duration::ZERO,
            complete_yields: 0,
            yielding: None,
        });
        // A reply may be read late, so one sample raises the estimate only gradually.
        let limit = turn.round_trip * 2 + MIN_ALLOWANCE;
        turn.round_trip = now.since(sent_at).min(limit);
        turn.other_clients = other_clients;
    }

    /// Records that the request sent at `sent_at` acquired the lock.
    ///
    /// That ends an unfinished yield only if the caller has paused for this lock. A `try_lock`, or
    /// a multi-lock that waited for another member, gave the other clients no chance.
    pub(crate) fn on_grant(&self, name: &Name, sent_at: Timestamp, history: WaitHistory) {
        let mut turns = self.0.lock_if_used();
        let Some(turn) = turns.as_mut().and_then(|turns| turns.get_mut(name)) else {
            return;
        };
        let unused = sent_at.since(turn.last_used);
        turn.last_used = turn.last_used.max(sent_at);
        let is_complete = !turn.is_yielding();
        match &mut turn.yielding {
            Some(_) if is_complete || history.has_paused => {
                // Notifications name no sender, so less than a turn serves only a sole client.
                let is_served = turn.other_clients == 1 && history.has_seen_other_client;
                turn.adapt(is_complete || is_served);
                turn.yielding = None;
                if let Some(permit_use) = &mut turn.permit_use {
                    permit_use.grants = 0;
                }
                turn.started = sent_at.before(turn.round_trip);
            }
            Some(yielding) => yielding.bypassed_at = Some(sent_at),
            // Other clients' holds and long gaps neither count toward this turn nor restart it.
            None if history.has_seen_other_client || unused >= turn.length => {
                turn.started = turn.started.after(unused);
            }
            None => {}
        }
        if let (Some(permit_use), None) = (&mut turn.permit_use, &turn.yielding)
            && (permit_use.grants == 0 || sent_at.since(turn.started) < TURN)
        {
            permit_use.grants = permit_use.grants.saturating_add(1);
        }
    }

    /// Records that other clients have released the lock `count` times.
    pub(crate) fn on_other_releases(&self, name: &Name, count: u32, now: Timestamp) {
        let mut turns = self.0.lock();
        if let Some(turn) = turns.get_mut(name)
            && let Some(yielding) = &mut turn.yielding
        {
            turn.last_used = now;
            yielding.bypassed_at = None;
            yielding.releases = yielding.releases.saturating_add(count);
            let Some(permit_use) = &turn.permit_use else {
                return;
            };
            // A semaphore that stays busy can afford the pauses that a distant client needs.
            let affordable = ALLOWANCE_PER_BUSY_TURN * yielding.turns;
            let needed = MIN_ALLOWANCE * turn.other_clients;
            turn.learned_allowance = turn.learned_allowance.max(affordable.min(needed));
            // The others presumably need as many holds for a turn as this client.
            let waiting = turn.other_clients.saturating_sub(permit_use.spare);
            let expected = waiting.saturating_mul(permit_use.grants.max(1));
            // One with shorter holds still gets the time of a turn.
            let has_had_turns = now.since(yielding.started) >= TURN
                && yielding.estimate_releases(now, turn.round_trip) >= expected.into();
            if waiting == 0 || has_had_turns {
                yielding.turns = turn.other_clients;
            }
        }
    }

    /// Records that a semaphore could have granted this client's last request `spare` more times.
    pub(crate) fn on_spare_permits(&self, name: &Name, spare: u32) {
        if let Some(turn) = self.0.lock().get_mut(name)
            && let Some(permit_use) = &mut turn.permit_use
        {
            permit_use.spare = spare;
        }
    }

    /// Returns how long a waiter must pause. `follows_release` says whether another client has just
    /// released the lock, which may end that client's turn.
    pub(crate) fn next_pause(
        &self,
        name: &Name,
        now: Timestamp,
        follows_release: bool,
    ) -> Option<Duration> {
        let mut turns = self.0.lock();
        let turn = turns.get_mut(name).filter(|turn| turn.is_yielding())?;
        let yielding = turn.yielding.as_ref()?;
        // A client misses notifications between its calls, so the last turn may end without one. An
        // earlier turn must not: its release would count again, and skip a client.
        let may_end = follows_release || yielding.turns + 1 == turn.other_clients;
        if may_end && yielding.bypassed_at.is_none() && turn.advance(now, TURN) {
            turn.yielding.as_mut()?.turns += 1;
        }
        let pause = turn.round_trip + turn.allowance();
        turn.is_yielding().then_some(pause)
    }

    /// Records that a call is ready to send its acquire. Returns `true` if it must yield instead.
    ///
    /// A client that returns to a semaphore right after the release from which it learned of the
    /// others has had its turn, because they count that release.
    pub(crate) fn on_ready(&self, name: &Name, now: impl FnOnce() -> Timestamp) -> bool {
        let mut turns = self.0.lock_if_used();
        let Some(turn) = turns.as_mut().and_then(|turns| turns.get_mut(name)) else {
            return false;
        };
        if let (Some(PermitUse { grants: 0, .. }), None) = (&turn.permit_use, &turn.yielding)
            && now().since(turn.last_used) < TURN
        {
            turn.yielding = Some(Yield::new(turn.last_used));
        }
        turn.is_yielding()
    }

    pub(crate) fn is_yielding(&self, name: &Name) -> bool {
        self.has_turn_that(name, Turn::is_yielding)
    }

    /// Returns `true` if other clients were recently waiting for the lock.
    pub(crate) fn is_contended(&self, name: &Name, now: impl FnOnce() -> Timestamp) -> bool {
        let is_recent = |turn: &Turn| now().since(turn.last_used) < CONTENTION_TTL;
        self.has_turn_that(name, is_recent)
    }

    fn has_turn_that(&self, name: &Name, condition: impl FnOnce(&Turn) -> bool) -> bool {
        let turns = self.0.lock_if_used();
        turns.is_some_and(|turns| turns.get(name).is_some_and(condition))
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

    #[test]
    fn a_client_yields_for_one_turn_of_each_other_client() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        assert!(release(&turns, &name, 0, 2));
        assert!(release(&turns, &name, 49, 2));
        assert!(!release(&turns, &name, 54, 2));
        // One long hold is one turn, and many short ones are another.
        for millis in [54, 5_000, 5_010, 5_049] {
            assert_eq!(
                turns.next_pause(&name, at(millis), true),
                Some(MIN_ALLOWANCE * 2)
            );
        }
        assert_eq!(turns.next_pause(&name, at(5_050), true), None);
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
        assert_eq!(waiter.next_pause(&name, at(end.unwrap()), true), None);
    }

    #[test]
    fn a_client_does_not_yield_once_the_others_have_left() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        assert!(!release(&turns, &name, 60, 0));
        assert_eq!(turns.next_pause(&name, at(60), true), None);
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
            let pause = turns.next_pause(&name, at(now), true).unwrap();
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
            let pause = turns.next_pause(&name, at(50), false).unwrap();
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
        assert_eq!(turns.next_pause(&name, at(200), true), Some(MIN_ALLOWANCE));
        assert!(!release(&turns, &name, 500, 1));
        assert_eq!(turns.next_pause(&name, at(540), true), Some(MIN_ALLOWANCE));
        // The time between such holds does count.
        turns.on_grant(&name, at(541), WaitHistory::default());
        release(&turns, &name, 542, 1);
        assert_eq!(turns.next_pause(&name, at(550), true), None);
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
        assert!(turns.next_pause(&name, at(179), true).is_some());
        assert_eq!(turns.next_pause(&name, at(180), true), None);
    }

    #[test]
    fn any_grant_after_a_finished_yield_starts_a_turn_that_ends() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 1);
        assert!(!release(&turns, &name, 50, 1));
        assert_eq!(turns.next_pause(&name, at(100), true), None);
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
        turns.on_other_releases(&name, 1, at(100));
        assert_eq!(turns.next_pause(&name, at(100), true), None);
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
        assert_eq!(turns.next_pause(&name, at(10_566), true), None);
        turns.on_grant(&name, at(10_566), PAUSED);
        assert!(!release(&turns, &name, 10_616, 1));
    }

    #[test]
    fn the_turns_of_the_others_shorten_a_long_turn() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        release(&turns, &name, 0, 25);
        release(&turns, &name, 50, 25);
        turns.next_pause(&name, at(100), true);
        turns.next_pause(&name, at(150), true);
        // Four allowances are 200 ms, of which two turns have used half.
        turns.on_grant(&name, at(200), PAUSED);
        assert!(release(&turns, &name, 299, 25));
        assert!(!release(&turns, &name, 304, 25));
    }

    #[test]
    fn the_turns_of_the_others_do_not_shorten_a_long_turn_of_a_semaphore() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        turns.on_notified(&name, Kind::Permits(1), 25, at(0), || at(0));
        for start in (1..=10).map(|second| second * 1_000) {
            turns.on_release(&name, at(start));
            turns.next_pause(&name, at(start + 50), true);
            turns.on_grant(&name, at(start + 100), PAUSED);
        }
        assert!(turns.on_release(&name, at(10_611)));
        assert!(!turns.on_release(&name, at(10_616)));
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
    fn only_a_prompt_return_to_a_semaphore_yields_after_the_first_release() {
        let name = Name::new("a").unwrap();
        let pause_at = |kind, millis| {
            let turns = Turns::default();
            turns.on_notified(&name, kind, 10, at(0), || at(0));
            turns.on_ready(&name, || at(millis));
            turns.next_pause(&name, at(millis), false)
        };
        assert_eq!(pause_at(Kind::Permits(1), 49), Some(MIN_ALLOWANCE));
        assert_eq!(pause_at(Kind::Permits(1), 50), None);
        assert_eq!(pause_at(Kind::Mutex, 0), None);
    }

    #[test]
    fn the_pause_on_a_semaphore_grows_to_that_of_a_mutex_while_it_stays_busy() {
        let turns = Turns::default();
        let name = Name::new("a").unwrap();
        turns.on_notified(&name, Kind::Permits(1), 8, at(0), || at(0));
        assert!(turns.on_ready(&name, || at(0)));
        let pauses = [50, 100, 150, 200, 250, 300].map(|millis| {
            turns.on_other_releases(&name, 1, at(millis));
            turns
                .next_pause(&name, at(millis), true)
                .unwrap()
                .as_millis()
        });
        assert_eq!(pauses, [2, 4, 8, 12, 16, 16]);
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
