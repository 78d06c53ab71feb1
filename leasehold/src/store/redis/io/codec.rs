//! Turns requests into the bytes to write, and the values that arrive into their replies.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use smallvec::{SmallVec, smallvec};
use tokio::sync::mpsc;

use super::early_wait::{Acknowledgment, EarlyWait, Wait};
use super::merge::{Entry, Mergeable, Merger};
use super::queue::{self, Queued, Ticket};
use crate::model::Timestamp;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, ServerError, Value};
use crate::store::{Event, EventHandler};

pub(super) type Queue = queue::Queue<Request, Reply>;

/// Commands that no other request may separate.
pub(crate) struct Request {
    pub(crate) commands: Commands,
    pub(crate) merge: Option<Mergeable>,
    pub(crate) trailer: Trailer,
    pub(crate) wait: Wait,
}

/// The commands that must follow a request. A batch ends with only the last one of each kind, so those
/// must be interchangeable.
#[derive(Default)]
pub(crate) struct Trailer {
    /// Its reply is the first.
    pub(crate) roster: Option<Arc<Commands>>,
    /// Its reply is the last.
    pub(crate) grace: Option<Arc<Commands>>,
}

pub(crate) type TrailerReply = Arc<SmallVec<[Value; 2]>>;

impl Request {
    pub(crate) fn new(commands: Commands) -> Self {
        Self {
            commands,
            merge: None,
            trailer: Trailer::default(),
            wait: Wait::None,
        }
    }

    pub(super) fn is_hand_off(&self) -> bool {
        self.merge.as_ref().is_some_and(Mergeable::is_hand_off)
    }

    fn entry(&self) -> Option<Entry<'_>> {
        Some(Entry {
            call: self.merge.as_ref()?,
            encoded: self.commands.as_bytes(),
        })
    }

    fn merges_with(&self, next: &Self) -> bool {
        let entries = self.entry().zip(next.entry());
        entries.is_some_and(|(entry, next)| entry.merges_with(next))
    }
}

/// The reply to one request.
#[derive(Default)]
pub(crate) struct Reply {
    /// One for each command.
    pub(crate) values: SmallVec<[Value; 2]>,
    /// The value comes from a merged script.
    pub(crate) is_merged: bool,
    /// The reply to the batch's trailer, if the request has one.
    pub(crate) trailer: Option<TrailerReply>,
    pub(crate) acknowledgment: Option<Acknowledgment>,
}

impl Reply {
    pub(super) fn errors(&self) -> impl Iterator<Item = &ServerError> {
        self.values.iter().filter_map(|value| match value {
            Value::ServerError(error) => Some(error),
            _ => None,
        })
    }

    pub(crate) fn into_last(mut self) -> Value {
        self.values.pop().unwrap_or_default()
    }
}

/// Where the items of each push go. The channel is closed with the connection.
#[derive(Clone, Default)]
pub(crate) enum Pushes {
    #[default]
    Ignored,
    /// The connection also runs commands that reply with arrays, so only RESP3 can mark a push.
    Resp3(mpsc::UnboundedSender<Vec<Value>>),
    /// The connection only subscribes. RESP2 servers send its pushes as arrays, and so does Kvrocks
    /// in RESP3. Dialing it reuses the dialect of the command connection, and selects no database.
    PubSub {
        /// Receives the messages directly, so that they are not queued.
        messages: Arc<dyn EventHandler>,
        others: mpsc::UnboundedSender<Vec<Value>>,
    },
}

impl Pushes {
    pub(crate) fn is_pubsub(&self) -> bool {
        matches!(self, Self::PubSub { .. })
    }

    fn deliver(&self, items: Vec<Value>) {
        match (self, &items[..]) {
            (Self::Ignored, _) => {}
            (Self::PubSub { messages, .. }, [_, channel, ..])
                if kind_ends_with(&items, "message") =>
            {
                messages.on_event(Event::Message(&string(channel)));
            }
            (Self::Resp3(others) | Self::PubSub { others, .. }, _) => drop(others.send(items)),
        }
    }
}

#[derive(Default)]
pub(super) struct Codec {
    /// One for each request in flight, oldest first, and whether that request has a trailer.
    tickets: VecDeque<(Option<Ticket>, bool)>,
    runs: VecDeque<Run>,
    /// What has arrived for the first run.
    partial: Reply,
    /// The replies that lack only that of their trailer.
    awaiting_trailer: Vec<(Option<Ticket>, Reply)>,
    /// The replies that the task has yet to deliver.
    pub(super) complete: Vec<(Option<Ticket>, Reply)>,
    early_wait: EarlyWait,
    /// Set when the reply to an early `WAIT` arrives. The task clears it.
    pub(super) has_ended_wait: bool,
    merger: Merger,
    pushes: Pushes,
}

/// Commands whose replies belong together.
#[derive(Clone, Copy)]
struct Run {
    content: Content,
    commands: usize,
    bytes: usize,
}

#[derive(Clone, Copy)]
enum Content {
    /// One request, or this many merged ones.
    Requests(usize),
    Trailer,
    EarlyWait,
    /// One request that ends with a `WAIT` for this many replicas.
    SharedWait(u32),
}

impl Run {
    fn write(content: Content, commands: &Commands, output: &mut BytesMut) -> Self {
        let encoded = commands.as_bytes();
        output.extend_from_slice(encoded);
        Self {
            content,
            commands: commands.count(),
            bytes: encoded.len(),
        }
    }
}

