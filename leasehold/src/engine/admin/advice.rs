//! The fixes that the live check suggests.

use std::io::{self, ErrorKind};

use crate::error::{Error, Refusal};
use crate::model::finding::MORE_MEMORY_FIX;
use crate::store::Store;

const ONE_MASTER_FIX: &str = "make the URL lead to one master that does not evict keys; a proxy or \
                              load balancer must send all requests for a key to the same server; \
                              cost: without eviction, a full server rejects the writes of all its \
                              users";
const OWN_DIRECTORY_FIX: &str =
    "use a directory on a local file system, in which no other program changes or removes files";

/// What an operator can change to make a store work.
#[derive(Clone, Copy)]
pub(super) enum Advice {
    /// Also for the in-memory store, whose injected failures imitate those of a server.
    Server,
    Directory,
}

impl Advice {
    pub(super) fn of(store: &Store) -> Self {
        match store {
            Store::Memory(_) | Store::Redis(_) => Self::Server,
            Store::Local(_) => Self::Directory,
        }
    }

    pub(super) fn for_error(self, error: &Error) -> &'static str {
        match self {
            Self::Server => server_fix(error),
            Self::Directory => directory_fix(error),
        }
    }

    pub(super) fn for_exclusion(self) -> &'static str {
        match self {
            Self::Server => ONE_MASTER_FIX,
            Self::Directory => OWN_DIRECTORY_FIX,
        }
    }

    pub(super) fn for_wake_up(self) -> &'static str {
        match self {
            Self::Server => {
                "allow the user to publish and subscribe to the lock channels, and check that the \
                 server and any proxy support pub/sub; cost: every program with this user's \
                 password can then use those channels"
            }
            Self::Directory => "allow the process to create and use Unix sockets in the directory",
        }
    }
}

fn server_fix(error: &Error) -> &'static str {
    match error {
        Error::Refused(Refusal::Permission(_)) => {
            "grant the user the missing command or keys, and check that `prefix` matches the \
             user's key patterns; cost: every program with this user's password gets those \
             permissions"
        }
        Error::Refused(Refusal::Auth(_)) => "check the user name and password on every server",
        Error::Refused(Refusal::Tls(_)) => "check the certificate of every server",
        Error::Refused(Refusal::ReadOnly(_)) => "use the URL of the master or primary endpoint",
        Error::Refused(Refusal::OutOfMemory(_)) => MORE_MEMORY_FIX,
        Error::Config(_) => "change the URL or setting as the error describes",
        Error::Lost(_) => ONE_MASTER_FIX,
        _ if error.is_retryable() => {
            "check that the masters and any required replicas are reachable and accept writes, \
             and then check again"
        }
        _ => {
            "enable Lua scripts and the rejected command on the server or proxy (managed Redis: in \
             the provider's console or parameter group), or connect without the proxy; cost: the \
             server's other users can then run scripts too, and a slow one delays all of them"
        }
    }
}

fn directory_fix(error: &Error) -> &'static str {
    let Error::Unavailable { source, .. } = error else {
        return OWN_DIRECTORY_FIX;
    };
    let cause = source.as_deref().and_then(|source| source.downcast_ref());
    match cause.map(io::Error::kind) {
        Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            "free space or inodes on the directory's file system, or enlarge it"
        }
        Some(ErrorKind::ReadOnlyFilesystem) => {
            "mount the file system read-write, or give all clients another directory"
        }
        _ => {
            "check that the user can create and write files in the directory, and that the process \
             has not reached a resource limit"
        }
    }
}
