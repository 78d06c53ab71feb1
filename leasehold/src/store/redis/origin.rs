//! Since when a server has forgotten nothing.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use super::connection::Connection;
use super::reply::{lines, pairs};
use crate::error::Result;
use crate::model::{ServerEpoch, Timestamp};
use crate::store::Clock;

/// What decides whether a server remembers after a restart, and the value with which it does.
const DURABLE: [(&str, &str); 2] = [("appendonly", "yes"), ("appendfsync", "always")];
/// A server counts whole seconds.
const SECOND: Duration = Duration::from_secs(1);

/// Of a server that cannot be asked now.
pub(super) fn unknown() -> ServerEpoch {
    let since = Some(Clock::Boot.now());
    ServerEpoch { since, store: None }
}

/// Asks the server. What its user may not see counts as forgetful: then it remembers since the
/// connection was `made`, which a restart would have ended.
pub(super) async fn ask(
    line: &Connection,
    made: Timestamp,
    deadline: Timestamp,
    limit: Duration,
) -> Result<ServerEpoch> {
    let mut questions = redis::pipe();
    questions.cmd("INFO").arg("server");
    for (setting, _) in DURABLE {
        questions.cmd("CONFIG").arg("GET").arg(setting);
    }
    let replies = line.send_pipeline(&questions, deadline, limit).await?;
    let now = Clock::Boot.now();
    let info = replies.first().map(lines).unwrap_or_default();
    let mut settings = replies.iter().skip(1).flat_map(pairs);
    let is_durable = |(name, value): (String, String)| DURABLE.contains(&(&name, &value));
    let lasting = settings.by_ref().filter(|pair| is_durable(pair.clone()));
    let remembers = lasting.count() == DURABLE.len();
    let up = info.get("uptime_in_seconds");
    let up = up.and_then(|up| up.parse().ok()).map(Duration::from_secs);
    let started = up.map(|up| now.before(up.saturating_sub(SECOND)));
    let store = info.get("run_id").map(|run| {
        let mut hasher = DefaultHasher::new();
        run.hash(&mut hasher);
        hasher.finish()
    });
    Ok(ServerEpoch {
        since: (!remembers).then(|| started.map_or(made, |started| started.min(made))),
        store,
    })
}
