//! The time that all clients of a local store share.

use crate::model::{Now, Timestamp};
use crate::platform;

pub(super) fn local_store_now() -> Now {
    let since_boot = Timestamp::from_origin(platform::local_store_time());
    Now::new(since_boot, platform::unix_time())
}
