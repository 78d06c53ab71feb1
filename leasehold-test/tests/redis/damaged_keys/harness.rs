//! Sends requests to a server and to the memory store, and records what they do.

use std::collections::BTreeMap;

use leasehold::{Client, testing};
use leasehold_test::server::query;
use leasehold_test::{Server, long_timeouts};
use redis::aio::MultiplexedConnection;
use redis::{FromRedisValue, Value};

use super::cases::Request;
use super::damage::{Command, command};

/// The tracer aborts a script after this many commands and collection elements.
pub(super) const MAX_WORK: u64 = 100_000;

/// A reply, or the message of a `Protocol` error.
pub(super) type Outcome = Result<String, String>;

/// The script call that a request results in.
pub(super) struct Invocation {
    pub(super) script: &'static str,
    pub(super) keys: Vec<String>,
    /// Calls the script under the tracer.
    traced: Command,
}

impl Invocation {
    pub(super) fn declares(&self, key: &str) -> bool {
        self.keys.iter().any(|declared| declared == key)
    }
}

pub(super) struct Harness {
    _server: Server,
    connection: MultiplexedConnection,
    pub(super) client: Client,
}

fn source(script: &str) -> &'static str {
    testing::scripts()
        .find(|(name, _)| *name == script)
        .unwrap()
        .1
}

pub(super) fn eval(source: &str, args: &str) -> Command {
    [vec!["EVAL".into(), source.into()], command(args)].concat()
}

impl Harness {
    pub(super) async fn start() -> Self {
        let server = Server::start_with(&["--slowlog-log-slower-than", "0"]).await;
        Self {
            connection: server.connection().await,
            client: long_timeouts().connect(&server.url()).await.unwrap(),
            _server: server,
        }
    }

    /// Empties the server, runs `setup`, and returns the reply to `last`.
    async fn reset<T: FromRedisValue>(&mut self, setup: &[Command], last: &Command) -> T {
        let mut pipeline = redis::pipe();
        pipeline.cmd("FLUSHDB").ignore();
        for write in setup {
            pipeline.add_command(pack(write)).ignore();
        }
        pipeline.add_command(pack(last));
        let (reply,) = pipeline.query_async(&mut self.connection).await.unwrap();
        reply
    }

    /// Replaces the server's data and returns a snapshot of it.
    pub(super) async fn load(&mut self, setup: &[Command]) -> BTreeMap<String, String> {
        self.reset(setup, &eval(include_str!("snapshot.lua"), "0"))
            .await
    }

    pub(super) async fn snapshot(&mut self) -> BTreeMap<String, String> {
        let snapshot = ["EVAL", include_str!("snapshot.lua"), "0"];
        let mut keys: BTreeMap<_, _> = query(&mut self.connection, &snapshot).await;
        keys.remove("leasehold:roster");
        keys
    }

    pub(super) async fn has_field(&mut self, key: &str, field: &[u8]) -> bool {
        let exists = pack(&["HEXISTS".into(), key.into(), field.into()]);
        exists.query_async(&mut self.connection).await.unwrap()
    }

    /// Finds the script and arguments of a request in the server's command log.
    pub(super) async fn capture(&mut self, request: &Request) -> Invocation {
        let (script, args) = match request {
            Request::Eval(script, args) => (*script, command(args)),
            Request::Call(_) | Request::Writer(_) => {
                self.reset::<()>(&[], &command("SLOWLOG RESET")).await;
                send_raw(&self.client, request).await.unwrap();
                let log: Vec<Vec<Value>> =
                    query(&mut self.connection, &["SLOWLOG", "GET", "128"]).await;
                let sent = log
                    .iter()
                    .map(|entry| Command::from_redis_value(entry[3].clone()).unwrap())
                    .find(|sent| sent[0] == b"EVALSHA" && sent[3].starts_with(b"{t}"))
                    .unwrap();
                let matches = |text| redis::Script::new(text).get_hash().as_bytes() == sent[1];
                let (name, _) = testing::scripts().find(|(_, text)| matches(*text)).unwrap();
                (name, sent[2..].to_vec())
            }
        };
        let tracer = include_str!("trace.lua")
            .replace("MAX_WORK", &MAX_WORK.to_string())
            .replace("SCRIPT", source(script));
        let hash: String = query(&mut self.connection, &["SCRIPT", "LOAD", &tracer]).await;
        let mut words = args
            .iter()
            .map(|arg| String::from_utf8_lossy(arg).into_owned());
        let count = words.next().unwrap().parse().unwrap();
        let keys = words.take(count).collect();
        let traced = [command(&format!("EVALSHA {hash}")), args].concat();
        Invocation {
            script,
            keys,
            traced,
        }
    }

