//! Chooses the slot map from the views of several nodes. Performs no I/O.
//!
//! An address can pass to a node of another cluster, whose epochs mean nothing in this one.
//!
//! Invariants:
//!
//! - Two maps are merged only if node IDs link them.
//! - The view of a node that has missed a failover does not bring back the old master.
//! - The client moves to another cluster only through a seed, and only after its own has been
//!   silent for [`REBUILD_DELAY`]. Only a [`Source::Url`] is followed at once.

use std::cmp::Reverse;
use std::time::Duration;

use crate::model::Timestamp;
use crate::store::redis::address::Address;
use crate::store::redis::slots::{Myself, Role, Slots};

/// How long no slot owner or replica must reply before the cluster counts as gone.
const REBUILD_DELAY: Duration = Duration::from_secs(10);

/// How the client has reached a node. Between equal epochs, the earlier variant wins: a seed may
/// know the same master by another name, and switching would drop a healthy connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Source {
    /// The open connection to a `redis:` URL that had one shard when the client started.
    Url,
    Connected,
    Announced,
    Seed,
}

/// What one node knows of its cluster.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) source: Source,
    /// The address at which the client has reached it.
    pub(super) address: Address,
    /// `None` for a proxy, which stands for the slot owners.
    pub(super) myself: Option<Myself>,
    pub(super) slots: Slots,
}

impl View {
    /// Returns `true` if this shows that the `known` cluster still exists.
    fn confirms(&self, known: &Slots) -> bool {
        let role = self.myself.as_ref().map(|myself| myself.role);
        self.describes(known) && role != Some(Role::Unused)
    }

    /// Returns `true` if a `redis:` URL leads to another deployment than the `known` one. All other
    /// clients of that URL move with it, as those of a single server do.
    fn replaces(&self, known: &Slots) -> bool {
        self.source == Source::Url && !self.slots.is_empty() && !self.describes(known)
    }

    /// Returns `true` if the client need not wait for other nodes. The `known` master itself may not
    /// have noticed that it was replaced.
    pub(super) fn is_conclusive(&self, known: &Slots) -> bool {
        let is_in_doubt =
            self.slots.may_hide_takeover() && self.slots.newest_owner <= known.newest_owner;
        (self.confirms(known) && !is_in_doubt) || self.replaces(known)
    }

    /// A node that was reset can keep its ID, but knows no slots.
    pub(super) fn describes(&self, cluster: &Slots) -> bool {
        !self.slots.is_empty() && self.slots.is_same_cluster(cluster)
    }
}

/// Returns the map of the cluster that most of `views` describe, and their number. The address
/// breaks a tie, so that the order of the replies does not matter.
pub(super) fn most_shared<'a>(
    views: impl Iterator<Item = &'a View> + Clone,
) -> Option<(Slots, usize)> {
    let agreeing = |view: &'a View| views.clone().filter(|other| other.describes(&view.slots));
    let rank = |view: &&'a View| (agreeing(view).count(), Reverse(&view.address));
    let leading = views.clone().max_by_key(rank)?;
    Some((
        merge(agreeing(leading).collect())?,
        agreeing(leading).count(),
    ))
}

fn merge(mut views: Vec<&View>) -> Option<Slots> {
    views.sort_by_key(|view| view.source);
    let (first, others) = views.split_first()?;
    let mut merged = first.slots.clone();
    for view in others {
        merged.merge(&view.slots);
    }
    Some(merged)
}

/// Whether the slot owners or replicas of the known cluster reply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Contact {
    Replying,
    SilentSince(Timestamp),
}

