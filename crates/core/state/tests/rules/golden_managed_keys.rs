//! Encodings that version 7 introduced for AWS managed keys. Later builds must read and write the
//! same bytes.

use meridian_model::{KeyId, Timestamp};
use meridian_state::records::command::{CreateKey, CreateManagedKey};
use meridian_state::{Command, Op};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::world::{creation, material};

const COMMANDS: &str = include_str!("../golden/managed-key-commands-v7.hex");
const ROWS: &str = include_str!("../golden/managed-key-rows-v7.hex");

fn commands() -> Vec<Command> {
    let Op::CreateKey(key) = creation(KeyId::single_region([1; 16]), material(2)) else {
        unreachable!("it creates a key")
    };
    let create = CreateManagedKey {
        key: CreateKey { policy: Some("{}".to_owned()), ..key },
        alias: "alias/aws/ebs".parse().expect("a valid name"),
    };
    (0..)
        .zip([Op::RaiseFormat(7), Op::CreateManagedKey(create)])
        .map(|(step, op)| Command { at: Timestamp::from_millis(1_700_000_000_000 + step), op })
        .collect()
}

#[test]
fn commands_of_managed_keys_are_read_and_written() {
    assert_commands(&commands(), COMMANDS);
}

#[test]
fn rows_of_managed_keys_are_read_and_written() {
    assert_rows(&state_after(&commands()), ROWS);
}
