//! Where everybody stands between two steps.

use std::array::from_fn;
use std::hash::{Hash, Hasher};

use crate::quorum_model::protocol::LEASE;

pub(crate) const SERVERS: usize = 3;
pub(crate) const CLIENTS: usize = 3;
/// Every order of the clients.
const ORDERS: [[usize; CLIENTS]; 6] = [
    [0, 1, 2],
    [0, 2, 1],
    [1, 0, 2],
    [1, 2, 0],
    [2, 0, 1],
    [2, 1, 0],
];

/// What a client has of a server. Numbers are in ticks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Nothing,
    /// The server has given the lock, and that does not count yet.
    Given {
        /// For how long it may be relied upon.
        left: u8,
        /// For how long the server may still have forgotten somebody else.
        doubt: u8,
    },
    /// It counts for so long.
    Held(u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    Wants,
    /// It was given the lock. It may have lost it since.
    Has,
    /// It died while it had the lock.
    Dead,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Client {
    pub(crate) phase: Phase,
    /// It has lost the lock, and somebody else has had it since.
    pub(crate) is_late: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Server {
    /// Who has the lock here, and for how many ticks.
    pub(crate) hold: Option<(usize, u8)>,
    /// For how many ticks it has been up, as far as that matters.
    pub(crate) up: u8,
    /// It has forgotten the lock of a client that is alone.
    pub(crate) has_forgotten: bool,
    pub(crate) parts: [Part; CLIENTS],
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct State {
    /// Two have had the lock at a time. What comes then does not matter.
    pub(crate) is_broken: bool,
    pub(crate) clients: [Client; CLIENTS],
    pub(crate) servers: [Server; SERVERS],
}

impl Part {
    /// The same a tick later.
    fn later(self) -> Self {
        match self {
            Self::Given { left, doubt } if left > 1 => Self::Given {
                left: left - 1,
                doubt: doubt.saturating_sub(1),
            },
            Self::Held(left) if left > 1 => Self::Held(left - 1),
            Self::Nothing | Self::Given { .. } | Self::Held(_) => Self::Nothing,
        }
    }

    /// A number of four bits.
    fn code(self) -> u64 {
        match self {
            Self::Nothing => 0,
            Self::Given { left, doubt } => u64::from(left) << 2 | u64::from(doubt),
            Self::Held(left) => u64::from(left),
        }
    }
}

impl Server {
    /// A number of nineteen bits, for clients in this order.
    fn code(&self, order: [usize; CLIENTS]) -> u64 {
        let mut code = match self.hold {
            Some((client, left)) => (order[client] as u64) << 2 | u64::from(left),
            None => 0,
        };
        code = code << 3 | u64::from(self.up) << 1 | u64::from(self.has_forgotten);
        code <<= 4 * CLIENTS;
        for (part, place) in self.parts.iter().zip(order) {
            code |= part.code() << (4 * place);
        }
        code
    }
}

impl State {
    /// Nobody has anything, and the servers have been up for long. Beside one that is alone, all
    /// are dead.
    pub(crate) fn new(is_alone: bool) -> Self {
        let client = |client| Client {
            phase: match is_alone && client > 0 {
                true => Phase::Dead,
                false => Phase::Wants,
            },
            is_late: false,
        };
        let server = Server {
            hold: None,
            up: LEASE,
            has_forgotten: false,
            parts: [Part::Nothing; CLIENTS],
        };
        Self {
            is_broken: false,
            clients: from_fn(client),
            servers: [server; SERVERS],
        }
    }

    pub(crate) fn broken() -> Self {
        Self {
            is_broken: true,
            ..Self::new(false)
        }
    }

    /// For how many ticks each server counts that the client has.
    pub(crate) fn held(&self, client: usize) -> impl Iterator<Item = u8> {
        let parts = self.servers.iter().map(move |server| server.parts[client]);
        parts.filter_map(|part| match part {
            Part::Held(left) => Some(left),
            Part::Nothing | Part::Given { .. } => None,
        })
    }

    pub(crate) fn tick(&mut self) {
        for server in &mut self.servers {
            let lasting = server.hold.filter(|(_, left)| *left > 1);
            server.hold = lasting.map(|(client, left)| (client, left - 1));
            server.up = LEASE.min(server.up + 1);
            server.parts = server.parts.map(Part::later);
        }
    }

    /// The server is asked and its answer heard at once: later, less would be left of the lease.
    pub(crate) fn renew(&mut self, client: usize, server: usize, validity: u8) {
        let server = &mut self.servers[server];
        let part = &mut server.parts[client];
        match &mut server.hold {
            Some((holder, ticks)) if *holder == client => {
                *ticks = LEASE;
                if let Part::Given { left, .. } | Part::Held(left) = part {
                    *left = validity;
                }
            }
            _ => *part = Part::Nothing,
        }
    }

    pub(crate) fn give_back(&mut self, client: usize, server: usize) {
        let server = &mut self.servers[server];
        server.parts[client] = Part::Nothing;
        server.hold = server.hold.filter(|(holder, _)| *holder != client);
    }

    pub(crate) fn leave(&mut self, client: usize) {
        for server in 0..SERVERS {
            self.give_back(client, server);
            self.servers[server].has_forgotten = false;
        }
        self.clients[client] = Client {
            phase: Phase::Wants,
            is_late: false,
        };
    }

    /// What servers have for it stays until the leases end.
    pub(crate) fn die(&mut self, client: usize) {
        for server in &mut self.servers {
            server.parts[client] = Part::Nothing;
        }
        self.clients[client].phase = Phase::Dead;
    }

    /// The server restarts.
    pub(crate) fn forget(&mut self, server: usize) {
        let server = &mut self.servers[server];
        (server.hold, server.up) = (None, 0);
    }

    /// The clock of the server steps forward by a lease.
    pub(crate) fn jump(&mut self, server: usize) {
        let server = &mut self.servers[server];
        (server.hold, server.up) = (None, LEASE);
    }
}

/// States that differ only in who is who count as one.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut least = u64::MAX;
        for order in ORDERS {
            let mut servers = self.servers.each_ref().map(|server| server.code(order));
            servers.sort_unstable();
            let mut code = servers[0] << 38 | servers[1] << 19 | servers[2];
            code <<= 2 * CLIENTS;
            for (client, place) in self.clients.iter().zip(order) {
                // Only who has been given the lock can be late.
                let phase = client.phase as u64 | u64::from(client.is_late) << 1;
                code |= phase << (2 * place);
            }
            least = least.min(code);
        }
        (self.is_broken, least).hash(hasher);
    }
}
