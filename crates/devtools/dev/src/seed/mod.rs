//! Seed files: keys with fixed IDs and fixed key material. `entry` has the TOML format, `local_kms`
//! the YAML format of Local KMS, and `text` the encodings. `permissions` has roles and grants.
//!
//! Always true: the whole file is checked before a key is created, and errors contain no key
//! material.

mod entry;
mod local_kms;
mod permissions;
mod text;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use meridian_identity::credentials::DevCredentials;
use meridian_model::{AccountId, Region};
use meridian_service::SeedKey;

use self::entry::SeedFile;
use self::permissions::{Administrator, Grant, Role};
use crate::local_cluster::LocalCluster;

/// Time limit for one key in one Region.
const KEY_LIMIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The content of a valid seed file.
#[derive(Default)]
pub(crate) struct Seed {
    roles: Vec<Role>,
    keys: Vec<SeedKey>,
    grants: Vec<Grant>,
}

/// Reads and checks the keys for a cluster of `regions`. Their default owner is `account`.
pub(crate) fn read(file: &Path, regions: &[Region], account: AccountId) -> Result<Seed> {
    text::read(file, text::SEED_MEBIBYTES_MAX)
        .and_then(|text| parse(&text, file, regions, account))
        .with_context(|| format!("invalid seed file {}", file.display()))
}

/// Parses `text`, the content of `file`.
fn parse(text: &str, file: &Path, regions: &[Region], account: AccountId) -> Result<Seed> {
    let content = match file.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("toml") => entry::parse(text),
        Some("yaml" | "yml" | "json") => {
            local_kms::parse(text).map(|keys| SeedFile { keys, roles: Vec::new() })
        }
        _ => bail!("the file name must end in .toml, or in .yaml for the Local KMS format"),
    };
    let content = content.map_err(|error| anyhow!(text::hide_material(&error.to_string())))?;
    let folder = file.parent().unwrap_or(Path::new("."));
    let mut seed = Seed::default();
    for (entry, number) in content.roles.into_iter().zip(1..) {
        let role = entry.into_role(account, &seed.roles);
        seed.roles.push(role.with_context(|| format!("role number {number}"))?);
    }
    for (mut entry, number) in content.keys.into_iter().zip(1..) {
        let id = entry.key_id().with_context(|| format!("key number {number}"))?;
        let grants = std::mem::take(&mut entry.grants);
        let key = entry.into_key(folder, regions, account).with_context(|| format!("key {id}"))?;
        for (entry, number) in grants.into_iter().zip(1..) {
            let grant = entry.into_grant(&key, account, &seed.roles);
            seed.grants.push(grant.with_context(|| format!("key {id}, grant number {number}"))?);
        }
        seed.keys.push(key);
    }
    check_unique(&seed.keys)?;
    Ok(seed)
}

fn check_unique(keys: &[SeedKey]) -> Result<()> {
    let mut ids = BTreeSet::new();
    let mut aliases = BTreeSet::new();
    for key in keys {
        ensure!(ids.insert(key.key_id), "the key {} is listed twice", key.key_id);
        for region in key.regions() {
            for alias in &key.aliases {
                ensure!(
                    aliases.insert((region, key.account, alias)),
                    "{alias} is listed twice in {region}"
                );
            }
        }
    }
    Ok(())
}

/// Creates what is missing, and waits until every Region has it.
pub(crate) async fn create(
    cluster: &LocalCluster,
    credentials: &Arc<DevCredentials>,
    seed: &Seed,
) -> Result<()> {
    check_conflicts(cluster, &seed.keys)?;
    let administrator = Administrator { cluster, credentials };
    // Key policies can name only roles that exist.
    for role in &seed.roles {
        administrator.create_role(role).await?;
    }
    create_keys(cluster, &seed.keys).await?;
    for grant in &seed.grants {
        administrator.create_grant(grant).await?;
    }
    Ok(())
}

