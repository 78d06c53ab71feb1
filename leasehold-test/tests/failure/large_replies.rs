//! A server's reply is far larger than the client expects.

use leasehold::{Client, Error};
use leasehold_test::proxy::front::{Front, Handling, Request};
use leasehold_test::{Server, step};

/// Returns the error of a call whose script gets this `reply`.
async fn error_for(reply: String) -> Error {
    let server = Server::start().await;
    let is_call = |request: &Request| request.0.iter().any(|word| word == "large");
    let rule = move |request: &Request| {
        if is_call(request) {
            Handling::Reply(reply.clone())
        } else {
            Handling::Forward
        }
    };
    let front = Front::start(server.port(), rule).await;
    let url = format!("redis://127.0.0.1:{}", front.port());
    let client = Client::connect(&url).await.unwrap();
    let count = step("the call", client.latch("large").delete()).await;
    count.unwrap_err()
}

#[tokio::test]
async fn an_error_quotes_only_the_start_of_an_unexpected_reply() {
    let size = 100_000;
    for reply in [
        format!("${size}\r\n{}\r\n", "x".repeat(size)),
        format!("*{size}\r\n{}", "_\r\n".repeat(size)),
        format!("%{size}\r\n{}", ":1\r\n".repeat(size * 2)),
    ] {
        let error = error_for(reply).await;
        assert!(matches!(error, Error::Protocol(_)), "{error:.300}");
        assert!(error.to_string().len() < 300, "{error:.300}");
    }
}
