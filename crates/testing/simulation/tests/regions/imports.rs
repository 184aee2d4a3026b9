//! The workload for imported key material, which its owner has to bring to each Region.

use meridian_fuzz_support::Seed;
use meridian_model::time::days;
use meridian_model::{KeyId, KeyMaterialId, OriginType};
use meridian_state::Op;
use meridian_state::records::command::{ImportKind, ImportMaterial, NewMaterial};

use crate::users::material;
use crate::world::{World, choose};

impl World {
    pub(crate) fn create_imported_key(&mut self, at: usize) {
        if let Some(key_id) = self.create_key_from(at, OriginType::External) {
            self.imported.insert(key_id);
            self.import_new(at, key_id);
        }
    }

    pub(crate) fn step_of_imports(&mut self, seed: &mut Seed) {
        let Some(key_id) = choose(seed, self.imported.iter().copied()) else { return };
        let Some(at) = choose(seed, self.holders(key_id)) else { return };
        let primary = choose(seed, self.primaries(key_id).into_iter()).unwrap_or(at);
        let Some(version) = choose(seed, self.versions(at, key_id).into_iter()) else { return };
        match seed.below(32) {
            0..4 => self.import_new(primary, key_id),
            4..16 => self.import_missing(at, key_id),
            16..20 => self.rotate(primary, key_id),
            20 => {
                let op = Op::DeleteImportedMaterial { key_id, material_id: Some(version) };
                self.propose(at, format!("deletes the material {version}"), op);
            }
            21 => {
                let valid_to = Some(self.now.plus(days(2)));
                self.import(
                    at,
                    ImportMaterial { valid_to, ..import_of(key_id, material(version)) },
                );
            }
            _ => {}
        }
    }

    pub(crate) fn import_new(&mut self, at: usize, key_id: KeyId) {
        let import = import_of(key_id, self.new_material());
        self.import(at, ImportMaterial { kind: Some(ImportKind::New), ..import });
    }

    pub(crate) fn import_missing(&mut self, at: usize, key_id: KeyId) {
        for version in self.versions(at, key_id) {
            if self.groups[at].material(key_id, version).is_none() {
                self.import(at, import_of(key_id, material(version)));
            }
        }
    }

    /// Returns the versions that a user sees in this Region.
    fn versions(&self, at: usize, key_id: KeyId) -> Vec<KeyMaterialId> {
        let state = &self.groups[at];
        let permanent = state.permanent_versions(key_id).map(|row| row.material_id);
        permanent.chain(state.pending_version(key_id)).collect()
    }

    fn import(&mut self, at: usize, import: ImportMaterial) {
        let what = format!("imports {} into {}", import.material.id, import.key_id);
        self.propose(at, what, Op::ImportMaterial(import));
    }
}

pub(crate) const fn import_of(key_id: KeyId, material: NewMaterial) -> ImportMaterial {
    let kind = Some(ImportKind::Existing);
    ImportMaterial { key_id, material, kind, description: None, valid_to: None }
}
