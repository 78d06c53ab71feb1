//! What 0.1.2 added to the async API.

use std::fmt::Debug;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use leasehold as lh;

use super::send;

mod calendar {
    use super::*;

    fn started_by_cron(expression: &str, zone: &str) -> lh::Result<lh::Calendar> {
        lh::Calendar::started_by_cron(expression, zone)
    }
    fn offset_months(this: lh::Calendar, offset: u32) -> lh::Result<lh::Calendar> {
        lh::Calendar::offset_months(this, offset)
    }
}

mod client {
    use super::*;

    async fn list_jobs(this: &lh::Client, pattern: &str) -> lh::Result<Vec<String>> {
        send(lh::Client::list_jobs(this, pattern)).await
    }
    async fn recover(this: &lh::Client) -> lh::Result<u64> {
        send(lh::Client::recover(this)).await
    }
    fn recovery_file(this: &lh::Client) -> lh::Result<Option<File>> {
        lh::Client::recovery_file(this)
    }
}

mod client_builder {
    use super::*;

    fn recovery_dir(this: lh::ClientBuilder, dir: impl Into<PathBuf>) -> lh::ClientBuilder {
        lh::ClientBuilder::recovery_dir(this, dir)
    }
    fn recovery_delay(this: lh::ClientBuilder, delay: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::recovery_delay(this, delay)
    }
}

mod error {
    use super::*;

    fn computation_failed() -> lh::Error {
        lh::Error::ComputationFailed
    }
}

mod holder {
    use super::*;

    fn stopped_renewing(this: lh::Holder) -> Option<bool> {
        this.stopped_renewing
    }
}

mod job {
    use super::*;

    fn retry_delay(this: lh::Job, delay: Duration) -> lh::Job {
        lh::Job::retry_delay(this, delay)
    }
    fn stand_by(this: lh::Job) -> lh::Job {
        lh::Job::stand_by(this)
    }
}

mod lease {
    use super::*;

    fn hold_id(this: &lh::Lease) -> Option<&lh::HoldId> {
        lh::Lease::hold_id(this)
    }
    fn is_shutdown_requested(this: &lh::Lease) -> bool {
        lh::Lease::is_shutdown_requested(this)
    }
    async fn shutdown_requested(this: &lh::Lease) {
        send(lh::Lease::shutdown_requested(this)).await
    }
    fn report_interrupted(this: &lh::Lease) {
        lh::Lease::report_interrupted(this)
    }
}

mod old_value {
    use super::*;

    fn traits<T: Send + Sync + Unpin>(this: lh::OldValue<T>) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn variants<T>(this: lh::OldValue<T>) {
        match this {
            lh::OldValue::Missing => {}
            lh::OldValue::Stale(value) => drop::<T>(value),
            lh::OldValue::Undecodable(error) => drop::<lh::Error>(error),
        }
    }
}

mod run_outcome {
    use super::*;

    fn interrupted() -> lh::RunOutcome {
        lh::RunOutcome::Interrupted
    }
}

mod status {
    use super::*;

    fn waiting_clients(this: lh::Status) -> Option<u64> {
        this.waiting_clients
    }
}

mod value_guard {
    use super::*;

    async fn run<T, R>(
        this: lh::ValueGuard<T>,
        work: impl AsyncFnOnce(lh::Lease) -> R,
    ) -> lh::WorkOutcome<R> {
        lh::ValueGuard::run(this, work).await
    }
    async fn while_held<T, R>(
        this: &lh::ValueGuard<T>,
        work: impl Future<Output = R>,
    ) -> lh::Result<R> {
        lh::ValueGuard::while_held(this, work).await
    }
}

mod value_mutex {
    use super::*;

    fn share_failures<T>(this: lh::ValueMutex<T>) -> lh::ValueMutex<T> {
        lh::ValueMutex::share_failures(this)
    }
    async fn get_or_refresh<T, E>(
        this: &lh::ValueMutex<T>,
        is_fresh: impl Fn(&T) -> bool,
        compute: impl AsyncFnOnce(lh::OldValue<T>, lh::Lease) -> lh::Result<T, E>,
    ) -> lh::Result<lh::Result<T, E>> {
        lh::ValueMutex::get_or_refresh(this, is_fresh, compute).await
    }
}

fn escape_name(text: &str) -> String {
    lh::escape_name(text)
}
