//! Encodings that version 7 introduced: instance profiles, account aliases and OpenID Connect
//! providers. Later builds must read and write the same bytes.

use meridian_model::Timestamp;
use meridian_state::records::identity_changes::{IdentityChange, OidcProviderUpdate, Tagged};
use meridian_state::records::identity_messages::IdentityMessage;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::{Command, Op};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::identity_world::*;

const COMMANDS: &str = include_str!("../golden/provider-commands-v7.hex");
const ROWS: &str = include_str!("../golden/provider-rows-v7.hex");

const URL: &str = "example.com/id";

fn at(step: u64) -> Timestamp {
    Timestamp::from_millis(1_700_000_000_000 + step)
}

fn update(update: OidcProviderUpdate) -> IdentityChange {
    IdentityChange::UpdateOidcProvider { account: account(), url: URL.to_owned(), update }
}

/// All changes, in an order in which none is refused. They leave a row in every table and every
/// kind of message in the outbox.
fn changes() -> Vec<IdentityChange> {
    let account = account();
    let resources = [
        Tagged::InstanceProfile(account, name("reader")),
        Tagged::OidcProvider(account, URL.to_owned()),
    ];
    let tags = resources.clone().map(|resource| IdentityChange::Tag {
        resource,
        tags: [("Stage", "golden"), ("Team", "keys")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    });
    let untags = resources
        .map(|resource| IdentityChange::Untag { resource, keys: ["Team".to_owned()].into() });
    let mut changes = vec![
        regions("us-east-1", &["us-east-1", "eu-west-1"]),
        create_role("reader"),
        create_profile("reader"),
        add_role("reader", "reader"),
        remove_role("reader", "reader"),
        add_role("reader", "reader"),
        create_profile("gone"),
        IdentityChange::DeleteInstanceProfile { account, profile: name("gone") },
        create_alias("gone"),
        IdentityChange::DeleteAccountAlias { account, alias: "gone".to_owned() },
        create_alias("production"),
        create_provider(URL),
        create_provider("gone.example.com"),
        IdentityChange::DeleteOidcProvider { account, url: "gone.example.com".to_owned() },
        update(OidcProviderUpdate::Thumbprints(vec!["c".repeat(40)])),
        update(OidcProviderUpdate::AddClientId("golden".to_owned())),
        update(OidcProviderUpdate::RemoveClientId("sts.amazonaws.com".to_owned())),
    ];
    changes.extend(tags);
    changes.extend(untags);
    changes
}

fn commands() -> Vec<Command> {
    let changes = changes().into_iter().map(|change| Op::Identity(Box::new(change)));
    let digest = Op::ApplyMessage {
        from: region("eu-west-1"),
        sequence: 1,
        committed_at: at(0),
        message: Delivered::Plain(Message::Identity(Box::new(IdentityMessage::Digest(1)))),
    };
    let ops = [Op::RaiseFormat(7)].into_iter().chain(changes).chain([digest]);
    ops.zip(0..).map(|(op, step)| Command { at: at(step), op }).collect()
}

#[test]
fn commands_of_providers_are_read_and_written() {
    assert_commands(&commands(), COMMANDS);
}

#[test]
fn rows_of_providers_are_read_and_written() {
    let state = state_after(&commands());
    let tables: std::collections::BTreeSet<u8> = state.rows().map(|(id, _)| id[0]).collect();
    assert!((36..=38).all(|table| tables.contains(&table)), "a row in every table: {tables:?}");
    assert_rows(&state, ROWS);
}
