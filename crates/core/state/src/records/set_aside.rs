//! Identity rows that a newer copy has discarded, and the decisions about them.
//!
//! Both merge in any order, like revocations. A row is named by its content, so Regions that
//! discard the same change list it once, and a decision can't apply to any other content.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use meridian_crypto::SealedSecret;
use meridian_model::{AccessKeyId, AccountId, Region, Timestamp, UniqueId};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::records::identities::{AccessKeyRecord, AccessKeyStatus};
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::messages::Message;
use crate::records::ownership::{Rank, Record};
use crate::records::quorum::Action;
use crate::records::rows::{IdentityRow, IdentityRowId};

/// The version of the encodings that introduced set-aside rows.
pub const SET_ASIDE_FORMAT: u8 = 16;

/// Names one discarded version of a row. Its text is 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SetAsideId(pub [u8; 8]);

impl fmt::Display for SetAsideId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// A text that is no [`SetAsideId`].
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the ID of a set-aside change has 16 hexadecimal digits")]
pub struct InvalidSetAsideId;

impl FromStr for SetAsideId {
    type Err = InvalidSetAsideId;

    fn from_str(text: &str) -> Result<Self, InvalidSetAsideId> {
        let mut bytes = [0; 8];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| InvalidSetAsideId)?;
        Ok(Self(bytes))
    }
}

/// The term of a discarded copy. Rows with the same origin are laid over the current ones together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// The term's generation.
    pub generation: u32,
    /// The term's number.
    pub number: u32,
    /// The Region that was the identity home.
    pub home: Region,
}

impl Origin {
    /// Returns whether the change with this rank was made in a later term.
    pub(crate) fn precedes(&self, rank: &Rank) -> bool {
        let term = &rank.term;
        let later = (term.generation, term.number, &term.owner.region);
        (self.generation, self.number, &self.home) < later
    }
}

/// Everything about a set-aside row except its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The discarded copy's term.
    pub origin: Origin,
    /// The discarded copy's position in that term. Another Region may have had an earlier one.
    pub position: u64,
    /// When the row was set aside.
    pub at: Timestamp,
    /// The account that the row belongs to, or [`Self::no_account`].
    pub account: AccountId,
    /// The row's ID among the identities.
    pub row: IdentityRowId,
    /// The last edit that the identity home has made to this version too. It gives the version a
    /// new ID even if an earlier one had the same content.
    pub edited_at: Option<Rank>,
}

impl Listing {
    /// Returns what a listing has in `account` for a row that belongs to no account.
    pub(crate) fn no_account() -> AccountId {
        "000000000000".parse().expect("twelve digits")
    }

    /// Returns the account whose requests the row restricts. `None` stands for all accounts: any of
    /// them can join the unit that a policy is attached to.
    #[must_use]
    pub const fn restricted(&self) -> Option<AccountId> {
        if matches!(self.row, IdentityRowId::UnitPolicy(..)) { None } else { Some(self.account) }
    }
    /// Sorts the versions of one row from one origin, so that the one in force comes last. An edit
    /// must not hide the earlier version while the `own` copy lacks that edit.
    pub(crate) fn order(&self, own: Option<&Record>) -> (u64, bool, Option<Rank>) {
        let edit = self.edited_at.as_ref();
        let has_arrived = edit.is_none_or(|rank| own.is_some_and(|own| own.covers(rank)));
        (self.position, has_arrived, edit.cloned())
    }

    /// `content` has no secret, because each Region seals that differently.
    fn id_with(&self, content: Option<&IdentityMessage>) -> SetAsideId {
        let hash = hash_of(&(&self.origin, self.account, &self.row, &self.edited_at, content));
        SetAsideId(std::array::from_fn(|index| hash[index]))
    }
}

fn hash_of(value: &impl Serialize) -> [u8; 32] {
    let bytes = postcard::to_extend(value, Vec::new()).expect("postcard can encode every row");
    Sha256::digest(bytes).into()
}

/// A discarded version of a row, about which nobody has decided yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAsideRow {
    /// Its name.
    pub id: SetAsideId,
    /// Where it comes from.
    pub listing: Listing,
    /// Its content; `None` if the row was deleted.
    pub version: Option<IdentityRow>,
}

impl SetAsideRow {
    /// Names a discarded version.
    #[must_use]
    pub fn new(listing: Listing, version: Option<IdentityRow>) -> Self {
        let id = listing.id_with(version.as_ref().map(IdentityMessage::about).as_ref());
        Self { id, listing, version }
    }

    /// Returns the message that lists this row in another Region.
    pub(crate) fn message(&self) -> Message {
        let listing = self.listing.clone();
        let Some(IdentityRow::AccessKey(key)) = &self.version else {
            return SetAsideMessage::Listed(listing, self.version.clone()).into();
        };
        let reference = SecretReference::SetAside(Box::new(SetAsideKey {
            listing,
            id: key.id.clone(),
            user: key.user.clone(),
            status: key.status,
            created_at: key.created_at,
        }));
        Message::Identity(Box::new(IdentityMessage::Secret(reference)))
    }
}

/// A set-aside access key without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAsideKey {
    /// Where it comes from.
    pub listing: Listing,
    /// The access key.
    pub id: AccessKeyId,
    /// The unique ID of the user; `None` for the root user.
    pub user: Option<UniqueId>,
    /// Status.
    pub status: AccessKeyStatus,
    /// Creation time.
    pub created_at: Timestamp,
}

impl SetAsideKey {
    /// Returns the ID of the set-aside row that has the secret.
    pub(crate) fn set_aside_id(&self) -> SetAsideId {
        let Self { listing, id, user, status, created_at } = self.clone();
        let account = listing.account;
        let content = SecretReference::AccessKey { id, account, user, status, created_at };
        listing.id_with(Some(&IdentityMessage::Secret(content)))
    }

    pub(crate) fn row(self, sealed: SealedSecret) -> IdentityRow {
        let Self { listing: Listing { account, .. }, id, user, status, created_at } = self;
        let key = AccessKeyRecord { id, account, user, status, created_at, sealed };
        IdentityRow::AccessKey(Arc::new(key))
    }
}

/// A message about set-aside rows. New variants go to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetAsideMessage {
    /// A row is set aside. An access key is sent as [`SecretReference::SetAside`] instead.
    Listed(Listing, Option<IdentityRow>),
    /// The identity home decided about these rows in the change with this rank.
    Decided(Rank, Vec<SetAsideId>),
    /// The checksum of the sender's undecided rows.
    Digest(u64),
    /// A request for all rows and decisions.
    Ask,
}

impl From<SetAsideMessage> for Message {
    fn from(message: SetAsideMessage) -> Self {
        Self::Identity(Box::new(IdentityMessage::SetAside(Box::new(message))))
    }
}

/// An operator's decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAsideChoice {
    /// The rows that replace the current ones.
    pub put_back: BTreeSet<SetAsideId>,
    /// The rows that are dropped.
    pub dismiss: BTreeSet<SetAsideId>,
}

impl SetAsideChoice {
    /// Returns what a quorum must approve. Either choice can give someone access to keys.
    #[must_use]
    pub fn action(&self) -> Action {
        Action::DecideSetAside(hex::encode(hash_of(self)))
    }
}
