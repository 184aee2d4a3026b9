//! A restored Region, and its admission by the others.

use meridian_model::time::days;
use meridian_model::{ErrorCode, KeyState, ServiceError, Timestamp};
use meridian_state::records::command::{ImportKind, ImportMaterial};
use meridian_state::records::recovery::{Incarnation, RestorePlan};
use meridian_state::{Op, RegionState};
use proptest::prelude::*;

use crate::world::{EU, REGIONS, SOUTH, US, World, creation, material, region};

pub(crate) fn plan(name: &str, now: Timestamp) -> RestorePlan {
    let peers = REGIONS.into_iter().filter(|peer| *peer != name).map(region).collect();
    RestorePlan {
        now,
        complete_until: now,
        peers,
        deletions_held_until: now,
        domain_keys: Vec::new(),
        node: 1,
        expected_nodes: [].into(),
        missing_changes: Vec::new(),
        known_backups: None,
    }
}

pub(crate) fn restore(world: &mut World, name: &str, mut backup: RegionState) {
    meridian_state::restore(&mut backup, plan(name, world.now));
    world.regions.insert(region(name), backup);
    world.cut(name);
}

fn admit(world: &mut World, at: &str, restored: &str) -> Result<(), ServiceError> {
    let incarnation = world.state(restored).incarnation();
    world.run(at, Op::AdmitRegion { region: region(restored), incarnation })
}

/// Follows the advice of a refusal.
fn promote_and_admit(world: &mut World, at: &str, restored: &str) {
    if admit(world, at, restored).is_err() {
        world.promote(at).expect("promoted");
        admit(world, at, restored).expect("admitted");
    }
}

pub(crate) fn admit_everywhere(world: &mut World, restored: &str) {
    for at in REGIONS.into_iter().filter(|at| *at != restored) {
        world.settle();
        promote_and_admit(world, at, restored);
        world.release(at, restored);
    }
    world.settle();
}

#[test]
fn a_restored_primary_changes_nothing_until_it_follows_the_promoted_one() {
    let mut world = World::with_old_set(15, &[US, EU]);
    let backup = world.state(US).clone();
    world.on_demand(US).unwrap();
    world.settle();
    restore(&mut world, US, backup);
    for refused in [world.on_demand(US), world.change_primary(US, EU), world.replicate(US, SOUTH)] {
        assert_eq!(refused.unwrap_err().code, ErrorCode::KmsInvalidState);
    }
    assert!(admit(&mut world, EU, US).unwrap_err().message.contains("--from us-east-1"));
    admit_everywhere(&mut world, US);
    world.assert_converged();
    assert_eq!(
        (world.primaries(), world.currents(), world.lost(US)),
        (vec![EU], vec![2, 2], vec![])
    );
    world.change_primary(EU, US).unwrap();
    world.settle();
    admit(&mut world, EU, US).expect("a repeated admission has no effect");
    world.on_demand(US).unwrap();
    world.settle();
    world.assert_converged();
    let older = Op::AdmitRegion { region: region(US), incarnation: Incarnation(1) };
    assert!(world.run(EU, older).unwrap_err().message.contains("later restore"));
}

#[test]
fn a_restored_region_remembers_the_gap_in_its_backup() {
    let mut world = World::with_set(&[US, EU]);
    let complete_as_of = |world: &World| world.state(EU).complete_as_of(&region(US)).unwrap();
    let before_gap = complete_as_of(&world);
    world.hold(US, EU);
    world.pass_days(1);
    world.run(US, Op::EnableKeyRotation { key_id: world.key_id, period_days: 90 }).unwrap();
    world.trim(US, EU);
    let announcement = world.state(US).outbox_for(&region(EU)).next().unwrap().clone();
    world.deliver(US, &announcement);
    assert!(world.state(EU).cursor(&region(US)).last_applied_committed_at > before_gap);

    let backup = world.state(EU).clone();
    restore(&mut world, EU, backup);
    assert_eq!(complete_as_of(&world), before_gap);
    admit_everywhere(&mut world, EU);
    world.assert_converged();
    assert!(complete_as_of(&world) > before_gap);
}

