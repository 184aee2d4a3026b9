//! Whole backups: in memory, in a pipe and in a folder.

use std::path::Path;
use std::sync::Arc;

use meridian_crypto::backup::RecoveryKey;
use meridian_crypto::{RootKey, Secret};
use meridian_fuzz_support::Campaign;
use meridian_model::Partition;
use meridian_state::RegionState;
use sha2::{Digest, Sha256};

use crate::key_files::fingerprint;
use crate::names::Name;
use crate::{Backup, Destination, Header, ReadError, Store, StoreError, Writer};

/// 2026-01-01
const JANUARY_MS: u64 = 1_767_225_600_000;
const DAY_MS: u64 = 86_400_000;

pub(crate) fn header() -> Header {
    Header {
        cluster_id: "cluster".to_owned(),
        region: "us-east-1".parse().unwrap(),
        partition: Partition::Aws,
        node: 1,
        version: "0.3.0".to_owned(),
        at_ms: JANUARY_MS,
        log_index: 7,
        row_format: 10,
        keys: 0,
        root_key: root_key().fingerprint(),
        recovery_key: String::new(),
        has_root_key: false,
        incarnation: Some(0),
    }
}

fn root_key() -> RootKey {
    RootKey::from_seal(Secret::init(|it| it.fill(1)))
}

async fn backup(header: Header, recipient: &RecoveryKey) -> Vec<u8> {
    let header = Header { recovery_key: fingerprint(recipient.public()), ..header };
    let state = Arc::new(RegionState::new(header.region.clone(), header.partition));
    let mut parts = Writer::start(&header, state, &root_key(), recipient.public()).unwrap();
    let mut bytes = Vec::new();
    while let Some(part) = parts.next().await.unwrap() {
        bytes.extend(part);
    }
    bytes
}

/// Stores a backup from a day in January.
async fn store(folder: &Path, day: u64, history: &str, header: Header, to: &RecoveryKey) -> Name {
    let text = format!("us-east-1_202601{day:02}T000000Z_{history}_1.backup");
    let header = Header { at_ms: JANUARY_MS + (day - 1) * DAY_MS, ..header };
    let name = Name::parse(&text, &header.region).unwrap();
    std::fs::write(folder.join(text), backup(header, to).await).unwrap();
    name
}

#[tokio::test]
async fn a_changed_backup_never_opens() {
    let key = RecoveryKey::generate().unwrap();
    let valid = backup(Header { has_root_key: true, ..header() }, &key).await;
    let open = |bytes: &[u8]| Backup::begin(bytes)?.open(&key, Some(root_key()));
    open(&valid).unwrap();
    let words = ["\"hasRootKey\":false", "\"keys\":", "18446744073709551615", "\0\0\0\0"];
    Campaign::new("backups").inputs([valid.clone()]).words(&words).run(|input| {
        // With a right checksum, only the cryptography refuses it.
        let body = &input[..input.len().saturating_sub(32)];
        let input = [body, &Sha256::digest(body)].concat();
        assert_eq!(open(&input).is_ok(), input == valid);
    });
}

#[tokio::test]
async fn a_header_must_describe_its_content() {
    let key = RecoveryKey::generate().unwrap();
    let bytes = backup(Header { keys: 5, ..header() }, &key).await;
    let opened = Backup::begin(&bytes[..]).unwrap().open(&key, Some(root_key()));
    assert!(matches!(opened, Err(ReadError::Modified)));
}

#[test]
fn a_short_file_is_incomplete_only_if_it_begins_like_a_backup() {
    assert!(matches!(Backup::begin(&b"MRD-"[..]), Err(ReadError::Incomplete)));
    assert!(matches!(Backup::begin(&b"hello"[..]), Err(ReadError::NotABackup)));
}

#[tokio::test]
async fn a_stream_is_verified_and_reports_a_closed_pipe() {
    let bytes = backup(header(), &RecoveryKey::generate().unwrap()).await;
    let copy = async |bytes: &[u8], is_open: bool| {
        let (reader, writer) = std::io::pipe().unwrap();
        let _reader = is_open.then_some(reader);
        let mut stream = Destination::stream(writer)?;
        stream.write(bytes).await?;
        stream.finish().await
    };
    assert_eq!(copy(&bytes, true).await.unwrap().header.log_index, 7);
    let cut = copy(&bytes[..bytes.len() - 1], true).await;
    assert!(matches!(cut, Err(StoreError::Invalid(ReadError::Incomplete))));
    assert!(matches!(copy(&bytes, false).await, Err(StoreError::Output(_))));
}

#[tokio::test]
async fn the_newest_backup_is_not_chosen_if_the_region_has_started_empty() {
    let key = RecoveryKey::generate().unwrap();
    let restored_on = |day: u64| u32::try_from((JANUARY_MS + (day - 1) * DAY_MS) / 1_000).ok();
    for (history, keys, incarnation, is_chosen) in [
        ("aa", 0, Some(0), true),
        ("bb", 0, Some(0), false),
        ("bb", 4, None, false),
        ("bb", 5, Some(0), true),
        ("bb", 4, restored_on(3), true),
        ("bb", 4, restored_on(1), false),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        store(path, 2, "aa", Header { keys: 5, ..header() }, &key).await;
        let newest = store(path, 4, history, Header { keys, incarnation, ..header() }, &key).await;
        let (store, region) = (Store::Folder(path.to_owned()), header().region);
        let chosen = store.choose(&region, None).await;
        assert_eq!(chosen.is_ok(), is_chosen, "{history} {keys} {incarnation:?}: {chosen:?}");
        assert_eq!(store.choose(&region, Some(&newest.text)).await.unwrap(), newest);
    }
}

#[tokio::test]
async fn the_last_backup_for_a_recovery_key_is_kept() {
    let [own, other] = [(); 2].map(|()| RecoveryKey::generate().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let mut names = Vec::new();
    for (day, key) in (1..).zip([&other, &own, &other, &own]) {
        names.push(store(folder.path(), day, "aa", header(), key).await);
    }
    let store = Store::Folder(folder.path().to_owned());
    let expired: Vec<&Name> = names.iter().rev().collect();
    store.remove_expired(&expired, &fingerprint(own.public())).await.unwrap();
    assert_eq!(store.list(&header().region).await.unwrap(), [names[2].clone()]);

    // One that this version cannot read stays, and does not keep the others.
    std::fs::write(folder.path().join(&names[3].text), b"MRD-BACK\x02").unwrap();
    let removed = store.remove_expired(&expired, &fingerprint(other.public())).await;
    assert!(removed.unwrap_err().may_have_stored());
    assert_eq!(store.list(&header().region).await.unwrap(), [names[3].clone()]);
}
