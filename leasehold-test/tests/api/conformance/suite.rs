//! Runs the tests of a suite on one store, in a module with the store's name.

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

/// As `on!`, for mutexes of one format, fenced or not.
macro_rules! on_flavour {
    (
        $wire:ident $fenced:literal;
        $store:ident $kind:ident;
        $($part:ident :: $name:ident),* $(,)?
    ) => {
        mod $store {
            $(
                store_test!($kind, $name, {
                    let test = super::$part::$name(leasehold_test::Kind::$kind);
                    let test = leasehold_test::flavoured(leasehold::Wire::$wire, $fenced, test);
                    leasehold_test::within(stringify!($name), test).await;
                });
            )*
        }
    };
}

/// As `on!`, for mutexes that are fair ones.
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

/// As `on!`, for tests that make their own runtimes.
macro_rules! on_threads {
    ($store:ident $kind:ident; $($part:ident :: $name:ident),* $(,)?) => {
        mod $store {
            $(
                #[test]
                fn $name() {
                    let test = || super::$part::$name(leasehold_test::Kind::$kind);
                    leasehold_test::in_time(stringify!($name), test);
                }
            )*
        }
    };
}
