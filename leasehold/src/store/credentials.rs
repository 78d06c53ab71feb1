//! Credentials that can change while a client runs, and the provider that supplies them.

use std::error::Error as StdError;
use std::fmt;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::future::{BoxFuture, FutureExt};
use tokio::task::JoinSet;

use super::clock::{Clock, unix_time};
use crate::error::{Error, Refusal, Result, UnavailableKind};
use crate::model::Timestamp;
use crate::sync::Mutex;
use crate::telemetry::{log, relay};
use crate::threads::{Thread, is_renewal_thread};

/// A password or token, as returned by a
/// [credentials provider](crate::ClientBuilder::credentials_provider).
///
/// `Debug` omits the password.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// let credentials = leasehold::Credentials::new("a token")
///     .username("app")
///     .expires_in(Duration::from_secs(15 * 60));
/// assert!(!format!("{credentials:?}").contains("a token"));
/// ```
#[doc(alias = "BasicAuth")]
#[derive(Clone)]
pub struct Credentials {
    username: Option<String>,
    pub(crate) password: String,
    /// The time since the Unix epoch.
    expires_at: Option<Duration>,
}

impl Credentials {
    /// Explains why a server may have rejected these credentials, without quoting them.
    pub(crate) fn likely_mistake(&self) -> Option<&'static str> {
        let is_variable = |text: &String| {
            let Some(rest) = text.strip_prefix('$') else {
                return false;
            };
            let is_name = |c: char| c.is_ascii_uppercase() || c == '_';
            (rest.starts_with(['{', '(']) && rest.ends_with(['}', ')']))
                || rest.chars().all(is_name)
        };
        if self
            .username
            .iter()
            .chain([&self.password])
            .any(is_variable)
        {
            Some("the user name or password looks like a variable that was not expanded")
        } else if self.username.is_some() && self.password.is_empty() {
            Some("the password is empty; in a URL, a password follows a colon, even without a user")
        } else {
            None
        }
    }

    /// Creates credentials that do not expire. With an empty password and no user, the client does
    /// not authenticate.
    #[must_use]
    pub fn new(password: impl Into<String>) -> Self {
        Self {
            username: None,
            password: password.into(),
            expires_at: None,
        }
    }

    /// Sets the ACL user. Defaults to the user in the URL or the builder, or else `default`.
    #[must_use]
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.username = Some(username.into());
        self
    }

    /// Sets when the credentials expire. Open connections authenticate again before then.
    #[must_use]
    pub fn expires_at(mut self, time: SystemTime) -> Self {
        let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
        self.expires_at = Some(since_epoch.unwrap_or_default());
        self
    }

    /// Sets how long from now the credentials remain valid. See [`expires_at`](Self::expires_at).
    #[must_use]
    pub fn expires_in(mut self, lifetime: Duration) -> Self {
        self.expires_at = unix_time().checked_add(lifetime);
        self
    }

    /// Returns the user, unless it is the default one. Many proxies accept only a password.
    pub(crate) fn named_user(&self) -> Option<&str> {
        self.username.as_deref().filter(|user| *user != "default")
    }

    /// Returns the time until the credentials expire, or `None` if they never do.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        let now = unix_time();
        Some(self.expires_at?.saturating_sub(now))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("username", &self.username)
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}

type BoxError = Box<dyn StdError + Send + Sync>;
type Fetch = dyn Fn() -> BoxFuture<'static, Result<Credentials, BoxError>> + Send + Sync;

/// The application's source of credentials. The wrapper keeps the builder unwind safe.
#[derive(Clone)]
pub(crate) struct Provider(Arc<AssertUnwindSafe<ProviderState>>);

struct ProviderState {
    fetch: Box<Fetch>,
    /// Makes the calls that the renewal thread needs. A call that blocks delays no other provider.
    thread: Thread,
    /// The latest credentials that a server has accepted, unless one has rejected them since.
    accepted: Mutex<Option<Credentials>>,
    /// The last call for a new connection has failed.
    is_failing: AtomicBool,
}

impl Drop for ProviderState {
    fn drop(&mut self) {
        // What the closure has captured belongs to the application too.
        let fetch = std::mem::replace(&mut self.fetch, Box::new(|| pending().boxed()));
        relay(move || drop(fetch));
    }
}

impl Provider {
    pub(crate) fn new<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: Into<BoxError>,
    {
        let fetch = move || fetch().map(|result| result.map_err(Into::into)).boxed();
        Self(Arc::new(AssertUnwindSafe(ProviderState {
            fetch: Box::new(fetch),
            thread: Thread::new("leasehold-auth"),
            accepted: Mutex::default(),
            is_failing: AtomicBool::new(false),
        })))
    }

