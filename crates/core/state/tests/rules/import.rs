//! Imported key material: accepted material, effects on the key state, and replicas.

mod key_sets;

use std::collections::BTreeMap;

use meridian_crypto::{DomainKeyId, SealedMaterial};
use meridian_model::time::days;
use meridian_model::{
    ErrorCode, KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsageType, OriginType, Region,
    RotationType, Timestamp,
};
use meridian_state::records::command::{
    CreateKey, ImportKind, ImportMaterial, NewMaterial, Promote, ReserveReplica, RotateKey,
    UpdatePrimaryRegion,
};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::{Command, CommandResult, Op, Outcome, RegionState, apply};

const NOW: u64 = 1_700_000_000_000;

fn region(name: &str) -> Region {
    name.parse().expect("a valid Region")
}

fn id(number: u8) -> KeyMaterialId {
    KeyMaterialId::from_bytes([number; 32])
}

fn material(number: u8) -> NewMaterial {
    let sealed = SealedMaterial {
        domain_key_id: DomainKeyId([1; 16]),
        nonce: [number; 12],
        ciphertext: vec![3; 49],
    };
    NewMaterial { id: id(number), sealed }
}

/// A Region with one key, and its clock.
struct Subject {
    state: RegionState,
    key_id: KeyId,
    now: Timestamp,
}

impl Subject {
    fn new(key_id: KeyId, origin: OriginType, spec: KeySpec) -> Self {
        let state = crate::world::new_region("us-east-1");
        let mut subject = Self { state, key_id, now: Timestamp::from_millis(NOW) };
        let create = CreateKey {
            key_id,
            account: "111122223333".parse().expect("12 digits"),
            spec,
            usage: KeyUsageType::EncryptDecrypt,
            origin,
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
            material: (origin == OriginType::AwsKms).then(|| material(99)),
        };
        subject.apply(Op::CreateKey(create)).expect("created");
        subject
    }

    fn external() -> Self {
        Self::new(KeyId::single_region([7; 16]), OriginType::External, KeySpec::SymmetricDefault)
    }

    fn multi_region() -> Self {
        Self::new(KeyId::multi_region([7; 16]), OriginType::External, KeySpec::SymmetricDefault)
    }

    fn apply(&mut self, op: Op) -> Outcome {
        apply(&mut self.state, &Command { at: self.now, op }).outcome
    }

    fn import_as(
        &mut self,
        number: u8,
        kind: Option<ImportKind>,
        valid_to: Option<Timestamp>,
    ) -> Outcome {
        let key_id = self.key_id;
        let material = material(number);
        self.apply(Op::ImportMaterial(ImportMaterial {
            key_id,
            material,
            kind,
            description: None,
            valid_to,
        }))
    }

    fn import(&mut self, number: u8) -> Outcome {
        self.import_as(number, None, None)
    }

    fn delete(&mut self, number: Option<u8>) -> Outcome {
        self.apply(Op::DeleteImportedMaterial { key_id: self.key_id, material_id: number.map(id) })
    }

    fn tick_after(&mut self, number_of_days: u32) {
        self.now = self.now.plus(days(number_of_days));
        self.apply(Op::Tick).expect("time passes");
    }

    fn key_state(&self) -> KeyState {
        self.state.key(self.key_id).expect("the key").state
    }

    fn here(&self) -> Vec<KeyMaterialId> {
        self.state.materials_of(self.key_id).map(|row| row.material_id).collect()
    }

    /// Brings the key into `state` with client requests. Material 1 is imported first, if the state
    /// allows it.
    fn bring_into(&mut self, state: &str) {
        let key_id = self.key_id;
        if state != "PendingImport" {
            self.import(1).expect("imported");
        }
        match state {
            "Disabled" => drop(self.apply(Op::DisableKey(key_id))),
            "PendingDeletion" => {
                drop(self.apply(Op::ScheduleKeyDeletion { key_id, window_days: 30 }));
            }
            _ => {}
        }
        assert_eq!(self.key_state().to_string(), state);
    }
}

fn code(outcome: &Outcome) -> Option<ErrorCode> {
    outcome.as_ref().err().map(|error| error.code)
}

#[test]
fn what_happens_to_the_key_by_its_state() {
    // Columns: the initial state, then the states after import, deletion and expiry of the
    // material.
    let table = "
        PendingImport    Enabled          PendingImport    -
        Enabled          Enabled          PendingImport    PendingImport
        Disabled         Disabled         PendingImport    PendingImport
        PendingDeletion  refused          PendingDeletion  PendingDeletion
    ";
    for row in table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|row| !row.is_empty())
    {
        let fresh = || {
            let mut subject = Subject::external();
            subject.bring_into(row[0]);
            subject
        };
        let mut importing = fresh();
        match importing.import(1) {
            Ok(_) => assert_eq!(importing.key_state().to_string(), row[1], "import in {}", row[0]),
            Err(error) => assert_eq!(
                (error.code, row[1]),
                (ErrorCode::KmsInvalidState, "refused"),
                "{}",
                row[0]
            ),
        }
        let mut deleting = fresh();
        deleting.delete(None).expect("deleted");
        assert_eq!(
            (deleting.key_state().to_string().as_str(), deleting.here()),
            (row[2], vec![]),
            "{}",
            row[0]
        );
        if row[3] != "-" {
            let mut expiring = Subject::external();
            expiring.import_as(1, None, Some(expiring.now.plus(days(1)))).expect("imported");
            match row[0] {
                "Disabled" => drop(expiring.apply(Op::DisableKey(expiring.key_id))),
                "PendingDeletion" => {
                    let key_id = expiring.key_id;
                    drop(expiring.apply(Op::ScheduleKeyDeletion { key_id, window_days: 30 }));
                }
                _ => {}
            }
            expiring.tick_after(1);
            assert_eq!(
                (expiring.key_state().to_string().as_str(), expiring.here()),
                (row[3], vec![]),
                "{}",
                row[0]
            );
        }
    }
}

