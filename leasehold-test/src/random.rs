//! Reproducible random numbers.

use std::hash::{BuildHasher, Hasher};
use std::time::Duration;

/// Returns `thorough` if `LEASEHOLD_THOROUGH=1`, and `default` otherwise.
#[must_use]
pub fn iterations(default: usize, thorough: usize) -> usize {
    match std::env::var("LEASEHOLD_THOROUGH").as_deref() {
        Ok("1") => thorough,
        _ => default,
    }
}

/// A seeded pseudorandom number generator (SplitMix64).
#[derive(Clone, Debug)]
pub struct Random(u64);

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
            Err(_) if std::env::var_os("SOAK").is_some() => {
                std::hash::RandomState::new().build_hasher().finish()
            }
            Err(_) => 1,
        };
        eprintln!("{what}: SEED={seed}");
        Self(seed)
    }

    /// Creates a generator with the given seed.
    #[must_use]
    pub fn fixed(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the seed that reproduces the rest of the sequence.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0
    }

    /// Returns the next number.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `low..high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.number() % (high - low)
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
        let index = self.number() % choices.len() as u64;
        &choices[usize::try_from(index).expect("index out of range")]
    }
}