#[test]
fn a_restored_region_refuses_the_role_until_it_has_every_version() {
    for delivered in 0..40 {
        let mut world = World::with_set(&[US, EU]);
        let backup = world.state(US).clone();
        for _ in 0..2 {
            world.on_demand(US).unwrap();
            world.settle();
        }
        restore(&mut world, US, backup);
        world.promote(EU).unwrap();
        for at in &REGIONS[1..] {
            admit(&mut world, at, US).unwrap();
        }
        world.heal();
        for _ in 0..delivered {
            let Some((from, to)) = world.ready().into_iter().next() else { break };
            world.deliver_from(from.as_str(), to.as_str());
        }
        world.change_primary(EU, US).unwrap();
        world.settle();
        world.assert_converged();
        assert_eq!(world.currents(), [3, 3], "after {delivered} messages");
    }
}

#[test]
fn a_restored_identity_home_accepts_changes_again_once_it_is_admitted() {
    let mut world = World::with_set(&[EU]);
    world.set_regions();
    world.settle();
    let backup = world.state(US).clone();
    restore(&mut world, US, backup);
    assert!(!world.state(US).owns_identities());
    admit_everywhere(&mut world, US);
    assert!(world.state(US).owns_identities());
}

#[test]
fn two_restored_regions_keep_the_material_of_the_newer_backup() {
    for newer in [US, EU] {
        let mut world = World::with_set(&[US, EU]);
        let mut backups = world.regions.clone();
        world.on_demand(US).unwrap();
        world.settle();
        backups.insert(region(newer), world.state(newer).clone());
        for name in [US, EU] {
            restore(&mut world, name, backups[&region(name)].clone());
        }
        promote_and_admit(&mut world, EU, US);
        promote_and_admit(&mut world, US, EU);
        world.release(US, EU);
        world.settle();
        world.assert_converged();
        assert_eq!(world.versions(), [2, 2]);
    }
}

#[test]
fn a_key_that_was_deleted_after_the_backup_waits_again() {
    let mut world = World::with_set(&[US]);
    world.run(US, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 }).unwrap();
    let backup = world.state(US).clone();
    world.pass_days(100);
    assert!(world.find(US).is_none());
    restore(&mut world, US, backup);
    world.pass_days(29);
    assert_eq!(world.key(US).state, KeyState::PendingDeletion);
    assert_eq!(world.key(US).deletion.unwrap().due, Some(world.now.plus(days(1))));
}

#[test]
fn a_ticket_fits_one_region_and_one_restore() {
    let ticket = Incarnation(1_800_000_000).ticket(&region(US));
    assert_eq!(Incarnation::from_ticket(&ticket, &region(US)), Some(Incarnation(1_800_000_000)));
    assert_eq!(Incarnation::from_ticket(&ticket, &region(EU)), None);
    assert_eq!(Incarnation::from_ticket(&ticket.replacen("18", "81", 1), &region(US)), None);
}

proptest! {
    #![proptest_config(crate::interleavings::config())]

    /// The backup is written while the messages of one change are on their way.
    #[test]
    fn regions_agree_after_any_changes_since_the_backup(
        changes in prop::collection::vec((0..3_u8, 0..4_usize), 1..10),
        (backup_at, delivered) in (any::<prop::sample::Index>(), 0..6_usize),
        lost in prop::sample::select(vec![US, EU]),
        is_strict: bool,
    ) {
        let mut world = World::with_set(&[US, EU]);
        for name in REGIONS {
            world.run(name, Op::RequireSignedPromotions(is_strict)).unwrap();
        }
        let mut backup = None;
        for (step, (kind, to)) in changes.iter().enumerate() {
            let primary = world.primaries()[0];
            let _refused = match kind {
                0 => world.on_demand(primary),
                1 => world.replicate(primary, REGIONS[*to]),
                _ => world.change_primary(primary, REGIONS[*to]),
            };
            if step == backup_at.index(changes.len()) {
                for _ in 0..delivered {
                    let Some((from, to)) = world.ready().pop() else { break };
                    world.deliver_from(from.as_str(), to.as_str());
                }
                backup = Some(world.state(lost).clone());
            }
            world.settle();
        }
        let before = (world.currents(), world.versions());
        restore(&mut world, lost, backup.unwrap());
        admit_everywhere(&mut world, lost);
        world.assert_converged();
        prop_assert_eq!((world.currents(), world.versions()), before);
        prop_assert!(!world.state(lost).may_be_outdated(world.key_id));
    }
}

