//! One lock on several independent servers.

mod asking;
mod distinct;
mod guard;
mod keeping;
mod node;
mod returning;
mod taking;

use std::borrow::Borrow;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::{Lease, Mutex};
use crate::client::Client;
use crate::engine::several::background;
use crate::error::{Answer, Error, Result};
use crate::model::{LeaseTerm, Moment, Wire, majority};

use distinct::DistinctServers;
pub use guard::RedLockGuard;
use keeping::Keeping;
use node::Node;
use taking::Taking;

/// More servers cost more than they add.
const MOST: usize = 9;
/// How long to wait for the last answer, when the others have decided.
const GRACE: Duration = Duration::from_millis(50);
/// The longest lease of all who use the lock, unless they say another.
const LONGEST: Duration = Duration::from_secs(30);

/// A lock that most of several independent servers have to grant, so that some may fail.
///
/// This is [Redlock], as Redis describes it, with what its page leaves to the reader.
///
/// # When not to use it
///
/// Where a lock only saves work, one server is enough, and a [`Mutex`] on it is simpler and
/// faster. Where a second holder does harm, no lease is enough, on however many servers: the
/// resource must refuse what comes late. One server with synchronous replicas that fails over by
/// itself is less to run than five without. See [`manual::guarantees`](crate::manual::guarantees).
///
/// # Servers
///
/// One client for each, from one to nine. They must not replicate each other. An even number
/// bears no more failures than the odd one below it. All who use a name must use the same servers.
///
/// Two clients of the same server and database are an error. Two databases of one server are
/// accepted with a [warning](crate::manual::connecting#warnings), because they fail together. To
/// recognise one server under two addresses, a client's first acquisition waits up to 250 ms for a
/// server that replies later than the others.
///
/// # Restarts
///
/// A server that restarts may have forgotten who has the lock. So it does not count until it has
/// been up for the [`longest_lease`](Self::longest_lease), 30 s unless set; nor does one that was
/// started for the first time. One that writes everything to its disk before it answers
/// (`appendonly yes` and `appendfsync always`) counts at once.
///
/// # Time
///
/// The lock is held as long as the leases of most servers are, by the rule of every lease here. A
/// server whose clock jumps may free it too early. Two may have the lock when such servers and
/// those that did not have it are most.
///
/// # Fairness
///
/// None is promised. Who finds the lock busy waits at the first server that says so, and is woken.
///
/// # Reentrancy
///
/// None: a second `lock()` waits for the first. Several servers cannot count together, so there are
/// no fair, read-write or counting locks of this kind either.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::{Client, RedLock};
///
/// let clients = [Client::memory(), Client::memory(), Client::memory()]; // three servers
/// let lock = RedLock::new(&clients, "orders:42");
/// let guard = lock.lock().await?;
/// assert!(lock.try_lock().await?.is_none());
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// [Redlock]: https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
#[derive(Clone)]
pub struct RedLock {
    name: Arc<str>,
    members: Vec<Mutex>,
    longest: Duration,
    answer: Option<Duration>,
    distinct: Arc<DistinctServers>,
    /// Made when first needed. A setter begins anew.
    nodes: Nodes,
}

/// The servers as they are asked for the lock.
type Nodes = Arc<OnceLock<Arc<[Arc<Node>]>>>;

impl RedLock {
    /// The lock of that name on the servers of these clients.
    #[must_use]
    pub fn new<C: Borrow<Client>>(clients: impl IntoIterator<Item = C>, name: &str) -> Self {
        let clients: Vec<Client> = clients
            .into_iter()
            .map(|client| client.borrow().clone())
            .collect();
        Self {
            name: name.into(),
            members: clients.iter().map(|client| client.mutex(name)).collect(),
            longest: LONGEST,
            answer: None,
            distinct: Arc::new(DistinctServers::new(clients)),
            nodes: Arc::default(),
        }
    }

    /// In which format each server keeps the lock; see [`Mutex::wire`].
    ///
    /// With [`Wire::Plain`] it is shared with the RedLock of many other libraries, else with that
    /// of Redisson.
    #[must_use]
    pub fn wire(self, wire: Wire) -> Self {
        self.each(|member| member.wire(wire))
    }

    /// Takes the lock for `lease` and does not renew it; see [`Mutex::fixed_lease`].
    #[must_use]
    pub fn fixed_lease(self, lease: Duration) -> Self {
        self.each(|member| member.fixed_lease(lease))
    }

