//! The released futures that are `Sync`. No released future is `Unpin` or unwind safe.

use std::time::Duration;

use leasehold as lh;

fn sync<F: Future + Send + Sync>(_future: F) {}

fn client(this: &lh::Client) {
    sync(this.recover());
}

fn guard<S: lh::guard::Side>(this: &lh::guard::Guard<S>) {
    sync(this.lost());
    sync(this.while_held(async {}));
}

fn leader_guard(this: &lh::LeaderGuard) {
    sync(this.lost());
    sync(this.while_held(async {}));
}

fn lease(this: &lh::Lease) {
    sync(this.lost());
    sync(this.ends_within(Duration::ZERO));
    sync(this.while_held(async {}));
    sync(this.shutdown_requested());
}

fn multi_guard(this: &lh::MultiGuard) {
    sync(this.lost());
    sync(this.while_held(async {}));
}

fn multi_lock(this: &lh::MultiLock) {
    sync(this.lock());
    sync(this.try_lock());
    sync(this.try_lock_for(Duration::ZERO));
}

fn red_lock_guard(this: &lh::RedLockGuard) {
    sync(this.lost());
    sync(this.while_held(async {}));
}

fn value_guard(this: &lh::ValueGuard<String>) {
    sync(this.lost());
    sync(this.while_held(async {}));
}
