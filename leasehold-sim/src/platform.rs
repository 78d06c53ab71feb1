//! The library's `platform` module, with the simulated clock and sockets.

#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/platform/mod.rs"]
mod real;

use std::io;
use std::time::Duration;

use real::socket::Registered;
pub(crate) use real::*;

pub(crate) use crate::sim::socket::TcpStream;
pub(crate) use crate::sim::time::now as monotonic_time;

pub(crate) fn unix_time() -> Duration {
    crate::sim::time::START + monotonic_time()
}

/// The real name would make the size of a request depend on the machine.
pub(crate) fn host_name() -> String {
    crate::sim::Host::current().to_string()
}

/// Returns a fixed name, so that a renamed test program replays the same run.
pub(crate) fn program_name() -> String {
    "service".to_owned()
}

/// There is no keepalive, as behind a proxy that acknowledges the probes itself.
pub(crate) fn configure_tcp(_: &TcpStream) -> io::Result<()> {
    Ok(())
}

/// Any runtime can poll a simulated socket.
impl Registered for TcpStream {
    fn register_again(self) -> io::Result<Self> {
        Ok(self)
    }
}
