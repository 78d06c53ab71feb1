//! One connection through the proxy: a pipe for requests and a pipe for replies.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::plan::{End, Plan, Plans, Point};
use super::resp;

/// How one direction of a connection passes on what comes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Pace {
    /// At once.
    #[default]
    Free,
    /// So much later.
    Delayed(Duration),
    /// So many bytes a second.
    Slow(u32),
    /// Not before the pace changes.
    Stopped,
}

/// The requests without a reply, oldest first, each with what is planned for its reply.
#[derive(Default)]
struct Unanswered(Mutex<VecDeque<Option<Plan>>>);

impl Unanswered {
    fn asked(&self, plan: Option<Plan>) {
        self.lock().push_back(plan);
    }

    fn answered(&self) -> Option<Plan> {
        self.lock().pop_front().flatten()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Option<Plan>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes on everything until the connection ends, for both or for one of them.
pub(super) async fn pass(
    number: usize,
    plans: Arc<Plans>,
    (requests, replies): (watch::Receiver<Pace>, watch::Receiver<Pace>),
    (mut client, mut server): (TcpStream, TcpStream),
) {
    let unanswered = Unanswered::default();
    let end = {
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let requests = Pipe::new(from_client, to_server, requests);
        let replies = Pipe::new(from_server, to_client, replies);
        tokio::select! {
            end = requests.pass_requests(number, &plans, &unanswered) => end,
            end = replies.pass_replies(&unanswered) => end,
        }
    };
    match end.unwrap_or(End::Cut) {
        End::Cut => {}
        End::CutClient => {
            drop(client);
            ignore(server).await;
        }
        End::CutServer => {
            drop(server);
            ignore(client).await;
        }
    }
}

/// Stays connected, and says nothing.
async fn ignore(mut who: TcpStream) {
    let _ = tokio::io::copy(&mut who, &mut tokio::io::sink()).await;
}

struct Pipe<R, W> {
    from: R,
    to: W,
    pace: watch::Receiver<Pace>,
    /// What has come and is no whole frame yet.
    rest: Vec<u8>,
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Pipe<R, W> {
    fn new(from: R, to: W, pace: watch::Receiver<Pace>) -> Self {
        Self {
            from,
            to,
            pace,
            rest: Vec::new(),
        }
    }

    async fn pass_requests(
        mut self,
        connection: usize,
        plans: &Plans,
        unanswered: &Unanswered,
    ) -> io::Result<End> {
        let mut count = 0;
        while let Some(frames) = self.frames().await? {
            // What meets no fault goes on in one piece, as it came.
            let mut ready = Vec::new();
            for frame in frames {
                count += 1;
                match plans.judge(connection, count, &frame) {
                    Some(plan) if plan.point != Point::AfterExecution => {
                        let half = if plan.point == Point::HalfSent {
                            frame.len() / 2
                        } else {
                            0
                        };
                        ready.extend(&frame[..half]);
                        self.to.write_all(&ready).await?;
                        unanswered.asked(None);
                        if let Some(end) = plan.strike().await {
                            return Ok(end);
                        }
                        ready = frame[half..].to_vec();
                    }
                    plan => {
                        ready.extend(plan.as_ref().map_or(&*frame, |plan| plan.request(&frame)));
                        unanswered.asked(plan);
                    }
                }
            }
            self.to.write_all(&ready).await?;
        }
        // The server ends the connection when it has answered what came before.
        self.to.shutdown().await?;
        std::future::pending().await
    }

    async fn pass_replies(mut self, unanswered: &Unanswered) -> io::Result<End> {
        while let Some(frames) = self.frames().await? {
            let mut ready = Vec::new();
            for frame in frames {
                let answered = (!resp::is_message(&frame)).then(|| unanswered.answered());
                let Some(plan) = answered.flatten() else {
                    ready.extend(frame);
                    continue;
                };
                self.reply(&ready).await;
                if let Some(end) = plan.strike().await {
                    return Ok(end);
                }
                ready = plan.reply(frame);
            }
            self.reply(&ready).await;
        }
        Ok(End::Cut)
    }

    /// A client that is gone must not keep the server from what it was still sent.
    async fn reply(&mut self, frames: &[u8]) {
        let _ = self.to.write_all(frames).await;
    }

    /// The whole frames of what comes next, when their time has come. None at the end.
    async fn frames(&mut self) -> io::Result<Option<Vec<Vec<u8>>>> {
        let read = self.from.read_buf(&mut self.rest).await?;
        if read == 0 {
            return Ok(None);
        }
        self.wait(read).await;
        let (mut frames, mut begin) = (Vec::new(), 0);
        while let Some(length) = resp::frame(&self.rest[begin..]) {
            frames.push(self.rest[begin..begin + length].to_vec());
            begin += length;
        }
        self.rest.drain(..begin);
        Ok(Some(frames))
    }

    /// Lets as much time go by as so many bytes need.
    async fn wait(&mut self, bytes: usize) {
        let mut pace = self.pace.clone();
        loop {
            let time = match *pace.borrow_and_update() {
                Pace::Free => return,
                Pace::Delayed(time) => time,
                Pace::Slow(speed) => Duration::from_secs(bytes as u64) / speed,
                Pace::Stopped => Duration::MAX,
            };
            tokio::select! {
                () = tokio::time::sleep(time) => return,
                Ok(()) = pace.changed() => {}
            }
        }
    }
}
