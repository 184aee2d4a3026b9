//! Authority of Regions: an attacker controls `sa-east-1` and sends any message in the name of that
//! Region.

use std::collections::BTreeMap;

use meridian_model::ErrorCode;
use meridian_state::records::identities::ForcedHome;
use meridian_state::records::messages::{Holdings, Membership, Message};
use meridian_state::records::promotion::PromoteRefusal;
use meridian_state::records::signed_promotions::Role;
use meridian_state::{Epoch, Op, ReplicaStatus};

use crate::identity_world::create_user;
use crate::world::{EU, SOUTH, US, World, region};

const ATTACKER: &str = "sa-east-1";

/// Returns the announcement of the attacker that it is the primary in this epoch.
fn claim(world: &World, epoch: Epoch) -> Membership {
    let replicas = [US, EU, SOUTH].map(|name| (region(name), ReplicaStatus::Created));
    Membership {
        key_id: world.key_id,
        epoch: epoch.0,
        version: 100,
        primary: region(ATTACKER),
        replicas: BTreeMap::from(replicas),
    }
}

/// Returns the messages with which the attacker tries to take over the role or to join the set in
/// this epoch.
fn attempts(world: &World, epoch: Epoch) -> Vec<Message> {
    let key_id = world.key_id;
    vec![
        Message::PrimaryChanged(claim(world, epoch)),
        Message::SetMembership(claim(world, epoch)),
        Message::MemberUnknown { key_id, region: region(ATTACKER), hops: 0 },
        Message::Holds(Holdings { key_id, epoch: epoch.0, materials: Vec::new() }),
        Message::Wants(Holdings {
            key_id,
            epoch: epoch.0,
            materials: world.state(US).materials_of(key_id).map(|row| row.material_id).collect(),
        }),
    ]
}

fn is_sent_material(world: &World, from: &str) -> bool {
    let mut waiting = world.state(from).outbox_for(&region(ATTACKER));
    waiting.any(|row| matches!(row.message, Message::TransferMaterial(_) | Message::Adopt { .. }))
}

#[test]
fn a_stranger_gets_no_material_from_a_replica() {
    let mut world = World::with_old_set(15, &[US, EU, SOUTH]);
    world.promote(EU).expect("promoted: from now on, reports about members are accepted");
    world.settle();
    let known = Epoch(world.key(EU).multi_region.as_ref().expect("a set").epoch);
    for epoch in [known, known.next(), known.forced()] {
        for message in attempts(&world, epoch) {
            for to in [US, EU, SOUTH] {
                world.forge(ATTACKER, to, message.clone());
                assert!(!is_sent_material(&world, to), "{to}: {message:?}");
                let set = world.key(to).multi_region.as_ref().expect("a set");
                assert!(
                    !set.regions().any(|member| *member == region(ATTACKER)),
                    "{to}: {message:?}"
                );
            }
        }
    }
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [EU]);
}

#[test]
fn without_a_signature_no_region_takes_over() {
    let mut world = World::with_old_set(15, &[US, EU, ATTACKER]);
    world.set_regions();
    for name in [US, EU, SOUTH] {
        world.run(name, Op::RequireSignedPromotions(true)).expect("never refused");
    }
    let known = Epoch(world.key(US).multi_region.as_ref().expect("a set").epoch);
    for epoch in [known.next(), known.forced(), known.forced().forced()] {
        for message in attempts(&world, epoch) {
            world.forge(ATTACKER, US, message);
        }
    }
    assert_eq!(world.primaries(), [US]);
    assert_eq!(world.promote_unsigned(EU), Err(PromoteRefusal::NotSigned));

    let home = || ForcedHome { generation: 1, home: region(ATTACKER) };
    world.forge(ATTACKER, US, Message::HomeMoved(home()));
    assert!(world.state(US).identities().is_home(&region(US)));
    world.run(US, Op::Identity(Box::new(create_user("alice")))).expect("the home");
    world.settle();
    let refused = world.run(EU, Op::MoveIdentityHome { to: region(EU) }).expect_err("no signature");
    assert_eq!(refused.code, ErrorCode::AccessDenied);
}

#[test]
fn a_signature_lets_every_region_follow_also_one_that_did_not_know_the_replica() {
    let mut world = World::with_set(&[US, SOUTH]);
    world.set_regions();
    for name in [US, EU, SOUTH] {
        world.run(name, Op::RequireSignedPromotions(true)).expect("never refused");
    }
    world.hold(US, SOUTH);
    world.replicate(US, EU).expect("reserved");
    world.settle(); // SOUTH does not know the replica in EU
    world.cut(US);
    world.promote(EU).expect("promoted");
    world.settle();
    assert_eq!(world.key(SOUTH).multi_region.as_ref().expect("a set").primary, region(EU));
    let generation = world.state(EU).home_generation_to_promote(world.now);
    world.sign_promotion(EU, Role::IdentityHome, generation);
    world.run(EU, Op::MoveIdentityHome { to: region(EU) }).expect("signed");
    world.settle();
    assert!(world.state(SOUTH).identities().is_home(&region(EU)));
    world.heal();
    world.settle();
    world.compare_all();
    world.assert_converged();
    assert_eq!(world.primaries(), [EU]);
}

#[test]
fn a_signature_can_follow_a_promotion_that_was_not_believed() {
    let mut world = World::with_old_set(15, &[US, SOUTH]);
    world.hold(US, SOUTH);
    world.replicate(US, EU).expect("reserved");
    world.settle();
    world.cut(US);
    world.promote_unsigned(EU).expect("promoted");
    world.settle();
    assert_eq!(
        world.key(SOUTH).multi_region.as_ref().expect("a set").primary,
        region(US),
        "SOUTH does not know EU as a member"
    );
    let generation = world.state(EU).set_generation_to_promote(world.key_id, world.now);
    world.sign_promotion(EU, Role::Primary(world.key_id), generation);
    world.compare_all();
    assert_eq!(world.key(SOUTH).multi_region.as_ref().expect("a set").primary, region(EU));
}

#[test]
fn a_signed_promotion_of_the_primary_reaches_a_region_that_missed_the_hand_over() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.run(SOUTH, Op::RequireSignedPromotions(true)).unwrap();
    world.hold(US, SOUTH);
    world.change_primary(US, EU).unwrap();
    world.settle();
    assert_eq!(world.state(SOUTH).disputes().count(), 1);
    world.promote(EU).unwrap();
    world.settle();
    world.assert_converged();
    assert_eq!(world.state(SOUTH).disputes().count(), 0);
}
