//! Imitates other servers by rewriting requests. A real server sends every reply.

use leasehold_test::Server;
use leasehold_test::proxy::front::{Front, Handling};

/// A command and its arguments.
pub(super) type Request = Vec<String>;

/// Starts a front that replaces the requests for which `rewrite` returns another.
pub(super) async fn start(
    server: &Server,
    rewrite: impl Fn(&[&str]) -> Option<Request> + Send + Sync + 'static,
) -> Front {
    Front::start(server.port(), move |request| {
        let args: Vec<_> = request.0.iter().map(String::as_str).collect();
        rewrite(&args).map_or(Handling::Forward, Handling::Rewrite)
    })
    .await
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
