//! What a copy remembers of the agreements between Regions. Both ledgers use this to tell when
//! restores have taken the whole cluster back to a divergence that it had already settled.

use std::collections::BTreeSet;

#[derive(Clone)]
pub(crate) struct Lineage<Change> {
    /// The ledger's number of reconciliations when this history last agreed with the others.
    reconciliations: usize,
    /// Since then, an operator has set this history against the others.
    pub(crate) is_rival: bool,
    /// The changes that were at risk when the copy was saved.
    pub(crate) risks: BTreeSet<Change>,
}

impl<Change> Default for Lineage<Change> {
    fn default() -> Self {
        Self::agreed(0)
    }
}

impl<Change> Lineage<Change> {
    pub(crate) const fn agreed(reconciliations: usize) -> Self {
        Self { reconciliations, is_rival: false, risks: BTreeSet::new() }
    }
}

/// Returns the changes that are at risk again, if a rival is back and no copy remembers the
/// agreement that dealt with it.
pub(crate) fn revived_risks<'a, Change: Ord + 'a>(
    copies: impl Iterator<Item = &'a Lineage<Change>> + Clone,
    reconciliations: usize,
) -> Option<BTreeSet<&'a Change>> {
    let latest = copies.clone().map(|copy| copy.reconciliations).max()?;
    let newest = copies.filter(|copy| copy.reconciliations == latest);
    let is_forgotten = latest < reconciliations && newest.clone().any(|copy| copy.is_rival);
    is_forgotten.then(|| newest.flat_map(|copy| &copy.risks).collect())
}
