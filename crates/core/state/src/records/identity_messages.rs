//! Messages about identities, from their home Region to the others.
//!
//! A row is sent as a whole, so that a repeated or late message does no harm. Secrets are not in
//! messages: the sender opens and reseals them for each attempt, as it does with key material.

use std::sync::Arc;

use meridian_crypto::{SealedSecret, SecretBinding, SessionKeyId};
use meridian_model::{AccessKeyId, AccountId, Timestamp, UniqueId};
use serde::{Deserialize, Serialize};

use crate::records::accounts::UNIT_POLICY_FORMAT;
use crate::records::identities::{
    AccessKeyRecord, AccessKeyStatus, PROVIDER_FORMAT, SessionKeyRecord,
};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::records::set_aside::{SET_ASIDE_FORMAT, SetAsideKey, SetAsideMessage};

/// A message about identities. New variants go to the end: the position is part of the encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityMessage {
    /// To the home Region: a request to send all identities.
    Ask,
    /// The complete list of the row IDs after `after` up to and including `through`. The receiver
    /// deletes all other rows in this range.
    Retain {
        /// Start of the range; `None` for the first row.
        after: Option<IdentityRowId>,
        /// End of the range; `None` for the last row.
        through: Option<IdentityRowId>,
        /// The existing rows.
        ids: Vec<IdentityRowId>,
    },
    /// A new or changed row. Rows with a secret are sent as [`IdentityMessage::Secret`].
    Put(IdentityRow),
    /// A deleted row.
    Delete(IdentityRowId),
    /// A changed status of an access key.
    AccessKeyStatus {
        /// The access key.
        id: AccessKeyId,
        /// The new status.
        status: AccessKeyStatus,
    },
    /// A new row with a secret. The message does not contain the secret.
    Secret(SecretReference),
    /// Digest of the rows that format 7 introduced. The digest of the other rows is in
    /// [`Digest`](crate::records::digests::Digest).
    Digest(u64),
    /// A message about rows that a newer copy has discarded. Any Region may send it.
    SetAside(Box<SetAsideMessage>),
}

/// A row that has a secret, without the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecretReference {
    /// An access key.
    AccessKey {
        /// The access key.
        id: AccessKeyId,
        /// The account.
        account: AccountId,
        /// The unique id of the user; `None` for the root user.
        user: Option<UniqueId>,
        /// Status.
        status: AccessKeyStatus,
        /// Creation time.
        created_at: Timestamp,
    },
    /// A key that seals session tokens.
    SessionKey {
        /// Its id.
        id: SessionKeyId,
        /// Creation time.
        created_at: Timestamp,
    },
    /// An access key that a newer copy has discarded.
    SetAside(Box<SetAsideKey>),
}

impl SecretReference {
    /// Returns the version of the encoding of messages that introduced this reference.
    pub(crate) const fn format(&self) -> u8 {
        match self {
            Self::AccessKey { .. } | Self::SessionKey { .. } => 3,
            Self::SetAside(_) => SET_ASIDE_FORMAT,
        }
    }

    /// Returns the binding that the secret is sealed with.
    #[must_use]
    pub fn secret_binding(&self) -> SecretBinding {
        match self {
            Self::AccessKey { id, account, user, .. } => {
                SecretBinding::AccessKey { account: *account, user: user.clone(), id: id.clone() }
            }
            Self::SessionKey { id, .. } => SecretBinding::SessionKey(*id),
            Self::SetAside(key) => SecretBinding::AccessKey {
                account: key.listing.account,
                user: key.user.clone(),
                id: key.id.clone(),
            },
        }
    }

    /// Returns the row, with the secret sealed for this Region.
    pub(crate) fn row(&self, sealed: &SealedSecret) -> IdentityRow {
        let sealed = sealed.clone();
        match self.clone() {
            Self::AccessKey { id, account, user, status, created_at } => {
                IdentityRow::AccessKey(Arc::new(AccessKeyRecord {
                    id,
                    account,
                    user,
                    status,
                    created_at,
                    sealed,
                }))
            }
            Self::SessionKey { id, created_at } => {
                IdentityRow::SessionKey(Arc::new(SessionKeyRecord { id, created_at, sealed }))
            }
            Self::SetAside(key) => key.row(sealed),
        }
    }
}

impl IdentityRowId {
    /// The highest possible ID of the tables that existed before [`PROVIDER_FORMAT`].
    pub(crate) const LAST_BEFORE_PROVIDERS: Self = Self::SessionKey(SessionKeyId([u8::MAX; 16]));

    /// Returns whether Regions of earlier versions have the table of this row.
    pub(crate) fn is_known_to_all(&self) -> bool {
        *self <= Self::LAST_BEFORE_PROVIDERS
    }

    /// Returns the version of the encoding of messages that introduced the table of this row.
    fn format(&self) -> u8 {
        match self {
            Self::UnitPolicy(..) => UNIT_POLICY_FORMAT,
            Self::Membership(_) | Self::ControlPolicy(..) => OWNERSHIP_FORMAT,
            _ if self.is_known_to_all() => 3,
            _ => PROVIDER_FORMAT,
        }
    }
}

impl IdentityMessage {
    /// Returns the version of the encoding of messages that can express this one.
    pub(crate) fn format(&self) -> u8 {
        match self {
            Self::Put(row) => row.id().format(),
            Self::Delete(id) => id.format(),
            Self::Retain { after, through, ids } => {
                after.iter().chain(through).chain(ids).map(IdentityRowId::format).fold(3, u8::max)
            }
            Self::Digest(_) => PROVIDER_FORMAT,
            Self::Ask | Self::AccessKeyStatus { .. } => 3,
            Self::Secret(reference) => reference.format(),
            Self::SetAside(_) => SET_ASIDE_FORMAT,
        }
    }

    /// Returns whether this stores or deletes one of the identities.
    pub(crate) const fn changes_a_row(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Delete(_))
    }

    /// Returns the message for a new or changed row.
    pub(crate) fn about(row: &IdentityRow) -> Self {
        match row {
            IdentityRow::AccessKey(row) => Self::Secret(SecretReference::AccessKey {
                id: row.id.clone(),
                account: row.account,
                user: row.user.clone(),
                status: row.status,
                created_at: row.created_at,
            }),
            IdentityRow::SessionKey(row) => {
                Self::Secret(SecretReference::SessionKey { id: row.id, created_at: row.created_at })
            }
            IdentityRow::Regions(_)
            | IdentityRow::User(_)
            | IdentityRow::Group(_)
            | IdentityRow::Role(_)
            | IdentityRow::Policy(_)
            | IdentityRow::PolicyVersion(_)
            | IdentityRow::InstanceProfile(_)
            | IdentityRow::AccountAlias(_)
            | IdentityRow::Membership(_)
            | IdentityRow::ControlPolicy(_)
            | IdentityRow::UnitPolicy(_)
            | IdentityRow::OidcProvider(_) => Self::Put(row.clone()),
        }
    }
}
