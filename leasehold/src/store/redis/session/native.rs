//! The Redis commands that replace a script in its common case, at a fraction of its cost.

use std::sync::{Arc, OnceLock};

use redis::{Cmd, ServerError, Value};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::connection::Connection;
use crate::model::{ClientId, Timestamp};
use crate::op::reply::Released;
use crate::op::{Native, Raw};
use crate::planted::{Fault, planted};
use crate::store::redis::error;
use crate::store::redis::io::pipeline::Commands;
use crate::store::redis::pubsub_mode::PubSubMode;

/// Builds the commands for `native`, unless the server lacks them.
pub(crate) fn commands(
    native: &Native<'_>,
    mode: PubSubMode,
    server: &DeleteIfEqualProbe,
) -> Option<Commands> {
    let and_publish = |delete, channel: &str| {
        let publish = command(&[mode.publish(), channel, Native::PAYLOAD]);
        Commands::Two(delete, publish)
    };
    Some(match native {
        Native::SetIfAbsent { key, value, ttl } => {
            let mut buffer = itoa::Buffer::new();
            let ttl = buffer.format(ttl.as_millis());
            Commands::One(command(&["SET", key, value, "NX", "PX", ttl]))
        }
        Native::DeleteField { key, channel, .. } if planted(Fault::ScriptWithoutOwner) => {
            and_publish(command(&["DEL", key]), channel)
        }
        Native::DeleteField {
            key,
            field,
            channel,
        } => and_publish(command(&["HDEL", key, field]), channel),
        Native::DeleteIfEqual {
            key,
            value,
            channel,
        } => and_publish(server.supported()?.command(key, value), channel),
    })
}

/// Converts the reply to [`commands`] into the script's reply. Otherwise returns the reply to the
/// first command, which was rejected or found the lock busy.
pub(crate) fn script_reply(reply: Value) -> Result<Raw, Value> {
    match reply {
        Value::Okay => Ok(Raw::Nil),
        Value::Array(mut replies) => match replies.as_mut_slice() {
            [Value::Int(0), _] => Ok(Released::Gone.to_raw()),
            [Value::Int(_), published] => {
                let subscribers = match published {
                    Value::Int(count) => u32::try_from(*count).ok(),
                    _ => None,
                };
                Ok(Released::Freed { subscribers }.to_raw())
            }
            _ => Err(replies.into_iter().next().unwrap_or_default()),
        },
        other => Err(other),
    }
}

/// Returns `true` if `error` must be handled like the script's, instead of sending the script to
/// the same server: it is a redirect, or the command may have executed, as after a proxy's timeout.
pub(crate) fn is_final(error: &ServerError) -> bool {
    let class = error::classify(error, "");
    class.redirect.is_some() || !class.no_effect
}

fn command(args: &[&str]) -> Cmd {
    let mut command = Cmd::with_capacity(args.len(), args.iter().map(|arg| arg.len()).sum());
    for arg in args {
        command.arg(*arg);
    }
    command
}

/// A command that deletes a string if it has a given value.
#[derive(Clone, Copy, Debug)]
enum DeleteIfEqual {
    /// Valkey 9.
    Delifeq,
    /// Redis 8.4.
    Delex,
}

impl DeleteIfEqual {
    fn command(self, key: &str, value: &str) -> Cmd {
        match self {
            Self::Delifeq => command(&["DELIFEQ", key, value]),
            Self::Delex => command(&["DELEX", key, "IFEQ", value]),
        }
    }
}

/// Finds out whether the user of one connection can run a [`DeleteIfEqual`] command.
///
/// A release must not be the probe: if it had to be sent again, the next acquire would overtake it.
#[derive(Debug, Default)]
pub(crate) struct DeleteIfEqualProbe {
    supported: OnceLock<Option<DeleteIfEqual>>,
    /// Starts the probe. Clients that never use the plain format cause no errors on the server.
    needed: Notify,
}

impl DeleteIfEqualProbe {
    pub(crate) fn start(connection: &Arc<Connection>, tasks: &mut JoinSet<()>) -> Arc<Self> {
        let probe = Arc::new(Self::default());
        let (this, connection) = (Arc::clone(&probe), Arc::clone(connection));
        tasks.spawn(async move {
            this.needed.notified().await;
            let _ = this.supported.set(Self::run(&connection).await);
        });
        probe
    }

    /// Returns `None` until the probe, which the first call starts, has found a command.
    fn supported(&self) -> Option<DeleteIfEqual> {
        let supported = self.supported.get();
        if supported.is_none() {
            self.needed.notify_one();
        }
        *supported?
    }

    async fn run(connection: &Connection) -> Option<DeleteIfEqual> {
        // The documented ACL allows this prefix, for client records. The key does not exist.
        let key = format!("leasehold:client:{}", ClientId::random());
        for candidate in [DeleteIfEqual::Delifeq, DeleteIfEqual::Delex] {
            let reply = connection.send(candidate.command(&key, ""), Timestamp::NEVER);
            match reply.await.ok()? {
                Value::Int(_) => return Some(candidate),
                // A cluster node redirects only commands that it knows and permits.
                Value::ServerError(error) if error::classify(&error, "").redirect.is_some() => {
                    return Some(candidate);
                }
                _ => {}
            }
        }
        None
    }
}
