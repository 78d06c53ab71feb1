//! `leasehold run`.

use std::ffi::OsString;
use std::fmt;
use std::io;
use std::time::Duration;

use leasehold::{Client, Error, LeaseState};
use rustix::process::{Signal, kill_current_process_group};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::client::rehearsal;
use super::hints::{self, Expected};
use super::locks::{Held, Locks};
use super::session::{Parting, Wanted, reach_all};
use crate::config::{Patience, Place, Run};
use crate::error::Failure;
use crate::exit::Exit;
use crate::output::{complain, quoted, span};
use crate::signals::{Caught, Signals, asks_to_end};
use crate::supervise::{Attendant, HOLD_VARIABLE, Job, Order, Report, bury_orphans, terminal};

/// How often the lease is looked at, for the supervisor.
const LOOK: Duration = Duration::from_millis(100);
/// How long to wait for the last servers to hear that we go, when most have.
const REST: Duration = Duration::from_millis(500);
/// How long a stop of this process may take to arrive. A group that no shell watches never stops.
const STOP: Duration = Duration::from_millis(100);

pub(super) async fn run(place: &Place, mut task: Run) -> Result<Exit, Failure> {
    rehearse(place, &task).await?;
    let mut signals = Signals::listen()?;
    let clients;
    (clients, task.patience) = tokio::select! {
        reached = reach_all(place, &task.label, task.patience) => reached?,
        number = signals.end() => return Ok(Exit::Signal(number)),
    };
    let mut parting = Parting::new();
    let exit = under_lock(&clients, place, &task, &mut signals, &mut parting).await;
    let expected = Expected::Lock(task.locks.kind);
    let exit = hints::add_hints(&clients[0], &task.locks.names, expected, exit).await;
    // What is left of a wait that ended may be a hold of the full length.
    parting.begin(task.lease.length());
    let _ = parting.bear(&mut signals, close(clients)).await;
    exit
}

/// Closes all at once, since some may be silent.
async fn close(clients: Vec<Client>) {
    let (mut closing, most) = (JoinSet::new(), clients.len() / 2 + 1);
    for client in clients {
        closing.spawn(async move { client.close().await });
    }
    for _ in 0..most {
        closing.join_next().await;
    }
    let _ = timeout(REST, closing.join_all()).await;
}

/// Lets the library check all settings on a store in this process, before anything is sent.
async fn rehearse(place: &Place, task: &Run) -> Result<(), Error> {
    let count = place.urls.len().max(1);
    let clients: Vec<_> = (0..count).map(|_| rehearsal(place, &task.label)).collect();
    let checked = locks(&clients, place, task)?.take(Patience::Once).await;
    let checked = checked.map(drop);
    close(clients).await;
    checked
}

fn locks(clients: &[Client], place: &Place, task: &Run) -> Result<Locks, Error> {
    match clients {
        [client] => Ok(Locks::new(client, &task.locks, task.lease)),
        several => Locks::of_most(several, &task.locks, task.lease, place.longest_lease),
    }
}

async fn under_lock(
    clients: &[Client],
    place: &Place,
    task: &Run,
    signals: &mut Signals,
    parting: &mut Parting,
) -> Result<Exit, Failure> {
    let wanted = Wanted {
        client: &clients[0],
        wanted: &task.locks,
        locks: &locks(clients, place, task)?,
        patience: task.patience,
        busy: task.busy,
    };
    let guard = match wanted.take(signals, parting).await? {
        Ok(guard) => guard,
        Err(exit) => return Ok(exit),
    };
    let long_enough = sleep(task.min_hold);
    let watch = Watch {
        task,
        place,
        guard: &guard,
        signals,
        lost: false,
        hurried: false,
    };
    let ended = watch.attend().await?;
    // We may stay for long; what the command left behind is to end as it would without us.
    tokio::spawn(bury_orphans());
    parting.hurried = ended.hurried;
    let lease = guard.lease();
    if !ended.lost && !ended.hurried {
        tokio::select! {
            () = long_enough => {}
            () = lease.lost() => {}
            _ = signals.end() => parting.hurried = true,
        }
    }
    // Others may have a lost lock at once, since the command has ended; but not at any price.
    parting.begin(if ended.lost {
        Duration::ZERO
    } else {
        lease.remaining()
    });
    let given_back = parting.bear(signals, guard.hand_over()).await;
    let exit = if ended.lost {
        Exit::Lost
    } else {
        verdict(given_back, ended.exit)
    };
    if let Some(key) = ended.key.filter(|_| !matches!(exit, Exit::Lost)) {
        // The terminal told the command alone; a script around us is to end as well.
        let _ = kill_current_process_group(key);
    }
    Ok(exit)
}

