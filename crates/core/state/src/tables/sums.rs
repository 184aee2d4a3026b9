//! Sums of the digests of shared keys, by Region and bucket, and of identities.
//!
//! An index of the state, so that no command has to read all rows to compare them with another
//! Region.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdMap;
use meridian_model::{KeyId, KeyMaterialId, KeyState, OriginType, Region};
use serde::Serialize;

use crate::records::digests::BUCKETS;
use crate::records::identity_messages::IdentityMessage;
use crate::records::keys::{
    AutomaticRotation, KeyRecord, MultiRegion, ReplicaStatus, Rotated, created,
};
use crate::records::ownership::Rank;
use crate::records::rows::IdentityRow;
use crate::tables::region_state::RegionState;

/// Properties that all keys of a set have in common.
#[derive(Serialize)]
struct Shared<'a> {
    epoch: u64,
    primary: &'a Region,
    replicas: BTreeSet<&'a Region>,
    current_material: Option<KeyMaterialId>,
    automatic: Option<AutomaticRotation>,
    on_demand: u32,
    pending: Option<(KeyMaterialId, Option<Rotated>)>,
    versions: BTreeMap<KeyMaterialId, Option<Rotated>>,
    /// For each current, former and pending version: true if its material is here. Empty for
    /// imported material, which is not shared.
    held: Vec<(KeyMaterialId, bool)>,
    /// Versions that have not arrived yet; empty for a primary.
    missing: &'a BTreeSet<KeyMaterialId>,
}

/// Returns the digest of the shared properties of a key of this Region.
pub(crate) fn digest(state: &RegionState, key: &KeyRecord, set: &MultiRegion) -> u64 {
    let rotation = state.rotation(key.key_id);
    let pending = rotation.and_then(|rotation| rotation.pending.as_ref());
    let rotated = state.versions_of(key.key_id).filter(|version| version.rotation.is_some());
    let is_generated = key.origin != OriginType::External;
    let held = named_versions(state, key).into_iter().filter(|_| is_generated);
    fingerprint(&Shared {
        epoch: set.epoch,
        primary: &set.primary,
        replicas: created(set).collect(),
        current_material: key.current_material,
        automatic: rotation.and_then(|rotation| rotation.automatic),
        on_demand: rotation.map_or(0, |rotation| rotation.on_demand),
        pending: pending.map(|pending| (pending.material_id, pending.started)),
        held: held.map(|id| (id, state.material(key.key_id, id).is_some())).collect(),
        missing: &set.missing_materials,
        versions: rotated.map(|version| (version.material_id, version.rotation)).collect(),
    })
}

/// Returns the versions that a key has or is about to get: former versions, the current one and the
/// pending one.
pub(crate) fn named_versions(state: &RegionState, key: &KeyRecord) -> BTreeSet<KeyMaterialId> {
    let rotated = state
        .versions_of(key.key_id)
        .filter(|version| version.rotation.is_some())
        .map(|version| version.material_id);
    rotated.chain(key.current_material).chain(state.pending_version(key.key_id)).collect()
}

/// Returns the FNV-1a hash of the postcard form, mixed so that sums of different hashes differ as
/// well. It detects errors, not attacks: an attacker who can change a row can also change its hash.
fn fingerprint(value: &impl Serialize) -> u64 {
    let Fnv(hash) = postcard::to_extend(value, Fnv(0xcbf2_9ce4_8422_2325))
        .expect("postcard can encode all shared properties");
    let mixed = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// The FNV-1a hash of the bytes so far. Implements [`Extend`], so that the encoded bytes are not
/// stored.
struct Fnv(u64);

impl Extend<u8> for Fnv {
    fn extend<T: IntoIterator<Item = u8>>(&mut self, bytes: T) {
        let add =
            |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        self.0 = bytes.into_iter().fold(self.0, add);
    }
}

/// Returns the bucket of a key: one of the random bytes of its ID.
pub(crate) fn bucket_of(key_id: KeyId) -> u8 {
    key_id.to_bytes()[16]
}

/// Sums of the hashes of the keys that this Region shares with others, by Region and bucket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sums {
    /// Sums of the primaries of this Region, by the Region of each replica.
    pub(crate) primaries: OrdMap<(Region, u8), u64>,
    /// Sums of the replicas of this Region, by the Region of their primary.
    pub(crate) replicas: OrdMap<(Region, u8), u64>,
    /// Sums of the primaries of this Region, by the Region of each reserved replica.
    pub(crate) reserved: OrdMap<Region, u64>,
    /// The number of keys that offer their role to another Region.
    pub(crate) handing_over: usize,
}

