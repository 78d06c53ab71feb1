//! Answers that come by themselves, for one who waits for enough of them.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use crate::sync::{Mutex, MutexGuard};

/// Where answers go. Closed once nobody counts them any more.
pub(crate) struct Ballot<T>(Mutex<Option<Open<T>>>);

struct Open<T> {
    answers: Vec<T>,
    /// The one who counts sleeps on until so many are there, or one is urgent.
    enough: usize,
    is_urgent: bool,
    waker: Option<Waker>,
}

impl<T> Open<T> {
    fn is_enough(&self) -> bool {
        self.is_urgent || self.answers.len() >= self.enough
    }
}

/// The one who counts. What nobody has read when this is dropped is dropped, too.
pub(crate) struct Count<T>(Arc<Ballot<T>>);

impl<T> Ballot<T> {
    /// The answer is dropped if nobody counts any more.
    pub(crate) fn put(&self, answer: T, is_urgent: bool) {
        let waker = {
            let mut ballot = self.lock();
            let Some(open) = &mut *ballot else { return };
            open.answers.push(answer);
            open.is_urgent |= is_urgent;
            let wakes = open.is_enough();
            open.waker.take_if(|_| wakes)
        };
        waker.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_open(&self) -> bool {
        self.lock().is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Open<T>>> {
        self.0.lock()
    }
}

impl<T> Count<T> {
    /// Has room for so many answers.
    pub(crate) fn new(size: usize) -> Self {
        let open = Open {
            answers: Vec::with_capacity(size),
            enough: 0,
            is_urgent: false,
            waker: None,
        };
        Self(Arc::new(Ballot(Mutex::new(Some(open)))))
    }

    /// Lets [`next`](Self::next) sleep until so many are there, since fewer decide nothing. Each
    /// time that a task is woken costs more than a look at an answer.
    pub(crate) fn expect(&mut self, enough: usize) {
        if let Some(open) = &mut *self.0.lock() {
            open.enough = enough;
        }
    }

    pub(crate) fn ballot(&self) -> &Arc<Ballot<T>> {
        &self.0
    }

    /// The next answer, in any order. Cancel safe.
    pub(crate) async fn next(&mut self) -> T {
        poll_fn(|context| self.poll(context.waker())).await
    }

    /// An answer if there are enough. Else `waker` is woken when there are.
    pub(crate) fn poll(&mut self, waker: &Waker) -> Poll<T> {
        let mut ballot = self.0.lock();
        let Some(open) = &mut *ballot else {
            return Poll::Pending;
        };
        if open.is_enough()
            && let Some(answer) = open.answers.pop()
        {
            (open.enough, open.is_urgent) = (0, false);
            return Poll::Ready(answer);
        }
        open.waker = Some(waker.clone());
        Poll::Pending
    }
}

impl<T> Drop for Count<T> {
    fn drop(&mut self) {
        // By itself, so that the answers are dropped outside the mutex.
        let open = self.0.lock().take();
        drop(open);
    }
}
