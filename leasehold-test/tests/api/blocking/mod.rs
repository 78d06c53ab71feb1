//! The blocking API: core behavior on every store, and the pitfalls specific to threads.

mod async_context;
mod close;
mod counters;
mod election;
mod interrupts;
mod multi_lock;
mod mutex;
mod permits;
mod read_write;
mod run_once;
mod scoped;
mod support;
mod thread_owners;
mod token_expiry;
mod value;

/// Generates a test per function and store, in a module named after the store. `name in wrapper`
/// passes the test to `wrapper` as a closure.
macro_rules! on_stores {
    ($($store:ident: $kind:ident [$($name:ident $(in $wrapper:path)?),* $(,)?])*) => {$(
        mod $store {
            $(
                #[test]
                fn $name() {
                    let kind = leasehold_test::Kind::$kind;
                    let fixture = move || crate::blocking::support::Fixture::new(kind);
                    let body = move || super::$name(&fixture());
                    let test = || leasehold_test::within_blocking(stringify!($name), body);
                    $(let test = || $wrapper(test);)?
                    test();
                }
            )*
        }
    )*};
}

/// Like `on_stores!`, for every store.
macro_rules! on_all_stores {
    ($($tests:tt)*) => {
        crate::blocking::on_stores! {
            memory: Memory [$($tests)*]
            local: Local [$($tests)*]
            redis: Redis [$($tests)*]
        }
    };
}
use {on_all_stores, on_stores};
