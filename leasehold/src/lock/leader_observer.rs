//! The stream of an election's leaders.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::Stream;
use futures_util::future::BoxFuture;
use tokio::runtime;

use super::options::LockOptions;
use crate::engine::Observer;
use crate::error::{Error, Result};
use crate::model::leader::Leader;

/// Reports the leader of an [`Election`](crate::Election), and then each change.
///
/// Create it with [`Election::observe`](crate::Election::observe). Call [`next`](Self::next), or
/// use it as a `futures::Stream` of the same results, which ends after the first error.
///
/// The observer reports the latest state, not a history: it skips a leader or value that was
/// replaced before it was read. While the store is unavailable it reports nothing and keeps
/// retrying, so the last leader that it reported may be out of date.
///
/// A notification reports a new leader, a new value, a resignation or a force-unlock. If it is
/// lost, the observer reports the change after the reconnect, or else within about 2 s. It reports
/// a crash when the lease expires, or on the local store when the process exits. It may report
/// `None` between two leaders.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let election = client.election("lock:scheduler");
/// let mut observer = election.observe();
/// assert_eq!(observer.next().await?, None);
///
/// let guard = election.campaign("node-1").await?;
/// assert_eq!(observer.next().await?.unwrap().value, "node-1");
///
/// guard.resign().await?;
/// assert_eq!(observer.next().await?, None);
/// # Ok(())
/// # }
/// ```
#[must_use = "an observer does nothing until it is polled"]
pub struct LeaderObserver {
    options: LockOptions,
    state: State,
    /// The runtime whose timers the pending wait uses.
    runtime: Option<runtime::Id>,
    /// The last result, once there has been one.
    reported: Option<Option<Leader>>,
}

enum State {
    Unpolled,
    /// The future outlives a call to `next`, which makes that call cancel safe.
    Waiting(BoxFuture<'static, (Observer, Result<Option<Leader>>)>),
    Failed(Error),
}

impl State {
    fn waiting(mut observer: Observer) -> Self {
        Self::Waiting(Box::pin(async move {
            let result = observer.next().await;
            (observer, result)
        }))
    }
}

impl LeaderObserver {
    pub(super) fn new(options: LockOptions) -> Self {
        Self {
            options,
            state: State::Unpolled,
            runtime: None,
            reported: None,
        }
    }

    /// Waits until the leader or its value changes, and returns the leader, or `None` if there is
    /// none. The first call returns the current state.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Election::leader`](crate::Election::leader) that are not
    /// [retryable](Error::is_retryable), such as [`Error::Closed`], except for a rejection of
    /// credentials that have worked and can change. Later calls return the same error.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe: the next call continues the wait.
    #[doc(alias = "changed", alias = "recv")]
    pub async fn next(&mut self) -> Result<Option<Leader>> {
        poll_fn(|context| self.poll_change(context)).await
    }

    fn poll_change(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Leader>>> {
        // The previous caller's runtime may have shut down, and its timers with it.
        let current = runtime::Handle::try_current()
            .ok()
            .map(|handle| handle.id());
        if std::mem::replace(&mut self.runtime, current) != current
            && matches!(self.state, State::Waiting(_))
        {
            self.state = State::Unpolled;
        }
        loop {
            self.state = match &mut self.state {
                State::Unpolled => match self.options.key() {
                    Ok(key) => State::waiting(Observer::new(Arc::clone(&self.options.engine), key)),
                    Err(error) => State::Failed(error),
                },
                State::Waiting(change) => match ready!(change.as_mut().poll(context)) {
                    (observer, Ok(leader)) if self.reported.as_ref() == Some(&leader) => {
                        State::waiting(observer)
                    }
                    (observer, Ok(leader)) => {
                        self.reported = Some(leader.clone());
                        self.state = State::waiting(observer);
                        return Poll::Ready(Ok(leader));
                    }
                    (_, Err(error)) => State::Failed(error),
                },
                State::Failed(error) => return Poll::Ready(Err(error.clone())),
            };
        }
    }
}

impl Stream for LeaderObserver {
    type Item = Result<Option<Leader>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if matches!(self.state, State::Failed(_)) {
            return Poll::Ready(None);
        }
        self.poll_change(context).map(Some)
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("LeaderObserver", f)
    }
}
