//! Set-aside rows, and the identities as they would be with those rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use meridian_model::{AccountId, Partition, PolicyTarget};

use crate::records::messages::Message;
use crate::records::ownership::Rank;
use crate::records::rows::{IdentityRow, IdentityRowId, Row, RowId};
use crate::records::set_aside::{Origin, SetAsideId, SetAsideMessage, SetAsideRow};
use crate::tables::identities::IdentityTable;
use crate::tables::region_state::RegionState;
use crate::tables::storage::{RegionTables, Rows, Table};

/// Decisions in one message, which then takes 16 KiB.
pub(crate) const DECISIONS_PER_MESSAGE: usize = 2_000;

/// One table of identities per origin. It has the rows of all accounts, because a request across
/// accounts may be refused only by the changes in both together.
type Overlays = BTreeMap<Origin, OnceLock<IdentityTable>>;

/// The rows about which nobody has decided yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetAsideTable {
    rows: OrdMap<SetAsideId, Arc<SetAsideRow>>,
    /// By the account that they restrict; `None` for all.
    by_account: OrdMap<Option<AccountId>, OrdMap<Origin, OrdSet<SetAsideId>>>,
    by_row: OrdSet<(IdentityRowId, SetAsideId)>,
    bytes: usize,
    /// Built when a request or an edit needs them.
    overlays: Arc<OnceLock<Overlays>>,
}

impl Table for SetAsideTable {
    type Id = SetAsideId;
    type Row = Arc<SetAsideRow>;

    fn get(&self, id: &SetAsideId) -> Option<Self::Row> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: SetAsideId, row: Self::Row) {
        self.delete(&id);
        let origins = self.by_account.entry(row.listing.restricted()).or_default();
        origins.entry(row.listing.origin.clone()).or_default().insert(id);
        self.by_row.insert((row.listing.row.clone(), id));
        self.bytes += encoded_len(&row);
        self.rows.insert(id, row);
    }

    fn delete(&mut self, id: &SetAsideId) {
        let Some(former) = self.rows.remove(id) else { return };
        let listing = &former.listing;
        let origins = self.by_account.entry(listing.restricted()).or_default();
        let ids = origins.entry(listing.origin.clone()).or_default();
        ids.remove(id);
        if ids.is_empty() {
            origins.remove(&listing.origin);
        }
        if origins.is_empty() {
            self.by_account.remove(&listing.restricted());
        }
        self.by_row.remove(&(listing.row.clone(), *id));
        self.bytes -= encoded_len(&former);
    }

    fn rows(&self) -> Rows<'_, Self::Row> {
        Table::rows(&self.rows)
    }
}

pub(crate) fn encoded_len(row: &SetAsideRow) -> usize {
    postcard::experimental::serialized_size(row).expect("postcard can encode every row")
}

/// Returns whether two rows are the same, or mean something only together: a policy and its
/// versions, or the control policies of one target.
fn act_together(one: &IdentityRowId, other: &IdentityRowId) -> bool {
    use IdentityRowId::{ControlPolicy, Policy, PolicyVersion, UnitPolicy};
    match (one, other) {
        (Policy(one) | PolicyVersion(one, _), Policy(other) | PolicyVersion(other, _)) => {
            one == other
        }
        (ControlPolicy(one, _), ControlPolicy(other, _)) => one == other,
        (UnitPolicy(one, _), UnitPolicy(other, _)) => one == other,
        (_, _) => one == other,
    }
}

/// Returns the name by which operators know a row, if it has one of its own.
pub(crate) fn name_of(row: &IdentityRow, partition: Partition) -> Option<String> {
    Some(match row {
        IdentityRow::User(row) => row.arn(partition),
        IdentityRow::Group(row) => row.arn(partition),
        IdentityRow::Role(row) => row.arn(partition),
        IdentityRow::Policy(row) => row.arn(partition).to_string(),
        IdentityRow::AccessKey(row) => row.id.to_string(),
        IdentityRow::InstanceProfile(row) => row.arn(partition),
        IdentityRow::AccountAlias(row) => row.alias.clone(),
        IdentityRow::OidcProvider(row) => row.arn(partition),
        IdentityRow::Membership(row) => {
            format!("membership of account {} in {}", row.account, row.path)
        }
        IdentityRow::ControlPolicy(row) => {
            format!("service control policy {} of account {}", row.name, row.account)
        }
        IdentityRow::UnitPolicy(row) => {
            let target = PolicyTarget::Unit(row.unit.clone());
            format!("service control policy {} of {}", row.name, target.described())
        }
        IdentityRow::Regions(_) | IdentityRow::PolicyVersion(_) | IdentityRow::SessionKey(_) => {
            return None;
        }
    })
}

