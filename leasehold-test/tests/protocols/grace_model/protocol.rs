//! The effect of each step under the rules of `leasehold/src/model/grace.rs`.

use stateright::{Model, Property};

use super::state::{Claim, Client, EPOCHS, MASTERS, Request, State, WITNESSES};
use super::step::{ClientStep, Script, Step};

pub(super) const EXCLUSION: &str = "at most one client has a valid lease";

const SLACK: u8 = 1;

/// A deviation from the rules.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Flaw {
    NoGrace,
    GraceWithoutSlack,
    RenewalsCountAtOnce,
    LeaseAboveTheLimit,
    EraWithoutServerId,
    EraByRunId,
    EraWithoutEpoch,
    OneWitnessStarts,
    OneWitnessConfirms,
    EraCheckedOncePerConnection,
    WitnessesCheckedBeforeSending,
    /// The reports date from the reply of the lock script, although the age is read later.
    WitnessesCheckedBeforeTheAge,
    AdoptIsARenewal,
    ReadUnderExpiredWriteIsARenewal,
    OldMasterKeepsRunning,
    /// A report counts for every process that has the master's name.
    NameWithoutRunId,
    ReplacedBeforeRunIdsAreKnown,
    KnownIdCountsAtOnce,
    /// The age of the replication ID suffices for a new hold.
    KnownIdGrants,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Deployment {
    Sentinel,
    /// The last change of master is no failover, but a new process under the same name. The
    /// witnesses move to it one by one, as if it had an epoch of its own.
    ReplacedProcess,
    /// One address or a host list.
    Direct,
    Cluster,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Protocol {
    pub(super) longest_lease: u8,
    pub(super) deployment: Deployment,
    /// Whether a server can lose its data other than by its promotion.
    pub(super) loses_data: bool,
    pub(super) flaw: Option<Flaw>,
}

impl Protocol {
    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    fn has_witnesses(&self) -> bool {
        matches!(
            self.deployment,
            Deployment::Sentinel | Deployment::ReplacedProcess
        )
    }

    /// Returns `true` if the reports about the last two masters count for both.
    fn confuses_processes(&self, state: &State) -> bool {
        state.is_replaced && (!state.has_run_ids || self.has(Flaw::NameWithoutRunId))
    }

    fn lease(&self) -> u8 {
        self.longest_lease + u8::from(self.has(Flaw::LeaseAboveTheLimit))
    }

    fn start_quorum(&self) -> usize {
        match self.flaw {
            Some(Flaw::OneWitnessStarts) => 1,
            _ => WITNESSES / 2 + 1,
        }
    }

    /// Returns how many witnesses must leave an epoch before too few remain to confirm it.
    fn superseding_quorum(&self) -> usize {
        let confirming = match self.flaw {
            Some(Flaw::OneWitnessConfirms) => 1,
            _ => WITNESSES.div_ceil(2),
        };
        WITNESSES - confirming + 1
    }

    fn has_scope_per_epoch(&self) -> bool {
        self.has_witnesses() && !self.has(Flaw::EraWithoutEpoch)
    }

    /// Returns the index in `State::ages` of the start that a client in `epoch` uses.
    fn scope(&self, epoch: usize) -> usize {
        if self.has_scope_per_epoch() {
            epoch
        } else {
            MASTERS[epoch]
        }
    }

    fn required_age(&self, claim: Claim) -> u8 {
        match (claim, self.flaw) {
            (Claim::NewHold, Some(Flaw::NoGrace)) => 0,
            (Claim::NewHold, Some(Flaw::GraceWithoutSlack)) => self.longest_lease,
            (Claim::NewHold, _) => self.longest_lease + SLACK,
            (_, Some(Flaw::RenewalsCountAtOnce)) => 0,
            _ => SLACK,
        }
    }

    /// Returns `true` if a reply with `claim` counts in an `epoch` of this age.
    fn is_old_enough(&self, state: &State, epoch: usize, claim: Claim) -> bool {
        let id_age = match (claim, self.flaw) {
            (Claim::NewHold, Some(Flaw::KnownIdGrants)) | (Claim::Renewal, _) => {
                state.id_ages[epoch]
            }
            _ => None,
        };
        state.ages[self.scope(epoch)] >= Some(self.required_age(claim))
            || id_age >= Some(self.required_id_age())
    }

    fn required_id_age(&self) -> u8 {
        match self.flaw {
            Some(Flaw::KnownIdCountsAtOnce) => 0,
            Some(Flaw::KnownIdGrants) => self.required_age(Claim::NewHold),
            _ => SLACK,
        }
    }

    /// Returns `true` if enough witnesses had not left `epoch` one slack ago. Each of those has
    /// reported it since, or may do so while the client waits.
    ///
    /// Without witnesses, returns `true` if the master of `epoch` has not stopped.
    fn is_confirmed(&self, state: &State, epoch: usize) -> bool {
        state.superseded[epoch].is_none_or(|ticks| ticks <= SLACK)
    }

    fn checks_witnesses_early(&self) -> bool {
        matches!(
            self.flaw,
            Some(Flaw::WitnessesCheckedBeforeSending | Flaw::WitnessesCheckedBeforeTheAge)
        )
    }

    /// Returns a bit for each epoch of `server` that a client finds confirmed when it sends.
    fn confirmed_early(&self, state: &State, server: usize) -> u8 {
        if !self.checks_witnesses_early() {
            return 0;
        }
        let epochs = (0..EPOCHS).filter(|&epoch| MASTERS[epoch] == server);
        let confirmed = epochs.filter(|&epoch| self.is_confirmed(state, epoch));
        confirmed.map(|epoch| 1 << epoch).sum()
    }

    /// Returns `true` if a reply in `epoch` may still count.
    fn may_count(&self, state: &State, epoch: usize) -> bool {
        self.is_confirmed(state, epoch) || self.checks_witnesses_early()
    }

    fn tick(&self, state: &mut State) {
        for client in &mut state.clients {
            let [first, second] = client.keys;
            client.keys = [first.saturating_sub(1), second.saturating_sub(1)];
            client.lease = client.lease.saturating_sub(1);
            client.request.take_if(|request| {
                request.lease -= 1;
                request.lease == 0
            });
        }
        for epoch in 0..EPOCHS {
            if let Some(age) = &mut state.ages[epoch] {
                *age = (*age + 1).min(self.longest_lease + SLACK);
            }
            if let Some(age) = &mut state.id_ages[epoch] {
                *age = (*age + 1).min(self.required_id_age());
            }
            if let Some(ticks) = &mut state.superseded[epoch] {
                *ticks = (*ticks + 1).min(SLACK + 1);
            }
            // No client reads this start again, so states that differ only in it are equal.
            if self.has_scope_per_epoch() && !self.may_count(state, epoch) {
                state.ages[epoch] = None;
            }
            if !self.may_count(state, epoch) {
                state.id_ages[epoch] = None;
            }
        }
    }

    fn lose_data(&self, state: &mut State, server: usize, owner: Option<usize>, is_restart: bool) {
        let keeps_marker =
            self.has(Flaw::EraWithoutServerId) || (self.has(Flaw::EraByRunId) && !is_restart);
        for epoch in (0..EPOCHS).filter(|&epoch| MASTERS[epoch] == server) {
            if !keeps_marker {
                state.ages[self.scope(epoch)] = None;
            }
            state.id_ages[epoch] = None;
            if is_restart {
                for client in &mut state.clients {
                    client.trusted &= !(1 << epoch);
                    client.request.take_if(|request| request.server == server);
                }
            }
        }
        state.clients[0].keys[server] = 0;
        state.clients[1].keys[server] = 0;
        if let Some(owner) = owner {
            state.clients[owner].keys[server] = self.lease();
        }
    }

    fn announce(&self, state: &mut State, epoch: usize, witnesses: usize) {
        for witness in &mut state.witnesses[..witnesses] {
            *witness = epoch.max(*witness);
        }
        self.update_superseded(state);
    }

    fn update_superseded(&self, state: &mut State) {
        let reached = state.witnesses[self.superseding_quorum() - 1];
        let last = EPOCHS - 1 - usize::from(self.confuses_processes(state));
        supersede_before(state, reached.min(last));
    }

    fn lose_marker(&self, state: &mut State, epoch: usize, is_flush: bool) {
        state.ages[self.scope(epoch)] = None;
        for client in state.clients.iter_mut().filter(|_| is_flush) {
            client.keys[MASTERS[epoch]] = 0;
        }
    }

    fn promote(&self, state: &mut State, epoch: usize) {
        state.witnesses = [epoch; WITNESSES];
        self.lose_data(state, MASTERS[epoch], None, false);
        for earlier in (0..epoch).filter(|&earlier| MASTERS[earlier] == MASTERS[epoch]) {
            state.superseded[earlier] = Some(SLACK + 1);
        }
    }

    fn start_era(&self, state: &mut State, epoch: usize) {
        state.ages[self.scope(epoch)] = Some(0);
        if !self.has_witnesses() && !self.has(Flaw::OldMasterKeepsRunning) {
            supersede_before(state, epoch);
        }
    }

    /// Runs a lock script, which knows nothing of eras. Returns `None` if it refuses.
    fn run(&self, state: &mut State, index: usize, script: Script, server: usize) -> Option<()> {
        let is_free = state.clients[1 - index].keys[server] == 0;
        let key = &mut state.clients[index].keys[server];
        let may_create = matches!(script, Script::Acquire | Script::ReadUnderWrite);
        (*key > 0 || (is_free && may_create)).then(|| *key = self.lease())
    }

    fn request(&self, state: &State, script: Script, server: usize) -> Request {
        let claim = match (script, self.flaw) {
            (Script::Adopt, Some(Flaw::AdoptIsARenewal))
            | (Script::ReadUnderWrite, Some(Flaw::ReadUnderExpiredWriteIsARenewal)) => {
                Claim::Unfounded
            }
            (Script::Acquire | Script::Adopt, _) => Claim::NewHold,
            (Script::Renew | Script::ReadUnderWrite, _) => Claim::Renewal,
        };
        Request {
            server,
            claim,
            lease: self.lease(),
            is_in_transit: false,
            confirmed: self.confirmed_early(state, server),
        }
    }

    /// Applies the rules to a successful reply. Returns `None` if it does not count.
    fn count(&self, state: &mut State, index: usize, epoch: usize) -> Option<()> {
        let request = state.clients[index].request.take()?;
        let is_confirmed = if self.checks_witnesses_early() {
            request.confirmed & (1 << epoch) != 0
        } else {
            self.is_confirmed(state, epoch)
        };
        let is_old_enough = state.clients[index].trusted & (1 << epoch) != 0
            || self.is_old_enough(state, epoch, request.claim);
        let client = &mut state.clients[index];
        let has_expired = request.claim == Claim::Renewal && client.lease == 0;
        if !is_confirmed || !is_old_enough || has_expired {
            return None;
        }
        if request.claim == Claim::NewHold && self.has(Flaw::EraCheckedOncePerConnection) {
            client.trusted |= 1 << epoch;
        }
        client.lease = client.lease.max(request.lease);
        Some(())
    }

    fn client_step(&self, state: &mut State, index: usize, step: ClientStep) -> Option<()> {
        match step {
            ClientStep::Run(script, server) => {
                self.run(state, index, script, server)?;
                state.clients[index].request = Some(self.request(state, script, server));
            }
            ClientStep::Send(server) => {
                state.clients[index].request = Some(Request {
                    is_in_transit: true,
                    ..self.request(state, Script::Acquire, server)
                });
            }
            ClientStep::Arrive => {
                let request = state.clients[index].request.as_mut()?;
                request.is_in_transit = false;
                let server = request.server;
                self.run(state, index, Script::Acquire, server)?;
            }
            ClientStep::Count(epoch) => self.count(state, index, epoch)?,
            ClientStep::GiveUp => state.clients[index].request = None,
            ClientStep::Release(server) => {
                let client = &mut state.clients[index];
                (client.lease, client.keys[server]) = (0, 0);
            }
        }
        Some(())
    }

    fn client_steps(&self, state: &State, client: &Client, mut push: impl FnMut(ClientStep)) {
        if let Some(request) = client.request {
            push(ClientStep::GiveUp);
            if request.is_in_transit {
                return push(ClientStep::Arrive);
            }
            for (epoch, master) in MASTERS.into_iter().enumerate() {
                if master == request.server && self.has_begun(state, epoch) {
                    push(ClientStep::Count(epoch));
                }
            }
            return;
        }
        for server in [0, 1] {
            let has_key = client.keys[server] > 0;
            // With its key present, an acquire equals an adoption, and a read equals a renewal.
            let script = match (client.lease > 0, has_key) {
                (true, true) => Script::Renew,
                (true, false) => Script::ReadUnderWrite,
                (false, true) => Script::Adopt,
                (false, false) => Script::Acquire,
            };
            push(ClientStep::Run(script, server));
            if has_key || client.lease > 0 {
                push(ClientStep::Release(server));
            }
            if script == Script::Acquire && self.has(Flaw::WitnessesCheckedBeforeSending) {
                push(ClientStep::Send(server));
            }
        }
    }

    /// Returns `true` if enough witnesses have reported `epoch`, however long ago.
    fn has_begun(&self, state: &State, epoch: usize) -> bool {
        state.witnesses[self.start_quorum() - 1] >= epoch || self.confuses_processes(state)
    }

    /// Adds the steps that only some deployments have.
    fn deployment_steps(&self, state: &State, steps: &mut Vec<Step>) {
        match self.deployment {
            Deployment::ReplacedProcess if self.has_begun(state, 1) => {
                steps.extend((!state.has_run_ids).then_some(Step::LearnRunId));
                let is_identified =
                    state.has_run_ids || self.has(Flaw::ReplacedBeforeRunIdsAreKnown);
                // The new process takes the place of the first server.
                if !state.is_replaced && is_identified && !self.may_count(state, 0) {
                    steps.push(Step::Replace);
                }
            }
            Deployment::Cluster => {
                let is_live =
                    |&epoch: &usize| self.has_begun(state, epoch) && self.may_count(state, epoch);
                for epoch in (0..EPOCHS).filter(is_live) {
                    steps.extend(
                        state.id_ages[epoch]
                            .is_none()
                            .then_some(Step::ReadId(epoch)),
                    );
                    steps
                        .extend([false, true].map(|is_flush| Step::LoseMarker { epoch, is_flush }));
                }
            }
            _ => {}
        }
    }

    /// Returns `true` if witnesses can move to the master of `epoch`.
    fn exists(&self, state: &State, epoch: usize) -> bool {
        self.deployment != Deployment::ReplacedProcess || epoch < EPOCHS - 1 || state.is_replaced
    }

    /// Returns `true` if a client has a reply with `claim` that counts in the last epoch.
    fn counts_in_last_epoch(&self, state: &State, claim: Claim) -> bool {
        let last = EPOCHS - 1;
        let counts = |index: usize| {
            let request = state.clients[index].request;
            request.is_some_and(|request| request.claim == claim && request.server == MASTERS[last])
                && self.count(&mut state.clone(), index, last).is_some()
        };
        self.has_begun(state, last) && (counts(0) || counts(1))
    }
}

fn supersede_before(state: &mut State, epoch: usize) {
    for ticks in &mut state.superseded[..epoch] {
        ticks.get_or_insert(0);
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            clients: [Client::default(); 2],
            ages: [Some(self.longest_lease + SLACK), None, None],
            witnesses: [0; WITNESSES],
            superseded: [None; EPOCHS],
            id_ages: [None; EPOCHS],
            has_run_ids: false,
            is_replaced: false,
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.push(Step::Tick);
        // Only with these flaws does a restart differ from other losses of data.
        let has_restarts =
            self.has(Flaw::EraByRunId) || self.has(Flaw::EraCheckedOncePerConnection);
        let servers: &[usize] = if self.loses_data { &[0, 1] } else { &[] };
        for &server in servers {
            for owner in [None, Some(0), Some(1)] {
                let step = |is_restart| Step::LoseData {
                    server,
                    owner,
                    is_restart,
                };
                steps.push(step(false));
                if has_restarts {
                    steps.push(step(true));
                }
            }
        }
        self.deployment_steps(state, steps);
        for epoch in (0..EPOCHS).filter(|&epoch| self.exists(state, epoch)) {
            if self.has_witnesses() {
                // Other moves of the witnesses change no quorum.
                for witnesses in [self.start_quorum(), self.superseding_quorum()] {
                    if state.witnesses[witnesses - 1] + 1 == epoch {
                        steps.push(Step::Announce { epoch, witnesses });
                    }
                }
            } else if state.witnesses[0] + 1 == epoch {
                steps.push(Step::Promote(epoch));
            }
            if state.ages[self.scope(epoch)].is_none()
                && self.has_begun(state, epoch)
                && self.may_count(state, epoch)
            {
                steps.push(Step::StartEra(epoch));
            }
        }
        for (index, client) in state.clients.iter().enumerate() {
            self.client_steps(state, client, |step| steps.push(Step::Client(index, step)));
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = *state;
        match step {
            Step::Tick => self.tick(&mut state),
            Step::LoseData {
                server,
                owner,
                is_restart,
            } => self.lose_data(&mut state, server, owner, is_restart),
            Step::Announce { epoch, witnesses } => self.announce(&mut state, epoch, witnesses),
            Step::Promote(epoch) => self.promote(&mut state, epoch),
            Step::StartEra(epoch) => self.start_era(&mut state, epoch),
            Step::LearnRunId => {
                state.has_run_ids = true;
                self.update_superseded(&mut state);
            }
            Step::Replace => {
                state.is_replaced = true;
                self.lose_data(&mut state, MASTERS[EPOCHS - 1], None, true);
            }
            Step::ReadId(epoch) => {
                state.id_ages[epoch] = Some(0);
                supersede_before(&mut state, epoch);
            }
            Step::LoseMarker { epoch, is_flush } => self.lose_marker(&mut state, epoch, is_flush),
            Step::Client(index, step) => self.client_step(&mut state, index, step)?,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(EXCLUSION, |_, state| {
                state.clients[0].lease == 0 || state.clients[1].lease == 0
            }),
            Property::<Self>::sometimes("the last epoch grants the lock", |protocol, state| {
                protocol.counts_in_last_epoch(state, Claim::NewHold)
            }),
            Property::<Self>::sometimes("the last epoch renews a lease", |protocol, state| {
                protocol.counts_in_last_epoch(state, Claim::Renewal)
            }),
        ]
    }
}
