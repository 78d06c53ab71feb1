//! What 0.1.3 added to the async API.

use leasehold as lh;

mod client_builder {
    use super::*;

    fn wire(this: lh::ClientBuilder, wire: lh::Wire) -> lh::ClientBuilder {
        lh::ClientBuilder::wire(this, wire)
    }
}