    /// Creates a provider that runs each call on a thread of its own. With `spawn_blocking`, a call
    /// that hangs would keep the runtime from shutting down.
    #[cfg(feature = "blocking")]
    pub(crate) fn blocking<E: Into<BoxError>>(
        fetch: impl Fn() -> Result<Credentials, E> + Send + Sync + 'static,
    ) -> Self {
        // A provider without a timeout can leak this many threads per period, and no more.
        const MAX_RUNNING: usize = 8;
        const PERIOD: Duration = Duration::from_secs(60);

        // When each running call started, and a reference that its thread keeps alive.
        let running = Mutex::new(Vec::<(Timestamp, std::sync::Weak<()>)>::new());
        let fetch = Arc::new(fetch);
        let start = move || -> Result<_, BoxError> {
            let (mut running, now) = (running.lock(), Clock::Boot.now());
            running
                .retain(|(started, call)| call.strong_count() > 0 && now.since(*started) < PERIOD);
            if running.len() >= MAX_RUNNING {
                return Err("its earlier calls have not returned".into());
            }
            let (fetch, call) = (Arc::clone(&fetch), Arc::new(()));
            running.push((now, Arc::downgrade(&call)));
            let (sender, receiver) = tokio::sync::oneshot::channel();
            let thread = std::thread::Builder::new().name("leasehold-auth".to_owned());
            thread.spawn(move || {
                let result = fetch().map_err(Into::into);
                drop(call);
                let _ = sender.send(result);
            })?;
            Ok(receiver)
        };
        Self::new::<_, BoxError>(move || {
            let receiver = start();
            async move { receiver?.await.map_err(|_| "it panicked")? }
        })
    }

    /// Calls the provider, but not on the renewal thread.
    async fn fetch(&self, deadline: Timestamp) -> Result<Credentials> {
        let call = self.clone().call();
        let result = if is_renewal_thread() {
            let runtime = self.0.thread.runtime().map_err(|error| {
                let message = format!("cannot start a thread for the provider: {error}");
                Error::unavailable_as(UnavailableKind::NoThread, message)
            })?;
            let mut task = JoinSet::new();
            task.spawn_on(call, &runtime);
            let joined = Clock::Boot.timeout_at(deadline, task.join_next()).await;
            joined.flatten().and_then(Result::ok)
        } else {
            Clock::Boot.timeout_at(deadline, call).await
        };
        result.unwrap_or_else(|| {
            Err(Error::unavailable(
                "the credentials provider timed out; raise `connect_timeout` if it is slow",
            ))
        })
    }

    /// A panic must not end the task that supervises a connection.
    async fn call(self) -> Result<Credentials> {
        let call = AssertUnwindSafe(async { (self.0.fetch)().await }).catch_unwind();
        match call.await {
            Ok(Ok(credentials)) => Ok(credentials),
            Ok(Err(cause)) => {
                let message = format!("the credentials provider failed: {cause}");
                Err(Error::unavailable(message).with_source(cause.into()))
            }
            Err(_) => Err(Error::unavailable("the credentials provider panicked")),
        }
    }

    /// Returns the credentials for a connection that must be open by `deadline`.
    ///
    /// If the provider fails or takes a third of the time, this returns the last accepted
    /// credentials unless they have expired. An outage of the provider then does not cost any lock.
    async fn fetch_or_previous(&self, deadline: Timestamp) -> Result<Credentials> {
        let previous = || {
            let accepted = self.0.accepted.lock().clone();
            accepted.filter(|accepted| accepted.remaining() != Some(Duration::ZERO))
        };
        let now = Clock::Boot.now();
        let deadline = previous().map_or(deadline, |_| now.after(deadline.since(now) / 3));
        let fetched = self.fetch(deadline).await;
        let was_failing = self.0.is_failing.swap(fetched.is_err(), Ordering::Relaxed);
        fetched.or_else(|error| {
            let previous = previous().ok_or_else(|| error.clone())?;
            if !was_failing {
                log!(
                    warn,
                    credentials_failed,
                    "connecting with the previous credentials",
                    error
                );
            }
            Ok(previous)
        })
    }
}

/// How a client authenticates. `Debug` omits the password.
#[derive(Clone, Default)]
pub(crate) struct Login {
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) provider: Option<Provider>,
    /// A server has accepted a login of this client.
    pub(super) has_worked: Arc<AtomicBool>,
}

