//! A relay that lets a client process and its server run only in alternation.
//!
//! The cost of an op depends on the size of its batch, which normally depends on the relative speed
//! of the two processes. Here, each receives the other's output only once the other is idle.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command};
use std::time::Duration;

use tokio::task::block_in_place;
use tokio::time::Instant;

use crate::process;
use crate::run::BoxError;
use crate::server::Server;

const POLL_INTERVAL: Duration = Duration::from_micros(50);
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Lockstep {
    listener: TcpListener,
    upstream: Vec<SocketAddr>,
    server_pid: u32,
}

impl Lockstep {
    /// Listens on a free port of the loopback interface.
    pub(super) fn bind(server: &Server) -> Result<Self, BoxError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let url = redis::parse_redis_url(server.url()).ok_or("invalid server URL")?;
        Ok(Self {
            listener,
            upstream: url.socket_addrs(|| None)?,
            server_pid: server.pid().ok_or("the server is not a child process")?,
        })
    }

    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Starts the client, and relays its connections until it exits.
    pub(super) fn run(&self, client: &mut Command) -> Result<(), BoxError> {
        let mut client = client.spawn()?;
        let relayed = block_in_place(|| self.relay(&mut client));
        if relayed.is_err() {
            let _ = client.kill();
        }
        let status = client.wait()?;
        relayed?;
        if !status.success() {
            return Err(format!("the client under Valgrind failed with {status}").into());
        }
        Ok(())
    }

    fn relay(&self, client: &mut Child) -> Result<(), BoxError> {
        let deadline = Instant::now() + TIMEOUT;
        let mut connections = vec![];
        while client.try_wait()?.is_none() {
            wait_until_idle(client.id(), deadline)?;
            while let Ok((downstream, _)) = self.listener.accept() {
                let upstream = TcpStream::connect(&self.upstream[..])?;
                downstream.set_nodelay(true)?;
                upstream.set_nodelay(true)?;
                connections.push((downstream, upstream));
            }
            connections.retain(|(downstream, upstream)| forward(downstream, upstream).is_ok());
            wait_until_idle(self.server_pid, deadline)?;
            connections.retain(|(downstream, upstream)| forward(upstream, downstream).is_ok());
        }
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "tokio's timers are too coarse")]
fn wait_until_idle(pid: u32, deadline: Instant) -> Result<(), BoxError> {
    while Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
        // One check can miss a thread that another one wakes meanwhile.
        if process::is_idle(pid)? && process::is_idle(pid)? {
            return Ok(());
        }
    }
    Err(format!("the client under Valgrind did not finish within {TIMEOUT:?}").into())
}

/// Forwards the data that has arrived, in one write. Fails once the connection has ended.
fn forward(mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    let mut data = vec![];
    from.set_nonblocking(true)?;
    let read = from.read_to_end(&mut data);
    from.set_nonblocking(false)?;
    to.write_all(&data)?;
    match read {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(ErrorKind::UnexpectedEof.into()),
    }
}
