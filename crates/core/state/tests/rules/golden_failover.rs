//! Encodings of forced failover, resynchronization and digests that version 4 introduced. Later
//! builds must read and write the same bytes.

use std::collections::BTreeMap;

use meridian_crypto::{DomainKeyId, SealedMaterial};
use meridian_model::{
    ErrorCode, KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, Region, RotationType,
    Timestamp,
};
use meridian_state::records::command::{
    CreateKey, NewMaterial, Promote, ReserveReplica, UpdatePrimaryRegion,
};
use meridian_state::records::digests::{BUCKETS, Differences, Digest, KeyDigest};
use meridian_state::records::identities::ForcedHome;
use meridian_state::records::identity_messages::IdentityMessage;
use meridian_state::records::keys::{AutomaticRotation, PendingRotation, Rotated};
use meridian_state::records::messages::{
    Delivered, Holdings, MaterialReference, Membership, Message, NewReplica, ReplicaAnswer,
    SharedRotation,
};
use meridian_state::records::resync::{IdentityPart, RemainingKeys, ResyncProgress};
use meridian_state::records::rows::Row;
use meridian_state::{Command, IdentityChange, Op, ReplicaStatus};

use crate::golden_files::{assert_commands, assert_rows, state_after};

const COMMANDS: &str = include_str!("../golden/failover-commands-v4.hex");
const ROWS: &str = include_str!("../golden/failover-rows-v4.hex");

const RESYNC_PROGRESS: (&str, &str) = (
    "1865752d776573742d31",
    "040965752d776573742d3103010106000101018182848890a0c0808182848890a0c0808102",
);

const FORCED: u64 = 1 << 32;

fn region(name: &str) -> Region {
    name.parse().expect("a valid Region")
}

fn at(step: u64) -> Timestamp {
    Timestamp::from_millis(1_700_000_000_000 + step)
}

fn key(number: u8) -> KeyId {
    KeyId::multi_region([number; 16])
}

fn material(number: u8) -> KeyMaterialId {
    KeyMaterialId::from_bytes([number; 32])
}

fn rotated() -> Rotated {
    Rotated { at: at(0), kind: RotationType::OnDemand }
}

fn create(number: u8) -> Op {
    let sealed = SealedMaterial {
        domain_key_id: DomainKeyId([7; 16]),
        nonce: [8; 12],
        ciphertext: vec![9; 48],
    };
    Op::CreateKey(CreateKey {
        key_id: key(number),
        account: "111122223333".parse().expect("12 digits"),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
        material: Some(NewMaterial { id: material(number), sealed }),
    })
}

fn membership(number: u8, epoch: u64, primary: &str, replicas: &[&str]) -> Membership {
    let replicas = replicas.iter().map(|name| (region(name), ReplicaStatus::Created)).collect();
    Membership { key_id: key(number), epoch, version: 9, primary: region(primary), replicas }
}

fn replica(membership: Membership) -> NewReplica {
    NewReplica {
        account: "111122223333".parse().expect("12 digits"),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        materials: vec![material(1)],
        current_material: Some(material(1)),
        created_at: at(0),
        membership,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
    }
}

