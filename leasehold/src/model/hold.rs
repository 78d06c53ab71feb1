//! Who holds: the identity of one acquisition.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use super::Digits;
use crate::error::{Error, Result};

/// What the keys of all clients' records begin with.
pub(crate) const RECORDS: &str = "leasehold:client:";
/// How long the identity of a client is as text.
const CLIENT: usize = uuid::fmt::Hyphenated::LENGTH;
/// How many bits of a client's identity are 0, so that its permits have room for a number there.
const SERIAL: u32 = 40;

/// The random identity of one client, fresh for every client.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ClientId(uuid::Uuid);

impl ClientId {
    pub(crate) fn random() -> Self {
        Self::begin_of(uuid::Uuid::new_v4().as_u128())
    }

    /// What a permit and its client have in common.
    fn begin_of(id: u128) -> Self {
        Self(uuid::Uuid::from_u128(id >> SERIAL << SERIAL))
    }

    /// The identity of this client's acquisition number `serial`.
    pub(crate) fn hold(self, serial: u64) -> HoldId {
        // Every acquisition has one, so it is put together in place.
        let mut text = [b':'; CLIENT + 1 + Digits::MOST];
        self.0.hyphenated().encode_lower(&mut text);
        let digits = Digits::of(serial);
        let digits = digits.as_ref().as_bytes();
        let (from, end) = (CLIENT + 1, CLIENT + 1 + digits.len());
        text[from..end].copy_from_slice(digits);
        HoldId(str::from_utf8(&text[..end]).unwrap_or_default().into())
    }

    /// The identity of `count` permits of this client, which are its numbers from `serial` on.
    pub(crate) fn permits(self, serial: u64, count: u16) -> HoldId {
        let serial = u128::from(serial) % (1 << SERIAL);
        HoldId::of_permits(self.0.as_u128() | serial, count)
    }

    /// The client of a hold, if the hold's identity names one.
    pub(crate) fn of(hold: &HoldId) -> Option<Self> {
        if let Some(permits) = hold.permits() {
            // That of another library is random, and hardly ever looks like this.
            let client = Self::begin_of(permits.start);
            return Some(client).filter(|client| client.0.get_version_num() == 4);
        }
        let (client, _) = hold.as_str().split_once(':')?;
        uuid::Uuid::try_parse(client).ok().map(Self)
    }

    /// The key of what this client says of itself.
    pub(crate) fn record(self) -> String {
        format!("{RECORDS}{}", self.0)
    }

    /// Whether a key is that of a client's record.
    pub(crate) fn is_record(key: &str) -> bool {
        let client = key.strip_prefix(RECORDS);
        client.is_some_and(|client| uuid::Uuid::try_parse(client).is_ok())
    }
}

/// How many permits one hold may have. Each is an entry of its own at the store.
pub(crate) const MOST_PERMITS: u16 = 1000;

/// The unique ID of a hold, which is one acquisition of a lock.
///
/// The ID of a lock's hold has the form `uuid:number`. The ID of a [`Permit`](crate::Permit) is 32
/// hexadecimal digits. Permits that were acquired together share one ID: that of the first permit,
/// followed by `x` and the count.
///
/// A hold ID is not a secret, but any client that knows it can release the hold.
#[doc(alias = "LockId", alias = "permitId")]
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HoldId(Arc<str>);

impl HoldId {
    /// Returns the ID as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// A field that was found in a lock, whoever wrote it.
    pub(crate) fn found(field: &str) -> Self {
        Self(field.into())
    }

    /// The identity of `count` permits that follow each other.
    pub(crate) fn of_permits(first: u128, count: u16) -> Self {
        match count {
            1 => Self(format!("{first:032x}").into()),
            _ => Self(format!("{first:032x}x{count}").into()),
        }
    }

    /// The permits that are held by this identity; none if it is a hold of another kind.
    pub(crate) fn permits(&self) -> Option<Range<u128>> {
        let (first, count) = self.0.split_once('x').unwrap_or((&self.0, "1"));
        let count = count
            .parse()
            .ok()
            .filter(|n| (1..=MOST_PERMITS).contains(n))?;
        let first = u128::from_str_radix(first, 16).ok()?;
        let end = first.checked_add(count.into())?;
        (Self::of_permits(first, count) == *self).then_some(first..end)
    }

    /// Whether it has the form of a hold of a lock: `uuid:digits`, where digits may have a leading
    /// minus, as Java's thread ids do.
    pub(crate) fn is_of_lock(text: &str) -> bool {
        let Some((client, serial)) = text.split_once(':') else {
            return false;
        };
        let digits = serial.strip_prefix('-').unwrap_or(serial);
        let hyphenated = client.len() == CLIENT && uuid::Uuid::try_parse(client).is_ok();
        hyphenated && !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit())
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for HoldId {
    type Err = Error;

    /// Parses `uuid:number` or a permit ID. Returns [`Error::Config`] for any other string.
    fn from_str(text: &str) -> Result<Self> {
        let hold = Self(text.into());
        if Self::is_of_lock(text) || hold.permits().is_some() {
            return Ok(hold);
        }
        Err(Error::config(format!(
            "{text:?} is not a hold ID: expected uuid:number, or 32 hex digits for a permit"
        )))
    }
}

impl fmt::Display for HoldId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for HoldId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HoldId({})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_id_reads_back() {
        let hold = ClientId::random().hold(7);
        assert_eq!(hold.as_str().parse::<HoldId>().unwrap(), hold);
        assert!(
            "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:-12"
                .parse::<HoldId>()
                .is_ok()
        );
    }

    #[test]
    fn permits_of_one_hold_follow_each_other() {
        let client = ClientId::random();
        let one = client.permits(7, 1);
        assert_eq!(one.as_str().len(), 32);
        assert_eq!(one.permits().unwrap().count(), 1);
        let many = client.permits(9, MOST_PERMITS);
        assert_eq!(many.permits().unwrap().count(), 1000);
        assert_eq!(many.as_str().parse::<HoldId>().unwrap(), many);
        assert_eq!(ClientId::random().hold(7).permits(), None);
    }

    #[test]
    fn a_hold_of_any_kind_names_its_client() {
        let client = ClientId::random();
        for hold in [client.hold(7), client.permits(7, 1), client.permits(9, 3)] {
            assert_eq!(ClientId::of(&hold), Some(client), "{hold}");
        }
        let foreign = "7369787465656e2d62797465732d3137".parse().unwrap();
        assert_eq!(ClientId::of(&foreign), None);
    }

    #[test]
    fn other_text_is_no_hold_id() {
        for bad in [
            "71b96ce827464f0c9d6e0d7c1f3a5b1",
            "71B96CE827464F0C9D6E0D7C1F3A5B11",
            "71b96ce827464f0c9d6e0d7c1f3a5b11x1",
            "71b96ce827464f0c9d6e0d7c1f3a5b11x02",
            "71b96ce827464f0c9d6e0d7c1f3a5b11x1001",
            "ffffffffffffffffffffffffffffffffx2",
            "",
            "x",
            ":1",
            "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:",
            "a:1",
            "71b96ce827464f0c9d6e0d7c1f3a5b11:1",
            "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1x",
        ] {
            assert!(bad.parse::<HoldId>().is_err(), "{bad:?}");
        }
    }
}
