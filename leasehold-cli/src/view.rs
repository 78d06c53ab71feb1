//! Formats the status of a lock as text.

use std::time::{Duration, SystemTime};

use leasehold::{Holder, LockKind, Status};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

use crate::output::{escaped, format_duration};

/// A client has recorded a hold and its renewals once that hold is this old.
const MAX_UNRECORDED_AGE: Duration = Duration::from_secs(3);

/// Formats a lock for `ls` and `status`: a summary line, then one line per waiter and, if the lock
/// is shared, per holder.
pub(crate) fn text(status: &Status) -> String {
    let mut text = format!(
        "{}: {}",
        escaped(&status.name),
        state(status, describe_holder)
    );
    // Renewals matter only for a hold that expires. One with a file ends with its process.
    let is_unknown = |holder: &Holder| {
        let expires = holder.remaining.or(status.remaining).is_some() && holder.hold_file.is_none();
        expires && holder.stopped_renewing.is_none() && !is_too_young(holder)
    };
    if status.holders.iter().any(is_unknown) {
        text += "; renewal unknown";
    }
    if status.holders.len() > 1 || status.kind == LockKind::Permits {
        for holder in &status.holders {
            text += &format!(
                "\n  {} by {}",
                mode(status, holder),
                describe_holder(holder)
            );
            if let Some(remaining) = holder.remaining.filter(|_| !may_be_inherited(holder)) {
                text += &format!(", {} left", format_duration(remaining));
            }
        }
    }
    for note in status.holders.iter().filter_map(inheritance) {
        text += &format!("\n  {note}");
    }
    for waiter in &status.waiters {
        text += &format!("\n  waiter {}", describe_holder(waiter));
    }
    text
}

/// Returns `true` if the client has connected so recently that it need not have recorded its hold.
fn is_too_young(holder: &Holder) -> bool {
    // The store's clock may be slightly ahead of this one.
    let age = |since: SystemTime| since.elapsed().unwrap_or_else(|ahead| ahead.duration());
    holder.held_for.is_none()
        && holder
            .since
            .is_some_and(|since| age(since) < MAX_UNRECORDED_AGE)
}

fn waiting_clients(status: &Status) -> String {
    match status.waiting_clients {
        Some(0) => String::new(),
        Some(1) => "; 1 client waiting".to_owned(),
        Some(count) => format!("; {count} clients waiting"),
        None => "; waiters unknown".to_owned(),
    }
}

/// Formats a one-line summary for the progress display.
pub(crate) fn summary(status: &Status) -> String {
    let describe = |holder: &Holder| {
        let hold = || escaped(holder.hold.as_str());
        client_info(holder).unwrap_or_else(hold) + &history(holder)
    };
    state(status, describe)
}

/// Describes the first holders in one line. Returns `None` if the lock is free.
pub(crate) fn holders(status: &Status) -> Option<String> {
    const SHOWN: usize = 3;
    let first = status.holders.first()?;
    let shown = Vec::from_iter(status.holders.iter().take(SHOWN).map(describe_holder));
    let mut text = shown.join(" and ");
    let others = (status.holders.len() - shown.len()) as u64 + omitted(status).unwrap_or(0);
    text.extend((others > 0).then(|| format!(" and {others} more")));
    text.extend(inheritance(first).map(|note| format!("; {note}")));
    Some(text)
}

/// Returns the number of holders or permits that a truncated status does not list.
pub(crate) fn omitted(status: &Status) -> Option<u64> {
    let listed = match status.kind {
        LockKind::Permits => status.holders.iter().map(|holder| holder.count).sum(),
        _ => status.holders.len() as u64,
    };
    Some(status.holding.saturating_sub(listed)).filter(|count| *count > 0)
}

