//! The released API of the async client, locks and guards.

use std::borrow::Borrow;
use std::fmt::Debug;
use std::fs::File;
use std::ops::RangeBounds;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;
use std::time::SystemTime;

use leasehold as lh;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::send;

mod client {
    use super::*;

    fn traits(this: lh::Client) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    async fn connect(url: &str) -> lh::Result<lh::Client> {
        send(lh::Client::connect(url)).await
    }
    fn memory() -> lh::Client {
        lh::Client::memory()
    }
    fn builder() -> lh::ClientBuilder {
        lh::Client::builder()
    }
    fn mutex(this: &lh::Client, name: &str) -> lh::Mutex {
        lh::Client::mutex(this, name)
    }
    fn fair_mutex(this: &lh::Client, name: &str) -> lh::FairMutex {
        lh::Client::fair_mutex(this, name)
    }
    fn rw_lock(this: &lh::Client, name: &str) -> lh::RwLock {
        lh::Client::rw_lock(this, name)
    }
    fn multi_lock(this: &lh::Client, names: impl IntoIterator<Item: AsRef<str>>) -> lh::MultiLock {
        lh::Client::multi_lock(this, names)
    }
    fn permit_semaphore(this: &lh::Client, name: &str) -> lh::PermitSemaphore {
        lh::Client::permit_semaphore(this, name)
    }
    fn semaphore(this: &lh::Client, name: &str) -> lh::Semaphore {
        lh::Client::semaphore(this, name)
    }
    fn latch(this: &lh::Client, name: &str) -> lh::Latch {
        lh::Client::latch(this, name)
    }
    fn counter(this: &lh::Client, name: &str) -> lh::Counter {
        lh::Client::counter(this, name)
    }
    fn float_counter(this: &lh::Client, name: &str) -> lh::FloatCounter {
        lh::Client::float_counter(this, name)
    }
    fn owner(this: &lh::Client) -> lh::Owner {
        lh::Client::owner(this)
    }
    fn directory(this: &lh::Client) -> Option<&Path> {
        lh::Client::directory(this)
    }
    async fn close(this: lh::Client) -> lh::CloseReport {
        send(lh::Client::close(this)).await
    }
    async fn close_and_release(this: lh::Client) -> lh::CloseReport {
        send(lh::Client::close_and_release(this)).await
    }
    async fn status(this: &lh::Client, name: &str) -> lh::Result<Option<lh::Status>> {
        send(lh::Client::status(this, name)).await
    }
    async fn list(this: &lh::Client, pattern: &str) -> lh::Result<Vec<lh::Status>> {
        send(lh::Client::list(this, pattern)).await
    }
    async fn examine(this: &lh::Client) -> lh::Result<Vec<lh::Examined>> {
        send(lh::Client::examine(this)).await
    }
    async fn force_unlock(this: &lh::Client, name: &str) -> lh::Result<bool> {
        send(lh::Client::force_unlock(this, name)).await
    }
    fn scan(this: &lh::Client, pattern: &str) -> lh::Scan {
        lh::Client::scan(this, pattern)
    }
    async fn check_health(this: &lh::Client) -> lh::Result<()> {
        send(lh::Client::check_health(this)).await
    }
    fn election(this: &lh::Client, name: &str) -> lh::Election {
        lh::Client::election(this, name)
    }
    fn job(this: &lh::Client, name: &str, period: Duration) -> lh::Job {
        lh::Client::job(this, name, period)
    }
}

mod client_builder {
    use super::*;

    fn traits(
        this: lh::ClientBuilder,
    ) -> impl Clone + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn connect_timeout(this: lh::ClientBuilder, timeout: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::connect_timeout(this, timeout)
    }
    fn response_timeout(this: lh::ClientBuilder, timeout: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::response_timeout(this, timeout)
    }
    fn call_timeout(this: lh::ClientBuilder, timeout: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::call_timeout(this, timeout)
    }
    fn prefix(this: lh::ClientBuilder, prefix: &str) -> lh::ClientBuilder {
        lh::ClientBuilder::prefix(this, prefix)
    }
    fn label(this: lh::ClientBuilder, label: &str) -> lh::ClientBuilder {
        lh::ClientBuilder::label(this, label)
    }
    fn replicas(this: lh::ClientBuilder, replicas: u32) -> lh::ClientBuilder {
        lh::ClientBuilder::replicas(this, replicas)
    }
    fn ca_certificate(this: lh::ClientBuilder, pem: impl Into<Vec<u8>>) -> lh::ClientBuilder {
        lh::ClientBuilder::ca_certificate(this, pem)
    }
    fn client_certificate(
        this: lh::ClientBuilder,
        certificate_pem: impl Into<Vec<u8>>,
        key_pem: impl Into<Vec<u8>>,
    ) -> lh::ClientBuilder {
        lh::ClientBuilder::client_certificate(this, certificate_pem, key_pem)
    }
    fn map_addresses(
        this: lh::ClientBuilder,
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> lh::ClientBuilder {
        lh::ClientBuilder::map_addresses(this, pairs)
    }
    fn sharded_pubsub(this: lh::ClientBuilder, sharded: bool) -> lh::ClientBuilder {
        lh::ClientBuilder::sharded_pubsub(this, sharded)
    }
    fn lazy(this: lh::ClientBuilder) -> lh::ClientBuilder {
        lh::ClientBuilder::lazy(this)
    }
    async fn connect(this: lh::ClientBuilder, url: &str) -> lh::Result<lh::Client> {
        send(lh::ClientBuilder::connect(this, url)).await
    }
    fn memory(this: lh::ClientBuilder, memory: &lh::Memory) -> lh::Client {
        lh::ClientBuilder::memory(this, memory)
    }
    async fn examine(this: lh::ClientBuilder, url: &str) -> lh::Result<Vec<lh::Examined>> {
        send(lh::ClientBuilder::examine(this, url)).await
    }
    fn ttl(this: lh::ClientBuilder, ttl: Duration) -> lh::ClientBuilder {
        lh::ClientBuilder::ttl(this, ttl)
    }
    fn renewal_thread(this: lh::ClientBuilder, enabled: bool) -> lh::ClientBuilder {
        lh::ClientBuilder::renewal_thread(this, enabled)
    }
    fn key_tracking(this: lh::ClientBuilder, enabled: bool) -> lh::ClientBuilder {
        lh::ClientBuilder::key_tracking(this, enabled)
    }
    fn username(this: lh::ClientBuilder, username: impl Into<String>) -> lh::ClientBuilder {
        lh::ClientBuilder::username(this, username)
    }
    fn password(this: lh::ClientBuilder, password: impl Into<String>) -> lh::ClientBuilder {
        lh::ClientBuilder::password(this, password)
    }
    fn credentials_provider<
        F: Future<Output = Result<lh::Credentials, E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    >(
        this: lh::ClientBuilder,
        provider: impl Fn() -> F + Send + Sync + 'static,
    ) -> lh::ClientBuilder {
        lh::ClientBuilder::credentials_provider(this, provider)
    }
    fn sentinel_credentials_provider<
        F: Future<Output = Result<lh::Credentials, E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    >(
        this: lh::ClientBuilder,
        provider: impl Fn() -> F + Send + Sync + 'static,
    ) -> lh::ClientBuilder {
        lh::ClientBuilder::sentinel_credentials_provider(this, provider)
    }
    fn ca_certificate_file(this: lh::ClientBuilder, file: impl Into<PathBuf>) -> lh::ClientBuilder {
        lh::ClientBuilder::ca_certificate_file(this, file)
    }
    fn client_certificate_files(
        this: lh::ClientBuilder,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> lh::ClientBuilder {
        lh::ClientBuilder::client_certificate_files(this, certificate, key)
    }
    fn tls_server_name(this: lh::ClientBuilder, name: impl Into<String>) -> lh::ClientBuilder {
        lh::ClientBuilder::tls_server_name(this, name)
    }
    fn tls_insecure(this: lh::ClientBuilder, insecure: bool) -> lh::ClientBuilder {
        lh::ClientBuilder::tls_insecure(this, insecure)
    }
}

mod close_report {
    use super::*;

    fn traits(
        this: lh::CloseReport,
    ) -> impl Copy + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::CloseReport) {
        let _: usize = this.released;
        let _: usize = this.unreleased;
        let _: usize = this.outstanding;
    }
}

mod counter {
    use super::*;

