//! What 0.1.3 added to the blocking API.

use leasehold as lh;

mod client_builder {
    use super::*;

    fn wire(this: lh::blocking::ClientBuilder, wire: lh::Wire) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::wire(this, wire)
    }
}
