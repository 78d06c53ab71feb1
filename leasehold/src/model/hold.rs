//! The IDs of clients and holds.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use crate::error::{Error, Result};

/// The prefix of the keys of client records.
pub(crate) const RECORD_PREFIX: &str = "leasehold:client:";
/// The number of digits in `u64::MAX`.
const MAX_SERIAL_LEN: usize = 20;
/// How many low bits of a client ID are zero, leaving room for a permit's mark and serial number.
const ZERO_BITS: u32 = 40;
/// The size of that serial number. The two bits above it are the mark.
pub(crate) const SERIAL_BITS: u32 = 38;
const NO_RANDOMNESS: &str = "the operating system provides no random numbers";

/// The random ID of one client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ClientId(uuid::Uuid);

impl ClientId {
    /// The length of a formatted ID.
    pub(crate) const LENGTH: usize = uuid::fmt::Hyphenated::LENGTH;

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        uuid::Uuid::try_parse_ascii(text).ok().map(Self)
    }

    /// Asks the operating system: a forked process would inherit the state of a generator.
    #[expect(clippy::expect_used, reason = "no lock is safe without a unique ID")]
    pub(crate) fn random() -> Self {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect(NO_RANDOMNESS);
        let id = uuid::Builder::from_random_bytes(bytes).into_uuid();
        Self::from_prefix(id.as_u128())
    }

    /// Returns the client ID that a permit ID starts with.
    fn from_prefix(id: u128) -> Self {
        Self(uuid::Uuid::from_u128(id >> ZERO_BITS << ZERO_BITS))
    }

    /// Returns `true` if Leasehold has generated this ID. A random UUID does not end in ten zeros.
    pub(crate) fn is_leasehold(self) -> bool {
        self.0.get_version_num() == 4 && self == Self::from_prefix(self.0.as_u128())
    }

    /// Returns a number for a hold or a request. A copy of this process would repeat a sequence, or a generator.
    #[expect(clippy::expect_used, reason = "no lock is safe without a unique ID")]
    pub(crate) fn random_serial() -> u64 {
        // Redisson's thread IDs are signed.
        getrandom::u64().expect(NO_RANDOMNESS) >> 1
    }

    /// Returns the ID under which this client orders its writes for `hold`. Its copies have other holds.
    pub(crate) fn writer_for(self, hold: &HoldId) -> Self {
        let serial = u128::from(hold.serial().unwrap_or_default());
        Self(uuid::Uuid::from_u128(self.0.as_u128() ^ serial))
    }

    /// Returns the ID of this client's hold number `serial`.
    pub(crate) fn hold(self, serial: u64) -> HoldId {
        // Every acquire needs an ID, so build it with a single allocation.
        let mut text = [b':'; Self::LENGTH + 1 + MAX_SERIAL_LEN];
        self.0.hyphenated().encode_lower(&mut text);
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(serial).as_bytes();
        let (from, end) = (Self::LENGTH + 1, Self::LENGTH + 1 + digits.len());
        text[from..end].copy_from_slice(digits);
        HoldId(str::from_utf8(&text[..end]).unwrap_or_default().into())
    }

    /// Returns the ID of a hold of `count` permits with a `mark`, numbered from `serial`.
    pub(crate) fn permits(self, mark: u8, serial: u64, count: u16) -> HoldId {
        let mark = u128::from(mark) << SERIAL_BITS;
        let serial = u128::from(serial) % (1 << SERIAL_BITS);
        HoldId::of_permits(self.0.as_u128() | mark | serial, count)
    }

    /// Returns the client that a hold ID names, if any.
    pub(crate) fn of(hold: &HoldId) -> Option<Self> {
        if let Some(permits) = hold.permits() {
            // Other libraries' permit IDs are random, so few of them have this UUID version.
            let client = Self::from_prefix(permits.start);
            return Some(client).filter(|client| client.0.get_version_num() == 4);
        }
        let (client, _) = hold.as_str().split_once(':')?;
        Self::parse(client.as_bytes())
    }

    /// Returns the key of this client's record.
    pub(crate) fn record(self) -> String {
        format!("{RECORD_PREFIX}{}", self.0)
    }

    /// Returns `true` if `key` is the key of a client record.
    pub(crate) fn is_record(key: &str) -> bool {
        let client = key.strip_prefix(RECORD_PREFIX);
        client.is_some_and(|client| Self::parse(client.as_bytes()).is_some())
    }
}

