//! Statistics and number formatting.

use std::fmt;
use std::time::Duration;

/// The table cell for a value that was not measured.
pub(crate) const MISSING: &str = "–";
/// With fewer samples, the 99th percentile would just be the maximum.
const MIN_P99_SAMPLES: usize = 100;

/// Nearest-rank latency percentiles, in the unit of the samples.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency {
    pub(crate) p50: Option<f64>,
    pub(crate) p99: Option<f64>,
}

impl Latency {
    /// Computes the percentiles for which there are enough samples.
    pub(crate) fn of(mut samples: Vec<f64>) -> Self {
        samples.sort_unstable_by(f64::total_cmp);
        let percentile = |percent: usize| {
            let rank = (samples.len() * percent).div_ceil(100);
            Some(samples[rank.checked_sub(1)?])
        };
        Self {
            p50: percentile(50),
            p99: percentile(99).filter(|_| samples.len() >= MIN_P99_SAMPLES),
        }
    }
}

/// The throughput and latency of one variant in one round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) ops: usize,
    pub(crate) ops_per_second: f64,
    /// The CPU time of this process in microseconds.
    pub(crate) cpu: f64,
    /// In microseconds.
    pub(crate) latency: Latency,
}

impl Timing {
    pub(crate) const COLUMNS: [&str; 4] = [
        "ops/s (min–max)",
        "p50 (µs)",
        "p99 (µs)",
        "Client CPU (µs/op)",
    ];

    /// Summarizes the latencies of all ops that completed in `elapsed`.
    pub(crate) fn of(latencies: Vec<f64>, elapsed: Duration, cpu: f64) -> Self {
        Self {
            ops: latencies.len(),
            ops_per_second: latencies.len() as f64 / elapsed.as_secs_f64(),
            cpu,
            latency: Latency::of(latencies),
        }
    }

    /// Formats the medians over `rounds` as the cells for [`Self::COLUMNS`].
    pub(crate) fn cells(rounds: &[Self]) -> Vec<String> {
        vec![
            spread_cell(&column(rounds, |round| round.ops_per_second)),
            median_cell(rounds.iter().filter_map(|round| round.latency.p50)),
            median_cell(rounds.iter().filter_map(|round| round.latency.p99)),
            median_cell(rounds.iter().map(|round| round.cpu / round.ops as f64)),
        ]
    }
}

/// Returns one value from each round.
pub(crate) fn column<T, V>(rounds: &[T], value: impl Fn(&T) -> V) -> Vec<V> {
    rounds.iter().map(value).collect()
}

/// Returns the smallest count relative to the mean: 1 if all are equal, 0 if one is zero.
pub(crate) fn smallest_share(counts: &[f64]) -> f64 {
    let smallest = counts.iter().copied().fold(f64::INFINITY, f64::min);
    smallest * counts.len() as f64 / counts.iter().sum::<f64>().max(1.0)
}

/// Pools the samples of all rounds and formats their p50, p99 and count as table cells.
pub(crate) fn pooled_cells(rounds: &[Vec<f64>]) -> [String; 3] {
    let samples = rounds.concat();
    let count = figure(samples.len() as f64);
    let Latency { p50, p99 } = Latency::of(samples);
    [cell(p50), cell(p99), count]
}

/// Formats the median of `values` as a table cell.
pub(crate) fn median_cell(values: impl Iterator<Item = f64>) -> String {
    let values: Vec<_> = values.collect();
    cell(Spread::of(&values).map(|spread| spread.median))
}

/// Formats the median and range of `values` as a table cell.
pub(crate) fn spread_cell(values: &[f64]) -> String {
    Spread::of(values).map_or_else(|| MISSING.to_owned(), |spread| spread.to_string())
}

fn cell(value: Option<f64>) -> String {
    value.map_or_else(|| MISSING.to_owned(), figure)
}

/// The median, minimum and maximum of a set of values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) least: f64,
    pub(crate) most: f64,
}

