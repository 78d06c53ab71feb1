//! The interop driver for Leasehold and rslock. It executes the requests on standard input, in the
//! protocol that `interop/README.md` describes.

mod actor;
mod counts;
mod held;
mod request;
mod rslock;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold::Client;
use leasehold_test::history::event::nanos;
use nix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use actor::Actor;
use request::{Failure, Request};
use rslock::Rslock;

/// The clients and actors created so far, by ID.
#[derive(Default)]
struct Actors {
    clients: Mutex<HashMap<u64, (Client, Duration)>>,
    actors: Mutex<HashMap<(u64, u64), Arc<Actor>>>,
    rslock: Rslock,
}

impl Actors {
    async fn connect(&self, request: &Request) -> Result<Value, Failure> {
        let url = request.url.as_deref().ok_or("missing url")?;
        let client = Client::connect(url).await?;
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.insert(request.client, (client, request.ttl()));
        Ok(Value::Null)
    }

    /// Closes a client, which releases its locks, and removes its actors.
    async fn close(&self, request: &Request) {
        let clients = || self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let client = clients().remove(&request.client);
        if let Some((client, _)) = client {
            client.close_and_release().await;
        }
        let mut actors = self.actors.lock().unwrap_or_else(PoisonError::into_inner);
        actors.retain(|(client, _), _| *client != request.client);
    }

    fn actor(&self, request: &Request) -> Result<Arc<Actor>, Failure> {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let (client, ttl) = clients.get(&request.client).ok_or("unknown client")?;
        let mut actors = self.actors.lock().unwrap_or_else(PoisonError::into_inner);
        let actor = actors.entry((request.client, request.actor));
        Ok(Arc::clone(
            actor.or_insert_with(|| Arc::new(Actor::new(client, *ttl))),
        ))
    }

    async fn serve(&self, request: &Request) -> Result<Value, Failure> {
        if request.library == "rslock" {
            return self.rslock.serve(request).await;
        }
        if request.verb == "connect" {
            return self.connect(request).await;
        }
        if request.verb == "close" {
            self.close(request).await;
            return Ok(Value::Null);
        }
        self.actor(request)?.serve(request).await
    }
}

fn now() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_MONOTONIC).expect("failed to read the clock");
    nanos(time.into())
}

#[tokio::main]
#[expect(clippy::print_stdout, reason = "replies are written to stdout")]
async fn main() {
    let actors = Arc::new(Actors::default());
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let request: Request = match serde_json::from_str(&line) {
            Ok(request) => request,
            Err(error) => {
                eprintln!("{error} in {line}");
                std::process::exit(1);
            }
        };
        let actors = Arc::clone(&actors);
        tokio::spawn(async move {
            let began = now();
            let result = actors.serve(&request).await;
            let ended = now();
            let mut line = json!({ "id": request.id, "began": began, "ended": ended });
            match result {
                Ok(value) => line["value"] = value,
                Err(error) => line["error"] = error.to_string().into(),
            }
            println!("{line}");
        });
    }
    // Exit without releasing, so that held locks expire as after a crash.
    std::process::exit(0);
}
