//! Sets of the conditions of one pattern, with one bit for each condition.

use crate::limits::PATTERN_CHARS_MAX;

/// A set of indexes of conditions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConditionSet([u64; WORDS]);

impl ConditionSet {
    /// Adds an index, which must be below [`CONDITIONS_MAX`].
    pub(super) fn insert(&mut self, index: usize) {
        self.0[index / 64] |= 1 << (index % 64);
    }

    pub(super) fn union(self, other: Self) -> Self {
        self.combine(other, |left, right| left | right)
    }

    pub(super) fn intersection(self, other: Self) -> Self {
        self.combine(other, |left, right| left & right)
    }

    pub(super) fn without(self, other: Self) -> Self {
        self.combine(other, |left, right| left & !right)
    }

    pub(super) fn len(self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == [0; WORDS]
    }

    fn combine(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self(std::array::from_fn(|word| operation(self.0[word], other.0[word])))
    }
}

/// No pattern has more conditions, because each needs this text and a separator before it.
const CONDITIONS_MAX: usize = PATTERN_CHARS_MAX / r#","":[0]"#.len();

const WORDS: usize = CONDITIONS_MAX.div_ceil(64);
