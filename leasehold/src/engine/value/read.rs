//! Reads a value in a [shared request](crate::engine::value::shared_reads).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::ValueTables;
use crate::engine::context::retry::retry;
use crate::engine::context::shared::Shared;
use crate::engine::state::Engine;
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::op::value::{Current, Keys, Read, ReadMode};
use crate::store::{Outcome, RequestOptions};

/// How long a caller waits past its deadline, so that it gets the request's own error.
pub(super) const GRACE: Duration = Duration::from_millis(100);

/// The most values whose size a client remembers. It reads the others with the script.
const MAX_KNOWN_SIZES: usize = 10_000;

/// Reads the value, with retries until the call timeout or for `outage`, whichever is shorter.
pub(crate) fn get<'a>(
    engine: &'a Engine,
    tables: &'a Arc<ValueTables>,
    name: &'a Name,
    outage: Duration,
) -> BoxFuture<'a, Result<Option<Vec<u8>>>> {
    Box::pin(async move {
        let shared = &engine.shared;
        let deadline = shared.clock.now().after(outage.min(shared.call_timeout));
        let current = pin!(read(shared, tables, name, ReadMode::Inspect, deadline));
        Ok(shared.call(current).await?.stored.into_value())
    })
}

pub(super) async fn read(
    shared: &Arc<Shared>,
    tables: &Arc<ValueTables>,
    name: &Name,
    mode: ReadMode,
    deadline: Timestamp,
) -> Result<Current> {
    let key = (name.clone(), mode);
    let limit = deadline.since(shared.clock.now());
    let attempt = || {
        let (sender, reply) = oneshot::channel();
        if tables.reads.join(&key, (deadline, sender)) {
            shared
                .reaper
                .spawn(serve(Arc::clone(shared), Arc::clone(tables), key.clone()));
        }
        async move {
            match shared
                .await_request(Some(name), deadline.after(GRACE), reply)
                .await
            {
                Some(Ok(result)) => result.into(),
                Some(Err(_)) | None => Outcome::NotExecuted(shared.timeout(limit)),
            }
        }
    };
    retry(shared.clock, deadline, attempt).await
}

impl ValueTables {
    /// Another program may have stored a huge value since the last read. Its reply must delay no renewal.
    fn may_read_without_limit(&self, shared: &Shared, name: &Name) -> bool {
        let is_known = self.within_limit.lock().contains(name);
        is_known && (!self.watchdog.may_have_holds() || shared.store.isolate_renewals(name))
    }

    /// Records the `reply` to a read. A reply that is far too large ends the connection, or arrives too late.
    fn record_size(&self, name: &Name, reply: Option<&Current>) {
        let mut names = self.within_limit.lock();
        let stored = reply.map(|it| &it.stored);
        if stored.is_none_or(|it| it.value.is_none() || it.is_oversized()) {
            names.remove(name);
        } else if !names.contains(name) {
            // The names that are still in use return with their next read.
            if names.len() >= MAX_KNOWN_SIZES {
                names.clear();
            }
            names.insert(name.clone());
        }
    }
}

async fn serve(shared: Arc<Shared>, tables: Arc<ValueTables>, key: (Name, ReadMode)) {
    loop {
        let readers = tables.reads.take(&key);
        let Some(deadline) = readers.iter().map(|(deadline, _)| *deadline).min() else {
            return;
        };
        let op = Read {
            keys: Keys::new(&key.0),
            mode: key.1,
        };
        let mut options = RequestOptions::new(deadline);
        options.optimistic = tables.may_read_without_limit(&shared, &key.0);
        let result = shared.store.submit(op, options).await.into_result();
        tables.record_size(&key.0, result.as_ref().ok());
        for (_, reply) in readers {
            let _ = reply.send(result.clone());
        }
    }
}
