//! Lists of limited length.

use serde::{Deserialize, Serialize};

/// Maximum number of rows of each kind that a status lists. Further rows are only counted.
pub const LISTED_MAX: usize = 100;

/// The total number of items, and the first [`LISTED_MAX`] of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Listed<T> {
    /// Total number of items.
    pub count: usize,
    /// The first items.
    pub first: Vec<T>,
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Self { count: 0, first: Vec::new() }
    }
}

impl<T> Listed<T> {
    /// Counts an item, and creates it only if the list has room for it.
    pub fn add(&mut self, item: impl FnOnce() -> T) {
        self.count += 1;
        if self.first.len() < LISTED_MAX {
            self.first.push(item());
        }
    }
}

impl<T> Listed<T> {
    /// Returns whether there are no items.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }
}
