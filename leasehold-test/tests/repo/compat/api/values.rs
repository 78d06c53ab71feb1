//! The released API of the errors and value types.

use std::fmt::Debug;
use std::fmt::Display;
use std::hash::Hash;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use leasehold as lh;
use serde::Serialize;
use serde::de::DeserializeOwned;

mod answer {
    use super::*;

    fn traits(this: lh::Answer) -> impl Clone + Send + Sync + Unpin + std::error::Error {
        this
    }
    fn variants(this: lh::Answer) {
        match this {
            lh::Answer::Given => {}
            lh::Answer::Free => {}
            lh::Answer::Busy => {}
            lh::Answer::Forgetful(field0) => drop::<Duration>(field0),
            lh::Answer::Failed(field0) => drop::<lh::Error>(field0),
            lh::Answer::Silent => {}
            _ => {}
        }
    }
}

mod backoff {
    use super::*;

    fn traits(
        this: lh::Backoff,
    ) -> impl Clone + Debug + Default + Eq + Hash + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe
    {
        this
    }
    const fn exponential(first: Duration, most: Duration, factor: u32) -> lh::Backoff {
        lh::Backoff::exponential(first, most, factor)
    }
    const fn constant(pause: Duration) -> lh::Backoff {
        lh::Backoff::constant(pause)
    }
}

mod error {
    use super::*;

    fn traits(
        this: lh::Error,
    ) -> impl Clone + From<lh::Loss> + Send + Sync + Unpin + std::error::Error {
        this
    }
    fn variants(this: lh::Error) {
        match this {
            lh::Error::Closed(field0) => drop::<&'static str>(field0),
            lh::Error::Config(field0) => drop::<String>(field0),
            lh::Error::Interrupted => {}
            lh::Error::Lost(field0) => drop::<&'static str>(field0),
            lh::Error::NoQuorum(field0) => drop::<Arc<[lh::Answer]>>(field0),
            lh::Error::Protocol(field0) => drop::<String>(field0),
            lh::Error::Refused(field0) => drop::<lh::Refusal>(field0),
            lh::Error::Timeout(field0) => drop::<Duration>(field0),
            lh::Error::Unavailable {
                message,
                source,
                outcome_unknown,
            } => drop::<(
                String,
                Option<Arc<dyn std::error::Error + Send + Sync>>,
                bool,
            )>((message, source, outcome_unknown)),
            _ => {}
        }
    }
    fn is_retryable(this: &lh::Error) -> bool {
        lh::Error::is_retryable(this)
    }
    fn outcome_is_unknown(this: &lh::Error) -> bool {
        lh::Error::outcome_is_unknown(this)
    }
}

mod examined {
    use super::*;

    fn traits(
        this: lh::Examined,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::Examined) {
        let _: String = this.name;
        let _: String = this.what;
        let _: Vec<lh::Finding> = this.findings;
    }
    fn worst(this: &lh::Examined) -> Option<lh::Severity> {
        lh::Examined::worst(this)
    }
}

mod finding {
    use super::*;

    fn traits(
        this: lh::Finding,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::Finding) {
        let _: lh::Severity = this.severity;
        let _: lh::Topic = this.topic;
        let _: String = this.seen;
        let _: String = this.why;
        let _: Option<String> = this.cure;
    }
}

mod hold_id {
    use super::*;

    fn traits(
        this: lh::HoldId,
    ) -> impl Clone
    + Debug
    + DeserializeOwned
    + Display
    + FromStr<Err = lh::Error>
    + Hash
    + Ord
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn identity(this: lh::HoldId) -> impl lh::Identity {
        this
    }
    fn as_str(this: &lh::HoldId) -> &str {
        lh::HoldId::as_str(this)
    }
}

fn identity<T: lh::Identity>() {}

mod lease_state {
    use super::*;

