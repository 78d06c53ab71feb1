//! Lock names, and the keys and channels derived from them.

use std::fmt;
use std::sync::Arc;

use super::HoldId;
use crate::error::{Error, Result};

/// The suffix of the key of a semaphore's acquired permits.
const PERMITS_SUFFIX: &str = "timeout";
/// The suffix of the key of a job's run record.
const RUNS_SUFFIX: &str = "leasehold_runs";
/// The suffixes of the keys of a mutex's value and holder record.
const VALUE_SUFFIX: &str = "leasehold_value";
const HOLDER_SUFFIX: &str = "leasehold_holder";
/// The prefix of a key that stores the result of a request.
const IDEMPOTENCY_PREFIX: &str = "leasehold_once";
/// The prefix of a latch's channel.
const LATCH_PREFIX: &str = "redisson_countdownlatch__channel__{";

/// The key of a lock: any string whose braces keep all derived keys in one hash slot.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Name(Arc<str>);

impl Name {
    /// Validates a name.
    ///
    /// A name without braces is wrapped in a hash tag wherever a sibling name is derived. A name
    /// with an opening brace keeps its own tag, so that tag must be usable.
    pub(crate) fn new(text: &str) -> Result<Self> {
        Self::from_shared(text.into())
    }

    pub(crate) fn from_shared(text: Arc<str>) -> Result<Self> {
        if text.is_empty() {
            return Err(Error::invalid(&["name"], "the name must not be empty"));
        }
        // Every acquire checks its name. The compiler vectorizes a loop without an early exit.
        let has_brace = text
            .bytes()
            .fold(false, |has, byte| has | matches!(byte, b'{' | b'}'));
        if !has_brace {
            return Ok(Self(text));
        }
        match text.find('{') {
            Some(open) if tag_after(&text, open).is_some() => Ok(Self(text)),
            _ => Err(Error::invalid(
                &["name"],
                format!(
                    "the name {text:?} has an empty or unbalanced hash tag; remove the braces, or \
                     use one tag as in a{{b}}c; in Rust, pass outside text through `escape_name`"
                ),
            )),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the hash tag: the part between the first braces, or else the whole name.
    pub(crate) fn tag(&self) -> &str {
        self.0
            .find('{')
            .and_then(|open| tag_after(&self.0, open))
            .unwrap_or(&self.0)
    }

    /// Returns `prefix:{name}`, or `prefix:name` if the name has a hash tag.
    pub(crate) fn prefixed(&self, prefix: &str) -> String {
        self.prefixed_parts(prefix).concat()
    }

    fn prefixed_parts<'a>(&'a self, prefix: &'a str) -> [&'a str; 4] {
        if self.0.contains('{') {
            [prefix, ":", &self.0, ""]
        } else {
            [prefix, ":{", &self.0, "}"]
        }
    }

    /// Returns `{name}:suffix`, or `name:suffix` if the name has a hash tag.
    fn suffixed(&self, suffix: &str) -> String {
        if self.0.contains('{') {
            [&self.0, ":", suffix].concat()
        } else {
            ["{", &self.0, "}:", suffix].concat()
        }
    }

    /// Returns the channel on which the release of a mutex is published.
    pub(crate) fn mutex_channel(&self) -> String {
        self.mutex_channel_parts().concat()
    }

    /// Returns that channel without an allocation.
    pub(crate) fn mutex_channel_parts(&self) -> [&str; 4] {
        self.prefixed_parts("redisson_lock__channel")
    }

    /// Returns the channel on which the release of a plain lock is published.
    pub(crate) fn plain_channel(&self) -> String {
        self.prefixed("leasehold_plain")
    }

    /// Returns the channel on which the release of a read or write lock is published.
    pub(crate) fn rw_channel(&self) -> String {
        self.prefixed("redisson_rwlock")
    }

    /// Returns the channel on which a semaphore's available count is published.
    pub(crate) fn semaphore_channel(&self) -> String {
        self.prefixed("redisson_sc")
    }

    /// Returns the channel on which a change of an election's leader record is published.
    pub(crate) fn leader_channel(&self) -> String {
        self.mutex_channel() + ":leader"
    }

    /// Returns the key of an election's leader record.
    pub(crate) fn leader_key(&self) -> String {
        self.suffixed("leasehold_leader")
    }

    /// Returns the key that records a job's last claimed period.
    pub(crate) fn job_key(&self) -> String {
        self.suffixed("leasehold_job")
    }

    /// Returns the key that records a job's recent runs.
    pub(crate) fn runs_key(&self) -> String {
        self.record_key(RUNS_SUFFIX)
    }

    /// Returns the key that shows that the store has had the claim of a job's successful run.
    pub(crate) fn success_marker_key(&self) -> String {
        self.record_key("leasehold_seen")
    }

    /// Returns the key of a mutex's value.
    pub(crate) fn value_key(&self) -> String {
        self.record_key(VALUE_SUFFIX)
    }

    /// Returns the key that names the holder of a mutex until its orderly release.
    pub(crate) fn holder_key(&self) -> String {
        self.record_key(HOLDER_SUFFIX)
    }

    /// Returns that key as a name, which has the lock's hash tag.
    pub(crate) fn holder_record(&self) -> Self {
        Self(self.holder_key().into())
    }

    /// Unlike the older keys, the result differs for `x` and `{x}`.
    fn record_key(&self, suffix: &str) -> String {
        let mark = if self.0.contains('{') { "tagged_" } else { "" };
        self.suffixed(mark) + suffix
    }

    /// Returns `true` if `key` has the form of a run record, a value or a holder record.
    pub(crate) fn is_record_key(key: &str) -> bool {
        let suffixes = [RUNS_SUFFIX, VALUE_SUFFIX, HOLDER_SUFFIX];
        let start = suffixes.iter().find_map(|suffix| key.strip_suffix(suffix));
        start.is_some_and(|start| start.ends_with("}:") || start.ends_with(":tagged_"))
    }

    /// Returns `x` if this name is `{x}`.
    pub(crate) fn without_braces(&self) -> Option<&str> {
        let bare = self.0.strip_prefix('{')?.strip_suffix('}')?;
        Some(bare).filter(|bare| !bare.contains(['{', '}']))
    }

    /// Returns `{x}` for `x`, and `x` for `{x}`. The two share most of their side keys.
    pub(crate) fn alias(&self) -> Option<Self> {
        if self.0.contains('{') {
            self.without_braces().map(|bare| Self(bare.into()))
        } else {
            Some(Self(["{", &self.0, "}"].concat().into()))
        }
    }

    /// Returns the number with which permit IDs tell this name from its [`alias`](Self::alias), or
    /// 0 if it has none.
    pub(crate) fn permit_mark(&self) -> u8 {
        if !self.0.contains('{') {
            1
        } else if self.without_braces().is_some() {
            2
        } else {
            0
        }
    }

    /// Returns the key of a fair lock's queue.
    pub(crate) fn queue_key(&self) -> String {
        self.prefixed("redisson_lock_queue")
    }

    /// Returns the key of the times at which Redisson evicts the waiters of a fair lock.
    pub(crate) fn timeouts_key(&self) -> String {
        self.prefixed("redisson_lock_timeout")
    }

    /// Returns the key of the times at which the heartbeats of a fair lock's waiters expire.
    pub(crate) fn heartbeats_key(&self) -> String {
        self.prefixed("leasehold_waiting")
    }

    /// Returns the key of a semaphore's acquired permits.
    pub(crate) fn permits_key(&self) -> String {
        self.suffixed(PERMITS_SUFFIX)
    }

    /// Returns the names whose [`permits_key`](Self::permits_key) may be `key`. There can be two,
    /// because braces around the whole name may be part of it.
    pub(crate) fn of_permits(key: &str) -> impl Iterator<Item = String> {
        let named = key
            .strip_suffix(PERMITS_SUFFIX)
            .and_then(|key| key.strip_suffix(':'));
        let bare = named.and_then(|name| name.strip_prefix('{')?.strip_suffix('}'));
        let bare = bare.filter(|name| !name.contains(['{', '}']));
        named.into_iter().chain(bare).map(str::to_owned)
    }

    /// Returns the names of the locks whose holds may be stored at `key`.
    pub(crate) fn of_key(key: &str) -> impl Iterator<Item = Self> {
        let names = std::iter::once(key.to_owned()).chain(Self::of_permits(key));
        names.filter_map(|name| Self::new(&name).ok())
    }

    /// Returns the channel of a latch. As in Redisson, it adds braces even if the name has some.
    pub(crate) fn latch_channel(&self) -> String {
        [LATCH_PREFIX, &self.0, "}"].concat()
    }

    /// Returns `true` if a channel is in a different slot than its lock, which happens only for a
    /// latch whose name has a hash tag.
    pub(crate) fn is_cross_slot(channel: &str) -> bool {
        let name = channel.strip_prefix(LATCH_PREFIX);
        name.is_some_and(|name| name.contains('{'))
    }

    /// Returns the key that stores the result of `request`.
    pub(crate) fn idempotency_key(&self, request: &HoldId) -> String {
        [&self.prefixed(IDEMPOTENCY_PREFIX), ":", request.as_str()].concat()
    }

    /// Returns the key that says whether an adopter or crash recovery has taken over `hold`.
    pub(crate) fn custody_key(&self, hold: &HoldId) -> Self {
        Self(format!("{}:custody", self.idempotency_key(hold)).into())
    }

    /// Returns `true` if `key` is an [`idempotency_key`](Self::idempotency_key) of this name.
    pub(crate) fn has_idempotency_key(&self, key: &str) -> bool {
        let request = key.strip_prefix(&self.prefixed(IDEMPOTENCY_PREFIX));
        request.is_some_and(|request| request.starts_with(':'))
    }

    /// Returns the prefix of the lease keys of read holds: `{name}:`, or `name:` if the name has a
    /// hash tag.
    pub(crate) fn lease_key_prefix(&self) -> String {
        self.suffixed("")
    }

    /// Returns the key of the hash that says which foreign readers maintain lease keys.
    pub(crate) fn clients_key(&self) -> String {
        self.suffixed("leasehold_clients")
    }

    /// Returns the key in which scripts keep the hint of a crowded read-write lock.
    pub(super) fn hint_key(&self) -> String {
        self.suffixed("leasehold_newest")
    }

    /// Returns the key in which the waiting writers of a read-write lock record their intent.
    pub(crate) fn write_intents_key(&self) -> String {
        self.suffixed("leasehold_writers")
    }

    /// Returns the key of this lock's fencing token counter.
    pub(crate) fn token_key(&self) -> String {
        self.prefixed("redisson_lock_token")
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

fn tag_after(text: &str, open: usize) -> Option<&str> {
    let rest = &text[open + 1..];
    rest.find('}')
        .filter(|&close| close > 0)
        .map(|close| &rest[..close])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_names_share_the_hash_tag() {
        let plain = Name::new("foo").unwrap();
        assert_eq!(plain.mutex_channel(), "redisson_lock__channel:{foo}");
        assert_eq!(plain.plain_channel(), "leasehold_plain:{foo}");
        assert_eq!(plain.token_key(), "redisson_lock_token:{foo}");
        assert_eq!(plain.permits_key(), "{foo}:timeout");
        assert_eq!(plain.semaphore_channel(), "redisson_sc:{foo}");
        assert_eq!(plain.rw_channel(), "redisson_rwlock:{foo}");
        assert_eq!(plain.lease_key_prefix(), "{foo}:");
        assert_eq!(plain.tag(), "foo");
        let tagged = Name::new("app:{u1}:lock").unwrap();
        assert_eq!(
            tagged.mutex_channel(),
            "redisson_lock__channel:app:{u1}:lock"
        );
        assert_eq!(
            tagged.latch_channel(),
            "redisson_countdownlatch__channel__{app:{u1}:lock}"
        );
        assert!(Name::is_cross_slot(&tagged.latch_channel()));
        assert!(!Name::is_cross_slot(&tagged.mutex_channel()));
        assert!(!Name::is_cross_slot(&plain.latch_channel()));
        assert_eq!(tagged.permits_key(), "app:{u1}:lock:timeout");
        assert_eq!(tagged.lease_key_prefix(), "app:{u1}:lock:");
        assert_eq!(tagged.tag(), "u1");
    }

    #[test]
    fn names_with_a_broken_hash_tag_are_rejected() {
        for bad in ["", "{x", "{}x", "a}b", "}{", "{}{a}"] {
            assert!(matches!(Name::new(bad), Err(Error::Config(_))), "{bad:?}");
        }
        for good in ["a", "a:b:c", "{a}", "x{a}y{", "{a}}", " ", "\u{1F512}"] {
            assert!(Name::new(good).is_ok(), "{good:?}");
        }
    }
}
