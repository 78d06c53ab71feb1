//! The simulated resolver. All servers share one IP address, so a name resolves to ports.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::time::sleep;
use super::{Host, thread};

thread_local! {
    static NAMES: RefCell<BTreeMap<String, Vec<u16>>> = const { RefCell::new(BTreeMap::new()) };
    static BEHAVIOR: Cell<Behavior> = const { Cell::new(Behavior::HEALTHY) };
    static ROTATES: Cell<bool> = const { Cell::new(true) };
    static LOOKUPS: Cell<usize> = const { Cell::new(0) };
}

/// What happens to a lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(clippy::exhaustive_enums, reason = "the crate is not published")]
pub enum Behavior {
    /// It returns the name's addresses after this time.
    AnswersAfter(Duration),
    /// It fails after this time.
    FailsAfter(Duration),
    /// The process cannot start a thread for it.
    NoThread,
}

impl Behavior {
    /// The initial behavior.
    pub const HEALTHY: Self = Self::AnswersAfter(Duration::ZERO);
}

/// Makes `name` resolve to `ports`. Their order rotates after each answer.
pub fn set_name(name: &str, ports: &[u16]) {
    NAMES.with_borrow_mut(|names| names.insert(name.to_owned(), ports.to_vec()));
}

/// Keeps the order of each name's addresses from now on.
pub fn stop_rotating() {
    ROTATES.set(false);
}

/// Sets what happens to the lookups that start from now on.
pub fn set_behavior(behavior: Behavior) {
    BEHAVIOR.set(behavior);
}

/// Returns how many lookups all hosts have started.
#[must_use]
pub fn lookups() -> usize {
    LOOKUPS.get()
}

pub(crate) fn look_up(
    host: String,
    _port: u16,
    on_answer: impl FnOnce(io::Result<Vec<SocketAddr>>) + Send + 'static,
) -> io::Result<()> {
    let (delay, name) = match BEHAVIOR.get() {
        Behavior::AnswersAfter(delay) => (delay, Some(host)),
        Behavior::FailsAfter(delay) => (delay, None),
        Behavior::NoThread => return Err(io::ErrorKind::WouldBlock.into()),
    };
    LOOKUPS.set(lookups() + 1);
    let runtime = thread::of(Host::current(), "leasehold-dns").runtime();
    runtime.spawn(async move {
        sleep(delay).await;
        let found = name.as_deref().and_then(addresses_of);
        on_answer(found.ok_or_else(|| io::Error::other("failure in name resolution")));
    });
    Ok(())
}

fn addresses_of(name: &str) -> Option<Vec<SocketAddr>> {
    NAMES.with_borrow_mut(|names| {
        let ports = names.get_mut(name)?;
        let address = |port: &u16| SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
        let addresses = ports.iter().map(address).collect();
        ports.rotate_left(ROTATES.get().into());
        Some(addresses)
    })
}
