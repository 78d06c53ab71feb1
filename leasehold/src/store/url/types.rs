//! The parsed form of a store URL.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::PathBuf;

/// A parsed store URL. The [manual](crate::manual::connecting) describes the syntax.
///
/// [`Client::connect`](crate::Client::connect) parses its argument in the same way. Use this type
/// to validate configuration without connecting, or to pass a URL on without its passwords.
/// It also accepts the connection strings of other clients, or returns an error that shows the
/// equivalent URL. Parsing resolves relative paths against the current directory.
///
/// `Debug` and `Display` omit passwords, so connect with
/// [`Client::connect_to`](crate::Client::connect_to), not with their output. For the same reason,
/// the `serde` feature implements only `Deserialize`.
///
/// # Examples
///
/// ```
/// let url: leasehold::StoreUrl = "redis://app:secret@cache?db=3&pool_size=8".parse()?;
/// assert_eq!(url.database(), 3);
/// assert_eq!(url.without_passwords(), "redis://app@cache?db=3");
/// assert!(url.warnings()[0].contains("pool_size"));
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Deserialize),
    serde(try_from = "String")
)]
pub struct StoreUrl {
    pub(crate) target: Target,
    pub(crate) options: Options,
    pub(super) redacted: OsString,
    pub(super) warnings: Vec<String>,
}

/// The store or servers that a URL names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The local store, in this directory or the default one.
    Local(Option<PathBuf>),
    /// The in-memory store of this name, which may be empty.
    Memory(String),
    Socket(PathBuf),
    /// One server, or a master and its replicas.
    Hosts(Vec<Host>),
    /// Sentinels, and the name of the service that they monitor.
    Sentinels(Vec<Host>, String),
    Cluster(Vec<Host>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// A lower-case host name, or an IP address without brackets.
    pub(crate) name: String,
    pub(crate) port: u16,
}

/// Connection options. `None` stands for the default.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) database: Option<i64>,
    pub(crate) credentials: Credentials,
    pub(crate) sentinel_credentials: Credentials,
    pub(crate) tls: Option<bool>,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    /// `true` to accept any server certificate.
    pub(crate) insecure: Option<bool>,
    /// The name that server certificates must be valid for, instead of the host.
    pub(crate) server_name: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Credentials {
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
}

impl Credentials {
    pub(crate) fn is_empty(&self) -> bool {
        self.username.is_none() && self.password.is_none()
    }

    /// Reads `text@host` as redis-cli, Lettuce and Symfony do.
    pub(super) fn read_lone_user_as_password(&mut self) {
        if self.password.is_none() {
            self.password = self.username.take();
        }
    }
}

impl StoreUrl {
    /// Returns `true` if the URL names the local store instead of a server.
    #[must_use]
    pub fn is_local(&self) -> bool {
        matches!(self.target, Target::Local(_))
    }

    /// Returns `true` if the URL names an in-memory store, which other processes cannot share.
    #[must_use]
    pub fn is_memory(&self) -> bool {
        matches!(self.target, Target::Memory(_))
    }

    /// Returns the database number, which defaults to 0.
    #[must_use]
    pub fn database(&self) -> i64 {
        self.options.database.unwrap_or(0)
    }

    /// Returns `true` if the URL contains a password for servers or sentinels.
    #[must_use]
    pub fn has_password(&self) -> bool {
        self.options.credentials.password.is_some()
            || self.options.sentinel_credentials.password.is_some()
    }

    /// Returns the URL with absolute paths, and without passwords or ignored parameters.
    ///
    /// The result is valid UTF-8 unless a relative path was resolved against a directory whose name
    /// is not.
    #[doc(alias = "redacted")]
    #[must_use]
    pub fn without_passwords(&self) -> &OsStr {
        &self.redacted
    }

    /// Returns a warning for each part of the URL that has no effect. Connecting also logs them.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns `true` if both URLs name the same server, regardless of the database number.
    ///
    /// Host names are not resolved.
    #[must_use]
    pub fn shares_server_with(&self, other: &Self) -> bool {
        let overlap = |a: &[Host], b: &[Host]| a.iter().any(|host| b.contains(host));
        match (&self.target, &other.target) {
            (Target::Hosts(a) | Target::Cluster(a), Target::Hosts(b) | Target::Cluster(b)) => {
                overlap(a, b)
            }
            (Target::Sentinels(a, service), Target::Sentinels(b, other)) => {
                service == other && overlap(a, b)
            }
            (a, b) => a == b,
        }
    }
}

/// URLs are equal if they specify the same servers and options, however they spell them.
impl PartialEq for StoreUrl {
    fn eq(&self, other: &Self) -> bool {
        self.target == other.target && self.options == other.options
    }
}

impl Eq for StoreUrl {}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StoreUrl").field(&self.target).finish()
    }
}
