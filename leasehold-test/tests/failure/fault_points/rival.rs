//! Somebody else who wants the lock, and a book of who had it.

use std::sync::{Arc, Mutex as StdMutex};
use std::time::Duration;

use leasehold::{Lease, Mutex, MutexGuard, Token};
use leasehold_test::HANG;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::fault_points::MOMENT;

/// The pause between rounds. Hundreds of rivals run at once, and must not saturate the CPU.
const PAUSE: Duration = Duration::from_millis(300);

/// Every hold that somebody got, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Book(Arc<StdMutex<Vec<Entry>>>);

type Entry = (Lease, Option<Token>);

impl Book {
    /// Writes down a fresh hold. No earlier one may count as valid now, by its own lease.
    pub(crate) fn enter(&self, guard: &MutexGuard, what: &str) {
        let mut entries = self.0.lock().unwrap();
        for (lease, token) in entries.iter() {
            assert!(lease.remaining().is_zero(), "{what}: two hold it");
            assert!(
                guard.token() > *token || token.is_none(),
                "{what}: an old token"
            );
        }
        entries.push((guard.lease(), guard.token()));
    }
}

/// Takes the lock again and again over a connection that nobody disturbs.
pub(crate) struct Rival {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Rival {
    pub(crate) fn start(mutex: Mutex, book: Book, what: String) -> Self {
        let (stop, mut stopping) = watch::channel(false);
        let task = tokio::spawn(async move {
            loop {
                let is_last = *stopping.borrow();
                let guard = mutex.lock().await.unwrap();
                book.enter(&guard, &what);
                sleep(MOMENT).await;
                let released = guard.release().await;
                released.unwrap_or_else(|error| panic!("{what}: the rival has {error}"));
                if is_last {
                    return;
                }
                let _ = timeout(PAUSE, stopping.changed()).await;
            }
        });
        Self { stop, task }
    }

    /// Returns when it has had the lock once more, and ends it.
    pub(crate) async fn gets_in(self, what: &str) {
        // The last round starts after this point.
        self.stop.send_replace(true);
        let ended = timeout(HANG, self.task).await;
        ended
            .unwrap_or_else(|_| panic!("{what}: nobody lets go"))
            .unwrap();
    }
}
