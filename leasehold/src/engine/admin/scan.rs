//! Finds and inspects the held locks, one page at a time.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{BoxFuture, try_join};

use super::records::Records;
use crate::engine::context::retry::retry;
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::{ClientId, LockKind, Name, SideKey, Wire};
use crate::op::Inspected;
use crate::store::join::try_join_all;
use crate::store::{Cursor, KeyPage, Masters, Outcome, PAGE_SIZE, Sought, glob};
use crate::sync::task;

/// Limits the names of a page, each of which is repeated in several keys of its request.
const MAX_PAGE_BYTES: usize = 512 * 1024;

/// A held lock, and its name without the prefix.
type Found = (String, Inspected);

/// The state of a scan. It advances only after a step has succeeded, so a failed or canceled call
/// skips no lock.
pub(crate) struct Scanner {
    engine: Arc<Engine>,
    pattern: String,
    /// `None` once the store has returned its last page of keys.
    cursor: Option<Cursor>,
    /// The names that the store has returned and that are not inspected yet.
    pending: Vec<String>,
    keys_scanned: u64,
    records: Records,
}

impl Scanner {
    pub(crate) fn new(engine: &Arc<Engine>, pattern: &str) -> Self {
        Self {
            engine: Arc::clone(engine),
            pattern: pattern.to_owned(),
            cursor: Some(Cursor::Start),
            pending: vec![],
            keys_scanned: 0,
            records: Records::new(engine),
        }
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn can_resume(&self) -> bool {
        !matches!(self.cursor, Some(Cursor::Masters(Masters::Abandoned)))
    }

    pub(crate) fn keys_scanned(&self) -> u64 {
        self.keys_scanned
    }

    /// Returns the client records, which include those for the last page.
    pub(crate) fn records(&self) -> &Records {
        &self.records
    }

    /// Returns the next page of locks, or `None` if the scan is complete.
    pub(crate) fn next_page(&mut self) -> BoxFuture<'_, Result<Option<Vec<Found>>>> {
        Box::pin(async move {
            if self.pending.is_empty() && self.cursor.is_none() {
                return Ok(None);
            }
            // The memory and local stores can serve a whole scan without yielding.
            task::yield_now().await;
            if self.pending.is_empty() {
                let keys = next_keys(&self.engine, &self.pattern, self.cursor.as_ref()).await?;
                self.advance(keys);
            }
            let remaining = self.pending.len() - page_length(&self.pending);
            let names = &self.pending[remaining..];
            // The keys of the next page share a round trip with the inspection of this one.
            let needs_keys = !names.is_empty() && remaining < PAGE_SIZE;
            let cursor = self.cursor.as_ref().filter(|_| needs_keys);
            let (locks, keys) = try_join(
                inspect_all(&self.engine, names, &mut self.records),
                next_keys(&self.engine, &self.pattern, cursor),
            )
            .await?;
            self.pending.truncate(remaining);
            self.advance(keys);
            Ok(Some(locks))
        })
    }

    fn advance(&mut self, keys: Option<KeyPage>) {
        if let Some(keys) = keys {
            self.pending.extend(keys.names);
            self.keys_scanned += keys.scanned as u64;
            self.cursor = keys.next;
        }
    }
}

/// Returns how many of the last `names` make a page.
fn page_length(names: &[String]) -> usize {
    let mut bytes = 0;
    let fits = |name: &&String| {
        let fits = bytes < MAX_PAGE_BYTES;
        bytes += name.len();
        fits
    };
    names.iter().rev().take(PAGE_SIZE).take_while(fits).count()
}

/// Returns the page at `cursor`, if there is a cursor. Its names match and have no prefix.
async fn next_keys(
    engine: &Engine,
    pattern: &str,
    cursor: Option<&Cursor>,
) -> Result<Option<KeyPage>> {
    let Some(cursor) = cursor else {
        return Ok(None);
    };
    let prefix = engine.prefix()?;
    let sought = match engine.default_wire {
        Wire::Redisson => Sought::Locks,
        Wire::Plain => Sought::LocksAndStrings,
    };
    let mut page = scan_keys(engine, sought, &format!("{prefix}{pattern}"), cursor).await?;
    // Match again without the prefix: the store treats a `*` in the prefix as a wildcard.
    page.names = page
        .names
        .iter()
        .filter(|key| !ClientId::is_record(key))
        .filter_map(|key| key.strip_prefix(prefix))
        .filter(|name| glob(pattern, name))
        .map(str::to_owned)
        .collect();
    Ok(Some(page))
}

pub(super) async fn scan_keys(
    engine: &Engine,
    sought: Sought,
    pattern: &str,
    cursor: &Cursor,
) -> Result<KeyPage> {
    let shared = &engine.shared;
    let deadline = shared.call_deadline();
    let retry_until = match cursor {
        // A proxy without `SCAN` may close the connection, which also fails other requests.
        Cursor::Start => shared.clock.now(),
        Cursor::Masters(Masters::Abandoned) => {
            return Err(Error::unavailable(
                "the scan cannot complete, because each reconnect restarts it; check whether a \
                 proxy limits the lifetime of connections",
            ));
        }
        Cursor::Files(..) | Cursor::Masters(_) => deadline,
    };
    let attempt = move || async move {
        Outcome::from(
            shared
                .store
                .scan_keys(sought, pattern, cursor, deadline)
                .await,
        )
    };
    let scan = pin!(retry(shared.clock, retry_until, attempt));
    shared.call(scan).await
}

/// Inspects `names` in one pipeline, and loads the records of the locks' holders and waiters.
async fn inspect_all(
    engine: &Engine,
    names: &[String],
    records: &mut Records,
) -> Result<Vec<Found>> {
    let locks = async {
        let locks = try_join_all(names.iter().map(|name| inspect(engine, name)).collect()).await?;
        Ok(locks.into_iter().flatten().collect())
    };
    super::inspect_with_clients(engine, locks, records).await
}

async fn inspect(engine: &Engine, name: &str) -> Result<Option<Found>> {
    let lock = async {
        let key = engine.name(name)?;
        let lock = super::inspect(engine, &key).await?;
        Ok(lock.filter(|lock| is_listed(engine, &key, lock)))
    };
    match lock.await {
        Ok(lock) => Ok(lock.map(|lock| (name.to_owned(), lock))),
        // The key belongs to an application, or is not a valid lock name.
        Err(Error::Protocol(_) | Error::Config(_)) => Ok(None),
        Err(other) => Err(other),
    }
}

/// Returns `true` if this kind of lock can be distinguished from application keys.
fn is_listed(engine: &Engine, key: &Name, lock: &Inspected) -> bool {
    match lock.kind {
        LockKind::Number => false,
        LockKind::Plain => {
            // Applications and some side keys also store hold IDs.
            let is_ours =
                lock.clients().any(ClientId::is_leasehold) && SideKey::reserved(key).is_none();
            is_ours && lock.remaining.is_some() && engine.default_wire == Wire::Plain
        }
        LockKind::Mutex | LockKind::Fair | LockKind::ReadWrite | LockKind::Permits => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_limited_by_count_and_by_size_but_is_never_empty() {
        let length = |bytes, count| page_length(&vec!["x".repeat(bytes); count]);
        assert_eq!(length(10, PAGE_SIZE + 1), PAGE_SIZE);
        assert_eq!(length(MAX_PAGE_BYTES / 4, 9), 4);
        assert_eq!(length(MAX_PAGE_BYTES * 2, 3), 1);
    }
}
