//! What 0.1.1 added to the blocking API.

use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;
use std::time::SystemTime;

use leasehold as lh;
use serde::Serialize;
use serde::de::DeserializeOwned;

mod active_run {
    use super::*;

    fn traits(this: lh::blocking::ActiveRun) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn period(this: &lh::blocking::ActiveRun) -> lh::Period {
        lh::blocking::ActiveRun::period(this)
    }
    fn attempt(this: &lh::blocking::ActiveRun) -> u32 {
        lh::blocking::ActiveRun::attempt(this)
    }
    fn started(this: &lh::blocking::ActiveRun) -> SystemTime {
        lh::blocking::ActiveRun::started(this)
    }
    fn finish(this: lh::blocking::ActiveRun, outcome: lh::RunOutcome) -> lh::Result<()> {
        lh::blocking::ActiveRun::finish(this, outcome)
    }
}

mod client {
    use super::*;

    fn connect_to(url: &lh::StoreUrl) -> lh::Result<lh::blocking::Client> {
        lh::blocking::Client::connect_to(url)
    }
    fn value_mutex(this: &lh::blocking::Client, name: &str) -> lh::blocking::ValueMutex {
        lh::blocking::Client::value_mutex(this, name)
    }
    fn calendar_job(
        this: &lh::blocking::Client,
        name: &str,
        calendar: lh::Calendar,
    ) -> lh::blocking::Job {
        lh::blocking::Client::calendar_job(this, name, calendar)
    }
    fn force_unlock_hold(
        this: &lh::blocking::Client,
        name: &str,
        hold: &lh::HoldId,
    ) -> lh::Result<bool> {
        lh::blocking::Client::force_unlock_hold(this, name, hold)
    }
    fn wait_until_free(
        this: &lh::blocking::Client,
        name: &str,
        wait: Duration,
    ) -> lh::Result<bool> {
        lh::blocking::Client::wait_until_free(this, name, wait)
    }
}

mod client_builder {
    use super::*;

    fn min_request_time(
        this: lh::blocking::ClientBuilder,
        time: Duration,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::min_request_time(this, time)
    }
    fn connect_to(
        this: lh::blocking::ClientBuilder,
        url: &lh::StoreUrl,
    ) -> lh::Result<lh::blocking::Client> {
        lh::blocking::ClientBuilder::connect_to(this, url)
    }
}

mod election {
    use super::*;

    fn token_ttl(this: lh::blocking::Election, ttl: Duration) -> lh::blocking::Election {
        lh::blocking::Election::token_ttl(this, ttl)
    }
    fn run_until<R: lh::WorkResult>(
        this: &lh::blocking::Election,
        value: &str,
        shutdown: &lh::blocking::Interrupt,
        work: impl FnMut(&lh::blocking::LeaderGuard) -> R,
    ) -> lh::Result<()> {
        lh::blocking::Election::run_until(this, value, shutdown, work)
    }
    fn status(this: &lh::blocking::Election) -> lh::Result<Option<lh::Status>> {
        lh::blocking::Election::status(this)
    }
    fn force_unlock(this: &lh::blocking::Election) -> lh::Result<bool> {
        lh::blocking::Election::force_unlock(this)
    }
}

mod job {
    use super::*;

