//! Macros that run a list of tests on a store, in a module named after the store.

/// Defines an async test. On the memory store it runs on tokio's paused clock.
macro_rules! store_test {
    (Memory, $name:ident, $body:block) => {
        #[tokio::test(start_paused = true)]
        async fn $name() $body
    };
    ($kind:ident, $name:ident, $body:block) => {
        #[tokio::test]
        async fn $name() $body
    };
}

/// `on!(memory Memory; part::test, …)`: each test is an async function that takes the store's kind.
macro_rules! on {
    ($store:ident $kind:ident; $($part:ident :: $name:ident),* $(,)?) => {
        mod $store {
            $(
                store_test!($kind, $name, {
                    let test = super::$part::$name(leasehold_test::Kind::$kind);
                    leasehold_test::within(stringify!($name), test).await;
                });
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

/// Like `on!`, with the given key format and fencing setting for every mutex.
macro_rules! on_variant {
    (
        $wire:ident $fenced:literal;
        $store:ident $kind:ident;
        $($part:ident :: $name:ident),* $(,)?
    ) => {
        mod $store {
            $(
                store_test!($kind, $name, {
                    let test = super::$part::$name(leasehold_test::Kind::$kind);
                    let wire = leasehold::Wire::$wire;
                    let test = leasehold_test::with_mutex_defaults(wire, $fenced, test);
                    leasehold_test::within(stringify!($name), test).await;
                });
            )*
        }
    };
}

/// Like `on!`, with every mutex made fair.
macro_rules! on_fair {
    ($store:ident $kind:ident; $($part:ident :: $name:ident),* $(,)?) => {
        mod $store {
            $(
                store_test!($kind, $name, {
                    let test = super::$part::$name(leasehold_test::Kind::$kind);
                    let test = leasehold_test::fair(test);
                    leasehold_test::within(stringify!($name), test).await;
                });
            )*
        }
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
