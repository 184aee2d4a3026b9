//! When a replica may be offered without asking, and messages that share a command.

use meridian_model::Partition;
use meridian_state::records::command::Arrival;
use meridian_state::records::offers::DecisionBasis;
use meridian_state::{Command, Op, apply};

use crate::identity_world::create_user;
use crate::world::{EU, SOUTH, US, World, carried, region};

fn may_offer(world: &World, from: &str, to: &str, theirs: &DecisionBasis) -> bool {
    world.state(from).may_offer_replica(world.key_id, &region(to), theirs)
}

fn settled_world() -> World {
    let mut world = World::with_set(&[US, EU]);
    world.set_regions();
    world.settle();
    world
}

#[test]
fn an_offer_needs_the_same_identities_and_partition() {
    let mut world = settled_world();
    let behind = world.state(SOUTH).decision_basis().expect("a record");
    world.run(US, Op::Identity(Box::new(create_user("ann")))).expect("changed");
    world.settle();
    let same = world.state(SOUTH).decision_basis().expect("a record");
    let [mut ahead, mut elsewhere] = [same.clone(), same.clone()];
    ahead.identities.position += 1;
    elsewhere.partition = Partition::AwsCn;
    let reports = [&same, &behind, &ahead, &elsewhere];
    assert_eq!(
        reports.map(|theirs| may_offer(&world, US, SOUTH, theirs)),
        [true, true, false, false]
    );
    assert!(!may_offer(&world, US, EU, &same), "it has a replica");

    // Only the identity home knows that its changes are ahead of the offer.
    world.change_primary(US, EU).expect("handed over");
    world.settle();
    assert_eq!(
        reports.map(|theirs| may_offer(&world, EU, SOUTH, theirs)),
        [true, false, false, false]
    );
}

#[test]
fn a_promoted_primary_always_asks() {
    let mut world = settled_world();
    world.promote(EU).expect("promoted");
    world.settle();
    assert!(!may_offer(&world, EU, SOUTH, &world.state(SOUTH).decision_basis().expect("a record")));
}

#[test]
fn messages_have_the_same_effect_in_one_command_as_in_several() {
    let mut world = settled_world();
    world.cut(SOUTH);
    world.replicate(US, SOUTH).expect("reserved");
    world.on_demand(US).expect("rotating");
    let sender = world.state(US);
    let group = sender.group().expect("named");
    let arrivals = sender.outbox_for(&region(SOUTH)).map(|row| Arrival {
        from: region(US),
        sequence: row.sequence,
        committed_at: row.committed_at,
        message: carried(sender, &row.message),
    });
    let arrivals: Vec<_> = arrivals.collect();
    let at = world.now;

    let mut in_several = world.state(SOUTH).clone();
    for arrival in arrivals.clone() {
        apply(&mut in_several, &Command { at, op: Op::ApplyMessageOf(group, arrival) });
    }
    let mut in_one = world.state(SOUTH).clone();
    let before = in_one.checksum();
    let command = Command { at, op: Op::ApplyMessagesOf(group, arrivals) };
    let applied = apply(&mut in_one, &Command::decode(&command.encode()).expect("decoded"));
    assert_eq!(in_one.materials_of(world.key_id).count(), 2);
    assert!(in_one.rows().eq(in_several.rows()));
    assert_eq!(before.wrapping_add(applied.checksum_change), in_one.checksum());
}
