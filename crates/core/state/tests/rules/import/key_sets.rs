//! Imported material in multi-Region keys, and its rotation.

use super::*;

/// Returns the replica in eu-west-1 that the primary has requested.
fn replicated(primary: &mut Subject) -> Subject {
    let mut replica = asked_for(primary);
    deliver(primary, &mut replica);
    replica
}

/// Returns the Region eu-west-1 after the primary has requested a replica there, and before any
/// message has arrived.
fn asked_for(primary: &mut Subject) -> Subject {
    let reserve = ReserveReplica {
        key_id: primary.key_id,
        region: region("eu-west-1"),
        created_at: primary.now,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
    };
    assert!(matches!(primary.apply(Op::ReserveReplica(reserve)), Ok(CommandResult::Key(_))));
    let state = crate::world::new_region("eu-west-1");
    Subject { state, key_id: primary.key_id, now: primary.now }
}

/// Delivers all messages from one Region to another. Returns their number.
fn deliver(from: &Subject, to: &mut Subject) -> usize {
    deliver_some(from, to, usize::MAX)
}

/// Delivers the oldest messages from one Region to another. Returns their number.
fn deliver_some(from: &Subject, to: &mut Subject, count: usize) -> usize {
    let sender = from.state.region().clone();
    let receiver = to.state.region().clone();
    let applied = to.state.cursor(&sender).last_applied;
    let sent: Vec<_> = from.state.outbox_after(&receiver, applied).take(count).cloned().collect();
    for row in &sent {
        assert!(
            !matches!(row.message, Message::TransferMaterial(_)),
            "imported material never leaves its Region"
        );
        to.apply(Op::ApplyMessage {
            from: sender.clone(),
            sequence: row.sequence,
            committed_at: row.committed_at,
            message: Delivered::Plain(row.message.clone()),
        })
        .expect("applied");
    }
    sent.len()
}

/// Delivers messages in both directions until none is waiting.
fn settle(one: &mut Subject, other: &mut Subject) {
    while deliver(one, other) + deliver(other, one) > 0 {}
}

#[test]
fn a_replica_takes_the_material_of_its_primary_and_no_other() {
    let mut primary = Subject::multi_region();
    primary.import(1).expect("imported");
    let mut replica = replicated(&mut primary);
    assert_eq!((replica.key_state(), replica.here()), (KeyState::PendingImport, vec![]));
    assert_eq!(
        replica.state.imported_material_expiry(replica.key_id),
        None,
        "nothing was imported here"
    );
    for kind in [None, Some(ImportKind::New), Some(ImportKind::Existing)] {
        assert!(replica.import_as(2, kind, None).is_err(), "{kind:?}");
    }
    replica.import_as(1, None, Some(replica.now.plus(days(1)))).expect("the same");
    assert_eq!(replica.key_state(), KeyState::Enabled);
    replica.tick_after(1);
    assert_eq!(
        (replica.key_state(), primary.key_state()),
        (KeyState::PendingImport, KeyState::Enabled)
    );
    primary.delete(None).expect("deleted");
    replica.import(1).expect("possible even if the primary has deleted it");
    assert_eq!(
        (replica.key_state(), primary.key_state()),
        (KeyState::Enabled, KeyState::PendingImport)
    );
}

#[test]
fn material_that_expires_while_the_primary_changes_is_missed_at_its_end() {
    let mut primary = Subject::multi_region();
    primary.import_as(1, None, Some(primary.now.plus(days(1)))).expect("imported");
    let mut replica = replicated(&mut primary);
    deliver(&primary, &mut replica);
    deliver(&replica, &mut primary);
    let key_id = primary.key_id;
    let to = region("eu-west-1");
    let update = UpdatePrimaryRegion { key_id, region: to, request: Vec::new() };
    primary.apply(Op::UpdatePrimaryRegion(update)).expect("handed over");
    primary.tick_after(1);
    assert_eq!((primary.key_state(), primary.here()), (KeyState::Updating, vec![]));
    // The replica has no key material, so it hands the key set back.
    deliver(&primary, &mut replica);
    deliver(&replica, &mut primary);
    assert_eq!(primary.key_state(), KeyState::PendingImport);
    primary.import(1).expect("the same");
    assert_eq!(primary.key_state(), KeyState::Enabled);
}

