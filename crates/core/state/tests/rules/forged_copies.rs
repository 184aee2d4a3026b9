//! An attacker controls `sa-east-1`, and sends any message about a key set in its name.

use meridian_model::Timestamp;
use meridian_state::Op;
use meridian_state::records::groups::GroupId;
use meridian_state::records::key_sets::{Absence, Intent, SetCopy, SetMessage, SetReport};
use meridian_state::records::keys::ReplicaStatus;
use meridian_state::records::messages::{Delivered, MaterialReference, Message};
use meridian_state::records::ownership::{Groups, Owner, Record};

use crate::world::{EU, SOUTH, US, World, material, region};

const ATTACKER: &str = "sa-east-1";
const HONEST: [&str; 3] = [US, EU, SOUTH];

fn attacker() -> Owner {
    Owner { region: region(ATTACKER), group: GroupId::default() }
}

fn copy(world: &World, at: &str) -> SetCopy {
    world.state(at).set_copy(world.key_id).unwrap()
}

/// Returns a report that lists the attacker, changes a setting, and asks for all key material.
fn forged(known: &SetCopy, record: Record) -> Message {
    let mut copy = SetCopy { record, held: [].into(), ..known.clone() };
    for name in [US, EU, ATTACKER] {
        copy.replicas.insert(region(name), ReplicaStatus::Created);
    }
    copy.replicas.remove(&copy.record.owner().region);
    copy.rotation.on_demand = 25;
    let report = SetReport {
        copy,
        intent: Intent::Inquire,
        replies_left: u8::MAX,
        is_from_old_backup: false,
    };
    SetMessage::Report(Box::new(report)).into()
}

fn reference(world: &World, number: u8) -> MaterialReference {
    let account = world.key(US).account;
    let key_id = world.key_id;
    MaterialReference { account, key_id, material_id: material(number).id, epoch: 1 }
}

fn attempts(world: &World) -> Vec<Message> {
    let known = copy(world, US);
    let key_id = world.key_id;
    let record = &known.record;
    let claims = [
        record.clone(),
        record.changed(Timestamp::default()),
        record.handed_over(attacker()),
        Record { history: Vec::new(), ..record.handed_over(attacker()) },
        record.handed_over(attacker()).handed_over(record.owner().clone()),
        record.taken_over(attacker()),
    ];
    let seen = Some(record.rank.clone());
    let others = [
        SetMessage::Introduce(key_id, region(ATTACKER)).into(),
        SetMessage::Absent { key_id, seen, cause: Absence::BeforeHandOver }.into(),
        SetMessage::AllSent(Groups::new()).into(),
        Message::Rejoin { reference: reference(world, 1), proof: Vec::new() },
    ];
    claims.into_iter().map(|claim| forged(&known, claim)).chain(others).collect()
}

/// Sends every pair of attempts to each honest Region. Returns whether `is_harmed` ever holds.
fn succeeds(world: &mut World, is_harmed: fn(&World, &str) -> bool) -> bool {
    world.cut(ATTACKER);
    let start = world.regions.clone();
    let attempts = attempts(world);
    let mut pairs =
        attempts.iter().flat_map(|first| attempts.iter().map(move |second| [first, second]));
    pairs.any(|pair| {
        HONEST.iter().any(|to| {
            world.regions.clone_from(&start);
            for message in pair {
                world.forge(ATTACKER, to, message.clone());
                world.settle();
            }
            HONEST.iter().any(|at| is_harmed(world, at))
        })
    })
}

fn leaks_material(world: &World, at: &str) -> bool {
    let mut waiting = world.state(at).outbox_for(&region(ATTACKER));
    waiting.any(|row| matches!(row.message, Message::TransferMaterial(_)))
}

fn obeys(world: &World, at: &str) -> bool {
    let copy = copy(world, at);
    *copy.record.owner() == attacker()
        || copy.rotation.on_demand > 0
        || world.state(at).set_blocker(world.key_id).is_some()
}

#[test]
fn an_attacker_without_a_replica_gets_no_material() {
    for has_replica in [false, true] {
        // Either way, the attacker can prove that it has the first version.
        let mut world = World::with_set(&[US, EU, SOUTH, ATTACKER]);
        if !has_replica {
            let delete = Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 };
            world.run(ATTACKER, delete).unwrap();
            world.pass_days(7);
        }
        world.promote(EU).unwrap();
        world.settle();
        assert_eq!(
            succeeds(&mut world, |world, at| leaks_material(world, at) || obeys(world, at)),
            has_replica
        );
    }
}

#[test]
fn an_attacker_with_a_replica_takes_no_role() {
    for requires_signatures in [false, true] {
        // The attacker even has a signature, from before it handed the set back.
        let mut world = World::with_set(&[US, EU, SOUTH, ATTACKER]);
        world.promote(ATTACKER).unwrap();
        world.settle();
        world.change_primary(ATTACKER, US).unwrap();
        world.settle();
        for name in HONEST {
            world.run(name, Op::RequireSignedPromotions(requires_signatures)).unwrap();
        }
        assert_eq!(succeeds(&mut world, obeys), !requires_signatures);
    }
}

#[test]
fn a_member_cannot_use_up_the_generations() {
    let mut world = World::with_set(&[US, ATTACKER]);
    let known = copy(&world, US);
    world.forge(ATTACKER, US, forged(&known, known.record.promoted(u32::MAX - 1, attacker())));
    assert_eq!(copy(&world, US), known);
}

#[test]
fn a_replica_cannot_slip_in_other_bytes_for_the_next_version() {
    let mut world = World::with_set(&[US, EU, ATTACKER]);
    let reference = reference(&world, 2);
    let from = region(ATTACKER);
    for to in [US, EU] {
        let sequence = world.state(to).cursor(&from).last_applied + 1;
        let message = Delivered::Material { reference, sealed: material(99).sealed };
        let op =
            Op::ApplyMessage { from: from.clone(), sequence, committed_at: world.now, message };
        world.run(to, op).unwrap();
        assert!(world.state(to).material(world.key_id, reference.material_id).is_none());
    }
}