/// The exit of a command that ended with `exit`, after this answer to the release.
fn verdict(given_back: Option<Result<bool, Error>>, exit: Exit) -> Exit {
    let why = match given_back {
        Some(Ok(_)) => return exit,
        Some(Err(Error::Lost(reason))) => {
            complain(&format!("lock lost: {reason}"));
            return Exit::Lost;
        }
        Some(Err(error)) => format!(": {error}"),
        None => String::new(),
    };
    complain(&format!(
        "the release was not confirmed, so the lock may remain until its TTL expires{why}"
    ));
    exit
}

/// What is watched over while the command runs.
struct Watch<'a> {
    task: &'a Run,
    place: &'a Place,
    guard: &'a Held,
    signals: &'a mut Signals,
    /// The command was told to end, since the hold is lost or about to be.
    lost: bool,
    /// A signal asked us to end.
    hurried: bool,
}

/// How the command ended.
struct Ended {
    exit: Exit,
    lost: bool,
    hurried: bool,
    /// The signal of a key, if one ended the command.
    key: Option<Signal>,
}

impl Watch<'_> {
    /// Runs the command.
    async fn attend(mut self) -> Result<Ended, Failure> {
        let lease = self.guard.lease();
        let mut attendant = Attendant::start(Job {
            command: &self.task.command,
            lease: &lease,
            grace: self.task.grace,
            hold_files: self.guard.hold_files()?,
            environment: self.environment(),
        })?;
        let mut look = interval(LOOK.min(self.task.lease.length() / 10));
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let end = loop {
            tokio::select! {
                report = attendant.next() => match report {
                    Some(Report::Monitor(_) | Report::Started(_)) => {}
                    Some(Report::Draining(pid)) => self.report_drain(pid),
                    Some(Report::Stopped(signal)) => self.stopped(signal, &mut attendant).await,
                    Some(Report::Ending) => self.lose(),
                    Some(Report::Stuck(count)) => stuck(count),
                    end => break end,
                },
                caught = self.signals.next() => drop(attendant.tell(match caught {
                    Caught::Continued => go_on(terminal::is_for_command()),
                    Caught::Passed(number) => {
                        self.hurried |= asks_to_end(number);
                        Order::Signal(number)
                    }
                })),
                () = lease.lost(), if !self.lost => {
                    // First of all, since a standard error that nobody reads holds us up.
                    attendant.tell(Order::Lost);
                    self.lose();
                }
                _ = look.tick() => attendant.follow(&lease),
            }
        };
        let mut key = None;
        let exit = match end {
            Some(end) => {
                key = self.key(end, attendant.in_front());
                attendant.gone().await;
                self.exit(end)
            }
            None => {
                complain("the supervisor was killed; terminating the command");
                let left = attendant.clean_up(self.task.grace, &lease).await;
                if left > 0 {
                    stuck(left);
                }
                Exit::Internal
            }
        };
        Ok(Ended {
            exit,
            lost: self.lost,
            hurried: self.hurried,
            key,
        })
    }

    /// The key that ended the command: one that the terminal sent to nobody but it.
    fn key(&self, end: Report, in_front: bool) -> Option<Signal> {
        match end {
            Report::Signaled(number) if in_front && !self.hurried => Signal::from_named_raw(number)
                .filter(|signal| [Signal::INT, Signal::QUIT].contains(signal)),
            _ => None,
        }
    }

    /// What CMD is told. A token of a `run` around this one is not passed on: it is another lock's.
    fn environment(&self) -> Vec<(&'static str, Option<OsString>)> {
        let (holds, tokens) = (self.guard.holds(), self.guard.tokens());
        let lines = |lines: Vec<String>| Some(OsString::from(lines.join("\n")));
        let tokens: Vec<_> = tokens.iter().map(ToString::to_string).collect();
        let mut environment = vec![
            ("LEASEHOLD_NAME", lines(self.task.locks.in_order())),
            (
                HOLD_VARIABLE,
                lines(holds.iter().map(|(hold, _)| hold.to_string()).collect()),
            ),
            (
                "LEASEHOLD_TOKEN",
                lines(tokens).filter(|tokens| !tokens.is_empty()),
            ),
        ];
        environment.extend(self.place.environment());
        environment
    }

    fn exit(&self, end: Report) -> Exit {
        match end {
            Report::Exited(code) => Exit::Command(u8::try_from(code).unwrap_or(u8::MAX)),
            Report::Signaled(number) => Exit::Signal(number),
            Report::Failed(errno) => {
                let error = io::Error::from_raw_os_error(errno);
                let program = self.task.command.first().map(|it| it.to_string_lossy());
                complain(&format!(
                    "cannot run {:?}: {error}",
                    program.unwrap_or_default()
                ));
                match error.kind() {
                    io::ErrorKind::NotFound => Exit::NotFound,
                    _ => Exit::CannotStart,
                }
            }
            Report::Monitor(_)
            | Report::Draining(_)
            | Report::Started(_)
            | Report::Stopped(_)
            | Report::Ending
            | Report::Stuck(_) => Exit::Internal,
        }
    }

    /// Returns the lock names for use in a message.
    fn names(&self) -> String {
        quoted(&self.task.locks.in_order(), " and ")
    }

    fn report_drain(&self, pid: i32) {
        let name = self.names();
        complain(&format!(
            "the command has exited; holding {name} until its descendants exit, including pid {pid}"
        ));
    }

    /// Says once that the command has to end.
    fn lose(&mut self) {
        if !std::mem::replace(&mut self.lost, true) {
            let name = self.names();
            complain(&match self.guard.lease().state() {
                LeaseState::Lost => format!("lost the lock on {name}; terminating the command"),
                _ => format!("the lease on {name} is about to expire; terminating the command"),
            });
            if let Some(error) = self.guard.lease().renewal_error() {
                let error = self.place.sources.describe(&error);
                complain(&format!("cannot renew {name}: {error}"));
            }
        }
    }

    /// The command was stopped. In a terminal, this process stops too, so that the shell sees it.
    async fn stopped(&mut self, signal: i32, attendant: &mut Attendant) {
        let Some((_, foreground)) = terminal::standing() else {
            return;
        };
        let by_terminal = [Signal::TTIN.as_raw(), Signal::TTOU.as_raw()].contains(&signal);
        if foreground && by_terminal {
            // It asked for a terminal that it has, or gets now: it was brought to the front.
            attendant.tell(go_on(true));
            return;
        }
        complain(&format!(
            "suspended; the lease on {} expires in {} unless the job is resumed",
            self.names(),
            span(self.guard.lease().remaining()),
        ));
        let halt = Signal::from_named_raw(signal).filter(|&halt| halt != Signal::STOP);
        let _ = kill_current_process_group(halt.unwrap_or(Signal::TSTP));
        // From here on we are stopped, if a shell watches this group, until it continues us.
        let continued = timeout(STOP, self.signals.continued()).await.is_ok();
        if continued || halt.is_some() {
            attendant.tell(go_on(by_terminal || terminal::is_for_command()));
        }
    }
}

fn stuck(count: impl fmt::Display) {
    complain(&format!(
        "cannot kill {count} of the command's processes; they may outlive the lease"
    ));
}

/// The command goes on; in the foreground if it `wants` that and it is ours.
fn go_on(wants: bool) -> Order {
    let foreground = wants && terminal::standing().is_some_and(|(_, foreground)| foreground);
    Order::Continue { foreground }
}
