//! The state of a RedLock on each of its servers, and what the replies prove.

use std::cmp::Reverse;
use std::time::Duration;

use leasehold::{Answer, Error, Holder, RedLock, Status};
use serde_json::{Value, json};

use crate::cli::Sources;
use crate::output::{escaped, format_duration, millis};
use crate::view;

#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) servers: Vec<Server>,
}

/// One server's reply.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) address: String,
    pub(crate) answer: Answer,
    /// The lock on this server, if another client holds it.
    pub(crate) held: Option<Status>,
}

impl Snapshot {
    pub(crate) async fn read(lock: &RedLock) -> Result<Self, Error> {
        let replies = lock.status_by_server().await?;
        let server = |(address, (answer, status)): (String, (Answer, Option<Status>))| Server {
            address,
            held: status.filter(|_| matches!(answer, Answer::Busy)),
            // A waiting `run` holds a minority of the servers during each attempt.
            answer: match answer {
                Answer::Given => Answer::Free,
                other => other,
            },
        };
        let servers = lock.addresses().into_iter().zip(replies).map(server);
        Ok(Self {
            servers: servers.collect(),
        })
    }

    fn quorum(&self) -> usize {
        self.servers.len() / 2 + 1
    }

    fn count(&self, condition: fn(&Server) -> bool) -> usize {
        self.servers.iter().filter(|s| condition(s)).count()
    }

    /// Returns `true` if a majority proves that the lock is free. A server that started recently
    /// proves nothing, because it may have lost the key of a holder that is still working.
    pub(crate) fn is_free(&self) -> bool {
        self.count(Server::is_free) >= self.quorum()
    }

    /// If a majority has the lock, returns it from the server whose expiry would end that majority.
    pub(crate) fn held(&self) -> Option<&Status> {
        let mut held: Vec<_> = self.servers.iter().flat_map(|s| &s.held).collect();
        held.sort_by_key(|status| Reverse(status.remaining.unwrap_or(Duration::MAX)));
        held.get(self.quorum() - 1).copied()
    }

    /// Returns `true` if an acquisition would report a busy lock instead of an outage.
    pub(crate) fn is_busy(&self) -> bool {
        !self.is_free() && self.count(Server::is_definite) >= self.quorum()
    }

    /// Returns `true` if the result depends on servers that failed or do not count yet.
    pub(crate) fn is_delayed_by_servers(&self) -> bool {
        !self.is_free() && self.held().is_none() && !self.servers.iter().all(Server::is_definite)
    }

    pub(crate) fn has_majority_of_replies(&self) -> bool {
        self.count(Server::has_replied) >= self.quorum()
    }

    pub(crate) fn no_quorum(&self) -> Error {
        let answer = |server: &Server| (server.address.clone(), server.answer.clone());
        Error::no_quorum(self.servers.iter().map(answer))
    }

    /// Formats the number of servers on which the lock is known to be free or held.
    pub(crate) fn counts(&self) -> String {
        format!(
            "free on {} and held on {} of {} servers; a quorum is {}",
            self.count(Server::is_free),
            self.count(Server::is_held),
            self.servers.len(),
            self.quorum()
        )
    }

    /// Formats the holder, or else the servers that are not free, for the status line.
    pub(crate) fn summary(&self) -> String {
        if let Some(status) = self.held() {
            return view::summary(status);
        }
        let delaying: Vec<_> = self.servers.iter().filter_map(Server::summary).collect();
        if delaying.is_empty() {
            return "free".to_owned();
        }
        delaying.join("; ")
    }

    fn all_holders(&self) -> impl Iterator<Item = &Holder> {
        self.servers.iter().filter_map(Server::holder)
    }