/// Returns the mark of a permit ID, or 0 unless it starts like a client ID.
pub(crate) fn permit_mark(id: u128) -> u8 {
    let client = ClientId::from_prefix(id).0;
    if client.get_version_num() != 4 || client.get_variant() != uuid::Variant::RFC4122 {
        return 0;
    }
    (id >> SERIAL_BITS).to_le_bytes()[0] % 4
}

/// The most permits in one hold. Each is a separate entry in the store.
pub(crate) const MAX_PERMITS: u16 = 1000;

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

    /// Wraps a field that was read from a lock, without validating it.
    pub(crate) fn found(field: &str) -> Self {
        Self(field.into())
    }

    /// Returns the number that distinguishes this hold from the others of its client.
    pub(crate) fn serial(&self) -> Option<u64> {
        self.0.split_once(':')?.1.parse().ok()
    }

    /// Returns the ID that a lock has after this hold's release, until its minimum hold time ends:
    /// the same client with the number negated, which none of its holds uses.
    pub(crate) fn released(&self) -> Self {
        let released = if self.0.contains(":-") {
            self.0.replacen(":-", ":", 1)
        } else {
            self.0.replacen(':', ":-", 1)
        };
        Self(released.into())
    }

    /// Returns the ID of `count` consecutive permits.
    pub(crate) fn of_permits(first: u128, count: u16) -> Self {
        match count {
            1 => Self(format!("{first:032x}").into()),
            _ => Self(format!("{first:032x}x{count}").into()),
        }
    }

    /// Returns the permit IDs of this hold, or `None` if it is not a hold of permits.
    pub(crate) fn permits(&self) -> Option<Range<u128>> {
        let (first, count) = self.0.split_once('x').unwrap_or((&self.0, "1"));
        let count = count
            .parse()
            .ok()
            .filter(|n| (1..=MAX_PERMITS).contains(n))?;
        let first = u128::from_str_radix(first, 16).ok()?;
        let end = first.checked_add(count.into())?;
        (Self::of_permits(first, count) == *self).then_some(first..end)
    }

    /// Returns `true` if `text` has the form `uuid:digits`. The digits may have a minus sign, as
    /// Java's thread IDs do.
    pub(crate) fn is_lock_hold(text: &str) -> bool {
        let Some((client, serial)) = text.split_once(':') else {
            return false;
        };
        let digits = serial.strip_prefix('-').unwrap_or(serial);
        let hyphenated =
            client.len() == ClientId::LENGTH && ClientId::parse(client.as_bytes()).is_some();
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
        if Self::is_lock_hold(text) || hold.permits().is_some() {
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
    fn a_hold_id_round_trips() {
        let hold = ClientId::random().hold(7);
        assert_eq!(hold.as_str().parse::<HoldId>().unwrap(), hold);
        for serial in [0, 9, 10, 30_000, u64::MAX] {
            let client = ClientId::random();
            assert_eq!(client.hold(serial).as_str(), format!("{client}:{serial}"));
        }
        assert!(
            "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:-12"
                .parse::<HoldId>()
                .is_ok()
        );
    }

    #[test]
    fn the_permits_of_a_hold_are_consecutive() {
        let client = ClientId::random();
        let one = client.permits(2, 7, 1);
        assert_eq!(one.as_str().len(), 32);
        assert_eq!(one.permits().unwrap().count(), 1);
        let many = client.permits(2, 9, MAX_PERMITS);
        assert_eq!(many.permits().unwrap().count(), 1000);
        assert_eq!(many.as_str().parse::<HoldId>().unwrap(), many);
        assert_eq!(ClientId::random().hold(7).permits(), None);
    }

    #[test]
    fn a_hold_of_any_kind_names_its_client() {
        let client = ClientId::random();
        for hold in [
            client.hold(7),
            client.permits(2, 7, 1),
            client.permits(2, 9, 3),
        ] {
            assert_eq!(ClientId::of(&hold), Some(client), "{hold}");
        }
        let foreign = "7369787465656e2d62797465732d3137".parse().unwrap();
        assert_eq!(ClientId::of(&foreign), None);
    }

    #[test]
    fn invalid_hold_ids_are_rejected() {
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
