//! Revocations, the rules of approvals that version 11 added, and the encodings of that version.

use meridian_model::time::days;
use meridian_model::{AccessKeyId, ErrorCode, KeyId, Timestamp};
use meridian_state::records::groups::{GroupChange, GroupId, Introduction, PeerGroup, SignedGroup};
use meridian_state::records::messages::{Delivered, MaterialReference, Message};
use meridian_state::records::promotion::{Dispute, DisputeKind};
use meridian_state::records::quorum::QuorumChange;
use meridian_state::records::recovery::{Incarnation, RecoveryRecipient};
use meridian_state::records::revocations::Revocation;
use meridian_state::records::rows::Row;
use meridian_state::records::signed_promotions::Role;
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::identity_world::{
    Place, access_key_id, account, create_access_key, create_user, regions, user_id,
};
use crate::world::{EU, US, creation, material, region};

const AT: Timestamp = Timestamp::from_millis(1_700_000_000_000);

fn from_eu(sequence: u64, message: Message) -> Op {
    let message = Delivered::Plain(message);
    Op::ApplyMessage { from: region(EU), sequence, committed_at: AT, message }
}

fn approval(action: &str, operator: &str, now: Timestamp) -> Op {
    Op::Quorum(QuorumChange::Approve {
        action: action.to_owned(),
        operator: operator.to_owned(),
        until: now.plus(days(1)),
    })
}

fn upgraded() -> Place {
    let mut place = Place::in_format(US, 4);
    place.run(Op::Identity(regions(US, &[US, EU]).into())).unwrap();
    place.run(Op::RaiseFormat(11)).unwrap();
    place
}

#[test]
fn the_newest_100_000_revocations_are_kept() {
    let id = |number: u64| format!("AKIA{number:016}").parse::<AccessKeyId>().unwrap();
    let revocation = |number| Revocation { at: Timestamp::from_millis(number), id: id(number) };
    let mut place = upgraded();
    place.run(from_eu(1, Message::Revoked((2..100_002).map(revocation).collect()))).unwrap();
    assert!(place.state.is_revoked(&id(2)));

    place.run(from_eu(2, Message::Revoked([1, 100_002].map(revocation).into()))).unwrap();
    let kept = [1, 2, 3, 100_002].map(|number| place.state.is_revoked(&id(number)));
    assert_eq!(kept, [false, false, true, true]);
    assert_eq!(place.state.revocations().len(), 100_000);
}

#[test]
fn a_region_of_an_earlier_version_keeps_deletions_in_the_home() {
    let mut place = upgraded();
    place.done(create_user("ann"));
    place.done(create_access_key(Some("ann"), 1));
    let home = meridian_state::records::identities::ForcedHome { generation: 1, home: region(EU) };
    place.run(from_eu(1, Message::HomeMoved(home))).unwrap();
    let deletion = IdentityChange::DeleteAccessKey {
        account: account(),
        user: Some(user_id("ann")),
        id: access_key_id(1),
    };
    assert_eq!(place.refused(deletion.clone()).code, ErrorCode::UnsupportedOperation);

    place.run(from_eu(2, Message::Revoked(Vec::new()))).unwrap();
    place.run(Op::Identity(deletion.into())).unwrap();
    assert!(place.state.is_revoked(&access_key_id(1)));
}

#[test]
fn approvals_end_with_the_authority_that_has_signed_them() {
    let trust = |names: &[&str]| {
        Op::Quorum(QuorumChange::SetAuthorities(names.iter().map(ToString::to_string).collect()))
    };
    let mut place = upgraded();
    place.run(trust(&["old"])).unwrap();
    place.run(approval("promote", "ann", place.now())).unwrap();
    place.run(trust(&["old", "new"])).unwrap();
    assert_eq!(place.state.action_requests().count(), 1);
    place.run(trust(&["new"])).unwrap();
    assert_eq!(place.state.action_requests().count(), 0);
}

#[test]
fn withdrawn_approvals_cannot_be_sent_again() {
    let mut place = upgraded();
    let sent = approval("promote", "ann", place.now());
    let withdrawal = Op::Quorum(QuorumChange::Withdraw("promote".to_owned()));
    place.run(sent.clone()).unwrap();
    place.run(withdrawal.clone()).unwrap();
    assert_eq!(place.run(withdrawal).unwrap_err().code, ErrorCode::NotFound);
    assert!(place.run(sent).unwrap_err().message.contains("has already been used"));
}

