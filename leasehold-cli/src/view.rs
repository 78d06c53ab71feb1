//! How a lock is shown: to people in words, to programs as JSON.

use std::time::{Duration, SystemTime};

use leasehold::{Holder, LockKind, Status};
use serde_json::{Value, json};

use crate::output::{escaped, millis, span};

/// One lock, for `ls` and `status`: a line, and one more for each of many who hold it or wait.
pub(crate) fn rows(status: &Status) -> String {
    let many = status.holders.len() > 1 || status.kind == LockKind::Permits;
    let holders = status.holders.iter().filter(|_| many).map(|holder| {
        let left = holder
            .remaining
            .map(|left| format!(", {} left", span(left)));
        let role = role(status, holder);
        format!("{role} by {}{}", whole(holder), left.unwrap_or_default())
    });
    let waiters = status.waiters.iter();
    let waiters = waiters.map(|waiter| format!("waiter {}", whole(waiter)));
    let head = format!("{}: {}", escaped(&status.name), state(status, whole));
    let rows = holders.chain(waiters).map(|row| format!("\n  {row}"));
    head + &rows.collect::<String>()
}

/// Who holds it, in few words: for a line that may be short.
pub(crate) fn in_short(status: &Status) -> String {
    let who = |holder: &Holder| {
        let hold = || escaped(holder.hold.as_str());
        origin(holder).unwrap_or_else(hold)
    };
    state(status, who)
}

fn state(status: &Status, who: impl Fn(&Holder) -> String) -> String {
    let free = status.number.as_deref().map(escaped).unwrap_or_default();
    let state = match (status.kind, status.holders.as_slice()) {
        (LockKind::Number, _) => return format!("{free} (semaphore, latch or counter)"),
        (LockKind::Permits, _) => return format!("{free} available, {} leased", status.holding),
        (_, []) => "free".to_owned(),
        (_, [holder]) => {
            let count = match holder.count {
                1 => String::new(),
                count => format!(", hold count {count}"),
            };
            let end = end(status.remaining);
            format!("{} by {}{count}, {end}", role(status, holder), who(holder))
        }
        _ => format!("{} holders, {}", status.holding, end(status.remaining)),
    };
    match status.waiting {
        0 => state,
        count => format!("{state}; {count} waiting"),
    }
}

fn end(left: Option<Duration>) -> String {
    match left {
        Some(left) => format!("{} left", span(left)),
        None => "no expiry".to_owned(),
    }
}

/// What somebody does with the lock.
fn role(status: &Status, holder: &Holder) -> &'static str {
    match (status.kind, holder.exclusive) {
        (LockKind::ReadWrite, true) => "write-locked",
        (LockKind::ReadWrite, false) => "read-locked",
        _ => "held",
    }
}

/// The hold, and who that is.
fn whole(holder: &Holder) -> String {
    let hold = escaped(holder.hold.as_str());
    match origin(holder) {
        Some(origin) => format!("{hold} ({origin})"),
        None => hold,
    }
}

/// Who that is, as far as anything is known.
fn origin(holder: &Holder) -> Option<String> {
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

/// One lock as JSON.
pub(crate) fn json(status: &Status) -> Value {
    let people = |people: &[Holder]| people.iter().map(person).collect::<Value>();
    json!({
        "name": status.name,
        "kind": status.kind.as_str(),
        "held": !status.is_free(),
        "remaining_ms": status.remaining.map(millis),
        "holding": status.holding,
        "holders": people(&status.holders),
        "waiting": status.waiting,
        "waiters": people(&status.waiters),
        "number": status.number,
    })
}

fn person(holder: &Holder) -> Value {
    let since = holder.since;
    let since = since.and_then(|since| since.duration_since(SystemTime::UNIX_EPOCH).ok());
    json!({
        "hold": holder.hold.as_str(),
        "count": holder.count,
        "exclusive": holder.exclusive,
        "remaining_ms": holder.remaining.map(millis),
        "host": holder.host,
        "pid": holder.pid,
        "program": holder.program,
        "label": holder.label,
        "since_ms": since.map(millis),
    })
}
