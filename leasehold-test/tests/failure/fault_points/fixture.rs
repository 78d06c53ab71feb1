//! Runs one operation with one injected fault.

use std::sync::Arc;

use leasehold::testing::{make_fair, make_side, stats};
use leasehold::{Client, Error, HoldId, Mutex, MutexGuard, Result};
use leasehold_test::proxy::{Action, Fault, Point, Proxy, Trigger};
use leasehold_test::server::query;
use leasehold_test::{HANG, Server, eventually, long_timeouts};
use redis::aio::MultiplexedConnection;
use tokio::time::{sleep, timeout};

use crate::fault_points::rival::{HoldLog, Rival};
use crate::fault_points::{Case, Failure, Operation, SHORT_DELAY, Variant, perform};
use crate::support::connect;

/// The state of one case. Only the subject connects through the proxy.
pub(crate) struct Fixture {
    case: Case,
    label: String,
    server: Arc<Server>,
    observer: MultiplexedConnection,
    proxy: Proxy,
    subject: Client,
    mutex: Mutex,
    theirs: Mutex,
    log: HoldLog,
    /// The live guards, except one that the operation consumes.
    guards: Vec<MutexGuard>,
    /// The hold that the operation affects, once it is known.
    hold: Option<HoldId>,
}

impl Fixture {
    /// Connects the clients without acquiring anything.
    pub(crate) async fn new(server: Arc<Server>, case: Case) -> Self {
        let proxy = Proxy::start(server.port()).await;
        let url = match case.variant {
            Variant::NoClientKill => proxy.url().replace("redis://", "redis://restricted@"),
            _ => proxy.url(),
        };
        let builder = long_timeouts().response_timeout(case.response_timeout());
        let builder = builder.call_timeout(case.call_timeout());
        let subject = builder.connect(&url).await.unwrap();
        let others = connect(&server.url()).await;
        for (client, writes) in [(&subject, case.variant == Variant::Writer), (&others, true)] {
            match case.variant {
                Variant::Fair => make_fair(client),
                Variant::Reader | Variant::Writer => make_side(client, writes),
                _ => {}
            }
        }
        let mutex = match case.operation {
            Operation::ReentrantAcquire | Operation::ReentrantRelease => {
                case.mutex(&subject).owner(&subject.owner())
            }
            _ => case.mutex(&subject),
        };
        Self {
            case,
            label: format!("{case:?}"),
            observer: server.connection().await,
            server,
            proxy,
            subject,
            mutex,
            theirs: case.mutex(&others).outage(HANG),
            log: HoldLog::default(),
            guards: vec![],
            hold: None,
        }
    }

    pub(crate) async fn run(mut self) {
        let Case {
            operation,
            failure,
            awaited,
            ..
        } = self.case;
        let consumed = self.set_up().await;
        let fault = self.plan();
        let call = tokio::spawn(perform(operation, self.mutex.clone(), consumed));
        fault.fired().await;
        let rival = self.rival();
        if operation.is_waiting() {
            self.release_all().await;
            self.hold = None;
        }
        let mut succeeded = false;
        if awaited {
            let result = timeout(HANG * 2, call).await;
            let result =
                result.unwrap_or_else(|_| panic!("{}: the call did not return", self.label));
            succeeded = self.check_result(result.unwrap());
        } else {
            call.abort();
            drop(call.await);
            if operation == Operation::Renew {
                self.guards.clear();
            }
        }
        self.proxy.set_upstream(self.server.port());
        self.assert_server_agrees(succeeded).await;
        self.release_all().await;
        rival.finish(&self.label).await;
        if failure == Failure::DeliverLate {
            // The delayed request executes while the lock is free.
            fault.resume();
            sleep(SHORT_DELAY).await;
            self.rival().finish(&self.label).await;
        }
        let description = format!("the client has no pending work: {}", self.label);
        eventually(&description, async || stats(&self.subject).left() == 0).await;
    }

    /// Acquires the holds that the operation needs. Returns the guard that it consumes.
    async fn set_up(&mut self) -> Option<MutexGuard> {
        let lock = async |mutex: &Mutex| mutex.lock().await.unwrap();
        let (retained, consumed) = match self.case.operation {
            Operation::Acquire => (None, None),
            Operation::ReentrantAcquire => (Some(lock(&self.mutex).await), None),
            Operation::ReentrantRelease => {
                (Some(lock(&self.mutex).await), Some(lock(&self.mutex).await))
            }
            Operation::Release | Operation::Publish => (None, Some(lock(&self.mutex).await)),
            Operation::Adopt => (None, Some(lock(&self.theirs).await)),
            Operation::ForceUnlock
            | Operation::Subscribe
            | Operation::Retry
            | Operation::Heartbeat => (Some(lock(&self.theirs).await), None),
            Operation::Extend | Operation::Renew => {
                let guard = lock(&self.mutex).await;
                let again = guard.reenter();
                (Some(guard), Some(again))
            }
        };
        if let Some(guard) = retained.as_ref().or(consumed.as_ref()) {
            self.hold = Some(guard.hold_id().clone());
            // These operations take the hold away from the other client, so it is not logged.
            if !matches!(
                self.case.operation,
                Operation::Adopt | Operation::ForceUnlock
            ) {
                self.log.record(guard, &self.label);
            }
        }
        self.guards.extend(retained);
        consumed
    }

