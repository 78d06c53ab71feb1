//! A proxy that imitates other servers by rewriting requests. A real server sends every reply.

use std::io;
use std::sync::Arc;

use leasehold_test::{Server, TaskSet};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// A command and its arguments.
pub(super) type Request = Vec<String>;

/// Dropping it closes every connection.
pub(super) struct Front {
    pub(super) url: String,
    _accepting: TaskSet<()>,
}

impl Front {
    /// Starts a proxy that replaces the requests for which `rewrite` returns another.
    pub(super) async fn start(
        server: &Server,
        rewrite: impl Fn(&[&str]) -> Option<Request> + Send + Sync + 'static,
    ) -> Self {
        Self::start_async(server, move |request| {
            let args: Vec<_> = request.iter().map(String::as_str).collect();
            std::future::ready(rewrite(&args).unwrap_or(request))
        })
        .await
    }

    /// Starts a proxy that forwards what `rewrite` makes of each request.
    pub(super) async fn start_async<F: Future<Output = Request> + Send>(
        server: &Server,
        rewrite: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("redis://{}/", listener.local_addr().unwrap());
        let (port, rewrite, mut accepting) = (server.port(), Arc::new(rewrite), TaskSet::default());
        accepting.spawn(async move {
            let mut connections = TaskSet::default();
            while let Ok((client, _)) = listener.accept().await {
                let rewrite = Arc::clone(&rewrite);
                connections.spawn(async move { forward(client, port, &*rewrite).await });
            }
        });
        Self {
            url,
            _accepting: accepting,
        }
    }
}

async fn forward<F: Future<Output = Request>>(
    mut client: TcpStream,
    port: u16,
    rewrite: &impl Fn(Request) -> F,
) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let requests = async {
        let mut from_client = BufReader::new(from_client);
        loop {
            let request = rewrite(read_request(&mut from_client).await?).await;
            let packed = redis::Cmd::new().arg(request).get_packed_command();
            to_server.write_all(&packed).await?;
        }
    };
    tokio::select! {
        result = requests => result,
        result = tokio::io::copy(&mut from_server, &mut to_client) => result.map(drop),
    }
}

async fn read_request(reader: &mut BufReader<impl AsyncRead + Unpin>) -> io::Result<Request> {
    let mut request = vec![];
    for _ in 0..read_length(reader).await? {
        let length = read_length(reader).await?;
        let mut arg = vec![0; length + 2];
        reader.read_exact(&mut arg).await?;
        request.push(String::from_utf8_lossy(&arg[..length]).into_owned());
    }
    Ok(request)
}

/// Reads a header such as `*3` or `$5`.
async fn read_length(reader: &mut BufReader<impl AsyncRead + Unpin>) -> io::Result<usize> {
    let mut line = String::new();
    reader.read_line(&mut line).await?;
    let length = line.trim_end().get(1..).and_then(|text| text.parse().ok());
    length.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// Returns a request whose reply is the value of a Lua expression.
pub(super) fn reply(expression: &str) -> Request {
    vec!["EVAL".into(), format!("return {expression}"), "0".into()]
}

/// Returns a request whose reply is the error `message`.
pub(super) fn error(message: &str) -> Request {
    reply(&format!("redis.error_reply({message:?})"))
}

/// Returns a request whose reply is that of `INFO`, with `lines` added at the end.
pub(super) fn info_with(lines: &str) -> Request {
    reply(&format!("redis.call('info') .. {lines:?}"))
}

/// Returns `true` if the request calls the library's script `name`.
pub(super) fn calls(args: &[&str], name: &str) -> bool {
    let hashes = leasehold_test::scripts::hashes(name);
    match args {
        ["EVALSHA", hash, ..] => hashes.iter().any(|known| known == hash),
        ["EVAL", text, ..] => hashes.contains(&leasehold_test::scripts::hash(text)),
        _ => false,
    }
}
