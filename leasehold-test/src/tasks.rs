//! Spawns boxed futures, so that tokio's task code is compiled once for each type of output instead
//! of once for each call.

use std::ops::{Deref, DerefMut};
use std::pin::Pin;

use tokio::task::{AbortHandle, JoinHandle, JoinSet};

fn boxed<T>(
    task: impl Future<Output = T> + Send + 'static,
) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(task)
}

/// Like [`tokio::spawn`], but faster to compile.
#[track_caller]
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// A [`JoinSet`] whose `spawn` is faster to compile.
#[derive(Debug)]
pub struct TaskSet<T>(JoinSet<T>);

impl<T: Send + 'static> TaskSet<T> {
    /// Spawns a task, which is aborted when the set is dropped.
    #[track_caller]
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.0.spawn(boxed(task))
    }

    /// Waits for all tasks, and returns their outputs in the order of completion.
    pub async fn join_all(self) -> Vec<T> {
        self.0.join_all().await
    }
}

impl<T> Default for TaskSet<T> {
    fn default() -> Self {
        Self(JoinSet::new())
    }
}

impl<T: Send + 'static, F: Future<Output = T> + Send + 'static> FromIterator<F> for TaskSet<T> {
    fn from_iter<I: IntoIterator<Item = F>>(tasks: I) -> Self {
        Self(tasks.into_iter().map(boxed).collect())
    }
}

impl<T> Deref for TaskSet<T> {
    type Target = JoinSet<T>;

    fn deref(&self) -> &JoinSet<T> {
        &self.0
    }
}

impl<T> DerefMut for TaskSet<T> {
    fn deref_mut(&mut self) -> &mut JoinSet<T> {
        &mut self.0
    }
}
