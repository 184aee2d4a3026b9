//! Responses to the requests of other Regions.

use std::sync::Arc;

use meridian_model::NodeName;
use tonic::Status;

use crate::link::context::{Link, LinkContext};
use crate::wire::{self, ask_reply};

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
        match site.ask_handler.answer(&peer.region, request.question).await {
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
    site.meet(link, request.introduction.as_ref())
        .map_err(|_| Status::invalid_argument("the introduction is not valid"))?;
    link.wakeup.notify_one();
    let leads = site.is_leader()
        && !site.local.is_superseded()
        && site.local.read_barrier(site.timing.connect).await.is_ok();
    let last_sent = site.local.state().cursor(&link.peer).last_sent;
    let reply = wire::GreetReply { introduction: site.introduce(&link.peer), leads, last_sent };
    let passed = site.gate.pass(&site.name, peer).await;
    passed.map_err(|_| Status::unavailable("cut")).map(|()| reply)
}
