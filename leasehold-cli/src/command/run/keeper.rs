//! The keeper: renews the locks of a `run` that has exited, until its background processes have ended.
//!
//! It adopts the holds under the client IDs of `run`, and takes its place beside the supervisor. So the job is still
//! terminated before its lease expires.

use std::ffi::CStr;
use std::io::{self, Write};
use std::os::fd::{AsFd, RawFd};
use std::sync::Once;

use leasehold::{Client, Error, HoldId, Lease, LockKind, Loss, Token, cli_support};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::close;
use super::execution::lease_poll_interval;
use super::red_lock_ids::RedLockIds;
use crate::config::{LeaseMode, LockRef, Protection, StoreConfig};
use crate::connect::client::builder_for;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::locks::{
    AnyGuard, RETRY_DELAY, adopt_as, detect_kind, with_lease, with_tokens,
};
use crate::locking::red_lock;
use crate::output::stderr::NonBlocking;
use crate::output::{print_stderr, quoted};
use crate::signals::{Signals, is_forwarded};
use crate::supervise::{Descriptor, PassedHandle, Report, SupervisorHandle, leave_caller};
use crate::{runtime, warnings};

/// The name and command line of this process.
pub(crate) const KEEPER: &CStr = c"hold-keeper";
/// Where an upgrade can replace the program of `run`, only the same release may continue it.
pub(super) const PROTOCOL_VERSION: &str = env!("CARGO_PKG_VERSION");
/// The output of a keeper that renews the locks. Any other is the reason for a failure.
pub(super) const READY: &str = "ready";

/// The first line of stdin. The rest is empty, and ends when `run` has exited.
#[derive(Deserialize, Serialize)]
pub(super) struct Input<Store> {
    pub(super) store: Store,
    /// One for each URL.
    pub(super) clients: Vec<String>,
    pub(super) locks: Vec<Lock>,
    pub(super) red_lock_ids: Option<Descriptor>,
    pub(super) lease: LeaseMode,
    pub(super) label: String,
    pub(super) supervisor: PassedHandle,
    /// The inherited descriptors that are not the caller's.
    pub(super) kept: Vec<RawFd>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Lock {
    pub(super) lock: LockRef,
    pub(super) hold: Hold,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) enum Hold {
    RedLock {
        ids: Vec<HoldId>,
        token: Option<Token>,
        keep_keys: bool,
    },
    /// Without a `kind`, the keeper reads it from the lock's key.
    Single { id: HoldId, kind: Option<LockKind> },
}

/// Keeps the locks that stdin lists.
pub(crate) fn keep_locks() -> Exit {
    // A parse error could quote a secret.
    let Some(input) = read_input() else {
        answer("it cannot read its input; leasehold may have been upgraded");
        return Exit::Internal;
    };
    let sources = input.store.sources.clone();
    warnings::install(sources.clone(), None);
    runtime::block_on(true, async {
        let Err(error) = keep(input).await else {
            return Exit::Success;
        };
        answer(&match error {
            CommandError::Library(error) => sources.describe(&error),
            CommandError::Io(error) => error.to_string(),
        });
        Exit::Internal
    })
}

fn read_input() -> Option<Input<StoreConfig>> {
    std::env::args_os()
        .nth(1)
        .filter(|it| it == PROTOCOL_VERSION)?;
    let line = io::stdin().lines().next()?.ok()?;
    let mut input: Input<StoreConfig> = serde_json::from_str(&line).ok()?;
    input.store.parse_urls().ok()?;
    Some(input)
}

fn answer(text: &str) {
    let mut stdout = io::stdout();
    let _ = stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush());
}

/// Fails only before it is ready, and `run` then keeps the locks.
async fn keep(input: Input<StoreConfig>) -> Result<(), CommandError> {
    let _stderr = NonBlocking::start();
    let mut signals = Signals::listen()?;
    let run = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let mut supervisor = SupervisorHandle::resume(&input.supervisor)?;
    let red_lock_ids = input.red_lock_ids.map(RedLockIds::resume).transpose()?;
    let mut holds = Holds::start_adopting(&input).await?;
    let lease = loop {
        match holds.lease() {
            Some(lease) => break lease,
            // If `run` dies during an outage, the supervisor must learn of that.
            None if supervisor.has_expired() => return Err(Error::Interrupted.into()),
            None => timeout(RETRY_DELAY, holds.adopt_next())
                .await
                .unwrap_or(Ok(()))?,
        }
    };
    supervisor.sync(&lease);
    answer(READY);
    leave_caller(&input.kept);
    let job = Job {
        holds: &holds,
        lease,
        red_lock_ids,
        names: names(&input),
        termination: Once::new(),
    };
    if job
        .supervise(supervisor, run, &mut signals, input.lease)
        .await
    {
        holds.release().await;
    }
    Ok(())
}

fn names(input: &Input<StoreConfig>) -> String {
    let names = input.locks.iter().map(|it| it.lock.name.clone());
    quoted(&Vec::from_iter(names), " and ")
}

/// The holds of `run`. Dropping this leaves them in the store.
struct Holds {
    clients: Vec<Client>,
    adoptions: JoinSet<Result<Adopted, Error>>,
    guards: Vec<Adopted>,
}

/// A guard that releases nothing when it is dropped, because `run` or the job may still rely on the hold.
struct Adopted(Option<AnyGuard>);

impl Drop for Adopted {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(AnyGuard::forget);
    }
}

