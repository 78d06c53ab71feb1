//! The façade for threads: the core facts of the mutex on every store, and its own traps.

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

/// Makes a test of each fact for each store named, in a module of the store's name.
/// `name in wrapper` passes the test to `wrapper` as a closure.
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

/// As `on_stores!`, on each of them.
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
