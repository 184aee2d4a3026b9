//! The effective value of each setting, and its source. Secrets are hidden.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use figment::Figment;
use figment::providers::Format;
use meridian_deployment::toml_file::Toml;
use serde::Serialize;
use serde_json::Value;

use super::AnyConfig;
use super::reading::{environment, variable};

/// One setting.
#[derive(Debug, Serialize)]
pub struct Setting {
    /// The name, such as `api.listen` or `members.0.id`.
    pub name: String,
    /// The value; null if the setting is left out.
    pub value: Value,
    /// `default`, `file`, or the name of an environment variable.
    pub source: String,
}

/// Returns all settings of a node or witness that starts with `file` in this environment.
///
/// # Errors
/// Those of [`AnyConfig::load`].
pub fn effective_settings(file: &Path) -> Result<Vec<Setting>> {
    let effective = serde_json::to_value(AnyConfig::load(file)?)?;
    let of_file: Value = Figment::from(Toml::file_exact(file)).extract()?;
    let of_environment: Value = Figment::from(environment()).extract()?;
    let setting = |(path, value): (Vec<String>, Value)| {
        let pointer = format!("/{}", path.join("/"));
        let source = if of_environment.pointer(&pointer).is_some() {
            // a variable sets a list as a whole
            let index = path.iter().position(|part| part.parse::<usize>().is_ok());
            variable(&path[..index.unwrap_or(path.len())].join("."))
        } else if of_file.pointer(&pointer).is_some() {
            "file".to_owned()
        } else {
            "default".to_owned()
        };
        Setting { name: path.join("."), value: without_secrets(&path, value), source }
    };
    Ok(leaves(&[], effective).into_iter().map(setting).collect())
}

/// Returns the names of the settings that differ between two configurations.
pub(crate) fn changed_settings<T: Serialize>(before: &T, after: &T) -> Result<BTreeSet<String>> {
    let before = leaves(&[], serde_json::to_value(before)?);
    let after = leaves(&[], serde_json::to_value(after)?);
    let all = before.iter().chain(&after);
    let changed = all.filter(|setting| !(before.contains(setting) && after.contains(setting)));
    Ok(changed.map(|(path, _)| path.join(".")).collect())
}

const HIDDEN: &str = "(hidden)";

fn without_secrets(path: &[String], value: Value) -> Value {
    // Variables of PKCS#11 modules can contain PINs.
    let is_secret = path.iter().any(|part| part == "secret_access_key" || part == "environment");
    match value {
        Value::Null => value,
        _ if is_secret => HIDDEN.into(),
        Value::String(text) => url_without_secrets(&text).unwrap_or(text).into(),
        Value::Array(list) => list.into_iter().map(|it| without_secrets(path, it)).collect(),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => value,
    }
}

/// Hides the user and the password of a URL, even if they contain a slash, and its query, which can
/// contain a token. Returns `None` for other strings.
fn url_without_secrets(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let rest = rest
        .rsplit_once('@')
        .map_or_else(|| rest.to_owned(), |(_, host)| format!("{HIDDEN}@{host}"));
    Some(match rest.split_once('?') {
        Some((place, _)) => format!("{scheme}://{place}?{HIDDEN}"),
        None => format!("{scheme}://{rest}"),
    })
}

/// Returns the values below `path` that are not tables, each with its path.
fn leaves(path: &[String], value: Value) -> Vec<(Vec<String>, Value)> {
    let children: Vec<(String, Value)> = match value {
        Value::Object(table) => table.into_iter().collect(),
        Value::Array(list) if list.iter().any(Value::is_object) => {
            list.into_iter().enumerate().map(|(index, item)| (index.to_string(), item)).collect()
        }
        leaf => return vec![(path.to_vec(), leaf)],
    };
    children
        .into_iter()
        .flat_map(|(name, child)| leaves(&[path, &[name]].concat(), child))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_of_every_type_are_hidden() {
        for (name, value, shown) in [
            ("seal.environment.PIN", json!(123_456), json!("(hidden)")),
            ("credentials.0.secret_access_key", json!(null), json!(null)),
            (
                "backup.url",
                json!("https://me:a/b@c@s3.test/b"),
                json!("https://(hidden)@s3.test/b"),
            ),
            ("backup.urls", json!(["http://me:word@s3.test"]), json!(["http://(hidden)@s3.test"])),
            ("backup.url", json!("https://s3.test/b"), json!("https://s3.test/b")),
            ("keys_url", json!("https://id.test/k?t=1"), json!("https://id.test/k?(hidden)")),
            ("raft.heartbeat_ms", json!(100), json!(100)),
        ] {
            let path: Vec<String> = name.split('.').map(str::to_owned).collect();
            assert_eq!(without_secrets(&path, value), shown, "{name}");
        }
    }
}
