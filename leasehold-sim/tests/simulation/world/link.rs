//! The conditions that slow down or stop connections.

use std::fmt;
use std::time::Duration;

use leasehold_sim::sim::Host;
use leasehold_sim::sim::socket::ConnectionId;

/// A cluster node also listens on its port plus this.
pub(super) const CLUSTER_BUS_OFFSET: u16 = 10_000;

/// One end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Node {
    Client(Host),
    /// The server with this port.
    Server(u16),
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(host) => host.fmt(f),
            Self::Server(port) => write!(f, ":{port}"),
        }
    }
}

/// A set of connections, including those that are opened later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Connection(ConnectionId),
    Host(Host),
    /// The connections of a host to the server with this port.
    Link(Host, u16),
    /// Replication, and the connections of sentinels and of the cluster bus.
    BetweenServers,
    /// Those of them between the two servers with these ports.
    Between(u16, u16),
}

impl Scope {
    pub(super) fn contains(self, id: ConnectionId, dialer: Node, server: u16) -> bool {
        match self {
            Self::Connection(connection) => connection == id,
            Self::Host(host) => dialer == Node::Client(host),
            Self::Link(host, port) => dialer == Node::Client(host) && server == port,
            Self::Between(one, other) => {
                let ends = (dialer, server % CLUSTER_BUS_OFFSET);
                ends == (Node::Server(one), other) || ends == (Node::Server(other), one)
            }
            Self::BetweenServers => matches!(dialer, Node::Server(_)),
        }
    }
}

/// What happens to both directions of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    /// Adds this time to a round trip.
    Delay(Duration),
    /// Limits each connection to this many bytes per second.
    Rate(u32),
    /// Limits all connections together, which take turns.
    SharedRate(u32),
    /// Nothing arrives until the effect ends, and then everything does.
    Silence,
}

pub(super) struct Condition {
    pub(super) scope: Scope,
    pub(super) effect: Effect,
    /// With a shared rate, when each direction can send its next segment.
    pub(super) free_at: [Duration; 2],
}