    fn token_ttl(this: lh::blocking::Job, ttl: Duration) -> lh::blocking::Job {
        lh::blocking::Job::token_ttl(this, ttl)
    }
    fn offset(this: lh::blocking::Job, offset: Duration) -> lh::blocking::Job {
        lh::blocking::Job::offset(this, offset)
    }
    fn attempts(this: lh::blocking::Job, attempts: u32) -> lh::blocking::Job {
        lh::blocking::Job::attempts(this, attempts)
    }
    fn start_within(this: lh::blocking::Job, delay: Duration) -> lh::blocking::Job {
        lh::blocking::Job::start_within(this, delay)
    }
    fn try_start(
        this: &lh::blocking::Job,
    ) -> lh::Result<
        lh::Result<(lh::blocking::ActiveRun, lh::blocking::MutexGuard), lh::JobOutcome<Infallible>>,
    > {
        lh::blocking::Job::try_start(this)
    }
    fn try_start_for(
        this: &lh::blocking::Job,
        wait: Duration,
    ) -> lh::Result<
        lh::Result<(lh::blocking::ActiveRun, lh::blocking::MutexGuard), lh::JobOutcome<Infallible>>,
    > {
        lh::blocking::Job::try_start_for(this, wait)
    }
    fn run_until<R: lh::WorkResult>(
        this: &lh::blocking::Job,
        shutdown: &lh::blocking::Interrupt,
        work: impl FnMut(lh::Period, lh::blocking::Lease) -> R,
    ) -> lh::Result<()> {
        lh::blocking::Job::run_until(this, shutdown, work)
    }
    fn status(this: &lh::blocking::Job) -> lh::Result<lh::JobStatus> {
        lh::blocking::Job::status(this)
    }
    fn claimed_until(this: &lh::blocking::Job) -> lh::Result<Option<SystemTime>> {
        lh::blocking::Job::claimed_until(this)
    }
    fn reset(this: &lh::blocking::Job) -> lh::Result<bool> {
        lh::blocking::Job::reset(this)
    }
    fn force_unlock(this: &lh::blocking::Job) -> lh::Result<bool> {
        lh::blocking::Job::force_unlock(this)
    }
}

mod latch {
    use super::*;

    fn outage(this: lh::blocking::Latch, longest: Duration) -> lh::blocking::Latch {
        lh::blocking::Latch::outage(this, longest)
    }
}

mod leader_guard {
    use super::*;

    fn run<T>(
        this: lh::blocking::LeaderGuard,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::blocking::LeaderGuard::run(this, work)
    }
    fn state(this: &lh::blocking::LeaderGuard) -> lh::LeaseState {
        lh::blocking::LeaderGuard::state(this)
    }
}

mod multi_guard {
    use super::*;

    fn extend(this: &lh::blocking::MultiGuard, lease: Duration) -> lh::Result<()> {
        lh::blocking::MultiGuard::extend(this, lease)
    }
    fn lost_for(this: &lh::blocking::MultiGuard, wait: Duration) -> bool {
        lh::blocking::MultiGuard::lost_for(this, wait)
    }
}

mod multi_lock {
    use super::*;

    fn fenced(this: lh::blocking::MultiLock) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::fenced(this)
    }
    fn token_ttl(this: lh::blocking::MultiLock, ttl: Duration) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::token_ttl(this, ttl)
    }
}

mod permit_semaphore {
    use super::*;

    fn try_acquire_for_interruptibly(
        this: &lh::blocking::PermitSemaphore,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::Permit>> {
        lh::blocking::PermitSemaphore::try_acquire_for_interruptibly(this, wait, interrupt)
    }
    fn status(this: &lh::blocking::PermitSemaphore) -> lh::Result<Option<lh::Status>> {
        lh::blocking::PermitSemaphore::status(this)
    }
    fn force_unlock(this: &lh::blocking::PermitSemaphore) -> lh::Result<bool> {
        lh::blocking::PermitSemaphore::force_unlock(this)
    }
}

mod red_lock {
    use super::*;

    fn wait(this: lh::blocking::RedLock, wait: lh::Wait) -> lh::blocking::RedLock {
        lh::blocking::RedLock::wait(this, wait)
    }
    fn describe_error(this: &lh::blocking::RedLock, error: &lh::Error) -> String {
        lh::blocking::RedLock::describe_error(this, error)
    }
    fn try_lock_for_interruptibly(
        this: &lh::blocking::RedLock,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::RedLockGuard>> {
        lh::blocking::RedLock::try_lock_for_interruptibly(this, wait, interrupt)
    }
}

mod red_lock_guard {
    use super::*;

