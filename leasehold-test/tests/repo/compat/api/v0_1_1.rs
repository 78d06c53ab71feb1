//! What 0.1.1 added to the async API.

use std::convert::Infallible;
use std::fmt::Debug;
use std::fmt::Display;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::path::PathBuf;
use std::time::Duration;
use std::time::SystemTime;

use leasehold as lh;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::send;

mod active_run {
    use super::*;

    fn traits(this: lh::ActiveRun) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn period(this: &lh::ActiveRun) -> lh::Period {
        lh::ActiveRun::period(this)
    }
    fn attempt(this: &lh::ActiveRun) -> u32 {
        lh::ActiveRun::attempt(this)
    }
    fn started(this: &lh::ActiveRun) -> SystemTime {
        lh::ActiveRun::started(this)
    }
    async fn finish(this: lh::ActiveRun, outcome: lh::RunOutcome) -> lh::Result<()> {
        send(lh::ActiveRun::finish(this, outcome)).await
    }
}

mod calendar {
    use super::*;

    fn traits(
        this: lh::Calendar,
    ) -> impl Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn cron(expression: &str, zone: &str) -> lh::Result<lh::Calendar> {
        lh::Calendar::cron(expression, zone)
    }
    fn days(count: u32, zone: &str) -> lh::Result<lh::Calendar> {
        lh::Calendar::days(count, zone)
    }
    fn weeks(count: u32, zone: &str) -> lh::Result<lh::Calendar> {
        lh::Calendar::weeks(count, zone)
    }
    fn months(count: u32, zone: &str) -> lh::Result<lh::Calendar> {
        lh::Calendar::months(count, zone)
    }
}

mod client {
    use super::*;

    async fn connect_to(url: &lh::StoreUrl) -> lh::Result<lh::Client> {
        send(lh::Client::connect_to(url)).await
    }
    async fn force_unlock_hold(
        this: &lh::Client,
        name: &str,
        hold: &lh::HoldId,
    ) -> lh::Result<bool> {
        send(lh::Client::force_unlock_hold(this, name, hold)).await
    }
    async fn wait_until_free(this: &lh::Client, name: &str, wait: Duration) -> lh::Result<bool> {
        send(lh::Client::wait_until_free(this, name, wait)).await
    }
    fn value_mutex(this: &lh::Client, name: &str) -> lh::ValueMutex {
        lh::Client::value_mutex(this, name)
    }
    fn calendar_job(this: &lh::Client, name: &str, calendar: lh::Calendar) -> lh::Job {
        lh::Client::calendar_job(this, name, calendar)
    }
}

mod client_builder {
    use super::*;

    fn min_request_time(this: lh::ClientBuilder, time: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::min_request_time(this, time)
    }
    async fn connect_to(this: lh::ClientBuilder, url: &lh::StoreUrl) -> lh::Result<lh::Client> {
        send(lh::ClientBuilder::connect_to(this, url)).await
    }
}

mod election {
    use super::*;

    fn token_ttl(this: lh::Election, ttl: Duration) -> lh::Election {
        lh::Election::token_ttl(this, ttl)
    }
    async fn run_until<R: lh::WorkResult>(
        this: &lh::Election,
        value: &str,
        shutdown: impl Future,
        work: impl AsyncFn(lh::Leadership) -> R + Clone,
    ) -> lh::Result<()> {
        lh::Election::run_until(this, value, shutdown, work).await
    }
    async fn status(this: &lh::Election) -> lh::Result<Option<lh::Status>> {
        send(lh::Election::status(this)).await
    }
    async fn force_unlock(this: &lh::Election) -> lh::Result<bool> {
        send(lh::Election::force_unlock(this)).await
    }
}

mod holder {
    use super::*;

    fn held_for(this: lh::Holder) -> Option<Duration> {
        this.held_for
    }
    fn hold_file(this: lh::Holder) -> Option<PathBuf> {
        this.hold_file
    }
}

mod job {
    use super::*;

