//! One attempt to connect: decides which addresses of an endpoint to try, and when.
//!
//! ```text
//! look up the name ── answer ──► try each address until one completes the handshake
//!        │ overdue or failed
//!        └──► try the last address that worked, if it still has the same store
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{BoxFuture, join};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::dial::{Destination, Endpoint, Stage, Transport};
use super::last_address::LastAddress;
use super::negotiation::RawConnection;
use super::resolver;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::credentials::Credentials;
use crate::store::redis::address::Address;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::handle::Handle;
use crate::sync::Mutex;
use crate::telemetry::log;

/// The delay between the lookups for a connection that was opened without an answer.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// The commands that follow the login, and decide whether the server is usable.
pub(crate) type Handshake<T> = for<'a> fn(&'a Endpoint, &'a Handle) -> BoxFuture<'a, Result<T>>;

/// Accepts every server.
pub(crate) const NO_HANDSHAKE: Handshake<()> = |_, _| Box::pin(async { Ok(()) });

struct Attempt<'a, T> {
    endpoint: &'a Endpoint,
    credentials: Option<Credentials>,
    /// All connections of the attempt can share this, because none gets a push during its setup.
    pushes: Pushes,
    handshake: Handshake<T>,
    deadline: Timestamp,
}

/// The error of one address, and how far its connection got.
struct Failure {
    stage: Stage,
    error: Error,
}

impl Endpoint {
    /// Connects and authenticates, then runs `handshake` within the same timeout.
    pub(crate) async fn dial<T>(
        &self,
        pushes: Pushes,
        handshake: Handshake<T>,
    ) -> Result<(RawConnection, T)> {
        let attempt = self.attempt(pushes, handshake).await?;
        match &self.transport {
            Transport::Tcp { address, .. } => attempt.connect_by_name(address).await,
            Transport::Unix(path) => {
                let connected = attempt.connect(Destination::Unix(path), None).await;
                connected.map_err(|failure| failure.error)
            }
        }
    }

    /// Starts the connect timeout, and fetches the credentials.
    async fn attempt<T>(&self, pushes: Pushes, handshake: Handshake<T>) -> Result<Attempt<'_, T>> {
        let deadline = Clock::Boot.now().after(self.connect_timeout);
        Ok(Attempt {
            endpoint: self,
            credentials: self.login.credentials(deadline).await?,
            pushes,
            handshake,
            deadline,
        })
    }
}