/// Contribution of one key to [`Sums`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    is_primary: bool,
    is_handing_over: bool,
    with: Vec<Region>,
    reserved: Vec<Region>,
    bucket: u8,
    fingerprint: u64,
}

/// Returns the contribution of a key; `None` if it does not exist or is a single-Region key.
pub(crate) fn part_of(state: &RegionState, key_id: KeyId) -> Option<Part> {
    let key = state.key(key_id)?;
    let set = key.multi_region.as_ref()?;
    let is_primary = &set.primary == state.region();
    let with = if is_primary { created(set).cloned().collect() } else { vec![set.primary.clone()] };
    let fingerprint = fingerprint(&(key_id, digest(state, key, set)));
    let reserved = set.replicas.iter().filter(|(_, status)| **status == ReplicaStatus::Reserved);
    Some(Part {
        is_primary,
        is_handing_over: key.state == KeyState::Updating,
        with,
        reserved: reserved.filter(|_| is_primary).map(|(region, _)| region.clone()).collect(),
        bucket: bucket_of(key_id),
        fingerprint,
    })
}

impl Sums {
    /// Replaces the former contribution of a key with the new one.
    pub(crate) fn replace(&mut self, former: Option<&Part>, now: Option<&Part>) {
        if let Some(former) = former {
            self.add(former, former.fingerprint.wrapping_neg());
            self.handing_over -= usize::from(former.is_handing_over);
        }
        if let Some(now) = now {
            self.add(now, now.fingerprint);
            self.handing_over += usize::from(now.is_handing_over);
        }
    }

    fn add(&mut self, part: &Part, fingerprint: u64) {
        let sums = if part.is_primary { &mut self.primaries } else { &mut self.replicas };
        for region in &part.with {
            let sum = sums.entry((region.clone(), part.bucket)).or_default();
            *sum = sum.wrapping_add(fingerprint);
        }
        for region in &part.reserved {
            let sum = self.reserved.entry(region.clone()).or_default();
            *sum = sum.wrapping_add(fingerprint);
        }
    }

    /// Returns the sum of the primaries of this Region that have or will have a replica in `to`.
    pub(crate) fn of_primaries(&self, to: &Region) -> u64 {
        let reserved = self.reserved.get(to).copied().unwrap_or_default();
        buckets(&self.primaries, to).into_iter().fold(reserved, u64::wrapping_add)
    }

    /// Returns the sum of the replicas of this Region whose primary is in `from`.
    pub(crate) fn of_replicas(&self, from: &Region) -> u64 {
        buckets(&self.replicas, from).into_iter().fold(0, u64::wrapping_add)
    }
}

/// Returns the digest of all identities and of the generation of their home, if that is `home`;
/// otherwise 0.
pub(crate) fn of_home(state: &RegionState, home: &Region) -> u64 {
    if !state.identities().is_home(home) {
        return 0;
    }
    if let Some(record) = state.identity_record() {
        return of_identities_at(state, &record.rank);
    }
    fingerprint(&(state.next_home_generation(), state.identities().sums.total()))
}

/// Returns the same for the present rows under `rank`.
pub(crate) fn of_identities_at(state: &RegionState, rank: &Rank) -> u64 {
    fingerprint(&(rank, state.identities().sums.total()))
}

/// Returns the sums for one Region, one per bucket.
pub(crate) fn buckets(sums: &OrdMap<(Region, u8), u64>, with: &Region) -> Vec<u64> {
    let mut all = vec![0; BUCKETS];
    for ((_, bucket), sum) in sums.range((with.clone(), 0)..=(with.clone(), u8::MAX)) {
        all[usize::from(*bucket)] = *sum;
    }
    all
}

/// Returns the digest of the identities that Regions of all versions have.
pub(crate) fn identities(state: &RegionState) -> u64 {
    state.identities().sums.known_to_all
}

/// Returns the digest of the other identities.
pub(crate) fn newer_identities(state: &RegionState) -> u64 {
    state.identities().sums.newer
}

/// Sums of the hashes of the identities that Regions share.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IdentitySums {
    known_to_all: u64,
    newer: u64,
}

impl IdentitySums {
    /// Adds a row, or removes it.
    pub(super) fn count(&mut self, row: &IdentityRow, is_added: bool) {
        if matches!(row, IdentityRow::Regions(_)) {
            return;
        }
        let sum = if row.id().is_known_to_all() { &mut self.known_to_all } else { &mut self.newer };
        let hash = fingerprint(&IdentityMessage::about(row));
        *sum = if is_added { sum.wrapping_add(hash) } else { sum.wrapping_sub(hash) };
    }

    const fn total(self) -> u64 {
        self.known_to_all.wrapping_add(self.newer)
    }
}