    fn token_ttl(this: lh::Job, ttl: Duration) -> lh::Job {
        lh::Job::token_ttl(this, ttl)
    }
    fn offset(this: lh::Job, offset: Duration) -> lh::Job {
        lh::Job::offset(this, offset)
    }
    fn attempts(this: lh::Job, attempts: u32) -> lh::Job {
        lh::Job::attempts(this, attempts)
    }
    fn start_within(this: lh::Job, delay: Duration) -> lh::Job {
        lh::Job::start_within(this, delay)
    }
    async fn try_start(
        this: &lh::Job,
    ) -> lh::Result<lh::Result<(lh::ActiveRun, lh::guard::MutexGuard), lh::JobOutcome<Infallible>>>
    {
        send(lh::Job::try_start(this)).await
    }
    async fn try_start_for(
        this: &lh::Job,
        wait: Duration,
    ) -> lh::Result<lh::Result<(lh::ActiveRun, lh::guard::MutexGuard), lh::JobOutcome<Infallible>>>
    {
        send(lh::Job::try_start_for(this, wait)).await
    }
    async fn run_until<R: lh::WorkResult>(
        this: &lh::Job,
        shutdown: impl Future,
        work: impl AsyncFn(lh::Period, lh::Lease) -> R + Clone,
    ) -> lh::Result<()> {
        lh::Job::run_until(this, shutdown, work).await
    }
    async fn status(this: &lh::Job) -> lh::Result<lh::JobStatus> {
        send(lh::Job::status(this)).await
    }
    async fn claimed_until(this: &lh::Job) -> lh::Result<Option<SystemTime>> {
        send(lh::Job::claimed_until(this)).await
    }
    async fn reset(this: &lh::Job) -> lh::Result<bool> {
        send(lh::Job::reset(this)).await
    }
    async fn force_unlock(this: &lh::Job) -> lh::Result<bool> {
        send(lh::Job::force_unlock(this)).await
    }
}

mod job_outcome {
    use super::*;

    fn variants(this: lh::JobOutcome<()>) {
        match this {
            lh::JobOutcome::TooLate {
                next, starts_in, ..
            } => drop::<(lh::Period, Duration)>((next, starts_in)),
            _ => {}
        }
    }
}

mod job_run {
    use super::*;

    fn traits(
        this: lh::JobRun,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Serialize + Sync + Unpin + UnwindSafe
    {
        this
    }
    fn started(this: &lh::JobRun) -> SystemTime {
        lh::JobRun::started(this)
    }
    fn ended(this: &lh::JobRun) -> Option<SystemTime> {
        lh::JobRun::ended(this)
    }
    fn period(this: lh::JobRun) -> lh::Period {
        this.period
    }
    fn attempt(this: lh::JobRun) -> u32 {
        this.attempt
    }
    fn host(this: lh::JobRun) -> String {
        this.host
    }
    fn outcome(this: lh::JobRun) -> Option<lh::RunOutcome> {
        this.outcome
    }
}

mod job_status {
    use super::*;

    fn traits(
        this: lh::JobStatus,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Serialize + Sync + Unpin + UnwindSafe
    {
        this
    }
    fn now(this: lh::JobStatus) -> SystemTime {
        this.now
    }
    fn claimed_until(this: lh::JobStatus) -> Option<SystemTime> {
        this.claimed_until
    }
    fn last_run(this: lh::JobStatus) -> Option<lh::JobRun> {
        this.last_run
    }
    fn previous_run(this: lh::JobStatus) -> Option<lh::JobRun> {
        this.previous_run
    }
    fn last_success(this: lh::JobStatus) -> Option<lh::JobRun> {
        this.last_success
    }
}

mod latch {
    use super::*;

    fn outage(this: lh::Latch, longest: Duration) -> lh::Latch {
        lh::Latch::outage(this, longest)
    }
}

mod leader_guard {
    use super::*;

    async fn while_held<T>(this: &lh::LeaderGuard, work: impl Future<Output = T>) -> lh::Result<T> {
        lh::LeaderGuard::while_held(this, work).await
    }
    async fn run<T>(
        this: lh::LeaderGuard,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::LeaderGuard::run(this, work).await
    }
    fn state(this: &lh::LeaderGuard) -> lh::LeaseState {
        lh::LeaderGuard::state(this)
    }
}

mod memory {
    use super::*;

    fn set_time(this: &lh::Memory, time: SystemTime) {
        lh::Memory::set_time(this, time)
    }
    fn set_available(this: &lh::Memory, available: bool) {
        lh::Memory::set_available(this, available)
    }
    fn lose_replies(this: &lh::Memory, count: usize) {
        lh::Memory::lose_replies(this, count)
    }
    fn lose_data(this: &lh::Memory) {
        lh::Memory::lose_data(this)
    }
}

mod multi_guard {
    use super::*;

