//! What 0.1.2 added to the blocking API.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use leasehold as lh;

mod client {
    use super::*;

    fn list_jobs(this: &lh::blocking::Client, pattern: &str) -> lh::Result<Vec<String>> {
        lh::blocking::Client::list_jobs(this, pattern)
    }
    fn recover(this: &lh::blocking::Client) -> lh::Result<u64> {
        lh::blocking::Client::recover(this)
    }
    fn recovery_file(this: &lh::blocking::Client) -> lh::Result<Option<File>> {
        lh::blocking::Client::recovery_file(this)
    }
}

mod client_builder {
    use super::*;

    fn recovery_dir(
        this: lh::blocking::ClientBuilder,
        dir: impl Into<PathBuf>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::recovery_dir(this, dir)
    }
    fn recovery_delay(
        this: lh::blocking::ClientBuilder,
        delay: Duration,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::recovery_delay(this, delay)
    }
}

mod job {
    use super::*;

    fn retry_delay(this: lh::blocking::Job, delay: Duration) -> lh::blocking::Job {
        lh::blocking::Job::retry_delay(this, delay)
    }
    fn stand_by(this: lh::blocking::Job) -> lh::blocking::Job {
        lh::blocking::Job::stand_by(this)
    }
}

mod lease {
    use super::*;

    fn hold_id(this: &lh::blocking::Lease) -> Option<&lh::HoldId> {
        lh::blocking::Lease::hold_id(this)
    }
    fn is_shutdown_requested(this: &lh::blocking::Lease) -> bool {
        lh::blocking::Lease::is_shutdown_requested(this)
    }
    fn shutdown_requested(this: &lh::blocking::Lease) {
        lh::blocking::Lease::shutdown_requested(this)
    }
    fn report_interrupted(this: &lh::blocking::Lease) {
        lh::blocking::Lease::report_interrupted(this)
    }
}

mod value_guard {
    use super::*;

    fn run<T, R>(
        this: lh::blocking::ValueGuard<T>,
        work: impl FnOnce(lh::blocking::Lease) -> R,
    ) -> lh::WorkOutcome<R> {
        lh::blocking::ValueGuard::run(this, work)
    }
}

mod value_mutex {
    use super::*;

    fn share_failures<T>(this: lh::blocking::ValueMutex<T>) -> lh::blocking::ValueMutex<T> {
        lh::blocking::ValueMutex::share_failures(this)
    }
    fn get_or_refresh<T, E>(
        this: &lh::blocking::ValueMutex<T>,
        is_fresh: impl Fn(&T) -> bool,
        compute: impl FnOnce(lh::OldValue<T>, lh::blocking::Lease) -> lh::Result<T, E>,
    ) -> lh::Result<lh::Result<T, E>> {
        lh::blocking::ValueMutex::get_or_refresh(this, is_fresh, compute)
    }
    fn get_or_refresh_interruptibly<T, E>(
        this: &lh::blocking::ValueMutex<T>,
        interrupt: &lh::blocking::Interrupt,
        is_fresh: impl Fn(&T) -> bool,
        compute: impl FnOnce(lh::OldValue<T>, lh::blocking::Lease) -> lh::Result<T, E>,
    ) -> lh::Result<lh::Result<T, E>> {
        lh::blocking::ValueMutex::get_or_refresh_interruptibly(this, interrupt, is_fresh, compute)
    }
}
