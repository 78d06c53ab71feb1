//! The Lua scripts, each joined at compile time from shared fragments and its own file.
//!
//! A script includes only the fragments that it calls, each after those that it depends on. Lua
//! defines every function anew on each call, and ACL errors list the commands in a script's text.

/// The name and source of a script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Script {
    /// The script's position in [`SCRIPTS`].
    pub(crate) index: usize,
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
}

/// Joins files from `fragments/`.
macro_rules! fragments {
    ($($name:ident),+) => {
        concat!($(include_str!(concat!("fragments/", stringify!($name), ".lua"))),+)
    };
}

/// Wraps Lua source in a local function.
macro_rules! function {
    ($signature:literal, $body:expr) => {
        concat!("local function ", $signature, "\n", $body, "end\n")
    };
}

/// Expands to source that several scripts use.
macro_rules! shared {
    // The helpers are nested, so that an acquire without fencing does not define them.
    (fencing_token) => {
        function!(
            "fencing_token(key, is_held, ttl)",
            fragments!(blame, integer, token_expiry, fencing_token)
        )
    };
    (permit_fragments) => {
        fragments!(errors, damaged, blame, probe_zset, permit_count)
    };
    // These scripts derive other readers' keys from the lock's fields, so no caller can declare
    // them. Dragonfly allows that only with this comment, which must be the script's first line.
    (rw_fragments $(after $start:ident)?) => {
        concat!(
            "--!df flags=allow-undeclared-keys\n",
            fragments!(rw_tolerance),
            $(fragments!(rw_hint, $start),)?
            fragments!(
                errors, damaged, probe_hash, hold_count, hold, format, rw_leases
            )
        )
    };
    (fair_fragments) => {
        fragments!(errors, damaged, blame, probe_hash, time, format)
    };
    (fair_queue) => {
        include_str!("lua/fair_queue.lua")
    };
    (mutex_acquire) => {
        include_str!("lua/mutex_acquire.lua")
    };
    (mutex_release) => {
        include_str!("lua/mutex_release.lua")
    };
    (mutex_force_unlock) => {
        include_str!("lua/mutex_force_unlock.lua")
    };
}

/// Defines a constant for each script, and the list of them all.
macro_rules! scripts {
    ($($constant:ident = $name:literal: [$($part:expr),+ $(,)?];)+) => {
        #[allow(
            non_camel_case_types,
            clippy::upper_case_acronyms,
            reason = "the variants are named after the constants"
        )]
        enum Index {
            $($constant),+
        }

        $(pub(super) const $constant: Script = Script {
            index: Index::$constant as usize,
            name: $name,
            text: concat!($($part),+),
        };)+

        /// Every script.
        pub(crate) const SCRIPTS: &[&Script] = &[$(&$constant),+];
    };
}