    async fn extend(this: &lh::MultiGuard, lease: Duration) -> lh::Result<()> {
        send(lh::MultiGuard::extend(this, lease)).await
    }
    fn state(this: &lh::MultiGuard) -> lh::LeaseState {
        lh::MultiGuard::state(this)
    }
}

mod multi_lock {
    use super::*;

    fn fenced(this: lh::MultiLock) -> lh::MultiLock {
        lh::MultiLock::fenced(this)
    }
    fn token_ttl(this: lh::MultiLock, ttl: Duration) -> lh::MultiLock {
        lh::MultiLock::token_ttl(this, ttl)
    }
}

mod permit_semaphore {
    use super::*;

    async fn status(this: &lh::PermitSemaphore) -> lh::Result<Option<lh::Status>> {
        send(lh::PermitSemaphore::status(this)).await
    }
    async fn force_unlock(this: &lh::PermitSemaphore) -> lh::Result<bool> {
        send(lh::PermitSemaphore::force_unlock(this)).await
    }
}

mod red_lock {
    use super::*;

    fn wait(this: lh::RedLock, wait: lh::Wait) -> lh::RedLock {
        lh::RedLock::wait(this, wait)
    }
    fn describe_error(this: &lh::RedLock, error: &lh::Error) -> String {
        lh::RedLock::describe_error(this, error)
    }
}

mod red_lock_guard {
    use super::*;

    fn state(this: &lh::RedLockGuard) -> lh::LeaseState {
        lh::RedLockGuard::state(this)
    }
}

mod run_outcome {
    use super::*;

    fn traits(
        this: lh::RunOutcome,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn is_success(this: &lh::RunOutcome) -> bool {
        lh::RunOutcome::is_success(this)
    }
    fn as_str(this: &lh::RunOutcome) -> &'static str {
        lh::RunOutcome::as_str(this)
    }
    fn variants(this: lh::RunOutcome) {
        match this {
            lh::RunOutcome::Succeeded => {}
            lh::RunOutcome::Finished => {}
            lh::RunOutcome::Failed { exit_code, message } => {
                drop::<(Option<i32>, String)>((exit_code, message))
            }
            lh::RunOutcome::Lost => {}
            lh::RunOutcome::Abandoned => {}
            _ => {}
        }
    }
}

mod scan {
    use super::*;

    fn can_resume(this: &lh::Scan) -> bool {
        lh::Scan::can_resume(this)
    }
}

mod semaphore {
    use super::*;

    fn outage(this: lh::Semaphore, longest: Duration) -> lh::Semaphore {
        lh::Semaphore::outage(this, longest)
    }
    fn wait(this: lh::Semaphore, wait: lh::Wait) -> lh::Semaphore {
        lh::Semaphore::wait(this, wait)
    }
}

mod value_guard {
    use super::*;

    fn traits(this: lh::ValueGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn value<T>(this: &lh::ValueGuard<T>) -> Option<&T> {
        lh::ValueGuard::value(this)
    }
    fn was_abandoned<T>(this: &lh::ValueGuard<T>) -> bool {
        lh::ValueGuard::was_abandoned(this)
    }
    async fn store<T: Send + Sync>(this: &mut lh::ValueGuard<T>, value: T) -> lh::Result<()> {
        send(lh::ValueGuard::store(this, value)).await
    }
    async fn clear<T: Send + Sync>(this: &mut lh::ValueGuard<T>) -> lh::Result<()> {
        send(lh::ValueGuard::clear(this)).await
    }
    async fn commit<T: Send + Sync>(this: lh::ValueGuard<T>, value: T) -> lh::Result<()> {
        send(lh::ValueGuard::commit(this, value)).await
    }
    async fn release<T: Send + Sync>(this: lh::ValueGuard<T>) -> lh::Result<()> {
        send(lh::ValueGuard::release(this)).await
    }
    async fn extend<T: Send + Sync>(this: &lh::ValueGuard<T>, lease: Duration) -> lh::Result<()> {
        send(lh::ValueGuard::extend(this, lease)).await
    }
    fn lease<T>(this: &lh::ValueGuard<T>) -> lh::Lease {
        lh::ValueGuard::lease(this)
    }
    fn is_held<T>(this: &lh::ValueGuard<T>) -> bool {
        lh::ValueGuard::is_held(this)
    }
    fn state<T>(this: &lh::ValueGuard<T>) -> lh::LeaseState {
        lh::ValueGuard::state(this)
    }
    fn name<T>(this: &lh::ValueGuard<T>) -> &str {
        lh::ValueGuard::name(this)
    }
    async fn lost<T: Send + Sync>(this: &lh::ValueGuard<T>) {
        send(lh::ValueGuard::lost(this)).await
    }
    fn hold_id<T>(this: &lh::ValueGuard<T>) -> &lh::HoldId {
        lh::ValueGuard::hold_id(this)
    }
    fn token<T>(this: &lh::ValueGuard<T>) -> Option<lh::Token> {
        lh::ValueGuard::token(this)
    }
}

mod value_mutex {
    use super::*;

