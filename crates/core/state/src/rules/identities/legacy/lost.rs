//! Changes that a lost home of identities has made after another Region had become the home by
//! force.
//!
//! The former home does not know about the new one yet and still sends its changes. The new home
//! rejects them and reports each one to the Region that made it. That Region records it: as a row
//! for operators, and as an event for the audit trail.
//!
//! Not recorded: versions of managed policies, because the policy itself is recorded, and keys that
//! seal session tokens, because no user has requested them.

use meridian_model::Region;

use crate::draft::Draft;
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::lost_changes::{IdentityLoss, LostIdentity};
use crate::records::messages::Message;
use crate::rules::identities::lost::named;
use crate::tables::region_state::RegionState;

/// Rejects a message of a Region that is not the home. If this Region became the home by force, it
/// reports the lost change to the sender.
pub(super) fn refuse(draft: &mut Draft<'_>, from: &Region, message: &IdentityMessage) {
    let has_taken_over =
        draft.state.forced_home().is_some_and(|forced| forced.home == *draft.state.region());
    if let Some(lost) = lost_by(draft.state, message).filter(|_| has_taken_over) {
        draft.send(from, Message::IdentityRefused(lost));
    }
}

/// Returns the change that is lost if `message` is rejected. `None` if the state here is already
/// the same.
fn lost_by(state: &RegionState, message: &IdentityMessage) -> Option<LostIdentity> {
    let identities = state.identities();
    let is_other =
        |id: &str, status| identities.access_key(id).is_none_or(|row| row.status != status);
    match message {
        IdentityMessage::Put(row) if identities.row(&row.id()).as_ref() != Some(row) => {
            named(row, state.partition(), IdentityLoss::Put)
        }
        IdentityMessage::Delete(id) => {
            named(&identities.row(id)?, state.partition(), IdentityLoss::Deleted)
        }
        IdentityMessage::AccessKeyStatus { id, status } if is_other(id.as_str(), *status) => {
            let account = identities.access_key(id.as_str())?.account;
            Some(LostIdentity {
                account,
                name: id.to_string(),
                what: IdentityLoss::AccessKey(*status),
            })
        }
        IdentityMessage::Secret(SecretReference::AccessKey { id, account, status, .. })
            if is_other(id.as_str(), *status) =>
        {
            Some(LostIdentity {
                account: *account,
                name: id.to_string(),
                what: IdentityLoss::AccessKey(*status),
            })
        }
        _ => None,
    }
}
