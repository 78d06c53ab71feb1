//! A disk without room: the kernel refuses to make any file longer than a limit. The limit is the
//! whole process's, so this test is alone in it.

use leasehold::{Client, Error};
use leasehold_test::{eventually, isolated_async};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

use crate::timing::REPLY_TIMEOUT;

/// The signal that ends a process at the limit, unless somebody listens to it.
const XFSZ: i32 = 25;

/// Leaves this much room in each file; all that may be had, if none is said.
fn room(bytes: Option<u64>) {
    let (_, most) = getrlimit(Resource::RLIMIT_FSIZE).unwrap();
    setrlimit(Resource::RLIMIT_FSIZE, bytes.unwrap_or(most), most).unwrap();
}

#[tokio::test]
async fn a_full_disk_rejects_new_locks_and_keeps_held_ones() {
    isolated_async(async {
        let _listener = signal(SignalKind::from_raw(XFSZ)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let url = format!("local:{}", dir.path().join("locks").display());
        let builder = || Client::builder().call_timeout(REPLY_TIMEOUT);
        let client = builder().connect(&url).await.unwrap();
        let other = builder().connect(&url).await.unwrap();
        let holds = || std::fs::read_dir(dir.path().join("locks/holds")).unwrap();
        let mut guards = vec![];
        room(Some(4_096));
        let refused = loop {
            assert!(guards.len() < 1_000, "nothing is refused");
            // All in one file.
            let mutex = client.mutex(&format!("{{x}}{}", guards.len()));
            match mutex.try_lock().await {
                Ok(guard) => guards.push(guard.expect("nobody else wants it")),
                Err(refused) => break refused,
            }
        };
        assert!(matches!(refused, Error::Unavailable { .. }), "{refused:?}");
        assert!(!refused.outcome_is_unknown(), "{refused:?}");
        assert!(guards.len() > 3, "{}", guards.len());
        assert_eq!(other.list("*").await.unwrap().len(), guards.len());
        assert_eq!(holds().count(), guards.len(), "the refused one left a file");
        // A release may need room, too: then it is made up for.
        let released = guards.pop().unwrap().release().await;
        let passes = released
            .as_ref()
            .map_or_else(Error::is_retryable, |()| true);
        assert!(passes, "{released:?}");
        room(None);
        let freed = async || other.list("*").await.unwrap().len() == guards.len();
        eventually("it is released", freed).await;
        let next = client.mutex("{x}next").try_lock().await.unwrap();
        guards.extend(next);
        for guard in guards {
            guard.release().await.unwrap();
        }
        assert_eq!(other.list("*").await.unwrap(), []);
        assert_eq!(holds().count(), 0);
    })
    .await;
}
