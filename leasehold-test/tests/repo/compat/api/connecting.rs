//! The released API of credentials and store URLs.

use std::ffi::OsStr;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::str::FromStr;
use std::time::Duration;
use std::time::SystemTime;

use leasehold as lh;

mod credentials {
    use super::*;

    fn traits(
        this: lh::Credentials,
    ) -> impl Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn new(password: impl Into<String>) -> lh::Credentials {
        lh::Credentials::new(password)
    }
    fn username(this: lh::Credentials, username: impl Into<String>) -> lh::Credentials {
        lh::Credentials::username(this, username)
    }
    fn expires_at(this: lh::Credentials, time: SystemTime) -> lh::Credentials {
        lh::Credentials::expires_at(this, time)
    }
    fn expires_in(this: lh::Credentials, lifetime: Duration) -> lh::Credentials {
        lh::Credentials::expires_in(this, lifetime)
    }
}

mod store_url {
    use super::*;

    fn traits(
        this: lh::StoreUrl,
    ) -> impl Clone
    + Debug
    + Eq
    + FromStr<Err = lh::Error>
    + RefUnwindSafe
    + Send
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn username(this: &lh::StoreUrl) -> Option<&str> {
        lh::StoreUrl::username(this)
    }
    fn password(this: &lh::StoreUrl) -> Option<&str> {
        lh::StoreUrl::password(this)
    }
    fn sentinel_username(this: &lh::StoreUrl) -> Option<&str> {
        lh::StoreUrl::sentinel_username(this)
    }
    fn sentinel_password(this: &lh::StoreUrl) -> Option<&str> {
        lh::StoreUrl::sentinel_password(this)
    }
    fn eq_ignore_credentials(this: &lh::StoreUrl, other: &lh::StoreUrl) -> bool {
        lh::StoreUrl::eq_ignore_credentials(this, other)
    }
    fn is_local(this: &lh::StoreUrl) -> bool {
        lh::StoreUrl::is_local(this)
    }
    fn is_memory(this: &lh::StoreUrl) -> bool {
        lh::StoreUrl::is_memory(this)
    }
    fn database(this: &lh::StoreUrl) -> i64 {
        lh::StoreUrl::database(this)
    }
    fn has_password(this: &lh::StoreUrl) -> bool {
        lh::StoreUrl::has_password(this)
    }
    fn without_passwords(this: &lh::StoreUrl) -> &OsStr {
        lh::StoreUrl::without_passwords(this)
    }
    fn warnings(this: &lh::StoreUrl) -> &[String] {
        lh::StoreUrl::warnings(this)
    }
    fn shares_server_with(this: &lh::StoreUrl, other: &lh::StoreUrl) -> bool {
        lh::StoreUrl::shares_server_with(this, other)
    }
}
