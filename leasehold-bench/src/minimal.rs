//! A minimal client, which shows how fast Leasehold's kinds of commands can be sent.
//!
//! It has no timeouts, waiting, renewal or recovery: any reply but a success ends the connection.
//!
//! One task owns the socket and writes batches. In the hash format, one script makes a batch's
//! acquires, and a release is `HDEL` and `PUBLISH`. In the plain format, an acquire is `SET NX PX`,
//! and one script makes a batch's releases. It accepts only a TCP `--url` with no password or
//! database.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold::Wire;
use redis::{ConnectionAddr, IntoConnectionInfo};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use crate::run::BoxError;
use crate::server::Server;

const MAX_BATCH: usize = 32;
/// Makes a hold ID as long as Leasehold's.
const CLIENT_ID: &str = "00000000-0000-4000-8000-000000000000";
const CHANNEL_PREFIX: &str = "redisson_lock__channel:";

const ACQUIRE_HASHES: &str = "
    for i, key in ipairs(KEYS) do
        if redis.call('exists', key) == 1 then return 0 end
        redis.call('hset', key, ARGV[i], '1')
        redis.call('pexpire', key, '30000')
    end
    return 1";
const RELEASE_STRINGS: &str = "
    for i, key in ipairs(KEYS) do
        if redis.call('get', key) ~= ARGV[i] then return 0 end
        redis.call('del', key)
        redis.call('publish', 'leasehold_plain:{' .. key .. '}', '0')
    end
    return 1";

static NEXT_HOLD: AtomicU64 = AtomicU64::new(1);

/// A handle to the task that owns the connection.
#[derive(Clone, Debug)]
pub(crate) struct Minimal(mpsc::UnboundedSender<Request>);

struct Hold {
    name: String,
    id: String,
}

#[derive(Clone, Copy)]
enum Step {
    Acquire,
    Release,
}

struct Request {
    step: Step,
    hold: Arc<Hold>,
    done: oneshot::Sender<()>,
}

impl Minimal {
    pub(crate) async fn connect(server: &Server, wire: Wire) -> Result<Self, BoxError> {
        let info = server.url().into_connection_info()?;
        let settings = info.redis_settings();
        let (ConnectionAddr::Tcp(host, port), None, 0) =
            (info.addr(), settings.password(), settings.db())
        else {
            return Err("the minimal client needs a TCP --url with no password or database".into());
        };
        let socket = TcpStream::connect((host.as_str(), *port)).await?;
        socket.set_nodelay(true)?;
        let is_plain = wire == Wire::Plain;
        let script = redis::Script::new(if is_plain {
            RELEASE_STRINGS
        } else {
            ACQUIRE_HASHES
        });
        let connection = Connection {
            is_plain,
            script: script.load_async(&mut server.connection()).await?,
            ..Connection::default()
        };
        let (sender, requests) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            if let Err(error) = connection.run(socket, requests).await {
                eprintln!("leasehold-bench: the minimal client failed: {error}");
            }
        });
        Ok(Self(sender))
    }

    /// Acquires the free lock `name`, runs `work` and releases the lock.
    pub(crate) async fn hold(&self, name: &str, work: impl AsyncFnOnce()) -> Result<(), BoxError> {
        let id = format!("{CLIENT_ID}:{}", NEXT_HOLD.fetch_add(1, Ordering::Relaxed));
        let name = name.to_owned();
        let hold = Arc::new(Hold { name, id });
        self.send(Step::Acquire, Arc::clone(&hold)).await?;
        work().await;
        self.send(Step::Release, hold).await
    }

    async fn send(&self, step: Step, hold: Arc<Hold>) -> Result<(), BoxError> {
        let (done, reply) = oneshot::channel();
        self.0.send(Request { step, hold, done })?;
        Ok(reply.await?)
    }
}

