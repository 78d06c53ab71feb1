//! Performs the actions of a call's [`Machine`], and gives it the results.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::distinct;
use super::listener::Listener;
use super::machine::{Action, Event, Machine, Polling, Settings};
use super::maintain::QuorumHold;
use super::node::{Node, Nodes};
use super::voting::Voting;
use crate::engine::incident::waits::Wait;
use crate::engine::send::budget::Budget;
use crate::engine::stall::call::Caller;
use crate::engine::stall::monitor::UnreturnedHolds;
use crate::engine::wait::queue::Waiter;
use crate::engine::wait::slow_poll::UNPUBLISHED_RELEASE_POLL;
use crate::error::{Answer, Result};
use crate::model::Token;

/// The order of the fields makes a canceled call roll back before the next one becomes the head.
pub(super) struct Driver<'a> {
    nodes: &'a Arc<Nodes>,
    caller: &'a Caller,
    node_timeout: Duration,
    machine: Machine,
    events: Vec<Event>,
    voting: Voting<'a>,
    /// Exists during a round.
    unreturned: Option<Arc<UnreturnedHolds>>,
    /// `None` until the call has to wait.
    listener: Option<Listener<'a>>,
    /// `None` unless the call is the head of the local queue.
    head: Option<Waiter<'a>>,
    /// Lists the call among the waits of its first client, once it has to wait.
    wait: Option<Wait<'a>>,
}

impl<'a> Driver<'a> {
    pub(super) fn new(
        nodes: &'a Arc<Nodes>,
        caller: &'a Caller,
        node_timeout: Duration,
        budget: Budget,
        head: Option<Waiter<'a>>,
        wait: Option<Wait<'a>>,
    ) -> Self {
        let request = &nodes.all[0].request;
        let settings = Settings {
            servers: nodes.len(),
            node_timeout,
            stopped_time: Arc::clone(&nodes.stopped_time),
            polling: match &request.polling {
                Some(backoff) => Polling::Only(backoff.clone()),
                None if request.kind.publishes_release() => Polling::AtExpiry,
                None => Polling::Also(UNPUBLISHED_RELEASE_POLL),
            },
        };
        Self {
            nodes,
            caller,
            node_timeout,
            machine: Machine::new(settings, budget),
            events: vec![],
            voting: Voting::new(nodes),
            unreturned: None,
            listener: None,
            head,
            wait,
        }
    }

    pub(super) async fn run(&mut self) -> Result<Option<Arc<QuorumHold>>> {
        let result = self.run_machine().await;
        if result.as_ref().is_err_and(|error| !error.is_retryable()) {
            // Otherwise the queued calls would find the error one at a time.
            self.head.iter().for_each(Waiter::admit_all);
        }
        if matches!(result, Ok(None)) && self.machine.budget().limit.may_wait() {
            self.list_as_waiting();
        }
        if matches!(result, Ok(Some(_))) {
            let first = &self.nodes.all[0];
            first
                .engine
                .waits
                .on_success(&first.request, self.wait.take());
        } else {
            let now = self.nodes.clock.now();
            let deadline = self.machine.budget().rollback_deadline(now);
            Box::pin(
                self.voting
                    .roll_back(deadline.min(now.after(self.node_timeout))),
            )
            .await;
        }
        result
    }

    async fn run_machine(&mut self) -> Result<Option<Arc<QuorumHold>>> {
        let nodes = self.nodes;
        loop {
            let actions = {
                let mut rotation = nodes.lock.rotation.lock();
                self.machine
                    .handle(nodes.clock.now(), self.events.drain(..), &mut rotation)
            };
            for action in actions {
                if let ControlFlow::Break(hold) = self.perform(action).await? {
                    return Ok(hold);
                }
            }
            let is_waiting = self.machine.is_waiting();
            if is_waiting {
                self.list_as_waiting();
            }
            let received = pin!(self.receive());
            if is_waiting {
                let first = &nodes.all[0];
                first
                    .engine
                    .shared
                    .telemetry
                    .waiting(
                        &first.request.name,
                        first.request.settings.metric_label,
                        received,
                    )
                    .await;
            } else {
                received.await;
            }
        }
    }

