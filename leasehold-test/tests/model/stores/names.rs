//! The names that one sequence of steps uses.

use leasehold_test::Random;

use crate::inputs::{self, Relation, SideKey, Texts};

/// The keys of a fair queue: the waiters, their timeout scores and their heartbeat deadlines.
const QUEUE_KEYS: [SideKey; 3] = [SideKey::Queue, SideKey::Timeouts, SideKey::Heartbeats];
/// The side keys that may also be used as a name. A token differs between stores, so a client must
/// not read it as a number.
const LOOK_ALIKES: [SideKey; 7] = [
    SideKey::Queue,
    SideKey::Timeouts,
    SideKey::Heartbeats,
    SideKey::Clients,
    SideKey::Newest,
    SideKey::Writers,
    SideKey::Permits,
];

#[derive(Clone, Debug)]
pub(super) struct Names {
    pub(super) lock: String,
    /// A name that derives from `lock`.
    pub(super) related: String,
    /// Two names with one hash tag.
    pub(super) same_slot: [String; 2],
    pub(super) number: String,
}

impl Names {
    pub(super) fn new(random: &mut Random, texts: &mut Texts) -> Self {
        let relation = match random.between(0, 4) {
            0 => Relation::Similar,
            1 => Relation::SideKey(*random.one_of(&LOOK_ALIKES)),
            _ => Relation::Braces,
        };
        let text = texts.next(random);
        let lock = match relation {
            Relation::Braces => text,
            _ => inputs::name_with(random, &text),
        };
        let tag = format!("{{{}}}", inputs::text(random));
        Self {
            related: relation.apply(random, &lock),
            lock,
            same_slot: [format!("1{tag}"), format!("{tag}{}", inputs::text(random))],
            number: format!("2{}", inputs::name(random)),
        }
    }

    pub(super) fn locks(&self) -> [&String; 4] {
        let [first, second] = &self.same_slot;
        [&self.lock, &self.related, first, second]
    }

    /// Returns the names of semaphores, latches and counters. Two are also those of locks.
    pub(super) fn numbers(&self) -> [&String; 3] {
        [&self.number, &self.same_slot[1], &self.lock]
    }

    pub(super) fn all(&self) -> Vec<String> {
        let all = self.locks().into_iter().chain([&self.number]);
        all.cloned().collect()
    }

    pub(super) fn side_key(&self, key: SideKey) -> String {
        key.of(&self.lock)
    }

    pub(super) fn queue_keys(&self) -> [String; 3] {
        QUEUE_KEYS.map(|key| self.side_key(key))
    }
}