fn check_conflicts(cluster: &LocalCluster, keys: &[SeedKey]) -> Result<()> {
    for key in keys {
        let mut nodes = key.regions().flat_map(|region| cluster.nodes_of(region));
        ensure!(
            !nodes.any(|node| node.services().kms.conflicts_with_seed(key))
                && !is_elsewhere(cluster, key),
            "the key {} from the seed file already exists with different material, or in a \
             different account or Region; choose another --data-dir, or use --ephemeral",
            key.key_id
        );
    }
    Ok(())
}

async fn create_keys(cluster: &LocalCluster, keys: &[SeedKey]) -> Result<()> {
    for key in keys {
        create_in(cluster, key, &key.region).await?;
    }
    for key in keys {
        for region in &key.replicas {
            // A key that a client has disabled gets no more replicas.
            let mut nodes = cluster.nodes_of(&key.region);
            if nodes.any(|node| node.services().kms.has_seed_replica(key, region)) {
                create_in(cluster, key, region).await?;
            }
        }
    }
    Ok(())
}

/// Returns whether only other Regions have the key. Creating it would make a second primary key.
fn is_elsewhere(cluster: &LocalCluster, key: &SeedKey) -> bool {
    let has_key = |region: &Region| {
        cluster.nodes_of(region).any(|node| node.group().state().key(key.key_id).is_some())
    };
    !has_key(&key.region) && cluster.names().iter().any(|name| has_key(&name.region))
}

async fn create_in(cluster: &LocalCluster, key: &SeedKey, region: &Region) -> Result<()> {
    let steps = async {
        loop {
            let mut is_done = true;
            for node in cluster.nodes_of(region) {
                is_done &= node.services().kms.seed(key).await?;
            }
            if is_done {
                return anyhow::Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let doing = || format!("creating the key {} from the seed file in {region}", key.key_id);
    tokio::time::timeout(KEY_LIMIT, steps).await.with_context(doing)?.with_context(doing)
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;

    use super::*;

    const MATERIAL: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

    fn regions() -> [Region; 2] {
        ["us-east-1", "eu-west-1"].map(|name| name.parse().unwrap())
    }

    fn account() -> AccountId {
        "111122223333".parse().unwrap()
    }

    fn try_hostile(name: &'static str, valid: &str, words: &[&'static str]) {
        assert!(!parse(valid, name.as_ref(), &regions(), account()).unwrap().keys.is_empty());
        Campaign::new(name).inputs([valid]).words(words).run(|input| {
            if let Err(error) =
                parse(&String::from_utf8_lossy(input), name.as_ref(), &regions(), account())
            {
                let message = format!("{error:#}");
                assert!(!message.contains(MATERIAL), "the error quotes key material: {message}");
            }
        });
    }

    #[test]
    fn hostile_toml() {
        let words = ["[[keys]]\n", "earlier_material = [", "policy = ", "\"\"\"", "[[[[", "{a="];
        try_hostile("seed.toml", include_str!("../../../../../config/seed.toml"), &words);
    }

    #[test]
    fn hostile_yaml() {
        let id = "bc436485-5092-42b8-92a3-0aa8b93536dc";
        let valid = format!(
            "Keys:\n  Symmetric:\n    Aes:\n      - Metadata:\n          KeyId: {id}\n        \
             BackingKeys:\n          - {MATERIAL}\n\
             Aliases:\n  - AliasName: alias/a\n    TargetKeyId: {id}\n"
        );
        try_hostile("seed.yaml", &valid, &["&a ", "*a", "<<: ", "!!binary ", "[[[[", "? ", "|\n"]);
    }

    #[test]
    fn a_large_file_is_refused_before_it_is_parsed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("seed.toml");
        std::fs::File::create(&file).unwrap().set_len(8 << 20).unwrap();
        let error = read(&file, &regions(), account()).map(drop).unwrap_err();
        assert!(format!("{error:#}").ends_with("it must be smaller than 8 MiB"), "{error:#}");
    }
}
