//! Responses to the requests of other Regions.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::{NodeName, Timestamp};
use meridian_state::{Command, Op};
use tonic::Status;

use crate::link::context::{Link, LinkContext};
use crate::wire::{self, ask_reply};

/// Longer than an election, and shorter than the caller waits for an answer about its membership.
const BARRIER_TIME: Duration = Duration::from_secs(1);

/// Handles a request of the node `peer`.
pub(crate) async fn handle_request(
    site: &Arc<LinkContext>,
    peer: &NodeName,
    request: wire::AskRequest,
) -> Result<wire::AskReply, Status> {
    let is_of_this_link = request.cluster_id == site.cluster_id
        && request.from == peer.region.as_str()
        && request.to == site.region().as_str();
    if !is_of_this_link {
        if let Some(link) = site.link(&peer.region) {
            link.count_refusal(wire::Reason::Route);
        }
        return Err(Status::permission_denied(
            "the Regions in the request do not match the connection",
        ));
    }
    let body = if site.is_leader() {
        match site.ask_handler.answer_node(peer, request.question).await {
            Ok(answer) => ask_reply::Body::Answer(answer),
            Err(error) => return Err(Status::unavailable(error.to_string())),
        }
    } else {
        ask_reply::Body::NotLeader(wire::NotLeader {
            leader: site.known_leader().map_or(0, |node| node.0),
        })
    };
    let passed = site.gate.pass(&site.name, peer).await;
    passed.map_err(|_| Status::unavailable("cut")).map(|()| wire::AskReply { body: Some(body) })
}

/// Responds to the greeting of the node `peer`, whose Region has just shown that it runs.
pub(crate) async fn handle_greeting(
    site: &LinkContext,
    link: &Link,
    peer: &NodeName,
    request: &wire::GreetRequest,
) -> Result<wire::GreetReply, Status> {
    if request.cluster_id != site.cluster_id {
        return Err(Status::permission_denied("the node belongs to another cluster"));
    }
    let theirs = request.introduction.as_ref().map(|introduction| site.meet(link, introduction));
    let theirs = theirs
        .transpose()
        .map_err(|_| Status::invalid_argument("the introduction is not valid"))?;
    link.wakeup.notify_one();
    let leads = site.is_leader()
        && !site.local.is_superseded()
        && site.local.read_barrier(site.timing.connect).await.is_ok();
    let is_linked = theirs.is_some_and(|theirs| site.check_groups(&link.peer, &theirs).is_ok());
    if leads && is_linked && request.is_catching_up {
        link.new_leader.send_replace(peer.node);
        put_access_first(site, link).await;
    }

    // An admission replaces the outbox. If it came between these two steps in the other order, the
    // reply would show the new group as accepted, together with the former group's backlog.
    let introduction = site.introduce(&link.peer);
    let state = site.local.state();
    let mut reply = wire::GreetReply {
        introduction,
        leads,
        last_sent: state.cursor(&link.peer).last_sent,
        has_more_pages: state.resync(&link.peer).is_some(),
        ..wire::GreetReply::default()
    };
    if leads && is_linked {
        let backlog = state.access_backlog(&link.peer);
        reply.later_messages = backlog.later_messages;
        reply.has_sent_access = !backlog.has_more;
    }
    if let Some(record) = state.identity_record() {
        reply.identity_record =
            postcard::to_stdvec(record).expect("postcard can encode a record").into();
    }
    let passed = site.gate.pass(&site.name, peer).await;
    passed.map_err(|_| Status::unavailable("cut")).map(|()| reply)
}

/// Replaces a long backlog with a resynchronization, which begins with revocations and identities.
/// The other Region serves no clients until it has those.
async fn put_access_first(site: &LinkContext, link: &Link) {
    let state = site.local.state();
    let delaying_messages = state.access_backlog(&link.peer).delaying_messages;
    if delaying_messages <= site.timing.delaying_messages_max {
        return;
    }
    let to = link.peer.clone();
    tracing::info!(%to, delaying_messages, "sending revocations and identities ahead of the keys");
    let through = state.cursor(&to).last_sent;
    let trim = Command { at: site.clock.now(), op: Op::TrimOutbox { to, through } };
    // After a failure, the next greeting tries again.
    drop(site.local.propose(trim).await);
}

/// Tells the node `peer` whether its Region is still in the cluster.
pub(crate) async fn handle_membership(
    site: &LinkContext,
    peer: &NodeName,
    request: &wire::MembershipRequest,
) -> Result<wire::MembershipReply, Status> {
    let is_current = site.local.read_barrier(BARRIER_TIME).await.is_ok();
    let state = site.local.state();
    let is_member = state.other_regions().any(|region| *region == peer.region);
    if request.cluster_id != site.cluster_id || !(is_member || state.has_removed(&peer.region)) {
        return Err(Status::permission_denied("this node doesn't know the caller's Region"));
    }
    let began_at = request.began_at_ms.map(Timestamp::from_millis);
    let is_removed = state.has_removed_data(&peer.region, began_at);
    // A removal is final, but a node that was itself removed would see a member forever.
    if !(is_current || is_removed) || site.local.is_superseded() {
        return Err(Status::unavailable("this node's data may be outdated"));
    }
    let passed = site.gate.pass(&site.name, peer).await;
    passed.map_err(|_| Status::unavailable("cut"))?;
    let began_at_ms = state.began_at().map(Timestamp::as_millis);
    Ok(wire::MembershipReply { is_member: is_member && !is_removed, is_removed, began_at_ms })
}
