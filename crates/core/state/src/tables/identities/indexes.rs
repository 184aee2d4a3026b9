//! Keeps the indexes of the identity table up to date.

use imbl::OrdSet;
use meridian_model::{AccountId, EntityName, PolicyArn, UniqueId};

use super::{IdentityTable, Kind, PolicyUse};
use crate::records::identities::Policies;
use crate::records::rows::IdentityRow;

impl IdentityTable {
    /// Adds a row to the indexes, or removes it from them.
    pub(super) fn index(&mut self, row: &IdentityRow, is_added: bool) {
        self.changes += 1;
        self.sums.count(row, is_added);
        match row {
            IdentityRow::User(row) => {
                self.index_name(Kind::User, row.account, &row.name, &row.id, is_added);
                self.index_policies(&row.id, &row.policies, row.boundary.as_ref(), is_added);
                for group in &row.groups {
                    toggle(
                        &mut self.members,
                        (group.clone(), row.name.to_lower_case(), row.id.clone()),
                        is_added,
                    );
                }
            }
            IdentityRow::Group(row) => {
                self.index_name(Kind::Group, row.account, &row.name, &row.id, is_added);
                self.index_policies(&row.id, &row.policies, None, is_added);
            }
            IdentityRow::Role(row) => {
                self.index_name(Kind::Role, row.account, &row.name, &row.id, is_added);
                self.index_policies(&row.id, &row.policies, row.boundary.as_ref(), is_added);
            }
            IdentityRow::Policy(row) => {
                self.index_name(Kind::Policy, row.account, &row.name, &row.id, is_added);
            }
            IdentityRow::AccessKey(row) => {
                toggle(
                    &mut self.keys_of_owners,
                    (row.account, row.user.clone(), row.id.clone()),
                    is_added,
                );
            }
            IdentityRow::InstanceProfile(row) => {
                self.index_name(Kind::InstanceProfile, row.account, &row.name, &row.id, is_added);
            }
            IdentityRow::Regions(_)
            | IdentityRow::PolicyVersion(_)
            | IdentityRow::SessionKey(_)
            | IdentityRow::AccountAlias(_)
            | IdentityRow::Membership(_)
            | IdentityRow::ControlPolicy(_)
            | IdentityRow::UnitPolicy(_)
            | IdentityRow::OidcProvider(_) => {}
        }
    }

    fn index_name(
        &mut self,
        kind: Kind,
        account: AccountId,
        name: &EntityName,
        id: &UniqueId,
        is_added: bool,
    ) {
        toggle(&mut self.by_name, (account, kind, name.to_lower_case(), id.clone()), is_added);
        let count = self.count(account, kind);
        match if is_added { count + 1 } else { count.saturating_sub(1) } {
            0 => drop(self.counts.remove(&(account, kind))),
            count => drop(self.counts.insert((account, kind), count)),
        }
    }

    fn index_policies(
        &mut self,
        id: &UniqueId,
        policies: &Policies,
        boundary: Option<&PolicyArn>,
        is_added: bool,
    ) {
        let attached = policies.attached.iter().map(|arn| (arn, PolicyUse::Attached));
        for (arn, policy_use) in attached.chain(boundary.map(|arn| (arn, PolicyUse::Boundary))) {
            toggle(&mut self.uses_of_policies, (arn.clone(), policy_use, id.clone()), is_added);
        }
    }
}

fn toggle<T: Ord + Clone>(set: &mut OrdSet<T>, item: T, is_added: bool) {
    if is_added {
        set.insert(item);
    } else {
        set.remove(&item);
    }
}
