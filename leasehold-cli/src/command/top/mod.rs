//! `leasehold top`: connects, and runs the event loop.

mod column;
mod draw;
mod keys;
mod lock;
mod numbers;
mod purpose;
mod refresh;
mod screen;
mod snapshot;
mod state;
mod table;
mod unlock;
mod width;

use std::convert::Infallible;
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold::Client;
use leasehold::cli_support::PauseReading;
use rustix::process::Signal;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use crate::cli::Top;
use crate::config::StoreConfig;
use crate::connect::client::connect;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::grace_warning;
use crate::output::print_stderr;
use crate::signals::{Caught, Signals};
use crate::warnings::Deferred;

use keys::Action;
use purpose::Purpose;
use refresh::Update;
use screen::Screen;
use state::{Notice, State};
use unlock::Outcome;

/// How often the screen is redrawn without input.
const FRAME_INTERVAL: Duration = Duration::from_millis(200);
/// How long the exit waits for the client to delete its record, which expires anyway.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn top(store: &StoreConfig, args: Top) -> Result<Exit, CommandError> {
    let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
    if is_dumb || !io::stdin().is_terminal() || !io::stdout().is_terminal() {
        print_stderr("top needs an interactive terminal; use `leasehold ls` to print the locks");
        return Ok(Exit::Usage);
    }
    let mut signals = Signals::listen()?;
    let warnings = Deferred::start();
    let client = tokio::select! {
        biased;
        number = signals.interrupted() => return Ok(Exit::Signal(number)),
        client = connect(store, "") => client?,
    };
    let mut app = App {
        store,
        client: &client,
        state: State::new(title(store, &args.pattern), args.limit, args.plain),
        warnings,
        refresh_now: Arc::default(),
        unlocking: JoinSet::new(),
    };
    let result = match app.run(args, &mut signals).await {
        // A process that does not receive `SIGHUP` must not outlive its terminal either.
        Err(_) if !io::stdout().is_terminal() => Ok(Exit::Signal(Signal::HUP.as_raw())),
        result => result,
    };
    if !app.unlocking.is_empty() {
        print_stderr("the force-unlock did not finish, so the lock may or may not be released");
    }
    drop(app);
    let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
    result
}

/// Names the store, without passwords, and the locks that are shown.
fn title(store: &StoreConfig, pattern: &str) -> String {
    let url = store.parsed.first().map(|url| url.without_passwords());
    let url = url.map_or_else(|| "local store".into(), |url| url.to_string_lossy());
    match format!("{}{pattern}", store.prefix).as_str() {
        "*" => url.into_owned(),
        pattern => format!("{url}  {pattern}"),
    }
}

/// Reads the failover grace once in each `interval`.
async fn read_graces(
    store: &StoreConfig,
    client: &Client,
    interval: Duration,
    latest: watch::Sender<Option<PauseReading>>,
) -> Infallible {
    loop {
        latest.send_replace(grace_warning::read(store, client, None).await);
        sleep(interval).await;
    }
}

struct App<'a> {
    store: &'a StoreConfig,
    client: &'a Client,
    state: State,
    warnings: Deferred,
    /// Starts the next scan before the interval has elapsed.
    refresh_now: Arc<Notify>,
    /// The force-unlock in progress, which returns the name of its lock.
    unlocking: JoinSet<(String, Outcome)>,
}

impl App<'_> {
    /// Shows the view until the user quits. Requests run in other tasks, so they never delay input.
    async fn run(&mut self, args: Top, signals: &mut Signals) -> Result<Exit, CommandError> {
        let (sender, mut updates) = mpsc::channel(1);
        let interval_of_scans = args.interval;
        let (client, refresh_now) = (self.client.clone(), Arc::clone(&self.refresh_now));
        let mut scanning = JoinSet::new();
        scanning.spawn(refresh::run(client, args, refresh_now, sender));
        let (grace_sender, mut graces) = watch::channel(None);
        let mut grace_reads = pin!(read_graces(
            self.store,
            self.client,
            interval_of_scans,
            grace_sender
        ));
        let mut screen = Screen::open()?;
        let mut input = screen::read_input()?;
        let mut frames = interval(FRAME_INTERVAL);
        frames.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                caught = signals.next() => match caught {
                    // The shell has reset the terminal if this process was stopped.
                    Caught::Continued => screen.reset()?,
                    Caught::Forward(number) if number == Signal::WINCH.as_raw() => {}
                    Caught::Forward(number) => return Ok(Exit::Signal(number)),
                },
                Some(event) = input.recv() => match keys::handle(&mut self.state, event?) {
                    Some(Action::Exit(exit)) => return Ok(exit),
                    Some(Action::Redraw) => screen.reset()?,
                    Some(Action::Refresh) => self.refresh_now.notify_one(),
                    Some(Action::Unlock(confirmed)) => {
                        self.unlocking.spawn(unlock::run(self.client.clone(), confirmed));
                    }
                    None => {}
                },
                Some(joined) = self.unlocking.join_next() => {
                    let (name, outcome) = joined.map_err(io::Error::other)?;
                    self.finish_unlock(&name, outcome);
                }
                Some(update) = updates.recv() => {
                    self.apply(update)?;
                    continue;
                }
                never = &mut grace_reads => match never {},
                _ = frames.tick() => {}
            }
            self.state.grace = graces.borrow_and_update().map(grace_warning::describe);
            if self.state.notice.is_none() {
                self.state.notice = self.warnings.next_warning().map(Notice::Failure);
            }
            self.state.table.update(&mut self.state.snapshot);
            screen.draw(|frame| draw::frame(frame, &mut self.state))?;
        }
    }

    /// Returns an error only if the first page fails and a retry cannot succeed.
    fn apply(&mut self, update: Update) -> Result<(), leasehold::Error> {
        let snapshot = &mut self.state.snapshot;
        match update {
            Update::Page { locks, keys, at } => snapshot.add_page(locks, keys, at),
            Update::Finished { started } => snapshot.finish_scan(started),
            Update::Failed(error) if !snapshot.has_page && !error.is_retryable() => {
                return Err(error);
            }
            Update::Failed(error) => snapshot.error = Some(self.store.sources.describe(&error)),
        }
        Ok(())
    }

    fn finish_unlock(&mut self, name: &str, outcome: Outcome) {
        let describe = |error| self.store.sources.describe(&error);
        let snapshot = &mut self.state.snapshot;
        // The next scan of a large database may take minutes to reach this lock.
        match &outcome {
            Outcome::Unlocked | Outcome::Free => snapshot.remove(name),
            Outcome::NewHolder(status) => {
                snapshot.insert(status.clone(), Purpose::Lock, Instant::now());
            }
            Outcome::NotRead(_) | Outcome::Failed(_) => {}
        }
        let notice = match outcome {
            Outcome::Unlocked => Notice::Info(format!("Force-unlocked {name}")),
            Outcome::Free => Notice::Info(format!("Already free: {name}")),
            Outcome::NewHolder(_) => {
                Notice::Failure(format!("Not unlocked: {name} has a new holder"))
            }
            Outcome::NotRead(error) => {
                Notice::Failure(format!("Not unlocked: {name}: {}", describe(error)))
            }
            Outcome::Failed(error) => Notice::Failure(format!(
                "Force-unlock failed, and {name} may or may not be released: {}",
                describe(error)
            )),
        };
        self.state.notice = Some(notice);
        self.state.unlocking = false;
        self.refresh_now.notify_one();
    }
}
