//! `leasehold run` and `leasehold elect`, which differ in how they acquire the lock.

mod attempt;
mod elect;
mod execution;
mod flock;
mod hand_over;
mod held_locks;
pub(super) mod keeper;
pub(super) mod orphaned_locks;
mod predecessor;
mod red_lock_ids;
mod scheduled_run;

use std::time::Duration;

use leasehold::{Client, Error, RunOutcome};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use self::attempt::{attempt, locks};
use self::execution::{execute, report_setup_failure, warn_unless_recorded};
use crate::config::{LeaseMode, Mode, Run, StoreConfig, WaitLimit};
use crate::connect::client::dry_run_client;
use crate::connect::connect_all;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::acquisition::Acquisition;
use crate::locking::cleanup::{Cleanup, OnStop, Stop};
use crate::locking::hints::{self, Expected};
use crate::locking::locks::AnyGuard;
use crate::output::{print_stderr, quoted};
use crate::platform::platform;
use crate::signals::Signals;
use crate::supervise::SupervisorHandle;
use crate::warnings::warn;

/// How long to wait for the remaining clients to close once a majority has closed.
const MINORITY_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest TTL that may replace a rollback, if a timed wait ends during an outage.
const SHORT_TTL: Duration = Duration::from_secs(30);
/// The time for that rollback. With the cleanup margin, a client that needs none closes within it.
const SHORT_ROLLBACK: Duration = Duration::from_millis(250);

pub(super) async fn run(store: &StoreConfig, mut task: Run) -> Result<Exit, CommandError> {
    validate(store, &task).await?;
    if let Err(cause) = platform().check_process_table() {
        print_stderr(&format!("cannot track the command's processes: {cause}"));
        return Ok(Exit::Internal);
    }
    let mut signals = Signals::listen()?;
    if matches!(task.mode, Mode::Elect(_)) {
        // A reload is sent to every candidate, and a standby has no command to reload.
        signals.wait_through_reloads();
    }
    let clients;
    (clients, task.wait_limit) = tokio::select! {
        connected = connect_all(store, &task.label, task.wait_limit) => connected?,
        number = signals.interrupted() => return Ok(canceled(&task, number)),
    };
    let mut cleanup = Cleanup::new();
    let exit = run_under_lock(&clients, store, &task, &mut signals, &mut cleanup).await;
    let expected = match task.mode {
        Mode::Exact | Mode::Flock { .. } => Expected::Lock(task.locks.kind),
        Mode::Job(_) | Mode::Elect(_) => Expected::Mutex,
    };
    let exit = hints::add_hints(&clients[0], &task.locks.names, expected, exit).await;
    if matches!(task.wait_limit, WaitLimit::Timeout(_))
        && matches!(task.lease, LeaseMode::Renewed(ttl) if ttl <= SHORT_TTL)
        && exit.as_ref().is_err_and(CommandError::is_outage)
    {
        cleanup.set_deadline(SHORT_ROLLBACK);
    }
    let (lease, close) = (task.lease.length(), close(clients));
    cleanup.close(&mut signals, &task.locks, lease, close).await;
    exit
}

/// Closes the clients concurrently, because some servers may be unresponsive. Returns `true` if
/// the first majority has confirmed every release.
async fn close(clients: Vec<Client>) -> bool {
    let majority = clients.len() / 2 + 1;
    let mut closing: JoinSet<_> = clients.into_iter().map(Client::close).collect();
    let mut confirmed = true;
    for _ in 0..majority {
        confirmed &=
            matches!(closing.join_next().await, Some(Ok(report)) if report.unreleased == 0);
    }
    let _ = timeout(MINORITY_CLOSE_TIMEOUT, closing.join_all()).await;
    confirmed
}

/// Validates all settings on in-memory stores, before any request is sent.
async fn validate(store: &StoreConfig, task: &Run) -> Result<(), Error> {
    let clients: Vec<_> = (0..store.urls.len())
        .map(|_| dry_run_client(store, &task.label))
        .collect();
    let locks = locks(&clients, store, task)?;
    let result = match &task.mode {
        Mode::Exact | Mode::Flock { .. } => locks.acquire(WaitLimit::NoWait).await.map(drop),
        Mode::Job(spec) => scheduled_run::validate(&clients[0], task, spec).await,
        Mode::Elect(_) => attempt(&clients, store, task, &locks, false)
            .await
            .map(drop),
    };
    close(clients).await;
    result
}

async fn run_under_lock(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    signals: &mut Signals,
    cleanup: &mut Cleanup,
) -> Result<Exit, CommandError> {
    // A claim cannot be undone. The client's threads count toward the limit, and exist by now.
    if matches!(task.mode, Mode::Job(_))
        && let Err(error) = SupervisorHandle::check_process_limit()
    {
        report_setup_failure(&error);
        return Ok(Exit::Internal);
    }
    let acquisition = Acquisition {
        clients,
        spec: &task.locks,
        locks: &locks(clients, store, task)?,
        wait_limit: task.wait_limit,
        busy: task.busy,
        response_timeout: store.response_timeout,
    };
    let mut has_led = false;
    loop {
        cleanup.set_on_stop(match task.mode {
            Mode::Job(_) | Mode::Elect(_) => OnStop::Hurry,
            Mode::Exact | Mode::Flock { .. } => OnStop::Continue,
        });
        let start = Instant::now();
        let attempt = attempt(clients, store, task, acquisition.locks, has_led);
        let guard = match acquisition.run(attempt, signals, cleanup).await? {
            Ok(guard) => guard,
            Err(Exit::Signal(number)) => return Ok(canceled(task, number)),
            Err(exit) => return Ok(exit),
        };
        report_acquired(task, &guard, start.elapsed());
        // The report blocks if stderr is full, and a signal can arrive meanwhile. Without this
        // check, the command would start although the caller has already asked `run` to stop.
        if let Some(number) = signals.try_interrupted() {
            cleanup.record_stop(Stop::Requested);
            if let AnyGuard::Job(guard, Some(run)) = guard {
                cleanup.set_deadline(guard.lease().remaining());
                warn_unless_recorded(
                    cleanup
                        .run(signals, run.finish(RunOutcome::Interrupted))
                        .await,
                );
            }
            return Ok(canceled(task, number));
        }
        let finished = execute(task, store, clients, guard, signals, cleanup).await?;
        if !(finished.may_restart && matches!(task.mode, Mode::Elect(_))) {
            return Ok(finished.exit);
        }
        print_stderr("the command has exited; campaigning again");
        *cleanup = Cleanup::new();
        has_led = true;
    }
}

/// Returns the status for a signal that precedes the command. That can leave a job's period without
/// a run, so it is reported even with `-q`.
fn canceled(task: &Run, signal: i32) -> Exit {
    if matches!(task.mode, Mode::Job(_)) {
        let name = &task.locks.names[0];
        warn(&format!(
            "job {name:?} did not start here, because of signal {signal}"
        ));
    }
    Exit::Signal(signal)
}

fn report_acquired(task: &Run, guard: &AnyGuard, waited: Duration) {
    let names = quoted(&task.locks.sorted_names(), " and ");
    if let AnyGuard::Leader(leader) = guard {
        print_stderr(&format!(
            "elected leader of {names} in term {}",
            leader.term()
        ));
    } else if task.verbose {
        print_stderr(&format!("acquired {names} in {:.3}s", waited.as_secs_f64()));
        print_stderr(&format!("executing {:?}", task.command[0]));
    }
}
