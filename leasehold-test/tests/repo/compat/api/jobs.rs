//! The released API of jobs, async and blocking.

use std::convert::Infallible;
use std::fmt::Debug;
use std::hash::Hash;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::time::Duration;
use std::time::SystemTime;

use leasehold as lh;

use super::send;

mod job {
    use super::*;

    fn traits(this: lh::Job) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::Job) -> &str {
        lh::Job::name(this)
    }
    fn ttl(this: lh::Job, ttl: Duration) -> lh::Job {
        lh::Job::ttl(this, ttl)
    }
    fn max_hold(this: lh::Job, longest: Duration) -> lh::Job {
        lh::Job::max_hold(this, longest)
    }
    fn fenced(this: lh::Job) -> lh::Job {
        lh::Job::fenced(this)
    }
    async fn try_run<T>(
        this: &lh::Job,
        work: impl AsyncFnOnce(lh::Period, lh::Lease) -> T,
    ) -> lh::Result<lh::JobOutcome<T>> {
        lh::Job::try_run(this, work).await
    }
    async fn try_claim(
        this: &lh::Job,
    ) -> lh::Result<lh::Result<(lh::Period, lh::MutexGuard), lh::JobOutcome<Infallible>>> {
        send(lh::Job::try_claim(this)).await
    }
    async fn run_next<T>(
        this: &lh::Job,
        work: impl AsyncFnOnce(lh::Period, lh::Lease) -> T,
    ) -> lh::Result<T> {
        lh::Job::run_next(this, work).await
    }
    async fn run_forever(
        this: &lh::Job,
        work: impl AsyncFnMut(lh::Period, lh::Lease),
    ) -> lh::Result<Infallible> {
        lh::Job::run_forever(this, work).await
    }
}

mod job_outcome {
    use super::*;

    fn is_clone<T: Clone>(this: lh::JobOutcome<T>) -> impl Clone {
        this
    }
    fn is_debug<T: Debug>(this: lh::JobOutcome<T>) -> impl Debug {
        this
    }
    fn is_eq<T: Eq>(this: lh::JobOutcome<T>) -> impl Eq {
        this
    }
    fn is_partial_eq<T: PartialEq>(this: lh::JobOutcome<T>) -> impl PartialEq {
        this
    }
    fn is_ref_unwind_safe<T: RefUnwindSafe>(this: lh::JobOutcome<T>) -> impl RefUnwindSafe {
        this
    }
    fn is_send<T: Send>(this: lh::JobOutcome<T>) -> impl Send {
        this
    }
    fn is_sync<T: Sync>(this: lh::JobOutcome<T>) -> impl Sync {
        this
    }
    fn is_unpin<T: Unpin>(this: lh::JobOutcome<T>) -> impl Unpin {
        this
    }
    fn is_unwind_safe<T: UnwindSafe>(this: lh::JobOutcome<T>) -> impl UnwindSafe {
        this
    }
    fn variants<T>(this: lh::JobOutcome<T>) {
        match this {
            lh::JobOutcome::Ran(field0) => drop::<T>(field0),
            lh::JobOutcome::RanButLost(field0, field1) => drop::<(T, lh::Loss)>((field0, field1)),
            lh::JobOutcome::AlreadyClaimed {
                next, starts_in, ..
            } => drop::<(lh::Period, Duration)>((next, starts_in)),
            lh::JobOutcome::Busy {
                next, starts_in, ..
            } => drop::<(lh::Period, Duration)>((next, starts_in)),
            _ => {}
        }
    }
}

mod period {
    use super::*;

    fn traits(
        this: lh::Period,
    ) -> impl Copy + Debug + Hash + Ord + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn start(this: &lh::Period) -> SystemTime {
        lh::Period::start(this)
    }
    fn end(this: &lh::Period) -> SystemTime {
        lh::Period::end(this)
    }
}

mod blocking_job {
    use super::*;

    fn traits(this: lh::blocking::Job) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::Job) -> &str {
        lh::blocking::Job::name(this)
    }
    fn ttl(this: lh::blocking::Job, ttl: Duration) -> lh::blocking::Job {
        lh::blocking::Job::ttl(this, ttl)
    }
    fn max_hold(this: lh::blocking::Job, longest: Duration) -> lh::blocking::Job {
        lh::blocking::Job::max_hold(this, longest)
    }
    fn fenced(this: lh::blocking::Job) -> lh::blocking::Job {
        lh::blocking::Job::fenced(this)
    }
    fn try_run<T>(
        this: &lh::blocking::Job,
        work: impl FnOnce(lh::Period, lh::blocking::Lease) -> T,
    ) -> lh::Result<lh::JobOutcome<T>> {
        lh::blocking::Job::try_run(this, work)
    }
    fn try_claim(
        this: &lh::blocking::Job,
    ) -> lh::Result<lh::Result<(lh::Period, lh::blocking::MutexGuard), lh::JobOutcome<Infallible>>>
    {
        lh::blocking::Job::try_claim(this)
    }
    fn run_next<T>(
        this: &lh::blocking::Job,
        work: impl FnOnce(lh::Period, lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::Job::run_next(this, work)
    }
    fn run_next_interruptibly<T>(
        this: &lh::blocking::Job,
        interrupt: &lh::blocking::Interrupt,
        work: impl FnOnce(lh::Period, lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::Job::run_next_interruptibly(this, interrupt, work)
    }
    fn run_forever(
        this: &lh::blocking::Job,
        work: impl FnMut(lh::Period, lh::blocking::Lease),
    ) -> lh::Result<Infallible> {
        lh::blocking::Job::run_forever(this, work)
    }
}
