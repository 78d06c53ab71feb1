//! The builder's settings for authentication.

use std::error::Error as StdError;

use super::builder::ClientBuilder;
use crate::store::credentials::{Credentials, Provider};

impl ClientBuilder {
    /// Sets the ACL user to authenticate as.
    ///
    /// Connecting fails if the URL names a different user.
    #[doc(alias = "user")]
    #[must_use]
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.login.username = Some(username.into());
        self
    }

    /// Sets the password. Unlike a password in the URL, it needs no percent-encoding.
    ///
    /// Connecting fails if the URL contains a different password. `Debug` omits it.
    #[doc(alias = "auth")]
    #[must_use]
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.login.password = Some(password.into());
        self
    }

    /// Sets a function that returns the current password or token, for credentials that rotate.
    ///
    /// The client calls it for every new connection. If the credentials
    /// [expire](Credentials::expires_at), each open connection calls it again when half of their
    /// remaining lifetime has passed, and sends `AUTH`. Held locks are not affected.
    ///
    /// The future must complete within the [connect timeout](Self::connect_timeout). It runs on
    /// the client's runtime, or on a thread of the provider's own, so that a blocked runtime delays
    /// no refresh of the connections that renew locks. Calls can overlap, so cache a token that is
    /// expensive to obtain.
    ///
    /// If the provider fails, the client logs the error and uses the previous credentials until
    /// they expire. Without any, it treats the failure as an outage and reports
    /// [`Error::Unavailable`](crate::Error::Unavailable) with the provider's message, which
    /// therefore must not contain a secret. Connecting fails if a password is set too.
    ///
    /// A RESP2 pub/sub connection cannot send `AUTH`, and reconnects when the server closes it.
    ///
    /// A held lock survives a rotation if the client can connect again before its lease ends. To
    /// avoid any delay, add the new password on the server before you give it to the provider, and
    /// remove the old one last.
    ///
    /// # Rejected credentials
    ///
    /// The client keeps reconnecting, and held locks are uncertain. If that server has accepted the
    /// provider's credentials before, calls keep retrying for 10 s. Then they fail with
    /// `Refusal::Auth`.
    ///
    /// A waiting job, an election's `run` and `run_until`, and a leader observer outlast a
    /// rejection if a server has accepted this client before and the cause can change: credentials
    /// from a provider, or a TLS certificate. They log a warning and keep retrying. A rejected
    /// fixed password ends a leader observer at once, and a loop [after 30 s](crate::manual::jobs#when-a-loop-ends).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn request_token() -> std::io::Result<String> { Ok(String::new()) }
    /// # async fn connect() -> leasehold::Result<()> {
    /// use std::time::Duration;
    ///
    /// use leasehold::{Client, Credentials};
    ///
    /// let client = Client::builder()
    ///     .credentials_provider(|| async {
    ///         let token = request_token().await?;
    ///         std::io::Result::Ok(Credentials::new(token).expires_in(Duration::from_secs(900)))
    ///     })
    ///     .connect("rediss://app@redis.example:6380/")
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "credentialsResolver")]
    #[doc(alias = "IAM")]
    #[doc(alias = "Entra")]
    #[must_use]
    pub fn credentials_provider<F, E>(
        mut self,
        provider: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        self.login.provider = Some(Provider::new(provider));
        self
    }

    /// Sets a [credentials provider](Self::credentials_provider) for sentinels that have their own
    /// credentials.
    ///
    /// If the URL names no sentinels, the client logs a warning.
    #[must_use]
    pub fn sentinel_credentials_provider<F, E>(
        mut self,
        provider: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        self.sentinel_login.provider = Some(Provider::new(provider));
        self
    }
}
