//! Model checking of crash recovery for one lock.
//!
//! A holder acquires the lock, and may release it or hand it over to a process that stays alive.
//! At any step, it can die or lose its connection, and its file can be copied. Two processes
//! recover concurrently, and a waiter acquires the lock whenever it is free. Another process may
//! adopt the hold at any step, without a hand-over.
//!
//! An acquire is one step. The model omits one that arrives after the recovery, and a failover that
//! undoes a release. Either leaves the lock to its TTL.

use stateright::{Checker, Model, Property};

const SAFE: &str = "no live holder's lock is freed";
const COMPLETE: &str = "a finished recovery has released the lock, unless another process takes it";

/// A deviation from the protocol.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    TrustsTheConnection,
    ReadsBeforeLocking,
    ListsLate,
    ErasesLate,
    ReleasesWithoutHoldId,
    IgnoresThePlace,
    AdoptsWithoutCustody,
    OnlyReadsTheCustody,
    DeletesItsCustody,
}

#[derive(Clone, Copy, Debug, Hash, PartialEq)]
enum Custodian {
    Adopter,
    Recovery,
}

/// A renewed lease takes the custody first, and a fixed one verifies the hold first.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
struct Adopter {
    has_custody: bool,
    has_verified: bool,
}

#[derive(Clone, Copy, Debug, Hash, PartialEq)]
enum Hold {
    First,
    Waiter,
}

#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
enum Phase {
    #[default]
    Starting,
    Holding,
    /// Inside `forget` or `close`.
    HandingOver,
    HandedOver,
    Released,
}

#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
struct Recoverer {
    has_opened_copy: bool,
    has_lock: bool,
    /// Whether the file listed the hold when it was read.
    has_read: Option<bool>,
    /// The reply to its request for the custody.
    has_custody: Option<bool>,
    has_finished: bool,
}

#[derive(Clone, Debug, Default, Hash, PartialEq)]
struct State {
    key: Option<Hold>,
    phase: Phase,
    is_dead: bool,
    is_disconnected: bool,
    is_listed: bool,
    /// Whether the copy lists the hold, if there is a copy.
    copy: Option<bool>,
    waiter_holds: bool,
    custody: Option<Custodian>,
    adopter: Adopter,
    recoverers: [Recoverer; 2],
    was_recovered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    List,
    Acquire,
    Release,
    BeginHandOver,
    Erase,
    FinishHandOver,
    Disconnect,
    Die,
    CopyFile,
    Expire,
    WaiterAcquires,
    AdopterTakesCustody,
    AdopterVerifies,
    Recoverer(usize, RecoveryStep),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum RecoveryStep {
    OpenCopy,
    Lock,
    Read,
    TakeCustody,
    Release,
}

struct Protocol(Option<Flaw>);

impl State {
    fn is_adopted(&self) -> bool {
        self.adopter.has_custody && self.adopter.has_verified
    }

    fn relies_on_first_hold(&self) -> bool {
        match self.phase {
            Phase::Holding | Phase::HandingOver if self.is_adopted() => true,
            Phase::Holding | Phase::HandingOver => !self.is_dead,
            Phase::HandedOver => true,
            Phase::Starting | Phase::Released => false,
        }
    }
}

impl Protocol {
    fn has(&self, flaw: Flaw) -> bool {
        self.0 == Some(flaw)
    }

    fn holder_step(&self, mut state: State, step: Step) -> Option<State> {
        match (step, state.phase) {
            _ if state.is_dead => return None,
            (Step::List, Phase::Starting | Phase::Holding) => state.is_listed = true,
            (Step::Acquire, Phase::Starting)
                if state.key.is_none() && (state.is_listed || self.has(Flaw::ListsLate)) =>
            {
                (state.key, state.phase) = (Some(Hold::First), Phase::Holding);
            }
            (Step::Release, Phase::Holding) => {
                state.key.take_if(|key| *key == Hold::First);
                state.phase = Phase::Released;
            }
            (Step::BeginHandOver, Phase::Holding) => state.phase = Phase::HandingOver,
            (Step::Erase, Phase::HandingOver | Phase::HandedOver | Phase::Released) => {
                state.is_listed = false;
            }
            (Step::FinishHandOver, Phase::HandingOver)
                if !state.is_listed || self.has(Flaw::ErasesLate) =>
            {
                state.phase = Phase::HandedOver;
            }
            (Step::Disconnect, _) => state.is_disconnected = true,
            (Step::Die, _) => state.is_dead = true,
            _ => return None,
        }
        Some(state)
    }