    fn traits(this: lh::ValueMutex) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn json<T: Serialize + DeserializeOwned>(this: lh::ValueMutex) -> lh::ValueMutex<T> {
        lh::ValueMutex::json(this)
    }
    fn name<T>(this: &lh::ValueMutex<T>) -> &str {
        lh::ValueMutex::name(this)
    }
    fn value_ttl<T>(this: lh::ValueMutex<T>, ttl: Duration) -> lh::ValueMutex<T> {
        lh::ValueMutex::value_ttl(this, ttl)
    }
    fn ttl<T>(this: lh::ValueMutex<T>, ttl: Duration) -> lh::ValueMutex<T> {
        lh::ValueMutex::ttl(this, ttl)
    }
    fn fixed_lease<T>(this: lh::ValueMutex<T>, lease: Duration) -> lh::ValueMutex<T> {
        lh::ValueMutex::fixed_lease(this, lease)
    }
    fn max_hold<T>(this: lh::ValueMutex<T>, longest: Duration) -> lh::ValueMutex<T> {
        lh::ValueMutex::max_hold(this, longest)
    }
    fn outage<T>(this: lh::ValueMutex<T>, longest: Duration) -> lh::ValueMutex<T> {
        lh::ValueMutex::outage(this, longest)
    }
    fn fenced<T>(this: lh::ValueMutex<T>) -> lh::ValueMutex<T> {
        lh::ValueMutex::fenced(this)
    }
    fn token_ttl<T>(this: lh::ValueMutex<T>, ttl: Duration) -> lh::ValueMutex<T> {
        lh::ValueMutex::token_ttl(this, ttl)
    }
    async fn lock<T: Send + Sync>(this: &lh::ValueMutex<T>) -> lh::Result<lh::ValueGuard<T>> {
        send(lh::ValueMutex::lock(this)).await
    }
    async fn try_lock<T: Send + Sync>(
        this: &lh::ValueMutex<T>,
    ) -> lh::Result<Option<lh::ValueGuard<T>>> {
        send(lh::ValueMutex::try_lock(this)).await
    }
    async fn try_lock_for<T: Send + Sync>(
        this: &lh::ValueMutex<T>,
        wait: Duration,
    ) -> lh::Result<Option<lh::ValueGuard<T>>> {
        send(lh::ValueMutex::try_lock_for(this, wait)).await
    }
    async fn get<T: Send + Sync>(this: &lh::ValueMutex<T>) -> lh::Result<Option<T>> {
        send(lh::ValueMutex::get(this)).await
    }
    async fn get_or_compute<T, E>(
        this: &lh::ValueMutex<T>,
        compute: impl AsyncFnOnce(lh::Lease) -> lh::Result<T, E>,
    ) -> lh::Result<lh::Result<T, E>> {
        lh::ValueMutex::get_or_compute(this, compute).await
    }
    async fn store_as<T: Send + Sync>(
        this: &lh::ValueMutex<T>,
        hold: &lh::HoldId,
        value: T,
    ) -> lh::Result<()> {
        send(lh::ValueMutex::store_as(this, hold, value)).await
    }
    async fn clear_as<T: Send + Sync>(
        this: &lh::ValueMutex<T>,
        hold: &lh::HoldId,
    ) -> lh::Result<()> {
        send(lh::ValueMutex::clear_as(this, hold)).await
    }
}

mod guard {
    use super::*;

    fn state<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> lh::LeaseState {
        lh::guard::Guard::state(this)
    }
}

fn token_conversions(this: lh::Token) -> impl From<u64> + Into<u64> + TryFrom<i64> + TryInto<i64> {
    this
}

fn url_conversions(
    this: lh::StoreUrl,
) -> impl DeserializeOwned + Display + TryFrom<String> + for<'a> TryFrom<&'a str> {
    this
}

fn reports(
    all: (
        lh::CloseReport,
        lh::Examined,
        lh::Finding,
        lh::Leader,
        lh::MultiHold,
    ),
) -> impl Serialize {
    all
}
