//! What the engine may ask about the failover grace of a Redis store's masters.

use std::sync::Arc;
use std::time::Duration;

use super::grace::FailoverGrace;
use super::session::state::Session;
use super::topology::router::Topology;
use super::{GraceSettings, RedisStore, slots};
use crate::error::Result;
use crate::model::grace::{PauseReading, marker_key};
use crate::model::{Finding, Name, Timestamp};
use crate::store::RequestOptions;
use crate::store::closable::Closable;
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
        let remaining =
            |session: &Arc<Session>| session.check_not_in_grace().err()?.grace_remaining();
        sessions.iter().filter_map(remaining).max()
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
        longest_lease: Duration,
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
        let pauses = try_join_all(reads.collect()).await?.into_iter();
        Ok(pauses
            .max_by_key(|it| it.remaining)
            .unwrap_or(PauseReading::NONE))
    }
}
