//! The blocking API: core behavior on every store, and the pitfalls specific to threads.

mod closing;
mod counts;
mod facts;
mod inside_async;
mod interrupts;
mod permits;
mod read_write;
mod several;
mod support;
mod thread_owners;

/// Generates a test per function and store, in a module named after the store. `name in wrapper`
/// passes the test to `wrapper` as a closure.
macro_rules! on_stores {
    ($($store:ident: $kind:ident [$($fact:ident $(in $wrapper:path)?),* $(,)?])*) => {$(
        mod $store {
            $(
                #[test]
                fn $fact() {
                    let kind = leasehold_test::Kind::$kind;
                    let bench = move || crate::blocking::support::Bench::new(kind);
                    let body = move || super::$fact(&bench());
                    let test = || leasehold_test::in_time(stringify!($fact), body);
                    $(let test = || $wrapper(test);)?
                    test();
                }
            )*
        }
    )*};
}

/// Like `on_stores!`, for every store.
macro_rules! everywhere {
    ($($facts:tt)*) => {
        crate::blocking::on_stores! {
            memory: Memory [$($facts)*]
            local: Local [$($facts)*]
            redis: Redis [$($facts)*]
        }
    };
}
use {everywhere, on_stores};
