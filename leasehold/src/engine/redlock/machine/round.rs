//! One round: requests the lock from all servers, and ends as soon as the result is known.
//!
//! | [`Stage`] | Begins when |
//! |---|---|
//! | `Open` | The votes are requested |
//! | `Split` | A majority has replied without deciding the round |
//! | `Storing` | A majority has granted a fenced lock |
//! | `Tied` | The call cannot give up a `Split`, or `Storing` is overdue |
//! | `Outvoted` | A call that cannot wait has lost, but holds the first server |
//! | `Explaining` | The round has ended without a quorum |

use std::time::Duration;

use super::ballots::{Ballot, Ballots};
use super::fence::Counters;
use super::protocol::{Action, Link};
use super::tie::Tie;
use super::{Call, LastVote, PATIENCE, Step};
use crate::engine::spec::request::MIN_REQUEST_TIME;
use crate::error::Error;
use crate::model::{Timestamp, Token};

/// The least time that a round without a quorum waits for the remaining votes.
const MIN_EXPLAINING_TIME: Duration = Duration::from_millis(100);

pub(super) struct Round {
    pub(super) ballots: Ballots,
    pub(super) started: Timestamp,
    deadline: Timestamp,
    stage: Stage,
    /// The highest token of the first majority.
    first_token: Option<Token>,
}

enum Stage {
    Open,
    Split {
        until: Timestamp,
    },
    Storing {
        until: Timestamp,
    },
    Tied(Tie),
    Outvoted {
        tie: Tie,
        lost_at: Timestamp,
    },
    /// Collects the remaining votes, so that the error does not report a healthy or unreachable
    /// server as timed out.
    Explaining {
        at_least_until: Timestamp,
    },
}

pub(super) enum Outcome {
    /// The grants of these servers count.
    Won(Vec<usize>, Option<Token>),
    Busy,
    /// The caller must not keep its grants while it waits for the remaining servers.
    Split,
    Failed(Error),
}

impl Round {
    pub(super) fn start(servers: usize, deadline: Timestamp, step: &mut Step<'_>) -> Self {
        Self {
            ballots: Ballots::request(servers, step),
            started: step.now,
            deadline,
            stage: Stage::Open,
            first_token: None,
        }
    }

    pub(super) fn next_timeout(&self) -> Timestamp {
        self.deadline.min(match &self.stage {
            Stage::Open | Stage::Explaining { .. } => Timestamp::NEVER,
            Stage::Split { until } | Stage::Storing { until } => *until,
            Stage::Tied(tie) => tie.retry_at,
            Stage::Outvoted { tie, .. } => tie.retry_at.min(tie.deadline),
        })
    }

    pub(super) fn advance(&mut self, call: &mut Call, step: &mut Step<'_>) -> Option<Outcome> {
        self.ballots.replace_outdated(&call.servers, step);
        if matches!(self.stage, Stage::Open) && self.ballots.has_definite_majority() {
            step.rotation.raise_round_trip(step.now.since(self.started));
            let round_trip = step.rotation.round_trip();
            let patience = round_trip * PATIENCE * u32::from(call.may_leave_split(step.now));
            self.stage = Stage::Split {
                until: self.started.after(patience),
            };
        }
        self.prolong_if_outvoted(call, step.now);
        let outcome = if self.ballots.grants() >= call.quorum() {
            self.store_token(call, step)
        } else if self.is_over(step.now) {
            self.conclude(call, step)
        } else {
            self.keep_trying(call, step)
        }?;
        for server in self.ballots.servers(Ballot::is_silent) {
            if step.now >= self.deadline || call.servers[server].link == Link::Down {
                step.actions.push(Action::CountSilent(server));
            }
        }
        Some(outcome)
    }

    /// Lets the holder of the first server retry for a short time after it has lost.
    fn prolong_if_outvoted(&mut self, call: &Call, now: Timestamp) {
        if matches!(self.stage, Stage::Split { .. } | Stage::Tied(_))
            && self.first_token.is_none()
            && self.ballots.is_lost()
            && self.ballots.holds_first()
            && call.is_last_chance(now)
        {
            let tie = Tie::new(self.started, self.deadline, now);
            self.stage = Stage::Outvoted { tie, lost_at: now };
        }
        if let Stage::Outvoted { tie, lost_at } = &mut self.stage {
            tie.limit_after_loss(&self.ballots, *lost_at);
        }
    }

