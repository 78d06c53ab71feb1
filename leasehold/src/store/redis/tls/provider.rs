//! Selects rustls's crypto provider.

use std::sync::Arc;

use tokio_rustls::rustls::crypto;

use crate::error::{Error, Result};

/// The providers that the Cargo features enable, in order of preference.
#[allow(
    deprecated,
    reason = "the feature `tls` selects ring, because aws-lc-rs is a large C library"
)]
const BUILT_IN: &[fn() -> crypto::CryptoProvider] = &[
    #[cfg(feature = "tls-aws-lc-rs")]
    crypto::aws_lc_rs::default_provider,
    #[cfg(feature = "tls-ring")]
    crypto::ring::default_provider,
];

/// Returns the process's default provider, or else a built-in one. It never installs a default,
/// because the application's own call to do so would then fail.
pub(super) fn provider() -> Result<Arc<crypto::CryptoProvider>> {
    let built_in = || BUILT_IN.first().map(|create| Arc::new(create()));
    let installed = crypto::CryptoProvider::get_default().cloned();
    installed.or_else(built_in).ok_or_else(|| {
        Error::config(
            "TLS needs a crypto provider; enable leasehold's Cargo feature \"tls\", or \"tls-aws-lc-rs\" if the \
             program already uses that provider, or call rustls's `CryptoProvider::install_default`",
        )
    })
}
