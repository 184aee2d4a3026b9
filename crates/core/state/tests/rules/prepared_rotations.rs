//! Rotations whose material reaches a backup before anything is encrypted with it.

use meridian_model::{ErrorCode, KeyId, Partition, RotationType, Timestamp};
use meridian_state::records::command::RotateKey;
use meridian_state::records::rows::Row;
use meridian_state::{Command, Later, Op, RegionState, RowChange};

use crate::golden_files::{assert_commands, assert_rows};
use crate::recovery::{admit_everywhere, restore};
use crate::world::{EU, SOUTH, US, World, material, region};

fn rotation(key_id: KeyId, version: u8) -> RotateKey {
    RotateKey { key_id, kind: RotationType::OnDemand, material: Some(material(version)) }
}

#[test]
fn a_backup_of_the_preparation_decrypts_what_the_rotation_encrypts() {
    for members in [&[US][..], &[US, EU]] {
        for has_rotated in [false, true] {
            let mut world = World::with_set(members);
            let rotate = rotation(world.key_id, 50);
            world.run(US, Op::PrepareRotation(rotate.clone())).unwrap();
            world.settle();
            assert_eq!(world.versions(), vec![1; members.len()], "nothing uses it yet");
            let backup = world.state(US).clone();
            if has_rotated {
                world.run(US, Op::RotateKey(rotate)).unwrap();
                world.settle();
                assert_eq!(world.current(US), 50);
                assert_eq!(world.state(US).prepared_material(world.key_id), None);
            }

            restore(&mut world, US, backup);
            assert!(world.state(US).material(world.key_id, material(50).id).is_some());
            admit_everywhere(&mut world, US);
            world.replicate(US, SOUTH).unwrap();
            world.settle();
            world.assert_converged();
            assert_eq!(world.versions(), vec![2; members.len() + 1]);
        }
    }
}

#[test]
fn a_set_converges_after_a_restore_to_before_its_rotation() {
    let mut world = World::with_set(&[US, EU]);
    let mut backup = world.state(US).clone();
    world.on_demand(US).unwrap();
    world.settle();
    let mut later = Later::default();
    for (key, value) in world.state(US).rows() {
        later.note(&RowChange { key, value: Some(value) }).unwrap();
    }
    meridian_state::keep_later(&mut backup, later, world.now);
    restore(&mut world, US, backup);
    assert_eq!((world.current(US), world.versions()), (1, vec![2, 2]));
    admit_everywhere(&mut world, US);
    world.assert_converged();
}

#[test]
fn concurrent_rotations_neither_replace_nor_share_prepared_material() {
    let mut world = World::with_set(&[US]);
    let [first, second] = [50, 51].map(|version| rotation(world.key_id, version));
    let mut run = |op| world.run(US, op).map_err(|error| error.code);
    assert_eq!(run(Op::PrepareRotation(first.clone())), Ok(()));
    assert_eq!(run(Op::PrepareRotation(second.clone())), Err(ErrorCode::Conflict));
    assert_eq!(run(Op::PrepareRotation(first.clone())), Ok(()));
    assert_eq!(run(Op::RotateKey(first.clone())), Ok(()));
    assert_eq!(run(Op::RotateKey(first.clone())), Err(ErrorCode::Conflict));
    assert_eq!(run(Op::PrepareRotation(first)), Err(ErrorCode::Conflict));
    assert_eq!(run(Op::PrepareRotation(second)), Ok(()));
}

#[test]
fn a_refused_rotation_prepares_nothing_and_a_deleted_key_keeps_nothing() {
    let mut world = World::with_set(&[US, EU]);
    world.run(EU, Op::PrepareRotation(rotation(world.key_id, 50))).unwrap_err();
    let key_id = world.create_single(US);
    world.run(US, Op::PrepareRotation(rotation(key_id, 51))).unwrap();
    world.run(US, Op::ScheduleKeyDeletion { key_id, window_days: 7 }).unwrap();
    world.pass_days(8);
    assert_eq!(
        (world.state(US).key(key_id), world.state(US).prepared_material(key_id)),
        (None, None)
    );
}

#[test]
fn commands_and_rows_are_read_and_written() {
    let mut world = World::with_set(&[US]);
    let op = Op::PrepareRotation(rotation(world.key_id, 50));
    world.run(US, op.clone()).unwrap();
    let commands = [Command { at: Timestamp::from_millis(5), op }];
    assert_commands(&commands, include_str!("../golden/prepared-rotation-commands-v16.hex"));
    let rows = world.state(US).rows();
    let rows =
        rows.filter(|(id, value)| matches!(Row::decode(id, value), Ok(Row::PreparedMaterial(_))));
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/prepared-rotation-rows-v16.hex"));
}
