//! What a run has created, and its removal.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::compare::Answer;
use crate::marks::{ALIAS_PREFIX, DESCRIPTION, TAG_KEY};
use crate::remote::Remote;
use crate::stop::Stop;

/// Attempts to remove one thing.
const ATTEMPTS: u32 = 6;
/// Pages of a list that are read, so that the search ends.
const PAGES_MAX: usize = 1_000;

/// A key or an alias.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Created {
    Key { region: String, arn: String },
    Alias { region: String, name: String },
}

/// Everything that was created, in order.
#[derive(Debug, Default)]
pub(crate) struct Inventory(Vec<Created>);

impl Inventory {
    /// Notes what a successful request in `region` has created or removed.
    pub(crate) fn note(&mut self, region: &str, operation: &str, request: &Value, body: &Value) {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (region, name) = (region.to_owned(), text(&request["AliasName"]));
        match operation {
            "CreateKey" => {
                self.0.push(Created::Key { region, arn: text(&body["KeyMetadata"]["Arn"]) });
            }
            "ReplicateKey" => {
                let arn = text(&body["ReplicaKeyMetadata"]["Arn"]);
                self.0.push(Created::Key { region: text(&request["ReplicaRegion"]), arn });
            }
            "CreateAlias" => self.0.push(Created::Alias { region, name }),
            "DeleteAlias" => {
                let deleted = Created::Alias { region, name };
                self.0.retain(|created| *created != deleted);
            }
            _ => {}
        }
    }

    /// Adds what another Region has.
    pub(crate) fn extend(&mut self, more: Self) {
        self.0.extend(more.0);
    }

    /// Returns the number of keys and aliases.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the number of keys, replicas included.
    pub(crate) fn keys(&self) -> usize {
        self.0.iter().filter(|created| matches!(created, Created::Key { .. })).count()
    }

    /// Removes everything: aliases first, then keys, the newest ones first, because replicas are
    /// newer than their primary key. Returns what is left, with the reasons.
    pub(crate) async fn remove_all(self, remotes: &mut [Remote], stop: &Stop) -> Vec<String> {
        let is_alias = |created: &Created| matches!(created, Created::Alias { .. });
        let (aliases, keys): (Vec<_>, Vec<_>) = self.0.into_iter().partition(is_alias);
        let mut left = Vec::new();
        for created in aliases.into_iter().chain(keys.into_iter().rev()) {
            let (Created::Key { region, arn: name } | Created::Alias { region, name }) = &created;
            let remote = remotes.iter_mut().find(|remote| remote.region.as_str() == region);
            let removed = match remote {
                Some(remote) => remove(remote, &created, stop).await,
                None => Err(anyhow::anyhow!("this Region is not part of the run")),
            };
            if let Err(error) = removed {
                left.push(format!("{name} in {region}: {error:#}"));
            }
        }
        left
    }
}

async fn remove(remote: &mut Remote, created: &Created, stop: &Stop) -> Result<()> {
    let (operation, request) = match created {
        Created::Key { arn, .. } => {
            ("ScheduleKeyDeletion", json!({"KeyId": arn, "PendingWindowInDays": 7}))
        }
        Created::Alias { name, .. } => ("DeleteAlias", json!({"AliasName": name})),
    };
    let mut attempt = 0;
    loop {
        attempt += 1;
        let answer = remote.call(operation, &request, stop).await;
        match answer {
            Ok(Answer::Success(_)) => return Ok(()),
            Ok(Answer::Error { code, message }) if is_removed(created, &code, &message) => {
                return Ok(());
            }
            Ok(Answer::Error { code, message }) if attempt == ATTEMPTS => {
                anyhow::bail!("{code}: {message}")
            }
            Err(error) if attempt == ATTEMPTS || stop.reason().is_some() => return Err(error),
            // A replica may still be created, or the Region does not know the key yet.
            _ => stop.pause(Duration::from_millis(100 << attempt)).await,
        }
    }
}

fn is_removed(created: &Created, code: &str, message: &str) -> bool {
    match created {
        Created::Key { .. } => {
            let is_pending = ["is pending deletion", "is pending replica deletion"];
            code == "KMSInvalidStateException"
                && is_pending.iter().any(|text| message.contains(text))
        }
        Created::Alias { .. } => code == "NotFoundException",
    }
}

/// Finds keys and aliases that earlier runs have left behind in a Region.
///
/// # Errors
/// If a request is refused or gets no response.
pub(crate) async fn leftovers(remote: &mut Remote, stop: &Stop) -> Result<Inventory> {
    let region = remote.region.to_string();
    let mut found = Inventory::default();
    let mut ids = Vec::new();
    for entry in list(remote, "ListKeys", "Keys", stop).await? {
        let key = json!({"KeyId": entry["KeyId"]});
        let described = succeed(remote, "DescribeKey", &key, stop).await?;
        let metadata = &described["KeyMetadata"];
        let is_pending = metadata["DeletionDate"].is_number()
            || metadata["KeyState"].as_str().is_some_and(|state| state.ends_with("Deletion"));
        if is_pending || metadata["KeyManager"] == "AWS" {
            continue;
        }
        if metadata["Description"] == DESCRIPTION || is_tagged(remote, &key, stop).await? {
            let arn = metadata["Arn"].as_str().unwrap_or_default().to_owned();
            found.0.push(Created::Key { region: region.clone(), arn });
            ids.push(entry["KeyId"].clone());
        }
    }
    for alias in list(remote, "ListAliases", "Aliases", stop).await? {
        let name = alias["AliasName"].as_str().unwrap_or_default().to_owned();
        let is_ours =
            name.strip_prefix("alias/").is_some_and(|name| name.starts_with(ALIAS_PREFIX));
        if is_ours || ids.contains(&alias["TargetKeyId"]) {
            found.0.push(Created::Alias { region: region.clone(), name });
        }
    }
    Ok(found)
}

async fn is_tagged(remote: &mut Remote, key: &Value, stop: &Stop) -> Result<bool> {
    let tags = succeed(remote, "ListResourceTags", key, stop).await?;
    let tags = tags["Tags"].as_array().map(Vec::as_slice).unwrap_or_default();
    Ok(tags.iter().any(|tag| tag["TagKey"] == TAG_KEY))
}

/// Returns the elements of all pages of a list.
async fn list(
    remote: &mut Remote,
    operation: &str,
    member: &str,
    stop: &Stop,
) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    let mut request = json!({});
    for _ in 0..PAGES_MAX {
        let mut page = succeed(remote, operation, &request, stop).await?;
        if let Value::Array(more) = page[member].take() {
            items.extend(more);
        }
        if page["Truncated"] != true {
            return Ok(items);
        }
        request = json!({"Marker": page["NextMarker"]});
    }
    anyhow::bail!("{operation} has more than {PAGES_MAX} pages")
}

async fn succeed(
    remote: &mut Remote,
    operation: &str,
    request: &Value,
    stop: &Stop,
) -> Result<Value> {
    match remote.call(operation, request, stop).await? {
        Answer::Success(body) => Ok(body),
        Answer::Error { code, message } => anyhow::bail!("{operation}: {code}: {message}"),
    }
}