#[test]
fn a_key_keeps_its_first_material_for_ever() {
    let mut subject = Subject::external();
    subject.import_as(1, None, Some(subject.now.plus(days(10)))).expect("the first");
    assert_eq!(code(&subject.import(2)), Some(ErrorCode::IncorrectKeyMaterial));
    subject.delete(None).expect("deleted");
    assert_eq!(code(&subject.import(2)), Some(ErrorCode::IncorrectKeyMaterial));
    subject.import_as(1, None, Some(subject.now.plus(days(10)))).expect("the same again");
    subject.tick_after(10);
    assert_eq!(subject.key_state(), KeyState::PendingImport);
    assert_eq!(code(&subject.import(2)), Some(ErrorCode::IncorrectKeyMaterial));
    subject.import(1).expect("the same again");
    assert_eq!((subject.key_state(), subject.here()), (KeyState::Enabled, vec![id(1)]));
}

#[test]
fn other_keys_take_no_imports() {
    let mut generated =
        Subject::new(KeyId::single_region([7; 16]), OriginType::AwsKms, KeySpec::SymmetricDefault);
    for outcome in [generated.import(1), generated.delete(None)] {
        let error = outcome.expect_err("generated material");
        assert_eq!(error.code, ErrorCode::UnsupportedOperation);
        assert!(
            error.message.ends_with(" origin is AWS_KMS which is not valid for this operation."),
            "{error}"
        );
    }
    let mut hmac =
        Subject::new(KeyId::single_region([7; 16]), OriginType::External, KeySpec::Hmac256);
    hmac.import(1).expect("the first");
    assert_eq!(
        code(&hmac.import_as(2, Some(ImportKind::New), None)),
        Some(ErrorCode::UnsupportedOperation)
    );
}

#[test]
fn the_import_type_has_to_be_correct() {
    let mut subject = Subject::external();
    let existing = Some(ImportKind::Existing);
    assert_eq!(code(&subject.import_as(1, existing, None)), Some(ErrorCode::IncorrectKeyMaterial));
    subject.import_as(1, Some(ImportKind::New), None).expect("the first");
    assert_eq!(
        code(&subject.import_as(1, Some(ImportKind::New), None)),
        Some(ErrorCode::IncorrectKeyMaterial)
    );
    subject.import_as(1, existing, None).expect("again");
}

#[test]
fn new_material_waits_beside_the_current_one() {
    let mut subject = Subject::external();
    subject.import(1).expect("the first");
    subject.import_as(2, Some(ImportKind::New), None).expect("the next");
    let key = subject.state.key(subject.key_id).expect("the key");
    assert_eq!((key.current_material, key.state), (Some(id(1)), KeyState::Enabled));
    assert_eq!(subject.state.pending_version(subject.key_id), Some(id(2)));
    assert_eq!(
        code(&subject.import_as(3, Some(ImportKind::New), None)),
        Some(ErrorCode::KmsInvalidState)
    );
    subject.import(2).expect("the pending version can be imported again");

    subject.delete(Some(2)).expect("deleted");
    assert_eq!((subject.key_state(), subject.here()), (KeyState::Enabled, vec![id(1)]));
    assert_eq!(subject.state.pending_version(subject.key_id), None);
    assert_eq!(
        code(&subject.import(2)),
        Some(ErrorCode::IncorrectKeyMaterial),
        "the version was removed"
    );
    subject
        .import_as(3, Some(ImportKind::New), Some(subject.now.plus(days(1))))
        .expect("another new version");
    subject.tick_after(1);
    assert_eq!(
        (subject.key_state(), subject.here()),
        (KeyState::Enabled, vec![id(1)]),
        "expired and removed"
    );
    subject.import_as(3, Some(ImportKind::New), None).expect("new again");
}

#[test]
fn a_key_without_material_becomes_usable_by_its_own_material_only() {
    let mut subject = Subject::external();
    subject.import(1).expect("the first");
    subject.delete(None).expect("deleted");
    subject.import_as(2, Some(ImportKind::New), None).expect("the next");
    assert_eq!(subject.key_state(), KeyState::PendingImport);
    subject.import(1).expect("the missing version");
    assert_eq!(subject.key_state(), KeyState::Enabled);
}

