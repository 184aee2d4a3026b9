//! Introductions, with which two Regions show each other their Raft groups before any message.
//!
//! Each Region keeps the signed name of the group that it accepts, and returns it in its own
//! introductions. So a group learns that it was superseded from a signature of its own Region, and
//! never from the word of another one. The decisions are in `meridian_state`.

use std::collections::BTreeMap;

use meridian_crypto::labels::SignatureDomain;
use meridian_model::{Region, Timestamp};
use meridian_state::records::groups::{
    GroupChange, GroupId, Introduction, PeerGroup, SignedGroup, Standing,
};
use meridian_state::records::recovery::Incarnation;
use meridian_state::{Command, Op};

use crate::envelope::group_text;
use crate::link::context::{Link, LinkContext};
use crate::link::status::LinkProblem;
use crate::wire::{self, Reason};

/// Limits of what another Region can make this one store. Each is far above real values.
const MEMBERS_MAX: usize = 16;
const ADDRESS_BYTES_MAX: usize = 300;
const CERTIFICATE_BYTES_MAX: usize = 16 << 10;

/// An introduction of another Region whose signature is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduced {
    /// The Region and its group.
    pub peer: PeerGroup,
    /// The facts for the decision about it.
    pub facts: Introduction,
    members: BTreeMap<u64, String>,
}

impl LinkContext {
    /// Waits until the leader has converted the state, which also names this group.
    pub(crate) async fn wait_until_converted(&self) {
        let mut applied = self.local.applied();
        // This fails only when the node stops.
        drop(applied.wait_for(|_| self.local.state().is_converted()).await);
    }

    /// Returns the introduction of this group for `peer`; `None` if it has no name yet, or cannot
    /// sign.
    pub(crate) fn introduce(&self, peer: &Region) -> Option<wire::Introduction> {
        let state = self.local.state();
        let facts = state.introduction_for(peer)?;
        let identity = self.credentials().identity?;
        let text = group_text(&self.cluster_id, self.region(), facts.group);
        let signature = identity.signer.sign(SignatureDomain::GROUP, &text).ok()?;
        let certificate = identity.certificate.to_vec();
        let members = self.local.members().into_iter();
        Some(wire::Introduction {
            group: Some(to_wire(&SignedGroup { group: facts.group, signature, certificate })),
            numbering: facts.numbering.0,
            awaits_receiver: facts.awaits_receiver,
            accepted: state.peer_group(peer).map(to_wire),
            members: members.map(|(node, address)| wire::Member { node, address }).collect(),
        })
    }

    /// Verifies an introduction of the other Region of `link`, and takes note of its nodes and of
    /// its proof that this group is superseded.
    pub(crate) fn meet(
        &self,
        link: &Link,
        introduction: &wire::Introduction,
    ) -> Result<Introduced, Reason> {
        let introduced = from_wire(&link.peer, introduction).ok_or(Reason::Protocol)?;
        if !self.is_signed_by(&link.peer, &introduced.peer.signed) {
            return Err(Reason::Signature);
        }
        let state = self.local.state();
        if state.has_removed_data(&link.peer, Some(introduced.facts.group.began_at)) {
            return Ok(introduced);
        }
        link.set_announced_members(&introduced.members);
        let reported = state.group_reported_by(&link.peer, &introduced.facts);
        let is_proven = || {
            let proof = introduction.accepted.as_ref().map(group_from_wire);
            proof.is_some_and(|proof| self.is_signed_by(self.region(), &proof))
        };
        if let Some(group) = reported.filter(|group| Some(*group) != state.group() && is_proven()) {
            self.local.note_group(group);
        }
        Ok(introduced)
    }

    fn is_signed_by(&self, region: &Region, signed: &SignedGroup) -> bool {
        let text = group_text(&self.cluster_id, region, signed.group);
        let verifier = self.credentials().authority.verifier_of(region, &signed.certificate);
        verifier.is_ok_and(|it| it.verify(SignatureDomain::GROUP, &text, &signed.signature).is_ok())
    }

