//! An HTTP service that takes one lock per order and shuts down gracefully.
//!
//! ```sh
//! cargo run -p leasehold --example axum_orders -- 127.0.0.1:3000
//! curl -X POST http://127.0.0.1:3000/orders/42/pay
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to share the locks between several instances.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;
use std::{env, io};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use leasehold::{Client, WorkOutcome};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = match env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let app = Router::new()
        .route("/orders/{id}/pay", post(pay))
        .with_state(client.clone());

    let address = env::args().nth(1);
    let listener = TcpListener::bind(address.as_deref().unwrap_or("127.0.0.1:3000")).await?;
    let shutdown = shutdown_signal()?;
    println!("listening on {}", listener.local_addr()?);
    let served = axum::serve(listener, app)
        .with_graceful_shutdown(shutdown)
        .await;

    // All handlers have returned. A handler that was canceled because its caller disconnected
    // has dropped its guard, and `close` waits for those releases.
    client.close().await;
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

async fn pay(
    State(client): State<Client>,
    Path(id): Path<u64>,
) -> Result<(StatusCode, &'static str), LockError> {
    let mutex = client.mutex(&format!("lock:orders:{id}"));
    // The wait also limits how long the call retries during an outage.
    let Some(guard) = mutex.try_lock_for(Duration::from_secs(2)).await? else {
        return Ok((StatusCode::CONFLICT, "the order is being processed\n"));
    };

    // `run` cancels the work if the lock is lost, and releases the lock.
    Ok(match guard.run(async |_lease| charge(id).await).await {
        WorkOutcome::Completed(()) => (StatusCode::OK, "paid\n"),
        // Losing the lock does not undo the payment, so it does not fail the request.
        WorkOutcome::CompletedButLost((), loss) => {
            eprintln!("order {id} was paid, but its lock was lost: {loss}");
            (StatusCode::OK, "paid\n")
        }
        WorkOutcome::Canceled(_) => (StatusCode::SERVICE_UNAVAILABLE, "payment status unknown\n"),
    })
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
    let client = Client::builder().memory(&memory);
    let post = async || pay(State(client.clone()), Path(42)).await.into_response();

    memory.set_available(false);
    assert_eq!(post().await.status(), StatusCode::SERVICE_UNAVAILABLE);
    memory.set_available(true);
    assert_eq!(post().await.status(), StatusCode::OK);
}
