//! The released API of leader election, async and blocking.

use std::fmt::Debug;
use std::fs::File;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::time::Duration;

use futures_util::Stream;
use leasehold as lh;

use super::send;

mod election {
    use super::*;

    fn traits(this: lh::Election) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::Election) -> &str {
        lh::Election::name(this)
    }
    fn ttl(this: lh::Election, ttl: Duration) -> lh::Election {
        lh::Election::ttl(this, ttl)
    }
    fn max_hold(this: lh::Election, longest: Duration) -> lh::Election {
        lh::Election::max_hold(this, longest)
    }
    fn outage(this: lh::Election, longest: Duration) -> lh::Election {
        lh::Election::outage(this, longest)
    }
    async fn campaign(this: &lh::Election, value: &str) -> lh::Result<lh::LeaderGuard> {
        send(lh::Election::campaign(this, value)).await
    }
    async fn try_campaign(this: &lh::Election, value: &str) -> lh::Result<Option<lh::LeaderGuard>> {
        send(lh::Election::try_campaign(this, value)).await
    }
    async fn try_campaign_for(
        this: &lh::Election,
        value: &str,
        wait: Duration,
    ) -> lh::Result<Option<lh::LeaderGuard>> {
        send(lh::Election::try_campaign_for(this, value, wait)).await
    }
    async fn run<T>(
        this: &lh::Election,
        value: &str,
        work: impl AsyncFnOnce(lh::Leadership) -> T + Clone,
    ) -> lh::Result<T> {
        lh::Election::run(this, value, work).await
    }
    async fn leader(this: &lh::Election) -> lh::Result<Option<lh::Leader>> {
        send(lh::Election::leader(this)).await
    }
    fn observe(this: &lh::Election) -> lh::LeaderObserver {
        lh::Election::observe(this)
    }
}

mod leader {
    use super::*;

    fn traits(
        this: lh::Leader,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::Leader) {
        let _: String = this.value;
        let _: lh::Token = this.term;
        let _: lh::HoldId = this.hold;
    }
}

mod leader_guard {
    use super::*;

    fn traits(this: lh::LeaderGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn term(this: &lh::LeaderGuard) -> lh::Token {
        lh::LeaderGuard::term(this)
    }
    async fn set_value(this: &lh::LeaderGuard, value: &str) -> lh::Result<()> {
        send(lh::LeaderGuard::set_value(this, value)).await
    }
    async fn resign(this: lh::LeaderGuard) -> lh::Result<()> {
        send(lh::LeaderGuard::resign(this)).await
    }
    fn is_leader(this: &lh::LeaderGuard) -> bool {
        lh::LeaderGuard::is_leader(this)
    }
    async fn lost(this: &lh::LeaderGuard) {
        send(lh::LeaderGuard::lost(this)).await
    }
    fn lease(this: &lh::LeaderGuard) -> lh::Lease {
        lh::LeaderGuard::lease(this)
    }
    fn name(this: &lh::LeaderGuard) -> &str {
        lh::LeaderGuard::name(this)
    }
    fn hold_id(this: &lh::LeaderGuard) -> &lh::HoldId {
        lh::LeaderGuard::hold_id(this)
    }
    fn hold_file(this: &lh::LeaderGuard) -> lh::Result<Option<File>> {
        lh::LeaderGuard::hold_file(this)
    }
}

mod leader_observer {
    use super::*;

    fn traits(
        this: lh::LeaderObserver,
    ) -> impl Debug + Send + Stream<Item = Result<Option<lh::Leader>, lh::Error>> + Unpin {
        this
    }
    async fn next(this: &mut lh::LeaderObserver) -> lh::Result<Option<lh::Leader>> {
        send(lh::LeaderObserver::next(this)).await
    }
}

mod leadership {
    use super::*;

    fn traits(this: lh::Leadership) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn term(this: &lh::Leadership) -> lh::Token {
        lh::Leadership::term(this)
    }
    async fn set_value(this: &lh::Leadership, value: &str) -> lh::Result<()> {
        send(lh::Leadership::set_value(this, value)).await
    }
    fn lease(this: &lh::Leadership) -> lh::Lease {
        lh::Leadership::lease(this)
    }
}

mod blocking_election {
    use super::*;