impl SetAsideTable {
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the discarded histories that restrict this account, or with `None` every account.
    pub(crate) fn origins(&self, account: Option<AccountId>) -> impl Iterator<Item = &Origin> {
        let own = self.by_account.get(&account).into_iter().flat_map(OrdMap::keys);
        let shared = self.by_account.get(&None).into_iter().flat_map(OrdMap::keys);
        own.chain(shared).collect::<BTreeSet<_>>().into_iter()
    }

    /// Returns the versions of one row in one discarded history.
    pub(crate) fn versions_from(
        &self,
        origin: &Origin,
        row: &IdentityRowId,
    ) -> Vec<Arc<SetAsideRow>> {
        let all = self.versions_of(row).into_iter().filter_map(|id| self.get(&id));
        all.filter(|row| row.listing.origin == *origin).collect()
    }

    /// Returns the set-aside versions of one row.
    pub(crate) fn versions_of(&self, row: &IdentityRowId) -> Vec<SetAsideId> {
        let range = (row.clone(), SetAsideId([0; 8]))..=(row.clone(), SetAsideId([u8::MAX; 8]));
        self.by_row.range(range).map(|(_, id)| *id).collect()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.rows.keys().map(|id| u64::from_be_bytes(id.0)).fold(0, u64::wrapping_add)
    }

    /// Returns the identities with the rows of `origin`, which must have some, laid over them.
    fn overlay(&self, origin: &Origin, state: &RegionState) -> &IdentityTable {
        let overlays = self.overlays.get_or_init(|| {
            let all = self.by_account.values().flat_map(OrdMap::keys);
            all.map(|origin| (origin.clone(), OnceLock::new())).collect()
        });
        overlays[origin].get_or_init(|| self.laid_over(state, origin))
    }

    /// Of two versions of a row, the one from the later copy ends up on top.
    fn laid_over(&self, state: &RegionState, origin: &Origin) -> IdentityTable {
        let ids = self.by_account.values().filter_map(|origins| origins.get(origin)).flatten();
        let mut rows: Vec<_> = ids.filter_map(|id| self.rows.get(id)).collect();
        rows.sort_by_cached_key(|row| row.listing.order(state.identity_record()));
        let mut table = state.identities().clone();
        for row in rows {
            // Policies are attached by name, so a namesake would hide the discarded one.
            if let Some(IdentityRow::Policy(policy)) = &row.version
                && let Some(namesake) = table.policy(policy.account, &policy.name)
            {
                table.delete(&IdentityRowId::Policy(namesake.id.clone()));
            }
            table.write(&row.listing.row, row.version.clone());
        }
        table
    }
}

/// Besides the tables, these update what is derived from both identities and set-aside rows.
impl RegionTables {
    pub(super) fn put(&mut self, row: Row) {
        if let Row::SetAside(row) = &row
            && let Some(IdentityRow::AccessKey(key)) = &row.version
        {
            self.identities.set_aside_keys.insert(row.id, Arc::clone(key));
        }
        if matches!(row, Row::SetAside(_) | Row::Identity(_) | Row::IdentityRecord(_)) {
            self.set_aside.overlays = Arc::default();
        }
        self.put_row(row);
    }

    pub(super) fn delete(&mut self, id: &RowId) {
        if let RowId::SetAside(id) = id {
            self.identities.set_aside_keys.remove(id);
        }
        if matches!(id, RowId::SetAside(_) | RowId::Identity(_)) {
            self.set_aside.overlays = Arc::default();
        }
        self.delete_row(id);
    }
}

impl RegionState {
    pub(crate) const fn set_aside_table(&self) -> &SetAsideTable {
        &self.tables.set_aside
    }

    /// Returns the discarded rows about which nobody has decided yet.
    #[must_use]
    pub fn set_aside(&self) -> impl ExactSizeIterator<Item = &Arc<SetAsideRow>> {
        self.tables.set_aside.rows.values()
    }

    /// Returns the accounts that such rows restrict. `None` stands for all accounts.
    pub fn accounts_with_set_aside_rows(&self) -> impl Iterator<Item = Option<AccountId>> {
        self.tables.set_aside.by_account.keys().copied()
    }

