//! The entry points through which property tests and the fuzzer reach the stores' parsers.
//!
//! This module is not part of the public API.

use super::{local, recovery, redis, url};

/// Parses arbitrary bytes, and panics if the result violates an invariant.
pub type Target = fn(&[u8]);

/// The name and entry point of each target.
pub const TARGETS: &[(&str, Target)] = &[
    ("address_map", redis::fuzz::address_map),
    ("cluster", redis::fuzz::cluster),
    ("lock_file", local::fuzz::lock_file),
    ("lock_record", local::fuzz::lock_record),
    ("recovery_line", recovery::fuzz::recovery_line),
    ("replies", redis::fuzz::replies),
    ("resp", redis::fuzz::resp),
    ("url", url::fuzz::url),
    ("url_password", url::fuzz::url_password),
];
