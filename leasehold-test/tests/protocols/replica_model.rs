//! Model checking of the failover grace for clients that wait for one replica, and have no witnesses.
//!
//! Each node is a master, or follows one other node. Any replica can be promoted at any step, and
//! the old master keeps accepting writes. A master that is promoted or restarts has the key of any
//! client or none, and it lists a replica as online even after that has left.
//!
//! A request, its query of the era and its `WAIT` are one step, because `grace_model` covers the
//! delays between them. A renewal needs no age here, which includes the rule for a cluster.

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::report;

const EXCLUSION: &str = "at most one client has a valid lease";
const LEASE: u8 = 2;
const GRACE: u8 = LEASE + 1;
const CLIENTS: usize = 2;

/// A deviation from the rule, or from its conditions.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    EraStartsWithoutAReplica,
    RepliesCountWithoutAReplica,
    FourthNode,
    /// Replicas may follow a replaced master that was neither demoted nor restarted.
    ReplicasReturn,
}

struct Shard(Option<Flaw>);

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Node {
    Replica { of: usize },
    Master(Master),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Master {
    /// The client that has the lock's key, and its TTL.
    key: Option<(usize, u8)>,
    era_age: Option<u8>,
    lists_replica: bool,
    /// Another master has gained a replica since this one was promoted or restarted.
    is_replaced: bool,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    nodes: Vec<Node>,
    /// How much longer each client relies on the lock.
    leases: [u8; CLIENTS],
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Tick,
    /// The node is promoted or restarts as a master, and has the key of `owner`.
    BecomeMaster {
        node: usize,
        owner: Option<usize>,
    },
    /// The node follows `master`, which demotes it if it was a master.
    Follow {
        node: usize,
        master: usize,
    },
    Flush(usize),
    StartEra(usize),
    /// The client acquires the lock on `master`, or renews it if its lease is valid.
    Lock {
        client: usize,
        master: usize,
    },
    Release {
        client: usize,
        master: usize,
    },
}

impl State {
    fn master(&mut self, index: usize) -> Option<&mut Master> {
        match &mut self.nodes[index] {
            Node::Master(master) => Some(master),
            Node::Replica { .. } => None,
        }
    }

    fn has_replica(&self, index: usize) -> bool {
        self.nodes.contains(&Node::Replica { of: index })
    }

    fn tick(&mut self) {
        self.leases = self.leases.map(|lease| lease.saturating_sub(1));
        for index in 0..self.nodes.len() {
            if let Some(master) = self.master(index) {
                let aged = master.key.map(|(client, ttl)| (client, ttl - 1));
                master.key = aged.filter(|(_, ttl)| *ttl > 0);
                master.era_age = master.era_age.map(|age| (age + 1).min(GRACE));
            }
        }
    }

    /// Records that the master at `new` has a replica, if it has one.
    fn on_replica(&mut self, new: usize) {
        if !self.has_replica(new) {
            return;
        }
        for index in 0..self.nodes.len() {
            match self.master(index) {
                Some(master) if index == new => master.lists_replica = true,
                Some(master) => master.is_replaced = true,
                None => {}
            }
        }
    }
}

impl Shard {
    fn has(&self, flaw: Flaw) -> bool {
        self.0 == Some(flaw)
    }

    /// Returns `None` if the script refuses, or if its reply does not count.
    fn lock(&self, state: &mut State, client: usize, index: usize) -> Option<()> {
        let is_renewal = state.leases[client] > 0;
        let is_acknowledged =
            state.has_replica(index) || self.has(Flaw::RepliesCountWithoutAReplica);
        let master = state.master(index)?;
        let is_available = master.key.is_none_or(|(owner, _)| owner == client);
        let counts = is_acknowledged && (is_renewal || master.era_age == Some(GRACE));
        master.key = Some((client, LEASE));
        state.leases[client] = LEASE;
        (is_available && counts).then_some(())
    }
}

impl Model for Shard {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let mut nodes = vec![Node::Replica { of: 0 }; 3 + usize::from(self.has(Flaw::FourthNode))];
        nodes[0] = Node::Master(Master {
            era_age: Some(GRACE),
            lists_replica: true,
            ..Master::default()
        });
        let leases = [0; CLIENTS];
        vec![State { nodes, leases }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.push(Step::Tick);
        let nodes = 0..state.nodes.len();
        for (index, role) in state.nodes.iter().enumerate() {
            let owners = [None, Some(0), Some(1)];
            steps.extend(owners.map(|owner| Step::BecomeMaster { node: index, owner }));
            let Node::Master(master) = role else { continue };
            steps.push(Step::Flush(index));
            if master.lists_replica || self.has(Flaw::EraStartsWithoutAReplica) {
                steps.push(Step::StartEra(index));
            }
            let may_be_followed = !master.is_replaced || self.has(Flaw::ReplicasReturn);
            let master = index;
            for node in nodes
                .clone()
                .filter(|node| may_be_followed && *node != master)
            {
                steps.push(Step::Follow { node, master });
            }
            for client in 0..CLIENTS {
                steps.push(Step::Lock { client, master });
                steps.push(Step::Release { client, master });
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = state.clone();
        match step {
            Step::Tick => state.tick(),
            Step::BecomeMaster { node, owner } => {
                state.nodes[node] = Node::Master(Master {
                    key: owner.map(|owner| (owner, LEASE)),
                    ..Master::default()
                });
                state.on_replica(node);
            }
            Step::Follow { node, master } => {
                state.nodes[node] = Node::Replica { of: master };
                state.on_replica(master);
            }
            Step::Flush(index) => {
                let master = state.master(index)?;
                (master.key, master.era_age) = (None, None);
            }
            Step::StartEra(index) => _ = state.master(index)?.era_age.get_or_insert(0),
            Step::Lock { client, master } => self.lock(&mut state, client, master)?,
            Step::Release { client, master } => {
                state
                    .master(master)?
                    .key
                    .take_if(|(owner, _)| *owner == client);
                state.leases[client] = 0;
            }
        }
        // No reply of such a master can count again, so states that differ only in its data are equal.
        for index in 0..state.nodes.len() {
            let is_alone = !state.has_replica(index) && self.0.is_none();
            if let Some(master) = state.master(index).filter(|it| it.is_replaced && is_alone) {
                (master.key, master.era_age, master.lists_replica) = (None, None, false);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(EXCLUSION, |_, state| state.leases.contains(&0)),
            Property::<Self>::sometimes(
                "a new master grants beside the old one",
                |shard, state| {
                    let has_old_master = matches!(state.nodes[0], Node::Master(_));
                    let grants = shard.lock(&mut state.clone(), 0, 1).is_some();
                    has_old_master && state.leases == [0, 0] && grants
                },
            ),
        ]
    }
}

#[test]
fn three_nodes_are_exclusive_although_old_masters_keep_running() {
    let checker = Shard(None).checker().spawn_bfs().join();
    checker.assert_properties();
    let states = checker.unique_state_count();
    report(&format!("three nodes in {states} states: {EXCLUSION}"));
}

#[test]
fn three_nodes_need_the_rule_and_each_of_its_conditions() {
    for flaw in [
        Flaw::EraStartsWithoutAReplica,
        Flaw::RepliesCountWithoutAReplica,
        Flaw::FourthNode,
        Flaw::ReplicasReturn,
    ] {
        let checker = Shard(Some(flaw)).checker();
        let checker = checker.finish_when(HasDiscoveries::AnyFailures);
        let trace = checker.spawn_bfs().join().discovery(EXCLUSION);
        let trace = trace.unwrap_or_else(|| panic!("{flaw:?} is exclusive"));
        eprintln!("{flaw:?}: {:?}", trace.into_actions());
    }
}
