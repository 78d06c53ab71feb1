//! What the supervisor of a master does for the failover grace, even while the client is idle.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use super::FailoverGrace;
use crate::model::Timestamp;
use crate::model::witnesses::Master;
use crate::store::Clock;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::master::dial;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::session::state::Session;

/// How often the supervisor checks a master that grants nothing.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

impl FailoverGrace {
    /// Starts the eras of `session`. Completes once the client must dial its `server` again.
    pub(crate) async fn supervise(&self, session: &Session, server: &Endpoint) {
        tokio::select! {
            biased;
            never = self.start_eras(session) => match never {},
            never = self.reread_during_pauses(session) => match never {},
            never = self.watch_replicas(session) => match never {},
            () = self.wait_for_reported_process(session, server) => {}
        }
    }

    /// Starts each era as early as the witnesses allow.
    async fn start_eras(&self, session: &Session) -> Infallible {
        let mut witnesses = self
            .sentinels
            .as_ref()
            .map(|sentinels| sentinels.witnesses.clone());
        let mut answered = None;
        loop {
            let args = Some(self.query_args(session));
            if args != answered {
                match self.probe(session).await {
                    Ok(()) => answered = args,
                    // For example, a cluster node refuses all keys just after it has started.
                    Err(error) if error.is_retryable() => {
                        Clock::Boot.sleep(RECHECK_INTERVAL).await;
                        continue;
                    }
                    // The next request reports it.
                    Err(_) => {}
                }
            }
            let has_changed = match &mut witnesses {
                Some(witnesses) => witnesses.changed().await.is_ok(),
                None => false,
            };
            if !has_changed {
                return pending().await;
            }
        }
    }

    /// Starts an era once its replicas are online, and one that begins within a grace. The callers
    /// send no acquire then, so its grace would otherwise follow the current one.
    async fn reread_during_pauses(&self, session: &Session) -> Infallible {
        loop {
            while self.is_paused(session) {
                Clock::Boot.sleep(RECHECK_INTERVAL).await;
                // A probe could choose another marker on a cluster node, and so start another grace.
                if self.repeat_query(session).await.is_none() {
                    let _ = self.probe(session).await;
                }
            }
            self.pause_found.notified().await;
        }
    }

    fn is_paused(&self, session: &Session) -> bool {
        session.check_not_in_grace().is_err() || self.state.lock().awaits_replicas
    }

    /// Returns `None` if the query that follows requests is unknown, or fails.
    async fn repeat_query(&self, session: &Session) -> Option<()> {
        let connection = &session.connection;
        let query = self.query(connection, self.query_args(session))?;
        let queued_at = Clock::Boot.now();
        let reply = connection.send(&query, Priority::Urgent, Timestamp::NEVER);
        self.remember(&reply.await.ok()?, session, queued_at)
            .map(drop)
    }

    /// Completes once most witnesses report another process, and a new connection reaches that one.
    /// They also lag behind a restart, and the connection must stay open for releases meanwhile.
    async fn wait_for_reported_process(&self, session: &Session, server: &Endpoint) {
        let Some(sentinels) = &self.sentinels else {
            return pending().await;
        };
        let (mut witnesses, own) = (sentinels.witnesses.clone(), session.master());
        while witnesses.wait_for(|all| all.contradict(own)).await.is_ok() {
            let server = Arc::new(server.without_client_record().with_own_history());
            if let Ok(dialled) = dial(&[server]).await {
                let run_id = dialled.run_id.as_deref();
                let (all, reached) = (witnesses.borrow(), Master { run_id, ..own });
                if all.contradict(own) && all.may_start(reached, all.epoch_of(reached)) {
                    return;
                }
            }
            Clock::Boot.sleep(RECHECK_INTERVAL).await;
        }
        pending::<()>().await;
    }
}
