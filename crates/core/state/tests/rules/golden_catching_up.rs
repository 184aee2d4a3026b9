//! The bytes of what a returning Region stores: its wait for the admission, the addresses of other
//! Regions, the roles that a promotion has taken out of its failover plan, and the limit on leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Partition, Timestamp};
use meridian_state::records::groups::{GroupChange, LeaseLimit};
use meridian_state::records::plans::OwnerChange;
use meridian_state::records::rows::Row;
use meridian_state::records::signed_promotions::Role;
use meridian_state::{Command, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::identity_world::region;

#[test]
fn commands_and_rows_of_a_returning_region_are_read_and_written() {
    let addresses = BTreeMap::from([(1, "eu:7700".to_owned())]);
    let ops = [
        GroupChange::ServeUnadmitted.into(),
        GroupChange::KeepAddresses(region("eu-west-1"), addresses.clone()).into(),
        OwnerChange::Exempt(vec![Role::IdentityHome]).into(),
    ];
    let commands = ops.map(|op| Command { at: Timestamp::from_millis(1_700_000_000_000), op });
    assert_commands(&commands, include_str!("../golden/catching-up-commands-v16.hex"));

    let rows =
        [Row::RestoreHold(()), Row::PeerAddresses(Arc::new((region("eu-west-1"), addresses)))];
    let rows = rows.map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region("us-east-1"), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/catching-up-rows-v16.hex"));
}

#[test]
fn the_limit_on_leases_is_read_and_written() {
    let limit = LeaseLimit { length: Duration::from_millis(2_500), members_index: 7 };
    let op = GroupChange::LimitLeases(limit).into();
    let command = Command { at: Timestamp::from_millis(1_700_000_000_000), op };
    assert_commands(&[command], include_str!("../golden/lease-limit-commands-v16.hex"));

    let rows = [Row::LeaseLimit(limit)].map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region("us-east-1"), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/lease-limit-rows-v16.hex"));
}
