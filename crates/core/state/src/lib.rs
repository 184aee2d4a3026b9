//! State machine of a Region: a [`Command`] in, an [`Outcome`] and changed rows out.
//!
//! Pure and deterministic: no clock, no randomness, no I/O, no unordered iteration. Time, new ids
//! and sealed bytes are part of the command. Equal state and equal command give equal bytes on
//! every node. A refusal leaves the state as it was.
//!
//! Each layer uses only the ones below it:
//!
//! | layer | content |
//! |---|---|
//! | [`operator`] | decisions in admissions and promotions, which take several commands |
//! | [`apply()`] | finds the rule of a command and commits its changes |
//! | [`rules`] | decisions: what a command changes, or why it is refused |
//! | [`draft`] | changes of one command |
//! | [`tables`] | the state that readers see, and its indexes |
//! | [`records`] | commands, messages and rows, as they are stored and sent |
//! | [`quotas`] | limits |

pub mod apply;
pub mod draft;
pub mod operator;
pub mod quotas;
pub mod records;
pub mod rules;
pub mod tables;

pub use apply::{
    Applied, apply, apply_blank, convert, prepare_restore, record_removal, restore,
    revoke_session_keys,
};
pub use draft::{CommandResult, Outcome};
pub use records::command::{Command, DecodeError, Op};
pub use records::epoch::Epoch;
pub use records::grants::GrantRecord;
pub use records::identity_changes::IdentityChange;
pub use records::keys::{AliasRecord, KeyRecord, MaterialRecord, MultiRegion, ReplicaStatus};
pub use records::links::{LinkCursor, OutboxRow};
pub use records::rows::{IdentityRow, RowChange};
pub use records::usage::UsageRecord;
pub use rules::later::{Later, keep_later};
pub use tables::identities::IdentityTable;
pub use tables::region_state::RegionState;
