//! The bytes of accounts' organizations and policies, and of log groups and metric filters.

use std::sync::Arc;

use meridian_model::{OrganizationPath, Partition, Timestamp};
use meridian_state::records::accounts::{
    AccountChange, ControlPolicyRecord, MembershipRecord, UnitPolicyRecord,
};
use meridian_state::records::monitoring::{Body, Definition, Edit, LogGroup, MetricFilter};
use meridian_state::records::rows::{IdentityRow, Row};
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows, state_after};

const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);

#[test]
fn organizations_and_control_policies_are_read_and_written() {
    let account = "111122223333".parse().unwrap();
    let path = OrganizationPath::complete("o-a1b2c3d4e5").unwrap();
    let membership = MembershipRecord { account, path };
    let policy = ControlPolicyRecord { account, name: "p".parse().unwrap(), document: "{}".into() };
    let rows = [
        IdentityRow::Membership(Arc::new(membership.clone())),
        IdentityRow::ControlPolicy(Arc::new(policy.clone())),
    ];
    let rows = rows.map(Row::Identity).map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows("us-east-1".parse().unwrap(), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/account-rows-v15.hex"));
    let changes = [
        AccountChange::Join(membership),
        AccountChange::Leave(account),
        AccountChange::DetachPolicy(account, policy.name.clone()),
        AccountChange::AttachPolicy(policy),
    ];
    let commands = changes.map(|change| Command {
        at: NOW,
        op: Op::Identity(Box::new(IdentityChange::Account(change))),
    });
    assert_commands(&commands, include_str!("../golden/account-commands-v15.hex"));
}

#[test]
fn the_policies_of_units_are_read_and_written() {
    let unit = "o-a1b2c3d4e5/ou-root-11111111".parse().unwrap();
    let policy = UnitPolicyRecord { unit, name: "p".parse().unwrap(), document: "{}".into() };
    let row = Row::Identity(IdentityRow::UnitPolicy(Arc::new(policy.clone())));
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows("us-east-1".parse().unwrap(), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/unit-policy-rows-v16.hex"));
    let changes = [
        AccountChange::DetachUnitPolicy(policy.unit.clone(), policy.name.clone()),
        AccountChange::AttachUnitPolicy(policy),
    ];
    let commands = changes.map(|change| Command {
        at: NOW,
        op: Op::Identity(Box::new(IdentityChange::Account(change))),
    });
    assert_commands(&commands, include_str!("../golden/unit-policy-commands-v16.hex"));
}

#[test]
fn log_groups_and_metric_filters_are_read_and_written() {
    let group = LogGroup { retention_days: Some(7), key_arn: Some("k".to_owned()) };
    let filter = MetricFilter {
        pattern: "p".to_owned(),
        namespace: "n".to_owned(),
        metric: "m".to_owned(),
        value: "1".to_owned(),
        default_value: Some("0".to_owned()),
        dimensions: [("d".to_owned(), "$.d".to_owned())].into(),
        unit: Some("Count".to_owned()),
    };
    let put = |name: &str, body| {
        let row = Definition::new("111122223333".parse().unwrap(), name.to_owned(), NOW, body);
        Command { at: NOW, op: Op::Monitoring(Box::new(Edit::Put(row).into())) }
    };
    let commands =
        [put("g", Body::LogGroup(group)), put("g:f", Body::MetricFilter(Box::new(filter)))];
    assert_commands(&commands, include_str!("../golden/logs-commands-v15.hex"));
    assert_rows(&state_after(&commands), include_str!("../golden/logs-rows-v15.hex"));
}
