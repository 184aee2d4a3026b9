//! Small sets of Regions and of changes.

use std::fmt;

/// A Region, by its number.
pub type Region = u8;

/// A set of at most eight Regions or changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Set(u8);

impl Set {
    /// The empty set.
    pub const EMPTY: Self = Self(0);

    /// Returns whether the set contains `member`.
    #[must_use]
    pub const fn has(self, member: u8) -> bool {
        self.0 & (1 << member) != 0
    }

    /// Returns the set with `member` added.
    #[must_use]
    pub const fn with(self, member: u8) -> Self {
        Self(self.0 | (1 << member))
    }

    /// Returns the union of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the members that are not in `other`.
    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the members in ascending order.
    pub fn iter(self) -> impl Iterator<Item = u8> {
        (0..8).filter(move |member| self.has(*member))
    }
}

impl fmt::Debug for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
