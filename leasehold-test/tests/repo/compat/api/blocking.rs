//! The released API of the `blocking` module.

use std::borrow::Borrow;
use std::fmt::Debug;
use std::fs::File;
use std::ops::RangeBounds;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;

use leasehold as lh;

mod client {
    use super::*;

    fn traits(this: lh::blocking::Client) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn connect(url: &str) -> lh::Result<lh::blocking::Client> {
        lh::blocking::Client::connect(url)
    }
    fn memory() -> lh::blocking::Client {
        lh::blocking::Client::memory()
    }
    fn builder() -> lh::blocking::ClientBuilder {
        lh::blocking::Client::builder()
    }
    fn mutex(this: &lh::blocking::Client, name: &str) -> lh::blocking::Mutex {
        lh::blocking::Client::mutex(this, name)
    }
    fn fair_mutex(this: &lh::blocking::Client, name: &str) -> lh::blocking::FairMutex {
        lh::blocking::Client::fair_mutex(this, name)
    }
    fn rw_lock(this: &lh::blocking::Client, name: &str) -> lh::blocking::RwLock {
        lh::blocking::Client::rw_lock(this, name)
    }
    fn multi_lock(
        this: &lh::blocking::Client,
        names: impl IntoIterator<Item: AsRef<str>>,
    ) -> lh::blocking::MultiLock {
        lh::blocking::Client::multi_lock(this, names)
    }
    fn permit_semaphore(this: &lh::blocking::Client, name: &str) -> lh::blocking::PermitSemaphore {
        lh::blocking::Client::permit_semaphore(this, name)
    }
    fn semaphore(this: &lh::blocking::Client, name: &str) -> lh::blocking::Semaphore {
        lh::blocking::Client::semaphore(this, name)
    }
    fn latch(this: &lh::blocking::Client, name: &str) -> lh::blocking::Latch {
        lh::blocking::Client::latch(this, name)
    }
    fn counter(this: &lh::blocking::Client, name: &str) -> lh::blocking::Counter {
        lh::blocking::Client::counter(this, name)
    }
    fn float_counter(this: &lh::blocking::Client, name: &str) -> lh::blocking::FloatCounter {
        lh::blocking::Client::float_counter(this, name)
    }
    fn owner(this: &lh::blocking::Client) -> lh::Owner {
        lh::blocking::Client::owner(this)
    }
    fn thread_owner(this: &lh::blocking::Client) -> lh::Owner {
        lh::blocking::Client::thread_owner(this)
    }
    fn directory(this: &lh::blocking::Client) -> Option<&Path> {
        lh::blocking::Client::directory(this)
    }
    fn status(this: &lh::blocking::Client, name: &str) -> lh::Result<Option<lh::Status>> {
        lh::blocking::Client::status(this, name)
    }
    fn force_unlock(this: &lh::blocking::Client, name: &str) -> lh::Result<bool> {
        lh::blocking::Client::force_unlock(this, name)
    }
    fn list(this: &lh::blocking::Client, pattern: &str) -> lh::Result<Vec<lh::Status>> {
        lh::blocking::Client::list(this, pattern)
    }
    fn examine(this: &lh::blocking::Client) -> lh::Result<Vec<lh::Examined>> {
        lh::blocking::Client::examine(this)
    }
    fn close(this: lh::blocking::Client) -> lh::CloseReport {
        lh::blocking::Client::close(this)
    }
    fn close_and_release(this: lh::blocking::Client) -> lh::CloseReport {
        lh::blocking::Client::close_and_release(this)
    }
    fn election(this: &lh::blocking::Client, name: &str) -> lh::blocking::Election {
        lh::blocking::Client::election(this, name)
    }
    fn job(this: &lh::blocking::Client, name: &str, period: Duration) -> lh::blocking::Job {
        lh::blocking::Client::job(this, name, period)
    }
    fn scan(this: &lh::blocking::Client, pattern: &str) -> lh::blocking::Scan {
        lh::blocking::Client::scan(this, pattern)
    }
    fn check_health(this: &lh::blocking::Client) -> lh::Result<()> {
        lh::blocking::Client::check_health(this)
    }
}

mod client_builder {
    use super::*;

