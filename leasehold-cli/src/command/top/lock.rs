//! A lock as it was last read, and the text that represents it.

use std::time::Duration;

use leasehold::{Holder, LockKind, Status};
use tokio::time::Instant;

use super::numbers::number;
use super::purpose::Purpose;
use super::width::width;
use crate::output::escaped;
use crate::view;

/// The number of characters at each end of a name that the table and the filter use. This limits
/// the work for a page of very long names, which would otherwise delay input.
const NAME_END: usize = 500;

pub(super) struct Lock {
    pub(super) status: Status,
    pub(super) purpose: Purpose,
    read_at: Instant,
    /// The text that a filter is matched against, in lower case.
    searchable: String,
}

impl Lock {
    pub(super) fn new(status: Status, purpose: Purpose, read_at: Instant) -> Self {
        let mut fields = vec![short_name(&status.name), kind(&status, &purpose).to_owned()];
        if let Purpose::Election(leader) = &purpose {
            fields.push(escaped(&leader.value));
        }
        for client in status.holders.iter().chain(&status.waiters) {
            let details = [&client.label, &client.program].into_iter().flatten();
            fields.extend(details.map(|detail| escaped(detail)));
            fields.push(identify(client));
        }
        Self {
            searchable: fields.join("\n").to_lowercase(),
            status,
            purpose,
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

    /// Identifies the first holder, and counts the others. Omits the pid if `columns` are too few.
    pub(super) fn holder(&self, columns: usize) -> String {
        let Some((first, others)) = self.status.holders.split_first() else {
            return "-".to_owned();
        };
        let others = match others.len() as u64 {
            0 => String::new(),
            listed => format!(" +{}", listed + view::omitted(&self.status).unwrap_or(0)),
        };
        let text = identify(first) + &others;
        match &first.host {
            Some(host) if width(&text) > columns && !view::may_be_inherited(first) => {
                escaped(host) + &others
            }
            _ => text,
        }
    }

    /// Returns the length of a fair lock's queue plus the other waiting clients that are known.
    pub(super) fn waiting(&self) -> u64 {
        self.status.waiting + self.status.waiting_clients.unwrap_or(0)
    }

    /// Formats [`Self::waiting`], as a lower bound if the store cannot count the other clients.
    /// Returns `None` if nothing is known.
    pub(super) fn waiters(&self) -> Option<String> {
        match (self.waiting(), self.status.waiting_clients) {
            (count, Some(_)) => Some(number(count)),
            (0, None) => None,
            (queued, None) => Some(format!("{}+", number(queued))),
        }
    }

    pub(super) fn has_stopped_holder(&self) -> bool {
        let has_stopped = |holder: &Holder| holder.stopped_renewing == Some(true);
        self.status.holders.iter().any(has_stopped)
    }

    pub(super) fn kind(&self) -> &'static str {
        kind(&self.status, &self.purpose)
    }

    /// Returns how long `holder` has held the lock at `now`, if it still does.
    pub(super) fn age(&self, holder: &Holder, now: Instant) -> Option<Duration> {
        Some(holder.held_for? + now.duration_since(self.read_at))
    }

    /// Returns the age of the oldest hold whose age is known.
    pub(super) fn held_for(&self, now: Instant) -> Option<Duration> {
        let holders = self.status.holders.iter();
        holders.filter_map(|holder| self.age(holder, now)).max()
    }

    /// Returns the value of a leader, or else the label of the first holder.
    pub(super) fn label(&self) -> String {
        if let Purpose::Election(leader) = &self.purpose
            && !leader.value.is_empty()
        {
            return short_name(&leader.value);
        }
        let first = self.status.holders.first();
        let label = first.and_then(|holder| holder.label.as_deref());
        label.map(escaped).unwrap_or_default()
    }

    /// Returns the TTL when the lock was read. For a semaphore, it is that of the next permit.
    pub(super) fn ttl(&self) -> Option<Duration> {
        match self.status.kind {
            LockKind::Permits => self.status.holders.iter().filter_map(own_ttl).min(),
            _ => view::remaining(&self.status),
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

/// Returns the TTL of a hold that expires by itself.
pub(super) fn own_ttl(holder: &Holder) -> Option<Duration> {
    holder.remaining.filter(|_| !view::may_be_inherited(holder))
}

fn kind(status: &Status, purpose: &Purpose) -> &'static str {
    match purpose {
        Purpose::Lock => status.kind.as_str(),
        Purpose::Election(_) => "election",
        Purpose::Job(_) => "job",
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
        (_, Some(pid)) if view::may_be_inherited(client) => format!("descendant of pid {pid}"),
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