/// Returns `true` if a file keeps a local hold alive, and its client is not known to be running.
pub(crate) fn may_be_inherited(holder: &Holder) -> bool {
    let pid = holder
        .pid
        .and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
    holder.hold_file.is_some() && pid.is_none_or(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}

/// Explains how to find the process that has inherited a local hold.
pub(crate) fn inheritance(holder: &Holder) -> Option<String> {
    let file = holder
        .hold_file
        .as_ref()
        .filter(|_| may_be_inherited(holder))?;
    let subject = match holder.pid {
        Some(pid) => format!("pid {pid} is gone, but a descendant"),
        None => "the client or a descendant".to_owned(),
    };
    Some(escaped(&format!(
        "{subject} holds the lock while it has {} open; find it with fuser or lsof",
        file.display()
    )))
}

/// Returns the TTL of a lock, unless an inherited hold keeps it from expiring.
pub(crate) fn remaining(status: &Status) -> Option<Duration> {
    status
        .remaining
        .filter(|_| !status.holders.iter().any(may_be_inherited))
}

/// Formats the age of a hold, and whether its client has stopped renewing it.
fn history(holder: &Holder) -> String {
    let age = holder.held_for.map(format_duration);
    let mut text = age.map(|age| format!(" for {age}")).unwrap_or_default();
    if holder.stopped_renewing == Some(true) {
        text += " (stopped renewing)";
    }
    text
}

fn state(status: &Status, describe: impl Fn(&Holder) -> String) -> String {
    let number = status.number.as_deref().map(escaped).unwrap_or_default();
    let state = match (status.kind, status.holders.as_slice()) {
        (LockKind::Number, _) if status.remaining.is_some() => {
            return format!(
                "{number} (semaphore, latch or counter; for a SET NX lock, use --plain)"
            );
        }
        (LockKind::Number, _) => return format!("{number} (semaphore, latch or counter)"),
        (LockKind::Permits, _) => format!("{number} available, {} leased", status.holding),
        (_, []) => "free".to_owned(),
        (_, [holder]) => {
            let count = match holder.count {
                1 => String::new(),
                count => format!(", hold count {count}"),
            };
            let expiry = expiry(remaining(status));
            format!(
                "{} by {}{count}, {expiry}",
                mode(status, holder),
                describe(holder)
            )
        }
        _ => format!("{} holders, {}", status.holding, expiry(remaining(status))),
    };
    match (status.waiting, status.waiting_clients) {
        (0, _) => state + &waiting_clients(status),
        (queued, None) => format!("{state}; {queued} waiting, others unknown"),
        (queued, Some(0)) => format!("{state}; {queued} waiting"),
        (queued, Some(others)) => {
            format!("{state}; {queued} waiting, and {others} outside the queue")
        }
    }
}

fn expiry(remaining: Option<Duration>) -> String {
    match remaining {
        Some(remaining) => format!("{} left", format_duration(remaining)),
        None => "no expiry".to_owned(),
    }
}

/// Returns the verb that describes how `holder` holds the lock.
pub(crate) fn mode(status: &Status, holder: &Holder) -> &'static str {
    match (status.kind, holder.exclusive) {
        (LockKind::ReadWrite, true) => "write-locked",
        (LockKind::ReadWrite, false) => "read-locked",
        _ => "held",
    }
}

/// Formats the hold ID, followed by the client's metadata and the hold's age if they are known.
pub(crate) fn describe_holder(holder: &Holder) -> String {
    let hold = escaped(holder.hold.as_str());
    let history = history(holder);
    match client_info(holder) {
        Some(client_info) => format!("{hold} ({client_info}){history}"),
        None => hold + &history,
    }
}

/// Formats the label, program, pid and host of a holder. Returns `None` if all are unknown.
pub(crate) fn client_info(holder: &Holder) -> Option<String> {
    let Holder {
        host,
        pid,
        program,
        label,
        ..
    } = holder;
    let parts = [
        label.clone(),
        program.clone(),
        pid.map(|pid| format!("pid {pid}")),
        host.as_ref().map(|host| format!("on {host}")),
    ];
    let known: Vec<_> = parts.iter().flatten().map(|part| escaped(part)).collect();
    Some(known.join(", ")).filter(|known| !known.is_empty())
}
