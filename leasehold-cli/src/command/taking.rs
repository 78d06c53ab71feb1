//! Taking a lock, with a person and a service manager in mind.

use std::convert::Infallible;

use leasehold::{Client, Error};

use super::locks::{Held, Locks};
use super::parting::Parting;
use super::waiting;
use crate::config::{self, Kind, Patience};
use crate::exit::Exit;
use crate::output::{complain, quoted};
use crate::signals::Signals;

/// What is to be taken.
#[derive(Debug)]
pub(super) struct Wanted<'a> {
    pub(super) client: &'a Client,
    pub(super) wanted: &'a config::Locks,
    pub(super) locks: &'a Locks,
    pub(super) patience: Patience,
    /// The exit when another has it.
    pub(super) busy: Exit,
}

impl Wanted<'_> {
    /// Takes the lock; or says why not, and how the command is to end.
    pub(super) async fn take(
        &self,
        signals: &mut Signals,
        parting: &mut Parting,
    ) -> Result<Result<Held, Exit>, Error> {
        let taken = tokio::select! {
            biased;
            number = signals.end() => {
                parting.hurried = true;
                return Ok(Err(Exit::Signal(number)));
            }
            taken = self.locks.take(self.patience) => taken?,
            never = self.show() => match never {},
        };
        Ok(taken.ok_or_else(|| {
            let names = quoted(&self.wanted.names, " or ");
            complain(&match self.wanted.kind {
                Kind::Permit(_) => format!("semaphore {names} has no available permits"),
                _ => format!("lock {names} is held by another client"),
            });
            self.busy
        }))
    }

    /// Tells a person about the wait, until dropped.
    async fn show(&self) -> Infallible {
        let asked = self.wanted.asked();
        let shares = matches!(self.wanted.kind, Kind::Read | Kind::Permit(_));
        if self.patience == Patience::Forever && !shares {
            waiting::warn(self.client, &asked).await;
        }
        waiting::show(self.client, &asked).await
    }
}