    fn list_as_waiting(&mut self) {
        let Node {
            engine, request, ..
        } = &*self.nodes.all[0];
        let started = self.machine.budget().started;
        self.wait
            .get_or_insert_with(|| engine.waits.begin(request, &request.name, started));
    }

    /// Waits for events or the machine's timeout, and adds the state of the links and grants.
    async fn receive(&mut self) {
        let timeout = self.machine.next_timeout();
        let any = poll_fn(|context| {
            self.voting.poll(context, &mut self.events);
            if let Some(listener) = &mut self.listener {
                listener.poll(context, &mut self.events);
            }
            if self.events.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        });
        self.nodes.clock.timeout_at(timeout, any).await;
        for node in &self.nodes.all {
            self.events.push(Event::Link(node.index, node.link()));
            if self.voting.is_valid(node.index) == Some(false) {
                self.events.push(Event::GrantEnded(node.index));
            }
        }
    }

    async fn perform(&mut self, action: Action) -> Result<ControlFlow<Option<Arc<QuorumHold>>>> {
        let nodes = self.nodes;
        let timeout = self.node_timeout;
        match action {
            Action::Vote(server, delay) => {
                let stalls = &nodes.all[0].engine.stalls;
                let watch = || stalls.watch_holds(self.caller, nodes.term().ttl().as_duration());
                self.unreturned.get_or_insert_with(watch);
                self.voting.request(server, delay);
            }
            Action::FailFast(server) => self.voting.fail_fast(server),
            Action::CountSilent(server) => nodes.all[server].counters.count(&Answer::Silent),
            Action::Store(server, token) => {
                self.voting
                    .store(server, token, nodes.clock.now().after(timeout));
            }
            Action::RollBack => {
                let checked = self.check_distinct();
                self.voting = Voting::new(nodes);
                self.unreturned = None;
                checked.await?;
            }
            Action::Listen => {
                self.listener();
            }
            Action::Read(server) => self.listener().read(server, timeout),
            Action::CancelReads => self.listener.iter_mut().for_each(Listener::cancel_reads),
            Action::ShareBusy(sent_at) => {
                if let Some(head) = &mut self.head {
                    head.on_busy(sent_at);
                }
            }
            Action::ShareOutage(error) => match (&self.head, error) {
                (Some(head), Some(error)) => head.on_failure(*error, nodes.clock.now()),
                (Some(head), None) => head.on_idle(),
                (None, _) => {}
            },
            Action::Accept(voters, token) => {
                self.check_distinct().await?;
                match self.accept(&voters, token) {
                    Some(hold) => return Ok(ControlFlow::Break(Some(hold))),
                    None => self.events.push(Event::Expired),
                }
            }
            Action::GiveUp => {
                self.check_distinct().await?;
                return Ok(ControlFlow::Break(None));
            }
            Action::Fail(error) => {
                self.check_distinct().await?;
                return Err(*error);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn listener(&mut self) -> &mut Listener<'a> {
        self.listener
            .get_or_insert_with(|| Listener::new(self.nodes))
    }

    fn check_distinct(&self) -> impl Future<Output = Result<()>> + use<'a> {
        let nodes = self.nodes;
        let voted = self.voting.replied_ok();
        let deadline = self.machine.round_deadline(nodes.clock.now());
        async move { distinct::check_after_round(nodes, &voted, deadline).await }
    }

    fn accept(&mut self, voters: &[usize], token: Option<Token>) -> Option<Arc<QuorumHold>> {
        let now = self.nodes.clock.now();
        let valid = voters
            .iter()
            .filter(|server| self.voting.is_valid(**server) == Some(true));
        if valid.count() < self.nodes.quorum() {
            return None;
        }
        let hold = self.voting.take_hold(token);
        self.listener.iter_mut().for_each(Listener::on_acquired);
        if let Some(head) = self.head.take() {
            head.on_grant(now, self.nodes.term().ttl().as_duration());
        }
        Some(hold)
    }
}