#[test]
fn new_material_becomes_current_by_a_rotation_and_belongs_to_the_key_from_then_on() {
    let mut subject = Subject::external();
    let key_id = subject.key_id;
    let rotate =
        || Op::RotateKey(RotateKey { key_id, kind: RotationType::OnDemand, material: None });
    subject.import(1).expect("the first");
    assert_eq!(code(&subject.apply(rotate())), Some(ErrorCode::KmsInvalidState), "nothing waits");
    subject.import_as(2, Some(ImportKind::New), None).expect("the next");
    subject.apply(rotate()).expect("rotated");
    let current = |subject: &Subject| subject.state.key(key_id).expect("the key").current_material;
    assert_eq!((current(&subject), subject.state.pending_version(key_id)), (Some(id(2)), None));
    subject.delete(Some(1)).expect("deleted");
    assert_eq!(
        subject.key_state(),
        KeyState::PendingImport,
        "the former version is needed as well"
    );
    assert_eq!(code(&subject.import(3)), Some(ErrorCode::IncorrectKeyMaterial));
    subject.import(1).expect("the former version");
    assert_eq!((subject.key_state(), current(&subject)), (KeyState::Enabled, Some(id(2))));
    subject.delete(None).expect("deleted");
    assert_eq!(
        (subject.key_state(), subject.here()),
        (KeyState::PendingImport, vec![id(1)]),
        "the current version was deleted"
    );
}

fn rotate(subject: &mut Subject) -> Outcome {
    let key_id = subject.key_id;
    subject.apply(Op::RotateKey(RotateKey { key_id, kind: RotationType::OnDemand, material: None }))
}

fn current(subject: &Subject) -> Option<KeyMaterialId> {
    subject.state.key(subject.key_id).expect("the key").current_material
}

/// Returns the pending version, and the number of Regions that its rotation waits for.
fn waiting(subject: &Subject) -> Option<(KeyMaterialId, usize)> {
    let pending = subject.state.rotation(subject.key_id)?.pending.as_ref()?;
    Some((pending.material_id, pending.waiting_for.len()))
}

/// Returns a primary with material 1 and 2, and a replica with material 1.
fn set_with_new_material() -> (Subject, Subject) {
    let mut primary = Subject::multi_region();
    primary.import(1).expect("the first");
    let mut replica = replicated(&mut primary);
    replica.import_as(1, Some(ImportKind::New), None).expect("the first import into the replica");
    primary.import_as(2, Some(ImportKind::New), None).expect("the next");
    settle(&mut primary, &mut replica);
    (primary, replica)
}

#[test]
fn new_material_of_a_set_is_rotated_to_once_it_was_imported_everywhere() {
    let (mut primary, mut replica) = set_with_new_material();
    assert_eq!((waiting(&primary), waiting(&replica)), (Some((id(2), 1)), Some((id(2), 1))));
    assert_eq!(code(&rotate(&mut primary)), Some(ErrorCode::KmsInvalidState), "not there yet");
    let new = Some(ImportKind::New);
    assert_eq!(
        code(&replica.import_as(3, new, None)),
        Some(ErrorCode::UnsupportedOperation),
        "new material is imported into the primary first"
    );
    assert_eq!(code(&replica.import(3)), Some(ErrorCode::IncorrectKeyMaterial));

    replica.import_as(2, Some(ImportKind::Existing), None).expect("the same");
    settle(&mut primary, &mut replica);
    assert_eq!((waiting(&primary), waiting(&replica)), (Some((id(2), 0)), Some((id(2), 0))));
    assert_eq!(
        (current(&primary), current(&replica)),
        (Some(id(1)), Some(id(1))),
        "no rotation was requested"
    );
    assert_eq!(code(&rotate(&mut replica)), Some(ErrorCode::UnsupportedOperation));
    rotate(&mut primary).expect("rotated");
    settle(&mut primary, &mut replica);
    assert_eq!((current(&primary), current(&replica)), (Some(id(2)), Some(id(2))));
    assert_eq!((waiting(&primary), replica.key_state()), (None, KeyState::Enabled));
}

