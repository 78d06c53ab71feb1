//! What 0.1.4 added to the blocking API.

use std::time::Duration;

use leasehold as lh;

mod client_builder {
    use super::*;

    fn failover_grace(
        this: lh::blocking::ClientBuilder,
        longest_lease: Duration,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::failover_grace(this, longest_lease)
    }
}

mod mutex {
    use super::*;

    fn metric_label(this: lh::blocking::Mutex, label: &str) -> lh::blocking::Mutex {
        lh::blocking::Mutex::metric_label(this, label)
    }
}

mod fair_mutex {
    use super::*;

    fn metric_label(this: lh::blocking::FairMutex, label: &str) -> lh::blocking::FairMutex {
        lh::blocking::FairMutex::metric_label(this, label)
    }
}

mod rw_lock {
    use super::*;

    fn metric_label(this: lh::blocking::RwLock, label: &str) -> lh::blocking::RwLock {
        lh::blocking::RwLock::metric_label(this, label)
    }
}

mod multi_lock {
    use super::*;

    fn metric_label(this: lh::blocking::MultiLock, label: &str) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::metric_label(this, label)
    }
}

mod red_lock {
    use super::*;

    fn metric_label(this: lh::blocking::RedLock, label: &str) -> lh::blocking::RedLock {
        lh::blocking::RedLock::metric_label(this, label)
    }
}

mod permit_semaphore {
    use super::*;

    fn metric_label(
        this: lh::blocking::PermitSemaphore,
        label: &str,
    ) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::metric_label(this, label)
    }
}

mod semaphore {
    use super::*;

    fn metric_label(this: lh::blocking::Semaphore, label: &str) -> lh::blocking::Semaphore {
        lh::blocking::Semaphore::metric_label(this, label)
    }
}

mod value_mutex {
    use super::*;

    fn metric_label(this: lh::blocking::ValueMutex, label: &str) -> lh::blocking::ValueMutex {
        lh::blocking::ValueMutex::metric_label(this, label)
    }
}
