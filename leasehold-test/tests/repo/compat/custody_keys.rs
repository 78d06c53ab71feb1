//! The custody keys that 0.1.3 stores on a server.

use leasehold::{Error, MutexGuard, Result};
use leasehold_test::{Server, long_timeouts};

const HOLD: &str = "ec39b10a-8afa-4100-8be9-890000000000:1";
const KEY: &str = "leasehold_once:{mutex}:ec39b10a-8afa-4100-8be9-890000000000:1:custody";

/// Stores a hold of another client, and adopts it.
async fn adopt(server: &Server) -> Result<MutexGuard> {
    server.query::<()>(&["HSET", "mutex", HOLD, "1"]).await;
    server.query::<()>(&["PEXPIRE", "mutex", "600000"]).await;
    let client = long_timeouts().connect(&server.url()).await?;
    client.mutex("mutex").adopt(HOLD.parse()?).await
}

#[tokio::test]
async fn the_custody_key_of_an_adopter_has_the_released_format() {
    let server = Server::start().await;
    let _guard = adopt(&server).await.unwrap();
    assert_eq!(server.query::<String>(&["GET", KEY]).await, "1");
    assert!(server.query::<i64>(&["PTTL", KEY]).await > 0);
}

#[tokio::test]
async fn the_released_custody_key_of_a_recovery_excludes_an_adopter() {
    let server = Server::start().await;
    server.query::<()>(&["SET", KEY, "2", "PX", "600000"]).await;
    assert!(matches!(adopt(&server).await, Err(Error::Lost(_))));
}
