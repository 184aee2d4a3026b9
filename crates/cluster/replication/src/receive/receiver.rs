//! The receiving side of links: the gRPC service, and the handshake that starts each session.
//!
//! Always true: only the leader serves sessions, and only if the certificate of the calling node
//! belongs to the Region that the Hello names as the sender.

use std::sync::Arc;

use futures::StreamExt;
use meridian_crypto::random::RandomError;
use meridian_model::NodeName;
use meridian_pki::Authority;
use meridian_pki::tls::PeerIdentity;
use meridian_state::records::groups::DataLoss;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use crate::envelope::transport_keys::TransportKeys;
use crate::envelope::{MESSAGE_FORMAT, OLDEST_MESSAGE_FORMAT};
use crate::link::context::{Credentials, Link, LinkContext};
use crate::link::introductions::Introduced;
use crate::link::offers::report_of;
use crate::link::status::{LinkProblem, VersionRange};
use crate::receive::answer;
use crate::receive::opening::{Opener, SessionKeys};
use crate::receive::session::{Frames, ReceiverSession, SessionEnd};
use crate::wire::link_frame::Body;
use crate::wire::{self, LinkFrame, Reason, SESSION_ID_LEN};

/// The gRPC service of links.
#[derive(Clone)]
pub struct LinkServer {
    pub(crate) site: Arc<LinkContext>,
}

#[tonic::async_trait]
impl wire::link_server::Link for LinkServer {
    type ExchangeStream = Frames;

    async fn exchange(
        &self,
        request: Request<Streaming<LinkFrame>>,
    ) -> Result<Response<Frames>, Status> {
        let peer = self.peer(&request)?;
        let site = Arc::clone(&self.site);
        let link = site.link(&peer.region).ok_or_else(no_link)?;
        let (send, receive) = mpsc::channel(OUTGOING_FRAMES_MAX);
        let gated = crate::link::fault_gate::pass_through_gate(
            receive,
            Arc::clone(&site.gate),
            site.name.clone(),
            peer.clone(),
        );
        let frames: Frames = request.into_inner().boxed();
        link.tasks.spawn(serve(site, Arc::clone(&link), peer, frames, send));
        Ok(Response::new(
            gated.map(|passed| passed.map_err(|_| Status::unavailable("cut"))).boxed(),
        ))
    }

    async fn ask(
        &self,
        request: Request<wire::AskRequest>,
    ) -> Result<Response<wire::AskReply>, Status> {
        let peer = self.peer(&request)?;
        answer::handle_request(&self.site, &peer, request.into_inner()).await.map(Response::new)
    }

