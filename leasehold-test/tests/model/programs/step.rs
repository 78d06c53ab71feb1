//! The steps of a program, and their random generation.

use leasehold_test::Random;

use crate::inputs::{self, Relation, SideKey};

/// A kind of lock or number, as a user chooses it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Primitive {
    Mutex,
    Fenced,
    Plain,
    Fair,
    Reentrant,
    Multi,
    RedLock,
    ReadWrite,
    Permits,
    Semaphore,
    Latch,
    Counter,
    FloatCounter,
    Bytes,
    Json,
    Election,
    Job,
}

impl Primitive {
    /// One primitive for each way in which the key of a name can be stored.
    const KEY_FORMATS: [Self; 4] = [Self::Mutex, Self::Plain, Self::ReadWrite, Self::Counter];

    pub(super) fn side_keys(self) -> &'static [SideKey] {
        match self {
            Self::Fenced => &[SideKey::Token],
            Self::Fair => &[SideKey::Queue, SideKey::Timeouts, SideKey::Heartbeats],
            Self::ReadWrite => &[SideKey::Clients, SideKey::Newest, SideKey::Writers],
            Self::Permits => &[SideKey::Permits],
            Self::Bytes | Self::Json => &[SideKey::Value, SideKey::Holder],
            Self::Election => &[SideKey::Token, SideKey::Leader],
            Self::Job => &[SideKey::Claim, SideKey::Runs],
            _ => &[],
        }
    }

    pub(super) fn is_number(self) -> bool {
        matches!(
            self,
            Self::Semaphore | Self::Latch | Self::Counter | Self::FloatCounter
        )
    }

    /// Returns the pairs of names to try: a relation, and the primitive of the second name.
    pub(super) fn neighbors(self) -> Vec<(Relation, Self)> {
        let mut neighbors = vec![(Relation::Similar, self), (Relation::Braces, self)];
        let side_keys = self.side_keys().iter().copied().map(Relation::SideKey);
        for relation in side_keys.chain([Relation::Braces]) {
            neighbors.extend(Self::KEY_FORMATS.map(|format| (relation, format)));
        }
        neighbors
    }
}

/// The value of a `json` mutex.
pub(super) type Document = (f64, f32, i64, String);

/// The arguments of a step. Each primitive uses those that it can.
#[derive(Clone, Debug)]
pub(super) struct Data {
    /// Selects among the calls that fit the action.
    pub(super) choice: u64,
    pub(super) text: String,
    pub(super) bytes: Vec<u8>,
    pub(super) integer: i64,
    pub(super) float: f64,
}

impl Data {
    fn new(random: &mut Random) -> Self {
        Self {
            choice: random.between(0, 12),
            text: inputs::text(random),
            bytes: inputs::bytes(random),
            integer: inputs::integer(random),
            float: inputs::float(random),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "any `f32` will do")]
    pub(super) fn document(&self) -> Document {
        let single = self.float.fract() as f32;
        (self.float, single, self.integer, self.text.clone())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Tries to acquire a lock, or changes a number.
    Acquire,
    /// Starts to acquire a lock, and releases its holders once the call waits.
    Wait,
    /// Writes, upgrades or extends through one of the name's guards.
    Use,
    Release,
    Read,
    /// Force-unlocks a lock, or deletes a number or record.
    Reset,
    Status,
    List,
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    /// The index of the name.
    pub(super) name: usize,
    pub(super) primitive: Primitive,
    pub(super) action: Action,
    /// Whether to use the client with the prefix, if the name has that prefix.
    pub(super) is_prefixed: bool,
    pub(super) data: Data,
}

/// Returns steps on as many names as there are `primitives`.
pub(super) fn random_steps(random: &mut Random, primitives: &[Primitive]) -> Vec<Step> {
    let step = |_| {
        let name = inputs::index(random, primitives.len());
        let mut primitive = primitives[name];
        let action = match random.between(0, 24) {
            0..8 => Action::Acquire,
            8 | 9 => Action::Wait,
            10..14 => Action::Use,
            14..17 => Action::Release,
            17..19 => Action::Read,
            19..21 => Action::Reset,
            21 => Action::Status,
            22 => Action::List,
            _ => {
                // A client that uses the name for another kind of lock.
                primitive =
                    *random.one_of(&[Primitive::Mutex, Primitive::Plain, Primitive::ReadWrite]);
                Action::Acquire
            }
        };
        Step {
            name,
            primitive,
            action,
            is_prefixed: random.between(0, 2) == 0,
            data: Data::new(random),
        }
    };
    (0..leasehold_test::iterations(40, 120)).map(step).collect()
}
