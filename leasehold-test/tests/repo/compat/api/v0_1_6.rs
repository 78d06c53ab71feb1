//! What 0.1.6 added to the API.

use std::time::Duration;

use leasehold as lh;

mod store_url {
    use super::*;

    fn failover_grace(this: &lh::StoreUrl) -> Option<Duration> {
        lh::StoreUrl::failover_grace(this)
    }

    fn lock_ttl(this: &lh::StoreUrl) -> Option<Duration> {
        lh::StoreUrl::lock_ttl(this)
    }

    fn replicas(this: &lh::StoreUrl) -> Option<u32> {
        lh::StoreUrl::replicas(this)
    }

    fn without_protection(this: &lh::StoreUrl) -> lh::StoreUrl {
        lh::StoreUrl::without_protection(this)
    }
}
