//! The state of the clients and servers between two steps.

use std::array::from_fn;
use std::hash::{Hash, Hasher};

use crate::quorum_model::protocol::LEASE;

pub(crate) const SERVERS: usize = 3;
pub(crate) const CLIENTS: usize = 3;
/// Every permutation of the clients.
const PERMUTATIONS: [[usize; CLIENTS]; 6] = [
    [0, 1, 2],
    [0, 2, 1],
    [1, 0, 2],
    [1, 2, 0],
    [2, 0, 1],
    [2, 1, 0],
];

/// A client's grant from one server. Times are in ticks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Grant {
    None,
    /// The server has granted the lock, but the client does not count the grant yet.
    Pending {
        /// The remaining validity.
        left: u8,
        /// The server's remaining quarantine after a restart.
        quarantine: u8,
    },
    /// The grant counts toward the quorum for this long.
    Held(u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    Acquiring,
    /// The client acquired the lock. It may have lost it since.
    Acquired,
    /// The client crashed while it held the lock.
    Dead,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Client {
    pub(crate) phase: Phase,
    /// The client lost the lock, and another client has held it since.
    pub(crate) is_superseded: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Server {
    /// The holder on this server, and its remaining TTL in ticks.
    pub(crate) hold: Option<(usize, u8)>,
    /// The uptime in ticks, capped at [`LEASE`].
    pub(crate) uptime: u8,
    /// In the single-client model, whether the server restarted while the lock was held.
    pub(crate) has_restarted: bool,
    pub(crate) grants: [Grant; CLIENTS],
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct State {
    /// Whether mutual exclusion was violated. Such a state is terminal.
    pub(crate) is_broken: bool,
    pub(crate) clients: [Client; CLIENTS],
    pub(crate) servers: [Server; SERVERS],
}

impl Grant {
    /// Returns the grant one tick later.
    fn after_tick(self) -> Self {
        match self {
            Self::Pending { left, quarantine } if left > 1 => Self::Pending {
                left: left - 1,
                quarantine: quarantine.saturating_sub(1),
            },
            Self::Held(left) if left > 1 => Self::Held(left - 1),
            Self::None | Self::Pending { .. } | Self::Held(_) => Self::None,
        }
    }

    /// Encodes the grant in 4 bits.
    fn code(self) -> u64 {
        match self {
            Self::None => 0,
            Self::Pending { left, quarantine } => u64::from(left) << 2 | u64::from(quarantine),
            Self::Held(left) => u64::from(left),
        }
    }
}

impl Server {
    /// Encodes the server in 19 bits, with the clients permuted by `order`.
    fn code(&self, order: [usize; CLIENTS]) -> u64 {
        let mut code = match self.hold {
            Some((client, left)) => (order[client] as u64) << 2 | u64::from(left),
            None => 0,
        };
        code = code << 3 | u64::from(self.uptime) << 1 | u64::from(self.has_restarted);
        code <<= 4 * CLIENTS;
        for (grant, position) in self.grants.iter().zip(order) {
            code |= grant.code() << (4 * position);
        }
        code
    }
}

impl State {
    /// Creates a state with a free lock and no quarantined server. With `single_client`, all
    /// clients but the first are dead.
    pub(crate) fn new(single_client: bool) -> Self {
        let client = |client| Client {
            phase: if single_client && client > 0 {
                Phase::Dead
            } else {
                Phase::Acquiring
            },
            is_superseded: false,
        };
        let server = Server {
            hold: None,
            uptime: LEASE,
            has_restarted: false,
            grants: [Grant::None; CLIENTS],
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

    /// Returns the remaining ticks of each grant that the client counts.
    pub(crate) fn held(&self, client: usize) -> impl Iterator<Item = u8> {
        let grants = self.servers.iter().map(move |server| server.grants[client]);
        grants.filter_map(|grant| match grant {
            Grant::Held(left) => Some(left),
            Grant::None | Grant::Pending { .. } => None,
        })
    }

    pub(crate) fn tick(&mut self) {
        for server in &mut self.servers {
            let unexpired = server.hold.filter(|(_, left)| *left > 1);
            server.hold = unexpired.map(|(client, left)| (client, left - 1));
            server.uptime = LEASE.min(server.uptime + 1);
            server.grants = server.grants.map(Grant::after_tick);
        }
    }

    /// Renews with an immediate reply. A delayed reply would only leave a shorter lease.
    pub(crate) fn renew(&mut self, client: usize, server: usize, validity: u8) {
        let server = &mut self.servers[server];
        let grant = &mut server.grants[client];
        match &mut server.hold {
            Some((holder, ticks)) if *holder == client => {
                *ticks = LEASE;
                if let Grant::Pending { left, .. } | Grant::Held(left) = grant {
                    *left = validity;
                }
            }
            _ => *grant = Grant::None,
        }
    }

    pub(crate) fn release_on(&mut self, client: usize, server: usize) {
        let server = &mut self.servers[server];
        server.grants[client] = Grant::None;
        server.hold = server.hold.filter(|(holder, _)| *holder != client);
    }

    pub(crate) fn release(&mut self, client: usize) {
        for server in 0..SERVERS {
            self.release_on(client, server);
            self.servers[server].has_restarted = false;
        }
        self.clients[client] = Client {
            phase: Phase::Acquiring,
            is_superseded: false,
        };
    }

    /// Crashes the client. Its keys remain until they expire.
    pub(crate) fn crash(&mut self, client: usize) {
        for server in &mut self.servers {
            server.grants[client] = Grant::None;
        }
        self.clients[client].phase = Phase::Dead;
    }

    /// Restarts the server without its data.
    pub(crate) fn restart(&mut self, server: usize) {
        let server = &mut self.servers[server];
        (server.hold, server.uptime) = (None, 0);
    }

    /// Moves the server's clock forward by one lease.
    pub(crate) fn jump_clock(&mut self, server: usize) {
        let server = &mut self.servers[server];
        (server.hold, server.uptime) = (None, LEASE);
    }
}

/// Symmetry reduction: states that differ only by a permutation of clients or servers hash alike.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut least = u64::MAX;
        for order in PERMUTATIONS {
            let mut servers = self.servers.each_ref().map(|server| server.code(order));
            servers.sort_unstable();
            let mut code = servers[0] << 38 | servers[1] << 19 | servers[2];
            code <<= 2 * CLIENTS;
            for (client, position) in self.clients.iter().zip(order) {
                // Only a client in `Acquired` can be superseded, so the bits do not collide.
                let phase = client.phase as u64 | u64::from(client.is_superseded) << 1;
                code |= phase << (2 * position);
            }
            least = least.min(code);
        }
        (self.is_broken, least).hash(hasher);
    }
}
