//! What a restore to an earlier moment keeps of the changes after it.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::time::days;
use meridian_model::{EntityKind, KeyId, KeyState, OriginType, Partition, RotationType, Timestamp};
use meridian_state::records::command::{
    AliasTarget, COMMAND_FORMAT, CreateKey, CreateManagedKey, ImportKind, ImportMaterial, RotateKey,
};
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::NewSessionKey;
use meridian_state::records::recovery::{RecoveryRecipient, RestorePlan};
use meridian_state::records::rows::Row;
use meridian_state::{Command, IdentityChange, Later, Op, RegionState, RowChange, apply};

use crate::identity_world::*;
use crate::world::{creation, material};

const OLD: KeyId = KeyId::single_region([1; 16]);
const NEW: KeyId = KeyId::single_region([2; 16]);

/// A Region, and its changes since the moment that will be restored.
struct History {
    state: RegionState,
    earlier: RegionState,
    changes: Vec<RowChange>,
    now: Timestamp,
}

impl History {
    fn new() -> Self {
        let mut home = Place::in_format("us-east-1", COMMAND_FORMAT);
        home.done(regions("us-east-1", &["us-east-1", "eu-west-1"]));
        let now = home.now();
        Self { earlier: home.state.clone(), state: home.state, changes: Vec::new(), now }
    }

    fn run(&mut self, op: Op) {
        self.now = self.now.plus(Duration::from_secs(1));
        let applied = apply(&mut self.state, &Command { at: self.now, op });
        applied.outcome.unwrap();
        self.changes.extend(applied.changes);
    }

    fn change(&mut self, change: IdentityChange) {
        self.run(Op::Identity(Box::new(change)));
    }

    /// Stores a row that would otherwise need approvals.
    fn put(&mut self, row: &Row) {
        let (key, value) = (row.id().encode(), row.encode());
        let rows = self.state.rows().chain([(key.clone(), value.clone())]);
        self.state = RegionState::from_rows(region("us-east-1"), Partition::Aws, rows).unwrap();
        self.changes.push(RowChange { key, value: Some(value) });
    }

    fn mark(&mut self) {
        self.earlier = self.state.clone();
        self.changes.clear();
    }

    /// Replaces the changes by a base of the current state.
    fn keep_only_a_base(&mut self) {
        let rows = self.state.rows().map(|(key, value)| RowChange { key, value: Some(value) });
        self.changes = rows.collect();
    }

    /// Goes back to the marked moment, and returns the descriptions.
    fn restore(&mut self) -> Vec<String> {
        let mut later = Later::default();
        self.changes.iter().for_each(|change| later.note(change).unwrap());
        self.state = self.earlier.clone();
        let descriptions = meridian_state::keep_later(&mut self.state, later, self.now);
        meridian_state::prepare_restore(&mut self.state);
        let peers = self.state.other_regions().cloned().collect();
        let plan = RestorePlan { peers, ..crate::recovery::plan("us-east-1", self.now) };
        meridian_state::restore(&mut self.state, plan);
        descriptions
    }

    /// Returns the state of a key, its current version, and all versions that decrypt.
    fn key(&self, key_id: KeyId) -> (KeyState, u8, Vec<u8>) {
        let key = self.state.key(key_id).unwrap();
        let held = self.state.materials_of(key_id).map(|row| row.material_id.as_bytes()[0]);
        (key.state, key.current_material.unwrap().as_bytes()[0], held.collect())
    }

    fn destroy(&mut self, key_id: KeyId) {
        self.run(Op::ScheduleKeyDeletion { key_id, window_days: 7 });
        self.pass_days(8);
        assert!(self.state.key(key_id).is_none());
    }

    fn pass_days(&mut self, count: u32) {
        self.now = self.now.plus(days(count));
        self.run(Op::Tick);
    }
}

fn new_key(key_id: KeyId, version: u8) -> CreateKey {
    let Op::CreateKey(create) = creation(key_id, material(version)) else { unreachable!() };
    create
}

