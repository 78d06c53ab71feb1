//! Runs a program on one store, and describes the result of each step without its names.

use std::pin::pin;
use std::time::Duration;

use leasehold::{Client, Error, Owner, Status, testing};
use leasehold_test::{Backend, HANG, LONG, long_timeouts, waiters_parked};
use tokio::time::{sleep, timeout};

use super::guards::{self, Guard, SECOND_MEMBER, Target};
use super::outcome::{Result, Stop};
use super::state::{self, Removed};
use super::step::{Action, Primitive, Step};
use crate::inputs::Relation;
use crate::shrink::Failure;

/// With more readers, a server stores a hint that the other stores have no need for.
const MAX_GUARDS: usize = 6;

/// The texts that a program chooses, which must not change its results.
#[derive(Clone, Debug)]
pub(super) struct Naming {
    /// The full names. The second derives from the first.
    pub(super) names: Vec<String>,
    pub(super) relation: Option<Relation>,
    /// The prefix of the second client.
    pub(super) prefix: String,
    pub(super) labels: [String; 2],
}

impl Naming {
    /// Returns unrelated plain texts, of which the same names have the prefix.
    pub(super) fn plain(&self) -> Self {
        let prefix = if self.prefix.is_empty() { "" } else { "app:" };
        let name = |(index, name): (usize, &String)| match name.starts_with(&self.prefix) {
            true => format!("{prefix}name{index}"),
            false => format!("name{index}"),
        };
        Self {
            names: self.names.iter().enumerate().map(name).collect(),
            relation: None,
            prefix: prefix.to_owned(),
            labels: ["first", "second"].map(str::to_owned),
        }
    }
}

/// The result of one step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Observed {
    Result(String),
    /// The key stores another kind of lock.
    Refused,
    /// An error that names the two related names.
    Collision {
        has_ended_hold: bool,
    },
}

struct Held {
    /// The index of the name.
    name: usize,
    primitive: Primitive,
    target: Target,
    guard: Guard,
    /// A reset has removed the hold from the store.
    is_stale: bool,
}

struct Run<'a> {
    naming: &'a Naming,
    /// The client without a prefix, and the one with it.
    clients: [(Client, Owner); 2],
    held: Vec<Held>,
}

/// Runs `steps` on an empty store.
pub(super) async fn run(
    store: &Backend,
    naming: &Naming,
    steps: &[Step],
) -> std::result::Result<Vec<Observed>, Failure> {
    let connect = async |prefix: &str, label: &str| {
        let builder = long_timeouts().ttl(LONG).prefix(prefix).label(label);
        let client = store.build(builder).await;
        let owner = client.owner();
        (client, owner)
    };
    let mut run = Run {
        naming,
        clients: [
            connect("", &naming.labels[0]).await,
            connect(&naming.prefix, &naming.labels[1]).await,
        ],
        held: vec![],
    };
    let observed = run.observe_all(steps).await;
    drop(run.held);
    for (client, _) in run.clients {
        client.close().await;
    }
    observed
}

