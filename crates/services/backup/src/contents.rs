//! The state in an authentic backup, and the keys that open its secrets.

use std::collections::BTreeMap;

use meridian_crypto::{
    DomainKey, DomainKeyId, KeyMaterial, MaterialBinding, RandomError, RootKey, WrappedDomainKey,
};
use meridian_model::Timestamp;
use meridian_state::{KeyRecord, Later, MaterialRecord, RegionState};

use crate::{ReadError, Summary};

/// An opened backup.
#[derive(Debug)]
pub struct Contents {
    /// Header and checksum.
    pub summary: Summary,
    /// The state of the Region.
    pub state: RegionState,
    /// The root key of the Region.
    pub root_key: RootKey,
    domain_keys: BTreeMap<DomainKeyId, DomainKey>,
}

impl Contents {
    pub(crate) fn new(
        summary: Summary,
        state: RegionState,
        root_key: RootKey,
    ) -> Result<Self, ReadError> {
        let open = |wrapped: &WrappedDomainKey| {
            let key = root_key.unwrap(wrapped, state.region());
            key.map(|key| (wrapped.id, key)).map_err(|_| ReadError::DomainKey(wrapped.id))
        };
        let domain_keys =
            state.domain_keys().map(|wrapped| open(wrapped)).collect::<Result<_, _>>()?;
        Ok(Self { summary, state, root_key, domain_keys })
    }

    /// Adds what a restore to an earlier moment keeps of the `later` changes. Also returns
    /// descriptions of that.
    ///
    /// # Errors
    /// If a later domain key is damaged.
    pub fn keep_later(
        self,
        later: Later,
        now: Timestamp,
    ) -> Result<(Self, Vec<String>), ReadError> {
        let Self { summary, mut state, root_key, .. } = self;
        let kept = meridian_state::keep_later(&mut state, later, now);
        Ok((Self::new(summary, state, root_key)?, kept))
    }

    /// Opens one version of the material of a key.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn material(
        &self,
        key: &KeyRecord,
        row: &MaterialRecord,
    ) -> Result<KeyMaterial, ReadError> {
        let MaterialRecord { key_id, material_id, .. } = *row;
        let binding = MaterialBinding { account: key.account, key_id, material_id };
        let domain_key = self.domain_keys.get(&row.sealed.domain_key_id);
        let opened = domain_key.and_then(|domain_key| domain_key.open(&row.sealed, &binding).ok());
        opened.ok_or(ReadError::Material(key_id, material_id))
    }

    /// Opens all versions of the material of all keys, and returns their number.
    ///
    /// # Errors
    /// Names the first damaged one.
    pub fn check_materials(&self) -> Result<usize, ReadError> {
        let rows = self
            .state
            .keys()
            .flat_map(|key| self.state.materials_of(key.key_id).map(move |row| (key, row)));
        rows.map(|(key, row)| self.material(key, row).map(|_| 1)).sum()
    }

    /// Returns all domain keys, wrapped by another root key.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn domain_keys_under(
        &self,
        root_key: &RootKey,
    ) -> Result<Vec<WrappedDomainKey>, RandomError> {
        let region = self.state.region();
        let rows = self.state.domain_keys();
        rows.map(|row| root_key.wrap(&self.domain_keys[&row.id], region, row.created_at)).collect()
    }
}