    /// Returns `true` if a round without a majority of grants can no longer get one.
    fn is_over(&self, now: Timestamp) -> bool {
        match &self.stage {
            Stage::Explaining { .. } => true,
            Stage::Outvoted { tie, .. } => now >= tie.deadline || !self.ballots.holds_first(),
            _ => now >= self.deadline || self.ballots.is_lost(),
        }
    }

    /// Continues a round that the remaining servers can still decide.
    fn keep_trying(&mut self, call: &Call, step: &mut Step<'_>) -> Option<Outcome> {
        let now = step.now;
        match &mut self.stage {
            Stage::Open | Stage::Explaining { .. } => {}
            Stage::Split { until } | Stage::Storing { until } if now < *until => {}
            Stage::Split { .. } if call.may_leave_split(now) => return Some(Outcome::Split),
            Stage::Split { .. } | Stage::Storing { .. } => {
                self.stage = Stage::Tied(Tie::new(self.started, self.deadline, now));
            }
            Stage::Tied(tie) | Stage::Outvoted { tie, .. } => {
                tie.retry_if_due(&mut self.ballots, call, step);
            }
        }
        None
    }

    /// Continues a round that has a majority of grants. The writes get a timeout of their own.
    fn store_token(&mut self, call: &Call, step: &mut Step<'_>) -> Option<Outcome> {
        let now = step.now;
        let refused = self.ballots.servers(Ballot::is_refused).count();
        let mut counters = Counters(self.ballots.counters());
        let Some(highest) = counters.highest_issued() else {
            return Some(Outcome::Won(
                self.ballots.servers(Ballot::is_grant).collect(),
                None,
            ));
        };
        let first = *self.first_token.get_or_insert_with(|| {
            self.deadline = now.after(call.settings.node_timeout);
            self.stage = Stage::Storing {
                until: now.after(
                    (step.rotation.round_trip() * PATIENCE).min(call.settings.node_timeout / 2),
                ),
            };
            highest
        });
        let (supporters, token) = counters.best_supported();
        if let Some(token) = token.filter(|_| supporters.len() >= call.quorum()) {
            counters.raise_to(token, step);
            return Some(Outcome::Won(supporters, Some(token)));
        }
        let minority = call.servers.len() - call.quorum();
        if let Some(rejection) = counters.rejections().nth(minority) {
            return Some(Outcome::Failed(rejection.clone()));
        }
        if now >= self.deadline || refused + counters.rejections().count() > minority {
            return Some(Outcome::Failed(counters.too_few(call.servers.len())));
        }
        let is_on_time = matches!(self.stage, Stage::Storing { until } if now < until);
        counters.raise_to(if is_on_time { first } else { highest }, step);
        self.keep_trying(call, step)
    }

    /// Tells a busy lock from an outage. An unresponsive server delays only one round of a call.
    fn conclude(&mut self, call: &mut Call, step: &mut Step<'_>) -> Option<Outcome> {
        let pending = || self.ballots.servers(Ballot::is_pending);
        let at_least_until = match self.stage {
            Stage::Explaining { at_least_until } => at_least_until,
            _ if self.ballots.has_definite_majority() => return Some(Outcome::Busy),
            _ => {
                step.actions.extend(pending().map(Action::FailFast));
                step.now.after(MIN_EXPLAINING_TIME)
            }
        };
        self.stage = Stage::Explaining { at_least_until };
        let full_time = self.deadline.min(self.started.after(MIN_REQUEST_TIME));
        let ends = pending().map(|server| match call.servers[server].last_vote {
            LastVote::Missing => at_least_until,
            LastVote::Usable | LastVote::Refused(_) => at_least_until.max(full_time),
        });
        self.deadline = ends.max().unwrap_or(step.now);
        if step.now < self.deadline {
            return None;
        }
        for server in self.ballots.servers(Ballot::is_silent) {
            call.servers[server].last_vote = LastVote::Missing;
        }
        Some(if self.ballots.has_definite_majority() {
            Outcome::Busy
        } else {
            Outcome::Failed(self.ballots.no_quorum())
        })
    }
}
