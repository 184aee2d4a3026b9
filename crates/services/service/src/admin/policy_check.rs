//! Search for stored policies that the current validation rules would refuse. They were stored by
//! an earlier version with less strict rules. Also for actions that don't exist, for condition
//! keys that never have a value, and for keys whose policy nobody can change.

use std::sync::Arc;

use meridian_api_types::admin::{KeyInPolicy, LISTED_MAX, PolicyCheck, RefusedPolicy, Simulation};
use meridian_model::ServiceError;
use meridian_policy::{Policy, PolicyKind};
use meridian_state::tables::stored_policies::PolicyDocument;
use meridian_state::{KeyRecord, RegionState};

use crate::admin::Admin;
use crate::admin::policy_mistakes::unknown_actions;
use crate::authorization::conditions::table::{self, Sources, Supply};
use crate::authorization::principals::unpin_principals;
use crate::authorization::simulation::{Explained, simulate_with};

impl Admin {
    /// Parses every stored policy again. Runs on a worker thread, because it may take long.
    pub(super) async fn check_policies(&self) -> Result<PolicyCheck, ServiceError> {
        let state = self.node.state();
        self.node.blocking(&state, check).await
    }
}

fn check(state: &Arc<RegionState>) -> PolicyCheck {
    let mut check = PolicyCheck::default();
    let sources = Sources::of(state.identities());
    for kept in state.policy_documents() {
        check.checked += 1;
        let parsed = Policy::parse(kept.document.text(), kept.kind);
        match &parsed {
            Ok(policy) => check_keys(&mut check, &kept, policy, &sources),
            Err(_) => check_keys(&mut check, &kept, kept.document.compiled(kept.kind), &sources),
        }
        for problem in unknown_actions(kept.document.text()) {
            check.unknown_actions.add(|| RefusedPolicy {
                resource: kept.resource.clone(),
                name: kept.name.clone(),
                problem,
            });
        }
        let Err(error) = parsed else { continue };
        check.refused += 1;
        if check.listed.len() < LISTED_MAX {
            check.listed.push(RefusedPolicy {
                resource: kept.resource,
                name: kept.name,
                problem: error.message,
            });
        }
    }
    for key in state.keys().filter(|key| is_locked_out(state, key)) {
        check.locked_out.add(|| state.key_arn(key).to_string());
    }
    check
}

fn check_keys(
    check: &mut PolicyCheck,
    kept: &PolicyDocument,
    policy: &Policy,
    sources: &Sources<'_>,
) {
    for key_use in policy.key_uses() {
        let supply = table::supply(&key_use, kept.kind, sources);
        let list = match supply {
            Supply::Usual => continue,
            Supply::New => &mut check.newly_evaluated,
            Supply::UnknownKey
            | Supply::OtherActions
            | Supply::UnknownProvider
            | Supply::NoOrganization
            | Supply::NeverTrue => &mut check.without_value,
        };
        list.add(|| KeyInPolicy {
            resource: kept.resource.clone(),
            name: kept.name.clone(),
            statement: key_use.index + 1,
            key: key_use.key.to_string(),
            problem: supply.problem().map(str::to_owned),
        });
    }
}

/// Returns whether neither the account nor a principal in the key policy may change that policy.
/// Conditions on the request count as not met.
fn is_locked_out(state: &Arc<RegionState>, key: &KeyRecord) -> bool {
    let Some(stored) = state.policy(key.key_id).filter(|_| !state.is_managed_key(key.key_id))
    else {
        return false;
    };
    let policy = Policy::parse_stored(&unpin_principals(state, stored), PolicyKind::Key);
    let root = format!("arn:{}:iam::{}:root", state.partition(), key.account);
    let may_change = |principal: &str| {
        let simulation = Simulation {
            principal: principal.to_owned(),
            action: "kms:PutKeyPolicy".to_owned(),
            key: Some(state.key_arn(key).to_string()),
            ..Simulation::default()
        };
        simulate_with(state, &simulation, state.clock(), Explained::Candidates)
            .is_ok_and(|simulated| simulated.allowed)
    };
    !may_change(&root) && !policy.named_arns().any(may_change)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use meridian_model::Partition;
    use meridian_state::records::identities::Tags;
    use meridian_state::records::identity_changes::NewRole;
    use meridian_state::{Command, IdentityChange, Op, apply};

    use super::*;

    fn role(name: &str, trust: &str) -> IdentityChange {
        IdentityChange::CreateRole(NewRole {
            account: "111122223333".parse().expect("12 digits"),
            name: name.parse().expect("valid"),
            path: "/".parse().expect("valid"),
            id: format!("AROA{:0>16}", name.to_uppercase()).parse().expect("valid"),
            tags: Tags::new(),
            boundary: None,
            trust: trust.into(),
            description: String::new(),
            session_seconds_max: 3_600,
            linked_service: None,
            attached: BTreeSet::new(),
        })
    }

    #[test]
    fn policies_that_would_be_refused_are_listed() {
        let home: meridian_model::Region = "us-east-1".parse().expect("valid");
        let mut state = RegionState::new(home.clone(), Partition::Aws);
        let trust = |principal: &str| {
            format!(
                r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow",{principal},
                "Action":"sts:AssumeRole"}}}}"#
            )
        };
        for change in [
            IdentityChange::SetRegions { regions: [home.clone()].into(), home },
            role("good", &trust(r#""Principal":{"AWS":"111122223333"}"#)),
            role("bad", &trust(r#""NotPrincipal":{"AWS":[]}"#)),
        ] {
            let command = Command { at: state.clock(), op: Op::Identity(Box::new(change)) };
            apply(&mut state, &command).outcome.expect("accepted");
        }
        let check = check(&Arc::new(state));
        assert_eq!((check.checked, check.refused), (2, 1));
        let [refused] = &check.listed[..] else { panic!("one: {check:?}") };
        assert_eq!(refused.resource, "arn:aws:iam::111122223333:role/bad");
        assert_eq!(refused.problem, "Missing required field Principal cannot be empty!");
    }
}
