//! Names of locks, and the names derived from them.

use std::fmt;
use std::sync::Arc;

use super::HoldId;
use crate::error::{Error, Result};

/// What the key of a semaphore's permits ends with.
const PERMITS: &str = "timeout";
/// What the channel of a latch begins with.
const LATCH: &str = "redisson_countdownlatch__channel__{";

/// The name of a lock as the server sees it: any text whose braces keep its keys in one slot.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Name(Arc<str>);

impl Name {
    /// Checks a name.
    ///
    /// A name without braces is wrapped in a hash tag wherever a sibling name is derived. A name
    /// with an opening brace keeps its own tag, so that tag must be usable.
    pub(crate) fn new(text: &str) -> Result<Self> {
        if text.is_empty() {
            return Err(Error::config("the name must not be empty"));
        }
        match (text.find('{'), text.contains('}')) {
            (None, false) => Ok(Self(text.into())),
            (Some(open), _) if tag_after(text, open).is_some() => Ok(Self(text.into())),
            _ => Err(Error::config(format!(
                "the name {text:?} has an empty or unbalanced hash tag; remove the braces, or use \
                 one tag as in a{{b}}c"
            ))),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// The part that decides the slot: the text between the first braces, else the whole name.
    pub(crate) fn tag(&self) -> &str {
        self.0
            .find('{')
            .and_then(|open| tag_after(&self.0, open))
            .unwrap_or(&self.0)
    }

    /// `prefix:{name}`, or `prefix:name` where the name has braces of its own.
    pub(crate) fn prefixed(&self, prefix: &str) -> String {
        if self.0.contains('{') {
            [prefix, ":", &self.0].concat()
        } else {
            [prefix, ":{", &self.0, "}"].concat()
        }
    }

    /// `{name}:suffix`, or `name:suffix` where the name has braces of its own.
    fn suffixed(&self, suffix: &str) -> String {
        if self.0.contains('{') {
            [&self.0, ":", suffix].concat()
        } else {
            ["{", &self.0, "}:", suffix].concat()
        }
    }

    /// The channel on which a released mutex is announced.
    pub(crate) fn mutex_channel(&self) -> String {
        self.prefixed("redisson_lock__channel")
    }

    /// The channel on which a released lock of the plain format is announced.
    pub(crate) fn plain_channel(&self) -> String {
        self.prefixed("leasehold_plain")
    }

    /// The channel on which a release of either side of a read-write lock is announced.
    pub(crate) fn rw_channel(&self) -> String {
        self.prefixed("redisson_rwlock")
    }

    /// The channel on which a semaphore says how many permits it has.
    pub(crate) fn semaphore_channel(&self) -> String {
        self.prefixed("redisson_sc")
    }

    /// The list of those who wait for a fair lock.
    pub(crate) fn line_key(&self) -> String {
        self.prefixed("redisson_lock_queue")
    }

    /// The key that holds the permits that are out, each with its end.
    pub(crate) fn permits_key(&self) -> String {
        self.suffixed(PERMITS)
    }

    /// The names whose [`permits_key`](Self::permits_key) this may be: braces around the whole name
    /// may be its own.
    pub(crate) fn of_permits(key: &str) -> impl Iterator<Item = String> {
        let named = key
            .strip_suffix(PERMITS)
            .and_then(|key| key.strip_suffix(':'));
        let bare = named.and_then(|name| name.strip_prefix('{')?.strip_suffix('}'));
        let bare = bare.filter(|name| !name.contains(['{', '}']));
        named.into_iter().chain(bare).map(str::to_owned)
    }

    /// The channel on which a latch is announced. Wrapped whatever braces the name has, as there.
    pub(crate) fn latch_channel(&self) -> String {
        [LATCH, &self.0, "}"].concat()
    }

    /// Whether a channel has another slot than the lock that it is of: that of a latch whose name
    /// has braces of its own.
    pub(crate) fn is_cross_slot(channel: &str) -> bool {
        let name = channel.strip_prefix(LATCH);
        name.is_some_and(|name| name.contains('{'))
    }

    /// The key that remembers what came of one request.
    pub(crate) fn once_key(&self, request: &HoldId) -> String {
        [&self.prefixed("leasehold_once"), ":", request.as_str()].concat()
    }

    /// What the keys of all read holds of this lock begin with: `{name}:`, or `name:` where the
    /// name has braces of its own.
    pub(crate) fn read_holds(&self) -> String {
        match self.0.contains('{') {
            true => [&self.0, ":"].concat(),
            false => ["{", &self.0, "}:"].concat(),
        }
    }

    /// The key that holds the newest fencing token of this lock.
    pub(crate) fn token_key(&self) -> String {
        self.prefixed("redisson_lock_token")
    }

    /// The same as the name of a number.
    pub(crate) fn of_tokens(&self) -> Self {
        Self(self.token_key().into())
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
    fn siblings_share_the_hash_tag() {
        let plain = Name::new("foo").unwrap();
        assert_eq!(plain.mutex_channel(), "redisson_lock__channel:{foo}");
        assert_eq!(plain.plain_channel(), "leasehold_plain:{foo}");
        assert_eq!(plain.token_key(), "redisson_lock_token:{foo}");
        assert_eq!(plain.permits_key(), "{foo}:timeout");
        assert_eq!(plain.semaphore_channel(), "redisson_sc:{foo}");
        assert_eq!(plain.rw_channel(), "redisson_rwlock:{foo}");
        assert_eq!(plain.read_holds(), "{foo}:");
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
        assert_eq!(tagged.read_holds(), "app:{u1}:lock:");
        assert_eq!(tagged.tag(), "u1");
    }

    #[test]
    fn names_that_break_their_slot_are_refused() {
        for bad in ["", "{x", "{}x", "a}b", "}{", "{}{a}"] {
            assert!(matches!(Name::new(bad), Err(Error::Config(_))), "{bad:?}");
        }
        for good in ["a", "a:b:c", "{a}", "x{a}y{", "{a}}", " ", "\u{1F512}"] {
            assert!(Name::new(good).is_ok(), "{good:?}");
        }
    }
}
