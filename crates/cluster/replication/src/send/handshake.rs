//! Checks of the receiver's first frame, before a session sends anything.

use std::time::Instant;

use meridian_crypto::RegionVerifier;
use meridian_model::Timestamp;
use meridian_pki::Authority;
use meridian_state::RegionState;
use meridian_state::records::groups::DataLoss;

use crate::envelope::transport_keys::OfferedKey;
use crate::envelope::{OLDEST_MESSAGE_FORMAT, Route};
use crate::link::context::{Link, LinkContext};
use crate::link::introductions::Introduced;
use crate::link::status::{LinkProblem, VersionRange};
use crate::send::session_end::SessionEnd;
use crate::wire::link_frame::Body;
use crate::wire::{self, Reason, decode_leader};

/// Returns the Welcome, or the reason why the first frame is another one.
pub(super) async fn welcome_in(
    site: &LinkContext,
    link: &Link,
    first: Option<Body>,
) -> Result<wire::Welcome, SessionEnd> {
    match first {
        Some(Body::Welcome(welcome)) if welcome.message_format < OLDEST_MESSAGE_FORMAT.into() => {
            Err(LinkProblem::PeerTooOld.into())
        }
        Some(Body::Welcome(welcome)) => Ok(welcome),
        Some(Body::NotLeader(not_leader)) => {
            Err(SessionEnd::NotLeader(decode_leader(not_leader.leader)))
        }
        Some(Body::Refused(refused)) => {
            if refused.introduction.is_some() {
                check_group(site, link, refused.introduction.as_ref()).await?;
            }
            let awaits = refused.reason() == Reason::Group && site.local.state().awaits(&link.peer);
            Err(if awaits { LinkProblem::NotAdmitted } else { refusal(&refused) }.into())
        }
        Some(_) => Err(LinkProblem::PeerProtocol("no Welcome after Hello").into()),
        None => Err(LinkProblem::Disconnected.into()),
    }
}

/// Returns the group of the receiver, if it and this one accept each other.
pub(super) async fn check_group(
    site: &LinkContext,
    link: &Link,
    introduction: Option<&wire::Introduction>,
) -> Result<Introduced, LinkProblem> {
    let introduction = introduction.ok_or(LinkProblem::PeerTooOld)?;
    let theirs = site
        .meet(link, introduction)
        .map_err(|_| LinkProblem::PeerProtocol("an invalid introduction"))?;
    site.follow_if_newer(&theirs).await;
    site.check_groups(&link.peer, &theirs)?;
    Ok(theirs)
}

/// Returns the [`LinkProblem`] for a refusal by the other Region.
pub(super) fn refusal(refused: &wire::Refused) -> LinkProblem {
    match refused.reason() {
        Reason::Version if refused.version_max < wire::VERSION_MIN => LinkProblem::PeerTooOld,
        Reason::Version => {
            let theirs = VersionRange { min: refused.version_min, max: refused.version_max };
            LinkProblem::NoCommonVersion { theirs }
        }
        Reason::Group => LinkProblem::PeerNotAdmitted,
        reason => LinkProblem::Refused(reason),
    }
}

/// Verifies the certificate and the transport key in the Welcome. The key's signature covers the
/// session ID, so a recorded Welcome is not accepted in another session.
pub(super) fn check_welcome(
    authority: &Authority,
    route: &Route,
    session: &[u8],
    welcome: &wire::Welcome,
) -> Result<(RegionVerifier, OfferedKey), LinkProblem> {
    if !(wire::VERSION_MIN..=wire::VERSION_MAX).contains(&welcome.version) {
        return Err(LinkProblem::PeerProtocol("a protocol version that was not offered"));
    }
    let verifier = authority
        .verifier_of(&route.to, &welcome.region_certificate)
        .map_err(|_| LinkProblem::PeerProtocol("a certificate that is not valid for its Region"))?;
    let offer =
        welcome.transport_key.as_ref().ok_or(LinkProblem::PeerProtocol("no transport key"))?;
    let offered = OfferedKey::verified(offer, &verifier, route, session, Instant::now()).ok_or(
        LinkProblem::PeerProtocol("a transport key without a valid signature of its Region"),
    )?;
    Ok((verifier, offered))
}

/// Checks that this Region has sent all messages up to `applied`, the last one that the other
/// Region has applied. Otherwise this Region has lost state. Also checks that the other Region
/// still has the messages that it has acknowledged.
pub(super) async fn check_cursor(
    site: &LinkContext,
    route: &Route,
    applied: u64,
) -> Result<(), LinkProblem> {
    let state = site.local.state();
    if state.data_loss(&route.to) == Some(DataLoss::Forked) {
        return Err(LinkProblem::RolledBack);
    }
    let last_sent = state.cursor(&route.to).last_sent;
    let base = state.incarnation().sequence_base();
    if applied < base && last_sent >= base {
        return Err(LinkProblem::NotAdmitted);
    }
    if let Some(acknowledged) = state.acknowledged_by(&route.to).filter(|last| applied < *last) {
        return Err(LinkProblem::PeerLostState { applied, oldest: acknowledged + 1 });
    }
    if last_sent >= applied {
        return Ok(());
    }
    // A new leader may not have applied all commands of its predecessor yet.
    site.local.read_barrier(site.timing.connect).await.map_err(|_| LinkProblem::Disconnected)?;
    let sent = site.local.state().cursor(&route.to).last_sent;
    if sent >= applied { Ok(()) } else { Err(LinkProblem::LostState { applied, sent }) }
}

/// Checks that the last message that the receiver has applied is the one with its number here.
/// Otherwise the waiting messages up to that number would count as delivered, or a
/// resynchronization would undo the receiver's newer data.
pub(super) fn check_last_applied(
    state: &RegionState,
    route: &Route,
    welcome: &wire::Welcome,
) -> Result<(), LinkProblem> {
    let time = welcome.last_applied_committed_at_ms.map(Timestamp::from_millis);
    if state.may_have_sent(&route.to, welcome.last_applied, time) {
        Ok(())
    } else {
        Err(LinkProblem::RolledBack)
    }
}
