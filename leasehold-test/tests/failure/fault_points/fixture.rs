//! One step, struck once.

use std::sync::Arc;

use leasehold::testing::{make_fair, make_side, stats};
use leasehold::{Client, Error, HoldId, Mutex, MutexGuard, Result};
use leasehold_test::proxy::{Aim, Fault, Point, Proxy, Then};
use leasehold_test::server::ask;
use leasehold_test::{HANG, Server, eventually, long_timeouts};
use redis::aio::MultiplexedConnection;
use tokio::time::{sleep, timeout};

use crate::fault_points::rival::{Book, Rival};
use crate::fault_points::{Cell, Ending, Flavour, MOMENT, Step, act};
use crate::support::connect;

/// The subject is behind the proxy, all others are not.
pub(crate) struct Scene {
    cell: Cell,
    what: String,
    server: Arc<Server>,
    observer: MultiplexedConnection,
    proxy: Proxy,
    subject: Client,
    mutex: Mutex,
    theirs: Mutex,
    book: Book,
    /// What is held, but for what the step is done with.
    guards: Vec<MutexGuard>,
    /// The hold that the step is about, once it is known.
    hold: Option<HoldId>,
}

impl Scene {
    /// Everybody connected, and nothing held.
    pub(crate) async fn new(server: Arc<Server>, cell: Cell) -> Self {
        let proxy = Proxy::start(server.port()).await;
        let url = match cell.flavour {
            Flavour::Barred => proxy.url().replace("redis://", "redis://barred@"),
            _ => proxy.url(),
        };
        let builder = long_timeouts().response_timeout(cell.response_timeout());
        let builder = builder.call_timeout(cell.patience());
        let subject = builder.connect(&url).await.unwrap();
        let others = connect(&server.url()).await;
        for (client, writes) in [(&subject, cell.flavour == Flavour::Writer), (&others, true)] {
            match cell.flavour {
                Flavour::Fair => make_fair(client),
                Flavour::Reader | Flavour::Writer => make_side(client, writes),
                _ => {}
            }
        }
        let mutex = match cell.step {
            Step::Enter | Step::Leave => cell.mutex(&subject).owner(&subject.owner()),
            _ => cell.mutex(&subject),
        };
        Self {
            cell,
            what: format!("{cell:?}"),
            observer: server.connection().await,
            server,
            proxy,
            subject,
            mutex,
            theirs: cell.mutex(&others).outage(HANG),
            book: Book::default(),
            guards: vec![],
            hold: None,
        }
    }

    pub(crate) async fn run(mut self) {
        let Cell {
            step, ending, kept, ..
        } = self.cell;
        let used = self.set_up().await;
        let fault = self.plan();
        let acting = tokio::spawn(act(step, self.mutex.clone(), used));
        fault.fired().await;
        let rival = self.rival();
        if step.waits() {
            self.let_go().await;
            self.hold = None;
        }
        let mut answered = false;
        if kept {
            let answer = timeout(HANG * 2, acting).await;
            let answer = answer.unwrap_or_else(|_| panic!("{}: no answer", self.what));
            answered = self.judge(answer.unwrap());
        } else {
            acting.abort();
            drop(acting.await);
            if step == Step::Renew {
                self.guards.clear();
            }
        }
        self.proxy.point_at(self.server.port());
        self.compare(answered).await;
        self.let_go().await;
        rival.gets_in(&self.what).await;
        if ending == Ending::Late {
            // It finds the lock free.
            fault.resume();
            sleep(MOMENT).await;
            self.rival().gets_in(&self.what).await;
        }
        let forgotten = format!("nothing is left in the client: {}", self.what);
        eventually(&forgotten, async || stats(&self.subject).left() == 0).await;
    }

    /// Takes what has to be held before the step. Returns the guard that the step is done with.
    async fn set_up(&mut self) -> Option<MutexGuard> {
        let lock = async |mutex: &Mutex| mutex.lock().await.unwrap();
        let (kept, used) = match self.cell.step {
            Step::Acquire => (None, None),
            Step::Enter => (Some(lock(&self.mutex).await), None),
            Step::Leave => (Some(lock(&self.mutex).await), Some(lock(&self.mutex).await)),
            Step::Release => (None, Some(lock(&self.mutex).await)),
            Step::Adopt => (None, Some(lock(&self.theirs).await)),
            Step::ForceUnlock | Step::Listen | Step::AskAgain | Step::Attend => {
                (Some(lock(&self.theirs).await), None)
            }
            Step::Extend | Step::Renew => {
                let guard = lock(&self.mutex).await;
                let again = guard.reenter();
                (Some(guard), Some(again))
            }
        };
        if let Some(guard) = kept.as_ref().or(used.as_ref()) {
            self.hold = Some(guard.hold_id().clone());
            // The others' holds are meant to end under them.
            if !matches!(self.cell.step, Step::Adopt | Step::ForceUnlock) {
                self.book.enter(guard, &self.what);
            }
        }
        self.guards.extend(kept);
        used
    }

