//! The reasons for a rejection.

/// The reason why a request or connection was rejected.
#[doc(alias = "rejection")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The user name or password is wrong or missing.
    #[doc(alias = "NOAUTH", alias = "WRONGPASS")]
    #[error("authentication failed: {0}")]
    Auth(String),
    /// The user lacks a required permission, such as ACL access to a command, key or channel.
    ///
    /// The manual has [an ACL](crate::manual::operations#acl-permissions) to start from.
    /// `docs/protocol.md#acl-permissions` in the repository lists the effect of each missing
    /// permission.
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