impl Codec {
    pub(super) fn new(pushes: Pushes) -> Self {
        Self {
            pushes,
            ..Self::default()
        }
    }

    /// Adds the commands of `batch` to `output`.
    pub(super) fn encode(
        &mut self,
        batch: &mut [Queued<Request>],
        now: Timestamp,
        output: &mut BytesMut,
    ) {
        let may_merge = !self.merger.is_paused(now);
        if may_merge {
            pair_hand_offs(batch);
        }
        let (mut roster, mut grace) = (None, None);
        self.tickets.extend(batch.iter().map(|queued| {
            let trailer = &queued.request.trailer;
            roster = trailer.roster.as_deref().or(roster);
            grace = trailer.grace.as_deref().or(grace);
            (
                queued.ticket,
                trailer.roster.is_some() || trailer.grace.is_some(),
            )
        }));
        for run in batch.chunk_by(|one, next| may_merge && one.request.merges_with(&next.request)) {
            let last = &run[run.len() - 1].request;
            let commands = match &last.merge {
                Some(call) if run.len() > 1 => {
                    let entries = run.iter().filter_map(|queued| queued.request.entry());
                    self.merger.merge(call.script, entries)
                }
                _ => &last.commands,
            };
            let content = match last.wait {
                Wait::Shared(replicas) => {
                    self.early_wait.on_shared_start();
                    Content::SharedWait(replicas)
                }
                Wait::None | Wait::Early(_) => Content::Requests(run.len()),
            };
            self.runs.push_back(Run::write(content, commands, output));
        }
        if let Some(first) = roster.or(grace) {
            let mut run = Run::write(Content::Trailer, first, output);
            if let Some(last) = roster.and(grace) {
                let last = Run::write(Content::Trailer, last, output);
                run.commands += last.commands;
                run.bytes += last.bytes;
            }
            self.runs.push_back(run);
        }
    }

    /// Adds a `WAIT` for this many `replicas` to `output`, if an early one is allowed now.
    pub(super) fn encode_early_wait(&mut self, replicas: u32, output: &mut BytesMut) {
        if let Some(wait) = self.early_wait.start(replicas) {
            self.runs
                .push_back(Run::write(Content::EarlyWait, &wait, output));
        }
    }

    /// Returns the number of bytes of the oldest request that lacks a reply.
    pub(super) fn oldest_size(&self) -> Option<usize> {
        self.runs.front().map(|run| run.bytes)
    }

    pub(super) fn receive(&mut self, value: Value) -> io::Result<()> {
        let value = match value {
            Value::Array(items) if self.pushes.is_pubsub() && is_pubsub_frame(&items) => {
                Value::Push(items)
            }
            other => other,
        };
        match value {
            // A subscription is confirmed with a push, which is the reply to its request.
            Value::Push(items) if self.runs.is_empty() || !kind_ends_with(&items, "subscribe") => {
                self.pushes.deliver(items);
                return Ok(());
            }
            value => self.partial.values.push(value),
        }
        let Some(&run) = self.runs.front() else {
            let message = "the server sent a reply without a request";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        };
        if self.partial.values.len() < run.commands {
            if let Content::SharedWait(_) = run.content {
                self.early_wait.on_reply_before_shared();
            }
            return Ok(());
        }
        self.runs.pop_front();
        let reply = std::mem::take(&mut self.partial);
        match run.content {
            Content::EarlyWait => {
                self.early_wait.on_reply(&reply.into_last());
                self.has_ended_wait = true;
            }
            Content::SharedWait(replicas) => {
                let count = &reply.values[run.commands - 1];
                self.early_wait.on_shared_reply(count, replicas);
                self.answer(reply);
            }
            Content::Trailer => {
                let trailer = Arc::new(reply.values);
                for (_, reply) in &mut self.awaiting_trailer {
                    reply.trailer = Some(Arc::clone(&trailer));
                }
                self.complete.append(&mut self.awaiting_trailer);
            }
            Content::Requests(1) => self.answer(reply),
            Content::Requests(merged) => {
                for entry in self.merger.split_reply(reply.into_last(), merged) {
                    self.answer(Reply {
                        values: smallvec![entry],
                        is_merged: true,
                        ..Reply::default()
                    });
                }
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn answer(&mut self, mut reply: Reply) {
        reply.acknowledgment = self.early_wait.on_other_reply();
        match self.tickets.pop_front() {
            // A server closes the connection after some errors, and then answers no trailer.
            Some((ticket, true)) if !matches!(reply.values.last(), Some(Value::ServerError(_))) => {
                self.awaiting_trailer.push((ticket, reply));
            }
            Some((ticket, _)) => self.complete.push((ticket, reply)),
            None => {}
        }
    }
}

/// Moves each acquire that takes over a lock forward to its release.
fn pair_hand_offs(mut batch: &mut [Queued<Request>]) {
    while let Some(Queued { request, .. }) = batch.split_off_first_mut() {
        if request.is_hand_off()
            && let Some(acquire) = batch
                .iter()
                .position(|next| request.merges_with(&next.request))
        {
            batch[..=acquire].rotate_right(1);
        }
    }
}

/// Returns `true` for a message or for a change of a subscription, sharded or not.
fn is_pubsub_frame(items: &[Value]) -> bool {
    kind_ends_with(items, "message") || kind_ends_with(items, "subscribe")
}

fn kind_ends_with(push: &[Value], suffix: &str) -> bool {
    matches!(push.first(), Some(Value::Bytes(kind)) if kind.ends_with(suffix.as_bytes()))
}
