//! Encodings that version 6 introduced: signed promotions, and requests for the current
//! primary. Later builds must read and write the same bytes.

use std::collections::BTreeMap;

use meridian_model::{KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, Region, Timestamp};
use meridian_state::records::messages::{Delivered, Membership, Message, NewReplica};
use meridian_state::records::signed_promotions::{OperatorSignature, Role, SignedPromotion};
use meridian_state::{Command, Op, ReplicaStatus};

use crate::golden_files::{assert_commands, assert_rows, state_after};

const COMMANDS: &str = include_str!("../golden/approval-commands-v6.hex");
const ROWS: &str = include_str!("../golden/approval-rows-v6.hex");

const KEY: KeyId = KeyId::multi_region([1; 16]);

fn region(name: &str) -> Region {
    name.parse().expect("a valid Region")
}

fn at(step: u64) -> Timestamp {
    Timestamp::from_millis(1_700_000_000_000 + step)
}

fn promotion(role: Role, generation: u32, name: &str) -> SignedPromotion {
    let signed = OperatorSignature { at: at(0), signature: vec![1, 2, 3], certificate: vec![4, 5] };
    SignedPromotion { role, generation, region: region(name), signed }
}

/// Returns a membership whose version is equal to its epoch.
fn membership(epoch: u64, primary: &str, replicas: &[&str]) -> Membership {
    let replicas = replicas.iter().map(|name| (region(name), ReplicaStatus::Created)).collect();
    Membership { key_id: KEY, epoch, version: epoch, primary: region(primary), replicas }
}

fn messages() -> Vec<Message> {
    let replica = NewReplica {
        account: "111122223333".parse().expect("12 digits"),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        materials: vec![KeyMaterialId::from_bytes([2; 32])],
        current_material: Some(KeyMaterialId::from_bytes([2; 32])),
        created_at: at(0),
        membership: membership(1, "eu-west-1", &["af-south-1", "us-east-1"]),
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
    };
    vec![
        Message::CreateReplica(replica),
        Message::SignedPromotion(Box::new(promotion(Role::Primary(KEY), 2, "af-south-1"))),
        // Europe announces Africa as the new primary. This Region then requests everything from
        // Africa.
        Message::PrimaryChanged(membership(2, "af-south-1", &["eu-west-1", "us-east-1"])),
        Message::WhoLeads(KEY),
    ]
}

fn commands() -> Vec<Command> {
    let received = messages().into_iter().zip(1..).map(|(message, sequence)| Op::ApplyMessage {
        from: region("eu-west-1"),
        sequence,
        committed_at: at(0),
        message: Delivered::Plain(message),
    });
    let signed_promotions = vec![
        promotion(Role::Primary(KEY), 1, "us-east-1"),
        promotion(Role::IdentityHome, 1, "us-east-1"),
    ];
    let mut ops = vec![Op::RaiseFormat(6), Op::RequireSignedPromotions(true)];
    ops.extend(received);
    ops.push(Op::KeepSignedPromotions(signed_promotions));
    (0..).zip(ops).map(|(step, op)| Command { at: at(step), op }).collect()
}

#[test]
fn commands_of_signed_promotions_are_read_and_written() {
    assert_commands(&commands(), COMMANDS);
}

#[test]
fn rows_of_signed_promotions_are_read_and_written() {
    assert_rows(&state_after(&commands()), ROWS);
}
