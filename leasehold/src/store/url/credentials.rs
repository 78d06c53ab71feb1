//! Access to the credentials in a URL, for programs that read their URL again after a rotation.

use super::types::{Credentials, Options, Protection, StoreUrl};

impl StoreUrl {
    /// Returns the decoded user name for the servers.
    #[must_use]
    pub fn username(&self) -> Option<&str> {
        self.options.credentials.username.as_deref()
    }

    /// Returns the decoded password for the servers.
    #[must_use]
    pub fn password(&self) -> Option<&str> {
        self.options.credentials.password.as_deref()
    }

    /// Returns the decoded user name for the sentinels, if they have their own.
    #[must_use]
    pub fn sentinel_username(&self) -> Option<&str> {
        self.options.sentinel_credentials.username.as_deref()
    }

    /// Returns the decoded password for the sentinels, if they have their own.
    #[must_use]
    pub fn sentinel_password(&self) -> Option<&str> {
        self.options.sentinel_credentials.password.as_deref()
    }

    /// Returns `true` if both URLs have the same servers and options, apart from user names,
    /// passwords and their [protection](Self::without_protection).
    ///
    /// A [credentials provider](crate::ClientBuilder::credentials_provider) that reads a URL should
    /// check this, so that it never sends a password to a server that it was not meant for.
    ///
    /// # Examples
    ///
    /// ```
    /// use leasehold::StoreUrl;
    ///
    /// let old: StoreUrl = "rediss://app:one@cache".parse()?;
    /// let new: StoreUrl = "rediss://app:t%77o@cache:6379".parse()?;
    /// assert!(new.eq_ignore_credentials(&old));
    /// assert_eq!(new.password(), Some("two"));
    /// assert!(!new.eq_ignore_credentials(&"redis://app:one@cache".parse()?));
    /// # Ok::<(), leasehold::Error>(())
    /// ```
    #[must_use]
    pub fn eq_ignore_credentials(&self, other: &Self) -> bool {
        let options = |url: &Self| Options {
            credentials: Credentials::default(),
            sentinel_credentials: Credentials::default(),
            protection: Protection::default(),
            ..url.options.clone()
        };
        self.target == other.target && options(self) == options(other)
    }
}