#[test]
fn deleting_what_is_not_there() {
    let mut subject = Subject::external();
    subject.delete(None).expect("no effect");
    assert_eq!(subject.key_state(), KeyState::PendingImport);
    assert_eq!(code(&subject.delete(Some(1))), Some(ErrorCode::NotFound));
    subject.import(1).expect("imported");
    assert_eq!(code(&subject.delete(Some(2))), Some(ErrorCode::NotFound));
    subject.delete(Some(1)).expect("deleted");
    subject.delete(Some(1)).expect("no effect");
    assert_eq!(subject.key_state(), KeyState::PendingImport);
}

#[test]
fn a_cancelled_deletion_enables_nothing_that_is_empty() {
    let mut subject = Subject::external();
    let key_id = subject.key_id;
    subject.apply(Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    subject.apply(Op::CancelKeyDeletion(key_id)).expect("cancelled");
    assert_eq!(subject.key_state(), KeyState::PendingImport, "it never had material");
    subject.import(1).expect("imported");
    subject.apply(Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    subject.apply(Op::CancelKeyDeletion(key_id)).expect("cancelled");
    assert_eq!(subject.key_state(), KeyState::Disabled, "as any other key");
    subject.apply(Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    subject.delete(None).expect("deleted");
    subject.apply(Op::CancelKeyDeletion(key_id)).expect("cancelled");
    assert_eq!(subject.key_state(), KeyState::PendingImport);
    assert_eq!(code(&subject.apply(Op::EnableKey(key_id))), Some(ErrorCode::KmsInvalidState));
}

#[test]
fn a_description_stays_until_another_is_given() {
    let mut subject = Subject::external();
    let described = |subject: &mut Subject, description: Option<&str>| {
        let key_id = subject.key_id;
        let description = description.map(str::to_owned);
        let material = material(1);
        let kind = None;
        let valid_to = None;
        let op =
            Op::ImportMaterial(ImportMaterial { key_id, material, kind, description, valid_to });
        subject.apply(op).expect("imported");
        let version = subject.state.version(key_id, id(1)).expect("known").import.clone();
        version.expect("imported").description
    };
    assert_eq!(described(&mut subject, Some("of 2024")).as_deref(), Some("of 2024"));
    assert_eq!(described(&mut subject, None).as_deref(), Some("of 2024"));
    assert_eq!(described(&mut subject, Some("of 2025")).as_deref(), Some("of 2025"));
}

#[test]
fn deleted_material_has_no_expiry() {
    let mut subject = Subject::external();
    let end = subject.now.plus(days(10));
    subject.import_as(1, None, Some(end)).expect("imported");
    subject.delete(None).expect("deleted");
    assert_eq!(subject.state.imported_material_expiry(subject.key_id), Some(None));
    subject.import(1).expect("the same material");
    assert_eq!(subject.key_state(), KeyState::Enabled);
}

#[test]
fn an_import_moves_the_expiry() {
    let mut subject = Subject::external();
    assert_eq!(subject.state.imported_material_expiry(subject.key_id), None);
    let end = subject.now.plus(days(10));
    subject.import_as(1, None, Some(end)).expect("imported");
    assert_eq!(subject.state.imported_material_expiry(subject.key_id), Some(Some(end)));
    assert_eq!(subject.state.next_due(), Some(end));
    subject.import(1).expect("without an end");
    assert_eq!(
        (subject.state.imported_material_expiry(subject.key_id), subject.state.next_due()),
        (Some(None), None)
    );
    subject.tick_after(11);
    assert_eq!(subject.key_state(), KeyState::Enabled);
    let past = subject.now.plus(days(1));
    subject.import_as(1, None, Some(past)).expect("imported");
    subject.tick_after(1);
    assert_eq!(
        subject.state.imported_material_expiry(subject.key_id),
        Some(Some(past)),
        "the expiry is still shown"
    );
    assert_eq!(subject.state.next_due(), None);
}

#[test]
fn an_expiry_is_told_to_the_audit_trail_once() {
    let mut subject = Subject::external();
    subject.import_as(1, None, Some(subject.now.plus(days(1)))).expect("imported");
    subject.tick_after(1);
    subject.tick_after(1);
    let events: Vec<_> =
        subject.state.outbox_for(&region("us-east-1")).map(|row| row.message.clone()).collect();
    let account = "111122223333".parse().expect("12 digits");
    let expected =
        Message::ImportedMaterialExpired { account, key_id: subject.key_id, material_id: id(1) };
    assert_eq!(events, [expected]);
}

#[test]
fn a_key_whose_window_ends_with_its_material_is_gone() {
    let mut subject = Subject::external();
    let key_id = subject.key_id;
    subject.import_as(1, None, Some(subject.now.plus(days(7)))).expect("imported");
    subject.apply(Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    subject.tick_after(7);
    assert!(subject.state.key(key_id).is_none(), "the expiry must not restore the key");
    assert_eq!((subject.state.next_due(), subject.state.versions_of(key_id).count()), (None, 0));
    subject.tick_after(1);
    assert!(subject.state.key(key_id).is_none());
}