    fn traits(
        this: lh::blocking::ClientBuilder,
    ) -> impl Clone + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn connect_timeout(
        this: lh::blocking::ClientBuilder,
        timeout: Duration,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::connect_timeout(this, timeout)
    }
    fn response_timeout(
        this: lh::blocking::ClientBuilder,
        timeout: Duration,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::response_timeout(this, timeout)
    }
    fn call_timeout(
        this: lh::blocking::ClientBuilder,
        timeout: Duration,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::call_timeout(this, timeout)
    }
    fn prefix(this: lh::blocking::ClientBuilder, prefix: &str) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::prefix(this, prefix)
    }
    fn label(this: lh::blocking::ClientBuilder, label: &str) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::label(this, label)
    }
    fn replicas(this: lh::blocking::ClientBuilder, replicas: u32) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::replicas(this, replicas)
    }
    fn ca_certificate(
        this: lh::blocking::ClientBuilder,
        pem: impl Into<Vec<u8>>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::ca_certificate(this, pem)
    }
    fn client_certificate(
        this: lh::blocking::ClientBuilder,
        certificate_pem: impl Into<Vec<u8>>,
        key_pem: impl Into<Vec<u8>>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::client_certificate(this, certificate_pem, key_pem)
    }
    fn map_addresses(
        this: lh::blocking::ClientBuilder,
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::map_addresses(this, pairs)
    }
    fn sharded_pubsub(
        this: lh::blocking::ClientBuilder,
        sharded: bool,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::sharded_pubsub(this, sharded)
    }
    fn lazy(this: lh::blocking::ClientBuilder) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::lazy(this)
    }
    fn connect(this: lh::blocking::ClientBuilder, url: &str) -> lh::Result<lh::blocking::Client> {
        lh::blocking::ClientBuilder::connect(this, url)
    }
    fn examine(this: lh::blocking::ClientBuilder, url: &str) -> lh::Result<Vec<lh::Examined>> {
        lh::blocking::ClientBuilder::examine(this, url)
    }
    fn memory(this: lh::blocking::ClientBuilder, memory: &lh::Memory) -> lh::blocking::Client {
        lh::blocking::ClientBuilder::memory(this, memory)
    }
    fn ttl(this: lh::blocking::ClientBuilder, ttl: Duration) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::ttl(this, ttl)
    }
    fn renewal_thread(
        this: lh::blocking::ClientBuilder,
        enabled: bool,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::renewal_thread(this, enabled)
    }
    fn key_tracking(
        this: lh::blocking::ClientBuilder,
        enabled: bool,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::key_tracking(this, enabled)
    }
    fn username(
        this: lh::blocking::ClientBuilder,
        username: impl Into<String>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::username(this, username)
    }
    fn password(
        this: lh::blocking::ClientBuilder,
        password: impl Into<String>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::password(this, password)
    }
    fn credentials_provider<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
        this: lh::blocking::ClientBuilder,
        provider: impl Fn() -> Result<lh::Credentials, E> + Send + Sync + 'static,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::credentials_provider(this, provider)
    }
    fn sentinel_credentials_provider<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
        this: lh::blocking::ClientBuilder,
        provider: impl Fn() -> Result<lh::Credentials, E> + Send + Sync + 'static,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::sentinel_credentials_provider(this, provider)
    }
    fn ca_certificate_file(
        this: lh::blocking::ClientBuilder,
        file: impl Into<PathBuf>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::ca_certificate_file(this, file)
    }
    fn client_certificate_files(
        this: lh::blocking::ClientBuilder,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::client_certificate_files(this, certificate, key)
    }
    fn tls_server_name(
        this: lh::blocking::ClientBuilder,
        name: impl Into<String>,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::tls_server_name(this, name)
    }
    fn tls_insecure(
        this: lh::blocking::ClientBuilder,
        insecure: bool,
    ) -> lh::blocking::ClientBuilder {
        lh::blocking::ClientBuilder::tls_insecure(this, insecure)
    }
}

mod counter {
    use super::*;

    fn traits(this: lh::blocking::Counter) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::Counter) -> &str {
        lh::blocking::Counter::name(this)
    }
    fn load(this: &lh::blocking::Counter) -> lh::Result<i64> {
        lh::blocking::Counter::load(this)
    }
    fn store(this: &lh::blocking::Counter, number: i64) -> lh::Result<()> {
        lh::blocking::Counter::store(this, number)
    }
    fn swap(this: &lh::blocking::Counter, number: i64) -> lh::Result<i64> {
        lh::blocking::Counter::swap(this, number)
    }
    fn fetch_add(this: &lh::blocking::Counter, number: i64) -> lh::Result<i64> {
        lh::blocking::Counter::fetch_add(this, number)
    }
    fn fetch_sub(this: &lh::blocking::Counter, number: i64) -> lh::Result<i64> {
        lh::blocking::Counter::fetch_sub(this, number)
    }
    fn fetch_max(this: &lh::blocking::Counter, number: i64) -> lh::Result<i64> {
        lh::blocking::Counter::fetch_max(this, number)
    }
    fn fetch_min(this: &lh::blocking::Counter, number: i64) -> lh::Result<i64> {
        lh::blocking::Counter::fetch_min(this, number)
    }
    fn compare_exchange(
        this: &lh::blocking::Counter,
        current: i64,
        new: i64,
    ) -> lh::Result<lh::Result<i64, i64>> {
        lh::blocking::Counter::compare_exchange(this, current, new)
    }
    fn store_if(
        this: &lh::blocking::Counter,
        range: impl RangeBounds<i64>,
        new: i64,
    ) -> lh::Result<bool> {
        lh::blocking::Counter::store_if(this, range, new)
    }
    fn take(this: &lh::blocking::Counter) -> lh::Result<i64> {
        lh::blocking::Counter::take(this)
    }
    fn delete_if(this: &lh::blocking::Counter, range: impl RangeBounds<i64>) -> lh::Result<bool> {
        lh::blocking::Counter::delete_if(this, range)
    }
}

fn fair_mutex(value: lh::blocking::FairMutex) -> lh::blocking::Mutex<lh::fair::Fair> {
    value
}

mod float_counter {
    use super::*;

    fn traits(this: lh::blocking::FloatCounter) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::FloatCounter) -> &str {
        lh::blocking::FloatCounter::name(this)
    }
    fn load(this: &lh::blocking::FloatCounter) -> lh::Result<f64> {
        lh::blocking::FloatCounter::load(this)
    }
    fn store(this: &lh::blocking::FloatCounter, number: f64) -> lh::Result<()> {
        lh::blocking::FloatCounter::store(this, number)
    }
    fn swap(this: &lh::blocking::FloatCounter, number: f64) -> lh::Result<f64> {
        lh::blocking::FloatCounter::swap(this, number)
    }
    fn fetch_add(this: &lh::blocking::FloatCounter, number: f64) -> lh::Result<f64> {
        lh::blocking::FloatCounter::fetch_add(this, number)
    }
    fn fetch_sub(this: &lh::blocking::FloatCounter, number: f64) -> lh::Result<f64> {
        lh::blocking::FloatCounter::fetch_sub(this, number)
    }
    fn fetch_max(this: &lh::blocking::FloatCounter, number: f64) -> lh::Result<f64> {
        lh::blocking::FloatCounter::fetch_max(this, number)
    }
    fn fetch_min(this: &lh::blocking::FloatCounter, number: f64) -> lh::Result<f64> {
        lh::blocking::FloatCounter::fetch_min(this, number)
    }
    fn compare_exchange(
        this: &lh::blocking::FloatCounter,
        current: f64,
        new: f64,
    ) -> lh::Result<lh::Result<f64, f64>> {
        lh::blocking::FloatCounter::compare_exchange(this, current, new)
    }
    fn store_if(
        this: &lh::blocking::FloatCounter,
        range: impl RangeBounds<f64>,
        new: f64,
    ) -> lh::Result<bool> {
        lh::blocking::FloatCounter::store_if(this, range, new)
    }
    fn take(this: &lh::blocking::FloatCounter) -> lh::Result<f64> {
        lh::blocking::FloatCounter::take(this)
    }
    fn delete_if(
        this: &lh::blocking::FloatCounter,
        range: impl RangeBounds<f64>,
    ) -> lh::Result<bool> {
        lh::blocking::FloatCounter::delete_if(this, range)
    }
}

