//! A full disk, simulated with `RLIMIT_FSIZE`. The limit is process-wide, so the test runs
//! isolated.

use leasehold::{Client, Error};
use leasehold_test::{eventually, isolated_async};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

use crate::timing::REPLY_TIMEOUT;

/// `SIGXFSZ`, which terminates a process that exceeds the limit unless it is handled.
const SIGXFSZ: i32 = 25;

/// Limits the size of every file to `bytes`. `None` restores the hard limit.
fn limit_file_size(bytes: Option<u64>) {
    let (_, hard) = getrlimit(Resource::RLIMIT_FSIZE).unwrap();
    setrlimit(Resource::RLIMIT_FSIZE, bytes.unwrap_or(hard), hard).unwrap();
}

#[tokio::test]
async fn a_full_disk_rejects_new_locks_and_keeps_held_ones() {
    isolated_async(async {
        let _listener = signal(SignalKind::from_raw(SIGXFSZ)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let url = format!("local:{}", dir.path().join("locks").display());
        let builder = || Client::builder().call_timeout(REPLY_TIMEOUT);
        let client = builder().connect(&url).await.unwrap();
        let other = builder().connect(&url).await.unwrap();
        let holds = || std::fs::read_dir(dir.path().join("locks/holds")).unwrap();
        let mut guards = vec![];
        limit_file_size(Some(4_096));
        let refused = loop {
            assert!(guards.len() < 1_000, "the limit was never reached");
            // The hash tag puts every lock in one file.
            let mutex = client.mutex(&format!("{{x}}{}", guards.len()));
            match mutex.try_lock().await {
                Ok(guard) => guards.push(guard.expect("the lock is uncontended")),
                Err(refused) => break refused,
            }
        };
        assert!(matches!(refused, Error::Unavailable { .. }), "{refused:?}");
        assert!(!refused.outcome_is_unknown(), "{refused:?}");
        assert!(guards.len() > 3, "{}", guards.len());
        assert_eq!(other.list("*").await.unwrap().len(), guards.len());
        assert_eq!(
            holds().count(),
            guards.len(),
            "the failed acquire left a file"
        );
        // A release may need disk space too. If it fails, the reaper retries it.
        let released = guards.pop().unwrap().release().await;
        let acceptable = released
            .as_ref()
            .map_or_else(Error::is_retryable, |()| true);
        assert!(acceptable, "{released:?}");
        limit_file_size(None);
        let freed = async || other.list("*").await.unwrap().len() == guards.len();
        eventually("the lock is released", freed).await;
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
