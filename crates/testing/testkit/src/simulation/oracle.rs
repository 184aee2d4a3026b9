//! The invariants that hold after every step, and those that hold after all faults were repaired.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{
    KeyId, KeyMaterialId, KeyState, MultiRegionKeyType, OriginType, Region, RotationType,
};
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::{CommandResult, KeyRecord, MultiRegion, Op};

use super::Violation;
use super::group::{Committed, Group};
use super::world::{UserKey, account};

/// The events of a run and the changes that were acknowledged to clients, as far as the invariants
/// need them.
#[derive(Default)]
pub(crate) struct Oracle {
    /// The Region that acted as the primary, by multi-Region key and epoch.
    primaries: BTreeMap<(KeyId, u64), Region>,
    /// Versions that have encrypted something.
    used: BTreeSet<(KeyId, KeyMaterialId)>,
    promised: BTreeMap<KeyId, AcknowledgedChanges>,
    periods: BTreeMap<KeyId, Periods>,
    /// Multi-Region keys that had a forced failover.
    forced: BTreeSet<KeyId>,
    present: BTreeSet<(KeyId, Region)>,
    /// Multi-Region keys that were deleted in at least one Region.
    reduced: BTreeSet<KeyId>,
    /// Regions into which material was imported. Its owner may have removed it since, which other
    /// Regions do not know.
    imported: BTreeSet<(KeyId, KeyMaterialId, Region)>,
}

/// Shared properties of a multi-Region key after the last committed change.
#[derive(Default)]
struct AcknowledgedChanges {
    on_demand: u32,
    versions: BTreeSet<KeyMaterialId>,
}

/// The periods of automatic rotation at each primary of a multi-Region key, in days, by epoch and
/// Region. The first period is the one that the primary took over; later ones were requested there.
/// After a forced failover, several primaries can act at once. Changes are ordered by the epoch of
/// their primary, not by the time of their commit.
type Periods = BTreeMap<(u64, Region), Vec<Option<u32>>>;

impl Oracle {
    /// Records that a client got a ciphertext of this version.
    pub(crate) fn encrypted(&mut self, key_id: KeyId, material_id: KeyMaterialId) {
        self.used.insert((key_id, material_id));
    }

    /// Records the changes that a committed command acknowledges to its caller.
    pub(crate) fn committed(&mut self, group: &Group, keys: &[UserKey], committed: &Committed) {
        if committed.outcome.is_err() || !committed.changed {
            return;
        }
        for key in keys {
            self.record_primary(group, key.id);
        }
        let promised =
            |oracle: &mut Self, key_id: KeyId, change: &dyn Fn(&mut AcknowledgedChanges)| {
                change(oracle.promised.entry(key_id).or_default());
            };
        match (&committed.command.op, &committed.outcome) {
            (Op::EnableKeyRotation { key_id, period_days }, _) => {
                self.set_period(group, *key_id, Some(*period_days));
            }
            (Op::DisableKeyRotation(key_id), _) => self.set_period(group, *key_id, None),
            (Op::RotateKey(rotate), Ok(CommandResult::Key(key))) => {
                promised(self, rotate.key_id, &|promised| {
                    let version = rotate
                        .material
                        .as_ref()
                        .map(|material| material.id)
                        .or(key.current_material);
                    // After a promotion, a rotation to the same imported material may be requested
                    // again. It counts only once.
                    let is_new = version.is_some_and(|id| promised.versions.insert(id));
                    promised.on_demand +=
                        u32::from(is_new && rotate.kind == RotationType::OnDemand);
                });
            }
            (Op::ImportMaterial(import), _) => {
                self.imported.insert((import.key_id, import.material.id, group.region.clone()));
            }
            (_, Ok(CommandResult::Promoted(keys))) => {
                self.forced
                    .extend(keys.iter().filter(|key| key.result.is_ok()).map(|key| key.key_id));
            }
            _ => {}
        }
    }

