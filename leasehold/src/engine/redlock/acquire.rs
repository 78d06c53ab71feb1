//! Acquires a RedLock. Of the waiting calls that use the same clients, only the first competes.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::distinct;
use super::driver::Driver;
use super::listener::open_inbox;
use super::machine::Link;
use super::maintain::QuorumHold;
use super::node::Nodes;
use crate::engine::acquire::mistakes::{check_self_deadlock, enclosing_rivals};
use crate::engine::send::budget::Budget;
use crate::engine::spec::request::WaitLimit;
use crate::engine::stall::call::{Caller, Restart, Restartable};
use crate::engine::wait::queue::{QueueKey, Waiter};
use crate::error::{Error, Result};
use crate::store::join::join_all;

/// Acquires the lock on a majority of `nodes`, or returns `None` if it stays busy. A round waits up
/// to `node_timeout` for the votes. Dropping the future releases every grant.
pub(crate) fn acquire(
    nodes: &Arc<Nodes>,
    node_timeout: Duration,
    limit: WaitLimit,
) -> BoxFuture<'_, Result<Option<Arc<QuorumHold>>>> {
    Box::pin(async move {
        distinct::check_before_round(nodes).await?;
        let started = nodes.clock.now();
        let start = |caller, restart: Option<Restart>| {
            let nodes = Arc::clone(nodes);
            let mut budget = Budget::new(limit, started);
            budget.resume_outage(restart.and_then(|restart| restart.failing_since));
            async move { acquire_in_order(&nodes, &caller, node_timeout, budget).await }
        };
        let mut run = Restartable::new(nodes.clock);
        let failure = match poll_fn(|context| run.poll(context, start)).await {
            Err(Error::NoQuorum(failure)) => failure,
            result => return result,
        };
        let answers = nodes
            .all
            .iter()
            .zip(failure.answers())
            .map(|(node, answer)| node.diagnose(answer, node_timeout));
        let answers = join_all(answers.collect()).await;
        let addresses = nodes.all.iter().map(|node| node.engine.address());
        Err(Error::no_quorum(addresses.zip(answers)))
    })
}

/// Reports a deadlock if an enclosing call holds this RedLock. Its majority need not include any particular server.
fn check_not_enclosed(nodes: &Nodes, limit: WaitLimit) -> Result<()> {
    let mut servers = nodes.all.iter();
    let held =
        servers.find(|it| !enclosing_rivals(&it.engine, &it.request, &it.request.name).is_empty());
    held.map_or(Ok(()), |node| {
        check_self_deadlock(&node.engine, &node.request, &node.request.name, limit)
    })
}

/// A queued call whose time is up runs a round of its own, unless the head has just seen the lock busy.
async fn acquire_in_order(
    nodes: &Arc<Nodes>,
    caller: &Caller,
    node_timeout: Duration,
    mut budget: Budget,
) -> Result<Option<Arc<QuorumHold>>> {
    let engine = &nodes.all[0].engine;
    let request = &nodes.all[0].request;
    let now = nodes.clock.now();
    let join = || {
        let key = QueueKey::new(request, &request.name);
        nodes.lock.queues.join(key, caller, budget.started, now)
    };
    if budget.may_wait(now) {
        check_not_enclosed(nodes, budget.limit)?;
    }
    let mut waiter = budget.may_wait(now).then(join);
    let (mut _inbox, mut wait) = (None, None);
    if let Some(waiter) = waiter.as_mut().filter(|waiter| waiter.is_queued()) {
        wait = Some(engine.waits.begin(request, &request.name, budget.started));
        // The client then stays subscribed from one head to the next.
        _inbox = open_inbox(nodes);
        let is_admitted = {
            let admitted = pin!(waiter.admitted(nodes.clock, &nodes.stopped_time, &budget));
            engine
                .shared
                .telemetry
                .waiting(&request.name, request.settings.metric_label, admitted)
                .await
        };
        let recently = nodes.clock.now().before(node_timeout).max(budget.started);
        let connected = nodes
            .all
            .iter()
            .filter(|node| node.link() == Link::Connected);
        if matches!(is_admitted, Ok(false))
            && connected.count() >= nodes.quorum()
            && waiter.has_seen_busy_since(recently)
        {
            return Ok(None);
        }
    }
    if let Some(waiter) = &waiter {
        waiter.share_outage_with(&mut budget);
    }
    let head = waiter.filter(Waiter::is_head);
    Driver::new(nodes, caller, node_timeout, budget, head, wait)
        .run()
        .await
}
