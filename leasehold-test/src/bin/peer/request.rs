//! A request, parsed from one line of input.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Number;

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Deserialize)]
pub(crate) struct Request {
    pub(crate) id: u64,
    #[serde(rename = "do")]
    pub(crate) verb: String,
    #[serde(default)]
    pub(crate) library: String,
    #[serde(default)]
    pub(crate) client: u64,
    #[serde(default)]
    pub(crate) actor: u64,
    #[serde(default = "mutex")]
    pub(crate) kind: String,
    #[serde(default)]
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) names: Vec<String>,
    pub(crate) url: Option<String>,
    ttl: Option<u64>,
    wait: Option<u64>,
    lease: Option<u64>,
    place: Option<u64>,
    pub(crate) value: Option<Number>,
    pub(crate) permit: Option<String>,
}

fn mutex() -> String {
    "mutex".to_owned()
}

impl Request {
    /// Returns the TTL of renewed leases, which `connect` sets.
    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_millis(self.ttl.unwrap_or(30_000))
    }

    /// Returns the acquire timeout, or `None` to wait indefinitely.
    pub(crate) fn wait(&self) -> Option<Duration> {
        self.wait.map(Duration::from_millis)
    }

    /// Returns the duration of a fixed lease.
    pub(crate) fn lease(&self) -> Option<Duration> {
        self.lease.map(Duration::from_millis)
    }

    /// Returns how long a waiter keeps its queue position after its last heartbeat.
    pub(crate) fn waiter_ttl(&self) -> Option<Duration> {
        self.place.map(Duration::from_millis)
    }

    /// Returns the request's integer argument.
    pub(crate) fn number<T: TryFrom<i64>>(&self) -> Result<T, Failure> {
        let value = self.value.as_ref().and_then(Number::as_i64);
        let value = value.ok_or("missing or invalid value")?;
        T::try_from(value).map_err(|_| "value out of range".into())
    }
}
