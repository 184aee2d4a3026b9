//! The seed files of Local KMS, as described in the README of `nsmithuk/local-kms`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow};
use meridian_model::AliasName;
use serde::Deserialize;

use super::entry::Entry;

/// The keys of `Aes`, `Ecc` or `Rsa`. In YAML, a section without entries is null.
type ByAlgorithm = BTreeMap<String, Option<Vec<Key>>>;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct SeedFile {
    keys: Option<Keys>,
    aliases: Option<Vec<Alias>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct Keys {
    symmetric: Option<ByAlgorithm>,
    asymmetric: Option<ByAlgorithm>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Key {
    metadata: Metadata,
    #[serde(default)]
    backing_keys: Vec<String>,
    private_key_pem: Option<String>,
    next_key_rotation: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Metadata {
    key_id: String,
    key_spec: Option<String>,
    key_usage: Option<String>,
    origin: Option<String>,
    description: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Alias {
    alias_name: AliasName,
    target_key_id: String,
}

pub(super) fn parse(text: &str) -> Result<Vec<Entry>> {
    let SeedFile { keys, aliases } =
        serde_saphyr::from_str(text).map_err(|error| anyhow!("{}", error.without_snippet()))?;
    let Keys { symmetric, asymmetric } = keys.unwrap_or_default();
    let keys = symmetric.into_iter().chain(asymmetric).flat_map(BTreeMap::into_values).flatten();
    let mut entries: Vec<Entry> = keys.flatten().map(entry).collect();
    let indexes: BTreeMap<String, usize> =
        entries.iter().map(|entry| entry.id.to_ascii_lowercase()).zip(0..).collect();
    for Alias { alias_name, target_key_id } in aliases.unwrap_or_default() {
        let index = indexes.get(&target_key_id.to_ascii_lowercase());
        let index =
            index.with_context(|| format!("the TargetKeyId of {alias_name} is not in the file"))?;
        entries[*index].aliases.push(alias_name);
    }
    Ok(entries)
}

fn entry(mut key: Key) -> Entry {
    Entry {
        id: key.metadata.key_id,
        spec: key.metadata.key_spec,
        usage: key.metadata.key_usage,
        origin: key.metadata.origin,
        description: key.metadata.description,
        rotation: key.next_key_rotation.is_some(),
        material: key.backing_keys.pop(),
        earlier_material: key.backing_keys,
        private_key: key.private_key_pem,
        ..Entry::default()
    }
}
