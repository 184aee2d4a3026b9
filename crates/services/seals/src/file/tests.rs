//! Files with slots, as operators and strangers write them.

use meridian_crypto::SecretBytes;
use meridian_fuzz_support::Campaign;
use serde_json::{Value, json};

use super::*;

fn cluster() -> SealingKms {
    SealingKms { id: "own".to_owned(), regions: ["us-east-1".parse().unwrap()].into() }
}

fn file_with(root_key: &RootKey, name: &str, new: NewSlot) -> (SealFile, Vec<Share>) {
    let mut file = SealFile { format: FORMAT, root_key: None, slots: BTreeMap::new() };
    let shares = file.set(name, root_key, new, &cluster()).unwrap();
    (file, shares)
}

fn json_with_clear_slot(root_key: &RootKey) -> Value {
    serde_json::to_value(file_with(root_key, "file", NewSlot::File).0).unwrap()
}

fn parse(json: &Value) -> Result<SealFile, ContentError> {
    SealFile::parse(json.to_string().as_bytes())
}

fn passphrase(text: &str) -> SecretBytes {
    SecretBytes::copy_from(text.as_bytes())
}

#[test]
fn the_number_of_slots_is_limited() {
    let mut json = json_with_clear_slot(&RootKey::generate().unwrap());
    let slot = json["slots"]["file"].clone();
    for (count, is_valid) in [(0, false), (1, true), (16, true), (17, false), (2_000, false)] {
        json["slots"] = (0..count).map(|number| (format!("s{number}"), slot.clone())).collect();
        let expected = (!is_valid).then_some(ContentError::SlotCount(count));
        assert_eq!(parse(&json).err(), expected);
    }
}

#[test]
fn a_file_that_an_editor_has_saved_opens() {
    let root_key = RootKey::generate().unwrap();
    let text = format!("\u{feff}\r\n{:#}\r\n", json_with_clear_slot(&root_key));
    assert!(has_slots(text.as_bytes()));
    let opened = SealFile::parse(text.as_bytes()).unwrap().open(&Unlock::Automatic).unwrap();
    assert_eq!(opened.fingerprint(), root_key.fingerprint());
}

#[test]
fn a_slot_of_another_root_key_does_not_open() {
    let [mut own, other] = [(); 2].map(|()| json_with_clear_slot(&RootKey::generate().unwrap()));
    own["slots"] = other["slots"].clone();
    let error = parse(&own).unwrap().open(&Unlock::Automatic).unwrap_err();
    assert_eq!(error.to_string(), format!("slot file: {}", SlotError::OtherRootKey));
}

#[test]
fn a_slot_with_a_byte_order_mark_opens_with_typed_text() {
    let root_key = RootKey::generate().unwrap();
    let new = NewSlot::Passphrase(passphrase("\u{feff}twelve chars"));
    let (file, _) = file_with(&root_key, "passphrase", new);
    assert!(file.is_for(&file.open(&Unlock::Passphrase(passphrase("twelve chars"))).unwrap()));
}

#[test]
fn a_slot_that_may_depend_on_the_cluster_does_not_count() {
    let mut json = json_with_clear_slot(&RootKey::generate().unwrap());
    let key = json!({
        "endpoint": "not a URL", "credentials_file": "none",
        "key_arn": "arn:aws:kms:us-east-1:111122223333:key/1",
    });
    json["slots"]["kms"] =
        json!({"kind": "kms", "key": key, "wrapped": hex::encode("MRD"), "sealed": ""});
    let open = |rest: &SealFile| Ok(rest.open(&Unlock::Automatic)?);
    let file = parse(&json).unwrap();
    assert_eq!(file.count_independent_of(&cluster()), 1);
    let refused = file.clone().without("file", &cluster(), open);
    assert!(matches!(refused, Err(SealError::OnlyIndependentSlot(_))));
    assert!(file.without("kms", &cluster(), open).is_ok());
}

#[test]
fn hostile_files_are_refused_or_open_to_the_root_key() {
    let root_key = RootKey::generate().unwrap();
    let (mut file, shares) =
        file_with(&root_key, "shamir", NewSlot::Shamir { threshold: 2, shares: 3 });
    file.set("file", &root_key, NewSlot::File, &cluster()).unwrap();
    let unlocks = [Unlock::Automatic, Unlock::Shares(shares)];
    // No word makes a slot that sends requests.
    let words = ["\"threshold\": 0", "\"root_key\": null", "\"kind\": \"passphrase\"", "255", "{"];
    Campaign::new("root.key").inputs([file.content().unwrap().to_vec()]).words(&words).run(
        |input| {
            let Ok(file) = SealFile::parse(input) else { return };
            for opened in unlocks.iter().filter_map(|unlock| file.open(unlock).ok()) {
                assert_eq!(opened.fingerprint(), root_key.fingerprint());
            }
        },
    );
}
