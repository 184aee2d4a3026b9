//! The state of a Region. It consists of persistent maps, so a clone is cheap and readers need no
//! lock.
//!
//! Rows are in tables. Indexes are derived from the rows, also when a snapshot is loaded.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdSet;
use imbl::ordmap::DiffItem;
use meridian_crypto::{DomainKeyId, WrappedDomainKey};
use meridian_model::{
    AccountId, AliasName, KeyArn, KeyId, KeyMaterialId, Partition, Region, Timestamp,
};
use meridian_policy::StoredPolicy;

use crate::records::command::DecodeError;
use crate::records::identities::ForcedHome;
use crate::records::keys::{AliasRecord, KeyRecord, MaterialRecord, RotationRecord, VersionRecord};
use crate::records::links::{LinkCursor, LinkHealth, OutboxRow};
use crate::records::lost_changes::{LostChange, LostIdentityChange, PrimacyNote};
use crate::records::ownership::CONVERTED_FORMAT;
use crate::records::resync::ResyncProgress;
use crate::records::rows::{Change, Row, RowId, row_checksum};
use crate::records::signed_promotions::{Role, SignedPromotions};
use crate::records::usage::UsageRecord;
use crate::tables::grants::GrantTable;
use crate::tables::identities::IdentityTable;
use crate::tables::schedule::{Due, due_of};
use crate::tables::storage::RegionTables;
use crate::tables::stored_bytes::StoredBytes;
use crate::tables::sums::{self, Sums};

/// Version of commands and rows in a Region that has no row for it.
const FIRST_FORMAT: u8 = 4;

/// State of a Region after all commands that a node has applied.
#[derive(Clone, Debug)]
pub struct RegionState {
    pub(super) region: Region,
    partition: Partition,
    pub(super) tables: RegionTables,
    // Indexes over several tables.
    schedule: OrdSet<(Timestamp, Due)>,
    sums: Sums,
    pub(super) stored_bytes: StoredBytes,
}

impl RegionState {
    /// Returns the state of a new Region.
    #[must_use]
    pub fn new(region: Region, partition: Partition) -> Self {
        Self {
            region,
            partition,
            tables: RegionTables::default(),
            schedule: OrdSet::new(),
            sums: Sums::default(),
            stored_bytes: StoredBytes::default(),
        }
    }

    /// Returns the state that consists of `rows`. Each row is an id and a value, as in
    /// [`RegionState::rows`].
    ///
    /// # Errors
    /// If a row is damaged or of a version that this build does not know.
    pub fn from_rows<I, B>(
        region: Region,
        partition: Partition,
        rows: I,
    ) -> Result<Self, DecodeError>
    where
        I: IntoIterator<Item = (B, B)>,
        B: AsRef<[u8]>,
    {
        let mut state = Self::new(region, partition);
        for (id, value) in rows {
            state.commit(Change::Put(Row::decode(id.as_ref(), value.as_ref())?));
        }
        Ok(state)
    }