impl Run<'_> {
    async fn observe_all(&mut self, steps: &[Step]) -> std::result::Result<Vec<Observed>, Failure> {
        let mut observed = vec![];
        for (number, step) in steps.iter().enumerate() {
            let guards = self.held.len();
            let result = timeout(HANG, Box::pin(self.execute(step))).await;
            let result = result.map_err(|_| (number, "the call did not return".to_owned()))?;
            observed.push(match result {
                Ok(result) => Observed::Result(result),
                Err(Stop::Violation(reason)) => return Err((number, reason)),
                Err(Stop::Error(error)) if self.names_collision(&error) => Observed::Collision {
                    has_ended_hold: self.held.len() < guards,
                },
                Err(Stop::Error(Error::Lost(_))) => Observed::Result("Lost".to_owned()),
                Err(Stop::Error(Error::Protocol(_) | Error::NoQuorum(_))) => Observed::Refused,
                Err(Stop::Error(error)) => return Err((number, format!("{error:?}"))),
            });
            let settled = timeout(HANG, self.settle()).await;
            settled.map_err(|_| (number, "a background release did not end".to_owned()))?;
        }
        Ok(observed)
    }

    /// Waits for the releases that dropped guards and failed calls have started.
    async fn settle(&self) {
        let is_idle = |(client, _): &(Client, Owner)| testing::stats(client).owed == 0;
        while !self.clients.iter().all(is_idle) {
            sleep(Duration::from_millis(1)).await;
        }
    }

    fn names_collision(&self, error: &Error) -> bool {
        let is_named = |name: &String| error.to_string().contains(&format!("{name:?}"));
        self.naming.relation.is_some() && self.naming.names[..2].iter().all(is_named)
    }

    fn target(&self, step: &Step) -> Target {
        let name = &self.naming.names[step.name];
        let (client, name) = match name.strip_prefix(&self.naming.prefix) {
            Some(name) if step.is_prefixed => (1, name),
            _ => (0, name.as_str()),
        };
        let (client, owner) = self.clients[client].clone();
        let name = name.to_owned();
        Target {
            client,
            owner,
            name,
        }
    }

    async fn execute(&mut self, step: &Step) -> Result<String> {
        let (target, data) = (self.target(step), &step.data);
        match step.action {
            Action::Status => {
                let status = target.client.status(&target.name).await?;
                Ok(format!("{:?}", status.map(|status| self.describe(&status))))
            }
            Action::List => self.list(step).await,
            Action::Read => state::read(&target, step.primitive).await,
            Action::Reset => {
                let removed = state::reset(&target, step.primitive, data).await?;
                for held in &mut self.held {
                    held.is_stale |= removed == Removed::Holds && held.name == step.name;
                }
                Ok(format!("{removed:?}"))
            }
            _ if step.primitive.is_number() => {
                state::change_number(&target, step.primitive, data).await
            }
            Action::Acquire | Action::Wait if self.held.len() >= MAX_GUARDS => Ok(String::new()),
            Action::Wait if self.may_wait(step) => self.wait(step, target).await,
            Action::Acquire | Action::Wait => {
                let guard = guards::acquire(&target, step.primitive, data, false).await?;
                Ok(self.keep(step, target, guard))
            }
            Action::Use => self.use_hold(step).await,
            Action::Release => match self.choose(step) {
                Some(index) => self.release(index, step).await,
                None => Ok(String::new()),
            },
        }
    }

    fn keep(&mut self, step: &Step, target: Target, guard: Option<Guard>) -> String {
        let Some(guard) = guard else {
            return "busy".to_owned();
        };
        let description = guard.describe();
        self.held.push(Held {
            name: step.name,
            primitive: step.primitive,
            target,
            guard,
            is_stale: false,
        });
        description
    }

    fn guards_of(&self, step: &Step) -> Vec<usize> {
        let indexes = 0..self.held.len();
        indexes
            .filter(|&index| self.held[index].name == step.name)
            .collect()
    }

    fn choose(&self, step: &Step) -> Option<usize> {
        let guards = self.guards_of(step);
        let choice = usize::try_from(step.data.choice).unwrap();
        guards.get(choice % guards.len().max(1)).copied()
    }

    async fn use_hold(&mut self, step: &Step) -> Result<String> {
        let is_usable = |index: &usize| !matches!(self.held[*index].guard, Guard::Run(..));
        let Some(index) = self.choose(step).filter(is_usable) else {
            return Ok(String::new());
        };
        let held = &mut self.held[index];
        let result = held.guard.use_hold(&held.target, &step.data).await;
        let (target, is_stale) = (held.target.clone(), held.is_stale);
        match self.lost_if_stale(is_stale, result) {
            // A lost multi-lock releases its other members at a time of its own choosing.
            Err(Stop::Error(Error::Lost(_))) => self.release(index, step).await,
            upgrade => Ok(self.keep(step, target, upgrade?)),
        }
    }

    async fn release(&mut self, index: usize, step: &Step) -> Result<String> {
        let held = self.held.remove(index);
        let result = held.guard.release(&held.target, &step.data).await;
        self.lost_if_stale(held.is_stale, result)
            .map(|()| "released".to_owned())
    }

    /// Checks that a guard whose hold was removed reports the loss, whatever its key stores now.
    fn lost_if_stale<T>(&self, is_stale: bool, result: Result<T>) -> Result<T> {
        let found = match &result {
            _ if !is_stale => return result,
            Ok(_) => "success".to_owned(),
            Err(Stop::Violation(_) | Stop::Error(Error::Lost(_))) => return result,
            Err(Stop::Error(error)) if self.names_collision(error) => return result,
            Err(Stop::Error(error)) => format!("{error:?}"),
        };
        Err(Stop::Violation(format!("a stale guard got {found}")))
    }

    /// Returns `true` if the call would wait for a notification from the name's guards.
    fn may_wait(&self, step: &Step) -> bool {
        let notifies = |index: &usize| {
            let held = &self.held[*index];
            held.primitive == step.primitive && !held.is_stale
        };
        let guards = self.guards_of(step);
        !guards.is_empty() && guards.iter().all(notifies) && step.primitive != Primitive::RedLock
    }

    async fn wait(&mut self, step: &Step, target: Target) -> Result<String> {
        let guard = {
            let mut waiter = pin!(guards::acquire(&target, step.primitive, &step.data, true));
            tokio::select! {
                biased;
                guard = &mut waiter => guard?,
                () = waiters_parked(&target.client) => {
                    let release_all = async {
                        while let Some(index) = self.guards_of(step).pop() {
                            self.release(index, step).await?;
                        }
                        Ok(())
                    };
                    tokio::try_join!(release_all, waiter)?.1
                }
            }
        };
        Ok(self.keep(step, target, guard))
    }

    async fn list(&self, step: &Step) -> Result<String> {
        let (client, prefix) = match step.is_prefixed {
            true => (&self.clients[1].0, self.naming.prefix.as_str()),
            false => (&self.clients[0].0, ""),
        };
        let mut listed = vec![];
        for status in client.list("*").await? {
            let name = format!("{prefix}{}", status.name);
            let first_member = name.strip_suffix(SECOND_MEMBER).unwrap_or(&name);
            let index = self.naming.names.iter().position(|own| own == first_member);
            listed.push((index, self.describe(&status)));
        }
        listed.sort();
        Ok(format!("{listed:?}"))
    }

    /// Describes a lock, with the index of each holder's label.
    fn describe(&self, status: &Status) -> String {
        let holder = |holder: &leasehold::Holder| {
            let mut labels = self.naming.labels.iter();
            let label = labels.position(|label| Some(label) == holder.label.as_ref());
            (label, holder.count, holder.exclusive)
        };
        let mut holders: Vec<_> = status.holders.iter().map(holder).collect();
        holders.sort_unstable();
        format!("{} {holders:?}", status.kind)
    }
}
