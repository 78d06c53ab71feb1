//! Leasehold beside an application that uses rustls itself.

use std::time::Duration;

use leasehold::Client;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::crypto::CryptoProvider;

const HANDSHAKE_RECORD: u8 = 22;

#[tokio::test]
async fn rustls_can_still_select_the_applications_provider() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("rediss://{}/#insecure", listener.local_addr().unwrap());
    let _client = Client::builder().lazy().connect(&url).await.unwrap();
    let (mut stream, _) = timeout(Duration::from_secs(60), listener.accept())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), HANDSHAKE_RECORD);
    assert!(CryptoProvider::get_default().is_none());

    // This panics if the features of two providers are enabled.
    #[allow(
        deprecated,
        reason = "applications and their dependencies still call it"
    )]
    ClientConfig::builder();
    assert!(CryptoProvider::get_default().is_some());
}
