//! Asks another Region whether it still counts this one as a member of the cluster.

use std::time::Duration;

use futures::future::join_all;
use meridian_model::Timestamp;

use crate::link::context::{Link, LinkContext};
use crate::link::dialer::PeerNode;
use crate::wire;

const TIME_MAX: Duration = Duration::from_millis(1_500);

/// What another Region says about this one. If its nodes differ, the greatest value counts.
/// A node whose data may be outdated only reports removals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Membership {
    /// It doesn't respond, or doesn't know this Region.
    Unknown,
    /// Only a removed Region has answered under this name. Nothing that it has said counts.
    Void,
    /// It doesn't count this Region as a member, but that may be a mistake: a new cluster began
    /// without it, or the removal was that of an earlier Region with this name.
    LeftOut,
    /// An operator has removed this Region there.
    Removed,
    /// This Region is a member.
    Member,
}

pub(crate) async fn ask(site: &LinkContext, link: &Link) -> Membership {
    let nodes = site.nodes_of(link);
    let answers = nodes.all().iter().map(async |node| {
        let answer = tokio::time::timeout(TIME_MAX, ask_node(site, node)).await;
        answer.unwrap_or(Membership::Unknown)
    });
    let answers = join_all(answers).await;
    // A node that has just caught up may remember an answer from the removed Region.
    let void = site.local.state().knows_only_removed_data(&link.peer).then_some(Membership::Void);
    answers.into_iter().chain(void).max().unwrap_or(Membership::Unknown)
}

async fn ask_node(site: &LinkContext, node: &PeerNode) -> Membership {
    if site.gate.pass(&site.name, &node.name).await.is_err() {
        return Membership::Unknown;
    }
    let began_at_ms = site.local.state().began_at().map(Timestamp::as_millis);
    let request = wire::MembershipRequest { cluster_id: site.cluster_id.clone(), began_at_ms };
    let is_from_removed_data = |reply: &wire::MembershipReply| {
        let began_at = reply.began_at_ms.map(Timestamp::from_millis);
        site.local.state().has_removed_data(&node.name.region, began_at)
    };
    match node.client().membership(request).await.map(tonic::Response::into_inner) {
        Ok(reply) if is_from_removed_data(&reply) => Membership::Void,
        Ok(reply) if reply.is_member => Membership::Member,
        Ok(reply) if reply.is_removed => Membership::Removed,
        Ok(_) => Membership::LeftOut,
        Err(status) if status.code() == tonic::Code::Unimplemented => Membership::Member,
        Err(_) => Membership::Unknown,
    }
}
