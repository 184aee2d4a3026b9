//! Changes of the knowledge about Raft groups: which one of each Region is accepted, and whether
//! this one may serve. The decisions are in [`crate::tables`].

use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError, Timestamp};

use crate::RegionState;
use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::groups::{
    DataLoss, GroupChange, GroupId, Introduction, LINEAGE_FORMAT, PeerGroup, PeerMembers, Standing,
    Successor, TENURES_MAX, Tenure,
};
use crate::records::links::LinkCursor;
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::recovery::Incarnation;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::identities::legacy::home;
use crate::rules::identities::receiving;
use crate::rules::key_sets::{resync, survey};
use crate::rules::recovery;

pub(crate) fn apply(draft: &mut Draft<'_>, change: &GroupChange) -> Outcome {
    let state = draft.state;
    match change {
        GroupChange::Meet(peer, theirs) => {
            if state.standing_of(&peer.region, theirs) == Standing::Accepted {
                store(draft, peer);
            }
        }
        GroupChange::Admit(peer, theirs) => admit(draft, peer, theirs, None)?,
        GroupChange::AdmitHome(peer, theirs, sent) => admit(draft, peer, theirs, Some(*sent))?,
        GroupChange::Follow(peer, theirs) => follow(draft, peer, theirs),
        GroupChange::Supersede(group) => {
            if state.successor(Some(*group)) == Some(*group) {
                draft.put(Row::Successor(Successor { group: *group, is_dismissed: false }));
            }
        }
        GroupChange::Resume(group) => resume(draft, *group),
        GroupChange::LearnMembers(region, addresses) => {
            let members = state.peer_members_after(region, addresses);
            draft.put(Row::PeerMembers(Arc::new(PeerMembers { region: region.clone(), members })));
        }
        GroupChange::ServeUnadmitted => draft.changes.push(Change::Delete(RowId::RestoreHold)),
        GroupChange::KeepAddresses(region, addresses) => {
            if state.is_region(region) {
                draft.put(Row::PeerAddresses(Arc::new((region.clone(), addresses.clone()))));
            }
        }
        GroupChange::LimitLeases(limit) => draft.put(Row::LeaseLimit(*limit)),
        GroupChange::LearnRegions(list) => draft.put(Row::RegionList(list.clone())),
        GroupChange::NoteDataLoss(peer, loss) => {
            if state.needs_data_loss_note(peer, *loss) {
                draft.put(Row::DataLoss((peer.clone(), *loss)));
            }
        }
        GroupChange::ForgetDataLoss(peer) => {
            if state.data_loss(peer) == Some(DataLoss::Behind) {
                forget_data_loss(draft, peer);
            }
        }
        GroupChange::ForgetExpectedNode(node) => {
            draft.changes.push(Change::Delete(RowId::ExpectedNode(*node)));
        }
        GroupChange::NameDeployment(deployment) => {
            if state.deployment().is_none() {
                draft.put(Row::Deployment(deployment.as_str().into()));
            }
        }
        GroupChange::NamePartition(partition) => {
            if state.stored_partition().is_none() {
                draft.put(Row::Partition(*partition));
            }
        }
    }
    Ok(CommandResult::Nothing)
}

/// Names a group that began without data, or under an earlier version.
pub(crate) fn name_this_group(draft: &mut Draft<'_>) {
    let began_at = draft.state.began_at().unwrap_or(draft.now);
    let incarnation = draft.state.incarnation();
    draft.put(Row::OwnGroup(GroupId { incarnation, founder: 0, began_at }));
}

/// Records a leader, unless it is the last one that was recorded.
pub(crate) fn begin_tenure(draft: &mut Draft<'_>, tenure: Tenure) {
    let state = draft.state;
    let last = state.tenure_at(tenure.first_index);
    let is_known = last.is_some_and(|last| last.has_leader_of(&tenure));
    if is_known || state.format() < LINEAGE_FORMAT {
        return;
    }
    if let Some(oldest) = state.tenures().next().filter(|_| state.tenures().len() >= TENURES_MAX) {
        draft.changes.push(Change::Delete(RowId::Tenure(oldest.first_index)));
    }
    draft.put(Row::Tenure(tenure));
}

/// Returns the change that records the time of the current leader's first command, if this is it.
pub(crate) fn date_tenure(state: &RegionState, at: Timestamp) -> Option<Change> {
    let undated = state.tenure_at(u64::MAX).filter(|tenure| tenure.first_command_at.is_none())?;
    Some(Change::Put(Row::Tenure(Tenure { first_command_at: Some(at), ..*undated })))
}

