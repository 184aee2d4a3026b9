//! The [`Term`] of a key set as one number: the generation in the upper 32 bits, and the number in
//! the lower ones.

use std::fmt;

use crate::records::ownership::Term;

/// An epoch of primacy. Its text form for operators is `generation.number`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch(pub u64);

impl Epoch {
    pub(crate) const fn of(term: &Term) -> Self {
        Self((term.generation as u64) << 32 | term.number as u64)
    }

    /// Returns the generation, which is 0 until the first forced failover.
    #[must_use]
    pub const fn generation(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// Returns the number of changes of the primary since the last forced failover. A new set
    /// starts with 1.
    #[must_use]
    pub const fn number(self) -> u32 {
        (self.0 & 0xffff_ffff) as u32
    }

    /// Returns the epoch after a planned change of the primary.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the first epoch of the next generation.
    #[must_use]
    pub const fn forced(self) -> Self {
        Self((self.generation().saturating_add(1) as u64) << 32)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.generation(), self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::Epoch;

    #[test]
    fn a_forced_failover_is_newer_than_any_hand_over_before_it() {
        let long_lived = Epoch(u64::from(u32::MAX));
        assert_eq!((long_lived.generation(), long_lived.number()), (0, u32::MAX));
        let forced = Epoch(7).forced();
        assert!(forced > long_lived);
        assert_eq!((forced.generation(), forced.number()), (1, 0));
        assert_eq!(forced.next(), Epoch((1 << 32) + 1));
        assert_eq!(forced.to_string(), "1.0");
        assert_eq!(forced.next().forced(), Epoch(2 << 32));
        assert_eq!(Epoch(u64::MAX).next(), Epoch(u64::MAX));
    }
}
