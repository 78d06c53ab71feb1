//! Assembles arrays and maps from their items, so that the decoder parses each byte once.
//!
//! `resp-rs` starts an incomplete aggregate over after each read, which takes quadratic time.

use super::value::Value;

const MAX_DEPTH: usize = 128;
/// Each item takes 32 bytes of memory, but as few as three on the wire.
const MAX_ITEMS: usize = 4_000_000;

/// The first line of an aggregate that has items.
pub(super) struct Header {
    kind: Kind,
    items: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Array,
    Push,
    Map,
    /// It only describes the value that follows it.
    Attribute,
}

impl Header {
    /// Returns the header at the start of `input`, and its length.
    pub(super) fn parse(input: &[u8]) -> Option<(Self, usize)> {
        let (kind, items_per_entry) = match input.first()? {
            b'*' | b'~' => (Kind::Array, 1),
            b'>' => (Kind::Push, 1),
            b'%' => (Kind::Map, 2),
            b'|' => (Kind::Attribute, 2),
            _ => return None,
        };
        let end = input.windows(2).position(|pair| pair == b"\r\n")?;
        let entries: usize = str::from_utf8(&input[1..end]).ok()?.parse().ok()?;
        let items = entries.saturating_mul(items_per_entry);
        (items > 0).then_some((Self { kind, items }, end + 2))
    }
}

/// The incomplete aggregates of one reply.
#[derive(Default)]
pub(super) struct Aggregates {
    /// The outermost is first.
    open: Vec<(Header, Vec<Value>)>,
    /// How many items the headers of this reply have announced.
    items: usize,
}

impl Aggregates {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Starts an aggregate, or returns the limit that it exceeds.
    pub(super) fn open(&mut self, header: Header) -> Result<(), &'static str> {
        let earlier = if self.is_empty() { 0 } else { self.items };
        self.items = earlier.saturating_add(header.items);
        if self.items > MAX_ITEMS {
            return Err("it has more than 4 million items");
        } else if self.open.len() == MAX_DEPTH {
            return Err("it is nested more than 128 deep");
        }
        self.open.push((header, vec![]));
        Ok(())
    }

    /// Adds an item to the innermost aggregate. Returns the reply if that is now complete.
    pub(super) fn add(&mut self, mut value: Value) -> Option<Value> {
        while let Some((header, items)) = self.open.last_mut() {
            items.push(value);
            if items.len() < header.items {
                return None;
            }
            let (header, items) = self.open.pop()?;
            value = match header.kind {
                Kind::Array => Value::Array(items),
                Kind::Push => Value::Push(items),
                Kind::Map => {
                    let mut items = items.into_iter();
                    Value::Map(std::iter::from_fn(|| items.next().zip(items.next())).collect())
                }
                Kind::Attribute => return None,
            };
        }
        Some(value)
    }
}