/// Removes the deployment and the leaders of the former group. The first leader of the new group
/// names its own deployment, which is another one after a restore into a new cluster.
pub(crate) fn forget_lineage(draft: &mut Draft<'_>) {
    let tenures = draft.state.tenures().map(|tenure| RowId::Tenure(tenure.first_index));
    draft.changes.extend(tenures.chain([RowId::Deployment]).map(Change::Delete));
}

/// Removes what is known about the group of `region`.
pub(crate) fn forget(draft: &mut Draft<'_>, region: &Region) {
    receiving::forget(draft, region);
    survey::forget(draft, region);
    survey::close_gap(draft, region);
    if draft.state.has_safeguards() {
        let rows = [RowId::PeerGroup(region.clone()), RowId::RevocationReader(region.clone())];
        draft.changes.extend(rows.map(Change::Delete));
    }
}

/// Forgets the group of a Region that leaves the cluster, and notes that it has left.
pub(crate) fn remove(draft: &mut Draft<'_>, region: &Region) {
    forget(draft, region);
    forget_data_loss(draft, region);
    if draft.state.peer_addresses(region).is_some() {
        draft.changes.push(Change::Delete(RowId::PeerAddresses(region.clone())));
    }
    if draft.state.format() >= OWNERSHIP_FORMAT {
        draft.put(Row::FormerRegion(region.clone()));
        draft.changes.push(Change::Delete(RowId::RegionList(region.clone())));
    }
}

pub(crate) fn forget_data_loss(draft: &mut Draft<'_>, peer: &Region) {
    if draft.state.data_loss(peer).is_some() {
        draft.changes.push(Change::Delete(RowId::DataLoss(peer.clone())));
    }
}

fn store(draft: &mut Draft<'_>, peer: &PeerGroup) {
    draft.put(Row::PeerGroup(Arc::new(peer.clone())));
}

/// Repeating the command changes nothing.
fn admit(
    draft: &mut Draft<'_>,
    peer: &PeerGroup,
    theirs: &Introduction,
    home_sent: Option<u64>,
) -> Result<(), ServiceError> {
    let region = &peer.region;
    match draft.state.standing_of(region, theirs) {
        Standing::Accepted => store(draft, peer),
        Standing::Newer => follow(draft, peer, theirs),
        Standing::Superseded => return Err(recovery::later_restore(region)),
        Standing::NotAdmitted if draft.state.awaits(region) && !theirs.awaits_receiver => {
            let message = format!("{region} has newer data. Admit this Region there instead.");
            return Err(ServiceError::new(ErrorCode::Validation, message));
        }
        Standing::NotAdmitted => {
            // Another message may have arrived since the operator's command compared the copies.
            let is_unchanged = home_sent.is_some() && home_sent == draft.state.unranked_sequence();
            let has_newer_identities = draft.state.identities().is_home(region) && is_unchanged;
            let overruling =
                home::overruling(draft.state, region).filter(|_| !has_newer_identities);
            recovery::accept(draft, region, theirs.numbering, overruling, has_newer_identities)?;
            store(draft, peer);
        }
    }
    Ok(())
}

/// The admission of this Region has started a resynchronization there, so no earlier message of
/// that group is needed.
fn follow(draft: &mut Draft<'_>, peer: &PeerGroup, theirs: &Introduction) {
    if draft.state.standing_of(&peer.region, theirs) == Standing::Newer {
        let last_applied = theirs.numbering.sequence_base();
        draft.put_cursor(&peer.region, LinkCursor { last_applied, ..draft.cursor(&peer.region) });
        store(draft, peer);
        receiving::forget(draft, &peer.region);
        close_gap(draft, &peer.region);
    }
}

/// The admission there expects the first message of this incarnation, which a former group of that
/// Region may have acknowledged.
fn close_gap(draft: &mut Draft<'_>, to: &Region) {
    let last_sent = draft.cursor(to).last_sent;
    let first = Incarnation::of_sequence(last_sent).sequence_base() + 1;
    let oldest = draft.state.outbox_for(to).next().map_or(last_sent + 1, |row| row.sequence);
    if oldest > first {
        resync::drop_outbox(draft, to);
        draft.send(to, Message::Resync { page: 0 });
    }
}

fn resume(draft: &mut Draft<'_>, successor: GroupId) {
    let Some(mut group) = draft.state.successor(Some(successor)) else { return };
    if group.incarnation.0 > 0 {
        // Nodes that meet a restored group do not learn this time. The earliest one covers all.
        group.began_at = Timestamp::default();
    }
    draft.put(Row::Successor(Successor { group, is_dismissed: true }));
}
