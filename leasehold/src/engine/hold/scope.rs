//! The holds of the scoped calls, such as `with`, within which the current code runs.

use std::sync::Arc;

use super::granted::Hold;
use super::lease_set::LeaseSet;
use crate::engine::context::shared::Shared;
use crate::model::Name;
use crate::sync::task_local;

/// The holds behind one guard.
#[derive(Clone)]
pub(crate) enum Holds {
    One(Arc<Hold>),
    Set(Arc<LeaseSet>),
}

#[derive(Clone)]
struct Scope {
    holds: Holds,
    outer: Option<Arc<Self>>,
}

task_local! {
    static SCOPE: Scope;
}

impl Holds {
    pub(crate) fn to_vec(&self) -> Vec<Arc<Hold>> {
        match self {
            Self::One(hold) => vec![Arc::clone(hold)],
            Self::Set(holds) => holds.holds(),
        }
    }

    /// Runs `work` with these holds recorded as its scope.
    pub(crate) fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        SCOPE.sync_scope(self.nested(), work)
    }

    fn nested(&self) -> Scope {
        Scope {
            holds: self.clone(),
            outer: SCOPE.try_with(Scope::clone).ok().map(Arc::new),
        }
    }
}

/// Returns the live holds of the enclosing scopes, on any client, innermost first.
pub(in crate::engine) fn enclosing_holds() -> Vec<Arc<Hold>> {
    let innermost = SCOPE.try_with(Scope::clone).ok();
    let scopes = std::iter::successors(innermost.as_ref(), |scope| scope.outer.as_deref());
    let holds = scopes.flat_map(|scope| scope.holds.to_vec());
    holds.filter(|hold| !hold.has_ended()).collect()
}

/// Returns `true` if an enclosing scope has a hold of this name, on any client.
pub(crate) fn is_enclosed(name: &Name) -> bool {
    enclosing_holds().iter().any(|hold| hold.name() == name)
}

/// Returns the holds that the enclosing scopes have on a lock of this client.
pub(in crate::engine) fn enclosing_holds_of(shared: &Shared, name: &Name) -> Vec<Arc<Hold>> {
    let mut holds = enclosing_holds();
    holds.retain(|hold| hold.name() == name && hold.belongs_to(shared));
    // `while_held` can be nested in `with`.
    holds.dedup_by(|a, b| Arc::ptr_eq(a, b));
    holds
}