impl Holds {
    async fn start_adopting(input: &Input<StoreConfig>) -> Result<Self, Error> {
        let protection = match input.clients.len() {
            1 => Protection::Full,
            _ => Protection::Off,
        };
        let mut clients = vec![];
        for (index, id) in input.clients.iter().enumerate() {
            let (builder, url) = builder_for(&input.store, &input.label, index, protection)?;
            let (holds, lease) = (input.locks.len(), input.lease.length());
            let builder = cli_support::with_client_id(builder, id, holds, lease)?;
            clients.push(builder.lazy().connect_to(&url).await?);
        }
        let mut adoptions = JoinSet::new();
        for Lock { lock, hold } in input.locks.iter().cloned() {
            let (client, lease) = (clients[0].clone(), input.lease);
            match hold {
                Hold::RedLock {
                    ids,
                    token,
                    keep_keys,
                } => {
                    let lock = red_lock::handle(&clients, &input.store, &lock.name, lock.plain);
                    let lock = with_lease!(with_tokens!(lock, token.is_some(), keep_keys), lease);
                    adoptions.spawn(async move {
                        let guard = cli_support::adopt_red_lock(&lock, &ids, token).await?;
                        Ok(Adopted(Some(AnyGuard::RedLock(guard))))
                    })
                }
                Hold::Single { id, kind } => {
                    adoptions.spawn(adopt_with_retry(client, lock, kind, id, lease))
                }
            };
        }
        let guards = vec![];
        Ok(Self {
            clients,
            adoptions,
            guards,
        })
    }

    /// Waits for the next adoption. Cancel safe.
    async fn adopt_next(&mut self) -> Result<(), Error> {
        if let Some(result) = self.adoptions.join_next().await {
            self.guards.push(result.map_err(|_| Error::Interrupted)??);
        }
        Ok(())
    }

    fn guards(&self) -> impl Iterator<Item = &AnyGuard> {
        self.guards.iter().filter_map(|it| it.0.as_ref())
    }

    /// Returns the lease that ends first, once every hold has been adopted.
    fn lease(&self) -> Option<Lease> {
        let first = self
            .guards()
            .map(AnyGuard::lease)
            .min_by_key(Lease::remaining);
        first.filter(|_| self.adoptions.is_empty())
    }

    async fn release(mut self) {
        let guards = self.guards.iter_mut().filter_map(|it| it.0.take());
        JoinSet::from_iter(guards.map(AnyGuard::release))
            .join_all()
            .await;
        close(self.clients).await;
    }
}

async fn adopt_with_retry(
    client: Client,
    lock: LockRef,
    kind: Option<LockKind>,
    id: HoldId,
    lease: LeaseMode,
) -> Result<Adopted, Error> {
    static REPORTED: Once = Once::new();
    let adopt = async || {
        let kind = match kind {
            Some(kind) => kind,
            // A key that the server has lost may return as any kind.
            None => detect_kind(&client, &lock).await?.ok_or(Loss::Removed)?,
        };
        adopt_as(&client, &lock.name, kind, id.clone(), lease).await
    };
    loop {
        match adopt().await {
            // `run` either restores the hold, or kills this process.
            Err(Error::Lost(_)) => {}
            Err(error) if error.is_retryable() => REPORTED.call_once(|| {
                print_stderr(&format!(
                    "the command has exited; waiting until another process can keep the lock: {error}"
                ));
            }),
            result => return result.map(|guard| Adopted(Some(guard))),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// The background processes, and the holds that they rely on.
struct Job<'a> {
    holds: &'a Holds,
    lease: Lease,
    red_lock_ids: Option<RedLockIds>,
    names: String,
    /// Only its first cause is reported.
    termination: Once,
}

impl Job<'_> {
    /// Keeps the supervisor informed. Returns `true` if it is certain that no process relies on the locks any more.
    async fn supervise(
        mut self,
        mut supervisor: SupervisorHandle,
        mut run: pipe::Receiver,
        signals: &mut Signals,
        mode: LeaseMode,
    ) -> bool {
        let mut poll = interval(lease_poll_interval(mode));
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Until then, `run` reads the reports, and may still record how a job's run has ended.
        let mut has_run_exited = false;
        loop {
            tokio::select! {
                _ = poll.tick() => {
                    self.lease = self.holds.lease().unwrap_or(self.lease);
                    supervisor.sync(&self.lease);
                    if self.lease.loss().is_some() {
                        supervisor.terminate();
                    }
                    if let Some(ids) = self.red_lock_ids.as_ref().filter(|_| has_run_exited) {
                        self.holds.guards().for_each(|guard| ids.publish(guard));
                    }
                }
                _ = run.read_u8(), if !has_run_exited => has_run_exited = true,
                signal = signals.receive() => if is_forwarded(signal.number) {
                    supervisor.forward(signal.number);
                },
                report = supervisor.next(), if has_run_exited => match report {
                    Some(Report::Finished(survivors)) => return survivors == 0,
                    Some(report) => self.on_report(report),
                    None => break,
                },
            }
        }
        self.report_termination(&format!("cannot supervise {}", self.names));
        let lease = self.lease.clone();
        supervisor
            .terminate_orphans(&lease, |report| self.on_report(report))
            .await;
        false
    }

    fn on_report(&self, report: Report) {
        let names = &self.names;
        match report {
            Report::TimedOut => {
                self.report_termination(&format!("held {names} for longer than --max-hold"));
            }
            Report::Expiring | Report::SupervisorKilled => {
                self.report_termination(&format!("cannot keep {names}"));
            }
            Report::Survived(_) => print_stderr(&format!(
                "holding {names} until a process that has survived SIGKILL exits"
            )),
            _ => {}
        }
    }

    fn report_termination(&self, cause: &str) {
        self.termination.call_once(|| {
            print_stderr(&format!(
                "{cause}; terminating the background processes of its command"
            ));
        });
    }
}
