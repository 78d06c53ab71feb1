//! Somebody else who wants the lock, and a book of who had it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex as StdMutex};

use leasehold::{Lease, Mutex, MutexGuard, Token};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::points::{MOMENT, SOON};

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
    rounds: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Rival {
    pub(crate) fn start(mutex: Mutex, book: Book, what: String) -> Self {
        let (rounds, stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (counted, told) = (Arc::clone(&rounds), Arc::clone(&stop));
        let task = tokio::spawn(async move {
            while !told.load(Ordering::SeqCst) {
                let guard = mutex.lock().await.unwrap();
                book.enter(&guard, &what);
                sleep(MOMENT).await;
                let released = guard.release().await;
                released.unwrap_or_else(|error| panic!("{what}: the rival has {error}"));
                counted.fetch_add(1, Ordering::SeqCst);
                sleep(MOMENT).await;
            }
        });
        Self { rounds, stop, task }
    }

    /// Returns when it has had the lock once more, and ends it.
    pub(crate) async fn gets_in(self, what: &str) {
        // One round may have begun before.
        let enough = self.rounds.load(Ordering::SeqCst) + 2;
        let soon = timeout(SOON, async {
            while self.rounds.load(Ordering::SeqCst) < enough && !self.task.is_finished() {
                sleep(MOMENT).await;
            }
        });
        soon.await
            .unwrap_or_else(|_| panic!("{what}: nobody lets go"));
        self.stop.store(true, Ordering::SeqCst);
        self.task.await.unwrap();
    }
}
