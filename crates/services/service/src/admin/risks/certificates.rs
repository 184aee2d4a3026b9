//! Certificates that have expired, or soon will.

use meridian_api_types::admin::{CertificateStatus, Member};
use meridian_consensus::NodeFacts;
use meridian_model::{NodeId, Timestamp};

use super::Situation;
use crate::admin::node_list;

pub(super) fn expired(situation: &Situation<'_>) -> Option<String> {
    let nodes = situation.nodes_with(|facts| has_expired(facts, situation.now))?;
    Some(format!(
        "a certificate on {nodes} has expired; renew it, and run `meridian node reload` there"
    ))
}

/// A node reports the first expiry among all its certificates, including the CA's.
pub(super) fn expiring(situation: &Situation<'_>) -> Option<String> {
    let soon = situation.now.plus(CertificateStatus::WARN_BEFORE);
    let nodes = situation.nodes_with(|facts| {
        facts.certificate_expires_at.is_some_and(|end| end < soon)
            && !has_expired(facts, situation.now)
    });
    let places = nodes.into_iter().chain(witness_nodes(situation, soon));
    let places = places.reduce(|nodes, witness| format!("{nodes} and on {witness}"))?;
    Some(format!(
        "a certificate on {places} has less than 30 days left; the log there names the file. Renew \
         it, and reload the nodes"
    ))
}

/// Only clients know whether they need an expired certificate further up in a chain.
fn has_expired(facts: &NodeFacts, now: Timestamp) -> bool {
    facts.has_expired_certificate() || facts.certificate_expires_at.is_some_and(|end| end <= now)
}

/// A witness has no status of its own, so the Regions that depend on it report its certificates.
fn witness_nodes(situation: &Situation<'_>, soon: Timestamp) -> Option<String> {
    let plan = situation.found.plan.as_ref()?;
    let expires_soon = |member: &&Member| {
        let end = member.report.as_ref().and_then(|report| report.certificate_expires_at_ms);
        end.is_some_and(|end| end < soon.as_millis())
    };
    let members = plan.witness.as_ref()?.nodes.iter().filter(expires_soon);
    let nodes = node_list(members.map(|member| NodeId(member.node)))?;
    Some(format!("{nodes} of {}", plan.terms.witness))
}
