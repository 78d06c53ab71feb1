//! Reads a master's grace for a report, on a client that does not obey it. This starts no era.

use std::time::Duration;

use super::marker::{QueryArgs, Reply, Scope};
use super::{FailoverGrace, unexpected_reply};
use crate::error::Result;
use crate::model::Timestamp;
use crate::model::grace::{Claim, PauseReading, time_until_counted};
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::session::state::Session;

impl FailoverGrace {
    /// Returns for how long the master of `session` grants no lock. `sentinels` are the name of the
    /// service and its epoch, if the client has sentinels.
    pub(crate) async fn read_pause(
        &self,
        session: &Session,
        sentinels: Option<(&str, u64)>,
        deadline: Timestamp,
    ) -> Result<PauseReading> {
        let args = QueryArgs {
            epoch: sentinels.map_or(0, |(_, epoch)| epoch),
            may_start: false,
            scripts: session.connection.capabilities.scripts,
        };
        let scope = match sentinels {
            Some((service, _)) => Scope::Sentinel { service },
            None => self.scope(),
        };
        let query = |key: Option<&str>| args.encode(key, scope);
        let (reply, _) = self
            .send_query(session, query, Priority::Normal, deadline)
            .await?;
        let era = Reply::parse(&reply)
            .ok_or_else(|| unexpected_reply(&reply))?
            .era;
        let age = era.map_or(Duration::ZERO, |era| era.age);
        Ok(PauseReading {
            remaining: time_until_counted(Claim::NewHold, age, self.settings.longest_lease),
            has_started: era.is_some(),
            ..PauseReading::NONE
        })
    }
}
