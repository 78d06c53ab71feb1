//! What a fault is aimed at, and where it strikes.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use crate::Random;

/// How long a test waits for a fault to strike.
const PATIENCE: Duration = Duration::from_secs(20);
/// Sent in place of a request that the proxy answers: so the order of the replies stays.
const STAND_IN: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Which request a fault waits for: the next one that fits, unless told otherwise.
#[derive(Clone)]
pub struct Aim {
    fits: Arc<Fits>,
    connection: Option<usize>,
    nth: usize,
    repeats: bool,
}

type Fits = dyn Fn(&[String]) -> bool + Send + Sync;

/// Where on its way a request is struck.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Point {
    /// The server sees nothing of it.
    BeforeExecution,
    /// Half of its bytes have reached the server, which therefore does not run it.
    HalfSent,
    /// The server has run it. This reply, and what comes after it, are kept from the client.
    AfterExecution,
}

/// What happens at that point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Then {
    /// Both ends see the end of the connection.
    Cut,
    /// The client sees the end of the connection; the server believes that the client is there.
    CutClient,
    /// The server sees the end of the connection; the client believes that the server is there.
    CutServer,
    /// Nothing more passes in this direction, and nobody is told. [`Fault::resume`] ends it.
    Mute,
    /// What is struck passes later, and so does what comes after it.
    Delay(Duration),
}

/// How a connection ended.
pub(super) enum End {
    Cut,
    CutClient,
    CutServer,
}

/// A fault that was planned. Dropping this leaves the plan as it is.
#[derive(Clone, Debug)]
pub struct Fault(Arc<watch::Sender<Stage>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Planned,
    Fired,
    Over,
}

/// One planned fault.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    aim: Aim,
    pub(super) point: Point,
    then: Then,
    /// What the client hears in place of the server, which then sees nothing of the request.
    error: Option<String>,
    fault: Fault,
}

/// Everything that is planned for the connections of one proxy.
#[derive(Debug, Default)]
pub(super) struct Plans(Mutex<Planned>);

#[derive(Debug, Default)]
struct Planned {
    aimed: Vec<Plan>,
    /// A seed, and how many requests there are for one fault.
    random: Option<(u64, u64)>,
}

impl Aim {
    /// Any request.
    #[must_use]
    pub fn any() -> Self {
        Self::fitting(|_| true)
    }

    /// Requests whose words this is true of. The first word is the command, as it was sent.
    #[must_use]
    pub fn fitting(fits: impl Fn(&[String]) -> bool + Send + Sync + 'static) -> Self {
        Self {
            fits: Arc::new(fits),
            connection: None,
            nth: 1,
            repeats: false,
        }
    }

    /// A command, such as `SUBSCRIBE`.
    #[must_use]
    pub fn command(name: &str) -> Self {
        let name = name.to_owned();
        Self::fitting(move |words| words[0].eq_ignore_ascii_case(&name))
    }

    /// A call of one of leasehold's scripts, such as `mutex_release`.
    ///
    /// # Panics
    ///
    /// When there is no such script.
    #[must_use]
    pub fn script(name: &str) -> Self {
        let mut scripts = leasehold::testing::scripts();
        let text = scripts.find_map(|(known, text)| (known == name).then_some(text));
        let text = text.unwrap_or_else(|| panic!("there is no script {name:?}"));
        let hash = redis::Script::new(text).get_hash().to_owned();
        Self::fitting(move |words| words[0] == "EVALSHA" && words[1] == hash)
    }

    /// Only those of one connection; the first that was made is 0.
    #[must_use]
    pub fn on(mut self, connection: usize) -> Self {
        self.connection = Some(connection);
        self
    }

    /// The `nth` that fits from now on; 1 is the next.
    #[must_use]
    pub fn nth(mut self, nth: usize) -> Self {
        self.nth = nth;
        self
    }

    /// Also matches every later request that fits, until [`Proxy::calm`](super::Proxy::calm).
    #[must_use]
    pub fn repeating(mut self) -> Self {
        self.repeats = true;
        self
    }

    /// Whether this is the request that was waited for.
    fn hits(&mut self, connection: usize, words: &[String]) -> bool {
        let here = self.connection.is_none_or(|only| only == connection);
        if !here || !(self.fits)(words) {
            return false;
        }
        self.nth = self.nth.saturating_sub(1);
        self.nth == 0
    }
}

impl fmt::Debug for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aim")
            .field("connection", &self.connection)
            .field("nth", &self.nth)
            .finish_non_exhaustive()
    }
}

impl Fault {
    /// Returns when the fault has struck.
    ///
    /// # Panics
    ///
    /// When it does not.
    pub async fn fired(&self) {
        let fired = tokio::time::timeout(PATIENCE, self.reached(Stage::Fired)).await;
        fired.expect("the request that a fault is aimed at comes");
    }

