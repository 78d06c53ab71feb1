//! Asks sentinels which server is the master, and hears from them when another one is.
//!
//! All of them are asked and listened to, since any may be the first to know. What they say is
//! ordered by the epoch of their configuration: one that was cut off does not count against those
//! that have moved on.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use redis::{PushKind, RedisError, Value};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::backoff::Backoff;
use super::dial::{Address, Endpoint};
use super::reply::text;
use super::{Masters, error};
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::store::{Clock, observe};
use crate::sync::{Mutex, MutexGuard};

/// How often each sentinel is asked, should an announcement be missed.
const POLL: Duration = Duration::from_secs(1);
/// How long the others have for their first answer after one has given it.
const GRACE: Duration = Duration::from_millis(100);
/// What sentinels announce a new master on: each that has heard of it, and before that who has made
/// it one.
const CHANGES: [&str; 2] = ["+switch-master", "+promoted-slave"];

/// Sentinels, and the group of servers that they watch.
#[derive(Debug)]
pub(super) struct Group {
    /// Each with the ways to log in that may be right.
    pub(super) sentinels: Vec<Vec<Endpoint>>,
    /// What the sentinels call the group.
    pub(super) service: String,
    /// How to log in to its servers. The address is of no use.
    pub(super) server: Endpoint,
}

/// Listens to the sentinels until it is dropped.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) masters: Masters,
    _tasks: JoinSet<()>,
}

impl Watch {
    /// Returns once a sentinel has said who the master is and the others had their say, or with the
    /// error of the last to fail.
    pub(super) async fn start(group: Group, limit: Duration) -> Result<Self> {
        let (sender, masters) = watch::channel(vec![]);
        let (first, mut outcomes) = mpsc::unbounded_channel();
        let board = Arc::new(Board {
            service: group.service,
            server: group.server,
            limit,
            said: Mutex::default(),
            masters: sender,
        });
        let mut tasks = JoinSet::new();
        for sentinel in group.sentinels {
            tasks.spawn(Arc::clone(&board).attend(sentinel, first.clone()));
        }
        drop(first);
        let mut failed = Error::config("the URL does not specify a sentinel");
        let (mut known, mut end) = (false, Timestamp::NEVER);
        while let Some(Some(outcome)) = Clock::Boot.timeout_at(end, outcomes.recv()).await {
            match outcome {
                Err(error) => failed = error,
                // The first to answer may be the last to hear of a change.
                Ok(()) if !known => (known, end) = (true, Clock::Boot.now().after(GRACE)),
                Ok(()) => {}
            }
        }
        match known {
            true => Ok(Self {
                masters,
                _tasks: tasks,
            }),
            false => Err(failed),
        }
    }
}

/// What a sentinel says: the epoch of its configuration, and the address of the master.
type Said = (u64, Address);

/// What the first look of each sentinel has come to.
type First = mpsc::UnboundedSender<Result<()>>;

/// What all sentinels say.
struct Board {
    service: String,
    server: Endpoint,
    limit: Duration,
    /// By the sentinel's address.
    said: Mutex<BTreeMap<String, Said>>,
    masters: watch::Sender<Vec<Arc<Endpoint>>>,
}

impl Board {
    /// Keeps in touch with one sentinel for ever.
    async fn attend(self: Arc<Self>, mut logins: Vec<Endpoint>, first: First) {
        let (mut first, mut backoff) = (Some(first), Backoff::default());
        while let Some(sentinel) = logins.first().cloned() {
            let Err(error) = self.listen(&sentinel, &mut first, &mut backoff).await;
            if matches!(error, Error::Refused(Refusal::Auth(_))) && logins.len() > 1 {
                logins.remove(0);
                continue;
            }
            observe::sentinel_lost(&sentinel, &error);
            if let Some(first) = first.take() {
                let _ = first.send(Err(error));
            }
            self.forget(&sentinel);
            backoff.pause().await;
        }
    }

    /// Asks and listens over one connection, until it fails.
    async fn listen(
        &self,
        sentinel: &Endpoint,
        first: &mut Option<First>,
        backoff: &mut Backoff,
    ) -> Result<Infallible> {
        let (sender, mut pushes) = mpsc::unbounded_channel();
        let (mut connection, ()) = sentinel.dial(Some(sender), async |_, _| Ok(())).await?;
        backoff.connected();
        let mut subscribe = redis::pipe();
        for channel in CHANGES {
            subscribe.cmd("SUBSCRIBE").arg(channel);
        }
        let count = subscribe.len();
        let subscribed = connection.handle.send_packed_commands(&subscribe, 0, count);
        // A user may have no right to the second, which only saves time.
        if let Some(reply) = self.answer(sentinel, subscribed).await?.first() {
            self.read(reply)?;
        }
        loop {
            // In one piece, so that nothing changes between them. In the middle of a change the
            // leader's list has the new epoch beside the old address, but sends clients rightly.
            let mut questions = redis::pipe();
            for question in ["MASTER", "GET-MASTER-ADDR-BY-NAME"] {
                questions.cmd("SENTINEL").arg(question).arg(&self.service);
            }
            let asked = connection.handle.send_packed_commands(&questions, 0, 2);
            let replies = self.answer(sentinel, asked).await?;
            let [master, place] = replies.as_slice() else {
                return Err(Error::protocol("a sentinel sent an incomplete reply"));
            };
            self.hear(
                sentinel,
                (epoch(self.read(master)?), address(self.read(place)?)?),
            )?;
            if let Some(first) = first.take() {
                let _ = first.send(Ok(()));
            }
            let next = Clock::Boot.now().after(POLL);
            loop {
                match Clock::Boot.timeout_at(next, pushes.recv()).await {
                    Some(Some(push)) if push.kind == PushKind::Message => break,
                    Some(Some(push)) if push.kind != PushKind::Disconnection => {}
                    Some(_) => {
                        return Err(Error::unavailable(format!(
                            "sentinel {sentinel} closed the connection"
                        )));
                    }
                    None => break,
                }
            }
        }
    }

