//! Campaigning: acquire a fenced mutex, and keep the leader record beside it up to date.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::succession::{EndReason, EndedTerms, TermEnd};
use crate::engine::acquire::call::acquire;
use crate::engine::acquire::related_names::alias_in_use;
use crate::engine::context::repeats::warn_once;
use crate::engine::context::retry::{Retry, retry};
use crate::engine::context::shared::Shared;
use crate::engine::hold::{Hold, Until};
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::budget::Budget;
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::engine::work_loop::WorkLoop;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::{Name, Timestamp, Token};
use crate::op::election::{Keys, RECORD_TTL_MS, Read, Write};
use crate::store::{Purpose, Store};
use crate::sync::Mutex;
use crate::telemetry::log;

/// How often the leader rewrites its record.
const REFRESH_INTERVAL: Duration = Duration::from_millis(RECORD_TTL_MS / 6);

/// The hold of a leader. Dropping it releases the lock.
pub(crate) struct Elected {
    pub(crate) owned: OwnedHold,
    pub(crate) publisher: Publisher,
    pub(crate) end: TermEnd,
}

/// Writes the leader record of one term. It keeps neither the lock held nor the client open.
#[derive(Clone)]
pub(crate) struct Publisher {
    shared: Arc<Shared>,
    pub(crate) hold: Arc<Hold>,
    pub(crate) term: Token,
    /// The request with the latest value.
    latest: Arc<Mutex<Write>>,
}

/// Acquires the lock and publishes `value`. Returns `None` if the lock stays busy.
pub(crate) async fn campaign(
    engine: &Arc<Engine>,
    terms: &Arc<EndedTerms>,
    request: &AcquireRequest,
    value: &str,
    limit: WaitLimit,
) -> Result<Option<Elected>> {
    // A follower reports zero, so that an alert can detect an election without a leader.
    engine.shared.telemetry.leader_gauge(&request.name);
    if let Some(grace) = engine.shared.store.grace() {
        grace.expect_long_run();
    }
    let clock = engine.shared.clock;
    let budget = Budget::new(limit, clock.now());
    loop {
        if limit.may_wait() {
            terms
                .let_others_go_first(engine, &request.name, budget.wait_end())
                .await;
        }
        let limit = budget.remaining_limit(clock.now());
        let Some(grant) = acquire(engine, request, limit).await? else {
            return Ok(None);
        };
        let (timeout, may_retry) = match limit {
            WaitLimit::Unbounded { outage } => (outage, true),
            WaitLimit::NoWait { .. } | WaitLimit::Timeout(_) => (engine.shared.call_timeout, false),
        };
        let (terms, value) = (Arc::clone(terms), value.to_owned());
        let start = async move { Elected::start(grant.hold, &terms, &value, timeout).await };
        let ttl = request.term.ttl().as_duration();
        let elected = engine.stalls.run_with_holds(ttl, start);
        match elected.await {
            None => {}
            Some(Err(Error::Lost(_))) if may_retry => {}
            Some(result) => return result.map(Some),
        }
    }
}

/// Like [`campaign`], but starts over after every error that `work_loop` outlasts.
pub(crate) async fn campaign_through_outages(
    work_loop: &WorkLoop,
    engine: &Arc<Engine>,
    terms: &Arc<EndedTerms>,
    request: &AcquireRequest,
    value: &str,
    limit: WaitLimit,
) -> Result<Option<Elected>> {
    let clock = engine.shared.clock;
    let mut retry = Retry::default();
    loop {
        match campaign(engine, terms, request, value, limit).await {
            Err(error) if work_loop.outlasts(&error) => {
                let lock = request.name.as_str();
                warn_once!(
                    engine.shared,
                    campaign_failed,
                    "the campaign failed; retrying",
                    lock,
                    error
                );
                retry.back_off(clock, Timestamp::NEVER, error)?.await;
            }
            result => return result.inspect(|_| work_loop.on_reply()),
        }
    }
}

/// Fails if the name is `{x}`, and the election `x` has a leader, whose record this one would overwrite.
async fn check_alias(engine: &Engine, name: &Name) -> Result<()> {
    let Some(alias) = name.without_braces().and_then(|_| name.alias()) else {
        return Ok(());
    };
    match engine.execute(Read(Keys::new(&alias))).await {
        Ok(Some(_)) => Err(alias_in_use(name, &alias, "leader record")),
        // The ACL may deny that name, or it may be another kind of key.
        _ => Ok(()),
    }
}