fn key_for_imports(key_id: KeyId) -> Op {
    Op::CreateKey(CreateKey { origin: OriginType::External, material: None, ..new_key(key_id, 0) })
}

fn import(key_id: KeyId, version: u8, valid_to: Option<Timestamp>) -> Op {
    let (material, kind) = (material(version), Some(ImportKind::New));
    Op::ImportMaterial(ImportMaterial { key_id, material, kind, description: None, valid_to })
}

fn rotation(key_id: KeyId, version: Option<u8>) -> Op {
    Op::RotateKey(RotateKey {
        key_id,
        kind: RotationType::OnDemand,
        material: version.map(material),
    })
}

fn status(number: u8, status: AccessKeyStatus) -> IdentityChange {
    let id = access_key_id(number);
    IdentityChange::UpdateAccessKey { account: account(), user: None, id, status }
}

#[test]
fn all_key_material_outlasts_its_later_deletion() {
    let mut history = History::new();
    history.run(creation(OLD, material(1)));
    history.mark();
    let root_key = meridian_crypto::RootKey::generate().unwrap();
    let fresh = meridian_crypto::DomainKey::generate().unwrap();
    let wrapped = root_key.wrap(&fresh, &region("us-east-1"), history.now).unwrap();
    history.run(Op::AddDomainKey(wrapped.clone()));
    history.run(rotation(OLD, Some(2)));
    history.run(creation(NEW, material(3)));
    history.run(rotation(NEW, Some(4)));
    history.destroy(OLD);
    history.destroy(NEW);

    assert_eq!(history.restore().len(), 2);
    assert_eq!(history.key(OLD), (KeyState::Enabled, 1, vec![1, 2]));
    assert_eq!(history.key(NEW), (KeyState::Disabled, 4, vec![3, 4]));
    assert!(history.state.domain_key(wrapped.id).is_some());
    history.pass_days(60);
    history.run(Op::EnableKey(NEW));
}

#[test]
fn a_later_key_has_its_first_policy_and_no_alias() {
    for first in [None, Some("first")] {
        let mut history = History::new();
        history.run(Op::CreateKey(CreateKey { policy: first.map(Into::into), ..new_key(NEW, 1) }));
        history.run(Op::PutKeyPolicy { key_id: NEW, policy: "intruder".into() });
        let (account, name) = (new_key(NEW, 1).account, "alias/later".parse().unwrap());
        history.run(Op::CreateAlias(AliasTarget { account, name, target: NEW }));
        history.restore();
        assert_eq!((history.state.policy(NEW), history.state.aliases_of(NEW).count()), (first, 0));
    }
}

#[test]
fn a_base_adds_only_what_the_state_lacks() {
    let mut history = History::new();
    history.run(creation(OLD, material(1)));
    history.change(create_access_key(None, 1));
    history.change(status(1, AccessKeyStatus::Inactive));
    history.mark();
    history.run(Op::DisableKey(OLD));
    history.run(Op::CreateKey(CreateKey { policy: Some("own".into()), ..new_key(NEW, 2) }));
    history.keep_only_a_base();

    assert_eq!(history.restore().len(), 1);
    assert_eq!(history.key(OLD).0, KeyState::Enabled);
    assert_eq!((history.key(NEW).0, history.state.policy(NEW)), (KeyState::Disabled, Some("own")));
}

#[test]
fn a_later_managed_key_stays_usable() {
    let mut history = History::new();
    let alias = "alias/aws/ebs".parse().unwrap();
    history.run(Op::CreateManagedKey(CreateManagedKey { key: new_key(NEW, 1), alias }));
    assert!(history.restore().is_empty());
    assert_eq!((history.key(NEW).0, history.state.aliases_of(NEW).count()), (KeyState::Enabled, 1));
    assert!(history.state.is_managed_key(NEW));
}

