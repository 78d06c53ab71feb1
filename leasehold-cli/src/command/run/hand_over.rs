//! Starts the [keeper](super::keeper), so that `run` can exit while background processes keep its locks.

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use leasehold::{Client, LockKind, cli_support};
use rustix::process::Pid;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

use super::held_locks::HeldLocks;
use super::keeper::{Hold, Input, KEEPER, Lock, PROTOCOL_VERSION, READY};
use super::red_lock_ids::RedLockIds;
use crate::config::{Run, StoreConfig, fit_label};
use crate::exit::Exit;
use crate::locking::locks::AnyGuard;
use crate::output::stderr;
use crate::platform::platform;
use crate::supervise::SupervisorHandle;

/// A keeper that waits for the exit of this process. Dropping this kills it.
pub(super) struct Keeper {
    process: Child,
    answer: pipe::Receiver,
    received: Vec<u8>,
}

impl Keeper {
    /// `holder` is a process that keeps the locks.
    pub(super) fn start(
        task: &Run,
        store: &StoreConfig,
        (clients, guard): (&[Client], &AnyGuard),
        supervisor: &SupervisorHandle,
        held_locks: Option<&HeldLocks<'_>>,
        holder: Option<Pid>,
    ) -> io::Result<Self> {
        let red_lock_ids = held_locks.and_then(|it| it.red_lock_ids.as_ref());
        let mut input = serde_json::to_vec(&Input {
            store,
            clients: clients.iter().map(cli_support::client_id).collect(),
            locks: locks(task, guard),
            red_lock_ids: red_lock_ids.map(RedLockIds::pass).transpose()?,
            lease: task.lease,
            label: label(&task.label, holder),
            supervisor: supervisor.pass()?,
            kept: held_locks.map(HeldLocks::pass).unwrap_or_default(),
        })?;
        input.push(b'\n');
        let (reader, writer) = io::pipe()?;
        let answer = pipe::Receiver::from_owned_fd(OwnedFd::from(reader))?;
        // Its own group keeps it from the signals that are meant for the caller.
        let process = Command::new(platform().own_program()?)
            .arg0(&*KEEPER.to_string_lossy())
            .arg(PROTOCOL_VERSION)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(writer)
            .spawn()?;
        let received = vec![];
        let mut keeper = Self {
            process,
            answer,
            received,
        };
        if let Some(stdin) = &mut keeper.process.stdin {
            stdin.write_all(&input)?;
        }
        Ok(keeper)
    }

    /// Waits until the keeper renews the locks, or has failed for the returned reason. Cancel safe.
    pub(super) async fn ready(&mut self) -> Result<(), String> {
        while let Ok(1..) = self.answer.read_buf(&mut self.received).await {}
        match &*String::from_utf8_lossy(&self.received) {
            READY => Ok(()),
            "" => Err("it has exited".to_owned()),
            reason => Err(reason.to_owned()),
        }
    }

    /// Exits without closing the clients, which the keeper continues under the same IDs.
    pub(super) fn exit(&self, exit: Exit) -> ! {
        tracing::debug!(pid = self.process.id(), "another process keeps the lock");
        stderr::flush();
        std::process::exit(exit.code().into())
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Describes the holds of `guard`.
fn locks(task: &Run, guard: &AnyGuard) -> Vec<Lock> {
    // A permit stays held if the server evicts the key of that name, which has only the count.
    let kind = matches!(guard, AnyGuard::Permit(_)).then_some(LockKind::Permits);
    let single = |(id, _)| Hold::Single { id, kind };
    let holds = match guard {
        AnyGuard::RedLock(guard) => vec![Hold::RedLock {
            ids: guard.hold_ids(),
            token: guard.token(),
            keep_keys: task.locks.keep_keys,
        }],
        _ => Vec::from_iter(guard.holds().into_iter().map(single)),
    };
    let locks = task.locks.refs().into_iter().zip(holds);
    locks.map(|(lock, hold)| Lock { lock, hold }).collect()
}

/// Returns the label with which `status` names the process that keeps the lock.
fn label(label: &str, holder: Option<Pid>) -> String {
    let holder = holder.map_or_else(
        || "a background process".to_owned(),
        |pid| match platform().name(pid) {
            Some(name) => format!("background process {pid} ({name})"),
            None => format!("background process {pid}"),
        },
    );
    fit_label(&format!("{holder} of {label}"))
}
