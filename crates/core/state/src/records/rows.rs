//! Rows of the tables of a Region, with their ids and the bytes of both.
//!
//! The types are made from the list of tables ([`crate::records::table_list`]). A value starts with
//! the version of its encoding. The form of an id never changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_crypto::{DomainKeyId, SessionKeyId, WrappedDomainKey};
use meridian_model::{
    AccessKeyId, AccountId, AliasName, EntityName, GrantId, KeyId, KeyMaterialId, KeyStoreId,
    Partition, Region, Timestamp, UniqueId, Unit,
};
use serde::{Deserialize, Serialize};

use crate::records::accounts::{ControlPolicyRecord, MembershipRecord, UnitPolicyRecord};
use crate::records::command::DecodeError;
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
use crate::records::set_aside::{SetAsideId, SetAsideRow};
use crate::records::signed_promotions::{Role, SignedPromotions};
use crate::records::table_list::{identity_tables, region_tables};
use crate::records::timeline::TimelinePage;
use crate::records::usage::UsageRecord;

/// The newest version of the encoding of rows. Each row is written in the oldest version that has
/// it.
pub const ROW_FORMAT: u8 = 16;

/// One changed row, for a storage engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// Id of the row.
    pub key: Vec<u8>,
    /// New value below 64 KiB; `None` if the row was deleted.
    pub value: Option<Vec<u8>>,
}

/// Returns the share of one encoded row in the checksum of a state.
pub(crate) fn row_checksum(id: &[u8], value: &[u8]) -> u64 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(id.len() as u64).to_be_bytes());
    hasher.update(id);
    hasher.update(value);
    hasher.finalize().into()
}

/// The clock of the Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// The latest time of any command. Only
    /// [`Op::SetClock`](crate::records::command::Op::SetClock) sets it back.
    pub clock: Timestamp,
}

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The row is new or replaced.
    Put(Row),
    /// The row is deleted.
    Delete(RowId),
}

impl Change {
    /// The change, for a storage engine.
    #[must_use]
    pub fn encode(&self) -> RowChange {
        match self {
            Self::Put(row) => RowChange { key: row.id().encode(), value: Some(row.encode()) },
            Self::Delete(id) => RowChange { key: id.encode(), value: None },
        }
    }
}

/// Makes the types of rows and ids from a list of tables.
macro_rules! row_types {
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
        #[doc = "Row of a table."]
        $(#[$row_attribute])*
        pub enum $rows {
            $($(#[$doc])* $variant($row),)+
            $(
                #[doc = "Row of a table that is declared in a list of its own."]
                $nested($nested_row),
            )?
        }

        #[doc = "Id of a row."]
        $(#[$id_attribute])*
        pub enum $ids {
            $(
                #[doc = concat!("Id of [`", stringify!($rows), "::", stringify!($variant), "`].")]
                $variant $(($($part_type),+))?,
            )+
            $(#[doc = "Id of a row that is declared in a list of its own."] $nested($nested_id),)?
        }

        impl $rows {
            /// Returns the id of the row.
            #[allow(unused_parens)] // of ids with one part
            #[must_use]
            pub fn id(&self) -> $ids {
                match self {
                    $(Self::$variant(row) => {
                        let _ = row;
                        $(
                            let id: fn(&$row) -> ($($part_type),+) = $id;
                            let ($($part),+) = id(row);
                        )?
                        $ids::$variant $(($($part),+))?
                    })+
                    $(Self::$nested(row) => $ids::$nested(row.id()),)?
                }
            }

            /// Returns the bytes of the row.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$variant(row) => {
                        let version: fn(&$row) -> u8 = $version;
                        encode(version(row), row)
                    })+
                    $(Self::$nested(row) => row.encode(),)?
                }
            }

            /// Returns the row with this id and value.
            ///
            /// # Errors
            /// If the table or the version of the encoding is unknown, or the bytes are not such a
            /// row.
            pub fn decode(id: &[u8], value: &[u8]) -> Result<Self, DecodeError> {
                let table = *id.first().ok_or(DecodeError::Truncated)?;
                let row = match table {
                    $($number if has_parts(id, &[$($(stringify!($part)),+)?]) => {
                        Self::$variant(decode(value)?)
                    })+
                    $($($first..=$last)|+ => Self::$nested(<$nested_row>::decode(id, value)?),)?
                    unknown => return Err(DecodeError::UnknownTable(unknown)),
                };
                if row.id().encode() == id { Ok(row) } else { Err(DecodeError::MisplacedRow) }
            }
        }

        impl $ids {
            /// Returns the bytes of the id: the number of the table, then the parts of the id.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$variant $(($($part),+))? => {
                        IdBytes::of_table($number)$($(.with($part))+)?.bytes
                    })+
                    $(Self::$nested(id) => id.encode(),)?
                }
            }
        }
    };
}

