//! A TCP proxy that adds a fixed delay to each round trip, or answers one kind of request itself.
//!
//! The proxy uses threads because tokio's timers round up to a whole millisecond. It applies the
//! entire delay to replies and pub/sub messages. To the server, that is indistinguishable from half
//! the delay in each direction.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use tokio::time::Instant;

use crate::figures::Latency;
use crate::run::BoxError;
use crate::server::Server;

/// The number of samples in a round-trip measurement.
const PINGS: usize = 25;

/// A running proxy. It stops accepting connections on drop.
#[derive(Debug)]
pub(super) struct Proxy {
    url: String,
    address: SocketAddr,
    stopped: Arc<AtomicBool>,
}

/// The reply to each request that contains `name`. Nothing else may be in flight at that time.
#[derive(Clone)]
pub(super) struct Answer {
    pub(super) name: String,
    pub(super) reply: Arc<[u8]>,
}

impl Answer {
    fn matches(&self, request: &[u8]) -> bool {
        let name = self.name.as_bytes();
        request.windows(name.len()).any(|part| part == name)
    }
}

impl Proxy {
    /// Starts a proxy for `server` on a free port of the loopback interface.
    pub(super) fn start(server: &Server, delay: Duration) -> Result<Self, BoxError> {
        Self::start_with(server, delay, None)
    }

    /// Starts a proxy without a delay that sends `answer` in place of `server`.
    pub(super) fn answering(server: &Server, answer: Answer) -> Result<Self, BoxError> {
        Self::start_with(server, Duration::ZERO, Some(answer))
    }

    fn start_with(
        server: &Server,
        delay: Duration,
        answer: Option<Answer>,
    ) -> Result<Self, BoxError> {
        let url = redis::parse_redis_url(server.url()).filter(|url| url.scheme() == "redis");
        let mut url = url.ok_or("this scenario requires a redis:// URL")?;
        let upstream = url.socket_addrs(|| Some(6379))?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        url.set_ip_host(address.ip())
            .and_then(|()| url.set_port(Some(address.port())))
            .map_err(|()| "the server URL has no host")?;
        let stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&stopped);
        thread::spawn(move || {
            let clients = listener.incoming().map_while(Result::ok);
            for client in clients.take_while(|_| !stop.load(Ordering::SeqCst)) {
                if let Err(error) = forward(client, &upstream, delay, answer.clone()) {
                    eprintln!("the proxy cannot forward a connection: {error}");
                }
            }
        });
        Ok(Self {
            url: url.into(),
            address,
            stopped,
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the median round-trip time of `PING` through the proxy in milliseconds.
    pub(super) async fn round_trip(&self) -> Result<f64, BoxError> {
        let server = Server::at(self.url.clone()).await?;
        let samples = tokio::spawn(async move {
            let mut samples = vec![];
            for _ in 0..PINGS {
                let start = Instant::now();
                server.ping().await?;
                samples.push(start.elapsed().as_secs_f64() * 1e3);
            }
            Ok::<_, BoxError>(samples)
        });
        Ok(Latency::of(samples.await??).p50.ok_or("no PING samples")?)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        // Wake the thread that is blocked in `accept`.
        let _ = TcpStream::connect(self.address);
    }
}

/// Spawns the threads that forward one connection until either side closes it.
#[expect(clippy::disallowed_methods, reason = "sleeps on a dedicated thread")]
fn forward(
    mut client: TcpStream,
    upstream: &[SocketAddr],
    delay: Duration,
    answer: Option<Answer>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(upstream)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut client_reader, mut server_writer) = (client.try_clone()?, server.try_clone()?);
    let mut client_writer = client.try_clone()?;
    thread::spawn(move || {
        read_chunks(&mut client_reader, |chunk| match &answer {
            Some(answer) if answer.matches(chunk) => client_writer.write_all(&answer.reply).is_ok(),
            _ => server_writer.write_all(chunk).is_ok(),
        });
        let _ = server_writer.shutdown(Shutdown::Both);
    });
    // Reading and writing on separate threads keeps one reply's delay from adding to the next.
    let (sender, replies) = mpsc::channel();
    thread::spawn(move || {
        read_chunks(&mut server, |chunk| {
            let due = Instant::now() + delay;
            sender.send((due, chunk.to_vec())).is_ok()
        });
    });
    thread::spawn(move || {
        for (due, chunk) in replies {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if client.write_all(&chunk).is_err() {
                break;
            }
        }
        let _ = client.shutdown(Shutdown::Both);
    });
    Ok(())
}

/// Passes received data to `consume` until it returns `false` or the stream ends.
fn read_chunks(stream: &mut TcpStream, mut consume: impl FnMut(&[u8]) -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        if !consume(&buffer[..length]) {
            break;
        }
    }
}