    fn traits(
        this: lh::LeaseState,
    ) -> impl Copy
    + Debug
    + DeserializeOwned
    + Display
    + Eq
    + FromStr<Err = lh::Error>
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn variants(this: lh::LeaseState) {
        match this {
            lh::LeaseState::Held => {}
            lh::LeaseState::Uncertain => {}
            lh::LeaseState::Lost => {}
            lh::LeaseState::Released => {}
            _ => {}
        }
    }
    fn as_str(this: lh::LeaseState) -> &'static str {
        lh::LeaseState::as_str(this)
    }
}

mod lock_kind {
    use super::*;

    fn traits(
        this: lh::LockKind,
    ) -> impl Copy
    + Debug
    + DeserializeOwned
    + Display
    + Eq
    + FromStr<Err = lh::Error>
    + Hash
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn variants(this: lh::LockKind) {
        match this {
            lh::LockKind::Mutex => {}
            lh::LockKind::Fair => {}
            lh::LockKind::ReadWrite => {}
            lh::LockKind::Plain => {}
            lh::LockKind::Permits => {}
            lh::LockKind::Number => {}
            _ => {}
        }
    }
    fn as_str(this: lh::LockKind) -> &'static str {
        lh::LockKind::as_str(this)
    }
}

mod loss {
    use super::*;

    fn traits(
        this: lh::Loss,
    ) -> impl Copy + Debug + Display + Eq + Hash + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe
    {
        this
    }
    fn variants(this: lh::Loss) {
        match this {
            lh::Loss::Expired => {}
            lh::Loss::Removed => {}
            lh::Loss::ClientClosed => {}
            _ => {}
        }
    }
}

mod memory {
    use super::*;

    fn traits(
        this: lh::Memory,
    ) -> impl Clone + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn new() -> lh::Memory {
        lh::Memory::new()
    }
}

mod owner {
    use super::*;

    fn traits(
        this: lh::Owner,
    ) -> impl Clone + Debug + Eq + Hash + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn identity(this: lh::Owner) -> impl lh::Identity {
        this
    }
}

mod refusal {
    use super::*;

    fn traits(
        this: lh::Refusal,
    ) -> impl Clone + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + std::error::Error
    {
        this
    }
    fn variants(this: lh::Refusal) {
        match this {
            lh::Refusal::Auth(field0) => drop::<String>(field0),
            lh::Refusal::Permission(field0) => drop::<String>(field0),
            lh::Refusal::ReadOnly(field0) => drop::<String>(field0),
            lh::Refusal::OutOfMemory(field0) => drop::<String>(field0),
            lh::Refusal::ScriptsDisabled(field0) => drop::<String>(field0),
            lh::Refusal::Tls(field0) => drop::<String>(field0),
            _ => {}
        }
    }
}

fn result<T, E>(value: lh::Result<T, E>) -> Result<T, E> {
    value
}

mod severity {
    use super::*;

    fn traits(
        this: lh::Severity,
    ) -> impl Copy
    + Debug
    + Display
    + FromStr<Err = lh::Error>
    + Hash
    + Ord
    + RefUnwindSafe
    + Send
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn variants(this: lh::Severity) {
        match this {
            lh::Severity::Note => {}
            lh::Severity::Warning => {}
            lh::Severity::Error => {}
            _ => {}
        }
    }
    fn as_str(this: lh::Severity) -> &'static str {
        lh::Severity::as_str(this)
    }
}

mod token {
    use super::*;

    fn traits(
        this: lh::Token,
    ) -> impl Copy
    + Debug
    + DeserializeOwned
    + Display
    + FromStr<Err = lh::Error>
    + Hash
    + Ord
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    const fn new(number: u64) -> lh::Token {
        lh::Token::new(number)
    }
    const fn get(this: lh::Token) -> u64 {
        lh::Token::get(this)
    }
}

mod topic {
    use super::*;