mod guard {
    use super::*;

    fn traits<S: lh::guard::Side>(
        this: lh::blocking::Guard<S>,
    ) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn release<S: lh::guard::Side>(this: lh::blocking::Guard<S>) -> lh::Result<()> {
        lh::blocking::Guard::<S>::release(this)
    }
    fn lost<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) {
        lh::blocking::Guard::<S>::lost(this)
    }
    fn lost_for<S: lh::guard::Side>(this: &lh::blocking::Guard<S>, wait: Duration) -> bool {
        lh::blocking::Guard::<S>::lost_for(this, wait)
    }
    fn is_held<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> bool {
        lh::blocking::Guard::<S>::is_held(this)
    }
    fn state<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> lh::LeaseState {
        lh::blocking::Guard::<S>::state(this)
    }
    fn lease<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> lh::blocking::Lease {
        lh::blocking::Guard::<S>::lease(this)
    }
    fn name<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> &str {
        lh::blocking::Guard::<S>::name(this)
    }
    fn hold_id<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> &lh::HoldId {
        lh::blocking::Guard::<S>::hold_id(this)
    }
    fn token<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> Option<lh::Token> {
        lh::blocking::Guard::<S>::token(this)
    }
    fn extend<S: lh::guard::Side>(
        this: &lh::blocking::Guard<S>,
        lease: Duration,
    ) -> lh::Result<()> {
        lh::blocking::Guard::<S>::extend(this, lease)
    }
    fn reenter<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> lh::blocking::Guard<S> {
        lh::blocking::Guard::<S>::reenter(this)
    }
    fn forget<S: lh::guard::Side>(this: lh::blocking::Guard<S>) -> lh::HoldId {
        lh::blocking::Guard::<S>::forget(this)
    }
    fn hold_file<S: lh::guard::Side>(this: &lh::blocking::Guard<S>) -> lh::Result<Option<File>> {
        lh::blocking::Guard::<S>::hold_file(this)
    }
    fn hand_over<S: lh::guard::Side>(this: lh::blocking::Guard<S>) -> lh::Result<bool> {
        lh::blocking::Guard::<S>::hand_over(this)
    }
    fn downgrade(
        this: lh::blocking::Guard<lh::guard::Writing>,
    ) -> lh::Result<lh::blocking::ReadGuard> {
        lh::blocking::Guard::<lh::guard::Writing>::downgrade(this)
    }
    fn run<S: lh::guard::Side, T>(
        this: lh::blocking::Guard<S>,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::blocking::Guard::<S>::run(this, work)
    }
    fn try_upgrade(
        this: &lh::blocking::Guard<lh::guard::Reading>,
    ) -> lh::Result<Option<lh::blocking::WriteGuard>> {
        lh::blocking::Guard::<lh::guard::Reading>::try_upgrade(this)
    }
}

mod interrupt {
    use super::*;

    fn traits(
        this: lh::blocking::Interrupt,
    ) -> impl Clone + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {
        this
    }
    fn new() -> lh::blocking::Interrupt {
        lh::blocking::Interrupt::new()
    }
    fn interrupt(this: &lh::blocking::Interrupt) {
        lh::blocking::Interrupt::interrupt(this)
    }
    fn is_interrupted(this: &lh::blocking::Interrupt) -> bool {
        lh::blocking::Interrupt::is_interrupted(this)
    }
    fn clear(this: &lh::blocking::Interrupt) -> bool {
        lh::blocking::Interrupt::clear(this)
    }
}

mod latch {
    use super::*;

    fn traits(this: lh::blocking::Latch) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::Latch) -> &str {
        lh::blocking::Latch::name(this)
    }
    fn wait(this: &lh::blocking::Latch) -> lh::Result<()> {
        lh::blocking::Latch::wait(this)
    }
    fn try_wait_for(this: &lh::blocking::Latch, wait: Duration) -> lh::Result<bool> {
        lh::blocking::Latch::try_wait_for(this, wait)
    }
    fn count(this: &lh::blocking::Latch) -> lh::Result<u64> {
        lh::blocking::Latch::count(this)
    }
    fn try_set(this: &lh::blocking::Latch, count: u64) -> lh::Result<bool> {
        lh::blocking::Latch::try_set(this, count)
    }
    fn count_down(this: &lh::blocking::Latch) -> lh::Result<()> {
        lh::blocking::Latch::count_down(this)
    }
    fn delete(this: &lh::blocking::Latch) -> lh::Result<bool> {
        lh::blocking::Latch::delete(this)
    }
    fn wait_interruptibly(
        this: &lh::blocking::Latch,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<()> {
        lh::blocking::Latch::wait_interruptibly(this, interrupt)
    }
}

mod lease {
    use super::*;