    /// Checks that this group and that of `peer` accept each other.
    pub(crate) fn check_groups(
        &self,
        peer: &Region,
        theirs: &Introduced,
    ) -> Result<(), LinkProblem> {
        if self.local.is_superseded() {
            return Err(LinkProblem::Superseded);
        }
        let state = self.local.state();
        let facts = &theirs.facts;
        let is_refused = facts.accepted.zip(state.group()).is_some_and(|(it, own)| it != own);
        let reported = state.group_reported_by(peer, facts);
        let is_replaced = reported.zip(state.group()).is_some_and(|(it, own)| it.supersedes(own));
        // Only a restored group can be admitted, unless the other Region is the restored one.
        let has_no_ticket = state.last_restore().is_none() && !facts.awaits_receiver;
        let refusal = (is_replaced || (is_refused && has_no_ticket))
            .then_some(LinkProblem::Replaced)
            .or(is_refused.then_some(LinkProblem::NotAdmitted));
        match state.standing_of(peer, facts) {
            Standing::Superseded => Err(LinkProblem::PeerSuperseded),
            Standing::Accepted => refusal.map_or(Ok(()), Err),
            Standing::NotAdmitted | Standing::Newer => {
                Err(refusal.unwrap_or(LinkProblem::PeerNotAdmitted))
            }
        }
    }

    /// Checks that a session with the group `theirs` may continue.
    pub(crate) fn check_same_group(
        &self,
        peer: &Region,
        theirs: &Introduced,
    ) -> Result<(), LinkProblem> {
        if self.local.is_superseded() {
            return Err(LinkProblem::Superseded);
        }
        let state = self.local.state();
        match state.standing_of(peer, &theirs.facts) {
            Standing::Accepted => Ok(()),
            // The next handshake decides.
            Standing::Newer | Standing::NotAdmitted | Standing::Superseded => {
                Err(LinkProblem::Disconnected)
            }
        }
    }

    /// Accepts a group that began after the backup of this Region. This node must lead.
    pub(crate) async fn follow_if_newer(&self, Introduced { peer, facts, .. }: &Introduced) {
        if self.local.state().standing_of(&peer.region, facts) == Standing::Newer {
            let op = GroupChange::Follow(peer.clone(), *facts).into();
            // After a failure, the group is not accepted, and the next handshake tries again.
            drop(self.local.propose(Command { at: self.clock.now(), op }).await);
        }
    }

    /// Returns the commands that store what is new in the introduction of an accepted group.
    pub(crate) fn news_in(&self, Introduced { peer, facts, members }: &Introduced) -> Vec<Op> {
        let state = self.local.state();
        let region = &peer.region;
        let mut news = Vec::new();
        if state.peer_group(region).is_none_or(|it| it.certificate != peer.signed.certificate) {
            news.push(GroupChange::Meet(peer.clone(), *facts).into());
        }
        if state.peer_members(region) != Some(&state.peer_members_after(region, members)) {
            news.push(GroupChange::LearnMembers(region.clone(), members.clone()).into());
        }
        news
    }
}

fn to_wire(SignedGroup { group, signature, certificate }: &SignedGroup) -> wire::Group {
    wire::Group {
        incarnation: group.incarnation.0,
        founder: group.founder,
        began_at_ms: group.began_at.as_millis(),
        signature: signature.clone().into(),
        certificate: certificate.clone().into(),
    }
}

fn group_from_wire(group: &wire::Group) -> SignedGroup {
    SignedGroup {
        group: GroupId {
            incarnation: Incarnation(group.incarnation),
            founder: group.founder,
            began_at: Timestamp::from_millis(group.began_at_ms),
        },
        signature: group.signature.to_vec(),
        certificate: group.certificate.to_vec(),
    }
}

fn from_wire(region: &Region, introduction: &wire::Introduction) -> Option<Introduced> {
    let wire::Introduction { group, numbering, awaits_receiver, accepted, members } = introduction;
    let signed = group_from_wire(group.as_ref()?);
    let is_within_limits = signed.certificate.len() <= CERTIFICATE_BYTES_MAX
        && members.len() <= MEMBERS_MAX
        && members.iter().all(|member| member.address.len() <= ADDRESS_BYTES_MAX);
    let facts = Introduction {
        group: signed.group,
        numbering: Incarnation(*numbering),
        awaits_receiver: *awaits_receiver,
        accepted: accepted.as_ref().map(|accepted| group_from_wire(accepted).group),
    };
    is_within_limits.then(|| Introduced {
        peer: PeerGroup { region: region.clone(), signed },
        facts,
        members: members.iter().map(|member| (member.node, member.address.clone())).collect(),
    })
}
