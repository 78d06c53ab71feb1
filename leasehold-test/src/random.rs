//! Reproducible random numbers.

use std::time::Duration;

use fastrand::Rng;

/// Returns `thorough` if `LEASEHOLD_THOROUGH=1`, and `default` otherwise.
#[must_use]
pub fn iterations(default: usize, thorough: usize) -> usize {
    match std::env::var("LEASEHOLD_THOROUGH").as_deref() {
        Ok("1") => thorough,
        _ => default,
    }
}

/// A seeded pseudorandom number generator.
#[derive(Clone, Debug)]
pub struct Random(Rng);

impl Random {
    /// Uses the seed in the environment variable `SEED`, and prints it. The default is a constant,
    /// or a fresh seed if `SOAK` is set.
    ///
    /// # Panics
    ///
    /// If `SEED` is not a number.
    #[must_use]
    pub fn seeded(what: &str) -> Self {
        let seed = match std::env::var("SEED") {
            Ok(text) => text.parse().expect("SEED must be a decimal number"),
            Err(_) if std::env::var_os("SOAK").is_some() => fastrand::u64(..),
            Err(_) => 1,
        };
        eprintln!("{what}: SEED={seed}");
        Self::fixed(seed)
    }

    /// Creates a generator with the given seed.
    #[must_use]
    pub fn fixed(seed: u64) -> Self {
        Self(Rng::with_seed(seed))
    }

    /// Returns the seed that reproduces the rest of the sequence.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.get_seed()
    }

    /// Returns the next number.
    pub fn number(&mut self) -> u64 {
        self.0.u64(..)
    }

    /// Returns a number in `low..high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        self.0.u64(low..high)
    }

    /// Returns a duration of at most `max`, with microsecond resolution.
    pub fn up_to(&mut self, max: Duration) -> Duration {
        let micros = u64::try_from(max.as_micros()).unwrap_or(u64::MAX - 1);
        Duration::from_micros(self.between(0, micros + 1))
    }

    /// Returns a random element of `choices`.
    ///
    /// # Panics
    ///
    /// If `choices` is empty.
    pub fn one_of<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        self.0.choice(choices).expect("there are no choices")
    }
}
