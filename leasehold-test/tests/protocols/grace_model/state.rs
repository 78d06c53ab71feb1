//! The state of the servers, witnesses and clients. Every time is a number of ticks.

use std::hash::{Hash, Hasher};

/// The server that is the master in each epoch.
pub(super) const MASTERS: [usize; 3] = [0, 1, 0];
pub(super) const EPOCHS: usize = MASTERS.len();
pub(super) const WITNESSES: usize = 3;

/// What a client concludes from a successful reply.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Claim {
    NewHold,
    Renewal,
    /// Counts as early as a renewal, but needs no valid lease. Only flaws make this claim.
    Unfounded,
}

/// A request whose reply the client has not judged yet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Request {
    pub(super) server: usize,
    pub(super) claim: Claim,
    /// What remains of the requested lease, which counts from when the request was sent.
    pub(super) lease: u8,
    /// The script of an acquire has yet to run.
    pub(super) is_in_transit: bool,
    /// A bit for each epoch that a flawed client has found confirmed too early.
    pub(super) confirmed: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Client {
    /// How much longer it relies on the lock.
    pub(super) lease: u8,
    /// The TTL of its key on each server, or 0.
    pub(super) keys: [u8; 2],
    pub(super) request: Option<Request>,
    /// A bit for each epoch whose age a flawed client no longer reads on its connection.
    pub(super) trusted: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct State {
    pub(super) clients: [Client; 2],
    /// The age of each scope that its server's marker has started.
    pub(super) ages: [Option<u8>; EPOCHS],
    /// The epoch of each witness, highest first. Without witnesses, all are the latest promotion.
    pub(super) witnesses: [usize; WITNESSES],
    /// For how long each epoch has been superseded, up to one tick more than the slack.
    pub(super) superseded: [Option<u8>; EPOCHS],
    /// For how long the first client has known each master's replication ID, up to the slack.
    pub(super) id_ages: [Option<u8>; EPOCHS],
    /// Whether the witnesses give run IDs since the first failover.
    pub(super) has_run_ids: bool,
    /// Whether two processes have the name of that failover's master.
    pub(super) is_replaced: bool,
}

impl Client {
    fn pack(&self) -> u64 {
        let request = self.request.map_or(0, |request| {
            u64::from(request.lease)
                | (request.server as u64) << 4
                | (request.claim as u64) << 8
                | u64::from(request.is_in_transit) << 12
                | u64::from(request.confirmed) << 16
        });
        let [first, second] = self.keys;
        request << 32
            | u64::from(u32::from_le_bytes([
                self.lease,
                first,
                second,
                self.trusted,
            ]))
    }
}

/// The checker identifies a state by its hash. This one ignores the order of the clients, which are
/// alike, and is much faster than a derived one in a debug build.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let (one, other) = (self.clients[0].pack(), self.clients[1].pack());
        let pack = |[a, b, c]: [Option<u8>; EPOCHS]| {
            let none = u8::MAX;
            let bytes = [a.unwrap_or(none), b.unwrap_or(none), c.unwrap_or(none), 0];
            u64::from(u32::from_le_bytes(bytes))
        };
        let [a, b, c] = self.witnesses;
        hasher.write_u64(one.min(other));
        hasher.write_u64(one.max(other));
        hasher.write_u64(pack(self.ages) << 32 | pack(self.superseded));
        let flags = usize::from(self.has_run_ids) << 1 | usize::from(self.is_replaced);
        hasher.write_u64(pack(self.id_ages) << 32 | (flags << 12 | a << 8 | b << 4 | c) as u64);
    }
}
