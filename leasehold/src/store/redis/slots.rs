//! The slots of a cluster: which one a key has, and which server has it. Pure values.

use std::collections::{BTreeMap, BTreeSet};

use crc::{CRC_16_XMODEM, Crc};
use redis::Value;

use super::dial::Address;
use super::reply::text;

/// How many slots every cluster has.
pub(super) const SLOTS: u16 = 16_384;

static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// The slot of a key or channel, by its text between the first braces.
pub(super) fn slot_of(key: &str) -> u16 {
    let tag = key
        .split_once('{')
        .and_then(|(_, rest)| rest.split_once('}'));
    let tag = tag.map(|(tag, _)| tag).filter(|tag| !tag.is_empty());
    CRC.checksum(tag.unwrap_or(key).as_bytes()) % SLOTS
}

/// Where clients are to go, by the ids of the servers. Without a host: to that of who says so.
pub(super) type Places = BTreeMap<String, Address>;

/// Reads what `CLUSTER SLOTS` says; nothing from a server that does not let us ask.
pub(super) fn places(reply: &Value) -> Places {
    let items = |value: &Value| match value {
        Value::Array(items) => items.clone(),
        _ => vec![],
    };
    let servers = items(reply)
        .into_iter()
        .flat_map(|range| items(&range).into_iter().skip(2));
    let place = |server: Value| match items(&server).as_slice() {
        [host, Value::Int(port), id, ..] => {
            let (host, port) = (text(host), u16::try_from(*port).ok()?);
            // Clients are to use the name, and there is none.
            (host != "?").then(|| (text(id), Address { host, port }))
        }
        _ => None,
    };
    servers.filter_map(place).collect()
}

/// Which server has each slot, as one or several servers say it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Slots {
    /// By the last slot of each range: its first slot, who has it, and the epoch of that claim.
    ranges: BTreeMap<u16, (u16, Address, u64)>,
    /// All servers of the cluster, replicas too.
    pub(super) known: BTreeSet<Address>,
    /// Slots that are on their way from one server to another.
    pub(super) open: BTreeSet<u16>,
}

impl Slots {
    /// Reads what `CLUSTER NODES` says; `asked` is who said it, which may not know its own address.
    pub(super) fn read(text: &str, places: &Places, asked: &Address) -> Self {
        let mut slots = Self::default();
        for line in text.lines() {
            let fields: Vec<_> = line.split(' ').collect();
            let [id, place, flags, _, _, _, epoch, _, claims @ ..] = fields.as_slice() else {
                continue;
            };
            let mut address = places.get(*id).cloned().unwrap_or_else(|| address(place));
            if address.host.is_empty() {
                address.host.clone_from(&asked.host);
            }
            let epoch = epoch.parse().unwrap_or(0);
            slots.known.insert(address.clone());
            if !flags.split(',').any(|flag| flag == "master") {
                continue;
            }
            for claim in claims {
                // In brackets stands what is on its way: `[slot->-node]` at its present master.
                let open = claim
                    .strip_prefix('[')
                    .and_then(|rest| rest.split_once("->-"));
                if let Some(Ok(slot)) = open.map(|(slot, _)| slot.parse()) {
                    slots.open.insert(slot);
                }
                let (first, last) = claim.split_once('-').unwrap_or((claim, claim));
                if let (Ok(first), Ok(last)) = (first.parse(), last.parse()) {
                    slots.claim((first, last), &address, epoch);
                }
            }
        }
        slots
    }

    /// Adds what another server says. Of two claims the later one counts.
    pub(super) fn merge(&mut self, other: &Self) {
        for (&last, (first, address, epoch)) in &other.ranges {
            self.claim((*first, last), address, *epoch);
        }
        self.known.extend(other.known.iter().cloned());
        self.open.extend(&other.open);
    }

    /// Takes a range for a server, but for what others have by a later claim.
    fn claim(&mut self, (first, last): (u16, u16), address: &Address, epoch: u64) {
        if first > last || last >= SLOTS {
            return;
        }
        let overlapping: Vec<_> = self
            .ranges
            .range(first..)
            .map(|(&end, (begin, ..))| (*begin, end))
            .take_while(|&(begin, _)| begin <= last)
            .collect();
        let mut free = first;
        for (begin, end) in overlapping {
            let Some((_, owner, claimed)) = self.ranges.remove(&end) else {
                continue;
            };
            if claimed >= epoch {
                if free < begin {
                    self.ranges
                        .insert(begin - 1, (free, address.clone(), epoch));
                }
                self.ranges.insert(end, (begin, owner, claimed));
                free = end + 1;
                continue;
            }
            if begin < first {
                self.ranges
                    .insert(first - 1, (begin, owner.clone(), claimed));
            }
            if end > last {
                self.ranges.insert(end, (last + 1, owner, claimed));
            }
        }
        if free <= last {
            self.ranges.insert(last, (free, address.clone(), epoch));
        }
    }

    /// One slot has moved, as its former server says.
    pub(super) fn moved(&mut self, slot: u16, address: &Address) {
        self.known.insert(address.clone());
        let epoch = self.ranges.range(slot..).next();
        let epoch = epoch.map_or(0, |(_, (_, _, epoch))| *epoch);
        self.claim((slot, slot), address, epoch + 1);
    }

