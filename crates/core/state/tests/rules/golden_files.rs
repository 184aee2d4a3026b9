//! Comparison with golden files: a build must read the bytes of earlier builds and write the same
//! bytes. The files contain one line of hex per command, and two lines per row: its ID and its
//! value.

use meridian_model::Partition;
use meridian_state::{Command, RegionState, apply};

/// Returns the state of us-east-1 after `commands`, none of which may be refused.
pub(crate) fn state_after(commands: &[Command]) -> RegionState {
    let mut state = RegionState::new("us-east-1".parse().expect("valid"), Partition::Aws);
    for command in commands {
        apply(&mut state, command).outcome.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    }
    state
}

/// Asserts that `golden` contains `commands`.
pub(crate) fn assert_commands(commands: &[Command], golden: &str) {
    let written = to_text(commands.iter().map(Command::encode));
    assert_eq!(written, golden, "the encoding of commands changed: give it a new version");
    let read: Vec<Command> =
        lines(golden).iter().map(|bytes| Command::decode(bytes).expect("golden")).collect();
    assert_eq!(read, commands);
}

/// Asserts that `golden` contains the rows of `state`.
pub(crate) fn assert_rows(state: &RegionState, golden: &str) {
    let written = to_text(state.rows().flat_map(|(id, value)| [id, value]));
    assert_eq!(written, golden, "the encoding of rows changed: give it a new version");
    let rows = lines(golden);
    let pairs = rows.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone()));
    let read =
        RegionState::from_rows(state.region().clone(), Partition::Aws, pairs).expect("golden");
    assert!(read.rows().eq(state.rows()));
}

fn lines(text: &str) -> Vec<Vec<u8>> {
    text.lines().map(|line| hex::decode(line).expect("golden files hold hex")).collect()
}

fn to_text(lines: impl IntoIterator<Item = Vec<u8>>) -> String {
    lines.into_iter().map(|line| hex::encode(line) + "\n").collect()
}
