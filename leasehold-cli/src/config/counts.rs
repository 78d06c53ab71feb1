//! What is asked of numbers that several share.

use std::time::Duration;

use super::lock::{Lock, Patience, Wait, busy};
use crate::cli::{self, CounterAction, LatchAction, SemaphoreAction};
use crate::error::Wrong;
use crate::exit::Exit;

/// One step with a semaphore, a latch or a counter.
#[derive(Debug)]
pub(crate) struct Count {
    pub(crate) name: String,
    pub(crate) number: Number,
    pub(crate) patience: Patience,
    /// The exit when there were too few permits, the latch was closed, or there was one already.
    pub(crate) busy: Exit,
    pub(crate) json: bool,
}

/// What is done with the number.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Number {
    Permits,
    SetPermits(u32),
    AddPermits(i32),
    Acquire(u32),
    Release(u32),
    Drain,
    DeleteSemaphore,
    Latch,
    SetLatch(u32),
    CountDown,
    WaitForLatch,
    DeleteLatch,
    Counter,
    SetCounter(i64),
    AddToCounter(i64),
    DeleteCounter,
    Float,
    SetFloat(f64),
    AddToFloat(f64),
}

impl Number {
    /// Whether there is something to print.
    fn tells(self) -> bool {
        matches!(
            self,
            Self::Permits
                | Self::Drain
                | Self::Latch
                | Self::Counter
                | Self::AddToCounter(_)
                | Self::Float
                | Self::AddToFloat(_)
        )
    }
}

impl TryFrom<cli::Semaphore> for Count {
    type Error = Wrong;

    fn try_from(semaphore: cli::Semaphore) -> Result<Self, Wrong> {
        let some = |count: Option<i32>| {
            let count = count.unwrap_or(1);
            let positive = u32::try_from(count).ok().filter(|&count| count > 0);
            positive.ok_or_else(|| format!("COUNT must be at least 1, got {count}"))
        };
        let count = semaphore.count;
        let number = match semaphore.action {
            SemaphoreAction::Get if count.is_none() => Number::Permits,
            SemaphoreAction::Drain if count.is_none() => Number::Drain,
            SemaphoreAction::Delete if count.is_none() => Number::DeleteSemaphore,
            SemaphoreAction::Set => {
                let count = count.ok_or("`set` requires COUNT, the total number of permits")?;
                let count = count
                    .try_into()
                    .map_err(|_| format!("COUNT must not be negative, got {count}"));
                Number::SetPermits(count?)
            }
            SemaphoreAction::Add => Number::AddPermits(count.ok_or("`add` requires COUNT")?),
            SemaphoreAction::Acquire => Number::Acquire(some(count)?),
            SemaphoreAction::Release => Number::Release(some(count)?),
            SemaphoreAction::Get
            | SemaphoreAction::Drain
            | SemaphoreAction::Delete
            | SemaphoreAction::Wait => {
                return Err("`get`, `drain`, `delete` and `wait` do not accept COUNT".into());
            }
        };
        let waits = matches!(number, Number::Acquire(_));
        Self::new(
            semaphore.name,
            number,
            semaphore.json,
            waits,
            &semaphore.patience,
        )
    }
}

/// Waiting for a permit without taking one.
impl TryFrom<cli::Semaphore> for Wait {
    type Error = Wrong;

    fn try_from(semaphore: cli::Semaphore) -> Result<Self, Wrong> {
        if semaphore.count.is_some() || semaphore.json {
            return Err("`wait` does not accept COUNT or --json".into());
        }
        let (name, plain) = (semaphore.name, false);
        Ok(Self {
            lock: Lock { name, plain },
            semaphore: true,
            patience: match (&semaphore.patience).into() {
                Patience::Once => Patience::For(Duration::ZERO),
                other => other,
            },
            busy: busy(semaphore.patience.conflict_exit_code),
        })
    }
}

impl TryFrom<cli::Latch> for Count {
    type Error = Wrong;

    fn try_from(latch: cli::Latch) -> Result<Self, Wrong> {
        let number = match (latch.action, latch.count) {
            (LatchAction::Set, Some(count)) if count > 0 => Number::SetLatch(count),
            (LatchAction::Set, _) => {
                return Err("`set` requires a COUNT of at least 1".into());
            }
            (_, Some(_)) => return Err("only `set` accepts COUNT".into()),
            (LatchAction::Get, None) => Number::Latch,
            (LatchAction::CountDown, None) => Number::CountDown,
            (LatchAction::Wait, None) => Number::WaitForLatch,
            (LatchAction::Delete, None) => Number::DeleteLatch,
        };
        let waits = number == Number::WaitForLatch;
        Self::new(latch.name, number, latch.json, waits, &latch.patience)
    }
}

impl TryFrom<cli::Counter> for Count {
    type Error = Wrong;

    fn try_from(counter: cli::Counter) -> Result<Self, Wrong> {
        let given = counter.number.as_deref();
        let whole = |text: &str| {
            let wrong =
                |_| format!("NUMBER must be a 64-bit integer unless --float is set, got {text:?}");
            text.parse::<i64>().map_err(wrong)
        };
        let float = |text: &str| {
            let number = text.parse().ok().filter(|number: &f64| number.is_finite());
            number.ok_or_else(|| format!("NUMBER must be a finite number, got {text:?}"))
        };
        let missing = "`set` requires NUMBER";
        let number = match (counter.action, counter.float) {
            (CounterAction::Get | CounterAction::Delete, _) if given.is_some() => {
                return Err("`get` and `delete` do not accept NUMBER".into());
            }
            (CounterAction::Get, false) => Number::Counter,
            (CounterAction::Set, false) => Number::SetCounter(whole(given.ok_or(missing)?)?),
            (CounterAction::Add, false) => Number::AddToCounter(whole(given.unwrap_or("1"))?),
            (CounterAction::Delete, _) => Number::DeleteCounter,
            (CounterAction::Get, true) => Number::Float,
            (CounterAction::Set, true) => Number::SetFloat(float(given.ok_or(missing)?)?),
            (CounterAction::Add, true) => Number::AddToFloat(float(given.unwrap_or("1"))?),
        };
        let never = cli::Patience::default();
        Self::new(counter.name, number, counter.json, false, &never)
    }
}

impl Count {
    fn new(
        name: String,
        number: Number,
        json: bool,
        waits: bool,
        patience: &cli::Patience,
    ) -> Result<Self, Wrong> {
        if json && !number.tells() {
            return Err("--json cannot be used with an action that prints nothing".into());
        }
        if !waits && (patience.no_wait || patience.wait.is_some()) {
            return Err("--wait and --no-wait apply only to `acquire` and `wait`".into());
        }
        Ok(Self {
            name,
            number,
            patience: if waits {
                patience.into()
            } else {
                Patience::Once
            },
            busy: busy(patience.conflict_exit_code),
            json,
        })
    }
}
