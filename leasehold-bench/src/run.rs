//! State shared by all scenarios.

use std::time::Duration;

use leasehold::Client;
use tempfile::TempDir;

use crate::server::Server;

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The server, local store directory and settings of one benchmark run.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) server: Server,
    folder: TempDir,
    pub(crate) rounds: u32,
    /// How long each variant runs in a round.
    pub(crate) turn: Duration,
}

impl Run {
    pub(crate) async fn begin(
        url: Option<String>,
        rounds: u32,
        turn: Duration,
    ) -> Result<Self, Failure> {
        let server = match url {
            Some(url) => Server::at(url).await?,
            None => Server::start().await?,
        };
        let folder = tempfile::tempdir()?;
        Ok(Self {
            server,
            folder,
            rounds,
            turn,
        })
    }

    /// Returns the URL of this run's local store.
    pub(crate) fn local(&self) -> String {
        format!("local:{}", self.folder.path().join("locks").display())
    }

    /// Returns a labeled new client for each store: Redis, in-memory and local, in that order.
    pub(crate) async fn clients(&self) -> Result<Vec<(&'static str, Client)>, Failure> {
        Ok(vec![
            ("Redis", Client::connect(self.server.url()).await?),
            ("in-memory store", Client::memory()),
            ("local store", Client::connect(&self.local()).await?),
        ])
    }

    /// Measures the variants in interleaved rounds. Returns each variant's results by round.
    pub(crate) async fn in_turns<T, F>(
        &self,
        contenders: &mut [T],
        measure: impl AsyncFnMut(&mut T) -> Result<F, Failure>,
    ) -> Result<Vec<Vec<F>>, Failure> {
        in_turns(self.rounds, contenders, measure).await
    }
}

/// Like [`Run::in_turns`], with an explicit number of rounds.
pub(crate) async fn in_turns<T, F>(
    rounds: u32,
    contenders: &mut [T],
    mut measure: impl AsyncFnMut(&mut T) -> Result<F, Failure>,
) -> Result<Vec<Vec<F>>, Failure> {
    let mut figures: Vec<_> = contenders.iter().map(|_| vec![]).collect();
    for round in 0..=rounds {
        for (at, contender) in contenders.iter_mut().enumerate() {
            let figure = measure(contender).await?;
            // Discard the warm-up round.
            if round > 0 {
                figures[at].push(figure);
            }
        }
    }
    Ok(figures)
}
