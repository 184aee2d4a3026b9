//! The encodings of version 14: the deployment and the leaders of a Raft group.

use meridian_model::{Partition, Timestamp};
use meridian_state::records::groups::{GroupChange, Tenure};
use meridian_state::records::rows::Row;
use meridian_state::{Command, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::world::{US, region};

#[test]
fn commands_of_version_14_are_read_and_written() {
    let op = GroupChange::NameDeployment("production".to_owned()).into();
    let command = Command { at: Timestamp::from_millis(1_700_000_000_000), op };
    assert_commands(&[command], include_str!("../golden/lineage-commands-v14.hex"));
}

#[test]
fn rows_of_version_14_are_read_and_written() {
    let first_command_at = Some(Timestamp::from_millis(5));
    let tenure = Tenure { first_index: 300, term: 7, node: 2, first_command_at };
    let rows = [Row::Deployment("production".into()), Row::Tenure(tenure)];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/lineage-rows-v14.hex"));
}
