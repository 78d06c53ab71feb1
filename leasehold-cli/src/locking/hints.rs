//! Explains what a key holds when a command expected another type or format.

use leasehold::{Client, Error, LockKind, Wire};

use crate::cli::without_advice;
use crate::config::{Kind, Request};
use crate::error::CommandError;

/// What a command expects a key to hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expected {
    /// The lock that `run` or `acquire` requests.
    Lock(Kind),
    /// The mutex of a job or an election, whose kind no option can change.
    Mutex,
    /// A lock whose kind the command detects.
    AnyLock,
    /// A lock that is queried with `--plain`.
    PlainLock,
    Number,
}

/// Returns the names that `request` reads, and what it expects them to hold.
pub(crate) fn expected_by(request: &Request) -> (Vec<String>, Expected) {
    let expected = match request {
        Request::Count(count) => return (vec![count.name.clone()], Expected::Number),
        Request::Wait(wait) if wait.semaphore => Expected::Number,
        _ if request.lock().is_some_and(|lock| lock.plain) => Expected::PlainLock,
        _ => Expected::AnyLock,
    };
    let name = request.lock().map(|lock| lock.name.clone());
    (Vec::from_iter(name), expected)
}

/// Extends an [`Error::Protocol`] with what each key holds and the options that match it.
pub(crate) async fn add_hints<T>(
    client: &Client,
    names: &[String],
    expected: Expected,
    result: Result<T, CommandError>,
) -> Result<T, CommandError> {
    let message = match result {
        Err(CommandError::Library(Error::Protocol(message))) => message,
        other => return other,
    };
    let mut hints = vec![];
    for name in names {
        hints.extend(hint(client, name, expected).await);
    }
    // The hints replace the library's general advice.
    let mut finding = without_advice(&message, &["Wire::Plain"]);
    if hints.is_empty() && finding != message {
        finding += ": it stores application data or another kind of lock";
    }
    hints.insert(0, finding);
    Err(Error::Protocol(hints.join("; ")).into())
}

async fn hint(client: &Client, name: &str, expected: Expected) -> Option<String> {
    let status = match client.status(name).await {
        Ok(status) => status?,
        Err(Error::Protocol(_)) => return plain_hint(client, name, expected).await,
        Err(_) => return None,
    };
    if status.kind == LockKind::Plain && expected == Expected::Mutex {
        return plain_hint(client, name, expected).await;
    }
    let (kind, options) = describe(status.kind);
    let found = match status.number.filter(|_| status.kind == LockKind::Number) {
        Some(number) => format!("{name:?} is the number {number}"),
        None => format!("{name:?} is {kind}"),
    };
    match expected {
        // Many programs store a number as the value of their lock.
        Expected::Mutex | Expected::Lock(Kind::Mutex(Wire::Redisson))
            if status.kind == LockKind::Number && status.remaining.is_some() =>
        {
            Some(format!(
                "{found}; {}",
                plain_hint(client, name, expected).await?
            ))
        }
        Expected::AnyLock => None,
        Expected::Mutex if matches!(status.kind, LockKind::Mutex | LockKind::Fair) => None,
        Expected::Lock(requested) if is_compatible(requested, status.kind) => None,
        Expected::Lock(Kind::Mutex(Wire::Plain)) => {
            Some(format!("{found}; omit --plain and use {options}"))
        }
        Expected::Lock(_) => Some(format!("{found}; use {options}")),
        Expected::PlainLock if status.kind != LockKind::Plain => {
            Some(format!("{found}; omit --plain"))
        }
        Expected::Mutex | Expected::PlainLock | Expected::Number => Some(found),
    }
}

/// Suggests `--plain` if the key is a string. It may equally be application data.
async fn plain_hint(client: &Client, name: &str, expected: Expected) -> Option<String> {
    let advice = match expected {
        Expected::AnyLock | Expected::Lock(Kind::Mutex(Wire::Redisson)) => "use --plain",
        Expected::Mutex => {
            "see \"Migrating from rslock or SET NX\" in the manual, because jobs and elections have no --plain"
        }
        _ => return None,
    };
    client.mutex(name).wire(Wire::Plain).status().await.ok()??;
    Some(format!(
        "if {name:?} is another library's lock (SET NX PX), {advice}"
    ))
}

fn is_compatible(requested: Kind, found: LockKind) -> bool {
    match requested {
        Kind::Mutex(Wire::Plain) => found == LockKind::Plain,
        Kind::Mutex(_) | Kind::Fair => matches!(found, LockKind::Mutex | LockKind::Fair),
        Kind::Read | Kind::Write => found == LockKind::ReadWrite,
        Kind::Permit(_) => matches!(found, LockKind::Permits | LockKind::Number),
    }
}

/// Returns the name of a lock kind, and the options of `run` that select it.
fn describe(kind: LockKind) -> (&'static str, &'static str) {
    match kind {
        LockKind::Mutex => ("a mutex", "--kind mutex or --kind fair"),
        LockKind::Fair => ("a fair mutex", "--kind fair"),
        LockKind::ReadWrite => ("a read-write lock", "--kind read or --kind write"),
        LockKind::Plain => ("a lock in the plain format", "--plain"),
        LockKind::Permits => ("a semaphore", "--permits"),
        _ => ("not a lock", "--permits if it is a semaphore"),
    }
}