    fn traits(this: lh::blocking::Lease) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn state(this: &lh::blocking::Lease) -> lh::LeaseState {
        lh::blocking::Lease::state(this)
    }
    fn is_held(this: &lh::blocking::Lease) -> bool {
        lh::blocking::Lease::is_held(this)
    }
    fn remaining(this: &lh::blocking::Lease) -> Duration {
        lh::blocking::Lease::remaining(this)
    }
    fn lost(this: &lh::blocking::Lease) -> bool {
        lh::blocking::Lease::lost(this)
    }
    fn lost_for(this: &lh::blocking::Lease, wait: Duration) -> bool {
        lh::blocking::Lease::lost_for(this, wait)
    }
    fn ends_within(this: &lh::blocking::Lease, margin: Duration) {
        lh::blocking::Lease::ends_within(this, margin)
    }
    fn token(this: &lh::blocking::Lease) -> Option<lh::Token> {
        lh::blocking::Lease::token(this)
    }
    fn member_token(this: &lh::blocking::Lease, name: &str) -> Option<lh::Token> {
        lh::blocking::Lease::member_token(this, name)
    }
    fn loss(this: &lh::blocking::Lease) -> Option<lh::Loss> {
        lh::blocking::Lease::loss(this)
    }
    fn renewal_error(this: &lh::blocking::Lease) -> Option<lh::Error> {
        lh::blocking::Lease::renewal_error(this)
    }
}

mod member {
    use super::*;

    fn traits(
        this: lh::blocking::Member,
    ) -> impl Clone
    + Debug
    + From<lh::blocking::Mutex<lh::fair::Fair>>
    + From<lh::blocking::Mutex>
    + Send
    + Sync
    + Unpin {
        this
    }
    fn variants(this: lh::blocking::Member) {
        match this {
            lh::blocking::Member::Mutex(field0) => drop::<lh::blocking::Mutex>(field0),
            lh::blocking::Member::Fair(field0) => drop::<lh::blocking::FairMutex>(field0),
            lh::blocking::Member::Read(field0) => drop::<lh::blocking::RwLock>(field0),
            lh::blocking::Member::Write(field0) => drop::<lh::blocking::RwLock>(field0),
            _ => {}
        }
    }
}

mod multi_guard {
    use super::*;

    fn traits(this: lh::blocking::MultiGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn release(this: lh::blocking::MultiGuard) -> lh::Result<()> {
        lh::blocking::MultiGuard::release(this)
    }
    fn lost(this: &lh::blocking::MultiGuard) {
        lh::blocking::MultiGuard::lost(this)
    }
    fn is_held(this: &lh::blocking::MultiGuard) -> bool {
        lh::blocking::MultiGuard::is_held(this)
    }
    fn state(this: &lh::blocking::MultiGuard) -> lh::LeaseState {
        lh::blocking::MultiGuard::state(this)
    }
    fn lease(this: &lh::blocking::MultiGuard) -> lh::blocking::Lease {
        lh::blocking::MultiGuard::lease(this)
    }
    fn forget(this: lh::blocking::MultiGuard) -> Vec<lh::MultiHold> {
        lh::blocking::MultiGuard::forget(this)
    }
    fn hold_files(this: &lh::blocking::MultiGuard) -> lh::Result<Vec<File>> {
        lh::blocking::MultiGuard::hold_files(this)
    }
    fn hand_over(this: lh::blocking::MultiGuard) -> lh::Result<bool> {
        lh::blocking::MultiGuard::hand_over(this)
    }
    fn holds(this: &lh::blocking::MultiGuard) -> &[lh::MultiHold] {
        lh::blocking::MultiGuard::holds(this)
    }
    fn run<T>(
        this: lh::blocking::MultiGuard,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::blocking::MultiGuard::run(this, work)
    }
}

mod multi_lock {
    use super::*;