    /// Returns the rows for a snapshot, in the order of tables and ids.
    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + '_ {
        self.tables.rows().map(|row| (row.id().encode(), row.encode()))
    }

    /// Returns the sum of the checksums of all rows, for which it reads them all. Each command
    /// reports its effect on this sum in [`crate::Applied::checksum_change`].
    #[must_use]
    pub fn checksum(&self) -> u64 {
        self.rows().fold(0, |sum, (id, value)| sum.wrapping_add(row_checksum(&id, &value)))
    }

    /// Returns the encoded value of the row that `change` replaces or deletes.
    pub(crate) fn replaced_by(&self, change: &Change) -> Option<Vec<u8>> {
        let row = match change {
            Change::Put(row) => self.tables.get(&row.id()),
            Change::Delete(id) => self.tables.get(id),
        };
        row.map(|row| row.encode())
    }

    /// Returns the name of the Region.
    #[must_use]
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// Returns the partition of the Region.
    #[must_use]
    pub fn partition(&self) -> Partition {
        self.partition
    }

    /// Returns the latest time of any command.
    #[must_use]
    pub fn clock(&self) -> Timestamp {
        self.tables.meta.clock
    }

    /// Returns the storage format.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.tables.format.unwrap_or(FIRST_FORMAT)
    }

    /// Returns whether no new command would be decided by the rules of an old release. Version
    /// 0.4.0 has the same rules as this one once it has ownership records.
    #[must_use]
    pub fn is_converted(&self) -> bool {
        self.has_rules_of_format_16()
            || (self.has_set_records() && self.identity_record().is_some())
    }

    /// Returns whether commands follow the rules of format 16, which has no fallback to the
    /// `legacy` modules.
    pub(crate) fn has_rules_of_format_16(&self) -> bool {
        self.format() >= CONVERTED_FORMAT
    }

    /// Returns whether commands follow the rules of format 5. Rules depend on the format of the
    /// Region and not on the program, so that all nodes apply a command in the same way, also when
    /// they read an old log again.
    pub(crate) fn has_rules_of_format_5(&self) -> bool {
        self.format() >= 5
    }

    /// Returns whether commands follow the rules of format 6. From then on, only members of a
    /// multi-Region set can send messages about it.
    pub(crate) fn has_rules_of_format_6(&self) -> bool {
        self.format() >= 6
    }

    /// Returns whether `account` can get its first administrator: it has no users and never had
    /// one.
    #[must_use]
    pub fn lacks_administrator(&self, account: AccountId) -> bool {
        !self.tables.emptied_accounts.contains(&account)
            && self.tables.identities.users(account, None).next().is_none()
    }

    /// Returns whether forced changes of other Regions need the signature of an operator.
    #[must_use]
    pub fn requires_signed_promotions(&self) -> bool {
        self.tables.signed_promotions_required.is_some()
    }

    /// Returns whether a third Region has named the primary of a key, and the primary has not
    /// announced the rotation settings yet.
    pub(crate) fn awaits_rotation_settings(&self, key_id: KeyId) -> bool {
        self.tables.rotation_awaited.contains(&key_id)
    }

    /// Returns whether `region` belongs to the cluster. Returns true for every Region until this
    /// one has received the list of Regions.
    #[must_use]
    pub fn is_region(&self, region: &Region) -> bool {
        self.identities().regions().is_none_or(|known| known.regions.contains(region))
    }

    /// Returns the signed promotions for a role.
    #[must_use]
    pub fn signed_promotions(&self, role: Role) -> Option<&Arc<SignedPromotions>> {
        self.tables.signed_promotions.get(&role)
    }

    /// Returns the end of the time in which nothing is deleted or expires. It may be in the
    /// past.
    pub(crate) fn deletion_hold(&self) -> Option<Timestamp> {
        self.tables.deletion_hold
    }

    /// Returns a key.
    #[must_use]
    pub fn key(&self, key_id: KeyId) -> Option<&Arc<KeyRecord>> {
        self.tables.keys.rows.get(&key_id)
    }

    /// Returns the ARN of a key of this Region.
    #[must_use]
    pub fn key_arn(&self, key: &KeyRecord) -> KeyArn {
        KeyArn {
            partition: self.partition,
            region: self.region.clone(),
            account: key.account,
            key_id: key.key_id,
        }
    }

    /// Returns the number of customer managed keys of `account` in this Region, in all key states.
    #[must_use]
    pub fn key_count(&self, account: AccountId) -> usize {
        let all = self.tables.keys.counts.get(&account).copied().unwrap_or_default();
        all.saturating_sub(self.managed_key_count(account))
    }

    /// Returns whether the key is an AWS managed key.
    #[must_use]
    pub fn is_managed_key(&self, key_id: KeyId) -> bool {
        self.tables.managed_keys.contains(&key_id)
    }

    /// Returns the number of AWS managed keys of `account`. Each of them has one reserved alias.
    fn managed_key_count(&self, account: AccountId) -> usize {
        // `-` is the lowest character in the name of an alias.
        let before = "alias/aws/-".parse().expect("a valid name");
        let aliases = self.aliases_in(account, Some(&before));
        aliases.take_while(|alias| alias.name.is_reserved()).count()
    }

    /// Returns the keys of `account` after `after`, in the order of their ids.
    pub fn keys_of(
        &self,
        account: AccountId,
        after: Option<KeyId>,
    ) -> impl Iterator<Item = KeyId> + '_ {
        let lowest = KeyId::from_bytes([0; 17]).expect("kind byte 0 is known");
        let start = after.map_or(Bound::Included((account, lowest)), |key_id| {
            Bound::Excluded((account, key_id))
        });
        self.tables
            .keys
            .by_account
            .range((start, Bound::Unbounded))
            .take_while(move |(owner, _)| *owner == account)
            .map(|(_, key_id)| *key_id)
    }

    /// Returns the number of keys in the Region.
    #[must_use]
    pub fn total_keys(&self) -> usize {
        self.tables.keys.rows.len()
    }

    /// Returns all keys of the Region, in the order of their ids.
    pub fn keys(&self) -> impl Iterator<Item = &Arc<KeyRecord>> + '_ {
        self.tables.keys.rows.values()
    }

    /// Returns the keys that differ between `before` and this state, each in both versions, but not
    /// the keys that exist in only one of them. If one state was made from the other, only changed
    /// rows are read.
    pub fn keys_changed_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = (&'a Arc<KeyRecord>, &'a Arc<KeyRecord>)> + 'a {
        before.tables.keys.rows.diff(&self.tables.keys.rows).filter_map(|item| match item {
            DiffItem::Update { old: (_, old), new: (_, new) } => Some((old, new)),
            DiffItem::Add(..) | DiffItem::Remove(..) => None,
        })
    }

    /// Returns a version of the material of a key.
    #[must_use]
    pub fn material(
        &self,
        key_id: KeyId,
        material_id: KeyMaterialId,
    ) -> Option<&Arc<MaterialRecord>> {
        self.tables.materials.get(&(key_id, material_id))
    }

    /// Returns all versions of the material of a key that this Region has.
    pub fn materials_of(&self, key_id: KeyId) -> impl Iterator<Item = &Arc<MaterialRecord>> + '_ {
        let start = (key_id, KeyMaterialId::from_bytes([0; 32]));
        self.tables
            .materials
            .range(start..)
            .take_while(move |((owner, _), _)| *owner == key_id)
            .map(|(_, row)| row)
    }

    /// Returns an alias.
    #[must_use]
    pub fn alias(&self, account: AccountId, name: &AliasName) -> Option<&Arc<AliasRecord>> {
        self.tables.aliases.rows.get(&(account, name.clone()))
    }

    /// Returns the ARN of an alias of this Region.
    #[must_use]
    pub fn alias_arn(&self, account: AccountId, name: &AliasName) -> String {
        name.arn(self.partition, &self.region, account)
    }

    /// Returns the aliases of `account` after `after`, in the order of their names.
    pub fn aliases_in(
        &self,
        account: AccountId,
        after: Option<&AliasName>,
    ) -> impl Iterator<Item = &Arc<AliasRecord>> + '_ {
        // `-` is the lowest character in the name of an alias.
        let lowest = || "alias/-".parse().expect("a valid name");
        let start = match after {
            Some(name) => Bound::Excluded((account, name.clone())),
            None => Bound::Included((account, lowest())),
        };
        self.tables
            .aliases
            .rows
            .range((start, Bound::Unbounded))
            .take_while(move |((owner, _), _)| *owner == account)
            .map(|(_, row)| row)
    }

    /// Returns the aliases of a key, in the order of their names.
    pub fn aliases_of(&self, key_id: KeyId) -> impl Iterator<Item = &Arc<AliasRecord>> + '_ {
        let start = (key_id, "alias/-".parse().expect("a valid name"));
        self.tables
            .aliases
            .by_key
            .range(start..)
            .take_while(move |((target, _), _)| *target == key_id)
            .filter_map(|((_, name), account)| self.alias(*account, name))
    }

    /// Returns the tags of a key; `None` if it has none.
    #[must_use]
    pub fn tags(&self, key_id: KeyId) -> Option<&BTreeMap<String, String>> {
        self.tables.tags.get(&key_id).map(|row| &row.tags)
    }

    /// Returns the text of the policy of a key; `None` if it has the default policy.
    #[must_use]
    pub fn policy(&self, key_id: KeyId) -> Option<&str> {
        self.key_policy(key_id).map(StoredPolicy::text)
    }

    /// Returns the policy of a key with its compiled form; `None` if it has the default policy.
    #[must_use]
    pub fn key_policy(&self, key_id: KeyId) -> Option<&StoredPolicy> {
        self.tables.policies.get(&key_id).map(|row| &row.policy)
    }

    /// Returns the grants of all keys.
    #[must_use]
    pub fn grants(&self) -> &GrantTable {
        &self.tables.grants
    }

    /// Returns the start of the period for which last uses are known; `None` until tracking
    /// begins.
    #[must_use]
    pub fn usage_tracked_since(&self) -> Option<Timestamp> {
        self.tables.usage_tracked_since
    }

    /// Returns the last use of a key in that period.
    #[must_use]
    pub fn last_use(&self, key_id: KeyId) -> Option<&Arc<UsageRecord>> {
        self.tables.last_uses.get(&key_id)
    }

    /// Returns users, groups and roles, and their policies and access keys.
    #[must_use]
    pub fn identities(&self) -> &IdentityTable {
        &self.tables.identities
    }

    /// Returns a domain key.
    #[must_use]
    pub fn domain_key(&self, id: DomainKeyId) -> Option<&Arc<WrappedDomainKey>> {
        self.tables.domain_keys.rows.get(&id)
    }

    /// Returns the domain key that seals new material.
    #[must_use]
    pub fn newest_domain_key(&self) -> Option<&Arc<WrappedDomainKey>> {
        self.tables.domain_keys.newest.as_ref()
    }

    /// Returns the messages that wait for `to`, oldest first.
    pub fn outbox_for(&self, to: &Region) -> impl Iterator<Item = &Arc<OutboxRow>> + '_ {
        self.outbox_after(to, 0)
    }

    /// Returns the messages that wait for `to` and have a sequence number above `after`, oldest
    /// first.
    pub fn outbox_after(
        &self,
        to: &Region,
        after: u64,
    ) -> impl Iterator<Item = &Arc<OutboxRow>> + '_ {
        let to = to.clone();
        self.tables
            .outbox
            .range((Bound::Excluded((to.clone(), after)), Bound::Unbounded))
            .take_while(move |((region, _), _)| *region == to)
            .map(|(_, row)| row)
    }

    /// Returns the positions of the link with `region`.
    #[must_use]
    pub fn cursor(&self, region: &Region) -> LinkCursor {
        self.tables.cursors.get(region).map(|(_, cursor)| cursor.clone()).unwrap_or_default()
    }

    /// Returns the rotation and import of a version of the material of a key.
    #[must_use]
    pub fn version(
        &self,
        key_id: KeyId,
        material_id: KeyMaterialId,
    ) -> Option<&Arc<VersionRecord>> {
        self.tables.versions.get(&(key_id, material_id))
    }

    /// Returns the rotations and imports of all versions of the material of a key, in the order of
    /// their ids.
    pub fn versions_of(&self, key_id: KeyId) -> impl Iterator<Item = &Arc<VersionRecord>> + '_ {
        let start = (key_id, KeyMaterialId::from_bytes([0; 32]));
        self.tables
            .versions
            .range(start..)
            .take_while(move |((owner, _), _)| *owner == key_id)
            .map(|(_, row)| row)
    }

    /// Returns the rotation settings of a key; `None` if it was never rotated and has no automatic
    /// rotation.
    #[must_use]
    pub fn rotation(&self, key_id: KeyId) -> Option<&Arc<RotationRecord>> {
        self.tables.rotations.get(&key_id)
    }

    /// Returns the scheduled work that is due at `now`, in the order of its times.
    pub fn due(&self, now: Timestamp) -> impl Iterator<Item = Due> + '_ {
        self.schedule.iter().take_while(move |(at, _)| *at <= now).map(|(_, due)| *due)
    }

    /// Returns the times at which imported material expires, with its keys, in the order of the
    /// times.
    pub fn expiries(&self) -> impl Iterator<Item = (Timestamp, KeyId)> + '_ {
        self.schedule.iter().filter_map(|(at, due)| match due {
            Due::Expiry(key_id, _) => Some((*at, *key_id)),
            _ => None,
        })
    }

    /// Returns the time of the next scheduled work; `None` if there is none.
    #[must_use]
    pub fn next_due(&self) -> Option<Timestamp> {
        self.schedule.get_min().map(|(due, _)| *due)
    }

    /// Returns the shared changes of this Region that forced failovers have undone, oldest first,
    /// at most [`LOST_CHANGES`](crate::quotas::LOST_CHANGES).
    #[must_use]
    pub fn lost_changes(&self) -> impl DoubleEndedIterator<Item = &Arc<LostChange>> + '_ {
        self.tables.lost_changes.values()
    }

    /// Returns the number of lost changes that are stored.
    #[must_use]
    pub fn lost_change_count(&self) -> usize {
        self.tables.lost_changes.len()
    }

    /// Returns the changes of identities in this Region that a forced move of their home has
    /// undone, oldest first, at most [`LOST_CHANGES`](crate::quotas::LOST_CHANGES).
    #[must_use]
    pub fn lost_identities(
        &self,
    ) -> impl DoubleEndedIterator<Item = &Arc<LostIdentityChange>> + ExactSizeIterator + '_ {
        self.tables.lost_identities.values()
    }

    /// Returns the progress of the resynchronization with `to`; `None` if there is none.
    #[must_use]
    pub fn resync(&self, to: &Region) -> Option<&Arc<ResyncProgress>> {
        self.tables.resyncs.get(to)
    }

    /// Returns the results of comparisons with `region`.
    #[must_use]
    pub fn link_health(&self, region: &Region) -> LinkHealth {
        self.tables.link_health.get(region).map(|(_, health)| *health).unwrap_or_default()
    }

    /// Returns the digests of the keys that are shared with other Regions.
    pub(crate) const fn sums(&self) -> &Sums {
        &self.sums
    }

    /// Returns the home of identities after a forced move; `None` if there was none.
    #[must_use]
    pub fn forced_home(&self) -> Option<&ForcedHome> {
        self.tables.forced_home.as_ref()
    }

    /// Returns the former role of a key, until its new primary has announced itself.
    pub(crate) fn primacy_note(&self, key_id: KeyId) -> PrimacyNote {
        self.tables
            .primacy_notes
            .get(&key_id)
            .copied()
            .unwrap_or_else(|| PrimacyNote::empty(key_id))
    }

    /// Returns all keys after `after`, in the order of their ids.
    pub fn keys_after(&self, after: Option<KeyId>) -> impl Iterator<Item = &Arc<KeyRecord>> + '_ {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.tables.keys.rows.range((start, Bound::Unbounded)).map(|(_, key)| key)
    }

    /// Makes a change that the rules have decided. This cannot fail.
    pub(crate) fn commit(&mut self, change: Change) {
        self.commit_all(std::iter::once(change), &mut |_, _| ());
    }

    /// Makes changes in order, and shows each one to `observer` first. Indexes are updated once for
    /// consecutive changes to a key, so `observer` may read only rows.
    pub(crate) fn commit_all(
        &mut self,
        changes: impl Iterator<Item = Change>,
        observer: &mut dyn FnMut(&Self, &Change),
    ) {
        let mut changes = changes.peekable();
        while let Some(key_id) = changes.peek().map(indexed_key) {
            let belongs = |change: &Change| indexed_key(change).is_none_or(|id| Some(id) == key_id);
            let mut store_run = |state: &mut Self| {
                while let Some(change) = changes.next_if(belongs) {
                    observer(state, &change);
                    state.count_bytes(&change);
                    store(&mut state.tables, change);
                }
            };
            match key_id {
                Some(key_id) => self.change_indexed(key_id, store_run),
                None => store_run(self),
            }
        }
    }

    /// Changes the rows of a key, then updates the schedule and the digests that depend on them.
    fn change_indexed(&mut self, key_id: KeyId, change: impl FnOnce(&mut Self)) {
        for due in due_of(self, key_id) {
            self.schedule.remove(&due);
        }
        let former = sums::part_of(self, key_id);
        change(self);
        let part = sums::part_of(self, key_id);
        if part != former {
            self.sums.replace(former.as_ref(), part.as_ref());
        }
        for due in due_of(self, key_id) {
            self.schedule.insert(due);
        }
    }
}

/// Returns the key whose schedule and digest depend on the changed row.
fn indexed_key(change: &Change) -> Option<KeyId> {
    match change {
        Change::Put(Row::Key(row)) => Some(row.key_id),
        Change::Put(Row::Material(row)) => Some(row.key_id),
        Change::Put(Row::Version(row)) => Some(row.key_id),
        Change::Put(Row::Rotation(row)) => Some(row.key_id),
        Change::Delete(
            RowId::Key(key_id)
            | RowId::Material(key_id, _)
            | RowId::Version(key_id, _)
            | RowId::Rotation(key_id),
        ) => Some(*key_id),
        _ => None,
    }
}

fn store(tables: &mut RegionTables, change: Change) {
    match change {
        Change::Put(row) => tables.put(row),
        Change::Delete(id) => tables.delete(&id),
    }
}
