//! What the store knows of this client, for operators. No lock waits for it or fails by it.

use std::sync::Arc;
use std::time::Duration;

use super::watchdog::Held;
use super::{Core, Shared};
use crate::error::{Error, Result};
use crate::model::{ClientId, Timestamp, Ttl};
use crate::op::record::{ClientInfo, DeleteRecord, ReadRecord, Record, WriteRecord};
use crate::store::{InFlight, Outcome, SharedClientInfo};
use crate::sync::{Mutex, MutexGuard};

/// How long a record lives at least.
const SHORTEST: Duration = Duration::from_secs(60);
/// Who holds for less than this does not write: a lock and its release stay two commands.
const SETTLED: Duration = Duration::from_secs(1);
/// How much of a name of a host or a program is told.
const LONGEST: usize = 64;

/// When the record is to be written again.
#[derive(Debug)]
pub(crate) struct Presence {
    introduction: Arc<SharedClientInfo>,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// Not before then, unless a longer lease is held than the record lasts.
    next: Timestamp,
    /// How long the record was asked to live.
    ttl: Ttl,
    /// The server refused: it is not asked again on this connection.
    refused: bool,
    /// Until when holds that were let go may live.
    left: Timestamp,
}

/// What a client says of itself when it connects.
pub(crate) fn introduction(id: ClientId, label: &str) -> SharedClientInfo {
    let short = |text: &str| text.chars().take(LONGEST).collect::<String>();
    let program = std::env::current_exe().unwrap_or_default();
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    let card = ClientInfo {
        host: short(&gethostname::gethostname().to_string_lossy()),
        pid: std::process::id(),
        program: short(&program),
        label: label.to_owned(),
    };
    SharedClientInfo::new(WriteRecord::new(id, card, ttl(SHORTEST)))
}

/// A TTL of a record, at least the shortest.
fn ttl(time: Duration) -> Ttl {
    Ttl::fixed(time.clamp(SHORTEST, Ttl::LONGEST)).unwrap_or(Ttl::DEFAULT)
}

impl Presence {
    /// The store has just written the record, or tried to.
    pub(crate) fn new(introduction: Arc<SharedClientInfo>, now: Timestamp) -> Self {
        let ttl = ttl(SHORTEST);
        let inner = Inner {
            next: now.after(ttl.period()),
            ttl,
            refused: false,
            left: now,
        };
        Self {
            introduction,
            inner: Mutex::new(inner),
        }
    }

    /// When the record is to be written; never while nothing is held, nor lives on after it was
    /// let go.
    pub(super) fn due(&self, held: Option<Held>, now: Timestamp) -> Timestamp {
        let inner = self.lock();
        let settled = held.map_or(now, |held| held.since.after(SETTLED));
        let left = (now < inner.left).then(|| ttl(inner.left.since(now)));
        let longest = held.map(|held| held.longest).max(left);
        let Some(longest) = longest.filter(|_| !inner.refused) else {
            return Timestamp::NEVER;
        };
        let next = if longest > inner.ttl { now } else { inner.next };
        next.max(settled)
    }

    /// The store wrote the record with the handshake of a new connection, or tried to.
    pub(crate) fn reconnected(&self, now: Timestamp) {
        let mut inner = self.lock();
        inner.refused = false;
        inner.next = now.after(inner.ttl.period());
    }

    /// A hold was let go that may live until `end`.
    pub(crate) fn leaves(&self, end: Timestamp) {
        let mut inner = self.lock();
        inner.left = inner.left.max(end);
    }

    /// The record with a TTL for all that is held; none once it was withdrawn. It counts as
    /// written, whatever comes of it: a failure is made up for next time.
    fn refresh(&self, longest: Ttl, now: Timestamp) -> Option<WriteRecord> {
        let mut inner = self.lock();
        inner.ttl = ttl(longest.as_duration().max(inner.left.since(now)));
        inner.next = now.after(inner.ttl.period());
        self.introduction.lasts(inner.ttl);
        self.introduction.record()
    }

    fn refused(&self, error: &Error) {
        tracing::debug!(%error, "the server rejected the client record");
        self.lock().refused = true;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

/// Lets the record live on. Tried once: the next time makes up for a failure.
pub(super) async fn refresh(shared: Arc<Shared>) {
    let (presence, now) = (&shared.presence, shared.clock.now());
    let longest = shared.watchdog.longest().unwrap_or(Ttl::DEFAULT);
    let Some(record) = presence.refresh(longest, now) else {
        return;
    };
    let until = now.after(shared.limits.call);
    match shared.store.run(&record, &InFlight::default(), until).await {
        Outcome::Done(since) => presence.introduction.written(since),
        Outcome::NotExecuted(error) if !error.is_retryable() => presence.refused(&error),
        Outcome::NotExecuted(_) | Outcome::Unknown(_) => {}
    }
}

impl Core {
    /// Takes the record away; if holds were left behind, it stays for as long as they may.
    pub(crate) async fn withdraw(&self, until: Timestamp) {
        let (shared, now) = (&self.shared, self.shared.clock.now());
        let left = shared.presence.lock().left.since(now);
        let Some(mut record) = shared.presence.introduction.withdraw() else {
            return;
        };
        if !shared.presence.introduction.may_be_there() {
            // A server that was never reached is not waited for.
            return;
        }
        let in_flight = InFlight::default();
        if left.is_zero() {
            let delete = DeleteRecord::of(&record);
            let _ = shared.store.run(&delete, &in_flight, until).await;
        } else {
            record.ttl = ttl(left);
            let _ = shared.store.run(&record, &in_flight, until).await;
        }
    }

    /// What the client of a hold says of itself. Nothing if it left no record, or if that may
    /// not be read: whoever asks has learned the rest already.
    pub(crate) async fn record_of(&self, client: ClientId) -> Result<Record> {
        let (read, in_flight) = (ReadRecord::of(client), InFlight::default());
        let until = self.call_limit();
        let asked = async {
            Ok(
                match self.shared.store.run(&read, &in_flight, until).await {
                    Outcome::Done(record) => record,
                    Outcome::NotExecuted(_) | Outcome::Unknown(_) => Record::default(),
                },
            )
        };
        self.shared.life.while_open(asked).await
    }
}