    fn plan(&self) -> Fault {
        if self.case.failure == Failure::Unreachable {
            self.proxy.set_upstream(0);
        }
        let then = match self.case.failure {
            Failure::Cut | Failure::CutTwice | Failure::Unreachable => Action::Disconnect,
            Failure::Mute | Failure::DeliverLate => Action::Stall,
        };
        if self.case.failure == Failure::CutTwice {
            // `CLIENT` starts Leasehold's handshake on the next connection.
            let handshake = Trigger::command("CLIENT").on(self.proxy.connections());
            self.proxy
                .inject(handshake, self.case.point, Action::Disconnect);
        }
        self.proxy
            .inject(self.case.trigger(), self.case.point, then)
    }

    fn rival(&self) -> Rival {
        let (log, label) = (self.log.clone(), self.label.clone());
        Rival::start(self.theirs.clone(), log, label)
    }

    /// Checks the operation's result. Returns `true` if it succeeded.
    fn check_result(&mut self, result: Result<Option<MutexGuard>>) -> bool {
        let (case, label) = (self.case, &self.label);
        let unreachable = case.failure == Failure::Unreachable;
        match result {
            Ok(got) => {
                assert!(
                    !unreachable && case.operation != Operation::ForceUnlock,
                    "{label}: unexpected success"
                );
                if let Some(guard) = got {
                    if case.operation != Operation::ReentrantAcquire {
                        self.log.record(&guard, label);
                    }
                    self.hold = Some(guard.hold_id().clone());
                    self.guards.push(guard);
                }
                return true;
            }
            // The server was unreachable until the lease expired.
            Err(Error::Lost(_)) if unreachable && case.operation == Operation::Renew => {}
            Err(error) => {
                assert!(
                    unreachable || case.operation == Operation::ForceUnlock,
                    "{label}: {error}"
                );
                // A heartbeat cannot acquire the lock, so its outcome is never unknown.
                let unknown = error.outcome_is_unknown() || case.operation == Operation::Heartbeat;
                assert!(unknown, "{label}: {error}");
            }
        }
        false
    }

    /// Asserts that the server's hold count matches the guards: immediately after a success, and
    /// eventually otherwise.
    async fn assert_server_agrees(&self, succeeded: bool) {
        let Some(hold) = &self.hold else {
            return;
        };
        if self.case.operation == Operation::Adopt && self.guards.is_empty() {
            // The hold has no guard, and would otherwise remain until it expires.
            let adopted = self.theirs.adopt(hold.clone()).await.unwrap();
            return adopted.release().await.unwrap();
        }
        let agree = async || {
            let held = self.guards.iter().filter(|guard| !self.is_lost(guard));
            self.count(hold).await == held.count()
        };
        if succeeded {
            assert!(
                agree().await,
                "{}: the server's hold count differs from the guards",
                self.label
            );
        } else {
            eventually(&format!("{} is reconciled", self.label), agree).await;
        }
    }

    /// Returns `true` if the operation ended the guard's hold.
    fn is_lost(&self, guard: &MutexGuard) -> bool {
        let Case {
            operation, point, ..
        } = self.case;
        let force_unlocked = operation == Operation::ForceUnlock && point == Point::AfterExecution;
        force_unlocked || guard.lease().remaining().is_zero()
    }

    /// Returns the hold count stored on the server.
    async fn count(&self, hold: &HoldId) -> usize {
        let (name, hold) = (self.label.as_str(), hold.as_str());
        let mut observer = self.observer.clone();
        if let Variant::Plain = self.case.variant {
            let holder: Option<String> = query(&mut observer, &["GET", name]).await;
            return usize::from(holder.as_deref() == Some(hold));
        }
        let field = match self.case.variant {
            Variant::Writer => format!("{hold}:write"),
            _ => hold.to_owned(),
        };
        let count: Option<usize> = query(&mut observer, &["HGET", name, &field]).await;
        count.unwrap_or(0)
    }

    async fn release_all(&mut self) {
        for guard in std::mem::take(&mut self.guards) {
            let lost = self.is_lost(&guard);
            match guard.release().await {
                Ok(()) => assert!(!lost, "{}: the loss was not reported", self.label),
                Err(Error::Lost(_)) if lost => {}
                Err(error) => panic!("{}: {error}", self.label),
            }
        }
    }
}
