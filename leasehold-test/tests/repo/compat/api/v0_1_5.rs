//! What 0.1.5 added to the async API.

use leasehold as lh;

mod client_builder {
    use super::*;

    fn connect_lazy(this: lh::ClientBuilder, url: &str) -> lh::Result<lh::Client> {
        lh::ClientBuilder::connect_lazy(this, url)
    }
}
