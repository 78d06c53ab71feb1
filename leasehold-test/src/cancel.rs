//! Cancels calls at varying points, and checks that it has canceled some.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

/// Cancels the calls of a test. Clones share their counts.
///
/// A short timeout alone may never expire, because tokio rounds it up to a millisecond. It also polls
/// the call before its timer, so it never drops a call whose last reply has already arrived.
#[derive(Clone, Debug, Default)]
pub struct Canceler {
    calls: Arc<AtomicUsize>,
    canceled: Arc<AtomicUsize>,
}

impl Canceler {
    /// Runs `call`, and returns `None` if it was canceled.
    ///
    /// Of every eight calls, the first is dropped after one poll, the second when it is first woken,
    /// and the others after `delay`.
    pub async fn run<T>(&self, delay: Duration, call: impl Future<Output = T>) -> Option<T> {
        let mut call = Box::pin(call);
        let output = match self.calls.fetch_add(1, Ordering::Relaxed) % 8 {
            0 => poll_once(&mut call).await,
            1 => {
                let output = poll_once(&mut call).await;
                if output.is_none() {
                    next_wakeup().await;
                }
                output
            }
            _ => tokio::time::timeout(delay, call).await.ok(),
        };
        if output.is_none() {
            self.canceled.fetch_add(1, Ordering::Relaxed);
        }
        output
    }

    /// Asserts that at least one call was pending when it was dropped.
    #[track_caller]
    pub fn assert_canceled(&self) {
        let canceled = self.canceled.load(Ordering::Relaxed);
        assert!(canceled > 0, "every call finished before its cancellation");
    }
}

async fn poll_once<T>(call: &mut (impl Future<Output = T> + Unpin)) -> Option<T> {
    poll_fn(|context| match Pin::new(&mut *call).poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

/// Waits until a future that this task has polled wakes it.
async fn next_wakeup() {
    let mut has_waited = false;
    poll_fn(|_| {
        if std::mem::replace(&mut has_waited, true) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}
