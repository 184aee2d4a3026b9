//! Approvals by a quorum of operators, and the encodings of version 9.

use meridian_model::Partition;
use meridian_model::time::days;
use meridian_model::{ErrorCode, KeyId, Timestamp};
use meridian_state::records::quorum::QuorumChange;
use meridian_state::records::recovery::Restore;
use meridian_state::records::recovery::{Incarnation, LastBackup};
use meridian_state::records::rows::Row;
use meridian_state::{Command, Op, apply};
use meridian_state::{LinkCursor, RegionState};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::identity_world::{create_user, regions};
use crate::world::{EU, SOUTH, US, World, creation, material, promotion, region};

fn approval(action: &str, operator: &str, now: Timestamp) -> Op {
    let (action, operator) = (action.to_owned(), operator.to_owned());
    Op::Quorum(QuorumChange::Approve { action, operator, until: now.plus(days(1)) })
}

#[test]
fn each_action_needs_two_different_operators_whose_approvals_have_not_expired() {
    let mut world = World::with_set(&[EU, US]);
    for change in [regions(US, &[US, EU]), create_user("alice")] {
        world.run(US, Op::Identity(Box::new(change))).unwrap();
    }
    let key_id = world.create_single(US);
    world.run(US, Op::Quorum(QuorumChange::Protect(key_id))).unwrap();
    world.hold(SOUTH, US); // its removal ends this link
    for (action, op) in [
        ("set-quorum:2".to_owned(), Op::Quorum(QuorumChange::SetSize(2))),
        ("promote".to_owned(), promotion(&[world.key_id])),
        ("promote".to_owned(), Op::MoveIdentityHome { to: region(US) }),
        (format!("remove-region:{SOUTH}"), Op::RemoveRegion { region: region(SOUTH) }),
        (format!("delete-key:{key_id}"), Op::ScheduleKeyDeletion { key_id, window_days: 30 }),
        (format!("unprotect-key:{key_id}"), Op::Quorum(QuorumChange::Unprotect(key_id))),
        ("set-quorum:0".to_owned(), Op::Quorum(QuorumChange::SetSize(0))),
    ] {
        world.run(US, approval(&action, "ann", world.now)).unwrap();
        world.pass_days(1);
        for operator in ["bob", "bob", "ann"] {
            let refusal = world.run(US, op.clone()).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::AccessDenied);
            assert!(refusal.message.contains(&action), "{refusal}");
            world.run(US, approval(&action, operator, world.now)).unwrap();
        }
        world.run(US, op).unwrap();
    }
    assert_eq!(world.state(US).action_requests().count(), 0);
}

#[test]
fn commands_and_rows_of_version_9_are_read_and_written() {
    let at = Timestamp::from_millis(1_700_000_000_000);
    let key_id = KeyId::single_region([1; 16]);
    let commands = [
        creation(key_id, material(1)),
        Op::AdmitRegion { region: region(EU), incarnation: Incarnation(7) },
        Op::RecordBackup(LastBackup { at, node: 2 }),
        approval("set-quorum:1", "ann", at),
        Op::Quorum(QuorumChange::SetSize(1)),
        approval(&format!("unprotect-key:{key_id}"), "ann", at),
        Op::Quorum(QuorumChange::Unprotect(key_id)),
        Op::Quorum(QuorumChange::Protect(key_id)),
        approval("promote", "ann", at),
    ]
    .map(|op| Command { at, op });
    // The rows that a restore of that version wrote.
    let incarnation = Incarnation::default().next(at);
    let awaited = crate::recovery::plan(US, at).peers;
    let cursor = LinkCursor { last_sent: incarnation.sequence_base(), ..LinkCursor::default() };
    let mut rows: Vec<Row> =
        awaited.iter().map(|peer| Row::Cursor((peer.clone(), cursor.clone()))).collect();
    rows.extend([
        Row::Format(9),
        Row::Restore(Restore { incarnation, complete_until: at, awaited }),
    ]);
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let mut state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    for command in &commands {
        apply(&mut state, command).outcome.unwrap();
    }
    assert_commands(&commands, include_str!("../golden/recovery-commands-v9.hex"));
    assert_rows(&state, include_str!("../golden/recovery-rows-v9.hex"));
}

#[test]
fn used_approvals_cannot_be_sent_again() {
    let mut world = World::with_set(&[EU, US]);
    let key_id = world.create_single(US);
    let action = format!("delete-key:{key_id}");
    let deletion = Op::ScheduleKeyDeletion { key_id, window_days: 30 };
    let later = approval(&action, "ann", world.now.plus(std::time::Duration::from_secs(1)));
    let sent = [later, approval(&action, "ann", world.now)];
    world.run(US, Op::Quorum(QuorumChange::Protect(key_id))).unwrap();
    for op in sent.iter().chain([&deletion, &Op::CancelKeyDeletion(key_id)]) {
        world.run(US, op.clone()).unwrap();
    }
    for op in sent {
        assert!(world.run(US, op).unwrap_err().message.contains("has already been used"));
    }
    assert_eq!(world.run(US, deletion.clone()).unwrap_err().code, ErrorCode::AccessDenied);
    world.pass_days(1);
    world.run(US, approval(&action, "ann", world.now)).unwrap();
    world.run(US, deletion).unwrap();
}

#[test]
fn rows_of_version_10_are_read_and_written() {
    let at = Timestamp::from_millis(1_700_000_000_000);
    let ops = [
        Op::RaiseFormat(10),
        approval("set-quorum:1", "ann", at),
        Op::Quorum(QuorumChange::SetSize(1)),
    ];
    let state = state_after(&ops.map(|op| Command { at, op }));
    assert_rows(&state, include_str!("../golden/used-approval-rows-v10.hex"));
}
