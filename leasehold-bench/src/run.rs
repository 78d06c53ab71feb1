//! State shared by all scenarios.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::Client;
use tempfile::TempDir;

use crate::server::Server;

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The server, local store directory and settings of one benchmark run.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) server: Server,
    folder: TempDir,
    /// The number of lock names generated so far.
    names: AtomicU64,
    pub(crate) rounds: u32,
    /// How long each variant runs in a round.
    pub(crate) duration: Duration,
}

impl Run {
    pub(crate) async fn begin(
        url: Option<String>,
        rounds: u32,
        duration: Duration,
    ) -> Result<Self, BoxError> {
        let server = match url {
            Some(url) => Server::at(url).await?,
            None => Server::start().await?,
        };
        let folder = tempfile::tempdir()?;
        Ok(Self {
            server,
            folder,
            names: AtomicU64::new(0),
            rounds,
            duration,
        })
    }

    /// Returns a lock name that no other measurement uses.
    pub(crate) fn unique_name(&self) -> String {
        let serial = self.names.fetch_add(1, Ordering::Relaxed);
        format!("leasehold-bench:{}:{serial:05}", std::process::id())
    }

    /// Returns the URL of this run's local store.
    pub(crate) fn local(&self) -> String {
        format!("local:{}", self.folder.path().join("locks").display())
    }

    /// Returns a labeled new client for each store: Redis, in-memory and local, in that order.
    pub(crate) async fn clients(&self) -> Result<Vec<(&'static str, Client)>, BoxError> {
        Ok(vec![
            ("Redis", Client::connect(self.server.url()).await?),
            ("in-memory store", Client::memory()),
            ("local store", Client::connect(&self.local()).await?),
        ])
    }

    /// Measures the variants in interleaved rounds. Returns each variant's results by round.
    pub(crate) async fn interleave<T, F>(
        &self,
        contenders: &mut [T],
        measure: impl AsyncFnMut(&mut T) -> Result<F, BoxError>,
    ) -> Result<Vec<Vec<F>>, BoxError> {
        interleave(self.rounds, contenders, measure).await
    }
}

/// Like [`Run::interleave`], with an explicit number of rounds.
pub(crate) async fn interleave<T, F>(
    rounds: u32,
    contenders: &mut [T],
    mut measure: impl AsyncFnMut(&mut T) -> Result<F, BoxError>,
) -> Result<Vec<Vec<F>>, BoxError> {
    let mut figures: Vec<_> = contenders.iter().map(|_| vec![]).collect();
    for round in 0..=rounds {
        for at in rotation(round, contenders.len()) {
            let figure = measure(&mut contenders[at]).await?;
            // Discard the warm-up round.
            if round > 0 {
                figures[at].push(figure);
            }
        }
    }
    Ok(figures)
}

/// Returns the order of the variants in a round. Each pair of rounds starts with the next variant,
/// and its second round runs backward, so that no variant always follows the same one.
pub(crate) fn rotation(round: u32, variants: usize) -> impl Iterator<Item = usize> {
    (0..variants).map(move |position| {
        let offset = if round.is_multiple_of(2) {
            position
        } else {
            variants - 1 - position
        };
        (offset + round as usize / 2) % variants
    })
}

/// Returns the variants whose label contains `filter`, ignoring case.
pub(crate) fn select<T>(
    variants: impl IntoIterator<Item = T>,
    label: impl Fn(&T) -> &str,
    filter: &str,
) -> Result<Vec<T>, BoxError> {
    let normalize = |text: &str| text.replace('`', "").to_lowercase();
    let matches = |variant: &T| normalize(label(variant)).contains(&normalize(filter));
    let selected: Vec<_> = variants.into_iter().filter(matches).collect();
    if selected.is_empty() {
        return Err(format!("no table row contains {filter:?}").into());
    }
    Ok(selected)
}

#[cfg(test)]
mod tests {
    use super::interleave;

    #[tokio::test]
    async fn the_order_rotates_and_results_stay_with_their_variant() {
        let mut order = String::new();
        let measure = async |variant: &mut char| {
            order.push(*variant);
            Ok(*variant)
        };
        let results = interleave(2, &mut ['a', 'b', 'c'], measure).await.unwrap();
        assert_eq!(order, "abccbabca");
        assert_eq!(results, [['a', 'a'], ['b', 'b'], ['c', 'c']]);
    }
}