    fn traits(this: lh::Counter) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::Counter) -> &str {
        lh::Counter::name(this)
    }
    async fn load(this: &lh::Counter) -> lh::Result<i64> {
        send(lh::Counter::load(this)).await
    }
    async fn store(this: &lh::Counter, number: i64) -> lh::Result<()> {
        send(lh::Counter::store(this, number)).await
    }
    async fn swap(this: &lh::Counter, number: i64) -> lh::Result<i64> {
        send(lh::Counter::swap(this, number)).await
    }
    async fn fetch_add(this: &lh::Counter, number: i64) -> lh::Result<i64> {
        send(lh::Counter::fetch_add(this, number)).await
    }
    async fn fetch_sub(this: &lh::Counter, number: i64) -> lh::Result<i64> {
        send(lh::Counter::fetch_sub(this, number)).await
    }
    async fn fetch_max(this: &lh::Counter, number: i64) -> lh::Result<i64> {
        send(lh::Counter::fetch_max(this, number)).await
    }
    async fn fetch_min(this: &lh::Counter, number: i64) -> lh::Result<i64> {
        send(lh::Counter::fetch_min(this, number)).await
    }
    async fn compare_exchange(
        this: &lh::Counter,
        current: i64,
        new: i64,
    ) -> lh::Result<lh::Result<i64, i64>> {
        send(lh::Counter::compare_exchange(this, current, new)).await
    }
    async fn store_if(
        this: &lh::Counter,
        range: impl RangeBounds<i64>,
        new: i64,
    ) -> lh::Result<bool> {
        lh::Counter::store_if(this, range, new).await
    }
    async fn take(this: &lh::Counter) -> lh::Result<i64> {
        send(lh::Counter::take(this)).await
    }
    async fn delete_if(this: &lh::Counter, range: impl RangeBounds<i64>) -> lh::Result<bool> {
        lh::Counter::delete_if(this, range).await
    }
}

fn fair_mutex(value: lh::FairMutex) -> lh::Mutex<lh::fair::Fair> {
    value
}

mod float_counter {
    use super::*;

    fn traits(this: lh::FloatCounter) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::FloatCounter) -> &str {
        lh::FloatCounter::name(this)
    }
    async fn load(this: &lh::FloatCounter) -> lh::Result<f64> {
        send(lh::FloatCounter::load(this)).await
    }
    async fn store(this: &lh::FloatCounter, number: f64) -> lh::Result<()> {
        send(lh::FloatCounter::store(this, number)).await
    }
    async fn swap(this: &lh::FloatCounter, number: f64) -> lh::Result<f64> {
        send(lh::FloatCounter::swap(this, number)).await
    }
    async fn fetch_add(this: &lh::FloatCounter, number: f64) -> lh::Result<f64> {
        send(lh::FloatCounter::fetch_add(this, number)).await
    }
    async fn fetch_sub(this: &lh::FloatCounter, number: f64) -> lh::Result<f64> {
        send(lh::FloatCounter::fetch_sub(this, number)).await
    }
    async fn fetch_max(this: &lh::FloatCounter, number: f64) -> lh::Result<f64> {
        send(lh::FloatCounter::fetch_max(this, number)).await
    }
    async fn fetch_min(this: &lh::FloatCounter, number: f64) -> lh::Result<f64> {
        send(lh::FloatCounter::fetch_min(this, number)).await
    }
    async fn compare_exchange(
        this: &lh::FloatCounter,
        current: f64,
        new: f64,
    ) -> lh::Result<lh::Result<f64, f64>> {
        send(lh::FloatCounter::compare_exchange(this, current, new)).await
    }
    async fn store_if(
        this: &lh::FloatCounter,
        range: impl RangeBounds<f64>,
        new: f64,
    ) -> lh::Result<bool> {
        lh::FloatCounter::store_if(this, range, new).await
    }
    async fn take(this: &lh::FloatCounter) -> lh::Result<f64> {
        send(lh::FloatCounter::take(this)).await
    }
    async fn delete_if(this: &lh::FloatCounter, range: impl RangeBounds<f64>) -> lh::Result<bool> {
        lh::FloatCounter::delete_if(this, range).await
    }
}