    fn plan(&self) -> Fault {
        if self.cell.ending == Ending::Away {
            self.proxy.point_at(0);
        }
        let then = match self.cell.ending {
            Ending::Cut | Ending::CutTwice | Ending::Away => Then::Cut,
            Ending::Mute | Ending::Late => Then::Mute,
        };
        if self.cell.ending == Ending::CutTwice {
            // The first request on a connection, but for those of the client library.
            let greeting = Aim::command("CLIENT").on(self.proxy.connections());
            self.proxy.plan(greeting, self.cell.point, Then::Cut);
        }
        self.proxy.plan(self.cell.aim(), self.cell.point, then)
    }

    fn rival(&self) -> Rival {
        let (book, what) = (self.book.clone(), self.what.clone());
        Rival::start(self.theirs.clone(), book, what)
    }

    /// Takes the caller's answer. Whether it tells an outcome.
    fn judge(&mut self, answer: Result<Option<MutexGuard>>) -> bool {
        let (cell, what) = (self.cell, &self.what);
        let hopeless = cell.ending == Ending::Away;
        match answer {
            Ok(got) => {
                assert!(
                    !hopeless && cell.step != Step::ForceUnlock,
                    "{what}: who answered?"
                );
                if let Some(guard) = got {
                    if cell.step != Step::Enter {
                        self.book.enter(&guard, what);
                    }
                    self.hold = Some(guard.hold_id().clone());
                    self.guards.push(guard);
                }
                return true;
            }
            // Nobody could renew it.
            Err(Error::Lost(_)) if hopeless && cell.step == Step::Renew => {}
            Err(error) => {
                assert!(
                    hopeless || cell.step == Step::ForceUnlock,
                    "{what}: {error}"
                );
                // A sign of life asks for nothing that might have been got.
                let unknown = error.outcome_is_unknown() || cell.step == Step::Attend;
                assert!(unknown, "{what}: {error}");
            }
        }
        false
    }

    /// What the guards say is what the server has: at once after an answer, else soon.
    async fn compare(&self, answered: bool) {
        let Some(hold) = &self.hold else {
            return;
        };
        if self.cell.step == Step::Adopt && self.guards.is_empty() {
            // It is nobody's, and would live by its TTL.
            let adopted = self.theirs.adopt(hold.clone()).await.unwrap();
            return adopted.release().await.unwrap();
        }
        let agree = async || {
            let held = self.guards.iter().filter(|guard| !self.is_lost(guard));
            self.count(hold).await == held.count()
        };
        if answered {
            assert!(agree().await, "{}: the answer is wrong", self.what);
        } else {
            eventually(&format!("{} is finished", self.what), agree).await;
        }
    }

    /// Whether a guard lost its hold by the step.
    fn is_lost(&self, guard: &MutexGuard) -> bool {
        let Cell { step, point, .. } = self.cell;
        let broken = step == Step::ForceUnlock && point == Point::AfterExecution;
        broken || guard.lease().remaining().is_zero()
    }

    /// The count that the server has of a hold.
    async fn count(&self, hold: &HoldId) -> usize {
        let (name, hold) = (self.what.as_str(), hold.as_str());
        let mut observer = self.observer.clone();
        if let Flavour::Plain = self.cell.flavour {
            let holder: Option<String> = ask(&mut observer, &["GET", name]).await;
            return usize::from(holder.as_deref() == Some(hold));
        }
        let field = match self.cell.flavour {
            Flavour::Writer => format!("{hold}:write"),
            _ => hold.to_owned(),
        };
        let count: Option<usize> = ask(&mut observer, &["HGET", name, &field]).await;
        count.unwrap_or(0)
    }

    async fn let_go(&mut self) {
        for guard in std::mem::take(&mut self.guards) {
            let lost = self.is_lost(&guard);
            match guard.release().await {
                Ok(()) => assert!(!lost, "{}: the loss is not told", self.what),
                Err(Error::Lost(_)) if lost => {}
                Err(error) => panic!("{}: {error}", self.what),
            }
        }
    }
}
