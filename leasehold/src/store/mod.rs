//! Where operations run: memory, this machine, or a server.
//!
//! A store has three verbs. [`Store::run`] runs one operation and says what came of it, never more
//! than it knows. [`Store::send`] takes one over, and tells an [`Errand`] what is certain.
//! [`Store::listen`] asks for the announcements of a channel; they arrive at the [`EventHandler`] that
//! the store was made with.

mod client_info;
pub(crate) mod clock;
pub(crate) mod closable;
pub(crate) mod errand;
#[cfg_attr(windows, path = "no_local.rs")]
pub(crate) mod local;
pub(crate) mod memory;
pub(crate) mod observe;
pub(crate) mod redis;
pub(crate) mod url;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, Result};
use crate::model::{
    Examined, Finding, HoldId, LeaseTerm, Name, ServerEpoch, Severity, Timestamp, Topic,
};
use crate::op::Operation;

pub(crate) use client_info::SharedClientInfo;
pub(crate) use clock::Clock;
use closable::Closable;
use errand::Errand;

/// A future whose type is not known to whoever waits for it.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What became of a request.
#[derive(Debug)]
pub(crate) enum Outcome<T> {
    /// It ran, and this is the reply.
    Done(T),
    /// It did not run, and will not.
    NotExecuted(Error),
    /// It may have run, may run yet, or may never run.
    Unknown(Error),
}

impl<T> Outcome<T> {
    /// The same outcome with another reply.
    pub(crate) fn map<U>(self, read: impl FnOnce(T) -> U) -> Outcome<U> {
        match self {
            Self::Done(reply) => Outcome::Done(read(reply)),
            Self::NotExecuted(error) => Outcome::NotExecuted(error),
            Self::Unknown(error) => Outcome::Unknown(error),
        }
    }
}