fn group(incarnation: u32) -> GroupId {
    GroupId { incarnation: Incarnation(incarnation), founder: 2, began_at: AT }
}

pub(crate) fn peer(incarnation: u32) -> (PeerGroup, Introduction) {
    let group = group(incarnation);
    let signed = SignedGroup { group, signature: vec![1], certificate: vec![2] };
    let theirs =
        Introduction { group, numbering: group.incarnation, awaits_receiver: true, accepted: None };
    (PeerGroup { region: region(EU), signed }, theirs)
}

fn recipient() -> RecoveryRecipient {
    let replaced = ["former".to_owned()].into();
    RecoveryRecipient { key: vec![3; 32], fingerprint: "a".repeat(32), replaced }
}

fn accepted_ops(key_id: KeyId) -> Vec<Op> {
    let (met, theirs) = peer(0);
    let reference =
        MaterialReference { account: account(), key_id, material_id: material(1).id, epoch: 1 };
    vec![
        Op::Identity(regions(US, &[US, EU]).into()),
        Op::RaiseFormat(11),
        creation(key_id, material(1)),
        GroupChange::Meet(met, theirs).into(),
        from_eu(1, Message::Revoked(vec![Revocation { at: AT, id: access_key_id(1) }])),
        from_eu(2, Message::Rejoin { reference, proof: vec![4] }),
        GroupChange::LearnMembers(region(EU), [(4, "eu:7700".to_owned())].into()).into(),
        GroupChange::ForgetExpectedNode(3).into(),
        Op::EndSessions,
        Op::AcknowledgeMissingChanges { through: 1 },
        Op::PutUncheckedKeyPolicy { key_id, policy: "{}".to_owned() },
        Op::AdoptRecoveryRecipient(recipient().into()),
        Op::Quorum(QuorumChange::SetAuthorities(["authority".to_owned()].into())),
        GroupChange::Supersede(group(7)).into(),
    ]
}

#[test]
fn commands_of_version_11_are_read_and_written() {
    let key_id = KeyId::multi_region([1; 16]);
    let (restored, theirs) = peer(7);
    let others = [
        GroupChange::Admit(restored.clone(), theirs).into(),
        GroupChange::Follow(restored, theirs).into(),
        GroupChange::Resume(group(7)).into(),
        Op::HandOverIdentityHome { to: region(EU) },
        Op::ResetKeyPolicy(key_id),
        Op::SetRecoveryRecipient(recipient().into()),
        Op::Quorum(QuorumChange::Withdraw("promote".to_owned())),
    ];
    let commands: Vec<_> =
        accepted_ops(key_id).into_iter().chain(others).map(|op| Command { at: AT, op }).collect();
    assert_commands(&commands, include_str!("../golden/safeguard-commands-v11.hex"));
}

#[test]
fn the_admission_of_version_16_is_read_and_written() {
    let (restored, theirs) = peer(7);
    let command = Command { at: AT, op: GroupChange::AdmitHome(restored, theirs, 9).into() };
    assert_commands(&[command], include_str!("../golden/admission-commands-v16.hex"));
}

#[test]
fn rows_of_version_11_are_read_and_written() {
    let key_id = KeyId::multi_region([1; 16]);
    let commands: Vec<_> =
        accepted_ops(key_id).into_iter().map(|op| Command { at: AT, op }).collect();
    let state = state_after(&commands);
    let others = [
        Row::Dispute(Dispute {
            key_id,
            region: region(EU),
            epoch: 2,
            kind: DisputeKind::UnknownReplica,
        }),
        Row::FormerOwner((Role::Primary(key_id), region(EU))),
        Row::ExpectedNode((3, "us:7700".to_owned())),
        Row::MissingChange((1, "CreateKey".to_owned())),
    ];
    let rows = state.rows().chain(others.iter().map(|row| (row.id().encode(), row.encode())));
    let state = RegionState::from_rows(region(US), meridian_model::Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/safeguard-rows-v11.hex"));
}