    /// Returns the work that a script does, and whether it gets `value` or an error from `key`.
    pub(super) async fn trace(
        &mut self,
        invocation: &Invocation,
        setup: &[Command],
        (key, value): (&str, &[u8]),
    ) -> (u64, bool) {
        let traced = [invocation.traced.clone(), vec![key.into(), value.into()]].concat();
        self.reset(setup, &traced).await
    }

    /// Returns the keys of all commands that a script runs, as the server identifies them.
    pub(super) async fn used_keys(
        &mut self,
        invocation: &Invocation,
        setup: &[Command],
    ) -> Vec<String> {
        let recorder = include_str!("record.lua").replace("SCRIPT", source(invocation.script));
        let mut call = invocation.traced.clone();
        (call[0], call[1]) = ("EVAL".into(), recorder.into());
        let mut keys = vec![];
        for sent in self.reset::<Vec<Command>>(setup, &call).await {
            if !matches!(&sent[0][..], b"time" | b"publish" | b"pubsub") {
                let get_keys = pack(&[command("COMMAND GETKEYS"), sent].concat());
                let found = get_keys.query_async::<Vec<String>>(&mut self.connection);
                keys.extend(found.await.unwrap());
            }
        }
        keys
    }

    pub(super) async fn send(&mut self, request: &Request, keys: &[String]) -> Outcome {
        let call = match request {
            Request::Call(_) | Request::Writer(_) => return send_raw(&self.client, request).await,
            Request::Eval(script, args) => pack(&eval(source(script), args)),
        };
        let error = match call.query_async::<Value>(&mut self.connection).await {
            Ok(reply) => return Ok(format!("{reply:?}")),
            Err(error) => error,
        };
        let index: usize = match (error.code(), error.detail()) {
            (Some("WRONGTYPE"), _) => 1,
            (Some("DAMAGED"), Some(detail)) => detail[..1].parse().unwrap(),
            _ => return Err(error.to_string()),
        };
        Err(format!("{:?}: {error}", keys[index - 1]))
    }
}

fn pack(command: &[Vec<u8>]) -> redis::Cmd {
    let mut packed = redis::Cmd::new();
    for arg in command {
        packed.arg(&arg[..]);
    }
    packed
}

pub(super) async fn send_call(client: &Client, call: &testing::Call) -> Outcome {
    send_raw(client, &Request::Call(call.clone())).await
}

/// Sends a request that every store can execute.
pub(super) async fn send_raw(client: &Client, request: &Request) -> Outcome {
    let reply = match request {
        Request::Call(call) => testing::call(client, call).await.unwrap(),
        Request::Writer(call) => testing::call_writer(client, call).await.unwrap(),
        Request::Eval(script, _) => panic!("only a server can run {script}"),
    };
    reply.error.map_or(Ok(reply.text), Err)
}

/// Returns a memory store with this data, unless it has types or values that only Redis can store.
pub(super) fn memory_with(setup: &[Command]) -> Option<Client> {
    let client = Client::memory();
    for write in setup {
        let words = write.iter().map(|arg| str::from_utf8(arg).ok());
        match words.collect::<Option<Vec<_>>>()?.as_slice() {
            ["SET", key, value] => testing::plant(&client, key, value).ok()?,
            other => testing::write(&client, other).ok()?,
        }
    }
    Some(client)
}

pub(super) fn memory_snapshot(client: &Client) -> BTreeMap<String, Vec<String>> {
    let keys = testing::keys(client).unwrap().into_iter();
    keys.filter(|key| !key.starts_with("leasehold:client:"))
        .map(|key| (key.clone(), testing::contents(client, &key).unwrap()))
        .collect()
}