    /// Records a rotation period that was requested at a primary.
    fn set_period(&mut self, group: &Group, key_id: KeyId, period_days: Option<u32>) {
        let Some(set) = group.state().key(key_id).and_then(|key| key.multi_region.as_ref()) else {
            return;
        };
        let held = self
            .periods
            .entry(key_id)
            .or_default()
            .entry((set.epoch, group.region.clone()))
            .or_default();
        held.push(period_days);
    }

    /// Records the rotation period that a Region took over when it became the primary.
    fn record_primary(&mut self, group: &Group, key_id: KeyId) {
        if let Some(primary) = holder(group, key_id).filter(Holder::is_primary) {
            let periods = self.periods.entry(key_id).or_default();
            let held = periods.entry((primary.set.epoch, group.region.clone()));
            held.or_insert_with(|| vec![primary.period_days()]);
        }
    }

    /// Checks the invariants that hold after every step.
    pub(crate) fn check(&mut self, groups: &[Group], keys: &[UserKey]) -> Result<(), Violation> {
        keys.iter().try_for_each(|key| {
            let holders = holders(groups, key.id);
            self.record_regions(&holders, key.id);
            self.check_primaries(&holders, key.id)?;
            check_independent_properties(groups, key.id)?;
            self.check_versions(&holders, key.id)
        })
    }

