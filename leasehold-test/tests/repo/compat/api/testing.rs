//! The released API of the `testing` module.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::time::Duration;

use leasehold as lh;

use super::send;

mod call {
    use super::*;

    fn traits(
        this: lh::testing::Call,
    ) -> impl Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn variants(this: lh::testing::Call) {
        match this {
            lh::testing::Call::Acquire {
                name,
                hold,
                count,
                ttl,
            } => drop::<(String, lh::HoldId, u64, Duration)>((name, hold, count, ttl)),
            lh::testing::Call::AcquireFenced {
                name,
                hold,
                count,
                ttl,
            } => drop::<(String, lh::HoldId, u64, Duration)>((name, hold, count, ttl)),
            lh::testing::Call::AcquireAll { wanted, ttl } => {
                drop::<(Vec<(String, lh::HoldId)>, Duration)>((wanted, ttl))
            }
            lh::testing::Call::Release {
                name,
                hold,
                leave,
                ttl,
            } => drop::<(String, lh::HoldId, u64, Duration)>((name, hold, leave, ttl)),
            lh::testing::Call::Renew(field0) => {
                drop::<Vec<(String, lh::HoldId, Option<Duration>)>>(field0)
            }
            lh::testing::Call::ForceUnlock { name } => drop::<String>(name),
            lh::testing::Call::Inspect { name } => drop::<String>(name),
            lh::testing::Call::AnyInspect { name } => drop::<String>(name),
            lh::testing::Call::FairAcquire {
                name,
                hold,
                count,
                ttl,
                place,
            } => drop::<(String, lh::HoldId, u64, Duration, Option<Duration>)>((
                name, hold, count, ttl, place,
            )),
            lh::testing::Call::FairRelease {
                name,
                hold,
                leave,
                ttl,
            } => drop::<(String, lh::HoldId, u64, Duration)>((name, hold, leave, ttl)),
            lh::testing::Call::FairForceUnlock { name } => drop::<String>(name),
            lh::testing::Call::FairAttend { name, holds, place } => {
                drop::<(String, Vec<lh::HoldId>, Duration)>((name, holds, place))
            }
            lh::testing::Call::PlainAcquire {
                name,
                hold,
                ttl,
                fenced,
            } => drop::<(String, lh::HoldId, Duration, bool)>((name, hold, ttl, fenced)),
            lh::testing::Call::PlainRelease { name, hold } => {
                drop::<(String, lh::HoldId)>((name, hold))
            }
            lh::testing::Call::PlainRenew(field0) => {
                drop::<Vec<(String, lh::HoldId, Option<Duration>)>>(field0)
            }
            lh::testing::Call::PlainForceUnlock { name } => drop::<String>(name),
            lh::testing::Call::PlainInspect { name } => drop::<String>(name),
            lh::testing::Call::Permits(field0) => drop::<lh::testing::PermitCall>(field0),
            lh::testing::Call::Rw(field0) => drop::<lh::testing::RwCall>(field0),
            lh::testing::Call::Count {
                name,
                request,
                count,
            } => drop::<(String, lh::HoldId, lh::testing::Count)>((name, request, count)),
        }
    }
}

mod count {
    use super::*;

    fn traits(
        this: lh::testing::Count,
    ) -> impl Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn variants(this: lh::testing::Count) {
        match this {
            lh::testing::Count::Acquire(field0) => drop::<u32>(field0),
            lh::testing::Count::Undo => {}
            lh::testing::Count::Release(field0, field1) => drop::<(i64, bool)>((field0, field1)),
            lh::testing::Count::Make(field0, field1) => {
                drop::<(i64, Option<Duration>)>((field0, field1))
            }
            lh::testing::Count::Change(field0) => drop::<i64>(field0),
            lh::testing::Count::Delete => {}
            lh::testing::Count::CountDown => {}
            lh::testing::Count::Look => {}
            lh::testing::Count::Read => {}
            lh::testing::Count::Add(field0) => drop::<i64>(field0),
            lh::testing::Count::AddFloat(field0) => drop::<f64>(field0),
            lh::testing::Count::Replace(field0, field1, field2) => {
                drop::<(Option<String>, [String; 2], bool)>((field0, field1, field2))
            }
        }
    }
}

mod permit_call {
    use super::*;

    fn traits(
        this: lh::testing::PermitCall,
    ) -> impl Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn variants(this: lh::testing::PermitCall) {
        match this {
            lh::testing::PermitCall::Acquire { name, hold, ttl } => {
                drop::<(String, lh::HoldId, Duration)>((name, hold, ttl))
            }
            lh::testing::PermitCall::Release { name, hold } => {
                drop::<(String, lh::HoldId)>((name, hold))
            }
            lh::testing::PermitCall::Renew(field0) => {
                drop::<Vec<(String, lh::HoldId, Option<Duration>)>>(field0)
            }
            lh::testing::PermitCall::Inspect { name, hold } => {
                drop::<(String, lh::HoldId)>((name, hold))
            }
            lh::testing::PermitCall::SetNew { name, permits } => {
                drop::<(String, i64)>((name, permits))
            }
            lh::testing::PermitCall::SetAll { name, permits } => {
                drop::<(String, i64)>((name, permits))
            }
            lh::testing::PermitCall::Add { name, permits } => {
                drop::<(String, i64)>((name, permits))
            }
            lh::testing::PermitCall::Delete { name } => drop::<String>(name),
        }
    }
}