scripts! {
    ANY_INSPECT = "any_inspect": [
        fragments!(errors, damaged, blame, probe_hash, time, format),
        include_str!("lua/any_inspect.lua"),
    ];
    MUTEX_ACQUIRE = "mutex_acquire": [
        fragments!(damaged, probe_hash, hold_count, hold),
        shared!(fencing_token),
        shared!(mutex_acquire),
    ];
    MUTEX_RELEASE = "mutex_release": [fragments!(damaged, hold_count), shared!(mutex_release)];
    MUTEX_MIN_HOLD = "mutex_min_hold": [
        fragments!(errors, damaged, probe_hash, hold_count, publish),
        include_str!("lua/mutex_min_hold.lua"),
    ];
    MUTEX_FORCE_UNLOCK = "mutex_force_unlock": [
        fragments!(errors, damaged, probe_hash, hold_count, hold, publish),
        shared!(mutex_force_unlock),
    ];
    MUTEX_INSPECT = "mutex_inspect": [
        fragments!(damaged, probe_hash, hold_count, hold),
        include_str!("lua/mutex_inspect.lua"),
    ];
    RENEW = "renew": [
        fragments!(errors, probe_hash, hold_count, extend),
        include_str!("lua/renew.lua"),
    ];
    MULTI_ACQUIRE = "multi_acquire": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, hold),
        include_str!("lua/multi_acquire.lua"),
    ];
    TOKEN_RAISE = "token_raise": [
        fragments!(errors, damaged, blame, integer, token_expiry),
        include_str!("lua/token_raise.lua"),
    ];
    PLAIN_ACQUIRE = "plain_acquire": [
        fragments!(damaged),
        shared!(fencing_token),
        include_str!("lua/plain_acquire.lua"),
    ];
    PLAIN_RELEASE = "plain_release": [include_str!("lua/plain_release.lua")];
    PLAIN_MIN_HOLD = "plain_min_hold": [
        fragments!(errors, publish),
        include_str!("lua/plain_min_hold.lua"),
    ];
    PLAIN_RENEW = "plain_renew": [fragments!(errors, extend), include_str!("lua/plain_renew.lua")];
    PLAIN_FORCE_UNLOCK = "plain_force_unlock": [
        fragments!(errors, damaged, publish),
        include_str!("lua/plain_force_unlock.lua"),
    ];
    PLAIN_INSPECT = "plain_inspect": [
        fragments!(errors, damaged),
        include_str!("lua/plain_inspect.lua"),
    ];
    ELECTION_WRITE = "election_write": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, integer, publish),
        include_str!("lua/election_write.lua"),
    ];
    ELECTION_READ = "election_read": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, hold, integer),
        include_str!("lua/election_read.lua"),
    ];
    VALUE_ACQUIRE = "value_acquire": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, hold, read_value),
        shared!(fencing_token),
        function!("acquire_mutex(KEYS)", shared!(mutex_acquire)),
        include_str!("lua/value_acquire.lua"),
    ];
    VALUE_READ = "value_read": [
        fragments!(errors, damaged, blame, probe_hash, read_value),
        include_str!("lua/value_read.lua"),
    ];
    VALUE_WRITE = "value_write": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, publish),
        include_str!("lua/value_write.lua"),
    ];
    VALUE_RELEASE = "value_release": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, publish),
        include_str!("lua/value_release.lua"),
    ];
    RECORD_WRITE = "record_write": [
        fragments!(errors, probe_hash, time, format),
        include_str!("lua/record_write.lua"),
    ];
    RECORD_DELETE = "record_delete": [
        fragments!(probe_hash),
        include_str!("lua/record_delete.lua"),
    ];
    RECORD_READ = "record_read": [
        fragments!(errors, probe_hash, time, format),
        include_str!("lua/record_read.lua"),
    ];
    COUNT_READ = "count_read": [
        fragments!(damaged, integer, float, number),
        include_str!("lua/count_read.lua"),
    ];
    COUNT_PUT = "count_put": [
        fragments!(errors, damaged, blame, integer, idempotency, count_update, publish),
        include_str!("lua/count_put.lua"),
    ];
    SEMAPHORE_ACQUIRE = "semaphore_acquire": [
        fragments!(errors, damaged, blame, integer, acquire_result),
        include_str!("lua/semaphore_acquire.lua"),
    ];
    SEMAPHORE_UNDO = "semaphore_undo": [
        fragments!(errors, damaged, blame, integer, idempotency, acquire_result, publish),
        include_str!("lua/semaphore_undo.lua"),
    ];
    SEMAPHORE_ADD = "semaphore_add": [
        fragments!(errors, damaged, blame, idempotency, publish),
        include_str!("lua/semaphore_add.lua"),
    ];
    LATCH_COUNT_DOWN = "latch_count_down": [
        fragments!(errors, damaged, blame, integer, idempotency, count_update, publish),
        include_str!("lua/latch_count_down.lua"),
    ];
    JOB_READ = "job_read": [
        fragments!(errors, damaged, integer, float, number, time),
        include_str!("lua/job_read.lua"),
    ];
    JOB_CLAIM = "job_claim": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, integer, float, number),
        fragments!(job_record),
        include_str!("lua/job_claim.lua"),
    ];
    JOB_INSPECT = "job_inspect": [
        fragments!(errors, damaged, blame, hold_count, integer, float, number, time, job_record),
        include_str!("lua/job_inspect.lua"),
    ];
    JOB_UPDATE = "job_update": [
        fragments!(errors, damaged, blame, probe_hash, job_record),
        include_str!("lua/job_update.lua"),
    ];
    JOB_RESET = "job_reset": [
        fragments!(errors, damaged, blame, probe_hash, integer, float, number),
        include_str!("lua/job_reset.lua"),
    ];
    COUNTER_ADD = "counter_add": [
        fragments!(errors, damaged, blame),
        include_str!("lua/counter_add.lua"),
    ];
    FLOAT_ADD = "float_add": [
        fragments!(errors, damaged, float),
        include_str!("lua/float_add.lua"),
    ];
    COUNTER_REPLACE = "counter_replace": [
        fragments!(errors, damaged, integer, float, number),
        include_str!("lua/counter_replace.lua"),
    ];
    PERMIT_ACQUIRE = "permit_acquire": [
        shared!(permit_fragments),
        fragments!(time, format, publish),
        include_str!("lua/permit_acquire.lua"),
    ];
    PERMIT_RELEASE = "permit_release": [
        shared!(permit_fragments),
        fragments!(time, publish),
        include_str!("lua/permit_release.lua"),
    ];
    PERMIT_RENEW = "permit_renew": [
        fragments!(errors, time, format),
        include_str!("lua/permit_renew.lua"),
    ];
    PERMIT_INSPECT = "permit_inspect": [
        shared!(permit_fragments),
        fragments!(time),
        include_str!("lua/permit_inspect.lua"),
    ];
    PERMIT_SET = "permit_set": [
        shared!(permit_fragments),
        fragments!(format, publish),
        include_str!("lua/permit_set.lua"),
    ];
    PERMIT_DELETE = "permit_delete": [
        shared!(permit_fragments),
        include_str!("lua/permit_delete.lua"),
    ];
    RW_READ = "rw_read": [shared!(rw_fragments after rw_join), include_str!("lua/rw_read.lua")];
    RW_WRITE = "rw_write": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, hold, time, format),
        shared!(fencing_token),
        function!("acquire_mutex(KEYS, ARGV)", shared!(mutex_acquire)),
        include_str!("lua/rw_write.lua"),
    ];
    RW_WITHDRAW = "rw_withdraw": [
        fragments!(errors, damaged, blame, probe_hash, hold_count, publish, time, format),
        include_str!("lua/rw_withdraw.lua"),
    ];
    RW_UPGRADE = "rw_upgrade": [
        shared!(rw_fragments),
        shared!(fencing_token),
        include_str!("lua/rw_upgrade.lua"),
    ];
    RW_RELEASE = "rw_release": [
        shared!(rw_fragments after rw_leave),
        fragments!(publish),
        include_str!("lua/rw_release.lua"),
    ];
    RW_RENEW = "rw_renew": [shared!(rw_fragments), include_str!("lua/rw_renew.lua")];
    RW_FORCE_UNLOCK = "rw_force_unlock": [
        shared!(rw_fragments),
        fragments!(rw_fields, rw_hint, publish),
        include_str!("lua/rw_force_unlock.lua"),
    ];
    RW_INSPECT = "rw_inspect": [
        shared!(rw_fragments),
        fragments!(rw_fields),
        include_str!("lua/rw_inspect.lua"),
    ];
    FAIR_ACQUIRE = "fair_acquire": [
        shared!(fair_fragments),
        fragments!(hold_count, hold),
        shared!(fencing_token),
        function!("acquire_mutex(KEYS, ARGV)", shared!(mutex_acquire)),
        shared!(fair_queue),
        include_str!("lua/fair_acquire.lua"),
    ];
    FAIR_RELEASE = "fair_release": [
        shared!(fair_fragments),
        fragments!(hold_count, publish),
        function!("release_mutex(KEYS, ARGV)", shared!(mutex_release)),
        shared!(fair_queue),
        include_str!("lua/fair_release.lua"),
    ];
    FAIR_FORCE_UNLOCK = "fair_force_unlock": [
        shared!(fair_fragments),
        fragments!(hold_count, hold, publish),
        function!("force_unlock_mutex(KEYS, ARGV)", shared!(mutex_force_unlock)),
        shared!(fair_queue),
        include_str!("lua/fair_force_unlock.lua"),
    ];
    FAIR_HEARTBEAT = "fair_attend": [
        shared!(fair_fragments),
        fragments!(publish),
        shared!(fair_queue),
        include_str!("lua/fair_attend.lua"),
    ];
}
