//! Encodings of imported material that version 2 introduced. Later builds must read and write the
//! same bytes.

use std::collections::BTreeMap;

use meridian_crypto::{DomainKeyId, SealedMaterial};
use meridian_model::{
    KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, Region, RotationType, Timestamp,
};
use meridian_state::records::command::{CreateKey, ImportKind, ImportMaterial, NewMaterial};
use meridian_state::records::keys::Rotated;
use meridian_state::records::messages::{
    Delivered, ImportedVersion, Membership, Message, NewReplica,
};
use meridian_state::{Command, Op, ReplicaStatus};

use crate::golden_files::{assert_commands, assert_rows, state_after};

const COMMANDS: &str = include_str!("../golden/import-commands-v2.hex");
const ROWS: &str = include_str!("../golden/import-rows-v2.hex");

fn region(name: &str) -> Region {
    name.parse().expect("a valid Region")
}

fn at(step: u64) -> Timestamp {
    Timestamp::from_millis(1_700_000_000_000 + step)
}

fn import(number: u8, kind: Option<ImportKind>, valid_to: Option<Timestamp>) -> Op {
    let sealed = SealedMaterial {
        domain_key_id: DomainKeyId([7; 16]),
        nonce: [8; 12],
        ciphertext: vec![9; 49],
    };
    Op::ImportMaterial(ImportMaterial {
        key_id: KeyId::single_region([0x11; 16]),
        material: NewMaterial { id: KeyMaterialId::from_bytes([number; 32]), sealed },
        kind,
        description: kind.map(|_| "golden".to_owned()),
        valid_to,
    })
}

/// Returns the request for a replica with imported material, as the Region of the primary sends it.
fn replica() -> Op {
    let replica = NewReplica {
        account: "111122223333".parse().expect("12 digits"),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::External,
        materials: Vec::new(),
        current_material: Some(KeyMaterialId::from_bytes([3; 32])),
        created_at: at(0),
        membership: Membership {
            key_id: KeyId::multi_region([0x22; 16]),
            epoch: 1,
            version: 2,
            primary: region("eu-west-1"),
            replicas: BTreeMap::from([(region("us-east-1"), ReplicaStatus::Reserved)]),
        },
        description: "golden".to_owned(),
        policy: None,
        tags: BTreeMap::new(),
    };
    let rotation = Some(Rotated { at: at(0), kind: RotationType::OnDemand });
    let versions =
        vec![ImportedVersion { material_id: KeyMaterialId::from_bytes([3; 32]), rotation }];
    let message = Delivered::Plain(Message::CreateImportedReplica { replica, versions });
    Op::ApplyMessage { from: region("eu-west-1"), sequence: 1, committed_at: at(0), message }
}

fn commands() -> Vec<Command> {
    let key_id = KeyId::single_region([0x11; 16]);
    let create = Op::CreateKey(CreateKey {
        key_id,
        account: "111122223333".parse().expect("12 digits"),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::External,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
        material: None,
    });
    let ops = [
        create,
        import(1, None, Some(at(5))),
        import(1, Some(ImportKind::Existing), Some(at(5))),
        import(2, Some(ImportKind::New), None),
        replica(),
        Op::Tick,
        Op::DeleteImportedMaterial { key_id, material_id: None },
        Op::DeleteImportedMaterial {
            key_id,
            material_id: Some(KeyMaterialId::from_bytes([1; 32])),
        },
    ];
    (0..).zip(ops).map(|(step, op)| Command { at: at(step), op }).collect()
}

#[test]
fn commands_are_read_and_written() {
    assert_commands(&commands(), COMMANDS);
}

#[test]
fn rows_are_read_and_written() {
    assert_rows(&state_after(&commands()), ROWS);
}
