//! Handles that write to the recorder of each enabled version of the `metrics` crate.
//!
//! Without either feature, a handle is empty and its methods do nothing.

#![cfg_attr(
    not(any(feature = "metrics-0_24", feature = "metrics-0_25")),
    allow(unused_variables, clippy::unused_self, reason = "no version uses them")
)]

use std::time::Duration;

pub(crate) const HAS_METRICS: bool = cfg!(any(feature = "metrics-0_24", feature = "metrics-0_25"));

#[derive(Clone, Copy)]
pub(super) enum Unit {
    Count,
    Seconds,
}

/// Converts labels or a unit to the types of the crate `$version`.
#[allow(unused_macros, reason = "only the features use it")]
macro_rules! convert {
    ($version:ident, labels $labels:expr) => {{
        let label =
            |(key, value): &(&'static str, &str)| $version::Label::new(*key, (*value).to_owned());
        Vec::from_iter($labels.iter().map(label))
    }};
    ($version:ident, unit $unit:expr) => {
        match $unit {
            Unit::Count => $version::Unit::Count,
            Unit::Seconds => $version::Unit::Seconds,
        }
    };
}

/// Defines the handle `$name`, given the names of its macros and methods in the `metrics` crate.
macro_rules! handle {
    ($name:ident, $register:ident, $describe:ident, $($method:ident($value:ty)),+) => {
        #[derive(Clone, Debug)]
        pub(super) struct $name {
            #[cfg(feature = "metrics-0_24")]
            v0_24: metrics::$name,
            #[cfg(feature = "metrics-0_25")]
            v0_25: metrics_0_25::$name,
        }

        impl $name {
            pub(super) fn new(name: &'static str, labels: &[(&'static str, &str)]) -> Self {
                Self {
                    #[cfg(feature = "metrics-0_24")]
                    v0_24: metrics::$register!(name, convert!(metrics, labels labels)),
                    #[cfg(feature = "metrics-0_25")]
                    v0_25: metrics_0_25::$register!(name, convert!(metrics_0_25, labels labels)),
                }
            }

            pub(super) fn describe(name: &'static str, unit: Unit, text: &'static str) {
                #[cfg(feature = "metrics-0_24")]
                metrics::$describe!(name, convert!(metrics, unit unit), text);
                #[cfg(feature = "metrics-0_25")]
                metrics_0_25::$describe!(name, convert!(metrics_0_25, unit unit), text);
            }

            $(pub(super) fn $method(&self, value: $value) {
                #[cfg(feature = "metrics-0_24")]
                self.v0_24.$method(value);
                #[cfg(feature = "metrics-0_25")]
                self.v0_25.$method(value);
            })+
        }
    };
}

handle!(Counter, counter, describe_counter, increment(u64));
handle!(Gauge, gauge, describe_gauge, increment(f64), set(Duration));
handle!(Histogram, histogram, describe_histogram, record(Duration));
