//! A proxy between clients and a server, for faults at a chosen point.
//!
//! A fault is aimed at a request, and strikes it before the server sees it, half way, or once it
//! was executed:
//!
//! ```no_run
//! # async fn example(server: leasehold_test::Server) {
//! use leasehold_test::proxy::{Aim, Point, Proxy, Then};
//!
//! let proxy = Proxy::start(server.port()).await;
//! let client = leasehold::Client::connect(&proxy.url()).await.unwrap();
//! let fault = proxy.plan(Aim::script("mutex_release"), Point::AfterExecution, Then::Cut);
//! // … release a lock …
//! fault.fired().await;
//! # }
//! ```
//!
//! A reply is never taken out of a stream that goes on: what comes after it is kept back, too. Else
//! each later reply would answer the wrong request, which no client can notice.
//!
//! It reads the protocol, so it is for connections without TLS. Who listens to channels through it
//! must speak RESP3.

mod pass;
mod plan;
mod resp;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use plan::{Plan, Plans};

pub use pass::Pace;
pub use plan::{Aim, Fault, Point, Then};

/// One direction of the connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lane {
    /// From the clients to the server.
    Requests,
    /// From the server to the clients, with what is published.
    Replies,
}

/// An address that leads to a server. Dropping it cuts every connection.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    _accepting: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    target: AtomicU16,
    plans: Arc<Plans>,
    connections: Mutex<Connections>,
}

#[derive(Debug, Default)]
struct Connections {
    /// How new ones begin.
    requests: Pace,
    replies: Pace,
    made: Vec<Connection>,
}

/// A connection that was made. It may have ended.
#[derive(Debug)]
struct Connection {
    requests: watch::Sender<Pace>,
    replies: watch::Sender<Pace>,
    task: AbortHandle,
}

impl Proxy {
    /// Leads to the server on this port of the loopback interface.
    ///
    /// # Panics
    ///
    /// When no port can be had.
    pub async fn start(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a port can be had");
        let address = listener.local_addr().expect("a bound port is known");
        let shared = Arc::new(Shared {
            target: AtomicU16::new(port),
            plans: Arc::default(),
            connections: Mutex::default(),
        });
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(listener, Arc::clone(&shared)));
        Self {
            address,
            shared,
            _accepting: accepting,
        }
    }

    /// The URL for a client. Its first connection is for commands, the second one for
    /// announcements, made when it first waits.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{}/", self.address)
    }

    /// The port on 127.0.0.1 that the proxy listens on.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Strikes one request that is yet to come.
    pub fn plan(&self, aim: Aim, point: Point, then: Then) -> Fault {
        self.shared.plans.add(Plan::new(aim, point, then))
    }

    /// Answers one request by an error, such as `ERR not now`. The server does not see it.
    pub fn refuse(&self, aim: Aim, error: &str) -> Fault {
        self.shared.plans.add(Plan::refusal(aim, error))
    }

    /// From now on strikes one in so many requests at random, on all connections, but none that
    /// loads a script. Which ones, and how, depends on the seed and on the place of a request in
    /// its connection, on nothing else.
    pub fn disturb(&self, seed: u64, one_in: u64) {
        self.shared.plans.disturb(seed, one_in);
    }

    /// Forgets every fault that has not fired, and the random ones. What has fired stays as it is.
    pub fn calm(&self) {
        self.shared.plans.clear();
    }

    /// How one direction of all connections is from now on, of new ones, too.
    pub fn pace(&self, lane: Lane, pace: Pace) {
        let mut connections = self.shared.connections();
        match lane {
            Lane::Requests => connections.requests = pace,
            Lane::Replies => connections.replies = pace,
        }
        for connection in &connections.made {
            connection.pace(lane, pace);
        }
    }

    /// How one direction of one connection is from now on. The first that was made is 0.
    ///
    /// # Panics
    ///
    /// When there is no such connection.
    pub fn pace_of(&self, connection: usize, lane: Lane, pace: Pace) {
        self.shared.connections().made[connection].pace(lane, pace);
    }

    /// Cuts a connection. The first that was made is 0.
    ///
    /// # Panics
    ///
    /// When there is no such connection.
    pub fn cut(&self, connection: usize) {
        self.shared.connections().made[connection].task.abort();
    }

    /// Cuts every connection.
    pub fn cut_all(&self) {
        for connection in &self.shared.connections().made {
            connection.task.abort();
        }
    }

    /// How many connections were made.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.shared.connections().made.len()
    }

    /// New connections lead to another port from now on, or nowhere if it is 0; those that are
    /// there stay.
    pub fn point_at(&self, port: u16) {
        self.shared.target.store(port, Ordering::SeqCst);
    }
}

impl Shared {
    fn connections(&self) -> MutexGuard<'_, Connections> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    fn pace(&self, lane: Lane, pace: Pace) {
        match lane {
            Lane::Requests => self.requests.send_replace(pace),
            Lane::Replies => self.replies.send_replace(pace),
        };
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut passing = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let mut connections = shared.connections();
        let (requests, request_pace) = watch::channel(connections.requests);
        let (replies, reply_pace) = watch::channel(connections.replies);
        let (number, plans) = (connections.made.len(), Arc::clone(&shared.plans));
        let port = shared.target.load(Ordering::SeqCst);
        let task = passing.spawn(async move {
            // Where no server listens, the client sees the end of its connection.
            if let Ok(server) = TcpStream::connect(("127.0.0.1", port)).await {
                let _ = (client.set_nodelay(true), server.set_nodelay(true));
                pass::pass(number, plans, (request_pace, reply_pace), (client, server)).await;
            }
        });
        connections.made.push(Connection {
            requests,
            replies,
            task,
        });
    }
}
