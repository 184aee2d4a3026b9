//! Key stores: the table of connection states, fencing, passwords, and the encodings of version 8.

use std::collections::BTreeSet;

use meridian_crypto::{DomainKeyId, SealedSecret};
use meridian_model::{
    AccountId, ConnectionErrorCodeType, ErrorCode, KeyId, KeyStoreId, OriginType, Timestamp,
};
use meridian_state::records::command::CreateKey;
use meridian_state::records::key_stores::{
    Backend, BackingKey, EndpointService, HsmBackend, KeyStoreChange as Change, KeyStoreCommand,
    KeyStoreRecord, ProxyCredential, XksBackend,
};
use meridian_state::{Command, Op, RegionState, apply};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::world::{DAY_MS, creation, material};

const CONNECTED: Change = Change::Connected { partly_rotated: None };
const FAILED: Change = Change::Failed(ConnectionErrorCodeType::InvalidCredentials);

fn account() -> AccountId {
    "111122223333".parse().expect("12 digits")
}

fn secret(number: u8) -> SealedSecret {
    SealedSecret {
        domain_key_id: DomainKeyId([1; 16]),
        nonce: [2; 12],
        ciphertext: vec![number; 4],
    }
}

fn hsm() -> Backend {
    Backend::Hsm(HsmBackend {
        cluster_id: "cluster-b".to_owned(),
        original_cluster_id: "cluster-a".to_owned(),
        trust_anchor: "anchor".to_owned(),
        password: secret(1),
        rotation: None,
        failed_logins: 0,
    })
}

fn xks(endpoint: &str, service: Option<&str>) -> Backend {
    let since = Timestamp::from_millis(5);
    Backend::Xks(XksBackend {
        endpoint: endpoint.to_owned(),
        path: "/kms/xks/v1".to_owned(),
        service: service.map(|name| EndpointService { name: name.to_owned(), owner: account() }),
        credential: ProxyCredential { access_key_id: "ID".to_owned(), secret: secret(1), since },
    })
}

fn connect() -> Change {
    Change::Connect { request_id: "request".to_owned() }
}

fn update(backend: Backend) -> Change {
    Change::Update { name: Some("renamed".to_owned()), backend: Some(backend) }
}

fn key_id(number: u8) -> KeyId {
    KeyId::single_region([number; 16])
}

fn new_key(number: u8, backing_key: BackingKey) -> Change {
    let Op::CreateKey(key) = creation(key_id(number), material(number)) else {
        unreachable!("it creates a key")
    };
    let origin = match backing_key {
        BackingKey::Hsm(_) => OriginType::AwsCloudhsm,
        BackingKey::External(_) => OriginType::ExternalKeyStore,
    };
    Change::CreateKey(CreateKey { origin, ..key }, backing_key)
}

/// A Region with all its commands. Changes go to the key store that was created last.
#[derive(Clone)]
struct Scene {
    state: RegionState,
    commands: Vec<Command>,
    stores: u8,
    day: u64,
}

impl Scene {
    fn with(backend: Backend, changes: impl IntoIterator<Item = Change>) -> Self {
        let mut scene = Self { state: state_after(&[]), commands: Vec::new(), stores: 0, day: 1 };
        scene.create(account(), backend).expect("the first key store");
        scene.change_all(changes);
        scene
    }

    fn run(&mut self, op: impl Into<Op>) -> Result<(), ErrorCode> {
        let command = Command { at: Timestamp::from_millis(self.day * DAY_MS), op: op.into() };
        self.commands.push(command.clone());
        apply(&mut self.state, &command).outcome.map(drop).map_err(|error| error.code)
    }

    fn id(&self) -> KeyStoreId {
        KeyStoreId::new([self.stores; 16])
    }

    fn create(&mut self, account: AccountId, backend: Backend) -> Result<(), ErrorCode> {
        self.stores += 1;
        let change = Change::Create { name: self.stores.to_string(), backend };
        self.run(KeyStoreCommand { account, id: self.id(), revision: 0, change })
    }

    fn store(&self) -> &KeyStoreRecord {
        self.state.key_store(account(), self.id()).expect("it exists")
    }

    fn change_all(&mut self, changes: impl IntoIterator<Item = Change>) {
        for change in changes {
            self.run(self.store().command(change)).expect("allowed");
        }
    }
}