region_tables!(row_types);
identity_tables!(row_types);

impl IdentityRow {
    /// Returns the account that the row names. A policy version has that of its policy.
    pub(crate) fn account(&self) -> Option<AccountId> {
        match self {
            Self::User(row) => Some(row.account),
            Self::Group(row) => Some(row.account),
            Self::Role(row) => Some(row.account),
            Self::Policy(row) => Some(row.account),
            Self::AccessKey(row) => Some(row.account),
            Self::InstanceProfile(row) => Some(row.account),
            Self::AccountAlias(row) => Some(row.account),
            Self::OidcProvider(row) => Some(row.account),
            Self::Membership(row) => Some(row.account),
            Self::ControlPolicy(row) => Some(row.account),
            Self::Regions(_)
            | Self::PolicyVersion(_)
            | Self::SessionKey(_)
            | Self::UnitPolicy(_) => None,
        }
    }
}

/// Whether an id can belong to a table with these parts of ids. A table without any has one row,
/// whose id is the number of the table.
fn has_parts(id: &[u8], parts: &[&str]) -> bool {
    !parts.is_empty() || id.len() == 1
}

/// Bytes of an id under construction.
struct IdBytes {
    bytes: Vec<u8>,
    ends_with_text: bool,
}

impl IdBytes {
    fn of_table(number: u8) -> Self {
        Self { bytes: vec![number], ends_with_text: false }
    }

    /// Appends a part. A byte 0, which no text contains, separates a text from the next part.
    fn with<P: IdPart>(mut self, part: &P) -> Self {
        if self.ends_with_text {
            self.bytes.push(0);
        }
        part.append_to(&mut self.bytes);
        Self { ends_with_text: P::IS_TEXT, ..self }
    }
}

/// Part of the id of a row.
trait IdPart {
    /// Whether the length of the part varies.
    const IS_TEXT: bool = false;

    fn append_to(&self, id: &mut Vec<u8>);
}

macro_rules! id_parts {
    ($($part:ty: $is_text:literal, |$value:ident| $bytes:expr;)+) => {
        $(impl IdPart for $part {
            const IS_TEXT: bool = $is_text;

            fn append_to(&self, id: &mut Vec<u8>) {
                let $value = self;
                id.extend_from_slice($bytes);
            }
        })+
    };
}

id_parts! {
    KeyId: false, |id| &id.to_bytes();
    KeyMaterialId: false, |id| id.as_bytes();
    GrantId: false, |id| id.as_bytes();
    DomainKeyId: false, |id| &id.0;
    SessionKeyId: false, |id| &id.0;
    SetAsideId: false, |id| &id.0;
    AccountId: false, |account| account.to_string().as_bytes(); // 12 digits
    KeyStoreId: false, |id| id.to_string().as_bytes();
    u32: false, |number| &number.to_be_bytes();
    Kind: false, |kind| &[*kind as u8];
    u64: false, |number| &number.to_be_bytes();
    Region: true, |region| region.as_str().as_bytes();
    AliasName: true, |name| name.as_str().as_bytes();
    EntityName: true, |name| name.as_str().as_bytes();
    UniqueId: true, |id| id.as_str().as_bytes();
    Unit: true, |unit| unit.as_str().as_bytes();
    AccessKeyId: true, |id| id.as_str().as_bytes();
    IdentityRowId: true, |id| &id.encode();
    String: true, |text| text.as_bytes();
}

impl IdPart for Credential {
    const IS_TEXT: bool = true;

    fn append_to(&self, id: &mut Vec<u8>) {
        let (kind, text) = match self {
            Self::AccessKey(key) => (b'K', key.as_str()),
            Self::Role(role) => (b'R', role.as_str()),
        };
        id.push(kind);
        id.extend_from_slice(text.as_bytes());
    }
}

impl IdPart for Role {
    fn append_to(&self, id: &mut Vec<u8>) {
        if let Self::Primary(key_id) = self {
            key_id.append_to(id);
        }
    }
}

fn encode(version: u8, row: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_ROW_BYTES);
    bytes.push(version);
    postcard::to_extend(row, bytes).expect("rows hold nothing that postcard cannot encode")
}

/// Most rows are shorter, so that their encoding takes one allocation.
const USUAL_ROW_BYTES: usize = 256;

fn decode<'a, T: Deserialize<'a>>(value: &'a [u8]) -> Result<T, DecodeError> {
    match value.split_first() {
        Some((1..=ROW_FORMAT, bytes)) => Ok(postcard::from_bytes(bytes)?),
        Some((version, _)) => Err(DecodeError::UnknownVersion(*version)),
        None => Err(DecodeError::Truncated),
    }
}