    fn record_regions(&mut self, holders: &[Holder<'_>], key_id: KeyId) {
        let now: BTreeSet<_> =
            holders.iter().map(|holder| (key_id, holder.group.region.clone())).collect();
        if self
            .present
            .iter()
            .any(|(of, region)| *of == key_id && !now.contains(&(key_id, region.clone())))
        {
            self.reduced.insert(key_id);
        }
        self.present.extend(now);
    }

    /// Checks that there is at most one primary, and only one Region per epoch. After a forced
    /// failover there may be two, until the former primary gets the message.
    fn check_primaries(&mut self, holders: &[Holder<'_>], key_id: KeyId) -> Result<(), Violation> {
        if self.forced.contains(&key_id) {
            return Ok(());
        }
        let mut primaries = holders.iter().filter(|holder| holder.is_primary());
        if let (Some(one), Some(other)) = (primaries.next(), primaries.next()) {
            let what = format!(
                "{key_id} has one in {} and one in {}",
                one.group.region, other.group.region
            );
            return Err(Violation::new("one primary at most", what));
        }
        for primary in holders.iter().filter(|holder| holder.is_primary()) {
            let epoch = primary.set.epoch;
            let first = self
                .primaries
                .entry((key_id, epoch))
                .or_insert_with(|| primary.group.region.clone());
            if *first != primary.group.region {
                let what =
                    format!("{key_id}, epoch {epoch}: {first}, then {}", primary.group.region);
                return Err(Violation::new("one primary per epoch", what));
            }
        }
        Ok(())
    }

    /// Checks that every version that encrypts, or has encrypted, is in every Region where the key
    /// can be used.
    fn check_versions(&self, holders: &[Holder<'_>], key_id: KeyId) -> Result<(), Violation> {
        let made = |holder: &&Holder<'_>| holder.has_all_material();
        for encrypts in holders.iter().filter(made) {
            let Some(current) = encrypts.key.current_material else { continue };
            // Two Regions that are promoted at the same time have the same epoch. Each can create
            // new material before they reach each other, so that the other one cannot have it yet.
            // Therefore only keys with the same epoch and primary are compared.
            let side = |holder: &Holder<'_>| (holder.set.epoch, holder.set.primary.clone());
            let agrees = |holder: &&Holder<'_>| side(holder) == side(encrypts);
            let mut others = holders.iter().filter(made).filter(agrees);
            if let Some(decrypts) = others.find(|holder| !self.has_had(holder, current)) {
                let here = &encrypts.group.region;
                let there = &decrypts.group.region;
                let what = format!(
                    "{here} encrypts with {current} of {key_id}, which {there} does not have"
                );
                return Err(Violation::new("only confirmed material encrypts", what));
            }
        }
        if self.forced.contains(&key_id) {
            // A lost primary may use material that the others only get when it is back.
            return Ok(());
        }
        self.check_used(holders, key_id, &[])
    }

    /// Returns whether a Region has a version, or had it until the owner removed it.
    fn has_had(&self, holder: &Holder<'_>, material_id: KeyMaterialId) -> bool {
        let was_there = || (holder.key.key_id, material_id, holder.group.region.clone());
        holder.holds(material_id) || self.imported.contains(&was_there())
    }

    /// Checks that every version that has encrypted something is in every Region where the key can
    /// be used, except those listed as `lost`.
    fn check_used(
        &self,
        holders: &[Holder<'_>],
        key_id: KeyId,
        lost: &[&LostChangeKind],
    ) -> Result<(), Violation> {
        let lowest = (key_id, KeyMaterialId::from_bytes([0; 32]));
        for (_, used) in self.used.range(lowest..).take_while(|(of, _)| *of == key_id) {
            // Generated material of a lost rotation stays available for decryption. Imported
            // material must be imported again by its owner.
            let is_lost = |holder: &Holder<'_>| {
                !holder.is_generated() && lost.contains(&&LostChangeKind::Rotation(*used))
            };
            let lacks = |holder: &&Holder<'_>| {
                holder.is_usable() && !self.has_had(holder, *used) && !is_lost(holder)
            };
            if let Some(lacks) = holders.iter().find(lacks) {
                let what =
                    format!("{} can use {key_id}, but does not have {used}", lacks.group.region);
                return Err(Violation::new("every ciphertext can be decrypted", what));
            }
        }
        Ok(())
    }

    /// Checks the invariants that hold after all messages have arrived.
    pub(crate) fn check_converged(
        &self,
        groups: &[Group],
        keys: &[UserKey],
    ) -> Result<(), Violation> {
        for key in keys {
            let holders = holders(groups, key.id);
            if holders.is_empty() {
                continue; // never created, or deleted everywhere
            }
            let Some(primary) = holders.iter().find(|holder| holder.is_primary()) else {
                return Err(Violation::new(
                    "a primary exists at the end",
                    format!("{} has none", key.id),
                ));
            };
            let members: BTreeSet<&Region> =
                holders.iter().map(|holder| &holder.group.region).collect();
            if primary.set.regions().collect::<BTreeSet<_>>() != members {
                let what = format!(
                    "{}: the keys are in {members:?}, the primary has {:?}",
                    key.id, primary.set
                );
                return Err(Violation::new("all Regions agree at the end", what));
            }
            let is_forced = self.forced.contains(&key.id);
            for holder in &holders {
                // After a forced failover, some Regions may have a version that a lost primary
                // staged and that has encrypted nothing.
                let of = |holder: &Holder<'_>| {
                    if is_forced { primary.rotated_to() } else { holder.versions() }
                };
                let here = holder.shared(&of(holder));
                let there = primary.shared(&of(primary));
                if here != there
                    || matches!(holder.key.state, KeyState::Creating | KeyState::Updating)
                {
                    let names = (&holder.group.region, &primary.group.region);
                    let what = format!(
                        "{}: {names:?}: {:?}: {here:#?} and {there:#?}",
                        key.id, holder.key.state
                    );
                    return Err(Violation::new("all Regions agree at the end", what));
                }
            }
            if self.forced.contains(&key.id) && self.reduced.contains(&key.id) {
                // The key of a lost primary may have been deleted before the primary came back, so
                // that its changes never reached the other Regions.
                continue;
            }
            let changes = groups.iter().flat_map(|group| group.state().lost_changes());
            let lost: Vec<&LostChangeKind> = changes
                .filter(|change| change.key_id == key.id)
                .map(|change| &change.what)
                .collect();
            self.check_used(&holders, key.id, &lost)?;
            self.check_acknowledged_changes(primary, key.id, &lost)?;
        }
        check_identities(groups)
    }

    /// Checks that no acknowledged change is lost, except those that the Region of a fenced primary
    /// lists.
    fn check_acknowledged_changes(
        &self,
        primary: &Holder<'_>,
        key_id: KeyId,
        listed: &[&LostChangeKind],
    ) -> Result<(), Violation> {
        self.check_periods(primary, key_id, listed)?;
        let Some(promised) = self.promised.get(&key_id) else { return Ok(()) };
        let lost = |what: String| Err(lost(key_id, &what));
        let is_listed =
            |is_it: &dyn Fn(&LostChangeKind) -> bool| listed.iter().any(|what| is_it(what));
        let on_demand =
            primary.group.state().rotation(key_id).map_or(0, |rotation| rotation.on_demand);
        let is_rotation = |what: &&&LostChangeKind| {
            matches!(what, LostChangeKind::Rotation(_) | LostChangeKind::PendingRotation(_))
        };
        let lost_rotations =
            u32::try_from(listed.iter().filter(is_rotation).count()).unwrap_or(u32::MAX);
        if on_demand > promised.on_demand || promised.on_demand - on_demand > lost_rotations {
            return lost(format!("{on_demand} rotations on demand, not {}", promised.on_demand));
        }
        let is_kept = |version: &&KeyMaterialId| {
            // The owner of imported material may remove it.
            let is_here = primary.holds(**version) || !primary.is_generated();
            is_here || is_listed(&|what| *what == LostChangeKind::PendingRotation(**version))
        };
        match promised.versions.iter().find(|version| !is_kept(version)) {
            Some(version) => lost(format!("the version {version}")),
            None => Ok(()),
        }
    }

    /// Checks the rotation periods. The newest primary must have the last period that was requested
    /// there. The last period of each former primary must have been taken over by a newer primary,
    /// or be listed as lost.
    fn check_periods(
        &self,
        primary: &Holder<'_>,
        key_id: KeyId,
        listed: &[&LostChangeKind],
    ) -> Result<(), Violation> {
        let Some(periods) = self.periods.get(&key_id) else { return Ok(()) };
        let found = primary.period_days();
        let mut newer: BTreeSet<Option<u32>> = BTreeSet::from([found]);
        // A primary that only took a period over has acknowledged nothing, and excuses nothing.
        for ((epoch, region), held) in periods.iter().rev().filter(|(_, held)| held.len() > 1) {
            let last = held.last().copied().flatten();
            let is_newest = (*epoch, region) == (primary.set.epoch, &primary.group.region);
            let is_listed =
                !is_newest && listed.contains(&&LostChangeKind::AutomaticRotation(last));
            if !newer.contains(&last) && !is_listed {
                let what = format!(
                    "rotates every {found:?} days, not every {last:?} as in {region}, epoch \
                     {epoch}"
                );
                return Err(lost(key_id, &what));
            }
            newer.extend(held);
        }
        Ok(())
    }
}

fn lost(key_id: KeyId, what: &str) -> Violation {
    Violation::new("no acknowledged change is lost", format!("{key_id}: {what}"))
}

/// A primary or replica key with its Region.
struct Holder<'a> {
    group: &'a Group,
    key: &'a KeyRecord,
    set: &'a MultiRegion,
}