    /// Takes the lock with this TTL and renews it; see [`Mutex::ttl`].
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        self.each(|member| member.ttl(ttl))
    }

    /// Stops renewing after `longest`; see [`Mutex::max_hold`].
    #[must_use]
    pub fn max_hold(self, longest: Duration) -> Self {
        self.each(|member| member.max_hold(longest))
    }

    /// How long [`lock`](Self::lock) bears that too few servers answer. 30 s unless set.
    #[must_use]
    pub fn outage(self, longest: Duration) -> Self {
        self.each(|member| member.outage(longest))
    }

    /// Gives every hold a [`Token`](crate::Token) higher than those of all before it.
    ///
    /// Most servers have to be told of it before the lock is returned, which costs one more round
    /// trip. It holds as long as most servers remember, or their clocks do not step back; see
    /// [`manual::fencing`](crate::manual::fencing).
    #[must_use]
    pub fn fenced(self) -> Self {
        self.each(Mutex::fenced)
    }

    /// The longest lease, or TTL, of all who use this lock, in whatever program. 30 s unless set.
    ///
    /// All have to say the same. Own leases that are longer are refused. A server that may have
    /// forgotten the lock does not count until it has been up for so long.
    #[must_use]
    pub fn longest_lease(mut self, longest: Duration) -> Self {
        self.longest = longest;
        self.nodes = Arc::default();
        self
    }

    /// How long to wait for a server before the others decide. Unless set, a twentieth of the TTL,
    /// but at least 50 ms and at most 1 s.
    ///
    /// A server that is silent delays nobody as long as most others answer.
    #[must_use]
    pub fn answer_timeout(mut self, longest: Duration) -> Self {
        self.answer = Some(longest);
        self
    }

    fn each(mut self, set: impl Fn(Mutex) -> Mutex) -> Self {
        self.members = self.members.into_iter().map(set).collect();
        self.nodes = Arc::default();
        self
    }

    /// The name that was given to [`new`](Self::new).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits until most servers have given it the lock.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] for settings that cannot work, and for two clients of one database.
    /// [`Error::NoQuorum`] when too few servers answered for the [`outage`](Self::outage), or so
    /// many refuse that it is in vain. [`Error::Closed`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves nothing: what was taken is given back in the background.
    pub async fn lock(&self) -> Result<RedLockGuard> {
        let taken = self.take(None).await?;
        taken.ok_or(Error::Closed("the wait ended without a lock"))
    }

    /// Takes the lock if it is free at this moment; none if somebody holds it, or if others try at
    /// the same time and nobody gets it.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock), after the [`answer_timeout`](Self::answer_timeout).
    ///
    /// # Cancel safety
    ///
    /// As [`lock`](Self::lock).
    pub async fn try_lock(&self) -> Result<Option<RedLockGuard>> {
        self.take(Some(Duration::ZERO)).await
    }

    /// Waits for the lock at most `wait`; none if it was busy all that time.
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock). Too few servers are an error at the end of `wait`, not a "busy".
    ///
    /// # Cancel safety
    ///
    /// As [`lock`](Self::lock).
    pub async fn try_lock_for(&self, wait: Duration) -> Result<Option<RedLockGuard>> {
        self.take(Some(wait)).await
    }

    /// Takes the lock, runs `work`, gives the lock back; see [`Mutex::with`].
    ///
    /// # Errors
    ///
    /// As [`lock`](Self::lock); [`Error::Lost`] if the lock was lost before `work` ended, or was
    /// found to be gone when it was given back.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops `work` and gives the lock back.
    pub async fn with<T>(&self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        let guard = self.lock().await?;
        let lease = guard.lease();
        let done = lease.while_held(work(lease.clone())).await?;
        match guard.release().await {
            Err(Error::Lost(reason)) => Err(Error::Lost(reason)),
            Ok(()) | Err(_) => Ok(done),
        }
    }

    /// Whether so many servers have the lock for somebody that nobody else can get it now.
    ///
    /// # Errors
    ///
    /// [`Error::NoQuorum`] if too few answer.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn is_locked(&self) -> Result<bool> {
        let said = self.ask(|member| async move { member.is_locked().await });
        let held = said.await?.iter().filter(|held| **held).count();
        // So many that the others are no majority.
        Ok(held > self.members.len() - majority(self.members.len()))
    }

    /// Breaks the lock on every server, whoever holds it. Whether one of them had it.
    ///
    /// Returns once most have answered. The others are told in the background.
    ///
    /// # Errors
    ///
    /// [`Error::NoQuorum`] if too few answered to free it; see also [`Mutex::force_unlock`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves it open whether the lock was broken.
    pub async fn force_unlock(&self) -> Result<bool> {
        let said = self.ask(|member| async move { member.force_unlock().await });
        Ok(said.await?.contains(&true))
    }

    /// Asks all servers. What those have said that answered, if they are most.
    async fn ask<F>(&self, ask: impl Fn(Mutex) -> F) -> Result<Vec<bool>>
    where
        F: Future<Output = Result<bool>> + Send + 'static,
    {
        let size = self.members.len();
        let member = self.members.first().ok_or_else(no_server)?;
        let (clock, mut end) = (member.handle.core.shared.clock, Moment::NEVER);
        let question = |(at, member): (usize, &Mutex)| {
            let asked = ask(member.clone());
            async move { (at, asked.await) }
        };
        let members = self.members.iter().enumerate();
        let mut asked = members.map(question).collect::<FuturesUnordered<_>>();
        let (mut said, mut answers) = (vec![], vec![Answer::Silent; size]);
        while let Some(Some((at, answer))) = clock.limit(end, asked.next()).await {
            answers[at] = match answer {
                Ok(held) => {
                    said.push(held);
                    if held { Answer::Busy } else { Answer::Free }
                }
                Err(error) => Answer::Failed(error),
            };
            if said.len() == majority(size) {
                end = clock.now().after(GRACE);
            }
        }
        background(asked);
        match said.len() >= majority(size) {
            true => Ok(said),
            false => Err(Error::NoQuorum(answers.into())),
        }
    }

    async fn take(&self, wait: Option<Duration>) -> Result<Option<RedLockGuard>> {
        let nodes = self.nodes()?;
        let first = match (self.members.first(), nodes.first()) {
            (Some(member), Some(node)) if nodes.len() <= MOST => (member, node.term()),
            _ => return Err(no_server()),
        };
        let (member, term) = first;
        let answer = self.check(term)?;
        let clock = member.handle.core.shared.clock;
        let limits = (answer, member.handle.outage);
        self.distinct.check_before_round(&nodes, clock).await?;
        let taking = Taking::new(Arc::clone(&nodes), clock, limits, wait);
        let Some(taken) = taking.run(&self.distinct).await? else {
            return Ok(None);
        };
        let kept = Keeping::start(nodes, clock, taken);
        Ok(Some(RedLockGuard::new(&self.name, self.longest, kept)))
    }

    fn nodes(&self) -> Result<Arc<[Arc<Node>]>> {
        if let Some(nodes) = self.nodes.get() {
            return Ok(Arc::clone(nodes));
        }
        let members = self.members.iter().enumerate();
        let nodes = members.map(|(number, member)| Node::new(member, self.longest, number));
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        Ok(Arc::clone(self.nodes.get_or_init(|| nodes.into())))
    }

    /// How long a server has for its answer.
    fn check(&self, term: LeaseTerm) -> Result<Duration> {
        let ttl = term.ttl();
        check_longest(ttl.as_duration(), self.longest)?;
        let (least, most) = (Duration::from_millis(50), Duration::from_secs(1));
        let usual = (ttl.as_duration() / 20).clamp(least, most);
        let answer = self.answer.unwrap_or(usual).min(ttl.validity());
        match answer.is_zero() {
            true => Err(Error::config("no server can answer in no time")),
            false => Ok(answer),
        }
    }
}

fn no_server() -> Error {
    Error::config("a RedLock has from one to nine servers")
}

/// No lease may last longer than servers that have forgotten it are kept out.
fn check_longest(lease: Duration, longest: Duration) -> Result<()> {
    match lease > longest {
        true => Err(Error::config(format!(
            "the lease is {lease:?}, and nobody's may be longer than {longest:?}: see longest_lease"
        ))),
        false => Ok(()),
    }
}

impl fmt::Debug for RedLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedLock")
            .field("name", &self.name)
            .field("servers", &self.members.len())
            .finish_non_exhaustive()
    }
}
