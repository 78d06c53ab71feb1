//! Selects the requests that faults apply to, and defines what the faults do.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use crate::Random;

/// The hang guard for a fault to fire.
const FIRE_TIMEOUT: Duration = Duration::from_secs(20);
/// Sent instead of a request that the proxy rejects, to keep the replies in order.
const PLACEHOLDER: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Selects the request that triggers a fault: by default, the next one that matches.
#[derive(Clone)]
pub struct Trigger {
    predicate: Arc<Predicate>,
    connection: Option<usize>,
    nth: usize,
    repeats: bool,
}

type Predicate = dyn Fn(&[String]) -> bool + Send + Sync;

/// The stage of a request at which a fault fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Point {
    /// Before the server receives any of the request.
    BeforeExecution,
    /// After the server has received half of the request, so that it cannot execute it.
    HalfSent,
    /// After the server has executed the request. The fault affects its reply and all later ones.
    AfterExecution,
}

/// The effect of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Closes both sides of the connection.
    Disconnect,
    /// Closes the client's side only, leaving the server with a half-open connection.
    DisconnectClient,
    /// Closes the server's side only, leaving the client with a half-open connection.
    DisconnectServer,
    /// Silently withholds all traffic in this direction until [`Fault::resume`].
    Stall,
    /// Delays the affected frame, and therefore everything after it.
    Delay(Duration),
}

/// Which sides of a connection to close.
pub(super) enum Close {
    Both,
    Client,
    Server,
}

/// A handle to a scheduled fault. Dropping it does not cancel the fault.
#[derive(Clone, Debug)]
pub struct Fault(Arc<watch::Sender<Stage>>, Arc<AtomicUsize>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Planned,
    Fired,
    Resumed,
}

/// A scheduled fault.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    target: Trigger,
    pub(super) point: Point,
    action: Action,
    /// The error to send to the client instead of forwarding the request.
    error: Option<String>,
    fault: Fault,
}

/// All scheduled faults of one proxy.
#[derive(Debug, Default)]
pub(super) struct Plans(Mutex<Planned>);

#[derive(Debug, Default)]
struct Planned {
    targeted: Vec<Plan>,
    /// The seed for random faults, and the average number of requests per fault.
    random: Option<(u64, u64)>,
}

impl Trigger {
    /// Matches any request.
    #[must_use]
    pub fn any() -> Self {
        Self::matching(|_| true)
    }

    /// Matches requests whose arguments satisfy the predicate. The first argument is the command
    /// name, as sent.
    #[must_use]
    pub fn matching(predicate: impl Fn(&[String]) -> bool + Send + Sync + 'static) -> Self {
        Self {
            predicate: Arc::new(predicate),
            connection: None,
            nth: 1,
            repeats: false,
        }
    }

    /// Matches a command, such as `SUBSCRIBE`.
    #[must_use]
    pub fn command(name: &str) -> Self {
        let name = name.to_owned();
        Self::matching(move |args| args[0].eq_ignore_ascii_case(&name))
    }

    /// Matches a call of one of Leasehold's scripts, such as `mutex_release`.
    ///
    /// # Panics
    ///
    /// If there is no such script.
    #[must_use]
    pub fn script(name: &str) -> Self {
        let hashes = crate::scripts::hashes(name);
        Self::matching(move |args| args[0] == "EVALSHA" && hashes.contains(&args[1]))
    }

    /// Matches only on one connection. Connections are numbered from 0.
    #[must_use]
    pub fn on(mut self, connection: usize) -> Self {
        self.connection = Some(connection);
        self
    }

    /// Selects the `nth` matching request from now on, where 1 is the next.
    #[must_use]
    pub fn nth(mut self, nth: usize) -> Self {
        self.nth = nth;
        self
    }

    /// Also selects every later matching request, until
    /// [`Proxy::clear_faults`](super::Proxy::clear_faults).
    #[must_use]
    pub fn repeating(mut self) -> Self {
        self.repeats = true;
        self
    }

    /// Counts the request if it matches, and returns `true` if it triggers the fault.
    fn observe(&mut self, connection: usize, args: &[String]) -> bool {
        let same_connection = self.connection.is_none_or(|only| only == connection);
        if !same_connection || !(self.predicate)(args) {
            return false;
        }
        self.nth = self.nth.saturating_sub(1);
        self.nth == 0
    }
}

impl fmt::Debug for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trigger")
            .field("connection", &self.connection)
            .field("nth", &self.nth)
            .finish_non_exhaustive()
    }
}

impl Fault {
    /// Waits until the fault has fired.
    ///
    /// # Panics
    ///
    /// If it does not fire in time.
    pub async fn fired(&self) {
        let fired = tokio::time::timeout(FIRE_TIMEOUT, self.reached(Stage::Fired)).await;
        fired.expect("timed out waiting for the fault's target request");
    }

    /// Waits until the fault has fired, and returns the number of the connection that it hit.
    pub async fn connection(&self) -> usize {
        self.fired().await;
        self.1.load(Ordering::SeqCst)
    }