#[test]
fn later_imports_decrypt_and_their_expiry_stops_no_key() {
    let mut history = History::new();
    history.run(key_for_imports(OLD));
    history.run(import(OLD, 1, None));
    history.run(key_for_imports(NEW));
    history.mark();
    history.run(import(OLD, 2, Some(history.now.plus(days(5)))));
    history.run(rotation(OLD, None));
    history.run(import(NEW, 3, None));
    history.run(Op::DeleteImportedMaterial { key_id: NEW, material_id: None });

    history.restore();
    assert_eq!(history.key(OLD), (KeyState::Enabled, 1, vec![1, 2]));
    assert_eq!(history.key(NEW), (KeyState::Disabled, 3, vec![3]));
    history.pass_days(6);
    assert_eq!(history.key(OLD), (KeyState::Enabled, 1, vec![1]));
}

#[test]
fn no_credential_returns_and_no_later_one_stays() {
    let session_key = |number| NewSessionKey { id: session_key_id(number), sealed: sealed() };
    let mut history = History::new();
    for change in [create_user("alice"), create_role("worker")] {
        history.change(change);
    }
    for number in 1..=2 {
        history.change(create_access_key(None, number));
    }
    history.change(IdentityChange::AddSessionKey(session_key(1)));
    history.mark();
    history.change(IdentityChange::DeleteEntity(entity(EntityKind::User, "alice")));
    history.change(IdentityChange::DeleteEntity(entity(EntityKind::Role, "worker")));
    let id = access_key_id(1);
    history.change(IdentityChange::DeleteAccessKey { account: account(), user: None, id });
    history.change(status(2, AccessKeyStatus::Inactive));
    history.change(status(2, AccessKeyStatus::Active));
    history.change(create_access_key(None, 3));
    history.change(IdentityChange::ReplaceSessionKeys(session_key(2)));
    history.run(Op::EndSessions);
    let ended_at = history.now;

    assert_eq!(history.restore().len(), 4);
    let identities = history.state.identities();
    assert!(!identities.exists(&entity(EntityKind::User, "alice")));
    assert!(!identities.exists(&entity(EntityKind::Role, "worker")));
    let keys: Vec<_> = identities.access_keys_of(account(), None).map(|key| key.status).collect();
    assert_eq!(keys, [AccessKeyStatus::Inactive]);
    assert_eq!(identities.session_keys().count(), 0);
    assert!(history.state.has_ended_session(ended_at));
}

#[test]
fn a_removed_region_stays_out() {
    let removed = region("eu-west-1");
    let mut history = History::new();
    history.run(Op::RemoveRegion { region: removed.clone() });
    let mut known = History { earlier: history.state.clone(), ..History::new() };
    known.changes.clone_from(&history.changes);
    assert!(known.restore().is_empty());

    assert!(history.restore()[0].starts_with("eu-west-1 was removed later"));
    assert!(history.state.removal_of(&removed).is_some_and(|removal| !removal.is_finished));
}

#[test]
fn a_quorum_stays_raised_and_only_an_approved_recovery_key_stays_replaced() {
    let recipient = |name: &str| {
        let (fingerprint, replaced) = (name.to_owned(), BTreeSet::new());
        Row::RecoveryRecipient(RecoveryRecipient { key: vec![3; 32], fingerprint, replaced }.into())
    };
    for (quorum, kept) in [(0, "first"), (2, "second")] {
        let mut history = History::new();
        history.put(&recipient("first"));
        history.put(&Row::Quorum(quorum));
        history.mark();
        history.put(&recipient("second"));
        history.put(&Row::Quorum(3));
        assert!(history.restore()[0].starts_with("the recovery key first was replaced by second"));
        assert_eq!(history.state.recovery_recipient().unwrap().fingerprint, kept);
        assert_eq!(history.state.quorum(), 3);
    }
}

#[test]
fn a_damaged_row_is_an_error() {
    assert!(Later::default().note(&RowChange { key: vec![2, 0], value: Some(vec![1]) }).is_err());
}