fn holder(group: &Group, key_id: KeyId) -> Option<Holder<'_>> {
    let key = group.state().key(key_id)?;
    Some(Holder { group, key, set: key.multi_region.as_ref()? })
}

fn holders(groups: &[Group], key_id: KeyId) -> Vec<Holder<'_>> {
    groups.iter().filter_map(|group| holder(group, key_id)).collect()
}

impl Holder<'_> {
    fn is_primary(&self) -> bool {
        self.set.role(&self.group.region) == MultiRegionKeyType::Primary
    }

    /// Returns whether the key can encrypt. The state `Updating` does not prove it, because
    /// imported material may be missing.
    fn is_usable(&self) -> bool {
        let is_complete = !self.group.state().lacks_imported_material(self.key);
        is_complete && matches!(self.key.state, KeyState::Enabled | KeyState::Updating)
    }

    /// Returns the period of automatic rotation in days; `None` if it is disabled.
    fn period_days(&self) -> Option<u32> {
        let rotation = self.group.state().rotation(self.key.key_id)?;
        rotation.automatic.map(|automatic| automatic.period_days)
    }

    fn is_generated(&self) -> bool {
        self.key.origin == OriginType::AwsKms
    }

    /// Returns whether the key has all material that it needs. Imported material may be missing
    /// because its owner has removed it.
    fn has_all_material(&self) -> bool {
        self.set.missing_materials.is_empty() && (self.is_generated() || self.is_usable())
    }

    fn holds(&self, material_id: KeyMaterialId) -> bool {
        self.group.state().material(self.key.key_id, material_id).is_some()
    }

    /// Returns the versions of generated material in this Region.
    fn versions(&self) -> Vec<KeyMaterialId> {
        let rows = self.group.state().materials_of(self.key.key_id).filter(|_| self.is_generated());
        rows.map(|row| row.material_id).collect()
    }

    /// Returns the versions of generated material that became current by a rotation.
    fn rotated_to(&self) -> Vec<KeyMaterialId> {
        let rows = self.group.state().versions_of(self.key.key_id).filter(|_| self.is_generated());
        rows.filter(|row| row.rotation.is_some()).map(|row| row.material_id).collect()
    }

    /// Returns the properties that must be equal in all Regions, with the bytes of `versions`, as
    /// texts.
    fn shared(&self, versions: &[KeyMaterialId]) -> Vec<String> {
        let state = self.group.state();
        let key_id = self.key.key_id;
        let rotation =
            state.rotation(key_id).map(|row| (row.automatic, row.on_demand, row.pending.is_some()));
        // Imported key material stays in the Region that has listed its rotation as lost.
        let is_undone = |id| {
            state
                .lost_changes()
                .any(|lost| (lost.key_id, &lost.what) == (key_id, &LostChangeKind::Rotation(id)))
        };
        let history = state
            .permanent_versions(key_id)
            .map(|row| (row.material_id, row.rotation))
            .filter(|(id, rotation)| rotation.is_some() || !is_undone(*id));
        let materials = versions.iter().map(|id| (id, self.group.keeper.open(state, key_id, *id)));
        vec![
            format!("{:?}", self.set),
            format!("{:?}", self.key.current_material),
            format!("{:?}", rotation.unwrap_or((None, 0, false))),
            format!("{:?}", history.collect::<Vec<_>>()),
            format!("{:?}", materials.collect::<Vec<_>>()),
        ]
    }
}

