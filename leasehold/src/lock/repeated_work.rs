//! What the loops of jobs and elections have in common.

use std::any::Any;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::model::job_status::RunOutcome;

/// What the work of [`Job::run_until`](crate::Job::run_until) and
/// [`Election::run_until`](crate::Election::run_until) may return: `()`, or a `Result` whose error
/// implements `Display`.
///
/// An error is logged, and a job also stores its first 200 characters.
#[diagnostic::on_unimplemented(
    message = "the work must return `()` or a `Result` whose error implements `Display`, not `{Self}`",
    note = "if the work only loops, give its closure a return type: `async |_| -> () {{ loop {{ .. }} }}`"
)]
pub trait WorkResult: sealed::Sealed {}

impl WorkResult for () {}
impl<T, E: Display> WorkResult for Result<T, E> {}

#[expect(unnameable_types, reason = "this seals the trait")]
mod sealed {
    pub trait Sealed {
        fn error(&self) -> Option<String>;
    }

    impl Sealed for () {
        fn error(&self) -> Option<String> {
            None
        }
    }

    impl<T, E: super::Display> Sealed for Result<T, E> {
        fn error(&self) -> Option<String> {
            self.as_ref().err().map(|error| format!("{error:#}"))
        }
    }
}

pub(crate) fn outcome_of(result: &impl WorkResult) -> RunOutcome {
    let failed = |error: String| RunOutcome::failed(None, &error);
    result.error().map_or(RunOutcome::Succeeded, failed)
}

/// Polls `work`, and turns a panic into a failure.
pub(super) fn catch(
    work: Pin<&mut impl Future<Output = RunOutcome>>,
    context: &mut Context<'_>,
) -> Poll<RunOutcome> {
    let polled = catch_unwind(AssertUnwindSafe(|| work.poll(context)));
    polled.unwrap_or_else(|panic| Poll::Ready(outcome_of_panic(panic)))
}

pub(crate) fn outcome_of_panic(panic: Box<dyn Any + Send>) -> RunOutcome {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    let message = text.map_or_else(|| "panicked".into(), |text| format!("panicked: {text}"));
    RunOutcome::failed(None, &message)
}