impl Contact {
    /// Returns the map that replaces `known` after one round of queries, if there is one.
    pub(super) fn choose(
        &mut self,
        known: &Slots,
        views: &[View],
        now: Timestamp,
    ) -> Option<Slots> {
        if known.is_empty() {
            return most_shared(views.iter()).map(|(slots, _)| slots);
        }
        if let Some(view) = views.iter().find(|view| view.replaces(known)) {
            return Some(view.slots.clone());
        }
        *self = match *self {
            _ if views.iter().any(|view| view.confirms(known)) => Self::Replying,
            Self::Replying => Self::SilentSince(now),
            silent @ Self::SilentSince(_) => silent,
        };
        let is_foreign_seed = |view: &&View| view.source == Source::Seed && !view.describes(known);
        if let Self::SilentSince(since) = *self
            && now.since(since) >= REBUILD_DELAY
            && let Some((rebuilt, _)) = most_shared(views.iter().filter(is_foreign_seed))
        {
            *self = Self::Replying;
            return Some(rebuilt);
        }
        let reporters = views.iter().flat_map(|view| &view.myself);
        merge(views.iter().filter(|view| view.describes(known)).collect())
            .filter(|merged| !merged.is_outdated(known, reporters))
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;
    use crate::store::redis::slots::PreferredEndpoints;

    const OWN: u16 = 1;
    const FOREIGN: u16 = 2;
    const SOURCES: [Source; 3] = [Source::Connected, Source::Announced, Source::Seed];

    /// Returns a view with any epoch. The number of the `cluster` is its master's ID and port.
    fn view(rng: &mut Rng, cluster: u16, claim: &str, sources: &[Source]) -> View {
        let epoch = rng.u8(..);
        let line = format!("{cluster} host:{cluster}@1 master - 0 0 {epoch} connected {claim}");
        let address = Address {
            host: "host".to_owned(),
            port: rng.u16(..),
        };
        View {
            source: *rng.choice(sources).unwrap(),
            myself: Some(Myself {
                id: cluster.to_string(),
                announced: address.clone(),
                role: [Role::Owner, Role::Replica][rng.usize(..2)],
            }),
            slots: Slots::parse(&line, &PreferredEndpoints::new(), &address),
            address,
        }
    }

    fn complete(rng: &mut Rng, cluster: u16, sources: &[Source]) -> View {
        view(rng, cluster, "0-16383", sources)
    }

    /// Returns views that must not count as a reply of the client's own cluster.
    fn leftovers(rng: &mut Rng) -> Vec<View> {
        let mut removed = complete(rng, OWN, &SOURCES);
        removed.myself.as_mut().unwrap().role = Role::Unused;
        let mut views = vec![
            removed,
            view(rng, OWN, "", &SOURCES),
            view(rng, 3, "", &SOURCES),
            complete(rng, FOREIGN, &[Source::Connected, Source::Announced]),
        ];
        views.retain(|_| rng.bool());
        views
    }

    /// Runs one round per second, and returns the first that leaves the own cluster.
    fn time_of_move(seed: u64, more: impl Fn(&mut Rng, u64) -> Vec<View>) -> Option<Duration> {
        let rng = &mut Rng::with_seed(seed);
        let mut known = complete(rng, OWN, &SOURCES).slots;
        let mut contact = Contact::Replying;
        (0..40).map(Duration::from_secs).find(|time| {
            let mut views = [leftovers(rng), more(rng, time.as_secs())].concat();
            rng.shuffle(&mut views);
            if let Some(slots) = contact.choose(&known, &views, Timestamp::from_origin(*time)) {
                known = slots;
            }
            assert_eq!(known.node_ids.len(), 1, "seed {seed} mixes clusters");
            known.server(0).unwrap().port != OWN
        })
    }

    #[test]
    fn an_occasional_reply_of_the_own_cluster_outweighs_any_foreign_node() {
        for seed in 0..50 {
            let views = |rng: &mut Rng, second: u64| {
                let mut views = vec![complete(rng, FOREIGN, &SOURCES); 3];
                if second.is_multiple_of(REBUILD_DELAY.as_secs()) {
                    views.push(complete(rng, OWN, &SOURCES));
                }
                views
            };
            assert_eq!(time_of_move(seed, views), None, "seed {seed}");
        }
    }

    #[test]
    fn only_a_seed_leads_to_a_rebuilt_cluster_and_only_after_the_delay() {
        for seed in 0..50 {
            assert_eq!(time_of_move(seed, |_, _| vec![]), None, "seed {seed}");
            let rebuilt = |rng: &mut Rng, _| vec![complete(rng, FOREIGN, &[Source::Seed])];
            assert_eq!(
                time_of_move(seed, rebuilt),
                Some(REBUILD_DELAY),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn a_new_client_follows_most_of_the_seeds_that_know_slots() {
        for seed in 0..50 {
            let rng = &mut Rng::with_seed(seed);
            let own = rng.usize(1..4);
            let mut views = vec![complete(rng, OWN, &SOURCES); own];
            views.extend(vec![complete(rng, FOREIGN, &SOURCES); own - 1]);
            views.extend(vec![view(rng, 3, "", &SOURCES); rng.usize(..5)]);
            rng.shuffle(&mut views);
            let (slots, votes) = most_shared(views.iter()).unwrap();
            assert_eq!(
                (slots.server(0).unwrap().port, votes),
                (OWN, own),
                "seed {seed}"
            );
        }
    }
}