#[test]
fn a_newer_copy_does_not_bring_a_removed_region_back() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let backup = world.state(US).clone();
    world.on_demand(US).unwrap();
    world.settle();
    restore(&mut world, US, backup);
    world.cut(SOUTH);
    world.run(US, Op::RemoveRegion { region: region(SOUTH) }).unwrap();
    for at in [EU, REGIONS[3]] {
        admit(&mut world, at, US).unwrap();
        world.release(at, US);
    }
    world.settle();
    world.on_demand(US).unwrap();
    world.settle();
    assert_eq!([world.current(US), world.current(EU)], [3, 3]);
}

/// Makes a key with imported key material the set of this world.
fn create_external(world: &mut World) {
    world.key_id = meridian_model::KeyId::multi_region([8; 16]);
    let Op::CreateKey(mut create) = creation(world.key_id, material(0)) else { unreachable!() };
    (create.origin, create.material) = (meridian_model::OriginType::External, None);
    world.run(US, Op::CreateKey(create)).unwrap();
}

fn import(world: &mut World, at: &str, number: u8, kind: Option<ImportKind>) -> bool {
    let (key_id, material) = (world.key_id, material(number));
    let import = ImportMaterial { key_id, material, kind, description: None, valid_to: None };
    world.settle();
    world.run(at, Op::ImportMaterial(import)).is_ok()
}

#[test]
fn a_backup_from_before_the_first_import_accepts_only_that_key_material() {
    let mut world = World::with_set(&[US]);
    create_external(&mut world);
    let backup = world.state(US).clone();
    assert!(import(&mut world, US, 1, None));
    world.replicate(US, EU).unwrap();
    world.settle();
    restore(&mut world, US, backup);
    admit_everywhere(&mut world, US);
    assert_eq!(world.key(US).state, KeyState::PendingImport);
    assert!(!import(&mut world, US, 9, None) && import(&mut world, US, 1, None));
    assert_eq!(world.key(US).state, KeyState::Enabled);
}

#[test]
fn imported_key_material_that_has_encrypted_outlives_its_undone_rotation() {
    let mut world = World::with_set(&[US]);
    create_external(&mut world);
    assert!(import(&mut world, US, 1, None));
    world.replicate(US, EU).unwrap();
    assert!(import(&mut world, EU, 1, None) && import(&mut world, US, 2, Some(ImportKind::New)));
    assert!(import(&mut world, EU, 2, None));
    world.settle();
    world.on_demand(US).unwrap();
    world.promote(EU).unwrap();
    world.settle();
    let (key_id, used) = (world.key_id, material(2).id);
    world.run(EU, Op::DeleteImportedMaterial { key_id, material_id: Some(used) }).unwrap();
    world.compare_all();
    assert_eq!((world.currents(), world.versions()), (vec![1, 1], vec![2, 1]));
    assert_eq!(world.state(EU).link_health(&region(US)).differing_keys, 0);
}

#[test]
fn a_restored_region_lists_the_replica_that_its_backup_lacks() {
    let mut world = World::with_set(&[US, SOUTH]);
    let backup = world.state(EU).clone();
    world.replicate(US, EU).unwrap();
    world.settle();
    restore(&mut world, EU, backup);
    admit_everywhere(&mut world, EU);
    let listed: Vec<&String> = world.state(EU).missing_changes().map(|(_, text)| text).collect();
    assert_eq!(listed.len(), 1, "{listed:?}");
    assert!(listed[0].starts_with(&format!("the key {} is missing here", world.key_id)));
}
