//! Descriptions of a decision and its reasons.

use meridian_api_types::admin::{SimulatedDecision, SimulatedGrant, SimulatedStatement};
use meridian_policy::{
    Effect, Explanation, GrantMismatch, GrantOutcome, GrantReport, Layer, Mismatch, NamedBy,
    Policy, PolicyPlace, StatementReport,
};
use meridian_state::GrantRecord;

use crate::authorization::caller_policies::PolicyNames;
use crate::authorization::conditions::table::{self, Sources};
use crate::authorization::simulation::GRANTS_MAX;

/// Converts `explanation`, a decision about `resource`.
pub(super) fn decision(
    resource: String,
    explanation: &Explanation,
    names: &PolicyNames,
    grants: &[&GrantRecord],
) -> SimulatedDecision {
    let (applicable, others): (Vec<_>, Vec<_>) = explanation
        .grants
        .iter()
        .map(|report| grant(*report, grants))
        .partition(|grant| grant.applies);
    SimulatedDecision {
        resource,
        allowed: explanation.decision.is_ok(),
        message: explanation.decision.as_ref().err().map(ToString::to_string),
        statements: explanation.statements.iter().map(|report| statement(report, names)).collect(),
        grants: applicable.into_iter().chain(others).take(GRANTS_MAX).collect(),
    }
}

/// Checking a key compares its statement with every action.
const CHECKED_KEYS_MAX: usize = 100;

/// Returns a warning for each key that never has a value in a statement about `action`.
pub(super) fn warnings<'a>(
    policies: impl Iterator<Item = (PolicyPlace, &'a Policy)>,
    action: &str,
    names: &PolicyNames,
    sources: &Sources<'_>,
) -> Vec<String> {
    let mut uses = policies.flat_map(|(at, policy)| {
        policy.key_uses_about(action).into_iter().map(move |used| (at, policy.kind(), used))
    });
    let mut warnings = Vec::new();
    for (at, kind, used) in uses.by_ref().take(CHECKED_KEYS_MAX) {
        if let Some(problem) = table::supply(&used, kind, sources).problem() {
            let key = used.key.as_str().escape_debug();
            let number = used.index + 1;
            warnings.push(format!("{}, statement {number}: {key} {problem}", place(at, names)));
        }
    }
    if uses.next().is_some() {
        warnings.push(format!("only the first {CHECKED_KEYS_MAX} condition keys were checked"));
    }
    warnings
}

fn statement(report: &StatementReport, names: &PolicyNames) -> SimulatedStatement {
    let (applies, reason) = match &report.outcome {
        Ok(via) => (true, match_reason(*via).to_owned()),
        Err(mismatch) => (false, mismatch_reason(mismatch)),
    };
    SimulatedStatement {
        policy: place(report.place, names),
        statement: report.index + 1,
        sid: report.sid.clone(),
        effect: match report.effect {
            Effect::Allow => "Allow",
            Effect::Deny => "Deny",
        }
        .to_owned(),
        applies,
        reason,
    }
}

fn place(PolicyPlace { layer, index }: PolicyPlace, names: &PolicyNames) -> String {
    let name = match layer {
        Layer::Resource => return "key policy".to_owned(),
        Layer::Identity => names.identity.get(index),
        Layer::ServiceControl => names.control.iter().flatten().nth(index),
        Layer::Trust | Layer::Boundary | Layer::Session | Layer::Endpoint => {
            return layer.to_string();
        }
    };
    name.cloned().unwrap_or_else(|| format!("{layer} {}", index + 1))
}

fn match_reason(via: NamedBy) -> &'static str {
    match via {
        NamedBy::Itself => "names the principal",
        NamedBy::Role => "names the principal's role",
        NamedBy::Account => "names the principal's account, so identity-based policies decide",
    }
}

fn mismatch_reason(mismatch: &Mismatch) -> String {
    match mismatch {
        Mismatch::Incomplete => "has no Action or no Resource".to_owned(),
        Mismatch::Action => "applies to other actions".to_owned(),
        Mismatch::Resource => "applies to other resources".to_owned(),
        Mismatch::Principal => "applies to other principals".to_owned(),
        Mismatch::Condition { operator, key } => {
            format!("its condition {operator} on {} is not met", key.escape_debug())
        }
    }
}

fn grant(report: GrantReport, grants: &[&GrantRecord]) -> SimulatedGrant {
    let (applies, reason) = match report.outcome {
        GrantOutcome::Allows => (true, "allows"),
        GrantOutcome::DelegatesToAccount => {
            (true, "is for the principal's account, so identity-based policies decide")
        }
        GrantOutcome::DoesNotApply(GrantMismatch::Operation) => (false, "allows other operations"),
        GrantOutcome::DoesNotApply(GrantMismatch::Grantee) => (false, "is for another principal"),
        GrantOutcome::DoesNotApply(GrantMismatch::Constraints) => {
            (false, "has a constraint that is not met")
        }
    };
    let record = grants.get(report.index).expect("reports refer only to the evaluated grants");
    SimulatedGrant {
        grant_id: record.grant_id.to_string(),
        name: record.name.clone(),
        applies,
        reason: reason.to_owned(),
    }
}