#[derive(Default)]
struct Connection {
    is_plain: bool,
    /// The SHA-1 of the format's script.
    script: String,
    output: Vec<u8>,
    /// How each outstanding reply must start, and how many of `callers` it wakes.
    expected: VecDeque<(&'static str, usize)>,
    callers: VecDeque<oneshot::Sender<()>>,
}

impl Connection {
    async fn run(
        mut self,
        socket: TcpStream,
        mut requests: mpsc::UnboundedReceiver<Request>,
    ) -> Result<(), BoxError> {
        let (mut socket, mut line, mut batch) = (BufReader::new(socket), vec![], vec![]);
        // The callers that have been woken and have not sent their next request.
        let mut woken = 0;
        loop {
            tokio::select! {
                biased;
                // Every reply is one line.
                read = socket.read_until(b'\n', &mut line) => {
                    read?;
                    woken += self.wake_callers(&line)?;
                    line.clear();
                }
                received = requests.recv_many(&mut batch, MAX_BATCH) => {
                    if received == 0 {
                        return Ok(());
                    }
                    if received < woken.min(MAX_BATCH) {
                        tokio::task::yield_now().await;
                        let more = std::iter::from_fn(|| requests.try_recv().ok());
                        batch.extend(more.take(MAX_BATCH - received));
                    }
                    woken = woken.saturating_sub(batch.len());
                    self.encode(&mut batch);
                    socket.write_all(&self.output).await?;
                    self.output.clear();
                }
            }
        }
    }

    /// Checks a reply, and returns the number of callers that waited for it.
    fn wake_callers(&mut self, reply: &[u8]) -> Result<usize, BoxError> {
        let expected = self.expected.pop_front();
        let (_, count) = expected
            .filter(|(start, _)| reply.starts_with(start.as_bytes()))
            .ok_or_else(|| format!("unexpected reply {:?}", String::from_utf8_lossy(reply)))?;
        for caller in self.callers.drain(..count) {
            let _ = caller.send(());
        }
        Ok(count)
    }

    /// Takes the requests of `batch`, and encodes their native commands and then one script.
    fn encode(&mut self, batch: &mut Vec<Request>) {
        let (output, is_plain) = (&mut self.output, self.is_plain);
        let is_native = |request: &mut Request| match request.step {
            Step::Acquire => is_plain,
            Step::Release => !is_plain,
        };
        for Request { hold, done, .. } in batch.extract_if(.., is_native) {
            let (name, id) = (hold.name.as_str(), hold.id.as_str());
            if is_plain {
                command(output, ["SET", name, id, "NX", "PX", "30000"]);
                self.expected.push_back(("+OK", 1));
            } else {
                let channel = [CHANNEL_PREFIX, "{", name, "}"].concat();
                command(output, ["HDEL", name, id]);
                command(output, ["PUBLISH", &channel, "0"]);
                self.expected.extend([(":1", 0), (":", 1)]);
            }
            self.callers.push_back(done);
        }
        if !batch.is_empty() {
            let mut count = itoa::Buffer::new();
            let start = ["EVALSHA", &self.script, count.format(batch.len())];
            let keys = batch.iter().map(|request| request.hold.name.as_str());
            let ids = batch.iter().map(|request| request.hold.id.as_str());
            command(output, start.into_iter().chain(keys).chain(ids));
            self.expected.push_back((":1", batch.len()));
            self.callers
                .extend(batch.drain(..).map(|request| request.done));
        }
    }
}

fn command<'a>(output: &mut Vec<u8>, args: impl IntoIterator<Item = &'a str, IntoIter: Clone>) {
    let (args, mut number) = (args.into_iter(), itoa::Buffer::new());
    let mut line = |prefix: &str, text: &str| {
        for part in [prefix, text, "\r\n"] {
            output.extend_from_slice(part.as_bytes());
        }
    };
    line("*", number.format(args.clone().count()));
    for arg in args {
        line("$", number.format(arg.len()));
        line("", arg);
    }
}
