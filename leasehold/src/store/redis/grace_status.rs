//! What the engine may ask about the failover grace of a Redis store's masters.

use std::sync::Arc;
use std::time::Duration;

use super::grace::FailoverGrace;
use super::roster::{self, Departure, Roster};
use super::session::state::Session;
use super::topology::router::Topology;
use super::{GraceSettings, RedisStore, slots};
use crate::error::Result;
use crate::model::grace::{PauseReading, marker_key};
use crate::model::roster::Era;
use crate::model::{ClientId, Finding, Name, Timestamp, Unlocked};
use crate::store::RequestOptions;
use crate::store::closable::Closable;
use crate::store::join::join_all;
use crate::store::join::try_join_all;

/// The grace of all masters. A client without the setting knows of none, but can read the markers.
#[derive(Clone, Copy)]
pub(crate) struct GraceStatus<'a>(pub(in crate::store) &'a Closable<RedisStore>);

impl GraceStatus<'_> {
    /// Fails if the client knows that the master of `name` is in its grace.
    pub(crate) fn check_not_running(self, name: &Name) -> Result<()> {
        let session = self.0.get()?.open_session(name);
        session.map_or(Ok(()), |session| session.check_not_in_grace())
    }

    /// Returns how long the longest known grace of a connected master lasts.
    pub(crate) fn remaining(self) -> Option<Duration> {
        let sessions = self.0.get().ok()?.discovery.get()?.open_sessions();
        sessions.iter().filter_map(|it| remaining_pause(it)).max()
    }

    /// Returns for how long the master of `name` is known to grant no lock.
    pub(crate) fn remaining_for(self, name: &Name) -> Option<Duration> {
        remaining_pause(&*self.0.get().ok()?.open_session(name)?)
    }

    pub(in crate::store) fn is_roster_of(self, name: &Name, roster: &Roster) -> bool {
        let rosters = self.rosters_of(name);
        rosters.iter().any(|it| std::ptr::eq(&**it, roster))
    }

    /// Returns `true` unless the client has turned the protection of the lock `name` off.
    pub(crate) fn has_roster(self, name: &Name) -> bool {
        !self.rosters_of(name).is_empty()
    }

    /// Returns `true` if the roster or the replicas of the lock `name` may have delayed a request since this time.
    /// Without a name, those of any master count.
    pub(crate) fn has_delayed(self, name: Option<&Name>, since: Timestamp) -> bool {
        let rosters = name.map_or_else(|| self.rosters(), |name| self.rosters_of(name));
        rosters.iter().any(|it| it.has_delayed(since))
    }

    /// Returns `true` if the lock `name` may be on either of two masters.
    pub(crate) fn is_migrating(self, name: &Name) -> bool {
        self.rosters_of(name).len() > 1
    }

    /// Closes the master that imports the lock `name`, or else serves it, until the client has restored it.
    pub(crate) fn on_restore_needed(self, name: &Name, lease: Duration) {
        if let Some(roster) = self.rosters_of(name).last() {
            roster.on_restore_needed(lease);
        }
    }

    fn rosters_of(self, name: &Name) -> Vec<Arc<Roster>> {
        let store = self.0.get().ok();
        let topology = store.as_ref().and_then(|store| store.discovery.get());
        let rosters = topology.map(|it| it.rosters_of(it.route(|| Some(name.as_str()))));
        rosters.into_iter().flatten().collect()
    }

    fn rosters(self) -> Vec<Arc<Roster>> {
        let store = self.0.get().ok();
        store
            .and_then(|store| Some(store.discovery.get()?.rosters()))
            .unwrap_or_default()
    }

    /// Returns `true` if the client may have an entry in the roster of a master.
    pub(crate) fn is_active(self) -> bool {
        self.rosters().iter().any(|roster| roster.is_active())
    }

    /// Deletes those entries. A client that is not closed keeps them if it is still in use.
    pub(crate) async fn depart(self, is_closed: bool, deadline: Timestamp) {
        let departure = if is_closed {
            Departure::Close
        } else {
            Departure::Exit
        };
        // A cluster can replace a master meanwhile, whose successor then has the entry.
        let mut departed = vec![];
        loop {
            let mut rosters = self.rosters();
            rosters.retain(|it| !departed.iter().any(|other| Arc::ptr_eq(it, other)));
            if rosters.is_empty() {
                return;
            }
            join_all(
                rosters
                    .iter()
                    .map(|it| it.depart(departure, deadline))
                    .collect(),
            )
            .await;
            departed.extend(rosters);
        }
    }

    pub(in crate::store) async fn era(
        self,
        name: &Name,
        is_current: bool,
        deadline: Timestamp,
    ) -> Result<Option<Era>> {
        let (store, options) = (self.0.get()?, RequestOptions::new(deadline));
        let topology = store.discovery.wait(&options).await?;
        let slot = topology.route(|| Some(name.as_str()));
        let session = topology.session_for(slot, &options).await?;
        match &session.roster {
            Some(roster) => roster.era(&session, is_current, deadline).await,
            None => Ok(None),
        }
    }

    /// Returns `true` if `client` has an entry in the roster of the master of `name`.
    pub(crate) async fn has_entry(
        self,
        name: &Name,
        client: ClientId,
        deadline: Timestamp,
    ) -> Result<bool> {
        let store = self.0.get()?;
        let (Some(prefix), Some(session)) = (&store.roster_prefix, store.open_session(name)) else {
            return Ok(false);
        };
        roster::has_entry(&session.connection, prefix, client, deadline).await
    }

    /// Returns the clients that have gone silent on the connected masters of `names`. This is best effort.
    pub(crate) async fn silent_clients(
        self,
        names: &[Name],
        prefix: &str,
        deadline: Timestamp,
    ) -> Vec<(ClientId, Duration)> {
        let Ok(store) = self.0.get() else {
            return vec![];
        };
        let mut sessions = Vec::from_iter(names.iter().filter_map(|name| store.open_session(name)));
        sessions.sort_unstable_by_key(Arc::as_ptr);
        sessions.dedup_by_key(|session| Arc::as_ptr(session));
        let reads = sessions
            .iter()
            .map(|it| roster::silent_clients(&it.connection, prefix, deadline));
        join_all(reads.collect())
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    /// Tells the clients of these `holds` of the lock `name` not to restore them. This is best effort.
    pub(crate) async fn note_force_unlock(
        self,
        name: &Name,
        prefix: &str,
        holds: &[Unlocked],
        deadline: Timestamp,
    ) {
        if let Some(session) = self.0.get().ok().and_then(|store| store.open_session(name)) {
            roster::note_force_unlock(
                &session.connection,
                (name.as_str(), prefix),
                holds,
                deadline,
            )
            .await;
        }
    }

    /// Describes what the client's grace covers, and how long the current one lasts.
    pub(crate) fn coverage(self) -> Option<Finding> {
        self.0.get().ok()?.doctor.grace_coverage(self.remaining())
    }

    /// Allows at once the warnings that a client otherwise leaves out of a short run.
    pub(crate) fn expect_long_run(self) {
        if let Ok(store) = self.0.get()
            && let Some(warnings) = &store.size_warnings
        {
            warnings.expect_long_run();
        }
    }

    /// Reads the longest pause that a grace causes for `name`, or else for any lock with `prefix`.
    pub(crate) async fn read_pause(
        self,
        name: Option<&Name>,
        prefix: &str,
        longest_lease: Option<Duration>,
        deadline: Timestamp,
    ) -> Result<PauseReading> {
        let store = self.0.get()?;
        let options = RequestOptions::new(deadline);
        let topology = store.discovery.wait(&options).await?;
        // All locks of a prefix with a hash tag are on one master.
        let marker = marker_key(prefix);
        let tagged = Some(marker.as_str()).filter(|&key| slots::hash_tag(key) != key);
        let sessions = match name.map(Name::as_str).or(tagged) {
            Some(key) => vec![
                topology
                    .session_for(topology.route(|| Some(key)), &options)
                    .await?,
            ],
            None => topology.sessions(&options).await?,
        };
        let reads = sessions
            .iter()
            .map(|it| roster::read_pause(&it.connection, prefix, deadline));
        let of_rosters = longest(try_join_all(reads.collect()).await?);
        let Some(longest_lease) = longest_lease else {
            return Ok(of_rosters);
        };
        let sentinels = match &*topology {
            Topology::Single { sentinels, .. } => sentinels.as_ref().map(|it| it.epoch()),
            Topology::Cluster(_) => None,
        };
        let settings = GraceSettings {
            longest_lease,
            prefix: prefix.to_owned(),
            replicas: store.replicas,
            size_warnings: Arc::default(),
        };
        let grace = FailoverGrace::new(settings, None);
        let reads = sessions
            .iter()
            .map(|it| grace.read_pause(it, sentinels, deadline));
        let mut pauses = try_join_all(reads.collect()).await?;
        pauses.push(of_rosters);
        Ok(PauseReading {
            era: of_rosters.era,
            ..longest(pauses)
        })
    }
}

fn longest(pauses: Vec<PauseReading>) -> PauseReading {
    let longest = pauses.into_iter().max_by_key(|it| it.remaining);
    longest.unwrap_or(PauseReading::NONE)
}

fn remaining_pause(session: &Session) -> Option<Duration> {
    let grace = session.check_not_in_grace().err();
    let of_roster = session.roster.as_ref().and_then(|it| it.remaining_pause());
    grace
        .and_then(|error| error.grace_remaining())
        .max(of_roster)
}
