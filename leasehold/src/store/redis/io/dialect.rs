//! The protocols that servers speak, and the commands that a minimal proxy must not receive.

use crate::store::redis::resp::{self, Commands, ServerError};

/// The commands that a [`Dialect::Minimal`] server receives. Locks need nothing else.
const MINIMAL_COMMANDS: [&[u8]; 6] = [b"AUTH", b"DEL", b"EXISTS", b"HDEL", b"PING", b"SET"];

/// The protocol that a server speaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    Resp3,
    /// The server rejects `HELLO 3`.
    Resp2,
    /// RESP2 through a proxy that closes the connection on an unknown command, as twemproxy does.
    Minimal,
}

/// The positions of the commands that were not sent, and the errors that stand for their replies.
pub(super) type Withheld = Box<[(usize, ServerError)]>;

/// Returns the commands that a minimal proxy supports, and rejects the others in its place.
pub(super) fn keep_minimal(commands: &Commands) -> (Commands, Withheld) {
    let (mut supported, mut withheld) = (Commands::default(), vec![]);
    for (position, words) in resp::split(commands.as_bytes()).enumerate() {
        let is_supported = match words[..] {
            // The proxy routes a script by its first key.
            [b"EVAL" | b"EVALSHA", _, key_count, ..] => key_count != b"0",
            _ => MINIMAL_COMMANDS.contains(&words[0]),
        };
        if is_supported {
            supported.cmd(&words);
        } else {
            let name = String::from_utf8_lossy(words[0]);
            let error = format!("ERR unknown command '{name}': the proxy does not forward it");
            withheld.push((position, ServerError::new(error)));
        }
    }
    (supported, withheld.into())
}
