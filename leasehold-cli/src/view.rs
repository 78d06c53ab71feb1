//! Formats the status of a lock as text or JSON.

use std::time::{Duration, SystemTime};

use leasehold::{Holder, LockKind, Status};
use serde_json::{Value, json};

use crate::output::{escaped, format_duration, millis};

/// Formats a lock for `ls` and `status`: a summary line, then one line per waiter and, if the lock
/// is shared, per holder.
pub(crate) fn text(status: &Status) -> String {
    let mut text = format!(
        "{}: {}",
        escaped(&status.name),
        state(status, describe_holder)
    );
    if status.holders.len() > 1 || status.kind == LockKind::Permits {
        for holder in &status.holders {
            text += &format!(
                "\n  {} by {}",
                mode(status, holder),
                describe_holder(holder)
            );
            if let Some(remaining) = holder.remaining {
                text += &format!(", {} left", format_duration(remaining));
            }
        }
    }
    for waiter in &status.waiters {
        text += &format!("\n  waiter {}", describe_holder(waiter));
    }
    text
}

/// Formats a one-line summary for the progress display.
pub(crate) fn summary(status: &Status) -> String {
    let describe = |holder: &Holder| {
        let hold = || escaped(holder.hold.as_str());
        client_info(holder).unwrap_or_else(hold)
    };
    state(status, describe)
}

fn state(status: &Status, describe: impl Fn(&Holder) -> String) -> String {
    let number = status.number.as_deref().map(escaped).unwrap_or_default();
    let state = match (status.kind, status.holders.as_slice()) {
        (LockKind::Number, _) => return format!("{number} (semaphore, latch or counter)"),
        (LockKind::Permits, _) => return format!("{number} available, {} leased", status.holding),
        (_, []) => "free".to_owned(),
        (_, [holder]) => {
            let count = match holder.count {
                1 => String::new(),
                count => format!(", hold count {count}"),
            };
            let expiry = expiry(status.remaining);
            format!(
                "{} by {}{count}, {expiry}",
                mode(status, holder),
                describe(holder)
            )
        }
        _ => format!("{} holders, {}", status.holding, expiry(status.remaining)),
    };
    match status.waiting {
        0 => state,
        count => format!("{state}; {count} waiting"),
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

/// Formats the hold ID, followed by the client's metadata if there is any.
fn describe_holder(holder: &Holder) -> String {
    let hold = escaped(holder.hold.as_str());
    match client_info(holder) {
        Some(client_info) => format!("{hold} ({client_info})"),
        None => hold,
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

/// Returns the JSON for `status` and `ls`.
pub(crate) fn json(status: &Status) -> Value {
    let to_array = |holders: &[Holder]| holders.iter().map(holder_json).collect::<Value>();
    json!({
        "name": status.name,
        "kind": status.kind.as_str(),
        "held": !status.is_free(),
        "remaining_ms": status.remaining.map(millis),
        "holding": status.holding,
        "holders": to_array(&status.holders),
        "waiting": status.waiting,
        "waiters": to_array(&status.waiters),
        "number": status.number,
    })
}

fn holder_json(holder: &Holder) -> Value {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_json_equals_the_librarys_serde_format() {
        let lock = leasehold::Client::memory().rw_lock("m");
        let _reader = lock.read().await.unwrap();
        let status = lock.status().await.unwrap().unwrap();
        assert_eq!(json(&status), serde_json::to_value(&status).unwrap());
    }
}
