//! Macros that run a list of tests on a store, in a module named after the store.
//!
//! They expand to well over a thousand tests, so each test only calls [`run`], which is not generic
//! and is compiled once.

use std::pin::Pin;

use leasehold_test::{Kind, Variant, within};

/// Runs an async test. On the memory store it runs on tokio's paused clock.
pub(super) fn run(kind: Kind, variant: Variant, test: Pin<Box<dyn Future<Output = ()>>>) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(kind == Kind::Memory);
    let test = within("the test", variant.scope(test));
    runtime.build().unwrap().block_on(test);
}

/// `on!(memory Memory; part::test, …)`: each test is an async function that takes the store's kind.
/// With a [`Variant`] after the kind, every mutex of the test is of that variant.
macro_rules! on {
    ($store:ident $kind:ident; $($tests:tt)*) => {
        on!($store $kind Standard; $($tests)*);
    };
    ($store:ident $kind:ident $variant:ident; $($part:ident :: $name:ident),* $(,)?) => {
        mod $store {
            use leasehold_test::{Kind, Variant};
            $(
                #[test]
                fn $name() {
                    let test = Box::pin(super::$part::$name(Kind::$kind));
                    crate::suite::run(Kind::$kind, Variant::$variant, test);
                }
            )*
        }
    };
}

/// Like `on!`, for every store.
macro_rules! on_all_stores {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

/// Like `on!`, for tests that build their own runtimes.
macro_rules! on_threads {
    ($store:ident $kind:ident; $($part:ident :: $name:ident),* $(,)?) => {
        mod $store {
            $(
                #[test]
                fn $name() {
                    let test = || super::$part::$name(leasehold_test::Kind::$kind);
                    leasehold_test::within_blocking(stringify!($name), test);
                }
            )*
        }
    };
}