    pub(super) fn server(&self, slot: u16) -> Option<&Address> {
        let (_, (first, address, _)) = self.ranges.range(slot..).next()?;
        (*first <= slot).then_some(address)
    }

    /// Whether every slot has a master.
    pub(super) fn is_complete(&self) -> bool {
        let lengths = self
            .ranges
            .iter()
            .map(|(last, (first, ..))| last - first + 1);
        lengths.sum::<u16>() == SLOTS
    }

    /// Everybody who has a slot.
    /// A slot of each server that has any.
    pub(super) fn samples(&self) -> Vec<u16> {
        let mut samples = BTreeMap::new();
        for (first, (_, address, _)) in &self.ranges {
            samples.entry(address).or_insert(*first);
        }
        samples.into_values().collect()
    }

    pub(super) fn servers(&self) -> BTreeSet<&Address> {
        self.ranges
            .values()
            .map(|(_, address, _)| address)
            .collect()
    }
}

/// Reads `ip:port@bus,name`, of which the name counts if there is one: for a server of which
/// nobody says where clients are to go.
fn address(place: &str) -> Address {
    let (place, names) = place.split_once(',').unwrap_or((place, ""));
    let place = place.split('@').next().unwrap_or_default();
    let (ip, port) = place.rsplit_once(':').unwrap_or((place, ""));
    let name = names.split(',').next().unwrap_or_default();
    let host = if ["", "?"].contains(&name) { ip } else { name };
    Address {
        host: host.to_owned(),
        port: port.parse().unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> Address {
        let host = "10.0.0.1".to_owned();
        Address { host, port }
    }

    const NODES: &str = "\
07c3 10.0.0.1:1@11001 slave e7d1 0 142 4 connected
67ed 10.0.0.1:2@11002 master - 0 142 2 connected 5461-10922 [5461->-07c3]
292f :3@11003,db3.example master - 0 142 3 connected 10923-16383
e7d1 10.0.0.1:4@11004,,tls-port=0 myself,master - 0 0 1 connected 0-5460
";

    #[test]
    fn keys_have_the_slots_that_servers_give_them() {
        for (key, slot) in [("foo", 12_182), ("{foo}x", 12_182), ("a{foo}", 12_182)] {
            assert_eq!(slot_of(key), slot, "{key}");
        }
        assert_eq!(slot_of("123456789"), 12_739);
        assert_eq!(slot_of("{}x"), CRC.checksum(b"{}x") % SLOTS);
    }

    fn read(text: &str) -> Slots {
        Slots::read(text, &Places::new(), &at(9))
    }

    #[test]
    fn clients_go_where_they_are_sent_whatever_names_there_are() {
        let word = |word: &str| Value::BulkString(word.into());
        let server = |host, port, id| Value::Array(vec![host, Value::Int(port), word(id)]);
        let range = |server| Value::Array(vec![Value::Int(0), Value::Int(1), server]);
        let said = Value::Array(vec![
            range(server(word("10.0.0.3"), 33, "292f")),
            range(server(Value::Nil, 22, "67ed")),
            range(server(word("?"), 44, "e7d1")),
        ]);
        let slots = Slots::read(NODES, &places(&said), &at(9));
        for (slot, host, port) in [
            (16_383, "10.0.0.3", 33),
            (5_461, "10.0.0.1", 22),
            (0, "10.0.0.1", 4),
        ] {
            let found = slots.server(slot).unwrap();
            assert_eq!((found.host.as_str(), found.port), (host, port), "{slot}");
        }
        assert!(places(&Value::Nil).is_empty());
    }

    #[test]
    fn a_server_says_who_has_which_slots() {
        let slots = read(NODES);
        assert_eq!(slots.server(0), Some(&at(4)));
        assert_eq!(slots.server(5_460), Some(&at(4)));
        assert_eq!(slots.server(5_461), Some(&at(2)));
        let third = slots.server(16_383).unwrap();
        assert_eq!((third.host.as_str(), third.port), ("db3.example", 3));
        assert_eq!(slots.servers().len(), 3);
        assert!(slots.is_complete() && !read(&NODES.replace("0-5460", "1-5460")).is_complete());
        assert_eq!(slots.open, BTreeSet::from([5_461]));
        assert_eq!(Slots::default().server(1), None);
    }

    #[test]
    fn of_two_claims_the_later_one_counts() {
        let mut slots = read(NODES);
        let claim = |epoch, range| {
            let line = format!("1 10.0.0.1:7@1 master - 0 0 {epoch} connected {range}\n");
            read(&line)
        };
        slots.merge(&claim(1, "5000-6000"));
        assert_eq!(slots.server(5_500), Some(&at(2)), "an old claim");
        slots.merge(&claim(9, "5000-6000"));
        for (slot, port) in [(4_999, 4), (5_000, 7), (6_000, 7), (6_001, 2)] {
            assert_eq!(slots.server(slot), Some(&at(port)), "{slot}");
        }
        slots.merge(&read(NODES));
        assert_eq!(slots.server(5_000), Some(&at(7)), "an old claim came late");
        slots.moved(5_500, &at(8));
        for (slot, port) in [(5_499, 7), (5_500, 8), (5_501, 7)] {
            assert_eq!(slots.server(slot), Some(&at(port)), "{slot}");
        }
    }
}
