//! Encodings that versions 1 and 2 introduced. Later builds must read and write the same bytes.

use std::collections::BTreeMap;

use meridian_crypto::{DomainKeyId, SealedMaterial, WrappedDomainKey};
use meridian_model::{
    KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, RotationType, Timestamp,
};
use meridian_state::records::command::{
    AliasTarget, CreateKey, NewMaterial, ReserveReplica, RotateKey, UpdatePrimaryRegion,
};
use meridian_state::records::keys::{AutomaticRotation, Rotated};
use meridian_state::records::messages::{
    Delivered, HandOver, MaterialReference, Membership, Message, SharedRotation,
};
use meridian_state::{Command, Op, ReplicaStatus};

use crate::golden_files::{assert_commands, assert_rows, state_after};

const COMMANDS: &str = include_str!("../golden/commands-v1.hex");
const ROWS: &str = include_str!("../golden/rows-v1.hex");
const ROTATION_COMMANDS: &str = include_str!("../golden/rotation-commands-v2.hex");
const ROTATION_ROWS: &str = include_str!("../golden/rotation-rows-v2.hex");

/// Commands that leave at least one row in every table.
fn commands() -> Vec<Command> {
    let key_id = KeyId::multi_region([0x11; 16]);
    let account = "111122223333".parse().expect("12 digits");
    let sealed = SealedMaterial {
        domain_key_id: DomainKeyId([7; 16]),
        nonce: [8; 12],
        ciphertext: vec![9; 48],
    };
    let ops = [
        Op::AddDomainKey(WrappedDomainKey {
            id: DomainKeyId([7; 16]),
            created_at: Timestamp::from_millis(1_000),
            nonce: [1; 12],
            ciphertext: vec![2; 48],
        }),
        Op::CreateKey(CreateKey {
            key_id,
            account,
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            description: "golden".to_owned(),
            policy: Some("{}".to_owned()),
            tags: BTreeMap::from([("Project".to_owned(), "Alpha".to_owned())]),
            material: Some(NewMaterial { id: KeyMaterialId::from_bytes([3; 32]), sealed }),
        }),
        Op::CreateAlias(AliasTarget {
            account,
            name: "alias/golden".parse().expect("valid"),
            target: key_id,
        }),
        Op::ReserveReplica(ReserveReplica {
            key_id,
            region: "eu-west-1".parse().expect("valid"),
            created_at: Timestamp::from_millis(1_700_000_000_000),
            description: "replica".to_owned(),
            policy: None,
            tags: BTreeMap::new(),
        }),
        Op::ScheduleKeyDeletion { key_id, window_days: 7 },
    ];
    let at = |step: usize| Timestamp::from_millis(1_700_000_000_000 + step as u64);
    ops.into_iter().enumerate().map(|(step, op)| Command { at: at(step), op }).collect()
}

