//! Maps that hold the rows of each table, made from the list of tables
//! ([`crate::records::table_list`]).
//!
//! A snapshot consists of the rows of every table, so that no table can be missing in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use meridian_crypto::{DomainKeyId, SessionKeyId, WrappedDomainKey};
use meridian_model::{
    AccessKeyId, AccountId, AliasName, EntityName, GrantId, KeyId, KeyMaterialId, KeyStoreId,
    Partition, Region, Timestamp, UniqueId, Unit,
};

use crate::records::accounts::{ControlPolicyRecord, MembershipRecord, UnitPolicyRecord};
use crate::records::credential_usage::{Credential, CredentialUse, UseTracking};
use crate::records::grants::GrantRecord;
use crate::records::groups::{
    DataLoss, GroupId, PeerGroup, PeerMembers, RegionList, Removal, Successor, Tenure,
};
use crate::records::identities::{
    AccessKeyRecord, AccountAliasRecord, ClusterRegions, ForcedHome, GroupRecord,
    InstanceProfileRecord, ManagedPolicyRecord, OidcProviderRecord, PolicyVersionRecord,
    RoleRecord, SessionKeyRecord, UserRecord,
};
use crate::records::identity_transfers::{JournalEntry, PeerReport, StagedRow};
use crate::records::key_sets::{SetExchange, SetNotes, SetSurvey};
use crate::records::key_stores::{DeletedHsmKey, KeyStoreRecord, StoreKeyRecord};
use crate::records::keys::{
    AliasRecord, KeyRecord, MaterialRecord, PolicyRecord, RotationRecord, TagsRecord, VersionRecord,
};
use crate::records::last_copies::DeletionNotes;
use crate::records::links::{DroppedMessages, LinkCursor, LinkHealth, OutboxRow};
use crate::records::lost_changes::{LostChange, LostIdentityChange, PrimacyNote};
use crate::records::monitoring::{Definition, Delivery, HistoryItem, Kind, NotificationKey};
use crate::records::ownership::{Rank, Record};
use crate::records::plans::{Case, Mandates, OwnPlan, Plan, PlanId, Watch};
use crate::records::promotion::Dispute;
use crate::records::quorum::ActionRequest;
use crate::records::recovery::{BackupPosition, LastBackup, RecoveryRecipient, Restore};
use crate::records::restore_proofs::AdmissionPath;
use crate::records::resync::ResyncProgress;
use crate::records::revocations::{Revocation, RevocationOwner};
use crate::records::rows::{IdentityRow, IdentityRowId, Meta, Row, RowId};
use crate::records::set_aside::{SetAsideId, SetAsideRow};
use crate::records::signed_promotions::{Role, SignedPromotions};
use crate::records::table_list::{identity_tables, region_tables};
use crate::records::timeline::TimelinePage;
use crate::records::usage::UsageRecord;
use crate::tables::grants::GrantTable;
use crate::tables::identities::IdentityTable;
use crate::tables::key_stores::StoreKeyTable;
use crate::tables::keys::{AliasTable, DomainKeyTable, KeyTable};
use crate::tables::monitoring::{DefinitionTable, DeliveryTable, HistoryTable};
use crate::tables::revocations::{OwnedRevocationTable, RevocationTable};
use crate::tables::set_aside::SetAsideTable;

/// Rows of one table, in the order of their ids.
pub(crate) type Rows<'a, R> = Box<dyn Iterator<Item = R> + Send + 'a>;

/// One table.
pub(crate) trait Table {
    type Id;
    type Row;

    fn get(&self, id: &Self::Id) -> Option<Self::Row>;

    fn put(&mut self, id: Self::Id, row: Self::Row);

    fn delete(&mut self, id: &Self::Id);

    fn rows(&self) -> Rows<'_, Self::Row>;
}

impl<I, R> Table for OrdMap<I, R>
where
    I: Ord + Clone + Send + Sync,
    R: Clone + Send + Sync,
{
    type Id = I;
    type Row = R;

    fn get(&self, id: &I) -> Option<R> {
        Self::get(self, id).cloned()
    }

    fn put(&mut self, id: I, row: R) {
        self.insert(id, row);
    }

    fn delete(&mut self, id: &I) {
        self.remove(id);
    }

    fn rows(&self) -> Rows<'_, R> {
        Box::new(self.values().cloned())
    }
}

/// Rows that consist of their id.
impl<I: Ord + Clone + Send + Sync> Table for OrdSet<I> {
    type Id = I;
    type Row = I;