impl Spread {
    /// Returns `None` if `values` is empty.
    pub(crate) fn of(values: &[f64]) -> Option<Self> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let (least, most) = (*sorted.first()?, *sorted.last()?);
        let (low, high) = (sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]);
        let median = f64::midpoint(low, high);
        Some(Self {
            median,
            least,
            most,
        })
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", figure(self.median))?;
        if self.least < self.most {
            write!(f, " ({}–{})", figure(self.least), figure(self.most))?;
        }
        Ok(())
    }
}

/// Formats a number with thousands separators and up to two decimals.
pub(crate) fn figure(number: f64) -> String {
    match number {
        ..10.0 if number.fract() != 0.0 => format!("{number:.2}"),
        ..100.0 if number.fract() != 0.0 => format!("{number:.1}"),
        ..100.0 => format!("{number:.0}"),
        _ => {
            let mut text = format!("{number:.0}");
            for at in (1..text.len().saturating_sub(2)).rev().step_by(3) {
                text.insert(at, ',');
            }
            text
        }
    }
}

/// The heading for a [`ratio_cell`] of throughputs.
pub(crate) const RELATIVE_THROUGHPUT: &str = "ops/s relative to Leasehold";

/// Formats the median and range of a value, relative to `baseline` in the same round.
pub(crate) fn ratio_cell<T>(rounds: &[T], baseline: &[T], value: impl Fn(&T) -> f64) -> String {
    spread_cell(&ratios(&column(rounds, &value), &column(baseline, &value)))
}

/// Divides each value in `above` by the value from the same round in `below`.
pub(crate) fn ratios(above: &[f64], below: &[f64]) -> Vec<f64> {
    let pairs = above.iter().zip(below);
    pairs.map(|(above, below)| above / below).collect()
}

#[cfg(test)]
mod tests {
    use super::{Latency, Spread, figure, smallest_share};

    #[test]
    fn the_smallest_share_is_relative_to_an_equal_share() {
        assert_eq!(smallest_share(&[5.0, 5.0, 5.0, 5.0]), 1.0);
        assert_eq!(smallest_share(&[30.0, 10.0, 20.0, 20.0]), 0.5);
        assert_eq!(smallest_share(&[80.0, 0.0, 0.0, 0.0]), 0.0);
        assert_eq!(smallest_share(&[0.0, 0.0]), 0.0);
    }

    #[test]
    fn percentiles_use_the_nearest_rank_and_need_enough_samples() {
        let percentiles = |count: u32| {
            let latency = Latency::of((1..=count).rev().map(f64::from).collect());
            (latency.p50, latency.p99)
        };
        assert_eq!(percentiles(0), (None, None));
        assert_eq!(percentiles(99), (Some(50.0), None));
        assert_eq!(percentiles(100), (Some(50.0), Some(99.0)));
        assert_eq!(percentiles(1_001), (Some(501.0), Some(991.0)));
    }

    #[test]
    fn numbers_are_rounded_and_grouped() {
        let formatted = [0.851, 123.4, 999.9, 123_456.0, 1_234_567.0].map(figure);
        assert_eq!(formatted, ["0.85", "123", "1,000", "123,456", "1,234,567"]);
    }

    #[test]
    fn the_median_is_in_the_middle() {
        let spread = Spread::of(&[3.0, 1.0, 9.0]).unwrap();
        assert_eq!((spread.median, spread.least, spread.most), (3.0, 1.0, 9.0));
        assert_eq!(Spread::of(&[1.0, 2.0]).unwrap().median, 1.5);
        assert_eq!(Spread::of(&[]), None);
    }

    #[test]
    fn a_spread_shows_what_differs() {
        let shown = |values: &[f64]| Spread::of(values).unwrap().to_string();
        assert_eq!(shown(&[1.0, 1.0]), "1");
        assert_eq!(shown(&[12.25, 1.0, 12345.6]), "12.2 (1–12,346)");
    }
}
