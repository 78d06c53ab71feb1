//! An HTTP service that never charges an order twice, even if its caller hangs up or it shuts down.
//!
//! ```sh
//! cargo run -p leasehold --example axum_orders -- 127.0.0.1:3000
//! curl -X POST http://127.0.0.1:3000/orders/42/pay
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to share the locks between several instances.
//!
//! `TaskTracker` needs the crate `tokio-util` with its `rt` feature.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;
use std::{env, io};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use leasehold::{Client, OptionalExtension, ValueGuard};
use tokio::net::TcpListener;
use tokio_util::task::TaskTracker;

/// The state of an order whose charge has started, but whose result is unknown.
const PENDING: &[u8] = b"pending";
const PAID: &[u8] = b"paid";

type Reply = (StatusCode, &'static str);

const STATUS_UNKNOWN: Reply = (
    StatusCode::INTERNAL_SERVER_ERROR,
    "payment status unknown\n",
);

#[derive(Clone)]
struct App {
    client: Client,
    payments: TaskTracker,
}

impl App {
    fn new(client: Client) -> Self {
        let payments = TaskTracker::new();
        Self { client, payments }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = match env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let app = App::new(client);
    let router = Router::new()
        .route("/orders/{id}/pay", post(pay))
        .with_state(app.clone());

    let address = env::args().nth(1);
    let listener = TcpListener::bind(address.as_deref().unwrap_or("127.0.0.1:3000")).await?;
    let shutdown = shutdown_signal()?;
    println!("listening on {}", listener.local_addr()?);
    let served = axum::serve(listener, router)
        .with_graceful_shutdown(shutdown)
        .await;

    // Axum has waited for its handlers, but not for the payments whose callers have hung up.
    app.payments.close();
    app.payments.wait().await;
    app.client.close().await;
    println!("shut down");
    Ok(served?)
}

/// The outage policy of every handler: without the lock, do nothing and ask the caller to retry.
struct LockError(leasehold::Error);

impl From<leasehold::Error> for LockError {
    fn from(error: leasehold::Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for LockError {
    fn into_response(self) -> Response {
        eprintln!("cannot lock: {}", self.0);
        if self.0.is_retryable() {
            (StatusCode::SERVICE_UNAVAILABLE, "try again later\n").into_response()
        } else {
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

async fn pay(State(app): State<App>, Path(id): Path<u64>) -> Result<Reply, LockError> {
    // The lock's value is the state of the order. A real service keeps that in its database.
    let order = app.client.value_mutex(&format!("lock:orders:{id}"));
    // The wait also limits how long the call retries during an outage.
    let Some(guard) = order
        .try_lock_for(Duration::from_secs(2))
        .await
        .optional()?
    else {
        return Ok((StatusCode::CONFLICT, "the order is being processed\n"));
    };

    // Axum drops this handler if the caller hangs up. The task then continues, and keeps the lock.
    let payment = app.payments.spawn(pay_once(guard, id));
    payment.await.unwrap_or(Ok(STATUS_UNKNOWN))
}

/// Checks, charges and records the order, all under its lock.
async fn pay_once(mut guard: ValueGuard, id: u64) -> Result<Reply, LockError> {
    match guard.value() {
        None => {}
        Some(state) if state == PAID => return Ok((StatusCode::OK, "paid\n")),
        // An earlier attempt crashed or met an outage. `idempotent_request.rs` shows how to recover.
        Some(_) => return Ok(STATUS_UNKNOWN),
    }
    guard.store(PENDING.into()).await?;
    charge(id).await;
    // A lost lock or an outage does not undo the payment, so it does not fail the request.
    if let Err(error) = guard.commit(PAID.into()).await {
        eprintln!("cannot record that order {id} is paid: {error}");
    }
    Ok((StatusCode::OK, "paid\n"))
}

/// Simulates a call to a payment provider. A real call should also send an idempotency key.
async fn charge(id: u64) {
    println!("charging order {id}");
    tokio::time::sleep(Duration::from_millis(200)).await;
    println!("charged order {id}");
}

/// Returns a future that completes on Ctrl-C or SIGTERM.
#[cfg(unix)]
fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Returns a future that completes on Ctrl-C.
#[cfg(windows)]
fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    let mut ctrl_c = tokio::signal::windows::ctrl_c()?;
    Ok(async move {
        ctrl_c.recv().await;
    })
}

// `start_paused` needs tokio's `test-util` feature.
#[tokio::test(start_paused = true)]
async fn a_payment_is_refused_during_an_outage() {
    let memory = leasehold::Memory::new();
    let app = App::new(Client::builder().memory(&memory));
    let post = async || pay(State(app.clone()), Path(42)).await.into_response();

    memory.set_available(false);
    assert_eq!(post().await.status(), StatusCode::SERVICE_UNAVAILABLE);
    memory.set_available(true);
    assert_eq!(post().await.status(), StatusCode::OK);
}

#[tokio::test(start_paused = true)]
async fn a_payment_that_an_outage_has_left_unrecorded_is_not_repeated() {
    let memory = leasehold::Memory::new();
    let app = App::new(Client::builder().memory(&memory));
    let post = async || pay(State(app.clone()), Path(42)).await.ok();

    let outage = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        memory.set_available(false);
    };
    let (reply, ()) = tokio::join!(post(), outage);
    assert_eq!(reply, Some((StatusCode::OK, "paid\n")));
    tokio::time::sleep(Duration::from_secs(60)).await;
    memory.set_available(true);
    assert_eq!(post().await, Some(STATUS_UNKNOWN));
}