#[test]
fn each_connection_state_allows_its_operations() {
    let changes = [
        connect(),
        Change::Disconnect,
        update(xks("https://a", None)),
        update(xks("https://b", None)),
        Change::Delete,
        new_key(1, BackingKey::External("key".to_owned())),
    ];
    for (before, expected) in [
        (vec![], "+-+++-"),
        (vec![connect()], "+++---"),
        (vec![connect(), CONNECTED], "+++--+"),
        (vec![connect(), Change::Disconnect], "--+---"),
        (vec![connect(), FAILED], "-++---"),
    ] {
        let scene = Scene::with(xks("https://a", None), before);
        let outcome =
            |change: &Change| match scene.clone().run(scene.store().command(change.clone())) {
                Ok(()) => '+',
                Err(ErrorCode::CustomKeyStoreInvalidState) => '-',
                Err(_) => '?',
            };
        let outcomes: String = changes.iter().map(outcome).collect();
        assert_eq!(outcomes, expected, "{:?}", scene.store().connection);
    }
}

#[test]
fn results_of_an_earlier_connection_are_refused() {
    let mut scene = Scene::with(hsm(), [connect()]);
    let earlier = scene.store().clone();
    scene.change_all([Change::Disconnect, Change::Disconnected, connect()]);
    for late in [CONNECTED, FAILED, Change::BeginRotation(secret(2))] {
        assert_eq!(scene.run(earlier.command(late)), Err(ErrorCode::KmsInternal));
    }
}

#[test]
fn both_passwords_are_kept_until_every_token_has_the_new_one() {
    let passwords = |scene: &Scene| {
        let Backend::Hsm(hsm) = scene.store().backend.clone() else { unreachable!("an HSM") };
        (hsm.password, hsm.rotation.map(|rotation| rotation.password))
    };
    let rotate = |number| Change::BeginRotation(secret(number));
    let mut scene = Scene::with(hsm(), [connect(), rotate(2), FAILED, Change::Disconnect]);
    scene.change_all([connect(), rotate(3), partly_rotated()]);
    assert_eq!(passwords(&scene), (secret(1), Some(secret(2))));
    scene.change_all([Change::Disconnect, Change::Disconnected, connect(), rotate(4), CONNECTED]);
    assert_eq!(passwords(&scene), (secret(2), None));
}

fn partly_rotated() -> Change {
    Change::Connected { partly_rotated: Some(BTreeSet::from(["a".to_owned()])) }
}

#[test]
fn accounts_share_only_public_endpoints() {
    let other = "444455556666".parse().expect("12 digits");
    let mut scene = Scene::with(xks("https://a", None), []);
    let private = scene.create(other, xks("https://A", Some("service")));
    assert_eq!(private, Err(ErrorCode::XksProxyUriEndpointInUse));
    assert_eq!(scene.create(other, xks("https://a", None)), Ok(()));
}

#[test]
fn commands_and_rows_of_key_stores_are_read_and_written() {
    let mut scene =
        Scene::with(hsm(), [connect(), Change::BeginRotation(secret(2)), partly_rotated()]);
    scene.change_all([1, 2, 3].map(|number| new_key(number, BackingKey::Hsm(7))));
    for number in [1, 2] {
        scene
            .run(Op::ScheduleKeyDeletion { key_id: key_id(number), window_days: 7 })
            .expect("allowed");
    }
    scene.day += 8;
    scene.run(Op::Tick).expect("never refused");
    scene.change_all([Change::ForgetKey(key_id(1))]);
    assert_eq!(scene.state.deleted_hsm_keys().count(), 1);
    let external = new_key(4, BackingKey::External("key".to_owned()));
    for (endpoint, changes) in [
        ("https://a", vec![update(xks("https://z", Some("service")))]),
        ("https://b", vec![connect()]),
        ("https://c", vec![connect(), FAILED]),
        ("https://d", vec![connect(), CONNECTED, external, Change::Disconnect]),
        ("https://e", vec![connect(), Change::Disconnect, Change::Disconnected, Change::Delete]),
    ] {
        scene.create(account(), xks(endpoint, None)).expect("unique");
        scene.change_all(changes);
    }
    assert_commands(&scene.commands, include_str!("../golden/key-store-commands-v8.hex"));
    assert_rows(&scene.state, include_str!("../golden/key-store-rows-v8.hex"));
}