mod holder {
    use super::*;

    fn traits(
        this: lh::Holder,
    ) -> impl Clone
    + Debug
    + DeserializeOwned
    + Eq
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn fields(this: lh::Holder) {
        let _: lh::HoldId = this.hold;
        let _: u64 = this.count;
        let _: bool = this.exclusive;
        let _: Option<Duration> = this.remaining;
        let _: Option<String> = this.host;
        let _: Option<u32> = this.pid;
        let _: Option<String> = this.program;
        let _: Option<String> = this.label;
        let _: Option<SystemTime> = this.since;
    }
}

mod latch {
    use super::*;

    fn traits(this: lh::Latch) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::Latch) -> &str {
        lh::Latch::name(this)
    }
    async fn wait(this: &lh::Latch) -> lh::Result<()> {
        send(lh::Latch::wait(this)).await
    }
    async fn try_wait_for(this: &lh::Latch, wait: Duration) -> lh::Result<bool> {
        send(lh::Latch::try_wait_for(this, wait)).await
    }
    async fn count(this: &lh::Latch) -> lh::Result<u64> {
        send(lh::Latch::count(this)).await
    }
    async fn try_set(this: &lh::Latch, count: u64) -> lh::Result<bool> {
        send(lh::Latch::try_set(this, count)).await
    }
    async fn count_down(this: &lh::Latch) -> lh::Result<()> {
        send(lh::Latch::count_down(this)).await
    }
    async fn delete(this: &lh::Latch) -> lh::Result<bool> {
        send(lh::Latch::delete(this)).await
    }
}

mod lease {
    use super::*;

    fn traits(this: lh::Lease) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn state(this: &lh::Lease) -> lh::LeaseState {
        lh::Lease::state(this)
    }
    fn is_held(this: &lh::Lease) -> bool {
        lh::Lease::is_held(this)
    }
    fn remaining(this: &lh::Lease) -> Duration {
        lh::Lease::remaining(this)
    }
    async fn lost(this: &lh::Lease) {
        send(lh::Lease::lost(this)).await
    }
    async fn ends_within(this: &lh::Lease, margin: Duration) {
        send(lh::Lease::ends_within(this, margin)).await
    }
    async fn while_held<T>(this: &lh::Lease, work: impl Future<Output = T>) -> lh::Result<T> {
        lh::Lease::while_held(this, work).await
    }
    fn token(this: &lh::Lease) -> Option<lh::Token> {
        lh::Lease::token(this)
    }
    fn member_token(this: &lh::Lease, name: &str) -> Option<lh::Token> {
        lh::Lease::member_token(this, name)
    }
    fn loss(this: &lh::Lease) -> Option<lh::Loss> {
        lh::Lease::loss(this)
    }
    fn renewal_error(this: &lh::Lease) -> Option<lh::Error> {
        lh::Lease::renewal_error(this)
    }
}

mod member {
    use super::*;

    fn traits(
        this: lh::Member,
    ) -> impl Clone + Debug + From<lh::FairMutex> + From<lh::Mutex> + Send + Sync + Unpin {
        this
    }
    fn variants(this: lh::Member) {
        match this {
            lh::Member::Mutex(field0) => drop::<lh::Mutex>(field0),
            lh::Member::Fair(field0) => drop::<lh::FairMutex>(field0),
            lh::Member::Read(field0) => drop::<lh::RwLock>(field0),
            lh::Member::Write(field0) => drop::<lh::RwLock>(field0),
            _ => {}
        }
    }
}

mod multi_guard {
    use super::*;

    fn traits(this: lh::MultiGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    async fn release(this: lh::MultiGuard) -> lh::Result<()> {
        send(lh::MultiGuard::release(this)).await
    }
    fn is_held(this: &lh::MultiGuard) -> bool {
        lh::MultiGuard::is_held(this)
    }
    async fn lost(this: &lh::MultiGuard) {
        send(lh::MultiGuard::lost(this)).await
    }
    fn lease(this: &lh::MultiGuard) -> lh::Lease {
        lh::MultiGuard::lease(this)
    }
    async fn while_held<T>(this: &lh::MultiGuard, work: impl Future<Output = T>) -> lh::Result<T> {
        lh::MultiGuard::while_held(this, work).await
    }
    fn forget(this: lh::MultiGuard) -> Vec<lh::MultiHold> {
        lh::MultiGuard::forget(this)
    }
    fn hold_files(this: &lh::MultiGuard) -> lh::Result<Vec<File>> {
        lh::MultiGuard::hold_files(this)
    }
    async fn hand_over(this: lh::MultiGuard) -> lh::Result<bool> {
        send(lh::MultiGuard::hand_over(this)).await
    }
    fn holds(this: &lh::MultiGuard) -> &[lh::MultiHold] {
        lh::MultiGuard::holds(this)
    }
    async fn run<T>(
        this: lh::MultiGuard,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::MultiGuard::run(this, work).await
    }
}

mod multi_hold {
    use super::*;

    fn traits(
        this: lh::MultiHold,
    ) -> impl Clone + Debug + Eq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn fields(this: lh::MultiHold) {
        let _: String = this.name;
        let _: lh::HoldId = this.hold;
        let _: Option<lh::Token> = this.token;
    }
}

mod multi_lock {
    use super::*;