    async fn greet(
        &self,
        request: Request<wire::GreetRequest>,
    ) -> Result<Response<wire::GreetReply>, Status> {
        let peer = self.peer(&request)?;
        let link = self.site.link(&peer.region).ok_or_else(no_link)?;
        answer::handle_greeting(&self.site, &link, &peer, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn membership(
        &self,
        request: Request<wire::MembershipRequest>,
    ) -> Result<Response<wire::MembershipReply>, Status> {
        let peer = caller(&request)?;
        answer::handle_membership(&self.site, &peer, request.get_ref()).await.map(Response::new)
    }
}

/// Returns the name of the calling node from its certificate.
fn caller<T>(request: &Request<T>) -> Result<NodeName, Status> {
    let identity = request.extensions().get::<PeerIdentity>();
    let name = identity.map(|identity| identity.name.clone());
    name.ok_or_else(|| Status::unauthenticated("a node certificate from this cluster is required"))
}

impl LinkServer {
    /// Returns the calling node. Refuses nodes of Regions that this Region has no link with.
    fn peer<T>(&self, request: &Request<T>) -> Result<NodeName, Status> {
        let peer = caller(request)?;
        if self.site.link(&peer.region).is_some() {
            return Ok(peer);
        }
        Err(no_link())
    }
}

/// Callers recognize this refusal by its text.
pub(crate) fn no_link() -> Status {
    Status::permission_denied("this Region has no link to the Region in the certificate")
}

/// Runs one session from its first frame to its last.
pub(crate) async fn serve(
    site: Arc<LinkContext>,
    link: Arc<Link>,
    peer: NodeName,
    frames: Frames,
    out: mpsc::Sender<LinkFrame>,
) {
    let opened = tokio::select! {
        () = link.stop.cancelled() => Err(SessionEnd::Stopped),
        opened = accept_session(&site, &link, &peer, frames, &out) => opened,
    };
    let ended = match opened {
        Err(ended) => ended,
        Ok(session) => {
            link.log.accepted();
            link.status_watch.incoming.send_modify(|status| {
                status.connected = true;
                status.peer_leader = Some(peer.node);
                status.problem = None;
            });
            session.run().await
        }
    };
    tracing::debug!(from = %peer.region, node = peer.node.0, ?ended, "link session ended");
    if let SessionEnd::Refused { reason, .. } = ended {
        link.count_refusal(reason);
    }
    if let Some(frame) = ended.last_frame(|| site.introduce(&link.peer)) {
        // The sender may have closed the stream.
        let _ = tokio::time::timeout(site.timing.silence_max, out.send(frame)).await;
    }
}

/// Waits until this Region can seal material and secrets. Returns false if this takes too long.
async fn wait_until_can_seal(site: &LinkContext) -> bool {
    let mut applied = site.local.applied();
    let prepared = async {
        while !site.resealer.can_seal(&site.local.state()) {
            if applied.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::time::timeout(site.timing.connect, prepared).await.is_ok()
}

/// Performs the handshake, from the first frame to the Welcome.
async fn accept_session<'a>(
    site: &'a LinkContext,
    link: &'a Link,
    peer: &NodeName,
    mut frames: Frames,
    out: &'a mpsc::Sender<LinkFrame>,
) -> Result<ReceiverSession<'a>, SessionEnd> {
    let first = tokio::time::timeout(site.timing.connect, frames.next()).await;
    let Ok(Some(Ok(LinkFrame { body: Some(Body::Hello(hello)) }))) = first else {
        return Err(SessionEnd::refused(Reason::Protocol));
    };
    let Credentials { identity, authority } = site.credentials();
    let identity = identity.ok_or_else(|| SessionEnd::refused(Reason::Unavailable))?;
    let verifier = check_hello(site, link, &authority, &hello)?;
    let introduction = hello.introduction.as_ref();
    let introduction = introduction.ok_or_else(|| refuse_version(link, LinkProblem::PeerTooOld))?;
    let theirs = site.meet(link, introduction).map_err(SessionEnd::refused)?;
    // A new leader may not have applied everything that its predecessor acknowledged. The cursor in
    // the Welcome must not be lower than that.
    if !site.is_leader() || site.local.read_barrier(site.timing.connect).await.is_err() {
        return Err(SessionEnd::NotLeader(site.known_leader()));
    }
    if tokio::time::timeout(site.timing.connect, site.wait_until_converted()).await.is_err() {
        return Err(SessionEnd::refused(Reason::Unavailable));
    }
    // First, because a group that is not accepted must not end the session of the accepted one.
    check_group(site, link, &theirs).await?;
    let Some(superseded) = link.active_session.take_over(hello.term) else {
        return Err(SessionEnd::refused(Reason::Superseded));
    };
    let guard = superseded.clone().drop_guard();
    if !wait_until_can_seal(site).await {
        return Err(SessionEnd::NotLeader(site.known_leader()));
    }
    link.leader_hint.set(Some(peer.node));
    link.wakeup.notify_one();
    let former_leader = link.status_watch.incoming.borrow().peer_leader;
    if former_leader.is_some_and(|former| former != peer.node) {
        link.new_leader.send_replace(peer.node);
    }
    let cursor = site.local.state().cursor(&peer.region);
    let last_applied = cursor.last_applied;
    if hello.acknowledged > Some(last_applied) {
        site.note_data_loss(&peer.region, DataLoss::Behind).await;
    }
    let route = site.route_from(&peer.region);
    let version = hello.version_max.min(wire::VERSION_MAX);
    let keys = TransportKeys::new(site.timing.transport_keys, std::time::Instant::now())
        .map_err(|RandomError { .. }| SessionEnd::refused(Reason::Unavailable))?;
    let transport_key = keys
        .offer(&identity.signer, &route, &hello.session)
        .map_err(|_| SessionEnd::refused(Reason::Unavailable))?;
    let welcome = wire::Welcome {
        version,
        last_applied,
        transport_key: Some(transport_key),
        region_certificate: identity.certificate.clone(),
        message_format: MESSAGE_FORMAT.into(),
        introduction: site.introduce(&link.peer),
        last_applied_committed_at_ms: Some(cursor.last_applied_committed_at.as_millis()),
        decision_basis: report_of(&site.local.state()),
    };
    out.send(LinkFrame::new(welcome)).await.map_err(|_| SessionEnd::Closed)?;
    guard.disarm();
    let own = SessionKeys { identity, keys, session: hello.session };
    let opener = Opener::new(site, link, verifier, own);
    Ok(ReceiverSession::new(site, link, opener, frames, out, last_applied, superseded, theirs))
}

async fn check_group(
    site: &LinkContext,
    link: &Link,
    theirs: &Introduced,
) -> Result<(), SessionEnd> {
    site.follow_if_newer(theirs).await;
    site.check_groups(&link.peer, theirs).map_err(|problem| {
        link.log.refused(&link.peer, &problem.to_string());
        link.status_watch.incoming.send_modify(|status| status.problem = Some(problem));
        SessionEnd::OtherGroup
    })
}

fn check_hello(
    site: &LinkContext,
    link: &Link,
    authority: &Authority,
    hello: &wire::Hello,
) -> Result<meridian_crypto::RegionVerifier, SessionEnd> {
    let peer = &link.peer;
    let theirs = VersionRange { min: hello.version_min, max: hello.version_max };
    if hello.message_format < OLDEST_MESSAGE_FORMAT.into() {
        return Err(refuse_version(link, LinkProblem::PeerTooOld));
    }
    if theirs.highest_in_common(VersionRange::OWN).is_none() {
        return Err(refuse_version(link, LinkProblem::NoCommonVersion { theirs }));
    }
    if hello.cluster_id != site.cluster_id {
        return Err(SessionEnd::refused(Reason::Cluster));
    }
    if hello.from != peer.as_str() || hello.to != site.region().as_str() {
        return Err(SessionEnd::refused(Reason::Route));
    }
    if hello.session.len() != SESSION_ID_LEN {
        return Err(SessionEnd::refused(Reason::Protocol));
    }
    authority.verifier_of(peer, &hello.region_certificate).map_err(|error| {
        link.log.refused(peer, &error.to_string());
        SessionEnd::refused(Reason::Certificate)
    })
}

fn refuse_version(link: &Link, problem: LinkProblem) -> SessionEnd {
    link.log.refused(&link.peer, &problem.to_string());
    link.status_watch.incoming.send_modify(|status| status.problem = Some(problem));
    SessionEnd::refused(Reason::Version)
}

/// Maximum number of acknowledgements and heartbeat responses that wait to be sent. If there are
/// more, the session reads no further frames.
const OUTGOING_FRAMES_MAX: usize = 64;
