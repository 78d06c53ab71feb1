//! Loopback port reservation, shared between concurrent test processes.

use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::net::TcpSocket;

/// The first port. The range, and its cluster bus ports, lie below the ephemeral ports: otherwise a
/// reconnecting client could be assigned the port of a server that is restarting.
const FIRST: u16 = 10_000;
const COUNT: u16 = 10_000;
/// Redis Cluster opens its bus on the client port plus this offset.
pub(crate) const CLUSTER_BUS_OFFSET: u16 = 10_000;

/// A free TCP port that no other test, in any process, receives until this value is dropped.
///
/// The reservation is a UDP socket with the same port number. It leaves the TCP port available to
/// the server, lasts across server restarts, and ends when the test process exits.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _reservation: UdpSocket,
}

impl Port {
    /// Reserves a port.
    ///
    /// # Panics
    ///
    /// If every port in the range is in use.
    #[must_use]
    pub fn reserve() -> Self {
        // Rotate through the range, so that a client that outlives its server does not reach the
        // server of the next test.
        static NEXT: LazyLock<AtomicUsize> = LazyLock::new(|| {
            let start = RandomState::new().hash_one(()) % u64::from(COUNT);
            AtomicUsize::new(start.try_into().expect("the offset is below COUNT"))
        });
        (0..COUNT)
            .map(|_| NEXT.fetch_add(1, Ordering::Relaxed) % usize::from(COUNT))
            .find_map(|offset| Self::try_reserve(FIRST + u16::try_from(offset).ok()?))
            .expect("no free loopback port")
    }

    fn try_reserve(number: u16) -> Option<Self> {
        let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
        (unused(number) && unused(number + CLUSTER_BUS_OFFSET)).then_some(Self {
            number,
            _reservation: reservation,
        })
    }

    /// Returns the port number.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.number
    }
}

/// Returns `true` if a server could bind the TCP port.
///
/// The probe does not listen. A child that another thread is spawning would inherit the listener,
/// and keep the port busy until it calls exec.
fn unused(port: u16) -> bool {
    let probe = TcpSocket::new_v4().expect("cannot create a socket");
    probe.set_reuseaddr(true).expect("cannot set SO_REUSEADDR");
    probe.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_reserved_port_is_exclusive_and_available_for_tcp() {
        let port = Port::reserve();
        assert!(Port::try_reserve(port.number()).is_none());
        TcpListener::bind((Ipv4Addr::LOCALHOST, port.number())).unwrap();
    }

    #[test]
    fn a_port_with_a_listener_is_not_reserved() {
        let port = Port::reserve();
        let number = port.number();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, number)).unwrap();
        drop(port);
        assert!(Port::try_reserve(number).is_none());
    }
}
