//! What 0.1.4 added to the async API.

use std::time::Duration;

use leasehold as lh;

mod client_builder {
    use super::*;

    fn failover_grace(this: lh::ClientBuilder, longest_lease: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::failover_grace(this, longest_lease)
    }
}

mod mutex {
    use super::*;

    fn metric_label(this: lh::Mutex, label: &str) -> lh::Mutex {
        lh::Mutex::metric_label(this, label)
    }
}

mod fair_mutex {
    use super::*;

    fn metric_label(this: lh::FairMutex, label: &str) -> lh::FairMutex {
        lh::FairMutex::metric_label(this, label)
    }
}

mod rw_lock {
    use super::*;

    fn metric_label(this: lh::RwLock, label: &str) -> lh::RwLock {
        lh::RwLock::metric_label(this, label)
    }
}

mod multi_lock {
    use super::*;

    fn metric_label(this: lh::MultiLock, label: &str) -> lh::MultiLock {
        lh::MultiLock::metric_label(this, label)
    }
}

mod red_lock {
    use super::*;

    fn metric_label(this: lh::RedLock, label: &str) -> lh::RedLock {
        lh::RedLock::metric_label(this, label)
    }
}

mod permit_semaphore {
    use super::*;

    fn metric_label(this: lh::PermitSemaphore, label: &str) -> lh::PermitSemaphore {
        lh::PermitSemaphore::metric_label(this, label)
    }
}

mod semaphore {
    use super::*;

    fn metric_label(this: lh::Semaphore, label: &str) -> lh::Semaphore {
        lh::Semaphore::metric_label(this, label)
    }
}

mod value_mutex {
    use super::*;

    fn metric_label(this: lh::ValueMutex, label: &str) -> lh::ValueMutex {
        lh::ValueMutex::metric_label(this, label)
    }
}

mod error {
    use super::*;

    fn grace_remaining(this: &lh::Error) -> Option<Duration> {
        lh::Error::grace_remaining(this)
    }
}

mod loss {
    use super::*;

    fn is_an_error(this: lh::Loss) -> impl std::error::Error {
        this
    }
}
