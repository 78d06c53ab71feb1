//! Charges once for a request that arrives three times, although the first attempt times out.
//!
//! ```sh
//! cargo run -p leasehold --example idempotent_request
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
//!
//! `TaskTracker` needs the crate `tokio-util` with its `rt` feature.
#![allow(clippy::print_stdout, reason = "an example")]

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Client, OptionalExtension, ValueGuard, escape_name};
use tokio::time::sleep;
use tokio_util::task::TaskTracker;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Marks a payment that has started, but whose result is unknown.
const PENDING: &[u8] = b"pending";
const PROVIDER_LATENCY: Duration = Duration::from_millis(50);

// With one thread, each request prints its result before the next payment starts.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let app = App::new(client);
    let request = async || match pay(&app, "42").await {
        Ok(receipt) => println!("response: {receipt}"),
        Err(error) => println!("error: {error}"),
    };

    // In a real deployment, the retries reach different processes.
    tokio::join!(request(), request(), request());

    // A payment can outlast a request that was canceled.
    app.payments.close();
    app.payments.wait().await;
    app.client.close().await;
    Ok(())
}

struct App {
    client: Client,
    provider: Arc<Provider>,
    payments: TaskTracker,
}

impl App {
    fn new(client: Client) -> Self {
        Self {
            client,
            provider: Arc::default(),
            payments: TaskTracker::new(),
        }
    }
}

async fn pay(app: &App, key: &str) -> Result<String> {
    // The caller chooses the idempotency key, so it can contain any character.
    let name = format!("lock:payments:key={}", escape_name(key));
    // The response must be kept for longer than callers retry.
    let guard = app
        .client
        .value_mutex(&name)
        .value_ttl(Duration::from_secs(24 * 3600))
        .try_lock_for(Duration::from_secs(5))
        .await
        .optional()?
        .ok_or("the request is still being processed")?;

    // If this request is canceled, the task keeps the lock. Otherwise a retry could ask the provider
    // while the charge is in flight, find no receipt, and charge again.
    let provider = Arc::clone(&app.provider);
    let key = key.to_owned();
    let payment = async move { pay_once(guard, &provider, &key).await };
    app.payments.spawn(payment).await?
}

async fn pay_once(mut guard: ValueGuard, provider: &Provider, key: &str) -> Result<String> {
    let earlier_receipt = match guard.value() {
        None => None,
        // An earlier attempt failed or crashed, possibly after the payment.
        Some(value) if value == PENDING => provider.find(key).await,
        Some(response) => return Ok(String::from_utf8(response.clone())?),
    };
    let receipt = match earlier_receipt {
        Some(receipt) => receipt,
        None => {
            guard.store(PENDING.into()).await?;
            // Canceling this when the lock is lost would not stop the charge, but hide its receipt.
            provider.charge(key).await?
        }
    };
    // The card is charged even if this fails. A retry then finds the marker, and asks the provider.
    if let Err(error) = guard.commit(receipt.clone().into()).await {
        eprintln!("cannot store the response for {key}: {error}");
    }
    Ok(receipt)
}

/// Simulates a payment provider that charges the card, but whose reply never arrives.
///
/// A real provider should deduplicate by the key too. A lock cannot stop a charge that is still in
/// flight, and the store can lose the marker.
#[derive(Default)]
struct Provider {
    has_charged: AtomicBool,
}

impl Provider {
    async fn charge(&self, key: &str) -> Result<String> {
        println!("charging payment {key}");
        sleep(PROVIDER_LATENCY).await;
        self.has_charged.store(true, Ordering::Relaxed);
        Err("the provider timed out".into())
    }

    async fn find(&self, key: &str) -> Option<String> {
        println!("looking up payment {key}");
        sleep(PROVIDER_LATENCY).await;
        let has_charged = self.has_charged.load(Ordering::Relaxed);
        has_charged.then(|| format!("receipt {key}"))
    }
}

// `start_paused` needs tokio's `test-util` feature.
#[tokio::test(start_paused = true)]
async fn an_outage_does_not_fail_a_finished_payment() {
    let memory = leasehold::Memory::new();
    let app = App::new(Client::builder().memory(&memory));
    assert!(pay(&app, "42").await.is_err());

    let outage = async {
        sleep(PROVIDER_LATENCY / 2).await;
        memory.set_available(false);
    };
    let (response, ()) = tokio::join!(pay(&app, "42"), outage);
    assert_eq!(response.ok().as_deref(), Some("receipt 42"));
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_canceled_request_does_not_charge_again() {
    let app = App::new(Client::memory());
    let canceled = tokio::time::timeout(PROVIDER_LATENCY / 2, pay(&app, "42"));
    assert!(canceled.await.is_err());

    // Only a lookup returns a receipt. A second charge would time out.
    let response = pay(&app, "42").await;
    assert_eq!(response.ok().as_deref(), Some("receipt 42"));
}