    /// Returns `true` if the fault has fired.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        *self.0.borrow() >= Stage::Fired
    }

    /// Forwards what [`Action::Stall`] has withheld, even if one side has disconnected since.
    pub fn resume(&self) {
        self.advance(Stage::Resumed);
    }

    fn advance(&self, to: Stage) {
        self.0.send_modify(|stage| *stage = to.max(*stage));
    }

    async fn reached(&self, wanted: Stage) {
        let mut stages = self.0.subscribe();
        let reached = stages.wait_for(|stage| *stage >= wanted).await;
        reached.expect("the fault owns the sender");
    }
}

impl Plan {
    pub(super) fn new(target: Trigger, point: Point, action: Action) -> Self {
        Self {
            target,
            point,
            action,
            error: None,
            fault: Fault(Arc::new(watch::Sender::new(Stage::Planned)), Arc::default()),
        }
    }

    pub(super) fn rejection(target: Trigger, error: &str) -> Self {
        let no_delay = Action::Delay(Duration::ZERO);
        Self {
            error: Some(error.to_owned()),
            ..Self::new(target, Point::AfterExecution, no_delay)
        }
    }

    /// Returns the bytes to send to the server for a request.
    pub(super) fn request<'a>(&self, frame: &'a [u8]) -> &'a [u8] {
        match self.error {
            Some(_) => PLACEHOLDER,
            None => frame,
        }
    }

    /// Returns the bytes to send to the client for a reply.
    pub(super) fn reply(&self, frame: Vec<u8>) -> Vec<u8> {
        match &self.error {
            Some(error) => format!("-{error}\r\n").into(),
            None => frame,
        }
    }

    /// Fires the fault. Returns which sides of the connection to close, if any.
    pub(super) async fn fire(&self) -> Option<Close> {
        self.fault.advance(Stage::Fired);
        match self.action {
            Action::Disconnect => return Some(Close::Both),
            Action::DisconnectClient => return Some(Close::Client),
            Action::DisconnectServer => return Some(Close::Server),
            Action::Stall => self.fault.reached(Stage::Resumed).await,
            Action::Delay(time) => tokio::time::sleep(time).await,
        }
        None
    }
}

impl Plans {
    /// Schedules a fault and returns its handle.
    pub(super) fn add(&self, plan: Plan) -> Fault {
        let fault = plan.fault.clone();
        self.lock().targeted.push(plan);
        fault
    }

    pub(super) fn set_random(&self, seed: u64, one_in: u64) {
        self.lock().random = Some((seed, one_in));
    }

    pub(super) fn clear(&self) {
        *self.lock() = Planned::default();
    }

    /// Returns the fault, if any, for the `count`th request of a connection.
    pub(super) fn fault_for(&self, connection: usize, count: u64, request: &[u8]) -> Option<Plan> {
        let mut planned = self.lock();
        if !planned.targeted.is_empty() {
            let args = super::resp::args(request);
            let mut targeted = planned.targeted.iter_mut();
            // Each fault counts matches independently, so the rest must see this request too.
            let hit = targeted.position(|plan| plan.target.observe(connection, &args));
            for plan in targeted {
                plan.target.observe(connection, &args);
            }
            if let Some(index) = hit {
                planned.targeted[index]
                    .fault
                    .1
                    .store(connection, Ordering::SeqCst);
                return Some(if planned.targeted[index].target.repeats {
                    planned.targeted[index].clone()
                } else {
                    planned.targeted.remove(index)
                });
            }
        }
        let (seed, one_in) = planned.random?;
        random(seed, one_in, connection as u64, count)
    }

    fn lock(&self) -> MutexGuard<'_, Planned> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns a fault that depends only on the seed and the request's position.
fn random(seed: u64, one_in: u64, connection: u64, count: u64) -> Option<Plan> {
    let position = Random::fixed(connection << 32 | count).number();
    let mut random = Random::fixed(seed ^ position);
    if random.between(0, one_in) > 0 {
        return None;
    }
    let delay = random.up_to(Duration::from_millis(100));
    let points = [
        Point::BeforeExecution,
        Point::HalfSent,
        Point::AfterExecution,
    ];
    let actions = [
        Action::Disconnect,
        Action::DisconnectServer,
        Action::Stall,
        Action::Delay(delay),
    ];
    let (point, action) = (*random.one_of(&points), *random.one_of(&actions));
    Some(Plan::new(Trigger::any(), point, action))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_produces_the_same_faults() {
        let run = |seed, connection| {
            let plans = Plans::default();
            plans.set_random(seed, 10);
            let fault = |count| {
                let plan = plans.fault_for(connection, count, b"*0\r\n")?;
                Some((count, plan.point, plan.action))
            };
            (0..1_000).filter_map(fault).collect::<Vec<_>>()
        };
        let first = run(1, 0);
        assert!((50..200).contains(&first.len()), "{}", first.len());
        assert_eq!(run(1, 0), first);
        assert_ne!(run(2, 0), first);
        assert_ne!(run(1, 1), first);
    }
}