    /// Qualifies a majority of keys that is not known to be that of one client.
    fn doubt(&self) -> &'static str {
        let largest = |matches: fn(Option<bool>) -> bool| {
            let keys = |one| {
                self.all_holders()
                    .filter(|other| matches(is_same_client(one, other)))
                    .count()
            };
            let known = self.all_holders().filter(|holder| holder.pid.is_some());
            known
                .map(keys)
                .max()
                .or_else(|| self.all_holders().map(keys).max())
                .unwrap_or(0)
        };
        let possible = largest(|same| same != Some(false));
        if largest(|same| same == Some(true)) >= self.quorum() {
            ""
        } else if possible >= self.quorum() {
            ", possibly by different clients"
        } else if self.servers.iter().all(Server::has_replied) {
            ", but by different clients; nobody has a majority"
        } else {
            ", but by different clients; the replies show nobody with a majority"
        }
    }

    /// Describes each client that has a key, for a busy message.
    pub(crate) fn holders(&self) -> Option<String> {
        let mut distinct: Vec<&Holder> = vec![];
        for holder in self.all_holders() {
            if !distinct
                .iter()
                .any(|other| is_same_client(holder, other) == Some(true))
            {
                distinct.push(holder);
            }
        }
        let holders = Vec::from_iter(distinct.into_iter().map(view::describe_holder));
        (!holders.is_empty()).then(|| format!("holder: {}", holders.join(" and ")))
    }

    /// Returns the IDs that the clients of `evicted` may have kept since `before`, if they could
    /// still be a majority.
    pub(crate) fn remaining_majority(&self, before: &Self, evicted: &[String]) -> Vec<&str> {
        let is_evicted = |holder: &&Holder| evicted.iter().any(|id| id == holder.hold.as_str());
        let is_kept = |holder: &&Holder| {
            let mut evicted = before.all_holders().filter(is_evicted);
            before.all_holders().any(|old| old.hold == holder.hold)
                && evicted.any(|old| is_same_client(old, holder) != Some(false))
        };
        let kept = self.all_holders().filter(is_kept);
        let kept = Vec::from_iter(kept.map(|holder| holder.hold.as_str()));
        if kept.len() + self.count(|server| !server.has_replied()) < self.quorum() {
            return vec![];
        }
        kept
    }

    /// Formats the verdict of `status`.
    pub(crate) fn verdict(&self) -> String {
        let total = self.servers.len();
        if self.is_free() {
            format!("free on {} of {total} servers", self.count(Server::is_free))
        } else if self.held().is_some() {
            let (held, doubt) = (self.count(Server::is_held), self.doubt());
            format!("held on {held} of {total} servers{doubt}")
        } else {
            format!("unknown ({})", self.counts())
        }
    }

    /// Returns the JSON for `status`. `held` is `null` if the replies prove neither state.
    pub(crate) fn json(&self, name: &str, sources: &Sources) -> Value {
        let mut value = match self.held() {
            Some(status) => json!(status),
            None => json!({ "name": name, "held": self.is_free().then_some(false) }),
        };
        value["servers"] = self.servers.iter().map(|s| s.json(sources)).collect();
        value
    }
}

/// Compares the holders on two servers. Returns `None` if that needs a missing client record: a
/// Leasehold process has another hold ID on each server.
fn is_same_client(one: &Holder, other: &Holder) -> Option<bool> {
    if one.hold == other.hold {
        return Some(true);
    }
    Some(one.pid? == other.pid? && one.host == other.host)
}

impl Server {
    fn holder(&self) -> Option<&Holder> {
        self.held.as_ref()?.holders.first()
    }

    /// Appends this server's address to the description of a holder.
    pub(crate) fn at(&self, holder: &str) -> String {
        format!("{holder} at {}", escaped(&self.address))
    }

    fn is_free(&self) -> bool {
        matches!(self.answer, Answer::Free)
    }

    fn is_held(&self) -> bool {
        self.held.is_some()
    }

    fn is_definite(&self) -> bool {
        self.is_free() || self.is_held()
    }

    pub(crate) fn has_replied(&self) -> bool {
        !matches!(self.answer, Answer::Failed(_) | Answer::Silent)
    }

    /// Formats the address and the state. The result is not escaped.
    pub(crate) fn line(&self, sources: &Sources) -> String {
        let state = match &self.held {
            Some(status) => view::summary(status),
            None if self.is_free() => "free".to_owned(),
            None => sources.translate(&self.answer.to_string()),
        };
        // The summary has the hold ID only if nothing else identifies the holder.
        let described = self
            .holder()
            .filter(|holder| view::client_info(holder).is_some());
        let hold = described.map(|holder| format!(", hold {}", holder.hold));
        format!("{}: {state}{}", self.address, hold.unwrap_or_default())
    }

    /// Formats a short form of [`line`](Self::line), unless the lock is free on this server.
    fn summary(&self) -> Option<String> {
        let state = match (&self.answer, &self.held) {
            (Answer::Free, _) => return None,
            (_, Some(status)) => view::summary(status),
            (Answer::Forgetful(remaining), _) => {
                format!("restarted, counts in {}", format_duration(*remaining))
            }
            (Answer::Failed(_), _) => "unavailable".to_owned(),
            (other, _) => other.to_string(),
        };
        Some(format!("{} {state}", self.address))
    }

    fn json(&self, sources: &Sources) -> Value {
        let (state, counts_in) = match self.answer {
            Answer::Free => ("free", None),
            Answer::Busy => ("held", None),
            Answer::Forgetful(remaining) => ("recently_started", Some(millis(remaining))),
            _ => ("unavailable", None),
        };
        let error = (!self.has_replied()).then(|| sources.translate(&self.answer.to_string()));
        json!({
            "address": self.address,
            "state": state,
            "status": self.held,
            "counts_in_ms": counts_in,
            "error": error,
        })
    }
}