    fn recovery_step(&self, mut state: State, index: usize, step: RecoveryStep) -> Option<State> {
        let this = &mut state.recoverers[index];
        let looks_dead =
            state.is_dead || (state.is_disconnected && self.has(Flaw::TrustsTheConnection));
        match step {
            RecoveryStep::OpenCopy if state.copy.is_some() && *this == Recoverer::default() => {
                this.has_opened_copy = true;
            }
            RecoveryStep::Lock if looks_dead || this.has_opened_copy => this.has_lock = true,
            RecoveryStep::Read if this.has_lock || self.has(Flaw::ReadsBeforeLocking) => {
                this.has_read = if this.has_opened_copy {
                    state.copy.filter(|_| self.has(Flaw::IgnoresThePlace))
                } else {
                    Some(state.is_listed)
                };
            }
            RecoveryStep::TakeCustody if this.has_lock && this.has_read? => {
                this.has_custody = Some(state.custody != Some(Custodian::Adopter));
                if !self.has(Flaw::OnlyReadsTheCustody) {
                    state.custody.get_or_insert(Custodian::Recovery);
                }
            }
            // This can repeat, like a request that is retried or that arrives late.
            RecoveryStep::Release if this.has_lock => {
                let matches =
                    state.key == Some(Hold::First) || self.has(Flaw::ReleasesWithoutHoldId);
                if this.has_read? && this.has_custody? && matches {
                    (state.key, state.was_recovered) = (None, true);
                    state.custody.take_if(|_| self.has(Flaw::DeletesItsCustody));
                }
                this.has_finished = true;
            }
            _ => return None,
        }
        Some(state)
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        use RecoveryStep::{Lock, OpenCopy, Read, Release, TakeCustody};
        steps.extend([Step::List, Step::Acquire, Step::Release, Step::Erase]);
        steps.extend([
            Step::BeginHandOver,
            Step::FinishHandOver,
            Step::Disconnect,
            Step::Die,
        ]);
        steps.extend([Step::CopyFile, Step::Expire, Step::WaiterAcquires]);
        steps.extend([Step::AdopterTakesCustody, Step::AdopterVerifies]);
        for index in 0..state.recoverers.len() {
            steps.extend(
                [OpenCopy, Lock, Read, TakeCustody, Release]
                    .map(|step| Step::Recoverer(index, step)),
            );
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = state.clone();
        match step {
            Step::CopyFile => state.copy = Some(state.is_listed),
            Step::Expire if state.key == Some(Hold::First) && !state.relies_on_first_hold() => {
                state.key = None;
                // The adopter's lease counts from before its first request, so it has ended too.
                state.adopter.has_verified = false;
            }
            Step::AdopterTakesCustody => {
                state.adopter.has_custody = self.has(Flaw::AdoptsWithoutCustody)
                    || *state.custody.get_or_insert(Custodian::Adopter) == Custodian::Adopter;
            }
            Step::AdopterVerifies if state.key == Some(Hold::First) => {
                state.adopter.has_verified = true;
            }
            Step::WaiterAcquires if state.key.is_none() => {
                (state.key, state.waiter_holds) = (Some(Hold::Waiter), true);
            }
            Step::Recoverer(index, step) => return self.recovery_step(state, index, step),
            step => return self.holder_step(state, step),
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(SAFE, |_, state| {
                (!state.relies_on_first_hold() || state.key == Some(Hold::First))
                    && (!state.waiter_holds || state.key == Some(Hold::Waiter))
            }),
            Property::<Self>::always(COMPLETE, |_, state| {
                let remains = state.phase == Phase::Holding
                    && state.key == Some(Hold::First)
                    && !state.adopter.has_custody;
                !remains || !state.recoverers.iter().any(|process| process.has_finished)
            }),
            Property::<Self>::sometimes("an adopted hold outlasts a recovery", |_, state| {
                state.is_adopted() && state.is_listed && state.recoverers[0].has_finished
            }),
            Property::<Self>::sometimes("the waiter gets a recovered lock", |_, state| {
                state.was_recovered && state.waiter_holds
            }),
        ]
    }
}

#[test]
fn recovery_is_safe_and_complete_in_every_interleaving() {
    Protocol(None)
        .checker()
        .spawn_bfs()
        .join()
        .assert_properties();
}

#[test]
fn each_flawed_recovery_has_a_counterexample() {
    for (flaw, property) in [
        (Flaw::TrustsTheConnection, SAFE),
        (Flaw::ReadsBeforeLocking, SAFE),
        (Flaw::ListsLate, COMPLETE),
        (Flaw::ErasesLate, SAFE),
        (Flaw::ReleasesWithoutHoldId, SAFE),
        (Flaw::IgnoresThePlace, SAFE),
        (Flaw::AdoptsWithoutCustody, SAFE),
        (Flaw::OnlyReadsTheCustody, SAFE),
        (Flaw::DeletesItsCustody, SAFE),
    ] {
        let checker = Protocol(Some(flaw)).checker().spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{flaw:?}");
    }
}