impl Login {
    pub(crate) fn is_empty(&self) -> bool {
        self.username.is_none() && self.password.is_none() && self.provider.is_none()
    }

    /// Adds the credentials of a URL, which must not contradict the builder's.
    pub(crate) fn with_url(&self, url: &super::url::Credentials) -> Result<Self> {
        let merge = |what: &'static str, own: &Option<String>, url: &Option<String>| match (
            own, url,
        ) {
            (Some(own), Some(url)) if own != url => Err(Error::invalid(
                &["url", what],
                format!(
                    "the URL's {what} differs from the builder's `{what}`; keep only one of them"
                ),
            )),
            _ => Ok(own.clone().or_else(|| url.clone())),
        };
        let login = Self {
            username: merge("username", &self.username, &url.username)?,
            password: merge("password", &self.password, &url.password)?,
            provider: self.provider.clone(),
            has_worked: Arc::default(),
        };
        if login.password.is_some() && login.provider.is_some() {
            return Err(Error::invalid(
                &["password", "credentials_provider"],
                "both a password and a credentials provider are set; remove the password from the \
                 URL or the builder",
            ));
        }
        Ok(login)
    }

    /// Returns the credentials for a new connection, or `None` if it does not authenticate.
    pub(crate) async fn credentials(&self, deadline: Timestamp) -> Result<Option<Credentials>> {
        let credentials = match &self.provider {
            Some(provider) => provider.fetch_or_previous(deadline).await?,
            None if self.is_empty() => return Ok(None),
            // A user that needs no password still has to be named in the handshake.
            None => Credentials::new(self.password.clone().unwrap_or_default()),
        };
        let credentials = self.with_default_user(credentials);
        let is_blank = credentials.password.is_empty() && credentials.named_user().is_none();
        Ok(Some(credentials).filter(|_| !is_blank))
    }

    /// Asks the provider for credentials that replace those of an open connection.
    pub(crate) async fn fresh_credentials(&self, deadline: Timestamp) -> Result<Credentials> {
        let provider = self.provider.as_ref();
        let provider = provider.ok_or_else(|| Error::config("no credentials provider is set"))?;
        Ok(self.with_default_user(provider.fetch(deadline).await?))
    }

    /// Records that a server has accepted a login.
    pub(crate) fn on_accepted(&self, credentials: Option<&Credentials>) {
        self.has_worked.store(true, Ordering::Relaxed);
        if let Some(provider) = &self.provider {
            *provider.0.accepted.lock() = credentials.cloned();
        }
    }

    /// Records that a server has rejected a login, so that no connection falls back to it.
    pub(crate) fn on_rejected(&self, credentials: Option<&Credentials>) {
        if let (Some(provider), Some(rejected)) = (&self.provider, credentials) {
            provider
                .0
                .accepted
                .lock()
                .take_if(|accepted| accepted.password == rejected.password);
        }
    }

    /// Returns `true` if `error` rejects a login that has worked, and new credentials or
    /// certificates on either side can repair it while the client runs.
    pub(crate) fn may_recover(&self, error: &Error) -> bool {
        let can_change = match error {
            Error::Refused(Refusal::Auth(_)) => self.provider.is_some(),
            Error::Refused(Refusal::Tls(_)) => true,
            _ => false,
        };
        can_change && self.has_worked.load(Ordering::Relaxed)
    }

    fn with_default_user(&self, mut credentials: Credentials) -> Credentials {
        credentials.username = credentials.username.or_else(|| self.username.clone());
        credentials
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("username", &self.username)
            .field("password", &self.password.is_some())
            .field("provider", &self.provider.is_some())
            .finish()
    }
}

#[cfg(all(test, feature = "blocking"))]
mod tests {
    use std::sync::RwLock;

    use super::*;

    #[tokio::test]
    async fn a_blocking_provider_that_hangs_gets_few_threads_and_recovers() {
        let gate = Arc::new(RwLock::new(()));
        let passed = Arc::clone(&gate);
        let provider = Provider::blocking(move || {
            drop(passed.read().unwrap());
            Ok::<_, String>(Credentials::new("token"))
        });
        let closed = gate.write().unwrap();
        let calls: Vec<_> = (0..20).map(|_| (provider.0.fetch)()).collect();
        drop(closed);
        let results = futures_util::future::join_all(calls).await;
        assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 8);
        assert!(provider.fetch(Timestamp::NEVER).await.is_ok());
    }
}
