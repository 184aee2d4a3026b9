//! Encodings that version 5 introduced: the correction of clocks, the end of all sessions, and
//! accounts whose last user was deleted. Later builds must read and write the same bytes.

use meridian_model::{EntityKind, Timestamp};
use meridian_state::records::identity_changes::{IdentityChange, NewSessionKey};
use meridian_state::{Command, Op};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::identity_world::{create_user, entity, regions, sealed, session_key_id};

const CLOCK_COMMANDS: &str = include_str!("../golden/clock-commands-v5.hex");
const CLOCK_ROWS: &str = include_str!("../golden/clock-rows-v5.hex");
const IDENTITY_COMMANDS: &str = include_str!("../golden/identity-commands-v5.hex");
const IDENTITY_ROWS: &str = include_str!("../golden/identity-rows-v5.hex");

fn dated(ops: impl IntoIterator<Item = Op>) -> Vec<Command> {
    (0..).zip(ops).map(|(step, op)| Command { at: at(step), op }).collect()
}

fn at(step: u64) -> Timestamp {
    Timestamp::from_millis(1_700_000_000_000 + step)
}

fn clock_commands() -> Vec<Command> {
    dated([Op::RaiseFormat(5), Op::SetClock { deletions_held_until: at(86_400_000) }])
}

fn identity_commands() -> Vec<Command> {
    let changes = [
        regions("us-east-1", &["us-east-1", "eu-west-1"]),
        create_user("alice"),
        IdentityChange::DeleteEntity(entity(EntityKind::User, "alice")),
        IdentityChange::AddSessionKey(NewSessionKey { id: session_key_id(1), sealed: sealed() }),
        IdentityChange::ReplaceSessionKeys(NewSessionKey {
            id: session_key_id(2),
            sealed: sealed(),
        }),
    ];
    let changes = changes.into_iter().map(|change| Op::Identity(Box::new(change)));
    dated([Op::RaiseFormat(5)].into_iter().chain(changes))
}

#[test]
fn commands_of_the_clock_are_read_and_written() {
    assert_commands(&clock_commands(), CLOCK_COMMANDS);
}

#[test]
fn rows_of_the_clock_are_read_and_written() {
    assert_rows(&state_after(&clock_commands()), CLOCK_ROWS);
}

#[test]
fn commands_of_identities_are_read_and_written() {
    assert_commands(&identity_commands(), IDENTITY_COMMANDS);
}

#[test]
fn rows_of_identities_are_read_and_written() {
    assert_rows(&state_after(&identity_commands()), IDENTITY_ROWS);
}
