//! Later deletions and deactivations of credentials. They may have locked the intruder out.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{AccessKeyId, AccountId, Timestamp};

use super::commit;
use crate::records::identities::AccessKeyStatus;
use crate::records::revocations::{Revocation, RevocationOwner, StatusMark};
use crate::records::rows::{IdentityRow, Row};
use crate::rules::identities::revocations;
use crate::tables::region_state::RegionState;

#[derive(Debug, Default)]
pub(super) struct LaterCredentials {
    revocations: BTreeMap<Option<RevocationOwner>, BTreeSet<Revocation>>,
    /// The access keys that were inactive at any time, because the intruder may have activated them.
    deactivated: BTreeMap<AccessKeyId, AccountId>,
    sessions_ended: Option<Timestamp>,
}

impl LaterCredentials {
    pub(super) fn note(&mut self, row: &Row) {
        match row {
            Row::Revocation(revocation) => self.note_revocation(None, revocation),
            Row::OwnedRevocation((owner, revocation)) => {
                self.note_revocation(Some(*owner), revocation);
            }
            Row::Identity(IdentityRow::AccessKey(key))
                if key.status == AccessKeyStatus::Inactive =>
            {
                self.deactivated.insert(key.id.clone(), key.account);
            }
            Row::SessionsEnded(until) => {
                self.sessions_ended = self.sessions_ended.max(Some(*until));
            }
            _ => {}
        }
    }

    fn note_revocation(&mut self, owner: Option<RevocationOwner>, revocation: &Revocation) {
        // Activations are stored as revocations, but give access.
        if StatusMark::from_name(&revocation.id).is_none_or(StatusMark::deactivates) {
            self.revocations.entry(owner).or_default().insert(revocation.clone());
        }
    }

    pub(super) fn keep(self, state: &mut RegionState, now: Timestamp) -> Vec<String> {
        let Self { revocations: lists, deactivated, sessions_ended } = self;
        let revoked = lists.values().flatten();
        let mut descriptions: Vec<String> =
            revoked.filter_map(|revocation| describe_deletion(state, &revocation.id)).collect();
        for (owner, list) in lists {
            let list: Vec<Revocation> = list.into_iter().collect();
            commit(state, now, |draft| revocations::keep_in_backup(draft, owner, &list));
        }
        let mut by_account: BTreeMap<AccountId, Vec<AccessKeyId>> = BTreeMap::new();
        for (id, account) in deactivated.into_iter().filter(|(id, _)| may_be_active(state, id)) {
            descriptions.push(format!("the access key {id} was deactivated later, and stays so"));
            by_account.entry(account).or_default().push(id);
        }
        for (account, ids) in by_account {
            commit(state, now, |draft| {
                let marks: Vec<_> =
                    ids.iter().map(|id| revocations::deactivation(draft, id)).collect();
                revocations::add_to_backup(draft, Some(account), marks);
            });
        }
        if let Some(until) = sessions_ended {
            commit(state, now, |draft| revocations::end_sessions(draft, until));
        }
        descriptions
    }
}

/// An access key that the state lacks may still arrive from another Region.
fn may_be_active(state: &RegionState, id: &AccessKeyId) -> bool {
    let key = state.identities().access_key(id.as_str());
    !state.is_revoked(id) && key.is_none_or(|key| key.status == AccessKeyStatus::Active)
}

/// Returns `None` unless the revocation deletes an access key, user or role in `state`.
fn describe_deletion(state: &RegionState, name: &AccessKeyId) -> Option<String> {
    let identities = state.identities();
    let id = name.as_str();
    let key = identities.access_key(id).map(|key| (format!("access key {id}"), key.account));
    let user = identities.user_by_id(id).map(|user| (format!("user {}", user.name), user.account));
    let role = identities.role_by_id(id).map(|role| (format!("role {}", role.name), role.account));
    let (what, account) = key.or(user).or(role)?;
    Some(format!("the {what} in account {account} was deleted later, and stays deleted"))
}
