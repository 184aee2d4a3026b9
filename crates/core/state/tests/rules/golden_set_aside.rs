//! The bytes of set-aside rows, of the messages about them, and of an operator's decision.

use std::sync::Arc;

use meridian_model::{Partition, Timestamp};
use meridian_state::records::groups::GroupId;
use meridian_state::records::identities::{AccessKeyStatus, AccountAliasRecord};
use meridian_state::records::identity_messages::SecretReference;
use meridian_state::records::messages::Delivered;
use meridian_state::records::ownership::{Owner, Rank, Record};
use meridian_state::records::rows::{IdentityRow, IdentityRowId, Row};
use meridian_state::records::set_aside::{
    Listing, Origin, SetAsideChoice, SetAsideId, SetAsideKey, SetAsideMessage, SetAsideRow,
};
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::identity_world::{access_key_id, account, region, sealed, user_id};

const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);
const ID: SetAsideId = SetAsideId([7; 8]);

fn listing(row: IdentityRowId) -> Listing {
    let origin = Origin { generation: 1, number: 2, home: region("eu-west-1") };
    Listing { origin, position: 3, at: NOW, account: account(), row, edited_at: Some(rank()) }
}

fn alias() -> IdentityRow {
    IdentityRow::AccountAlias(Arc::new(AccountAliasRecord {
        account: account(),
        alias: "a".into(),
    }))
}

fn rank() -> Rank {
    Record::first(4, Owner { region: region("us-east-1"), group: GroupId::default() }, NOW).rank
}

/// The rows' IDs are hashes of their content, so this also fixes how those are computed.
#[test]
fn set_aside_rows_and_decisions_are_read_and_written() {
    let rows = [
        Row::SetAside(Arc::new(SetAsideRow::new(listing(alias().id()), Some(alias())))),
        Row::SetAside(Arc::new(SetAsideRow::new(listing(alias().id()), None))),
        Row::SetAsideDecision((ID, rank())),
    ];
    let rows = rows.map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region("us-east-1"), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/set-aside-rows-v16.hex"));
}

#[test]
fn commands_about_set_aside_rows_are_read_and_written() {
    let key = SetAsideKey {
        listing: listing(IdentityRowId::AccessKey(access_key_id(1))),
        id: access_key_id(1),
        user: Some(user_id("alice")),
        status: AccessKeyStatus::Inactive,
        created_at: NOW,
    };
    let plain = [
        SetAsideMessage::Listed(listing(alias().id()), Some(alias())),
        SetAsideMessage::Decided(rank(), vec![ID]),
        SetAsideMessage::Digest(5),
        SetAsideMessage::Ask,
    ];
    let secret =
        Delivered::Secret { reference: SecretReference::SetAside(Box::new(key)), sealed: sealed() };
    let messages = plain.map(|it| Delivered::Plain(it.into())).into_iter().chain([secret]);
    let arrivals = messages.map(|message| Op::ApplyMessage {
        from: region("eu-west-1"),
        sequence: 1,
        committed_at: NOW,
        message,
    });
    let choice = SetAsideChoice { put_back: [ID].into(), dismiss: [SetAsideId([8; 8])].into() };
    let decision = Op::Identity(Box::new(IdentityChange::DecideSetAside(choice)));
    let commands: Vec<_> = arrivals.chain([decision]).map(|op| Command { at: NOW, op }).collect();
    assert!(commands.iter().all(|command| command.op.format() == 16));
    assert_commands(&commands, include_str!("../golden/set-aside-commands-v16.hex"));
}
