//! Takes the credentials for each new connection from the URL file.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use leasehold::{ClientBuilder, Credentials, StoreUrl};
use tokio::sync::oneshot;

use crate::config::{StoreConfig, url_file};
use crate::exit::NoThread;
use crate::warnings::warn;

/// Adds credentials providers for the URL at `index` if it came from a file that can be read again.
/// Returns the builder and the URL to connect it to.
pub(super) fn follow_url_file(
    mut builder: ClientBuilder,
    store: &StoreConfig,
    index: usize,
) -> (ClientBuilder, StoreUrl) {
    let url = &store.parsed[index];
    let text = url.without_passwords().to_str();
    let without_passwords = text.and_then(|text| text.parse().ok());
    let without_passwords = without_passwords.filter(|new| url.eq_ignore_credentials(new));
    let path = store.url_file.clone().filter(|_| !url.is_local());
    let (Some(path), Some(without_passwords)) = (path, without_passwords) else {
        return (builder, url.clone());
    };
    // The client does not see the ignored parameters, because they are removed with the passwords.
    url.warnings().iter().for_each(|warning| warn(warning));
    let line = Arc::new(Line {
        path: path.into(),
        source: store.sources.of("url"),
        initial: store.parsed.clone(),
        index,
        latest: Mutex::new(url.clone()),
    });
    // Without a provider of their own, sentinels get no credentials or those of the servers.
    if has_sentinel_credentials(url) {
        let line = Arc::clone(&line);
        builder = builder.sentinel_credentials_provider(move || {
            let line = Arc::clone(&line);
            on_own_thread(move || {
                line.credentials(StoreUrl::sentinel_username, StoreUrl::sentinel_password)
            })
        });
    }
    // A provider may run on the client's runtime, which must not wait for a file or for stderr.
    let builder = builder.credentials_provider(move || {
        let line = Arc::clone(&line);
        on_own_thread(move || line.credentials(StoreUrl::username, StoreUrl::password))
    });
    (builder, without_passwords)
}

/// Unlike `spawn_blocking`, this does not panic at the process limit, which would end the job.
async fn on_own_thread(
    read: impl FnOnce() -> Credentials + Send + 'static,
) -> Result<Credentials, Box<dyn Error + Send + Sync>> {
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new()
        .spawn(move || drop(sender.send(read())))
        .map_err(NoThread)?;
    Ok(receiver.await?)
}

type Field = fn(&StoreUrl) -> Option<&str>;

/// One URL of the file.
struct Line {
    path: PathBuf,
    /// How messages name the file.
    source: String,
    /// The URLs that the command started with, and the position of this one among them.
    initial: Vec<StoreUrl>,
    index: usize,
    /// The last version of this URL that the file contained.
    latest: Mutex<StoreUrl>,
}

impl Line {
    fn credentials(&self, username: Field, password: Field) -> Credentials {
        let found = self.read();
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(url) = found {
            *latest = url;
        }
        let credentials = Credentials::new(password(&latest).unwrap_or_default());
        // If the user name was removed, the client would fall back to the initial one.
        let default = username(&self.initial[self.index]).map(|_| "default");
        match username(&latest).or(default) {
            Some(username) => credentials.username(username),
            None => credentials,
        }
    }

    /// Returns the current version of this URL, or warns if the file has none.
    fn read(&self) -> Option<StoreUrl> {
        let (source, initial) = (&self.source, &self.initial[self.index]);
        let unreadable = |reason: &String| {
            warn(&format!(
                "cannot reload {source}, so the previous credentials stay in use: {reason}"
            ));
        };
        let urls = url_file::read_again(&self.path);
        let urls = urls.inspect_err(unreadable).ok()?;
        if !contains_all(&urls, &self.initial) || !contains_all(&self.initial, &urls) {
            warn(&format!(
                "{source} now names other servers or options, which take effect only after a \
                 restart; credentials are reloaded only from URLs that are otherwise unchanged"
            ));
        }
        let url = urls
            .into_iter()
            .find(|url| url.eq_ignore_credentials(initial))?;
        let protection = |url: &StoreUrl| (url.failover_grace(), url.lock_ttl(), url.replicas());
        if protection(&url) != protection(initial) {
            warn(&format!(
                "{source} now has another failover_grace, lock_ttl or replicas, which takes effect \
                 only after a restart"
            ));
        }
        if has_sentinel_credentials(&url) && !has_sentinel_credentials(initial) {
            warn(&format!(
                "{source} now has credentials for the sentinels, which take effect only after a \
                 restart"
            ));
        }
        Some(url)
    }
}

fn contains_all(urls: &[StoreUrl], others: &[StoreUrl]) -> bool {
    let contains = |other| urls.iter().any(|url| url.eq_ignore_credentials(other));
    others.iter().all(contains)
}

fn has_sentinel_credentials(url: &StoreUrl) -> bool {
    url.sentinel_username().is_some() || url.sentinel_password().is_some()
}
