//! Every ciphertext decrypts wherever its key is usable.
//!
//! Users encrypt with every usable key all the time, and send the ciphertexts to every Region. No
//! member list is consulted. An enabled key may lack a version only in these cases:
//!
//! - Its Region has been restored, the Regions haven't agreed since, and the Region answers with a
//!   retryable error.
//! - No running Region has the version any more. [`crate::key_rows`] judges how it disappeared.
//! - The version is imported, and its owner has deleted it there or let it expire. Or the rotation
//!   to it may be undone, so that this key never asks for it.
//! - The rotation followed a takeover while some Region ran 0.4.0, which doesn't wait for replicas
//!   that only the replaced primary knows.

use std::collections::BTreeSet;

use meridian_model::KeyMaterialId;

use crate::key_rows::Rows;

#[derive(Clone, Default)]
pub(crate) struct Ciphertexts {
    /// The versions that have encrypted in any Region.
    versions: BTreeSet<KeyMaterialId>,
    /// The imported versions that their owner has withdrawn from a Region.
    withdrawn: BTreeSet<(usize, KeyMaterialId)>,
    /// The versions whose rotation has followed a takeover during an upgrade.
    pub(crate) of_old_release: BTreeSet<KeyMaterialId>,
    /// The Regions that were restored since the last agreement.
    pub(crate) restored: BTreeSet<usize>,
}

impl Ciphertexts {
    pub(crate) fn encrypt(&mut self, at: usize, before: Option<&Rows>, after: &Rows) {
        self.versions.extend(after.encrypting());
        let imported = before.filter(|rows| rows.is_imported()).into_iter();
        let gone =
            imported.flat_map(|rows| &rows.materials).filter(|id| !after.materials.contains(id));
        self.withdrawn.extend(gone.map(|id| (at, *id)));
    }

    pub(crate) fn retain(&mut self, is_kept: impl FnMut(&KeyMaterialId) -> bool) {
        self.versions.retain(is_kept);
    }

    /// Returns the versions that the usable key in `at` can't decrypt with.
    pub(crate) fn refused_by(&self, at: usize, rows: &Rows) -> impl Iterator<Item = KeyMaterialId> {
        self.versions.difference(&self.of_old_release).copied().filter(move |id| {
            rows.is_usable() && !rows.materials.contains(id) && !self.withdrawn.contains(&(at, *id))
        })
    }
}