impl Elected {
    /// Publishes the first value within `timeout`, and starts the task that refreshes the record.
    async fn start(
        owned: OwnedHold,
        terms: &Arc<EndedTerms>,
        value: &str,
        timeout: Duration,
    ) -> Result<Self> {
        let engine = &owned.engine;
        let hold = owned.hold();
        let no_token = || Error::protocol("the store granted a fenced lock without a token");
        let term = hold.token().ok_or_else(no_token)?;
        check_alias(engine, hold.name()).await?;
        let first = Write {
            keys: Keys::new(hold.name()),
            hold: hold.id().clone(),
            term,
            version: 0,
            value: value.into(),
        };
        let publisher = Publisher {
            shared: Arc::clone(&engine.shared),
            hold: Arc::clone(hold),
            term,
            latest: Arc::new(Mutex::new(first.clone())),
        };
        let reconnects = engine.subscriptions.reconnects();
        publisher.write(&first, timeout).await?;
        let mut gauge = engine.shared.telemetry.leader_gauge(hold.name());
        let leader = publisher.clone();
        gauge.set(true);
        log!(info, elected, "elected", lock = hold.name().as_str(), term);
        engine.shared.spawn_renewal(async move {
            let hold = Arc::clone(&leader.hold);
            leader.refresh(reconnects).await;
            hold.wait(Until::Ended).await;
            gauge.set(false);
            log!(
                info,
                term_ended,
                "no longer the leader",
                lock = hold.name().as_str(),
                term
            );
        });
        let end = TermEnd {
            shared: Arc::clone(&engine.shared),
            terms: Arc::clone(terms),
            hold: Arc::clone(hold),
            reason: EndReason::Dropped,
        };
        Ok(Self {
            owned,
            publisher,
            end,
        })
    }
}

impl Publisher {
    /// Publishes a new value. If that fails, the next refresh publishes it.
    pub(crate) fn set_value<'a>(&'a self, value: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let request = {
                let mut latest = self.latest.lock();
                latest.version += 1;
                latest.value = value.into();
                latest.clone()
            };
            self.write(&request, self.shared.call_timeout).await
        })
    }

    /// Writes the record, with retries until `timeout` or the end of the hold.
    async fn write(&self, request: &Write, timeout: Duration) -> Result<()> {
        let shared = &self.shared;
        let hold = &self.hold;
        let submit = |store: &Store, options| store.submit(request.clone(), options);
        let call =
            pin!(shared.execute_until(shared.clock.now().after(timeout), Purpose::Call, submit));
        tokio::select! {
            biased;
            () = hold.wait(Until::Ended) => {}
            is_held = async { shared.shutdown.watch().while_open(call).await } => {
                let is_held = match is_held {
                    Err(error) if is_replaced(shared, &hold.spec, &error).await => false,
                    is_held => is_held?,
                };
                if !is_held {
                    hold.mark_lost(LossReason::NotInStore);
                }
            }
        }
        hold.end_reason().map_or(Ok(()), |end| Err(end.into()))
    }

    /// Rewrites the record until the hold ends: periodically, so that it does not expire, and after
    /// a reconnect, because a failover may have lost the last write.
    ///
    /// Detecting a loss is left to the watchdog.
    async fn refresh(self, mut reconnects: watch::Receiver<()>) {
        let shared = &self.shared;
        let clock = shared.clock;
        let rewrite = async {
            loop {
                tokio::select! {
                    Ok(()) = reconnects.changed() => {}
                    () = clock.sleep_until(clock.now().after(REFRESH_INTERVAL)) => {}
                }
                let request = self.latest.lock().clone();
                let options = shared.renewal_options(shared.call_deadline());
                let submit = || shared.store.submit(request.clone(), options.clone());
                if let Err(error) = retry(clock, options.deadline, submit).await {
                    let lock = self.hold.name().as_str();
                    warn_once!(
                        shared,
                        leader_write_failed,
                        "failed to refresh the leader record",
                        lock,
                        error
                    );
                }
            }
        };
        tokio::select! {
            biased;
            () = self.hold.wait(Until::Ended) => {}
            _ = shared.shutdown.triggered() => {}
            () = rewrite => {}
        }
    }
}