impl<T> Attempt<'_, T> {
    async fn connect_by_name(&self, name: &Address) -> Result<(RawConnection, T)> {
        let while_overdue = async {
            // After a failover, DNS leads to the new master, while the old master may still accept
            // writes at the last address. So while the DNS lookup is pending, wait for a whole
            // connect timeout before trying that address.
            let started_at = resolver::waiting_since(name)?;
            Clock::Boot
                .sleep_until(started_at.after(self.endpoint.connect_timeout))
                .await;
            self.try_last_address(name).await
        };
        let answer = tokio::select! {
            biased;
            answer = self.look_up(name) => answer,
            Some(connected) = while_overdue => return Ok(connected),
        };
        match answer {
            Ok(answer) => {
                self.endpoint.forget_address_unless_in(&answer);
                self.try_each(&self.endpoint.addresses.apply(answer)).await
            }
            Err(error) if !Clock::Boot.is_before(self.deadline) => Err(error),
            Err(error) => self.try_last_address(name).await.ok_or(error),
        }
    }

    async fn look_up(&self, name: &Address) -> Result<Vec<SocketAddr>> {
        let lookup = resolver::resolve(name);
        let answer = Clock::Boot.timeout_at(self.deadline, lookup).await;
        answer.unwrap_or_else(|| Err(self.timed_out(": the DNS lookup did not finish")))
    }

    /// Starts on the next address when one has failed or has used its share of the time. One that
    /// drops packets then leaves time for the others, and a slow one can still succeed.
    async fn try_each(&self, addresses: &[SocketAddr]) -> Result<(RawConnection, T)> {
        let mut untried = addresses.iter();
        let mut running = FuturesUnordered::new();
        let mut failures = vec![];
        while failures.len() < addresses.len() {
            if let Some(address) = untried.next() {
                running.push(self.connect(Destination::Tcp(*address), None));
            }
            let now = Clock::Boot.now();
            let next_at = match u32::try_from(untried.len()) {
                Ok(others @ 1..) => now.after(self.deadline.since(now) / (others + 1)),
                _ => Timestamp::NEVER,
            };
            match Clock::Boot
                .timeout_at(next_at, running.next())
                .await
                .flatten()
            {
                Some(Ok(connected)) => return Ok(connected),
                Some(Err(failure)) => failures.push(failure),
                None => {}
            }
        }
        // A server that listens on only one of its addresses has the more useful error there.
        // Among servers, one that may recover matters more than one that refuses this client.
        let relevance = |failure: &Failure| (failure.stage, failure.error.is_retryable());
        Err(match failures.into_iter().max_by_key(relevance) {
            Some(failure) => failure.error,
            None => Error::unavailable(format!(
                "cannot connect to {}: the DNS lookup found no address",
                self.endpoint
            )),
        })
    }

    /// Another program may have the address by now. It must get no password, and its errors are not reported.
    async fn try_last_address(&self, name: &Address) -> Option<(RawConnection, T)> {
        let has_password = self
            .credentials
            .as_ref()
            .is_some_and(|it| !it.password.is_empty());
        if has_password && !self.endpoint.verifies_server() {
            return None;
        }
        let last = self.endpoint.last_address();
        let last = last.filter(|last| self.endpoint.addresses.allows(&last.address))?;
        let destination = Destination::Tcp(last.address);
        // A subscriber only receives hints, and is replaced together with the command connection.
        if self.pushes.is_pubsub() {
            return self.connect(destination, None).await.ok();
        }
        let (mut connection, reply) = self.connect(destination, Some(&last)).await.ok()?;
        log!(
            warn,
            dns_fallback,
            "the DNS lookup is overdue or has failed; using the last address",
            server = name,
            address = last.address
        );
        let handle = connection.handle.clone();
        let recheck = close_if_moved(self.endpoint.clone(), name.clone(), last, handle);
        connection.tasks.spawn(recheck.boxed());
        Some((connection, reply))
    }

    /// Logs in at one address, and runs the handshake if the server has the `expected` store.
    async fn connect(
        &self,
        destination: Destination<'_>,
        expected: Option<&LastAddress>,
    ) -> Result<(RawConnection, T), Failure> {
        let endpoint = self.endpoint;
        let stage = Mutex::new(Stage::Connecting);
        let setup = async {
            let credentials = self.credentials.clone();
            let mut connection = endpoint
                .open(destination, credentials, self.pushes.clone(), &stage)
                .await?;
            if let Destination::Tcp(address) = destination {
                connection.address = Some(address);
            }
            let handle = &connection.handle;
            // This must come first, because the handshake writes the client record.
            if let Some(expected) = expected
                && !expected.has_same_store(endpoint, handle).await
            {
                return Err(Error::unavailable("the address may lead to another store"));
            }
            let reply = self.run_handshake(destination, handle).await?;
            handle.silence.limit(endpoint.response_timeout);
            Ok((connection, reply))
        };
        let result = Clock::Boot.timeout_at(self.deadline, Box::pin(setup)).await;
        let stage = *stage.lock();
        let error = match result {
            Some(Ok(connected)) => return Ok(connected),
            Some(Err(error)) => error,
            None if stage == Stage::TlsHandshake => self.timed_out(
                ": the TLS handshake did not complete; check that this port has TLS enabled",
            ),
            None => self.timed_out(""),
        };
        Err(Failure { stage, error })
    }

    /// Also records what later connections to the endpoint rely on.
    async fn run_handshake(&self, destination: Destination<'_>, handle: &Handle) -> Result<T> {
        let endpoint = self.endpoint;
        let handshake = (self.handshake)(endpoint, handle);
        if self.pushes.is_pubsub() {
            return handshake.await;
        }
        endpoint.set_dialect(handle.dialect);
        let (reply, last) = join(handshake, LastAddress::read(endpoint, destination, handle)).await;
        reply.inspect(|_| endpoint.set_last_address(last))
    }

    fn timed_out(&self, hint: &str) -> Error {
        Error::unavailable(format!(
            "cannot connect to {} within {:?}{hint}",
            self.endpoint, self.endpoint.connect_timeout
        ))
    }
}

/// Waits for an answer for `name`, and closes the connection to `last` if that answer leads to
/// another server. A name can also rotate among the addresses of one server.
async fn close_if_moved(endpoint: Endpoint, name: Address, last: LastAddress, handle: Handle) {
    loop {
        if let Ok(addresses) = resolver::resolve(&name).await {
            if addresses.contains(&last.address) {
                return;
            }
            let probe = endpoint.with_own_history();
            if let Ok(attempt) = probe.attempt(Pushes::Ignored, NO_HANDSHAKE).await
                && let Ok((named, ())) = attempt.try_each(&addresses).await
            {
                if !last.is_same_server(&handle, &named.handle).await {
                    endpoint.forget_address_unless_in(&addresses);
                    handle.driver.stop();
                }
                return;
            }
        }
        Clock::Boot.sleep(RECHECK_DELAY).await;
    }
}