    fn traits(this: lh::MultiLock) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn of(members: impl IntoIterator<Item: Into<lh::Member>>) -> lh::MultiLock {
        lh::MultiLock::of(members)
    }
    fn fixed_lease(this: lh::MultiLock, lease: Duration) -> lh::MultiLock {
        lh::MultiLock::fixed_lease(this, lease)
    }
    fn ttl(this: lh::MultiLock, ttl: Duration) -> lh::MultiLock {
        lh::MultiLock::ttl(this, ttl)
    }
    fn max_hold(this: lh::MultiLock, longest: Duration) -> lh::MultiLock {
        lh::MultiLock::max_hold(this, longest)
    }
    fn outage(this: lh::MultiLock, longest: Duration) -> lh::MultiLock {
        lh::MultiLock::outage(this, longest)
    }
    fn wait(this: lh::MultiLock, wait: lh::Wait) -> lh::MultiLock {
        lh::MultiLock::wait(this, wait)
    }
    async fn lock(this: &lh::MultiLock) -> lh::Result<lh::MultiGuard> {
        send(lh::MultiLock::lock(this)).await
    }
    async fn try_lock(this: &lh::MultiLock) -> lh::Result<Option<lh::MultiGuard>> {
        send(lh::MultiLock::try_lock(this)).await
    }
    async fn try_lock_for(
        this: &lh::MultiLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::MultiGuard>> {
        send(lh::MultiLock::try_lock_for(this, wait)).await
    }
    async fn with<T>(
        this: &lh::MultiLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<T> {
        lh::MultiLock::with(this, work).await
    }
    async fn try_with<T>(
        this: &lh::MultiLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::MultiLock::try_with(this, work).await
    }
    async fn try_with_for<T>(
        this: &lh::MultiLock,
        wait: Duration,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::MultiLock::try_with_for(this, wait, work).await
    }
}

mod mutex {
    use super::*;

    fn traits<O: lh::fair::Order>(this: lh::Mutex<O>) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn default_parameter(this: lh::Mutex) -> lh::Mutex<lh::fair::Unfair> {
        this
    }
    fn keep_place(this: lh::Mutex<lh::fair::Fair>, longest: Duration) -> lh::Mutex<lh::fair::Fair> {
        lh::Mutex::<lh::fair::Fair>::keep_place(this, longest)
    }
    fn wire(this: lh::Mutex, wire: lh::Wire) -> lh::Mutex {
        lh::Mutex::wire(this, wire)
    }
    fn name<O: lh::fair::Order>(this: &lh::Mutex<O>) -> &str {
        lh::Mutex::<O>::name(this)
    }
    fn fixed_lease<O: lh::fair::Order>(this: lh::Mutex<O>, lease: Duration) -> lh::Mutex<O> {
        lh::Mutex::<O>::fixed_lease(this, lease)
    }
    fn ttl<O: lh::fair::Order>(this: lh::Mutex<O>, ttl: Duration) -> lh::Mutex<O> {
        lh::Mutex::<O>::ttl(this, ttl)
    }
    fn max_hold<O: lh::fair::Order>(this: lh::Mutex<O>, longest: Duration) -> lh::Mutex<O> {
        lh::Mutex::<O>::max_hold(this, longest)
    }
    fn outage<O: lh::fair::Order>(this: lh::Mutex<O>, longest: Duration) -> lh::Mutex<O> {
        lh::Mutex::<O>::outage(this, longest)
    }
    fn wait<O: lh::fair::Order>(this: lh::Mutex<O>, wait: lh::Wait) -> lh::Mutex<O> {
        lh::Mutex::<O>::wait(this, wait)
    }
    fn owner<O: lh::fair::Order>(this: lh::Mutex<O>, owner: &lh::Owner) -> lh::Mutex<O> {
        lh::Mutex::<O>::owner(this, owner)
    }
    fn fenced<O: lh::fair::Order>(this: lh::Mutex<O>) -> lh::Mutex<O> {
        lh::Mutex::<O>::fenced(this)
    }
    async fn lock<O: lh::fair::Order>(this: &lh::Mutex<O>) -> lh::Result<lh::MutexGuard> {
        send(lh::Mutex::<O>::lock(this)).await
    }
    async fn try_lock<O: lh::fair::Order>(
        this: &lh::Mutex<O>,
    ) -> lh::Result<Option<lh::MutexGuard>> {
        send(lh::Mutex::<O>::try_lock(this)).await
    }
    async fn try_lock_for<O: lh::fair::Order>(
        this: &lh::Mutex<O>,
        wait: Duration,
    ) -> lh::Result<Option<lh::MutexGuard>> {
        send(lh::Mutex::<O>::try_lock_for(this, wait)).await
    }
    async fn with<O: lh::fair::Order, T>(
        this: &lh::Mutex<O>,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<T> {
        lh::Mutex::<O>::with(this, work).await
    }
    async fn force_unlock<O: lh::fair::Order>(this: &lh::Mutex<O>) -> lh::Result<bool> {
        send(lh::Mutex::<O>::force_unlock(this)).await
    }
    async fn is_locked<O: lh::fair::Order>(this: &lh::Mutex<O>) -> lh::Result<bool> {
        send(lh::Mutex::<O>::is_locked(this)).await
    }
    async fn is_held_by<O: lh::fair::Order>(
        this: &lh::Mutex<O>,
        who: &impl lh::Identity,
    ) -> lh::Result<bool> {
        lh::Mutex::<O>::is_held_by(this, who).await
    }
    async fn hold_count<O: lh::fair::Order>(
        this: &lh::Mutex<O>,
        who: &impl lh::Identity,
    ) -> lh::Result<u64> {
        lh::Mutex::<O>::hold_count(this, who).await
    }
    async fn adopt<O: lh::fair::Order>(
        this: &lh::Mutex<O>,
        hold: lh::HoldId,
    ) -> lh::Result<lh::MutexGuard> {
        send(lh::Mutex::<O>::adopt(this, hold)).await
    }
    async fn remaining<O: lh::fair::Order>(this: &lh::Mutex<O>) -> lh::Result<Option<Duration>> {
        send(lh::Mutex::<O>::remaining(this)).await
    }
    async fn status<O: lh::fair::Order>(this: &lh::Mutex<O>) -> lh::Result<Option<lh::Status>> {
        send(lh::Mutex::<O>::status(this)).await
    }
    async fn holders<O: lh::fair::Order>(this: &lh::Mutex<O>) -> lh::Result<Vec<lh::Holder>> {
        send(lh::Mutex::<O>::holders(this)).await
    }
    fn min_hold(this: lh::Mutex, shortest: Duration) -> lh::Mutex {
        lh::Mutex::min_hold(this, shortest)
    }
    fn token_ttl<O: lh::fair::Order>(this: lh::Mutex<O>, ttl: Duration) -> lh::Mutex<O> {
        lh::Mutex::<O>::token_ttl(this, ttl)
    }
    async fn try_with<O: lh::fair::Order, T>(
        this: &lh::Mutex<O>,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::Mutex::<O>::try_with(this, work).await
    }
    async fn try_with_for<O: lh::fair::Order, T>(
        this: &lh::Mutex<O>,
        wait: Duration,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::Mutex::<O>::try_with_for(this, wait, work).await
    }
}

fn mutex_guard(value: lh::MutexGuard) -> lh::guard::Guard<lh::guard::Exclusive> {
    value
}

fn permit(value: lh::Permit) -> lh::guard::Guard<lh::guard::Leased> {
    value
}

mod permit_semaphore {
    use super::*;

    fn traits(this: lh::PermitSemaphore) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::PermitSemaphore) -> &str {
        lh::PermitSemaphore::name(this)
    }
    fn fixed_lease(this: lh::PermitSemaphore, lease: Duration) -> lh::PermitSemaphore {
        lh::PermitSemaphore::fixed_lease(this, lease)
    }
    fn ttl(this: lh::PermitSemaphore, ttl: Duration) -> lh::PermitSemaphore {
        lh::PermitSemaphore::ttl(this, ttl)
    }
    fn max_hold(this: lh::PermitSemaphore, longest: Duration) -> lh::PermitSemaphore {
        lh::PermitSemaphore::max_hold(this, longest)
    }
    fn outage(this: lh::PermitSemaphore, longest: Duration) -> lh::PermitSemaphore {
        lh::PermitSemaphore::outage(this, longest)
    }
    fn wait(this: lh::PermitSemaphore, wait: lh::Wait) -> lh::PermitSemaphore {
        lh::PermitSemaphore::wait(this, wait)
    }
    async fn acquire(this: &lh::PermitSemaphore) -> lh::Result<lh::Permit> {
        send(lh::PermitSemaphore::acquire(this)).await
    }
    async fn try_acquire(this: &lh::PermitSemaphore) -> lh::Result<Option<lh::Permit>> {
        send(lh::PermitSemaphore::try_acquire(this)).await
    }
    async fn try_acquire_for(
        this: &lh::PermitSemaphore,
        wait: Duration,
    ) -> lh::Result<Option<lh::Permit>> {
        send(lh::PermitSemaphore::try_acquire_for(this, wait)).await
    }
    async fn acquire_many(this: &lh::PermitSemaphore, permits: u16) -> lh::Result<lh::Permit> {
        send(lh::PermitSemaphore::acquire_many(this, permits)).await
    }
    async fn try_acquire_many(
        this: &lh::PermitSemaphore,
        permits: u16,
    ) -> lh::Result<Option<lh::Permit>> {
        send(lh::PermitSemaphore::try_acquire_many(this, permits)).await
    }
    async fn try_acquire_many_for(
        this: &lh::PermitSemaphore,
        permits: u16,
        wait: Duration,
    ) -> lh::Result<Option<lh::Permit>> {
        send(lh::PermitSemaphore::try_acquire_many_for(
            this, permits, wait,
        ))
        .await
    }
    async fn with<T>(
        this: &lh::PermitSemaphore,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<T> {
        lh::PermitSemaphore::with(this, work).await
    }
    async fn adopt(this: &lh::PermitSemaphore, hold: lh::HoldId) -> lh::Result<lh::Permit> {
        send(lh::PermitSemaphore::adopt(this, hold)).await
    }
    async fn try_set_permits(this: &lh::PermitSemaphore, permits: u64) -> lh::Result<bool> {
        send(lh::PermitSemaphore::try_set_permits(this, permits)).await
    }
    async fn set_permits(this: &lh::PermitSemaphore, permits: u64) -> lh::Result<()> {
        send(lh::PermitSemaphore::set_permits(this, permits)).await
    }
    async fn add_permits(this: &lh::PermitSemaphore, permits: i64) -> lh::Result<()> {
        send(lh::PermitSemaphore::add_permits(this, permits)).await
    }
    async fn available_permits(this: &lh::PermitSemaphore) -> lh::Result<i64> {
        send(lh::PermitSemaphore::available_permits(this)).await
    }
    async fn acquired_permits(this: &lh::PermitSemaphore) -> lh::Result<u64> {
        send(lh::PermitSemaphore::acquired_permits(this)).await
    }
    async fn permits(this: &lh::PermitSemaphore) -> lh::Result<i64> {
        send(lh::PermitSemaphore::permits(this)).await
    }
    async fn holders(this: &lh::PermitSemaphore) -> lh::Result<Vec<lh::Holder>> {
        send(lh::PermitSemaphore::holders(this)).await
    }
    async fn delete(this: &lh::PermitSemaphore) -> lh::Result<bool> {
        send(lh::PermitSemaphore::delete(this)).await
    }
    fn size(this: lh::PermitSemaphore, permits: u64) -> lh::PermitSemaphore {
        lh::PermitSemaphore::size(this, permits)
    }
    async fn try_with<T>(
        this: &lh::PermitSemaphore,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::PermitSemaphore::try_with(this, work).await
    }
    async fn try_with_for<T>(
        this: &lh::PermitSemaphore,
        wait: Duration,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::PermitSemaphore::try_with_for(this, wait, work).await
    }
}

fn read_guard(value: lh::ReadGuard) -> lh::guard::Guard<lh::guard::Reading> {
    value
}

mod red_lock {
    use super::*;

    fn traits(this: lh::RedLock) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn new<C: Borrow<lh::Client>>(clients: impl IntoIterator<Item = C>, name: &str) -> lh::RedLock {
        lh::RedLock::new(clients, name)
    }
    fn wire(this: lh::RedLock, wire: lh::Wire) -> lh::RedLock {
        lh::RedLock::wire(this, wire)
    }
    fn fixed_lease(this: lh::RedLock, lease: Duration) -> lh::RedLock {
        lh::RedLock::fixed_lease(this, lease)
    }
    fn ttl(this: lh::RedLock, ttl: Duration) -> lh::RedLock {
        lh::RedLock::ttl(this, ttl)
    }
    fn max_hold(this: lh::RedLock, longest: Duration) -> lh::RedLock {
        lh::RedLock::max_hold(this, longest)
    }
    fn outage(this: lh::RedLock, longest: Duration) -> lh::RedLock {
        lh::RedLock::outage(this, longest)
    }
    fn fenced(this: lh::RedLock) -> lh::RedLock {
        lh::RedLock::fenced(this)
    }
    fn longest_lease(this: lh::RedLock, longest: Duration) -> lh::RedLock {
        lh::RedLock::longest_lease(this, longest)
    }
    fn answer_timeout(this: lh::RedLock, longest: Duration) -> lh::RedLock {
        lh::RedLock::answer_timeout(this, longest)
    }
    fn name(this: &lh::RedLock) -> &str {
        lh::RedLock::name(this)
    }
    async fn lock(this: &lh::RedLock) -> lh::Result<lh::RedLockGuard> {
        send(lh::RedLock::lock(this)).await
    }
    async fn try_lock(this: &lh::RedLock) -> lh::Result<Option<lh::RedLockGuard>> {
        send(lh::RedLock::try_lock(this)).await
    }
    async fn try_lock_for(
        this: &lh::RedLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::RedLockGuard>> {
        send(lh::RedLock::try_lock_for(this, wait)).await
    }
    async fn with<T>(this: &lh::RedLock, work: impl AsyncFnOnce(lh::Lease) -> T) -> lh::Result<T> {
        lh::RedLock::with(this, work).await
    }
    async fn is_locked(this: &lh::RedLock) -> lh::Result<bool> {
        send(lh::RedLock::is_locked(this)).await
    }
    async fn force_unlock(this: &lh::RedLock) -> lh::Result<bool> {
        send(lh::RedLock::force_unlock(this)).await
    }
    fn token_ttl(this: lh::RedLock, ttl: Duration) -> lh::RedLock {
        lh::RedLock::token_ttl(this, ttl)
    }
    fn addresses(this: &lh::RedLock) -> Vec<String> {
        lh::RedLock::addresses(this)
    }
    async fn try_with<T>(
        this: &lh::RedLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::RedLock::try_with(this, work).await
    }
    async fn try_with_for<T>(
        this: &lh::RedLock,
        wait: Duration,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::RedLock::try_with_for(this, wait, work).await
    }
    async fn status_by_server(
        this: &lh::RedLock,
    ) -> lh::Result<Vec<(lh::Answer, Option<lh::Status>)>> {
        send(lh::RedLock::status_by_server(this)).await
    }
}

mod red_lock_guard {
    use super::*;

    fn traits(this: lh::RedLockGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    async fn release(this: lh::RedLockGuard) -> lh::Result<()> {
        send(lh::RedLockGuard::release(this)).await
    }
    fn forget(this: lh::RedLockGuard) {
        lh::RedLockGuard::forget(this)
    }
    fn hold_ids(this: &lh::RedLockGuard) -> Vec<lh::HoldId> {
        lh::RedLockGuard::hold_ids(this)
    }
    async fn extend(this: &lh::RedLockGuard, lease: Duration) -> lh::Result<()> {
        send(lh::RedLockGuard::extend(this, lease)).await
    }
    fn name(this: &lh::RedLockGuard) -> &str {
        lh::RedLockGuard::name(this)
    }
    fn is_held(this: &lh::RedLockGuard) -> bool {
        lh::RedLockGuard::is_held(this)
    }
    async fn lost(this: &lh::RedLockGuard) {
        send(lh::RedLockGuard::lost(this)).await
    }
    fn lease(this: &lh::RedLockGuard) -> lh::Lease {
        lh::RedLockGuard::lease(this)
    }
    async fn while_held<T>(
        this: &lh::RedLockGuard,
        work: impl Future<Output = T>,
    ) -> lh::Result<T> {
        lh::RedLockGuard::while_held(this, work).await
    }
    fn token(this: &lh::RedLockGuard) -> Option<lh::Token> {
        lh::RedLockGuard::token(this)
    }
    async fn run<T>(
        this: lh::RedLockGuard,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::RedLockGuard::run(this, work).await
    }
}

mod rw_lock {
    use super::*;

    fn traits(this: lh::RwLock) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::RwLock) -> &str {
        lh::RwLock::name(this)
    }
    fn fixed_lease(this: lh::RwLock, lease: Duration) -> lh::RwLock {
        lh::RwLock::fixed_lease(this, lease)
    }
    fn ttl(this: lh::RwLock, ttl: Duration) -> lh::RwLock {
        lh::RwLock::ttl(this, ttl)
    }
    fn max_hold(this: lh::RwLock, longest: Duration) -> lh::RwLock {
        lh::RwLock::max_hold(this, longest)
    }
    fn outage(this: lh::RwLock, longest: Duration) -> lh::RwLock {
        lh::RwLock::outage(this, longest)
    }
    fn wait(this: lh::RwLock, wait: lh::Wait) -> lh::RwLock {
        lh::RwLock::wait(this, wait)
    }
    fn owner(this: lh::RwLock, owner: &lh::Owner) -> lh::RwLock {
        lh::RwLock::owner(this, owner)
    }
    fn fenced(this: lh::RwLock) -> lh::RwLock {
        lh::RwLock::fenced(this)
    }
    async fn read(this: &lh::RwLock) -> lh::Result<lh::ReadGuard> {
        send(lh::RwLock::read(this)).await
    }
    async fn write(this: &lh::RwLock) -> lh::Result<lh::WriteGuard> {
        send(lh::RwLock::write(this)).await
    }
    async fn try_read(this: &lh::RwLock) -> lh::Result<Option<lh::ReadGuard>> {
        send(lh::RwLock::try_read(this)).await
    }
    async fn try_write(this: &lh::RwLock) -> lh::Result<Option<lh::WriteGuard>> {
        send(lh::RwLock::try_write(this)).await
    }
    async fn try_read_for(this: &lh::RwLock, wait: Duration) -> lh::Result<Option<lh::ReadGuard>> {
        send(lh::RwLock::try_read_for(this, wait)).await
    }
    async fn try_write_for(
        this: &lh::RwLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::WriteGuard>> {
        send(lh::RwLock::try_write_for(this, wait)).await
    }
    async fn with_read<T>(
        this: &lh::RwLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<T> {
        lh::RwLock::with_read(this, work).await
    }
    async fn with_write<T>(
        this: &lh::RwLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<T> {
        lh::RwLock::with_write(this, work).await
    }
    async fn force_unlock(this: &lh::RwLock) -> lh::Result<bool> {
        send(lh::RwLock::force_unlock(this)).await
    }
    async fn is_read_locked(this: &lh::RwLock) -> lh::Result<bool> {
        send(lh::RwLock::is_read_locked(this)).await
    }
    async fn is_write_locked(this: &lh::RwLock) -> lh::Result<bool> {
        send(lh::RwLock::is_write_locked(this)).await
    }
    async fn read_hold_count(this: &lh::RwLock, who: &impl lh::Identity) -> lh::Result<u64> {
        lh::RwLock::read_hold_count(this, who).await
    }
    async fn write_hold_count(this: &lh::RwLock, who: &impl lh::Identity) -> lh::Result<u64> {
        lh::RwLock::write_hold_count(this, who).await
    }
    async fn adopt_read(this: &lh::RwLock, hold: lh::HoldId) -> lh::Result<lh::ReadGuard> {
        send(lh::RwLock::adopt_read(this, hold)).await
    }
    async fn adopt_write(this: &lh::RwLock, hold: lh::HoldId) -> lh::Result<lh::WriteGuard> {
        send(lh::RwLock::adopt_write(this, hold)).await
    }
    async fn remaining(this: &lh::RwLock) -> lh::Result<Option<Duration>> {
        send(lh::RwLock::remaining(this)).await
    }
    async fn status(this: &lh::RwLock) -> lh::Result<Option<lh::Status>> {
        send(lh::RwLock::status(this)).await
    }
    async fn holders(this: &lh::RwLock) -> lh::Result<Vec<lh::Holder>> {
        send(lh::RwLock::holders(this)).await
    }
    fn prefer_writers(this: lh::RwLock) -> lh::RwLock {
        lh::RwLock::prefer_writers(this)
    }
    fn token_ttl(this: lh::RwLock, ttl: Duration) -> lh::RwLock {
        lh::RwLock::token_ttl(this, ttl)
    }
    async fn try_with_read<T>(
        this: &lh::RwLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::RwLock::try_with_read(this, work).await
    }
    async fn try_with_read_for<T>(
        this: &lh::RwLock,
        wait: Duration,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::RwLock::try_with_read_for(this, wait, work).await
    }
    async fn try_with_write<T>(
        this: &lh::RwLock,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::RwLock::try_with_write(this, work).await
    }
    async fn try_with_write_for<T>(
        this: &lh::RwLock,
        wait: Duration,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::RwLock::try_with_write_for(this, wait, work).await
    }
}

mod scan {
    use super::*;

    fn traits(this: lh::Scan) -> impl Debug + Send + Sync + Unpin {
        this
    }
    async fn next_page(this: &mut lh::Scan) -> lh::Result<Option<Vec<lh::Status>>> {
        send(lh::Scan::next_page(this)).await
    }
    fn keys_scanned(this: &lh::Scan) -> u64 {
        lh::Scan::keys_scanned(this)
    }
}

mod semaphore {
    use super::*;

    fn traits(this: lh::Semaphore) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::Semaphore) -> &str {
        lh::Semaphore::name(this)
    }
    async fn acquire(this: &lh::Semaphore) -> lh::Result<()> {
        send(lh::Semaphore::acquire(this)).await
    }
    async fn acquire_many(this: &lh::Semaphore, permits: u32) -> lh::Result<()> {
        send(lh::Semaphore::acquire_many(this, permits)).await
    }
    async fn try_acquire(this: &lh::Semaphore) -> lh::Result<bool> {
        send(lh::Semaphore::try_acquire(this)).await
    }
    async fn try_acquire_many(this: &lh::Semaphore, permits: u32) -> lh::Result<bool> {
        send(lh::Semaphore::try_acquire_many(this, permits)).await
    }
    async fn try_acquire_for(this: &lh::Semaphore, wait: Duration) -> lh::Result<bool> {
        send(lh::Semaphore::try_acquire_for(this, wait)).await
    }
    async fn try_acquire_many_for(
        this: &lh::Semaphore,
        permits: u32,
        wait: Duration,
    ) -> lh::Result<bool> {
        send(lh::Semaphore::try_acquire_many_for(this, permits, wait)).await
    }
    async fn release(this: &lh::Semaphore) -> lh::Result<()> {
        send(lh::Semaphore::release(this)).await
    }
    async fn release_many(this: &lh::Semaphore, permits: u32) -> lh::Result<()> {
        send(lh::Semaphore::release_many(this, permits)).await
    }
    async fn release_if_exists(this: &lh::Semaphore, permits: u32) -> lh::Result<bool> {
        send(lh::Semaphore::release_if_exists(this, permits)).await
    }
    async fn add_permits(this: &lh::Semaphore, permits: i32) -> lh::Result<()> {
        send(lh::Semaphore::add_permits(this, permits)).await
    }
    async fn try_set_permits(this: &lh::Semaphore, permits: u32) -> lh::Result<bool> {
        send(lh::Semaphore::try_set_permits(this, permits)).await
    }
    async fn try_set_permits_with_ttl(
        this: &lh::Semaphore,
        permits: u32,
        ttl: Duration,
    ) -> lh::Result<bool> {
        send(lh::Semaphore::try_set_permits_with_ttl(this, permits, ttl)).await
    }
    async fn drain_permits(this: &lh::Semaphore) -> lh::Result<i64> {
        send(lh::Semaphore::drain_permits(this)).await
    }
    async fn available_permits(this: &lh::Semaphore) -> lh::Result<i64> {
        send(lh::Semaphore::available_permits(this)).await
    }
    async fn delete(this: &lh::Semaphore) -> lh::Result<bool> {
        send(lh::Semaphore::delete(this)).await
    }
}

mod status {
    use super::*;

    fn traits(
        this: lh::Status,
    ) -> impl Clone
    + Debug
    + DeserializeOwned
    + Eq
    + RefUnwindSafe
    + Send
    + Serialize
    + Sync
    + Unpin
    + UnwindSafe {
        this
    }
    fn fields(this: lh::Status) {
        let _: String = this.name;
        let _: lh::LockKind = this.kind;
        let _: Vec<lh::Holder> = this.holders;
        let _: u64 = this.holding;
        let _: Option<Duration> = this.remaining;
        let _: Vec<lh::Holder> = this.waiters;
        let _: u64 = this.waiting;
        let _: Option<String> = this.number;
    }
    fn is_free(this: &lh::Status) -> bool {
        lh::Status::is_free(this)
    }
}

fn write_guard(value: lh::WriteGuard) -> lh::guard::Guard<lh::guard::Writing> {
    value
}

mod fair_fair {
    use super::*;

    fn traits(
        this: lh::fair::Fair,
    ) -> impl Copy + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + lh::fair::Order
    {
        this
    }
}

fn fair_fair_mutex(value: lh::fair::FairMutex) -> lh::Mutex<lh::fair::Fair> {
    value
}

fn fair_order<T: lh::fair::Order>() {}

mod fair_unfair {
    use super::*;

    fn traits(
        this: lh::fair::Unfair,
    ) -> impl Copy + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + lh::fair::Order
    {
        this
    }
}

mod guard_exclusive {
    use super::*;

    fn traits(
        this: lh::guard::Exclusive,
    ) -> impl Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + lh::guard::Side {
        this
    }
}

mod guard_guard {
    use super::*;

    fn traits<S: lh::guard::Side>(this: lh::guard::Guard<S>) -> impl Debug + Send + Sync + Unpin {
        this
    }
    async fn release<S: lh::guard::Side>(this: lh::guard::Guard<S>) -> lh::Result<()> {
        send(lh::guard::Guard::<S>::release(this)).await
    }
    fn is_held<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> bool {
        lh::guard::Guard::<S>::is_held(this)
    }
    async fn lost<S: lh::guard::Side>(this: &lh::guard::Guard<S>) {
        send(lh::guard::Guard::<S>::lost(this)).await
    }
    fn lease<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> lh::Lease {
        lh::guard::Guard::<S>::lease(this)
    }
    async fn while_held<S: lh::guard::Side, T>(
        this: &lh::guard::Guard<S>,
        work: impl Future<Output = T>,
    ) -> lh::Result<T> {
        lh::guard::Guard::<S>::while_held(this, work).await
    }
    fn name<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> &str {
        lh::guard::Guard::<S>::name(this)
    }
    fn hold_id<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> &lh::HoldId {
        lh::guard::Guard::<S>::hold_id(this)
    }
    fn token<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> Option<lh::Token> {
        lh::guard::Guard::<S>::token(this)
    }
    async fn extend<S: lh::guard::Side>(
        this: &lh::guard::Guard<S>,
        lease: Duration,
    ) -> lh::Result<()> {
        send(lh::guard::Guard::<S>::extend(this, lease)).await
    }
    fn reenter<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> lh::guard::Guard<S> {
        lh::guard::Guard::<S>::reenter(this)
    }
    fn forget<S: lh::guard::Side>(this: lh::guard::Guard<S>) -> lh::HoldId {
        lh::guard::Guard::<S>::forget(this)
    }
    fn hold_file<S: lh::guard::Side>(this: &lh::guard::Guard<S>) -> lh::Result<Option<File>> {
        lh::guard::Guard::<S>::hold_file(this)
    }
    async fn hand_over<S: lh::guard::Side>(this: lh::guard::Guard<S>) -> lh::Result<bool> {
        send(lh::guard::Guard::<S>::hand_over(this)).await
    }
    async fn downgrade(this: lh::guard::Guard<lh::guard::Writing>) -> lh::Result<lh::ReadGuard> {
        send(lh::guard::Guard::<lh::guard::Writing>::downgrade(this)).await
    }
    async fn run<S: lh::guard::Side, T>(
        this: lh::guard::Guard<S>,
        work: impl AsyncFnOnce(lh::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::guard::Guard::<S>::run(this, work).await
    }
    async fn try_upgrade(
        this: &lh::guard::Guard<lh::guard::Reading>,
    ) -> lh::Result<Option<lh::WriteGuard>> {
        send(lh::guard::Guard::<lh::guard::Reading>::try_upgrade(this)).await
    }
}

mod guard_leased {
    use super::*;

    fn traits(
        this: lh::guard::Leased,
    ) -> impl Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + lh::guard::Side {
        this
    }
}

fn guard_mutex_guard(value: lh::guard::MutexGuard) -> lh::guard::Guard<lh::guard::Exclusive> {
    value
}

fn guard_permit(value: lh::guard::Permit) -> lh::guard::Guard<lh::guard::Leased> {
    value
}

fn guard_read_guard(value: lh::guard::ReadGuard) -> lh::guard::Guard<lh::guard::Reading> {
    value
}

mod guard_reading {
    use super::*;

    fn traits(
        this: lh::guard::Reading,
    ) -> impl Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + lh::guard::Side {
        this
    }
}

fn guard_side<T: lh::guard::Side>() {}

fn guard_write_guard(value: lh::guard::WriteGuard) -> lh::guard::Guard<lh::guard::Writing> {
    value
}

mod guard_writing {
    use super::*;

    fn traits(
        this: lh::guard::Writing,
    ) -> impl Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe + lh::guard::Side {
        this
    }
}