    fn traits(
        this: lh::Topic,
    ) -> impl Copy
    + Debug
    + Display
    + FromStr<Err = lh::Error>
    + Hash
    + Ord
    + RefUnwindSafe
    + Send
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn variants(this: lh::Topic) {
        match this {
            lh::Topic::Reach => {}
            lh::Topic::Role => {}
            lh::Topic::Writes => {}
            lh::Topic::Eviction => {}
            lh::Topic::Memory => {}
            lh::Topic::Persistence => {}
            lh::Topic::Connections => {}
            lh::Topic::Failover => {}
            lh::Topic::Replicas => {}
            lh::Topic::Clock => {}
            lh::Topic::Commands => {}
            lh::Topic::Rights => {}
            lh::Topic::Sentinels => {}
            lh::Topic::Slots => {}
            lh::Topic::Announcements => {}
            lh::Topic::Unseen => {}
            lh::Topic::Locking => {}
            lh::Topic::Exclusion => {}
            lh::Topic::Tls => {}
            _ => {}
        }
    }
    const _: &[lh::Topic] = lh::Topic::ALL;
    fn as_str(this: lh::Topic) -> &'static str {
        lh::Topic::as_str(this)
    }
}

mod wait {
    use super::*;

    fn traits(
        this: lh::Wait,
    ) -> impl Clone + Debug + Default + Eq + Hash + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe
    {
        this
    }
    fn variants(this: lh::Wait) {
        match this {
            lh::Wait::Notify => {}
            lh::Wait::Poll(field0) => drop::<lh::Backoff>(field0),
            _ => {}
        }
    }
}

mod wire {
    use super::*;

    fn traits(
        this: lh::Wire,
    ) -> impl Copy
    + Debug
    + Default
    + DeserializeOwned
    + Display
    + Eq
    + FromStr<Err = lh::Error>
    + Hash
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn variants(this: lh::Wire) {
        match this {
            lh::Wire::Redisson => {}
            lh::Wire::Plain => {}
            _ => {}
        }
    }
    fn as_str(this: lh::Wire) -> &'static str {
        lh::Wire::as_str(this)
    }
}

mod work_outcome {
    use super::*;

    fn is_clone<T: Clone>(this: lh::WorkOutcome<T>) -> impl Clone {
        this
    }
    fn is_copy<T: Copy>(this: lh::WorkOutcome<T>) -> impl Copy {
        this
    }
    fn is_debug<T: Debug>(this: lh::WorkOutcome<T>) -> impl Debug {
        this
    }
    fn is_eq<T: Eq>(this: lh::WorkOutcome<T>) -> impl Eq {
        this
    }
    fn is_partial_eq<T: PartialEq>(this: lh::WorkOutcome<T>) -> impl PartialEq {
        this
    }
    fn is_ref_unwind_safe<T: RefUnwindSafe>(this: lh::WorkOutcome<T>) -> impl RefUnwindSafe {
        this
    }
    fn is_send<T: Send>(this: lh::WorkOutcome<T>) -> impl Send {
        this
    }
    fn is_sync<T: Sync>(this: lh::WorkOutcome<T>) -> impl Sync {
        this
    }
    fn is_unpin<T: Unpin>(this: lh::WorkOutcome<T>) -> impl Unpin {
        this
    }
    fn is_unwind_safe<T: UnwindSafe>(this: lh::WorkOutcome<T>) -> impl UnwindSafe {
        this
    }
    fn variants<T>(this: lh::WorkOutcome<T>) {
        // The enum is exhaustive, so a new variant is a breaking change.
        match this {
            lh::WorkOutcome::Completed(field0) => drop::<T>(field0),
            lh::WorkOutcome::CompletedButLost(field0, field1) => {
                drop::<(T, lh::Loss)>((field0, field1))
            }
            lh::WorkOutcome::Canceled(field0) => drop::<lh::Loss>(field0),
        }
    }
    fn into_result<T>(this: lh::WorkOutcome<T>) -> lh::Result<T> {
        lh::WorkOutcome::<T>::into_result(this)
    }
}
