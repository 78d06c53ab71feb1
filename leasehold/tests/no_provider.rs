//! The default features enable no crypto provider, so they cannot conflict with the application's.

use leasehold::{Client, Error};

#[tokio::test]
async fn a_tls_url_fails_at_once_and_names_the_feature() {
    for url in [
        "rediss://127.0.0.1:1",
        "rediss-sentinel://127.0.0.1:1/locks",
        "rediss-cluster://127.0.0.1:1",
    ] {
        for builder in [Client::builder(), Client::builder().lazy()] {
            let error = builder.connect(url).await.unwrap_err();
            assert!(matches!(error, Error::Config(_)), "{error}");
            assert!(error.to_string().contains(r#"feature "tls""#), "{error}");
        }
    }
}