    async fn answer<T>(
        &self,
        sentinel: &Endpoint,
        asked: impl Future<Output = Result<T, RedisError>>,
    ) -> Result<T> {
        let end = Clock::Boot.now().after(self.limit);
        match Clock::Boot.timeout_at(end, asked).await {
            Some(answer) => answer.map_err(|cause| {
                Error::unavailable(format!(
                    "the connection to sentinel {sentinel} was lost: {cause}"
                ))
            }),
            None => Err(Error::unavailable(format!(
                "sentinel {sentinel} did not reply within {:?}",
                self.limit
            ))),
        }
    }

    /// What a sentinel replied, unless it is a refusal.
    fn read<'a>(&self, reply: &'a Value) -> Result<&'a Value> {
        let Value::ServerError(refused) = reply else {
            return Ok(reply);
        };
        Err(match error::words(refused).contains("No such master") {
            true => Error::config(format!(
                "the sentinels do not monitor a master named {:?}; check the name in the URL",
                self.service
            )),
            false => error::classify(refused, "").error,
        })
    }

    fn said(&self) -> MutexGuard<'_, BTreeMap<String, Said>> {
        self.said.lock()
    }

    fn hear(&self, sentinel: &Endpoint, answer: Said) -> Result<()> {
        let mut said = self.said();
        said.insert(sentinel.to_string(), answer);
        let newest = said.values().max_by_key(|(epoch, _)| *epoch);
        let Some((_, address)) = newest else {
            return Ok(());
        };
        let master = self.server.at(address)?;
        self.masters.send_if_modified(|known| {
            let is_new = !known.first().is_some_and(|known| known.is_at(&master));
            if is_new {
                *known = vec![Arc::new(master)];
            }
            is_new
        });
        Ok(())
    }

    /// Forgets what a sentinel has said, unless nobody else says anything.
    fn forget(&self, sentinel: &Endpoint) {
        let mut said = self.said();
        if said.len() > 1 {
            said.remove(&sentinel.to_string());
        }
    }
}

/// Reads where a sentinel sends clients.
fn address(reply: &Value) -> Result<Address> {
    if let Value::Array(items) = reply
        && let [host, port] = items.as_slice()
        && let Ok(port) = text(port).parse()
    {
        let host = text(host);
        return Ok(Address { host, port });
    }
    Err(Error::protocol(
        "a sentinel did not return the address of the master",
    ))
}

/// The epoch in what a sentinel says of a master: a list of names and values, or a map.
fn epoch(reply: &Value) -> u64 {
    let pairs: Vec<_> = match reply {
        Value::Map(pairs) => pairs.iter().map(|(name, value)| (name, value)).collect(),
        Value::Array(items) => items
            .chunks_exact(2)
            .map(|pair| (&pair[0], &pair[1]))
            .collect(),
        _ => vec![],
    };
    let found = pairs.iter().find(|(name, _)| text(name) == "config-epoch");
    let epoch = found.and_then(|(_, value)| text(value).parse().ok());
    epoch.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(all: &[&str]) -> Vec<Value> {
        let word = |word: &&str| Value::BulkString(word.as_bytes().to_vec());
        all.iter().map(word).collect()
    }

    #[test]
    fn an_epoch_is_read_from_a_list_and_from_a_map() {
        let fields = words(&["name", "m", "port", "7000", "config-epoch", "3"]);
        let pairs = fields
            .chunks_exact(2)
            .map(|pair| (pair[0].clone(), pair[1].clone()));
        assert_eq!(epoch(&Value::Map(pairs.collect())), 3);
        assert_eq!(epoch(&Value::Array(fields)), 3);
        assert_eq!(epoch(&Value::Nil), 0);
    }

    #[test]
    fn a_master_is_where_clients_are_sent() {
        let Address { host, port } = address(&Value::Array(words(&["::1", "7000"]))).unwrap();
        assert_eq!((host.as_str(), port), ("::1", 7000));
        for bad in [Value::Nil, Value::Array(words(&["::1"]))] {
            assert!(address(&bad).is_err(), "{bad:?}");
        }
    }
}