/// Messages of Europe, in order. Africa is only mentioned in them and sends nothing.
fn messages() -> Vec<Message> {
    let reference = MaterialReference {
        account: "111122223333".parse().expect("12 digits"),
        key_id: key(1),
        material_id: material(5),
        epoch: FORCED,
    };
    let fenced = SharedRotation {
        key_id: key(2),
        epoch: FORCED,
        current_material: Some(material(2)),
        automatic: Some(AutomaticRotation { period_days: 100, next: at(9) }),
        on_demand: 0,
        pending: Some(PendingRotation {
            material_id: material(6),
            started: Some(rotated()),
            waiting_for: std::iter::once(region("us-east-1")).collect(),
        }),
        versions: BTreeMap::new(),
    };
    let holds = |materials| Holdings { key_id: key(2), epoch: FORCED, materials };
    let buckets = (0..BUCKETS as u64).collect();
    vec![
        Message::PrimaryChanged(membership(1, 2, "eu-west-1", &["us-east-1", "af-south-1"])),
        Message::PrimaryChanged(membership(2, FORCED, "eu-west-1", &["us-east-1"])),
        Message::SetRotation(fenced),
        Message::Adopt {
            replica: replica(membership(3, FORCED, "eu-west-1", &["us-east-1"])),
            versions: Vec::new(),
        },
        Message::ReplicaAnswer(ReplicaAnswer {
            key_id: key(1),
            epoch: FORCED,
            version: 5,
            refused: Some(ErrorCode::NotFound),
        }),
        Message::MemberUnknown { key_id: key(2), region: region("af-south-1"), hops: 1 },
        Message::VersionFound { reference, rotated: rotated() },
        Message::Holds(holds(vec![material(2), material(6)])),
        Message::Wants(holds(vec![material(2)])),
        Message::Digest(Digest { buckets, identities: Some(7) }),
        Message::KeyDigests(vec![KeyDigest { key_id: key(2), epoch: FORCED, digest: 1 }]),
        Message::Differs(Differences::Buckets(vec![0, 255])),
        Message::Differs(Differences::Keys(vec![key(1), key(2)])),
        Message::HomeMoved(ForcedHome { generation: 1, home: region("eu-west-1") }),
        Message::Identity(Box::new(IdentityMessage::Ask)),
        Message::PrimaryChanged(membership(1, 3 * FORCED, "eu-west-1", &["us-east-1"])),
        Message::Resync { page: 0 },
    ]
}

/// Commands that leave a row in every new table, and all messages in the outbox except those in
/// [`messages`].
fn commands() -> Vec<Command> {
    let us = region("us-east-1");
    let eu = region("eu-west-1");
    let regions = [us.clone(), eu.clone(), region("af-south-1")].into();
    let set_regions = IdentityChange::SetRegions { home: eu.clone(), regions };
    let reserve = |number| {
        Op::ReserveReplica(ReserveReplica {
            key_id: key(number),
            region: region("eu-west-1"),
            created_at: at(0),
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
        })
    };
    let mut ops =
        vec![Op::Identity(Box::new(set_regions)), create(1), create(2), reserve(1), reserve(2)];
    let operations = messages().into_iter().zip(1..).map(|(message, sequence)| Op::ApplyMessage {
        from: eu.clone(),
        // The last one follows a gap.
        sequence: if matches!(message, Message::Resync { .. }) { 1_000 } else { sequence },
        committed_at: at(0),
        message: Delivered::Plain(message),
    });
    let mut received = operations.collect::<Vec<_>>().into_iter();
    ops.extend(received.by_ref().take(1));
    ops.push(Op::Promote(Promote { keys: vec![key(1), key(4)], request: vec![1, 2] }));
    ops.push(Op::UpdatePrimaryRegion(UpdatePrimaryRegion {
        key_id: key(1),
        region: eu.clone(),
        request: vec![3],
    }));
    ops.push(Op::Promote(Promote { keys: vec![key(1)], request: Vec::new() }));
    ops.extend(received);
    ops.push(Op::SendDigests { to: eu.clone() });
    ops.push(Op::TrimOutbox { to: eu, through: 2 });
    ops.push(Op::MoveIdentityHome { to: us });
    ops.push(Op::RemoveRegion { region: region("af-south-1") });
    (0..).zip(ops).map(|(step, op)| Command { at: at(step), op }).collect()
}

#[test]
fn commands_of_failover_are_read_and_written() {
    assert_commands(&commands(), COMMANDS);
}

#[test]
fn rows_of_failover_are_read_and_written() {
    let state = state_after(&commands());
    let tables: std::collections::BTreeSet<u8> = state.rows().map(|(id, _)| id[0]).collect();
    assert!(
        [22, 23, 25, 26].iter().all(|table| tables.contains(table)),
        "a row in every table: {tables:?}"
    );
    assert_rows(&state, ROWS);
}

#[test]
fn the_progress_of_a_resync_is_read_and_written() {
    let progress = ResyncProgress {
        to: region("eu-west-1"),
        page: 3,
        identities: Some(IdentityPart::Rows { place: 6, after: None }),
        keys: Some(RemainingKeys::After(key(1))),
    };
    let row = Row::Resync(progress.into());
    let id = row.id().encode();
    let value = row.encode();
    assert_eq!((hex::encode(&id).as_str(), hex::encode(&value).as_str()), RESYNC_PROGRESS);
    assert_eq!(Row::decode(&id, &value).expect("golden"), row);
}