#[test]
fn a_replica_that_is_promoted_before_it_hears_of_the_rotation_knows_how_often_there_was_one() {
    let mut primary = Subject::multi_region();
    primary.import(1).expect("the first");
    primary.import_as(2, Some(ImportKind::New), None).expect("the next");
    rotate(&mut primary).expect("rotated");
    let mut replica = asked_for(&mut primary);
    assert_eq!(
        deliver_some(&primary, &mut replica, 1),
        1,
        "the request alone; `SetRotation` follows it"
    );
    let promote = Promote { keys: vec![replica.key_id], request: Vec::new() };
    let promoted = replica.apply(Op::Promote(promote)).expect("not refused");
    assert!(
        matches!(&promoted, CommandResult::Promoted(keys) if keys[0].result.is_ok()),
        "{promoted:?}"
    );
    settle(&mut primary, &mut replica);
    for subject in [&primary, &replica] {
        let on_demand = subject.state.rotation(subject.key_id).map(|rotation| rotation.on_demand);
        assert_eq!(
            (on_demand, current(subject)),
            (Some(1), Some(id(2))),
            "{}",
            subject.state.region()
        );
    }
}

#[test]
fn a_pending_version_is_deleted_everywhere_with_the_primary_and_alone_in_a_replica() {
    let (mut primary, mut replica) = set_with_new_material();
    replica.import(2).expect("the same");
    settle(&mut primary, &mut replica);
    replica.delete(Some(2)).expect("deleted");
    settle(&mut primary, &mut replica);
    assert_eq!((waiting(&primary), primary.here()), (Some((id(2), 0)), vec![id(1), id(2)]));
    assert_eq!((replica.key_state(), replica.here()), (KeyState::Enabled, vec![id(1)]));
    replica.import(2).expect("it can be imported again");

    primary.delete(Some(2)).expect("deleted");
    settle(&mut primary, &mut replica);
    assert_eq!(
        (waiting(&replica), replica.here(), replica.key_state()),
        (None, vec![id(1)], KeyState::Enabled)
    );
    assert_eq!(
        code(&replica.import(2)),
        Some(ErrorCode::IncorrectKeyMaterial),
        "the version was removed"
    );
}

#[test]
fn a_replica_that_lost_what_the_primary_rotates_to_waits_for_it() {
    let (mut primary, mut replica) = set_with_new_material();
    replica.import_as(2, None, Some(replica.now.plus(days(1)))).expect("for a day");
    settle(&mut primary, &mut replica);
    replica.tick_after(1);
    assert_eq!(replica.key_state(), KeyState::Enabled);
    rotate(&mut primary).expect("the primary does not know about the expiry");
    settle(&mut primary, &mut replica);
    assert_eq!((replica.key_state(), current(&replica)), (KeyState::PendingImport, Some(id(2))));
    replica.import(2).expect("the same");
    assert_eq!(replica.key_state(), KeyState::Enabled);
}

#[test]
fn a_replica_that_is_made_meanwhile_is_waited_for() {
    let mut primary = Subject::multi_region();
    primary.import(1).expect("the first");
    primary.import_as(2, Some(ImportKind::New), None).expect("the next");
    assert_eq!(waiting(&primary), Some((id(2), 0)));
    let mut replica = replicated(&mut primary);
    settle(&mut primary, &mut replica);
    assert_eq!((waiting(&primary), waiting(&replica)), (Some((id(2), 1)), Some((id(2), 1))));
    replica.import(1).expect("the first");
    assert_eq!(replica.key_state(), KeyState::Enabled, "the pending version is not needed yet");
    replica.import(2).expect("the next");
    settle(&mut primary, &mut replica);
    assert_eq!(waiting(&primary), Some((id(2), 0)));
}

#[test]
fn a_primary_without_material_is_not_replicated() {
    let mut primary = Subject::multi_region();
    let reserve = ReserveReplica {
        key_id: primary.key_id,
        region: region("eu-west-1"),
        created_at: primary.now,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
    };
    assert_eq!(code(&primary.apply(Op::ReserveReplica(reserve))), Some(ErrorCode::KmsInvalidState));
}
