//! Builds small histories for testing the checkers: one lock, a TTL of 1 s and a slack of 100 ms.

use super::event::nanos;
use super::{Effect, Event, EventKind, History, KILLED};
use std::time::Duration;

/// An event with its time in milliseconds, process and call ID.
pub(crate) type Line = (u64, &'static str, u64, EventKind);

pub(crate) fn ms(millis: u64) -> u64 {
    nanos(Duration::from_millis(millis))
}

pub(crate) fn history(lines: impl IntoIterator<Item = Line>) -> History {
    let bounds = EventKind::Run {
        seed: 0,
        ttl: ms(1_000),
        slack: ms(100),
    };
    let lines = [(0, "nemesis", 0, bounds)].into_iter().chain(lines);
    let event = |(at, by, op, what): Line| Event {
        at: ms(at),
        by: by.to_owned(),
        lock: "x".to_owned(),
        op,
        what,
    };
    History::new(lines.map(event).collect())
}

pub(crate) fn acquiring() -> EventKind {
    let method = "Lock".to_owned();
    EventKind::Acquiring { method }
}

pub(crate) fn held(hold: &str, token: u64, until: u64) -> EventKind {
    let (hold, token, until) = (hold.to_owned(), Some(token), ms(until));
    EventKind::Acquired {
        hold,
        token,
        until,
        max_holders: 1,
    }
}

/// Returns the acquire event of a shared hold.
pub(crate) fn shared(hold: &str, max_holders: u64, until: u64) -> EventKind {
    let (hold, token, until) = (hold.to_owned(), None, ms(until));
    EventKind::Acquired {
        hold,
        token,
        until,
        max_holders,
    }
}

pub(crate) fn left(until: u64) -> EventKind {
    EventKind::Releasing { until: ms(until) }
}

pub(crate) fn released() -> EventKind {
    EventKind::Released { error: None }
}

pub(crate) fn lost() -> EventKind {
    let reason = "the lease expired".to_owned();
    EventKind::Lost { reason }
}

pub(crate) fn killed(victim: &str) -> EventKind {
    fault(KILLED, victim, true)
}

pub(crate) fn fault(name: &str, victim: &str, begins: bool) -> EventKind {
    EventKind::Fault {
        name: name.to_owned(),
        victim: victim.to_owned(),
        begins,
    }
}

pub(crate) fn effect(token: Option<u64>, base: u64, found: u64, order: u64) -> EventKind {
    EventKind::Effect(Effect {
        token,
        accepted: true,
        base,
        found,
        order,
    })
}

/// Returns a correct run in which two processes hold the lock in turn.
pub(crate) fn valid_run() -> Vec<Line> {
    vec![
        (1, "a", 1, acquiring()),
        (2, "b", 1, acquiring()),
        (3, "a", 1, held("a:1", 7, 1_003)),
        (4, "a", 1, EventKind::Enter { watches: true }),
        (5, "a", 1, effect(Some(7), 0, 0, 1)),
        (6, "a", 1, effect(None, 0, 0, 0)),
        (7, "a", 1, EventKind::Exit),
        (8, "a", 1, left(1_003)),
        (9, "a", 1, released()),
        (10, "b", 1, held("b:1", 8, 1_010)),
        (11, "b", 1, EventKind::Enter { watches: true }),
        (12, "b", 1, effect(Some(8), 1, 1, 2)),
        (13, "b", 1, effect(None, 1, 1, 1)),
        (14, "b", 1, EventKind::Exit),
        (15, "b", 1, left(1_010)),
        (16, "b", 1, released()),
        (17, "a", 0, ended(0)),
        (18, "b", 0, ended(0)),
    ]
}

pub(crate) fn ended(timer: u64) -> EventKind {
    EventKind::Exited {
        message: 1,
        gap: 0,
        poll: 0,
        timer,
        left: 0,
    }
}