    fn lost_for(this: &lh::blocking::RedLockGuard, wait: Duration) -> bool {
        lh::blocking::RedLockGuard::lost_for(this, wait)
    }
    fn state(this: &lh::blocking::RedLockGuard) -> lh::LeaseState {
        lh::blocking::RedLockGuard::state(this)
    }
    fn hold_ids(this: &lh::blocking::RedLockGuard) -> Vec<lh::HoldId> {
        lh::blocking::RedLockGuard::hold_ids(this)
    }
}

mod rw_lock {
    use super::*;

    fn try_read_for_interruptibly(
        this: &lh::blocking::RwLock,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::ReadGuard>> {
        lh::blocking::RwLock::try_read_for_interruptibly(this, wait, interrupt)
    }
    fn try_write_for_interruptibly(
        this: &lh::blocking::RwLock,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::WriteGuard>> {
        lh::blocking::RwLock::try_write_for_interruptibly(this, wait, interrupt)
    }
}

mod scan {
    use super::*;

    fn can_resume(this: &lh::blocking::Scan) -> bool {
        lh::blocking::Scan::can_resume(this)
    }
}

mod semaphore {
    use super::*;

    fn outage(this: lh::blocking::Semaphore, longest: Duration) -> lh::blocking::Semaphore {
        lh::blocking::Semaphore::outage(this, longest)
    }
    fn wait(this: lh::blocking::Semaphore, wait: lh::Wait) -> lh::blocking::Semaphore {
        lh::blocking::Semaphore::wait(this, wait)
    }
}

mod value_guard {
    use super::*;

    fn traits(this: lh::blocking::ValueGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn value<T>(this: &lh::blocking::ValueGuard<T>) -> Option<&T> {
        lh::blocking::ValueGuard::value(this)
    }
    fn was_abandoned<T>(this: &lh::blocking::ValueGuard<T>) -> bool {
        lh::blocking::ValueGuard::was_abandoned(this)
    }
    fn store<T>(this: &mut lh::blocking::ValueGuard<T>, value: T) -> lh::Result<()> {
        lh::blocking::ValueGuard::store(this, value)
    }
    fn clear<T>(this: &mut lh::blocking::ValueGuard<T>) -> lh::Result<()> {
        lh::blocking::ValueGuard::clear(this)
    }
    fn commit<T>(this: lh::blocking::ValueGuard<T>, value: T) -> lh::Result<()> {
        lh::blocking::ValueGuard::commit(this, value)
    }
    fn release<T>(this: lh::blocking::ValueGuard<T>) -> lh::Result<()> {
        lh::blocking::ValueGuard::release(this)
    }
    fn extend<T>(this: &lh::blocking::ValueGuard<T>, lease: Duration) -> lh::Result<()> {
        lh::blocking::ValueGuard::extend(this, lease)
    }
    fn lease<T>(this: &lh::blocking::ValueGuard<T>) -> lh::blocking::Lease {
        lh::blocking::ValueGuard::lease(this)
    }
    fn is_held<T>(this: &lh::blocking::ValueGuard<T>) -> bool {
        lh::blocking::ValueGuard::is_held(this)
    }
    fn state<T>(this: &lh::blocking::ValueGuard<T>) -> lh::LeaseState {
        lh::blocking::ValueGuard::state(this)
    }
    fn name<T>(this: &lh::blocking::ValueGuard<T>) -> &str {
        lh::blocking::ValueGuard::name(this)
    }
    fn lost<T>(this: &lh::blocking::ValueGuard<T>) {
        lh::blocking::ValueGuard::lost(this)
    }
    fn hold_id<T>(this: &lh::blocking::ValueGuard<T>) -> &lh::HoldId {
        lh::blocking::ValueGuard::hold_id(this)
    }
    fn lost_for<T>(this: &lh::blocking::ValueGuard<T>, wait: Duration) -> bool {
        lh::blocking::ValueGuard::lost_for(this, wait)
    }
    fn token<T>(this: &lh::blocking::ValueGuard<T>) -> Option<lh::Token> {
        lh::blocking::ValueGuard::token(this)
    }
}

mod value_mutex {
    use super::*;

    fn traits(this: lh::blocking::ValueMutex) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn json<T: Serialize + DeserializeOwned>(
        this: lh::blocking::ValueMutex,
    ) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::json(this)
    }
    fn name<T>(this: &lh::blocking::ValueMutex<T>) -> &str {
        lh::blocking::ValueMutex::name(this)
    }
    fn value_ttl<T>(
        this: lh::blocking::ValueMutex<T>,
        ttl: Duration,
    ) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::value_ttl(this, ttl)
    }
    fn ttl<T>(this: lh::blocking::ValueMutex<T>, ttl: Duration) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::ttl(this, ttl)
    }
    fn fixed_lease<T>(
        this: lh::blocking::ValueMutex<T>,
        lease: Duration,
    ) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::fixed_lease(this, lease)
    }
    fn max_hold<T>(
        this: lh::blocking::ValueMutex<T>,
        longest: Duration,
    ) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::max_hold(this, longest)
    }
    fn outage<T>(
        this: lh::blocking::ValueMutex<T>,
        longest: Duration,
    ) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::outage(this, longest)
    }
    fn fenced<T>(this: lh::blocking::ValueMutex<T>) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::fenced(this)
    }
    fn token_ttl<T>(
        this: lh::blocking::ValueMutex<T>,
        ttl: Duration,
    ) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::token_ttl(this, ttl)
    }
    fn lock<T>(this: &lh::blocking::ValueMutex<T>) -> lh::Result<lh::blocking::ValueGuard<T>> {
        lh::blocking::ValueMutex::lock(this)
    }
    fn lock_interruptibly<T>(
        this: &lh::blocking::ValueMutex<T>,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::ValueGuard<T>> {
        lh::blocking::ValueMutex::lock_interruptibly(this, interrupt)
    }
    fn try_lock<T>(
        this: &lh::blocking::ValueMutex<T>,
    ) -> lh::Result<Option<lh::blocking::ValueGuard<T>>> {
        lh::blocking::ValueMutex::try_lock(this)
    }
    fn try_lock_for<T>(
        this: &lh::blocking::ValueMutex<T>,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::ValueGuard<T>>> {
        lh::blocking::ValueMutex::try_lock_for(this, wait)
    }
    fn try_lock_for_interruptibly<T>(
        this: &lh::blocking::ValueMutex<T>,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::ValueGuard<T>>> {
        lh::blocking::ValueMutex::try_lock_for_interruptibly(this, wait, interrupt)
    }
    fn get<T>(this: &lh::blocking::ValueMutex<T>) -> lh::Result<Option<T>> {
        lh::blocking::ValueMutex::get(this)
    }
    fn get_or_compute<T, E>(
        this: &lh::blocking::ValueMutex<T>,
        compute: impl FnOnce(lh::blocking::Lease) -> lh::Result<T, E>,
    ) -> lh::Result<lh::Result<T, E>> {
        lh::blocking::ValueMutex::get_or_compute(this, compute)
    }
    fn get_or_compute_interruptibly<T, E>(
        this: &lh::blocking::ValueMutex<T>,
        interrupt: &lh::blocking::Interrupt,
        compute: impl FnOnce(lh::blocking::Lease) -> lh::Result<T, E>,
    ) -> lh::Result<lh::Result<T, E>> {
        lh::blocking::ValueMutex::get_or_compute_interruptibly(this, interrupt, compute)
    }
    fn clear_as<T>(this: &lh::blocking::ValueMutex<T>, hold: &lh::HoldId) -> lh::Result<()> {
        lh::blocking::ValueMutex::clear_as(this, hold)
    }
    fn store_as<T>(
        this: &lh::blocking::ValueMutex<T>,
        hold: &lh::HoldId,
        value: T,
    ) -> lh::Result<()> {
        lh::blocking::ValueMutex::store_as(this, hold, value)
    }
}
