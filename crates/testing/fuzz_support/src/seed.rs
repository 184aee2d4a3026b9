//! The seed of all random choices of a test.

use std::fmt;

/// The default seed.
const DEFAULT: u64 = 0x4d45_5249_4449_414e;
/// Environment variable with the seed, to repeat a run.
const VARIABLE: &str = "MERIDIAN_SEED";

/// A pseudorandom number generator (SplitMix64, by Steele, Lea and Flood, 2014).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seed(u64);

impl Seed {
    /// Creates a generator with the seed `number`.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Creates a generator with the hexadecimal seed in `MERIDIAN_SEED`, or with a fixed default.
    ///
    /// # Panics
    /// If the variable is not a hexadecimal number.
    #[must_use]
    pub fn from_environment() -> Self {
        let Ok(text) = std::env::var(VARIABLE) else { return Self(DEFAULT) };
        let number = u64::from_str_radix(text.trim_start_matches("0x"), 16);
        Self(
            number.unwrap_or_else(|_| {
                panic!("{VARIABLE} is {text}, which is not a hexadecimal number")
            }),
        )
    }

    /// Returns the next number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns the next number, reduced to less than `bound`.
    ///
    /// # Panics
    /// If `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.draw() % bound
    }

    /// Returns one of `choices`.
    ///
    /// # Panics
    /// If `choices` is empty.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        let count = u64::try_from(choices.len()).expect("a slice is shorter than 2^64");
        let index = usize::try_from(self.below(count)).expect("the index of a slice");
        &choices[index]
    }

    /// Creates an independent generator for `name`, which follows from this one.
    #[must_use]
    pub fn derive(self, name: &str) -> Self {
        // FNV-1a, because it is short and gives the same result in every build.
        let mixed = name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        let mut seed = Self(self.0 ^ mixed);
        Self(seed.draw())
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VARIABLE}={:#x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_published_sequence() {
        let mut seed = Seed::new(1_234_567);
        // From the reference implementation by Sebastiano Vigna.
        assert_eq!(
            [seed.draw(), seed.draw()],
            [6_457_827_717_110_365_317, 3_203_168_211_198_807_973]
        );
    }

    #[test]
    fn names_have_sequences_of_their_own() {
        let seed = Seed::new(7);
        assert_eq!(seed.derive("a").draw(), seed.derive("a").draw());
        assert_ne!(seed.derive("a").draw(), seed.derive("b").draw());
    }
}