    fn traits(this: lh::blocking::MultiLock) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn of(members: impl IntoIterator<Item: Into<lh::blocking::Member>>) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::of(members)
    }
    fn fixed_lease(this: lh::blocking::MultiLock, lease: Duration) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::fixed_lease(this, lease)
    }
    fn ttl(this: lh::blocking::MultiLock, ttl: Duration) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::ttl(this, ttl)
    }
    fn max_hold(this: lh::blocking::MultiLock, longest: Duration) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::max_hold(this, longest)
    }
    fn outage(this: lh::blocking::MultiLock, longest: Duration) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::outage(this, longest)
    }
    fn wait(this: lh::blocking::MultiLock, wait: lh::Wait) -> lh::blocking::MultiLock {
        lh::blocking::MultiLock::wait(this, wait)
    }
    fn lock(this: &lh::blocking::MultiLock) -> lh::Result<lh::blocking::MultiGuard> {
        lh::blocking::MultiLock::lock(this)
    }
    fn lock_interruptibly(
        this: &lh::blocking::MultiLock,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::MultiGuard> {
        lh::blocking::MultiLock::lock_interruptibly(this, interrupt)
    }
    fn try_lock(this: &lh::blocking::MultiLock) -> lh::Result<Option<lh::blocking::MultiGuard>> {
        lh::blocking::MultiLock::try_lock(this)
    }
    fn try_lock_for(
        this: &lh::blocking::MultiLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::MultiGuard>> {
        lh::blocking::MultiLock::try_lock_for(this, wait)
    }
    fn try_lock_for_interruptibly(
        this: &lh::blocking::MultiLock,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::MultiGuard>> {
        lh::blocking::MultiLock::try_lock_for_interruptibly(this, wait, interrupt)
    }
    fn with<T>(
        this: &lh::blocking::MultiLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::MultiLock::with(this, work)
    }
    fn try_with<T>(
        this: &lh::blocking::MultiLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::MultiLock::try_with(this, work)
    }
    fn try_with_for<T>(
        this: &lh::blocking::MultiLock,
        wait: Duration,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::MultiLock::try_with_for(this, wait, work)
    }
}

mod mutex {
    use super::*;

    fn traits<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
    ) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn default_parameter(this: lh::blocking::Mutex) -> lh::blocking::Mutex<lh::fair::Unfair> {
        this
    }
    fn wire(this: lh::blocking::Mutex, wire: lh::Wire) -> lh::blocking::Mutex {
        lh::blocking::Mutex::wire(this, wire)
    }
    fn keep_place(
        this: lh::blocking::Mutex<lh::fair::Fair>,
        longest: Duration,
    ) -> lh::blocking::Mutex<lh::fair::Fair> {
        lh::blocking::Mutex::<lh::fair::Fair>::keep_place(this, longest)
    }
    fn name<O: lh::fair::Order>(this: &lh::blocking::Mutex<O>) -> &str {
        lh::blocking::Mutex::<O>::name(this)
    }
    fn fixed_lease<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        lease: Duration,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::fixed_lease(this, lease)
    }
    fn ttl<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        ttl: Duration,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::ttl(this, ttl)
    }
    fn max_hold<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        longest: Duration,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::max_hold(this, longest)
    }
    fn outage<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        longest: Duration,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::outage(this, longest)
    }
    fn wait<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        wait: lh::Wait,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::wait(this, wait)
    }
    fn owner<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        owner: &lh::Owner,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::owner(this, owner)
    }
    fn fenced<O: lh::fair::Order>(this: lh::blocking::Mutex<O>) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::fenced(this)
    }
    fn lock<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
    ) -> lh::Result<lh::blocking::MutexGuard> {
        lh::blocking::Mutex::<O>::lock(this)
    }
    fn lock_interruptibly<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::MutexGuard> {
        lh::blocking::Mutex::<O>::lock_interruptibly(this, interrupt)
    }
    fn try_lock<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
    ) -> lh::Result<Option<lh::blocking::MutexGuard>> {
        lh::blocking::Mutex::<O>::try_lock(this)
    }
    fn try_lock_for<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::MutexGuard>> {
        lh::blocking::Mutex::<O>::try_lock_for(this, wait)
    }
    fn try_lock_for_interruptibly<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
        wait: Duration,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<Option<lh::blocking::MutexGuard>> {
        lh::blocking::Mutex::<O>::try_lock_for_interruptibly(this, wait, interrupt)
    }
    fn with<O: lh::fair::Order, T>(
        this: &lh::blocking::Mutex<O>,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::Mutex::<O>::with(this, work)
    }
    fn force_unlock<O: lh::fair::Order>(this: &lh::blocking::Mutex<O>) -> lh::Result<bool> {
        lh::blocking::Mutex::<O>::force_unlock(this)
    }
    fn is_locked<O: lh::fair::Order>(this: &lh::blocking::Mutex<O>) -> lh::Result<bool> {
        lh::blocking::Mutex::<O>::is_locked(this)
    }
    fn is_held_by<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
        who: &impl lh::Identity,
    ) -> lh::Result<bool> {
        lh::blocking::Mutex::<O>::is_held_by(this, who)
    }
    fn adopt<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
        hold: lh::HoldId,
    ) -> lh::Result<lh::blocking::MutexGuard> {
        lh::blocking::Mutex::<O>::adopt(this, hold)
    }
    fn holders<O: lh::fair::Order>(this: &lh::blocking::Mutex<O>) -> lh::Result<Vec<lh::Holder>> {
        lh::blocking::Mutex::<O>::holders(this)
    }
    fn hold_count<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
        who: &impl lh::Identity,
    ) -> lh::Result<u64> {
        lh::blocking::Mutex::<O>::hold_count(this, who)
    }
    fn remaining<O: lh::fair::Order>(
        this: &lh::blocking::Mutex<O>,
    ) -> lh::Result<Option<Duration>> {
        lh::blocking::Mutex::<O>::remaining(this)
    }
    fn status<O: lh::fair::Order>(this: &lh::blocking::Mutex<O>) -> lh::Result<Option<lh::Status>> {
        lh::blocking::Mutex::<O>::status(this)
    }
    fn min_hold(this: lh::blocking::Mutex, shortest: Duration) -> lh::blocking::Mutex {
        lh::blocking::Mutex::min_hold(this, shortest)
    }
    fn token_ttl<O: lh::fair::Order>(
        this: lh::blocking::Mutex<O>,
        ttl: Duration,
    ) -> lh::blocking::Mutex<O> {
        lh::blocking::Mutex::<O>::token_ttl(this, ttl)
    }
    fn try_with<O: lh::fair::Order, T>(
        this: &lh::blocking::Mutex<O>,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::Mutex::<O>::try_with(this, work)
    }
    fn try_with_for<O: lh::fair::Order, T>(
        this: &lh::blocking::Mutex<O>,
        wait: Duration,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::Mutex::<O>::try_with_for(this, wait, work)
    }
}

fn mutex_guard(value: lh::blocking::MutexGuard) -> lh::blocking::Guard<lh::guard::Exclusive> {
    value
}

fn permit(value: lh::blocking::Permit) -> lh::blocking::Guard<lh::guard::Leased> {
    value
}

mod permit_semaphore {
    use super::*;