/// Commands that version 2 introduced for rotation and for changes of the primary. After those of
/// version 1, they leave a row in every table of rotation and all messages about it in the outbox.
fn rotation_commands() -> Vec<Command> {
    let key_id = KeyId::multi_region([0x11; 16]);
    let account = "111122223333".parse().expect("12 digits");
    let sealed = SealedMaterial {
        domain_key_id: DomainKeyId([7; 16]),
        nonce: [8; 12],
        ciphertext: vec![9; 48],
    };
    let reference = |number: u8, epoch| MaterialReference {
        account,
        key_id,
        material_id: KeyMaterialId::from_bytes([number; 32]),
        epoch,
    };
    let material = |number: u8| {
        Some(NewMaterial { id: KeyMaterialId::from_bytes([number; 32]), sealed: sealed.clone() })
    };
    let rotate = |number| {
        Op::RotateKey(RotateKey {
            key_id,
            kind: RotationType::OnDemand,
            material: material(number),
        })
    };
    let mut sequence = 0;
    let mut from_europe = |message: Message| {
        sequence += 1;
        let from = "eu-west-1".parse().expect("valid");
        let committed_at = Timestamp::from_millis(1_700_000_000_000);
        Op::ApplyMessage { from, sequence, committed_at, message: Delivered::Plain(message) }
    };
    let membership = |epoch, primary: &str, replica: &str| Membership {
        key_id,
        epoch,
        version: 9,
        primary: primary.parse().expect("valid"),
        replicas: BTreeMap::from([(replica.parse().expect("valid"), ReplicaStatus::Created)]),
    };
    let us = "us-east-1";
    let eu = "eu-west-1";
    let hand_over = HandOver { membership: membership(5, us, eu), account, request: vec![1, 2] };
    let shared = SharedRotation {
        key_id,
        epoch: 4,
        current_material: Some(KeyMaterialId::from_bytes([4; 32])),
        automatic: Some(AutomaticRotation {
            period_days: 100,
            next: Timestamp::from_millis(1_900_000_000_000),
        }),
        on_demand: 2,
        pending: None,
        versions: BTreeMap::from([(
            KeyMaterialId::from_bytes([4; 32]),
            rotated(1_700_000_000_500),
        )]),
    };
    let update = |region: &str| {
        let region = region.parse().expect("valid");
        Op::UpdatePrimaryRegion(UpdatePrimaryRegion { key_id, region, request: vec![1, 2] })
    };
    let ops = vec![
        Op::CancelKeyDeletion(key_id),
        Op::EnableKey(key_id),
        from_europe(Message::ReplicaCreated(key_id)),
        Op::EnableKeyRotation { key_id, period_days: 365 },
        rotate(4),
        from_europe(Message::MaterialInstalled(reference(4, 1))),
        Op::DisableKeyRotation(key_id),
        update(eu),
        from_europe(Message::HandOverRefused { key_id, epoch: 2 }),
        update(eu),
        from_europe(Message::PrimaryChanged(membership(4, eu, us))),
        from_europe(Message::SetRotation(shared)),
        from_europe(Message::HandOver(hand_over)),
        from_europe(Message::ReplicaMissing { key_id: KeyId::multi_region([0x22; 16]), epoch: 5 }),
        from_europe(Message::PrimaryChanged(Membership {
            key_id: KeyId::multi_region([0x33; 16]),
            ..membership(1, eu, us)
        })),
        rotate(5),
    ];
    let at = |step: usize| Timestamp::from_millis(1_700_000_001_000 + step as u64);
    ops.into_iter().enumerate().map(|(step, op)| Command { at: at(step), op }).collect()
}

fn rotated(at: u64) -> Rotated {
    Rotated { at: Timestamp::from_millis(at), kind: RotationType::OnDemand }
}

#[test]
fn commands_of_version_1_are_read_and_written() {
    assert_commands(&commands(), COMMANDS);
}

#[test]
fn rows_of_version_1_are_read_and_written() {
    assert_rows(&state_after(&commands()), ROWS);
}

#[test]
fn commands_of_rotation_are_read_and_written() {
    assert_commands(&rotation_commands(), ROTATION_COMMANDS);
}

#[test]
fn rows_of_rotation_are_read_and_written() {
    let state = state_after(&[commands(), rotation_commands()].concat());
    let key = state.key(KeyId::multi_region([0x11; 16])).expect("exists");
    assert_eq!(key.multi_region.as_ref().expect("a set").epoch, 5, "the hand-over was accepted");
    assert!(state.rotation(key.key_id).is_some_and(|rotation| rotation.pending.is_some()));
    assert_rows(&state, ROTATION_ROWS);
}

#[test]
fn unknown_versions_are_named() {
    let mut bytes = commands()[0].encode();
    bytes[0] = 250;
    let error = Command::decode(&bytes).expect_err("version 250 does not exist");
    assert!(error.to_string().contains("250"), "{error}");
}