    fn get(&self, id: &I) -> Option<I> {
        self.contains(id).then(|| id.clone())
    }

    fn put(&mut self, id: I, _: I) {
        self.insert(id);
    }

    fn delete(&mut self, id: &I) {
        self.remove(id);
    }

    fn rows(&self) -> Rows<'_, I> {
        Box::new(self.iter().cloned())
    }
}

/// A table of at most one row.
impl<R: Clone + Send + Sync> Table for Option<R> {
    type Id = ();
    type Row = R;

    fn get(&self, (): &()) -> Option<R> {
        self.clone()
    }

    fn put(&mut self, (): (), row: R) {
        *self = Some(row);
    }

    fn delete(&mut self, (): &()) {
        *self = None;
    }

    fn rows(&self) -> Rows<'_, R> {
        Box::new(self.iter().cloned())
    }
}

/// The one row that is always there.
impl Table for Meta {
    type Id = ();
    type Row = Self;

    fn get(&self, (): &()) -> Option<Self> {
        Some(self.clone())
    }

    fn put(&mut self, (): (), row: Self) {
        *self = row;
    }

    fn delete(&mut self, (): &()) {
        *self = Self::default();
    }

    fn rows(&self) -> Rows<'_, Self> {
        Box::new(std::iter::once(self.clone()))
    }
}

/// Makes a struct with one field for each table of a list.
macro_rules! storage {
    (
        rows $(#[$row_attribute:meta])* $rows:ident;
        ids $(#[$id_attribute:meta])* $ids:ident;
        storage $storage:ident;
        $(nested $($first:literal..=$last:literal)|+ $nested:ident($nested_row:ty, $nested_id:ty)
            in $nested_field:ident: $nested_table:ty;)?
        $(
            $(#[$doc:meta])*
            $number:literal $variant:ident($row:ty), version $version:expr,
            $(id ($($part:ident: $part_type:ty),+) = $id:expr,)?
            in $field:ident: $table:ty;
        )+
    ) => {
        /// All tables of a list.
        #[derive(Clone, Debug, Default)]
        pub(crate) struct $storage {
            $(pub(crate) $field: $table,)+
            $(pub(crate) $nested_field: $nested_table,)?
        }

        #[allow(unused_parens)] // of ids with one part
        impl $storage {
            /// Returns the row with this id.
            pub(crate) fn get(&self, id: &$ids) -> Option<$rows> {
                match id {
                    $($ids::$variant $(($($part),+))? => {
                        let id = ($($(ToOwned::to_owned($part)),+)?);
                        Table::get(&self.$field, &id).map($rows::$variant)
                    })+
                    $($ids::$nested(id) => self.$nested_field.row(id).map($rows::$nested),)?
                }
            }

            pub(super) fn put_row(&mut self, row: $rows) {
                match row {
                    $($rows::$variant(row) => {
                        let id = ($({
                            let id: fn(&$row) -> ($($part_type),+) = $id;
                            id(&row)
                        })?);
                        Table::put(&mut self.$field, id, row);
                    })+
                    $($rows::$nested(row) => self.$nested_field.put(row),)?
                }
            }

            pub(super) fn delete_row(&mut self, id: &$ids) {
                match id {
                    $($ids::$variant $(($($part),+))? => {
                        let id = ($($(ToOwned::to_owned($part)),+)?);
                        Table::delete(&mut self.$field, &id);
                    })+
                    $($ids::$nested(id) => self.$nested_field.delete(id),)?
                }
            }

            /// Returns the rows of each table with its number, in the order of the numbers.
            pub(crate) fn rows_by_table(&self) -> Vec<(u8, Rows<'_, $rows>)> {
                let mut tables: Vec<(u8, Rows<'_, $rows>)> = vec![
                    $(($number, Box::new(Table::rows(&self.$field).map($rows::$variant))),)+
                ];
                $(for (number, rows) in self.$nested_field.rows_by_table() {
                    tables.push((number, Box::new(rows.map($rows::$nested))));
                })?
                tables.sort_by_key(|(number, _)| *number);
                tables
            }

            /// Returns every row, in the order of tables and ids.
            pub(crate) fn rows(&self) -> impl Iterator<Item = $rows> + Send + '_ {
                self.rows_by_table().into_iter().flat_map(|(_, rows)| rows)
            }
        }
    };
}

region_tables!(storage);
identity_tables!(storage);
