//! Tasks that begin a little later, if they are still of use then.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::sync::mpsc;

use crate::model::Timestamp;
use crate::store::{Boxed, Clock};
use crate::sync::task;

/// How much later.
const SOON: Duration = Duration::from_millis(20);

/// What a task is for. Without it there is none.
pub(crate) trait Late: Send + Sync {
    fn run(self: Arc<Self>) -> Boxed<'static, ()>;
}

/// Where tasks are put off. What is over before they begin costs no task and no timer.
#[derive(Debug)]
pub(crate) struct Later {
    clock: Clock,
    runtime: Option<runtime::Id>,
    queue: mpsc::UnboundedSender<(Timestamp, Weak<dyn Late>)>,
}

impl Later {
    /// Starts the task that starts the others. It ends when this is dropped.
    pub(crate) fn start(clock: Clock) -> Self {
        let (queue, mut put_off) = mpsc::unbounded_channel::<(Timestamp, Weak<dyn Late>)>();
        task::spawn(async move {
            while let Some((begin, late)) = put_off.recv().await {
                if late.strong_count() > 0 {
                    clock.sleep_until(begin).await;
                }
                late.upgrade().into_iter().for_each(Self::begin);
            }
        });
        let runtime = Handle::try_current().ok().map(|handle| handle.id());
        Self {
            clock,
            runtime,
            queue,
        }
    }

    /// Whether both start their tasks on the same runtime.
    pub(crate) fn shares_runtime_with(&self, other: &Self) -> bool {
        self.runtime == other.runtime
    }

    /// Begins at once, on the caller's runtime, if that of the client has ended.
    pub(crate) fn put_off(&self, late: Weak<dyn Late>) {
        let begin = self.clock.now().after(SOON);
        if let Err(returned) = self.queue.send((begin, late)) {
            returned.0.1.upgrade().into_iter().for_each(Self::begin);
        }
    }

    /// Begins at once, on the caller's runtime.
    fn begin(late: Arc<dyn Late>) {
        task::spawn(late.run());
    }
}