/// What a store tells without being asked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<'a> {
    /// From now on no announcement of the channel is missed.
    Subscribed(&'a str),
    /// Something was announced on the channel.
    Message(&'a str),
    /// Announcements of the channel may have been missed, and more may be until it is live.
    Interrupted(&'a str),
    /// One may have been missed, and the next ones are heard.
    Lagged(&'a str),
    /// The store was replaced or reconnected: it may have forgotten, so holds are in doubt.
    Reconnected,
}

/// Who hears what a store tells. Called from the store's tasks: it must not block.
pub(crate) trait EventHandler: Send + Sync + 'static {
    fn on_event(&self, event: Event<'_>);
}

/// Which requests of one hold are still without an answer.
///
/// A request that was sent over one connection may be run after requests that were sent later
/// over another. So the oldest line with a request unanswered is kept: a release that was
/// answered on that same line came after it, one on another line may have come before it.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    unanswered: AtomicU64,
}

impl InFlight {
    /// A request is about to leave on `line` (1 or more).
    pub(crate) fn sent(&self, line: u64) {
        let _ = self
            .unanswered
            .compare_exchange(0, line, Ordering::SeqCst, Ordering::SeqCst);
    }

    /// The requests sent so far on `line` have been answered, or never left.
    pub(crate) fn answered(&self, line: u64) {
        let _ = self
            .unanswered
            .compare_exchange(line, 0, Ordering::SeqCst, Ordering::SeqCst);
    }

    /// Whatever was sent has been answered.
    pub(crate) fn settle(&self) {
        self.unanswered.store(0, Ordering::SeqCst);
    }

    /// The line with a request unanswered, if there is one.
    pub(crate) fn unanswered(&self) -> Option<u64> {
        Some(self.unanswered.load(Ordering::SeqCst)).filter(|&line| line > 0)
    }
}

/// A back-end. An enum, so that no type parameter reaches the user.
#[derive(Debug)]
pub(crate) enum Store {
    Memory(memory::MemoryStore),
    Local(local::LocalStore),
    Redis(Closable<redis::RedisStore>),
}

impl Store {
    /// Runs one operation, waiting no longer than `until`.
    ///
    /// Dropping the future leaves the operation unsent, or run: `flight` tells which is possible.
    pub(crate) async fn run<O: Operation>(
        &self,
        op: &O,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Outcome<O::Reply> {
        match self {
            Self::Memory(store) => store.run(op).await,
            // Boxed, so that a call to a server has no room for what is done with files.
            Self::Local(store) => Box::pin(store.run(op, in_flight, deadline)).await,
            Self::Redis(store) => match store.get() {
                Ok(store) => store.run(op, in_flight, deadline).await,
                Err(closed) => Outcome::NotExecuted(closed),
            },
        }
    }

    /// Whether operations can be handed over to it, to be [sent](Self::send) in the background.
    pub(crate) fn takes_errands(&self) -> bool {
        match self {
            Self::Memory(_) | Self::Local(_) => false,
            Self::Redis(store) => store.get().is_ok_and(|store| store.takes_errands()),
        }
    }

    /// Hands over an operation to be sent together with others, and waits for nothing. Needs no
    /// runtime. What cannot be sent, or is not answered by `until` or soon after, stays unheard.
    pub(crate) fn send<O: Operation>(
        &self,
        op: O,
        in_flight: Arc<InFlight>,
        deadline: Timestamp,
        errand: impl Errand<O::Reply>,
    ) {
        match self {
            Self::Memory(_) | Self::Local(_) => {}
            Self::Redis(store) => {
                if let Ok(store) = store.get() {
                    store.send(op, in_flight, deadline, errand);
                }
            }
        }
    }

    /// Whether it has had that connection all the while, and so has forgotten nothing.
    pub(crate) fn has(&self, line: u64) -> bool {
        match self {
            Self::Memory(_) | Self::Local(_) => true,
            Self::Redis(store) => store.get().is_ok_and(|store| store.has(line)),
        }
    }

    /// Lets the store know who the client is, where its handshake did not. Best effort.
    pub(crate) async fn introduce(&self, introduction: &SharedClientInfo) {
        match self {
            Self::Memory(store) => store.introduce(introduction),
            Self::Local(store) => store.introduce(introduction).await,
            Self::Redis(_) => {}
        }
    }

    /// Asks for the announcements of a channel, until [`Store::unsubscribe`].
    pub(crate) fn subscribe(&self, name: &Name, channel: &str) {
        match self {
            Self::Memory(store) => store.subscribe(channel),
            Self::Local(store) => store.subscribe(name, channel),
            Self::Redis(store) => {
                if let Ok(store) = store.get() {
                    store.subscribe(channel);
                }
            }
        }
    }

    pub(crate) fn unsubscribe(&self, name: &Name, channel: &str) {
        match self {
            Self::Memory(store) => store.unsubscribe(channel),
            Self::Local(store) => store.unsubscribe(name, channel),
            Self::Redis(store) => {
                if let Ok(store) = store.get() {
                    store.unsubscribe(channel);
                }
            }
        }
    }

    /// What kind of store it is, in a word.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Memory(_) => "memory",
            Self::Local(_) => "local",
            Self::Redis(_) => "redis",
        }
    }

    pub(crate) fn clock(&self) -> Clock {
        match self {
            Self::Memory(store) => store.clock(),
            Self::Local(_) | Self::Redis(_) => Clock::Boot,
        }
    }

    /// Keys of equal slot may go in one operation.
    pub(crate) fn slot(&self, name: &Name) -> u64 {
        match self {
            Self::Memory(_) => 0,
            Self::Local(store) => store.slot(name),
            Self::Redis(store) => store.get().map_or(0, |store| store.slot(name)),
        }
    }

    /// Whether it can be asked at this moment, as far as is known.
    pub(crate) fn is_there(&self) -> bool {
        match self {
            Self::Memory(_) | Self::Local(_) => true,
            Self::Redis(store) => store.get().is_ok_and(|store| store.is_there()),
        }
    }

    /// The same as [`origin`](Self::origin), if there is one server and it is known already.
    pub(crate) fn known_epoch(&self) -> Option<ServerEpoch> {
        match self {
            Self::Memory(_) | Self::Local(_) => None,
            Self::Redis(store) => store.get().ok()?.known_epoch(),
        }
    }

    /// Where the memory begins of who has the key of that name.
    pub(crate) async fn origin(&self, name: &Name, deadline: Timestamp) -> ServerEpoch {
        let lasting = |store: u64| {
            let store = Some(store);
            ServerEpoch { since: None, store }
        };
        match self {
            Self::Memory(store) => lasting(store.number()),
            Self::Local(store) => lasting(store.number()),
            Self::Redis(store) => match store.get() {
                Ok(store) => store.origin(name, deadline).await,
                Err(_) => ServerEpoch {
                    since: Some(Clock::Boot.now()),
                    store: None,
                },
            },
        }
    }

    /// Names of keys that may be locks, those that match the glob `pattern`.
    pub(crate) async fn names(&self, pattern: &str, deadline: Timestamp) -> Result<Vec<String>> {
        match self {
            Self::Memory(store) => Ok(store.names(pattern)),
            Self::Local(store) => store.names(pattern).await,
            Self::Redis(store) => store.get()?.names(pattern, deadline).await,
        }
    }

    /// Looks whether the store is safe for locks whose names begin with `prefix`.
    pub(crate) async fn examine(&self, prefix: &str) -> Result<Vec<Examined>> {
        let alone = |name: &str, what: String, why: &str| {
            let finding = Finding::new(Severity::Note, Topic::Reach, format!("{name} only"), why);
            let finding = finding.cured_by("use a redis:// URL to share locks through a server");
            Ok(vec![Examined::new(name.to_owned(), what, vec![finding])])
        };
        match self {
            Self::Memory(_) => alone(
                "this process",
                "memory".to_owned(),
                "in-memory locks are not shared with other processes",
            ),
            Self::Local(store) => {
                let what = store.directory().display().to_string();
                alone(
                    "this machine",
                    what,
                    "local locks are not shared with other hosts or users",
                )
            }
            Self::Redis(store) => store.get()?.examine(prefix).await,
        }
    }

    /// Closes the connections to a server and stops reconnecting. Later requests are refused.
    pub(crate) fn disconnect(&self) {
        match self {
            Self::Memory(_) | Self::Local(_) => {}
            Self::Redis(store) => store.close(),
        }
    }

    /// Ties a hold that is about to be taken to the life of this process, where that can be done.
    pub(crate) fn bind(&self, hold: &HoldId, term: LeaseTerm) -> Result<Option<Binding>> {
        match self {
            Self::Memory(_) | Self::Redis(_) => Ok(None),
            Self::Local(store) => store.bind(hold, term).map(Some),
        }
    }
}

/// What ties a hold to the life of a process: on this machine, a file with an OS lock.
pub(crate) type Binding = Arc<local::HoldFile>;

/// Whether `text` matches `pattern`, in which `*` stands for any text and `?` for one character.
pub(crate) fn glob(pattern: &str, text: &str) -> bool {
    wildmatch::WildMatch::new(pattern).matches(text)
}
