//! The reasons for a rejection.

/// The reason why a request or connection was rejected.
///
/// # Missing permissions
///
/// A call that lacks a permission fails with `Refusal::Permission`, which names what it needs, and
/// leaves no lock behind. The exception is a user who may acquire a lock but not release it: one
/// without `HDEL`, one without `DEL` for any lock but a `Mutex` or `FairMutex`, or one who may
/// acquire a plain-format lock with `SET` but not run the release script. That lock expires with
/// its TTL. Without `HGET`, a lock can be acquired but not renewed.
///
/// The following permissions affect only some features. `doctor` reports which ones a user lacks.
/// The key patterns are those of the [documented ACL](crate::manual::operations#acl-permissions),
/// for the prefix `app:`.
///
/// | Missing permission | Effect |
/// |---|---|
/// | Keys `redisson_lock_token:*`, `INCR`, `GET`, `SET`, `TIME` | [Fencing](crate::manual::fencing) fails |
/// | Keys `{app:*}:*` or `leasehold_once:{app:*`, `HLEN`, `SET` | A `ValueMutex` fails |
/// | Keys `{app:*}:*`, or anything that fencing needs | [Leader election](crate::manual::leader_election) fails |
/// | Keys `{app:*}:*`, `GETEX`, `SET`, `TIME` | [Jobs](crate::manual::jobs) fail |
/// | Keys `{app:*}:leasehold_runs`, which `{app:*}:*` includes | Jobs run, but record no outcomes and repeat or resume no run. With `attempts`, they log a warning. Their `status` and `reset` fail |
/// | Keys `{app:*}:leasehold_seen`, which `{app:*}:*` includes | Without `INFO`, a job's loop takes each reconnect for a restart, and so can undo a reset |
/// | Keys `{app:*}:*`, `SET` | Read locks of a `RwLock` fail; write locks still work |
/// | Keys `{app:*}:*`, `TIME`, sorted set commands | A waiting writer has no preference, and fails if it has set `prefer_writers` |
/// | Keys `{app:*}:*`, `GET`, `SET`, `TIME`, `INCRBY`, `DECRBY`, sorted set commands | Permit semaphores fail |
/// | Keys `redisson_lock_queue:*`, `redisson_lock_timeout:*` and `leasehold_waiting:*`, `TIME`, list and sorted set commands | Fair mutexes fail |
/// | `GET`, `GETEX`, `SET` | The plain key format fails |
/// | Channels `leasehold_plain:*` | Waiters for plain-format locks rely on polling |
/// | Keys `leasehold_once:*`, `GET`, `SET` | Semaphores and latches fail, and crash recovery can release an adopted hold |
/// | `GETEX`, `SET`, `INCRBY` | Semaphores, latches and counters fail |
/// | `HLEN`, `HGETALL` | Waiting for, inspecting, adopting and force-unlocking a held lock fail |
/// | `SCAN` | `Client::list` and `scan` fail |
/// | Keys `redisson_lock_queue:*` and `{*}:timeout`, `LLEN`, `GETRANGE`, `HSCAN` | Calls that have to detect the kind of lock can fail: `Client::status`, `list` and `force_unlock` |
/// | `PUBLISH`, channels `redisson_lock__channel:*` and `redisson_rwlock:*` | Waiters are not notified of a release, and notice it within about two seconds |
/// | `SUBSCRIBE`, `UNSUBSCRIBE` | Waiters poll about once a second |
/// | `CLIENT TRACKING`, `CLIENT CACHING` | A holder [detects a loss](crate::manual::leases_and_loss#detecting-a-loss) only at its next renewal |
/// | `PUBSUB NUMSUB` | A lock's status does not count its waiting clients |
/// | `PING` | The client takes longer to detect an unresponsive server |
/// | `ROLE` | The client detects a replica only when it first runs a script there |
/// | `CLIENT INFO`, `CLIENT KILL` | The client cannot kill its stale connections |
/// | `CLIENT SETNAME`, `CLIENT SETINFO` | Connections are not identified in `CLIENT LIST` |
/// | Keys `leasehold:client:*`, `TIME` | A lock's status lacks its holder's host, process ID and other details |
/// | Keys `leasehold:client:*`, `SET`, `DEL` | Renewals use the main connection instead of [their own](crate::manual::connecting#connections) |
#[doc(alias = "rejection")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The user name or password is wrong or missing.
    #[doc(alias = "NOAUTH", alias = "WRONGPASS")]
    #[error("authentication failed: {0}")]
    Auth(String),
    /// The user lacks a required permission, such as ACL access to a command, key or channel.
    #[doc(alias = "NOPERM", alias = "ACL")]
    #[error("permission denied: {0}")]
    Permission(String),
    /// The server is a replica, or was demoted to one.
    #[error("the server is read-only: {0}")]
    ReadOnly(String),
    /// The server has reached its `maxmemory` limit.
    #[doc(alias = "OOM")]
    #[error("the server is out of memory: {0}")]
    OutOfMemory(String),
    /// Lua scripting or another required command is disabled or unsupported on the server.
    #[error("unsupported or disabled command: {0}")]
    ScriptsDisabled(String),
    /// The TLS handshake failed.
    ///
    /// Typically a certificate is untrusted, expired or issued for another host name, or the port
    /// does not use TLS.
    #[error("TLS handshake failed: {0}")]
    Tls(String),
}
