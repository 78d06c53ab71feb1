//! A lock as it was last read, and the text that represents it.

use std::time::Duration;

use leasehold::{Holder, LockKind, Status};
use tokio::time::Instant;

use crate::output::escaped;

/// The number of characters at each end of a name that the table and the filter use. This limits
/// the work for a page of very long names, which would otherwise delay input.
const NAME_END: usize = 500;

pub(super) struct Lock {
    pub(super) status: Status,
    read_at: Instant,
    /// The text that a filter is matched against, in lower case.
    searchable: String,
}

impl Lock {
    pub(super) fn new(status: Status, read_at: Instant) -> Self {
        let mut fields = vec![short_name(&status.name), status.kind.to_string()];
        for client in status.holders.iter().chain(&status.waiters) {
            let details = [&client.label, &client.program].into_iter().flatten();
            fields.extend(details.map(|detail| escaped(detail)));
            fields.push(identify(client));
        }
        Self {
            searchable: fields.join("\n").to_lowercase(),
            status,
            read_at,
        }
    }

    /// Returns `true` if the name, the kind or a client contains `filter`, which is in lower case.
    pub(super) fn matches(&self, filter: &str) -> bool {
        self.searchable.contains(filter)
    }

    /// Estimates the memory that this lock uses, in bytes.
    pub(super) fn size(&self) -> usize {
        let clients = self.status.holders.iter().chain(&self.status.waiters);
        let clients = clients.map(|client| size_of::<Holder>() + client.hold.as_str().len());
        // The name is also a key of the snapshot, and `searchable` repeats the client details.
        let text = 2 * (self.status.name.len() + self.searchable.len());
        size_of::<Self>() + text + clients.sum::<usize>()
    }

    /// Identifies the first holder, and counts the others.
    pub(super) fn holder(&self) -> String {
        match self.status.holders.as_slice() {
            [] => "-".to_owned(),
            [only] => identify(only),
            [first, others @ ..] => {
                // Permits are counted in `holding`, and one holder may have several.
                let listed: u64 = self.status.holders.iter().map(|holder| holder.count).sum();
                let omitted = self.status.holding.saturating_sub(listed);
                format!("{} +{}", identify(first), others.len() as u64 + omitted)
            }
        }
    }

    pub(super) fn label(&self) -> String {
        let first = self.status.holders.first();
        let label = first.and_then(|holder| holder.label.as_deref());
        label.map(escaped).unwrap_or_default()
    }

    /// Returns the TTL when the lock was read. For a semaphore, it is that of the next permit.
    pub(super) fn ttl(&self) -> Option<Duration> {
        match self.status.kind {
            LockKind::Permits => self.status.holders.iter().filter_map(|h| h.remaining).min(),
            _ => self.status.remaining,
        }
    }

    /// Returns what is left at `now` of a TTL that was read with this lock.
    pub(super) fn left(&self, ttl: Duration, now: Instant) -> Duration {
        ttl.saturating_sub(now.duration_since(self.read_at))
    }

    /// Formats what is left of a TTL that was read with this lock.
    pub(super) fn countdown(&self, ttl: Option<Duration>) -> String {
        match ttl.map(|ttl| self.left(ttl, Instant::now())) {
            None if self.status.is_free() => "-".to_owned(),
            None => "none".to_owned(),
            // The holder may have renewed the lock since it was read.
            Some(Duration::ZERO) => "expired?".to_owned(),
            Some(left) => short_duration(left),
        }
    }
}

/// Escapes a name, and omits its middle if it is very long.
pub(super) fn short_name(name: &str) -> String {
    let head = name.char_indices().nth(NAME_END);
    match head.zip(name.char_indices().nth_back(NAME_END)) {
        Some(((head, _), (tail, _))) if head < tail => {
            escaped(&format!("{}…{}", &name[..head], &name[tail..]))
        }
        _ => escaped(name),
    }
}

/// Formats the host and pid of a client, or the hold ID if they are unknown.
fn identify(client: &Holder) -> String {
    match (&client.host, client.pid) {
        (Some(host), Some(pid)) => format!("{} pid {pid}", escaped(host)),
        _ => escaped(client.hold.as_str()),
    }
}

/// Formats a duration with its two largest units, rounded down.
pub(super) fn short_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{minutes}m {:02}s", seconds % 60),
        3600..86_400 => format!("{hours}h {:02}m", minutes % 60),
        _ if days < 100 => format!("{days}d {:02}h", hours % 24),
        _ => format!("{days}d"),
    }
}
