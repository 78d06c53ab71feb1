//! Runs one operation with one injected fault.

use leasehold_sim::sim::socket::ConnectionId;
use leasehold_sim::sim::time::{sleep, timeout};
use leasehold_sim::testing::{make_fair, make_side, set_slow_poll, stats};
use leasehold_sim::{Client, Error, HoldId, Mutex, MutexGuard, Result};

use super::rival::{HoldLog, Rival};
use super::{Case, Failure, HANG, Operation, SHORT_DELAY, Variant, perform};
use crate::scenarios::support::{App, eventually};
use crate::world::link::Scope;
use crate::world::server::Server;
use crate::world::trap::{Point, Trap};
use crate::world::wire;

/// The subject's own address for the server.
const PORT: u16 = 6000;

/// The state of one case.
pub(crate) struct Fixture {
    case: Case,
    label: String,
    server: Server,
    subject: App,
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
    pub(crate) async fn new(server: Server, case: Case) -> Self {
        wire::route(PORT, server.port);
        let url = match case.variant {
            Variant::NoClientKill => format!("redis://restricted@127.0.0.1:{PORT}"),
            _ => format!("redis://127.0.0.1:{PORT}"),
        };
        let builder = Client::builder().response_timeout(case.response_timeout());
        let subject = App::connect(builder.call_timeout(case.call_timeout()), &url).await;
        let others = Client::connect(&server.url()).await.unwrap();
        for (client, writes) in [
            (&subject.client, case.variant == Variant::Writer),
            (&others, true),
        ] {
            // The poll would hide a missing notification.
            set_slow_poll(client, false);
            match case.variant {
                Variant::Fair => make_fair(client),
                Variant::Reader | Variant::Writer => make_side(client, writes),
                _ => {}
            }
        }
        let mutex = match case.operation {
            Operation::ReentrantAcquire | Operation::ReentrantRelease => {
                case.mutex(&subject.client).owner(&subject.client.owner())
            }
            _ => case.mutex(&subject.client),
        };
        Self {
            case,
            label: format!("{case:?}"),
            server,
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
        let trap = wire::set(self.case.trap(Scope::Host(self.subject.host)));
        let call = self
            .subject
            .host
            .spawn(perform(operation, self.mutex.clone(), consumed));
        let connection = trap.await;
        self.fail(connection);
        let rival = self.rival();
        if operation.is_waiting() {
            self.release_all().await;
            self.hold = None;
        }
        let mut succeeded = false;
        if awaited {
            let result = timeout(HANG * 2, call).await;
            let result =
                result.unwrap_or_else(|| panic!("{}: the call did not return", self.label));
            succeeded = self.check_result(result.unwrap());
        } else {
            call.abort();
            drop(call.await);
            if operation == Operation::Renew {
                self.guards.clear();
            }
        }
        wire::route(PORT, self.server.port);
        self.assert_server_agrees(succeeded).await;
        self.release_all().await;
        rival.finish(&self.label).await;
        if failure == Failure::DeliverLate {
            // The delayed request executes while the lock is free.
            wire::resume(connection);
            sleep(SHORT_DELAY).await;
            self.rival().finish(&self.label).await;
        }
        let description = format!("the client has no pending work: {}", self.label);
        eventually(HANG, &description, || async {
            stats(&self.subject.client).left() == 0
        })
        .await;
        wire::kill(self.subject.host);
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

    /// Applies the failure to the connection that has stalled at the fault point.
    fn fail(&self, connection: ConnectionId) {
        match self.case.failure {
            Failure::Mute | Failure::DeliverLate => return,
            Failure::Cut => {}
            Failure::Unreachable => wire::route(PORT, 0),
            Failure::CutTwice => {
                let scope = Scope::Host(self.subject.host);
                let handshake = wire::set(Trap::new(
                    scope,
                    vec!["SETINFO".to_owned()],
                    self.case.point,
                ));
                tokio::spawn(async { wire::cut(Scope::Connection(handshake.await)) });
            }
        }
        wire::cut(Scope::Connection(connection));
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
        let agree = || async {
            let held = self
                .guards
                .iter()
                .filter(|guard| !self.is_lost(guard))
                .count();
            self.count(hold).await == held
        };
        if succeeded {
            assert!(
                agree().await,
                "{}: the server's hold count differs from the guards",
                self.label
            );
        } else {
            eventually(HANG, &format!("{} is reconciled", self.label), agree).await;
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
        if let Variant::Plain = self.case.variant {
            let holder: Option<String> = self.server.query(&["GET", name]).await;
            return usize::from(holder.as_deref() == Some(hold));
        }
        let field = match self.case.variant {
            Variant::Writer => format!("{hold}:write"),
            _ => hold.to_owned(),
        };
        let count: Option<usize> = self.server.query(&["HGET", name, &field]).await;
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