    fn traits(this: lh::blocking::Election) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::Election) -> &str {
        lh::blocking::Election::name(this)
    }
    fn ttl(this: lh::blocking::Election, ttl: Duration) -> lh::blocking::Election {
        lh::blocking::Election::ttl(this, ttl)
    }
    fn max_hold(this: lh::blocking::Election, longest: Duration) -> lh::blocking::Election {
        lh::blocking::Election::max_hold(this, longest)
    }
    fn outage(this: lh::blocking::Election, longest: Duration) -> lh::blocking::Election {
        lh::blocking::Election::outage(this, longest)
    }
    fn campaign(
        this: &lh::blocking::Election,
        value: &str,
    ) -> lh::Result<lh::blocking::LeaderGuard> {
        lh::blocking::Election::campaign(this, value)
    }
    fn campaign_interruptibly(
        this: &lh::blocking::Election,
        value: &str,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::LeaderGuard> {
        lh::blocking::Election::campaign_interruptibly(this, value, interrupt)
    }
    fn try_campaign(
        this: &lh::blocking::Election,
        value: &str,
    ) -> lh::Result<Option<lh::blocking::LeaderGuard>> {
        lh::blocking::Election::try_campaign(this, value)
    }
    fn try_campaign_for(
        this: &lh::blocking::Election,
        value: &str,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::LeaderGuard>> {
        lh::blocking::Election::try_campaign_for(this, value, wait)
    }
    fn run<T>(
        this: &lh::blocking::Election,
        value: &str,
        work: impl FnMut(&lh::blocking::LeaderGuard) -> T,
    ) -> lh::Result<T> {
        lh::blocking::Election::run(this, value, work)
    }
    fn run_interruptibly<T>(
        this: &lh::blocking::Election,
        value: &str,
        interrupt: &lh::blocking::Interrupt,
        work: impl FnMut(&lh::blocking::LeaderGuard) -> T,
    ) -> lh::Result<T> {
        lh::blocking::Election::run_interruptibly(this, value, interrupt, work)
    }
    fn leader(this: &lh::blocking::Election) -> lh::Result<Option<lh::Leader>> {
        lh::blocking::Election::leader(this)
    }
    fn observe(this: &lh::blocking::Election) -> lh::blocking::LeaderObserver {
        lh::blocking::Election::observe(this)
    }
}

mod blocking_leader_guard {
    use super::*;

    fn traits(this: lh::blocking::LeaderGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn term(this: &lh::blocking::LeaderGuard) -> lh::Token {
        lh::blocking::LeaderGuard::term(this)
    }
    fn set_value(this: &lh::blocking::LeaderGuard, value: &str) -> lh::Result<()> {
        lh::blocking::LeaderGuard::set_value(this, value)
    }
    fn resign(this: lh::blocking::LeaderGuard) -> lh::Result<()> {
        lh::blocking::LeaderGuard::resign(this)
    }
    fn is_leader(this: &lh::blocking::LeaderGuard) -> bool {
        lh::blocking::LeaderGuard::is_leader(this)
    }
    fn lost(this: &lh::blocking::LeaderGuard) {
        lh::blocking::LeaderGuard::lost(this)
    }
    fn lost_for(this: &lh::blocking::LeaderGuard, wait: Duration) -> bool {
        lh::blocking::LeaderGuard::lost_for(this, wait)
    }
    fn lease(this: &lh::blocking::LeaderGuard) -> lh::blocking::Lease {
        lh::blocking::LeaderGuard::lease(this)
    }
    fn name(this: &lh::blocking::LeaderGuard) -> &str {
        lh::blocking::LeaderGuard::name(this)
    }
    fn hold_id(this: &lh::blocking::LeaderGuard) -> &lh::HoldId {
        lh::blocking::LeaderGuard::hold_id(this)
    }
    fn hold_file(this: &lh::blocking::LeaderGuard) -> lh::Result<Option<File>> {
        lh::blocking::LeaderGuard::hold_file(this)
    }
}

mod blocking_leader_observer {
    use super::*;

    fn traits(
        this: lh::blocking::LeaderObserver,
    ) -> impl Debug + Iterator<Item = Result<Option<lh::Leader>, lh::Error>> + Send + Unpin {
        this
    }
    fn next_for(
        this: &mut lh::blocking::LeaderObserver,
        wait: Duration,
    ) -> Option<lh::Result<Option<lh::Leader>>> {
        lh::blocking::LeaderObserver::next_for(this, wait)
    }
    fn next_interruptibly(
        this: &mut lh::blocking::LeaderObserver,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::Leader>> {
        lh::blocking::LeaderObserver::next_interruptibly(this, interrupt)
    }
}