    fn traits(this: lh::blocking::PermitSemaphore) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::PermitSemaphore) -> &str {
        lh::blocking::PermitSemaphore::name(this)
    }
    fn fixed_lease(
        this: lh::blocking::PermitSemaphore,
        lease: Duration,
    ) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::fixed_lease(this, lease)
    }
    fn ttl(this: lh::blocking::PermitSemaphore, ttl: Duration) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::ttl(this, ttl)
    }
    fn max_hold(
        this: lh::blocking::PermitSemaphore,
        longest: Duration,
    ) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::max_hold(this, longest)
    }
    fn outage(
        this: lh::blocking::PermitSemaphore,
        longest: Duration,
    ) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::outage(this, longest)
    }
    fn wait(this: lh::blocking::PermitSemaphore, wait: lh::Wait) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::wait(this, wait)
    }
    fn acquire(this: &lh::blocking::PermitSemaphore) -> lh::Result<lh::blocking::Permit> {
        lh::blocking::PermitSemaphore::acquire(this)
    }
    fn acquire_interruptibly(
        this: &lh::blocking::PermitSemaphore,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::Permit> {
        lh::blocking::PermitSemaphore::acquire_interruptibly(this, interrupt)
    }
    fn try_acquire(
        this: &lh::blocking::PermitSemaphore,
    ) -> lh::Result<Option<lh::blocking::Permit>> {
        lh::blocking::PermitSemaphore::try_acquire(this)
    }
    fn try_acquire_for(
        this: &lh::blocking::PermitSemaphore,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::Permit>> {
        lh::blocking::PermitSemaphore::try_acquire_for(this, wait)
    }
    fn acquire_many(
        this: &lh::blocking::PermitSemaphore,
        permits: u16,
    ) -> lh::Result<lh::blocking::Permit> {
        lh::blocking::PermitSemaphore::acquire_many(this, permits)
    }
    fn try_acquire_many(
        this: &lh::blocking::PermitSemaphore,
        permits: u16,
    ) -> lh::Result<Option<lh::blocking::Permit>> {
        lh::blocking::PermitSemaphore::try_acquire_many(this, permits)
    }
    fn try_acquire_many_for(
        this: &lh::blocking::PermitSemaphore,
        permits: u16,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::Permit>> {
        lh::blocking::PermitSemaphore::try_acquire_many_for(this, permits, wait)
    }
    fn with<T>(
        this: &lh::blocking::PermitSemaphore,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::PermitSemaphore::with(this, work)
    }
    fn adopt(
        this: &lh::blocking::PermitSemaphore,
        hold: lh::HoldId,
    ) -> lh::Result<lh::blocking::Permit> {
        lh::blocking::PermitSemaphore::adopt(this, hold)
    }
    fn try_set_permits(this: &lh::blocking::PermitSemaphore, permits: u64) -> lh::Result<bool> {
        lh::blocking::PermitSemaphore::try_set_permits(this, permits)
    }
    fn set_permits(this: &lh::blocking::PermitSemaphore, permits: u64) -> lh::Result<()> {
        lh::blocking::PermitSemaphore::set_permits(this, permits)
    }
    fn add_permits(this: &lh::blocking::PermitSemaphore, permits: i64) -> lh::Result<()> {
        lh::blocking::PermitSemaphore::add_permits(this, permits)
    }
    fn available_permits(this: &lh::blocking::PermitSemaphore) -> lh::Result<i64> {
        lh::blocking::PermitSemaphore::available_permits(this)
    }
    fn acquired_permits(this: &lh::blocking::PermitSemaphore) -> lh::Result<u64> {
        lh::blocking::PermitSemaphore::acquired_permits(this)
    }
    fn permits(this: &lh::blocking::PermitSemaphore) -> lh::Result<i64> {
        lh::blocking::PermitSemaphore::permits(this)
    }
    fn holders(this: &lh::blocking::PermitSemaphore) -> lh::Result<Vec<lh::Holder>> {
        lh::blocking::PermitSemaphore::holders(this)
    }
    fn delete(this: &lh::blocking::PermitSemaphore) -> lh::Result<bool> {
        lh::blocking::PermitSemaphore::delete(this)
    }
    fn size(this: lh::blocking::PermitSemaphore, permits: u64) -> lh::blocking::PermitSemaphore {
        lh::blocking::PermitSemaphore::size(this, permits)
    }
    fn try_with<T>(
        this: &lh::blocking::PermitSemaphore,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::PermitSemaphore::try_with(this, work)
    }
    fn try_with_for<T>(
        this: &lh::blocking::PermitSemaphore,
        wait: Duration,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::PermitSemaphore::try_with_for(this, wait, work)
    }
}

fn read_guard(value: lh::blocking::ReadGuard) -> lh::blocking::Guard<lh::guard::Reading> {
    value
}

mod red_lock {
    use super::*;

    fn traits(this: lh::blocking::RedLock) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn new<C: Borrow<lh::blocking::Client>>(
        clients: impl IntoIterator<Item = C>,
        name: &str,
    ) -> lh::blocking::RedLock {
        lh::blocking::RedLock::new(clients, name)
    }
    fn wire(this: lh::blocking::RedLock, wire: lh::Wire) -> lh::blocking::RedLock {
        lh::blocking::RedLock::wire(this, wire)
    }
    fn fixed_lease(this: lh::blocking::RedLock, lease: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::fixed_lease(this, lease)
    }
    fn ttl(this: lh::blocking::RedLock, ttl: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::ttl(this, ttl)
    }
    fn max_hold(this: lh::blocking::RedLock, longest: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::max_hold(this, longest)
    }
    fn outage(this: lh::blocking::RedLock, longest: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::outage(this, longest)
    }
    fn fenced(this: lh::blocking::RedLock) -> lh::blocking::RedLock {
        lh::blocking::RedLock::fenced(this)
    }
    fn longest_lease(this: lh::blocking::RedLock, longest: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::longest_lease(this, longest)
    }
    fn answer_timeout(this: lh::blocking::RedLock, longest: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::answer_timeout(this, longest)
    }
    fn name(this: &lh::blocking::RedLock) -> &str {
        lh::blocking::RedLock::name(this)
    }
    fn lock(this: &lh::blocking::RedLock) -> lh::Result<lh::blocking::RedLockGuard> {
        lh::blocking::RedLock::lock(this)
    }
    fn lock_interruptibly(
        this: &lh::blocking::RedLock,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::RedLockGuard> {
        lh::blocking::RedLock::lock_interruptibly(this, interrupt)
    }
    fn try_lock(this: &lh::blocking::RedLock) -> lh::Result<Option<lh::blocking::RedLockGuard>> {
        lh::blocking::RedLock::try_lock(this)
    }
    fn try_lock_for(
        this: &lh::blocking::RedLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::RedLockGuard>> {
        lh::blocking::RedLock::try_lock_for(this, wait)
    }
    fn with<T>(
        this: &lh::blocking::RedLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::RedLock::with(this, work)
    }
    fn is_locked(this: &lh::blocking::RedLock) -> lh::Result<bool> {
        lh::blocking::RedLock::is_locked(this)
    }
    fn force_unlock(this: &lh::blocking::RedLock) -> lh::Result<bool> {
        lh::blocking::RedLock::force_unlock(this)
    }
    fn token_ttl(this: lh::blocking::RedLock, ttl: Duration) -> lh::blocking::RedLock {
        lh::blocking::RedLock::token_ttl(this, ttl)
    }
    fn addresses(this: &lh::blocking::RedLock) -> Vec<String> {
        lh::blocking::RedLock::addresses(this)
    }
    fn try_with<T>(
        this: &lh::blocking::RedLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::RedLock::try_with(this, work)
    }
    fn try_with_for<T>(
        this: &lh::blocking::RedLock,
        wait: Duration,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::RedLock::try_with_for(this, wait, work)
    }
    fn status_by_server(
        this: &lh::blocking::RedLock,
    ) -> lh::Result<Vec<(lh::Answer, Option<lh::Status>)>> {
        lh::blocking::RedLock::status_by_server(this)
    }
}

mod red_lock_guard {
    use super::*;

    fn traits(this: lh::blocking::RedLockGuard) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn release(this: lh::blocking::RedLockGuard) -> lh::Result<()> {
        lh::blocking::RedLockGuard::release(this)
    }
    fn extend(this: &lh::blocking::RedLockGuard, lease: Duration) -> lh::Result<()> {
        lh::blocking::RedLockGuard::extend(this, lease)
    }
    fn lost(this: &lh::blocking::RedLockGuard) {
        lh::blocking::RedLockGuard::lost(this)
    }
    fn is_held(this: &lh::blocking::RedLockGuard) -> bool {
        lh::blocking::RedLockGuard::is_held(this)
    }
    fn lease(this: &lh::blocking::RedLockGuard) -> lh::blocking::Lease {
        lh::blocking::RedLockGuard::lease(this)
    }
    fn name(this: &lh::blocking::RedLockGuard) -> &str {
        lh::blocking::RedLockGuard::name(this)
    }
    fn token(this: &lh::blocking::RedLockGuard) -> Option<lh::Token> {
        lh::blocking::RedLockGuard::token(this)
    }
    fn forget(this: lh::blocking::RedLockGuard) {
        lh::blocking::RedLockGuard::forget(this)
    }
    fn run<T>(
        this: lh::blocking::RedLockGuard,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::WorkOutcome<T> {
        lh::blocking::RedLockGuard::run(this, work)
    }
}

mod rw_lock {
    use super::*;

    fn traits(this: lh::blocking::RwLock) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::RwLock) -> &str {
        lh::blocking::RwLock::name(this)
    }
    fn fixed_lease(this: lh::blocking::RwLock, lease: Duration) -> lh::blocking::RwLock {
        lh::blocking::RwLock::fixed_lease(this, lease)
    }
    fn ttl(this: lh::blocking::RwLock, ttl: Duration) -> lh::blocking::RwLock {
        lh::blocking::RwLock::ttl(this, ttl)
    }
    fn max_hold(this: lh::blocking::RwLock, longest: Duration) -> lh::blocking::RwLock {
        lh::blocking::RwLock::max_hold(this, longest)
    }
    fn outage(this: lh::blocking::RwLock, longest: Duration) -> lh::blocking::RwLock {
        lh::blocking::RwLock::outage(this, longest)
    }
    fn wait(this: lh::blocking::RwLock, wait: lh::Wait) -> lh::blocking::RwLock {
        lh::blocking::RwLock::wait(this, wait)
    }
    fn owner(this: lh::blocking::RwLock, owner: &lh::Owner) -> lh::blocking::RwLock {
        lh::blocking::RwLock::owner(this, owner)
    }
    fn fenced(this: lh::blocking::RwLock) -> lh::blocking::RwLock {
        lh::blocking::RwLock::fenced(this)
    }
    fn read(this: &lh::blocking::RwLock) -> lh::Result<lh::blocking::ReadGuard> {
        lh::blocking::RwLock::read(this)
    }
    fn read_interruptibly(
        this: &lh::blocking::RwLock,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::ReadGuard> {
        lh::blocking::RwLock::read_interruptibly(this, interrupt)
    }
    fn try_read(this: &lh::blocking::RwLock) -> lh::Result<Option<lh::blocking::ReadGuard>> {
        lh::blocking::RwLock::try_read(this)
    }
    fn try_read_for(
        this: &lh::blocking::RwLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::ReadGuard>> {
        lh::blocking::RwLock::try_read_for(this, wait)
    }
    fn with_read<T>(
        this: &lh::blocking::RwLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::RwLock::with_read(this, work)
    }
    fn write(this: &lh::blocking::RwLock) -> lh::Result<lh::blocking::WriteGuard> {
        lh::blocking::RwLock::write(this)
    }
    fn write_interruptibly(
        this: &lh::blocking::RwLock,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<lh::blocking::WriteGuard> {
        lh::blocking::RwLock::write_interruptibly(this, interrupt)
    }
    fn try_write(this: &lh::blocking::RwLock) -> lh::Result<Option<lh::blocking::WriteGuard>> {
        lh::blocking::RwLock::try_write(this)
    }
    fn try_write_for(
        this: &lh::blocking::RwLock,
        wait: Duration,
    ) -> lh::Result<Option<lh::blocking::WriteGuard>> {
        lh::blocking::RwLock::try_write_for(this, wait)
    }
    fn with_write<T>(
        this: &lh::blocking::RwLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<T> {
        lh::blocking::RwLock::with_write(this, work)
    }
    fn force_unlock(this: &lh::blocking::RwLock) -> lh::Result<bool> {
        lh::blocking::RwLock::force_unlock(this)
    }
    fn is_read_locked(this: &lh::blocking::RwLock) -> lh::Result<bool> {
        lh::blocking::RwLock::is_read_locked(this)
    }
    fn is_write_locked(this: &lh::blocking::RwLock) -> lh::Result<bool> {
        lh::blocking::RwLock::is_write_locked(this)
    }
    fn read_hold_count(this: &lh::blocking::RwLock, who: &impl lh::Identity) -> lh::Result<u64> {
        lh::blocking::RwLock::read_hold_count(this, who)
    }
    fn write_hold_count(this: &lh::blocking::RwLock, who: &impl lh::Identity) -> lh::Result<u64> {
        lh::blocking::RwLock::write_hold_count(this, who)
    }
    fn remaining(this: &lh::blocking::RwLock) -> lh::Result<Option<Duration>> {
        lh::blocking::RwLock::remaining(this)
    }
    fn status(this: &lh::blocking::RwLock) -> lh::Result<Option<lh::Status>> {
        lh::blocking::RwLock::status(this)
    }
    fn holders(this: &lh::blocking::RwLock) -> lh::Result<Vec<lh::Holder>> {
        lh::blocking::RwLock::holders(this)
    }
    fn adopt_read(
        this: &lh::blocking::RwLock,
        hold: lh::HoldId,
    ) -> lh::Result<lh::blocking::ReadGuard> {
        lh::blocking::RwLock::adopt_read(this, hold)
    }
    fn adopt_write(
        this: &lh::blocking::RwLock,
        hold: lh::HoldId,
    ) -> lh::Result<lh::blocking::WriteGuard> {
        lh::blocking::RwLock::adopt_write(this, hold)
    }
    fn prefer_writers(this: lh::blocking::RwLock) -> lh::blocking::RwLock {
        lh::blocking::RwLock::prefer_writers(this)
    }
    fn token_ttl(this: lh::blocking::RwLock, ttl: Duration) -> lh::blocking::RwLock {
        lh::blocking::RwLock::token_ttl(this, ttl)
    }
    fn try_with_read<T>(
        this: &lh::blocking::RwLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::RwLock::try_with_read(this, work)
    }
    fn try_with_read_for<T>(
        this: &lh::blocking::RwLock,
        wait: Duration,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::RwLock::try_with_read_for(this, wait, work)
    }
    fn try_with_write<T>(
        this: &lh::blocking::RwLock,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::RwLock::try_with_write(this, work)
    }
    fn try_with_write_for<T>(
        this: &lh::blocking::RwLock,
        wait: Duration,
        work: impl FnOnce(lh::blocking::Lease) -> T,
    ) -> lh::Result<Option<T>> {
        lh::blocking::RwLock::try_with_write_for(this, wait, work)
    }
}

mod scan {
    use super::*;

    fn traits(this: lh::blocking::Scan) -> impl Debug + Send + Sync + Unpin {
        this
    }
    fn next_page(this: &mut lh::blocking::Scan) -> lh::Result<Option<Vec<lh::Status>>> {
        lh::blocking::Scan::next_page(this)
    }
    fn keys_scanned(this: &lh::blocking::Scan) -> u64 {
        lh::blocking::Scan::keys_scanned(this)
    }
}

mod semaphore {
    use super::*;

    fn traits(this: lh::blocking::Semaphore) -> impl Clone + Debug + Send + Sync + Unpin {
        this
    }
    fn name(this: &lh::blocking::Semaphore) -> &str {
        lh::blocking::Semaphore::name(this)
    }
    fn acquire(this: &lh::blocking::Semaphore) -> lh::Result<()> {
        lh::blocking::Semaphore::acquire(this)
    }
    fn acquire_many(this: &lh::blocking::Semaphore, permits: u32) -> lh::Result<()> {
        lh::blocking::Semaphore::acquire_many(this, permits)
    }
    fn try_acquire(this: &lh::blocking::Semaphore) -> lh::Result<bool> {
        lh::blocking::Semaphore::try_acquire(this)
    }
    fn try_acquire_many(this: &lh::blocking::Semaphore, permits: u32) -> lh::Result<bool> {
        lh::blocking::Semaphore::try_acquire_many(this, permits)
    }
    fn try_acquire_for(this: &lh::blocking::Semaphore, wait: Duration) -> lh::Result<bool> {
        lh::blocking::Semaphore::try_acquire_for(this, wait)
    }
    fn try_acquire_many_for(
        this: &lh::blocking::Semaphore,
        permits: u32,
        wait: Duration,
    ) -> lh::Result<bool> {
        lh::blocking::Semaphore::try_acquire_many_for(this, permits, wait)
    }
    fn release(this: &lh::blocking::Semaphore) -> lh::Result<()> {
        lh::blocking::Semaphore::release(this)
    }
    fn release_many(this: &lh::blocking::Semaphore, permits: u32) -> lh::Result<()> {
        lh::blocking::Semaphore::release_many(this, permits)
    }
    fn release_if_exists(this: &lh::blocking::Semaphore, permits: u32) -> lh::Result<bool> {
        lh::blocking::Semaphore::release_if_exists(this, permits)
    }
    fn add_permits(this: &lh::blocking::Semaphore, permits: i32) -> lh::Result<()> {
        lh::blocking::Semaphore::add_permits(this, permits)
    }
    fn try_set_permits(this: &lh::blocking::Semaphore, permits: u32) -> lh::Result<bool> {
        lh::blocking::Semaphore::try_set_permits(this, permits)
    }
    fn try_set_permits_with_ttl(
        this: &lh::blocking::Semaphore,
        permits: u32,
        ttl: Duration,
    ) -> lh::Result<bool> {
        lh::blocking::Semaphore::try_set_permits_with_ttl(this, permits, ttl)
    }
    fn drain_permits(this: &lh::blocking::Semaphore) -> lh::Result<i64> {
        lh::blocking::Semaphore::drain_permits(this)
    }
    fn available_permits(this: &lh::blocking::Semaphore) -> lh::Result<i64> {
        lh::blocking::Semaphore::available_permits(this)
    }
    fn delete(this: &lh::blocking::Semaphore) -> lh::Result<bool> {
        lh::blocking::Semaphore::delete(this)
    }
    fn acquire_interruptibly(
        this: &lh::blocking::Semaphore,
        permits: u32,
        interrupt: &lh::blocking::Interrupt,
    ) -> lh::Result<()> {
        lh::blocking::Semaphore::acquire_interruptibly(this, permits, interrupt)
    }
}

fn write_guard(value: lh::blocking::WriteGuard) -> lh::blocking::Guard<lh::guard::Writing> {
    value
}