    /// Returns this state with set-aside rows laid over it, once for each discarded history that
    /// affects the account. Each of them has to allow a request too. Usually there are none.
    #[must_use]
    pub fn with_set_aside_rows(&self, account: AccountId) -> Vec<Self> {
        let table = &self.tables.set_aside;
        if table.rows.is_empty() {
            return Vec::new(); // every request asks
        }
        table.origins(Some(account)).map(|origin| self.with_rows_of(origin)).collect()
    }

    /// Returns this state with the set-aside rows of one discarded history laid over it.
    pub(crate) fn with_rows_of(&self, origin: &Origin) -> Self {
        let mut state = self.clone();
        state.tables.identities = self.tables.set_aside.overlay(origin, self).clone();
        state.tables.set_aside = SetAsideTable::default();
        state
    }

    /// Returns whether the row may have been edited since the failover, so that putting this
    /// version back could undo that. The Region that discarded the version can't rule it out.
    #[must_use]
    pub fn may_undo_an_edit(&self, row: &SetAsideRow) -> bool {
        let listing = &row.listing;
        // The entries that the journal has dropped may have named any row.
        let oldest = self.identity_journal().next().filter(|entry| entry.number > 1);
        let related = self.identity_journal().filter(|entry| act_together(&entry.id, &listing.row));
        oldest.into_iter().chain(related).any(|entry| listing.origin.precedes(&entry.rank))
    }

    /// Returns the current version of a set-aside row.
    #[must_use]
    pub fn current_version(&self, row: &SetAsideRow) -> Option<IdentityRow> {
        self.identities().row(&row.listing.row)
    }

    /// Returns the name by which operators know a set-aside row.
    #[must_use]
    pub fn name_of_set_aside(&self, row: &SetAsideRow) -> String {
        match &row.listing.row {
            IdentityRowId::PolicyVersion(policy, version) => {
                let policy = self.name_of_identity(&IdentityRowId::Policy(policy.clone()));
                format!("version v{version} of {policy}")
            }
            id => {
                let name = row.version.as_ref().and_then(|row| name_of(row, self.partition()));
                name.unwrap_or_else(|| self.name_of_identity(id))
            }
        }
    }

    /// Returns the name of a row, whether it is current or set aside.
    #[must_use]
    pub fn name_of_identity(&self, id: &IdentityRowId) -> String {
        let table = &self.tables.set_aside;
        let discarded =
            || table.versions_of(id).iter().find_map(|id| table.rows.get(id)?.version.clone());
        let row = self.identities().row(id).or_else(discarded);
        let name = row.and_then(|row| name_of(&row, self.partition()));
        name.unwrap_or_else(|| "an identity that no longer exists".to_owned())
    }

    /// Returns the decisions that this Region knows, each with the rank at which it was made.
    pub(crate) const fn set_aside_decisions(&self) -> &OrdMap<SetAsideId, (SetAsideId, Rank)> {
        &self.tables.set_aside_decisions
    }

    /// A decision counts only while the copy here contains its change. Otherwise a row would stop
    /// restricting although the change that put it back hasn't arrived, or never will.
    pub(crate) fn has_decision(&self, decided_at: &Rank) -> bool {
        self.identity_record().is_some_and(|own| own.covers(decided_at))
            && !self.discards_decision(decided_at)
    }

    /// Returns whether a takeover or promotion has left this change behind. A newer copy counts as
    /// soon as it is announced, because the undecided rows travel ahead of its own.
    pub(crate) fn discards_decision(&self, decided_at: &Rank) -> bool {
        let senders = self.other_regions().filter(|region| self.expects_identities_from(region));
        let announced = senders.filter_map(|region| self.reported_record(region));
        let mut copies = self.identity_record().into_iter().chain(announced);
        copies.any(|copy| copy.rank >= *decided_at && !copy.covers(decided_at))
    }

    /// Returns everything that is set aside or decided here. Another Region can apply these
    /// messages in any order, and any number of times.
    #[must_use]
    pub fn set_aside_messages(&self) -> Vec<Message> {
        let mut by_rank: BTreeMap<&Rank, Vec<SetAsideId>> = BTreeMap::new();
        for (id, rank) in self.set_aside_decisions().values() {
            by_rank.entry(rank).or_default().push(*id);
        }
        let mut messages: Vec<Message> = self.set_aside().map(|row| row.message()).collect();
        for (rank, ids) in by_rank {
            for part in ids.chunks(DECISIONS_PER_MESSAGE) {
                messages.push(SetAsideMessage::Decided(rank.clone(), part.to_vec()).into());
            }
        }
        messages
    }
}