    /// Whether the fault has struck.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        *self.0.borrow() >= Stage::Fired
    }

    /// Lets pass what [`Then::Mute`] keeps back, even if nobody is there any more to take it.
    pub fn resume(&self) {
        self.advance(Stage::Over);
    }

    fn advance(&self, to: Stage) {
        self.0.send_modify(|stage| *stage = to.max(*stage));
    }

    async fn reached(&self, wanted: Stage) {
        let mut stages = self.0.subscribe();
        let reached = stages.wait_for(|stage| *stage >= wanted).await;
        reached.expect("this fault is its own sender");
    }
}

impl Plan {
    pub(super) fn new(aim: Aim, point: Point, then: Then) -> Self {
        Self {
            aim,
            point,
            then,
            error: None,
            fault: Fault(Arc::new(watch::Sender::new(Stage::Planned))),
        }
    }

    pub(super) fn refusal(aim: Aim, error: &str) -> Self {
        let nothing = Then::Delay(Duration::ZERO);
        Self {
            error: Some(error.to_owned()),
            ..Self::new(aim, Point::AfterExecution, nothing)
        }
    }

    /// What the server gets for a request.
    pub(super) fn request<'a>(&self, frame: &'a [u8]) -> &'a [u8] {
        match self.error {
            Some(_) => STAND_IN,
            None => frame,
        }
    }

    /// What the client gets for a reply.
    pub(super) fn reply(&self, frame: Vec<u8>) -> Vec<u8> {
        match &self.error {
            Some(error) => format!("-{error}\r\n").into(),
            None => frame,
        }
    }

    /// Lets it happen. Returns how the connection ends, if it does.
    pub(super) async fn strike(&self) -> Option<End> {
        self.fault.advance(Stage::Fired);
        match self.then {
            Then::Cut => return Some(End::Cut),
            Then::CutClient => return Some(End::CutClient),
            Then::CutServer => return Some(End::CutServer),
            Then::Mute => self.fault.reached(Stage::Over).await,
            Then::Delay(time) => tokio::time::sleep(time).await,
        }
        None
    }
}

impl Plans {
    /// Adds a fault; who plans it can wait for it.
    pub(super) fn add(&self, plan: Plan) -> Fault {
        let fault = plan.fault.clone();
        self.lock().aimed.push(plan);
        fault
    }

    pub(super) fn disturb(&self, seed: u64, one_in: u64) {
        self.lock().random = Some((seed, one_in));
    }

    pub(super) fn clear(&self) {
        *self.lock() = Planned::default();
    }

    /// What is planned for a request, the `count`th of its connection.
    pub(super) fn judge(&self, connection: usize, count: u64, request: &[u8]) -> Option<Plan> {
        let mut planned = self.lock();
        if !planned.aimed.is_empty() {
            let words = super::resp::words(request);
            let mut aimed = planned.aimed.iter_mut();
            // Each one counts for itself, so none may be left out.
            let hits = aimed.position(|plan| plan.aim.hits(connection, &words));
            for plan in aimed {
                plan.aim.hits(connection, &words);
            }
            if let Some(index) = hits {
                return Some(match planned.aimed[index].aim.repeats {
                    true => planned.aimed[index].clone(),
                    false => planned.aimed.remove(index),
                });
            }
        }
        let (seed, one_in) = planned.random?;
        // Each connection begins with dozens of them: hardly one would ever be made.
        if super::resp::words(request)
            .first()
            .is_some_and(|word| word == "SCRIPT")
        {
            return None;
        }
        random(seed, one_in, connection as u64, count)
    }

    fn lock(&self) -> MutexGuard<'_, Planned> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A fault that depends on nothing but the seed and which request this is.
fn random(seed: u64, one_in: u64, connection: u64, count: u64) -> Option<Plan> {
    let place = Random::fixed(connection << 32 | count).number();
    let mut random = Random::fixed(seed ^ place);
    if random.between(0, one_in) > 0 {
        return None;
    }
    let delay = random.up_to(Duration::from_millis(100));
    let points = [
        Point::BeforeExecution,
        Point::HalfSent,
        Point::AfterExecution,
    ];
    let ends = [Then::Cut, Then::CutServer, Then::Mute, Then::Delay(delay)];
    let (point, then) = (*random.one_of(&points), *random.one_of(&ends));
    Some(Plan::new(Aim::any(), point, then))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_faults() {
        let run = |seed, connection| {
            let plans = Plans::default();
            plans.disturb(seed, 10);
            let fault = |count| {
                let plan = plans.judge(connection, count, b"*0\r\n")?;
                Some((count, plan.point, plan.then))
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