mod reply {
    use super::*;

    fn traits(
        this: lh::testing::Reply,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::testing::Reply) {
        let _: String = this.text;
        let _: Option<Duration> = this.time;
        let _: Option<lh::Token> = this.token;
    }
}

mod rw_call {
    use super::*;

    fn traits(
        this: lh::testing::RwCall,
    ) -> impl Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn variants(this: lh::testing::RwCall) {
        match this {
            lh::testing::RwCall::Read {
                name,
                hold,
                count,
                ttl,
                under,
            } => drop::<(String, lh::HoldId, u64, Duration, Option<lh::HoldId>)>((
                name, hold, count, ttl, under,
            )),
            lh::testing::RwCall::Write {
                name,
                hold,
                count,
                ttl,
            } => drop::<(String, lh::HoldId, u64, Duration)>((name, hold, count, ttl)),
            lh::testing::RwCall::Release {
                name,
                hold,
                leave,
                writes,
            } => drop::<(String, lh::HoldId, u64, bool)>((name, hold, leave, writes)),
            lh::testing::RwCall::Renew(field0) => {
                drop::<Vec<(String, lh::HoldId, Option<Duration>)>>(field0)
            }
            lh::testing::RwCall::ForceUnlock { name } => drop::<String>(name),
            lh::testing::RwCall::Inspect { name } => drop::<String>(name),
        }
    }
}

mod stats {
    use super::*;

    fn traits(
        this: lh::testing::Stats,
    ) -> impl Copy + Debug + Default + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::testing::Stats) {
        let _: u64 = this.woken_by_message;
        let _: u64 = this.woken_by_gap;
        let _: u64 = this.woken_by_timer;
        let _: u64 = this.woken_to_look;
        let _: u64 = this.renewal_batches;
        let _: usize = this.watched;
        let _: usize = this.listening;
        let _: usize = this.live;
        let _: usize = this.lines;
        let _: usize = this.owners;
        let _: usize = this.owed;
    }
    fn left(this: &lh::testing::Stats) -> usize {
        lh::testing::Stats::left(this)
    }
}

fn age(client: &lh::Client, time: Duration) -> lh::Result<()> {
    lh::testing::age(client, time)
}

async fn call(client: &lh::Client, call: &lh::testing::Call) -> lh::Result<lh::testing::Reply> {
    send(lh::testing::call(client, call)).await
}

fn deadline(lease: &lh::Lease) -> Duration {
    lh::testing::deadline(lease)
}

fn delete(client: &lh::Client, key: &str) -> lh::Result<bool> {
    lh::testing::delete(client, key)
}

fn flavour(client: &lh::Client, wire: lh::Wire, fenced: bool) {
    lh::testing::flavour(client, wire, fenced)
}

fn free(client: &lh::Client, name: &str) -> lh::Result<bool> {
    lh::testing::free(client, name)
}

fn hold_back_subscriptions(client: &lh::Client, hold: bool) -> lh::Result<()> {
    lh::testing::hold_back_subscriptions(client, hold)
}

fn keys(client: &lh::Client) -> lh::Result<Vec<String>> {
    lh::testing::keys(client)
}

fn make_fair(client: &lh::Client) {
    lh::testing::make_fair(client)
}

fn make_side(client: &lh::Client, writes: bool) {
    lh::testing::make_side(client, writes)
}

fn meanwhile(client: &lh::Client, event: impl FnOnce() + Send + 'static) -> lh::Result<()> {
    lh::testing::meanwhile(client, event)
}

fn members(client: &lh::Client, key: &str) -> lh::Result<Vec<(String, i64)>> {
    lh::testing::members(client, key)
}

fn persist(client: &lh::Client, key: &str) -> lh::Result<bool> {
    lh::testing::persist(client, key)
}

fn plant(client: &lh::Client, key: &str, text: &str) -> lh::Result<()> {
    lh::testing::plant(client, key, text)
}

fn records(client: &lh::Client) -> lh::Result<usize> {
    lh::testing::records(client)
}

fn scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    lh::testing::scripts()
}

fn stats(client: &lh::Client) -> lh::testing::Stats {
    lh::testing::stats(client)
}

fn write(client: &lh::Client, command: &[&str]) -> lh::Result<()> {
    lh::testing::write(client, command)
}

fn quorum_deadline(asked: Duration, lease: Duration) -> lh::Result<Duration> {
    lh::testing::quorum::deadline(asked, lease)
}

fn quorum_doubtful(since: Duration, now: Duration, longest: Duration) -> Duration {
    lh::testing::quorum::doubtful(since, now, longest)
}

fn quorum_majority(size: usize) -> usize {
    lh::testing::quorum::majority(size)
}

fn quorum_may_join(need: usize, lasting: usize) -> bool {
    lh::testing::quorum::may_join(need, lasting)
}

fn quorum_reached<T: Ord>(need: usize, leases: impl Iterator<Item = T>) -> Option<T> {
    lh::testing::quorum::reached(need, leases)
}
