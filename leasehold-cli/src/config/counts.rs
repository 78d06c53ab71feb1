//! Validates the arguments of `semaphore`, `latch` and `counter`.

use std::time::Duration;

use super::lock::{LockRef, Wait, WaitLimit, busy_exit};
use crate::cli::{self, CounterAction, LatchAction, SemaphoreAction};
use crate::error::UsageError;
use crate::exit::Exit;

/// A request to a semaphore, a latch or a counter.
#[derive(Debug)]
pub(crate) struct Count {
    pub(crate) name: String,
    pub(crate) op: CountOp,
    pub(crate) wait_limit: WaitLimit,
    /// The exit status if too few permits are available, or the latch is closed or already set.
    pub(crate) busy: Exit,
    pub(crate) json: bool,
}

/// The operation to perform.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum CountOp {
    GetPermits,
    SetPermits(u32),
    AddPermits(i32),
    Acquire(u32),
    Release(u32),
    Drain,
    DeleteSemaphore,
    GetLatch,
    SetLatch(u32),
    CountDown,
    WaitForLatch,
    DeleteLatch,
    GetCounter,
    SetCounter(i64),
    AddToCounter(i64),
    DeleteCounter,
    GetFloat,
    SetFloat(f64),
    AddToFloat(f64),
}

impl CountOp {
    /// Returns `true` if the operation prints a result.
    fn has_output(self) -> bool {
        matches!(
            self,
            Self::GetPermits
                | Self::Drain
                | Self::GetLatch
                | Self::GetCounter
                | Self::AddToCounter(_)
                | Self::GetFloat
                | Self::AddToFloat(_)
        )
    }
}

impl TryFrom<cli::Semaphore> for Count {
    type Error = UsageError;

    fn try_from(semaphore: cli::Semaphore) -> Result<Self, UsageError> {
        let at_least_one = |count: Option<i32>| {
            let count = count.unwrap_or(1);
            let positive = u32::try_from(count).ok().filter(|&count| count > 0);
            positive.ok_or_else(|| format!("COUNT must be at least 1, got {count}"))
        };
        let count = semaphore.count;
        let op = match semaphore.action {
            SemaphoreAction::Get if count.is_none() => CountOp::GetPermits,
            SemaphoreAction::Drain if count.is_none() => CountOp::Drain,
            SemaphoreAction::Delete if count.is_none() => CountOp::DeleteSemaphore,
            SemaphoreAction::Set => {
                let count = count.ok_or("`set` requires COUNT, the total number of permits")?;
                let count = count
                    .try_into()
                    .map_err(|_| format!("COUNT must not be negative, got {count}"));
                CountOp::SetPermits(count?)
            }
            SemaphoreAction::Add => CountOp::AddPermits(count.ok_or("`add` requires COUNT")?),
            SemaphoreAction::Acquire => CountOp::Acquire(at_least_one(count)?),
            SemaphoreAction::Release => CountOp::Release(at_least_one(count)?),
            SemaphoreAction::Get
            | SemaphoreAction::Drain
            | SemaphoreAction::Delete
            | SemaphoreAction::Wait => {
                return Err("`get`, `drain`, `delete` and `wait` do not accept COUNT".into());
            }
        };
        let waits = matches!(op, CountOp::Acquire(_));
        Self::new(
            semaphore.name,
            op,
            semaphore.json,
            waits,
            &semaphore.wait_args,
        )
    }
}

/// Converts `semaphore NAME wait`, which does not acquire the permit.
impl TryFrom<cli::Semaphore> for Wait {
    type Error = UsageError;

    fn try_from(semaphore: cli::Semaphore) -> Result<Self, UsageError> {
        if semaphore.count.is_some() || semaphore.json {
            return Err("`wait` does not accept COUNT or --json".into());
        }
        let (name, plain) = (semaphore.name, false);
        Ok(Self {
            lock: LockRef { name, plain },
            semaphore: true,
            wait_limit: match (&semaphore.wait_args).into() {
                WaitLimit::NoWait => WaitLimit::Timeout(Duration::ZERO),
                other => other,
            },
            busy: busy_exit(semaphore.wait_args.conflict_exit_code),
        })
    }
}

impl TryFrom<cli::Latch> for Count {
    type Error = UsageError;

    fn try_from(latch: cli::Latch) -> Result<Self, UsageError> {
        let op = match (latch.action, latch.count) {
            (LatchAction::Set, Some(count)) if count > 0 => CountOp::SetLatch(count),
            (LatchAction::Set, _) => {
                return Err("`set` requires a COUNT of at least 1".into());
            }
            (_, Some(_)) => return Err("only `set` accepts COUNT".into()),
            (LatchAction::Get, None) => CountOp::GetLatch,
            (LatchAction::CountDown, None) => CountOp::CountDown,
            (LatchAction::Wait, None) => CountOp::WaitForLatch,
            (LatchAction::Delete, None) => CountOp::DeleteLatch,
        };
        let waits = op == CountOp::WaitForLatch;
        Self::new(latch.name, op, latch.json, waits, &latch.wait_args)
    }
}

impl TryFrom<cli::Counter> for Count {
    type Error = UsageError;

    fn try_from(counter: cli::Counter) -> Result<Self, UsageError> {
        let operand = counter.number.as_deref();
        let integer = |text: &str| {
            let invalid =
                |_| format!("NUMBER must be a 64-bit integer unless --float is set, got {text:?}");
            text.parse::<i64>().map_err(invalid)
        };
        let float = |text: &str| {
            let number = text.parse().ok().filter(|number: &f64| number.is_finite());
            number.ok_or_else(|| format!("NUMBER must be a finite number, got {text:?}"))
        };
        let missing = "`set` requires NUMBER";
        let op = match (counter.action, counter.float) {
            (CounterAction::Get | CounterAction::Delete, _) if operand.is_some() => {
                return Err("`get` and `delete` do not accept NUMBER".into());
            }
            (CounterAction::Get, false) => CountOp::GetCounter,
            (CounterAction::Set, false) => CountOp::SetCounter(integer(operand.ok_or(missing)?)?),
            (CounterAction::Add, false) => CountOp::AddToCounter(integer(operand.unwrap_or("1"))?),
            (CounterAction::Delete, _) => CountOp::DeleteCounter,
            (CounterAction::Get, true) => CountOp::GetFloat,
            (CounterAction::Set, true) => CountOp::SetFloat(float(operand.ok_or(missing)?)?),
            (CounterAction::Add, true) => CountOp::AddToFloat(float(operand.unwrap_or("1"))?),
        };
        let defaults = cli::WaitArgs::default();
        Self::new(counter.name, op, counter.json, false, &defaults)
    }
}

impl Count {
    fn new(
        name: String,
        op: CountOp,
        json: bool,
        waits: bool,
        wait_args: &cli::WaitArgs,
    ) -> Result<Self, UsageError> {
        if json && !op.has_output() {
            return Err("--json cannot be used with an action that prints nothing".into());
        }
        if !waits && (wait_args.no_wait || wait_args.wait.is_some()) {
            return Err("--wait and --no-wait apply only to `acquire` and `wait`".into());
        }
        Ok(Self {
            name,
            op,
            wait_limit: if waits {
                wait_args.into()
            } else {
                WaitLimit::NoWait
            },
            busy: busy_exit(wait_args.conflict_exit_code),
            json,
        })
    }
}