/// Checks that independent properties, such as tags and policies, stay in their Region.
fn check_independent_properties(groups: &[Group], key_id: KeyId) -> Result<(), Violation> {
    for group in groups {
        let Some(key) = group.state().key(key_id) else { continue };
        let own = format!("of {}", group.region);
        let tags =
            group.state().tags(key_id).into_iter().flat_map(BTreeMap::values).map(String::as_str);
        let texts = tags.chain(group.state().policy(key_id)).chain([key.description.as_str()]);
        if let Some(other) = texts.into_iter().find(|text| !text.starts_with(&own)) {
            let what = format!("{key_id} in {} is \"{other}\"", group.region);
            return Err(Violation::new("independent properties stay in their Region", what));
        }
    }
    Ok(())
}

/// Checks that all Regions have the same identities.
fn check_identities(groups: &[Group]) -> Result<(), Violation> {
    let rows = |group: &Group| {
        let identities = group.state().identities();
        let users: Vec<_> = identities.users(account(), None).cloned().collect();
        (identities.regions().cloned(), users)
    };
    let first = rows(&groups[0]);
    match groups.iter().find(|group| rows(group) != first) {
        Some(other) => {
            let what = format!("identities differ in {} and {}", groups[0].region, other.region);
            Err(Violation::new("all Regions agree at the end", what))
        }
        None => Ok(()),
    }
}
