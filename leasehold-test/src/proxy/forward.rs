//! Forwards one proxied connection, with one pipe for requests and one for replies.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::plan::{Close, Plan, Plans, Point};
use super::resp;

/// How one direction of a connection forwards its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Flow {
    /// Immediately.
    #[default]
    Immediate,
    /// After the given delay.
    Delayed(Duration),
    /// At the given number of bytes per second.
    Throttled(u32),
    /// Not until the setting changes.
    Stopped,
}

/// The requests in flight, oldest first, each with the fault planned for its reply.
#[derive(Default)]
struct InFlight(Mutex<VecDeque<Option<Plan>>>);

impl InFlight {
    fn push(&self, plan: Option<Plan>) {
        self.lock().push_back(plan);
    }

    fn pop(&self) -> Option<Plan> {
        self.lock().pop_front().flatten()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Option<Plan>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Forwards traffic until one or both sides of the connection are closed.
pub(super) async fn forward(
    number: usize,
    plans: Arc<Plans>,
    (requests, replies): (watch::Receiver<Flow>, watch::Receiver<Flow>),
    (mut client, mut server): (TcpStream, TcpStream),
) {
    let in_flight = InFlight::default();
    let end = {
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let requests = Pipe::new(from_client, to_server, requests);
        let replies = Pipe::new(from_server, to_client, replies);
        tokio::select! {
            end = requests.forward_requests(number, &plans, &in_flight) => end,
            end = replies.forward_replies(&in_flight) => end,
        }
    };
    match end.unwrap_or(Close::Both) {
        Close::Both => {}
        Close::Client => {
            drop(client);
            drain(server).await;
        }
        Close::Server => {
            drop(server);
            drain(client).await;
        }
    }
}

/// Keeps the connection open and discards its input.
async fn drain(mut stream: TcpStream) {
    let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
}

struct Pipe<R, W> {
    from: R,
    to: W,
    flow: watch::Receiver<Flow>,
    /// Received bytes that do not form a complete frame yet.
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Pipe<R, W> {
    fn new(from: R, to: W, flow: watch::Receiver<Flow>) -> Self {
        Self {
            from,
            to,
            flow,
            buffer: BytesMut::new(),
        }
    }

    async fn forward_requests(
        mut self,
        connection: usize,
        plans: &Plans,
        in_flight: &InFlight,
    ) -> io::Result<Close> {
        let mut count = 0;
        while let Some(frames) = self.frames().await? {
            // Forward unaffected requests in one write, to preserve pipelining.
            let mut ready = Vec::new();
            for frame in frames {
                count += 1;
                match plans.fault_for(connection, count, &frame) {
                    Some(plan) if plan.point != Point::AfterExecution => {
                        let half = if plan.point == Point::HalfSent {
                            frame.len() / 2
                        } else {
                            0
                        };
                        ready.extend(&frame[..half]);
                        self.to.write_all(&ready).await?;
                        in_flight.push(None);
                        if let Some(end) = plan.fire().await {
                            return Ok(end);
                        }
                        ready = frame[half..].to_vec();
                    }
                    plan => {
                        ready.extend(plan.as_ref().map_or(&*frame, |plan| plan.request(&frame)));
                        in_flight.push(plan);
                    }
                }
            }
            self.to.write_all(&ready).await?;
        }
        // The server closes the connection after replying to the earlier requests.
        self.to.shutdown().await?;
        std::future::pending().await
    }

    async fn forward_replies(mut self, in_flight: &InFlight) -> io::Result<Close> {
        while let Some(frames) = self.frames().await? {
            let mut ready = Vec::new();
            for frame in frames {
                let popped = (!resp::is_message(&frame)).then(|| in_flight.pop());
                let Some(plan) = popped.flatten() else {
                    ready.extend(frame);
                    continue;
                };
                self.reply(&ready).await;
                if let Some(end) = plan.fire().await {
                    return Ok(end);
                }
                ready = plan.reply(frame);
            }
            self.reply(&ready).await;
        }
        Ok(Close::Both)
    }

    /// Ignores write errors, so that the server still receives the requests of a closed client.
    async fn reply(&mut self, frames: &[u8]) {
        let _ = self.to.write_all(frames).await;
    }

    /// Reads once, applies the delay, and returns the complete frames, or `None` at EOF.
    async fn frames(&mut self) -> io::Result<Option<Vec<Vec<u8>>>> {
        let read = self.from.read_buf(&mut self.buffer).await?;
        if read == 0 {
            return Ok(None);
        }
        self.wait(read).await;
        let frames = std::iter::from_fn(|| resp::take_frame(&mut self.buffer));
        Ok(Some(frames.collect()))
    }

    /// Waits for as long as the current setting delays `bytes` bytes.
    async fn wait(&mut self, bytes: usize) {
        let mut flow = self.flow.clone();
        loop {
            let time = match *flow.borrow_and_update() {
                Flow::Immediate => return,
                Flow::Delayed(time) => time,
                Flow::Throttled(speed) => Duration::from_secs(bytes as u64) / speed,
                Flow::Stopped => Duration::MAX,
            };
            tokio::select! {
                () = tokio::time::sleep(time) => return,
                Ok(()) = flow.changed() => {}
            }
        }
    }
}
