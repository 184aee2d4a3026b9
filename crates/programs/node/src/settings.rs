//! Hashes of all settings that a node runs with. They show what a reload can't apply, and where
//! nodes and Regions differ.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use meridian_key_stores::config::KeyStoresSection;
use meridian_service::{
    BACKUP_RETENTION, Configuration, REQUIRE_APPROVALS, SettingDigests, setting_digest,
};
use serde_json::{Value, json};

use crate::config::NodeConfig;
use crate::node::{peer_addresses, secret_of};

/// The settings and sections that a reload applies. All others, including any new one, count as
/// needing a restart.
const RELOADED: [&str; 14] = [
    REQUIRE_APPROVALS,
    "credentials",
    "failover",
    "key_stores",
    "members",
    "notifications.suspended_accounts",
    "peer_regions.region",
    "peer_regions.members",
    "tls.ca",
    "tls.certificate",
    "tls.key",
    "tls.region_certificate",
    "tls.region_key",
    "witnesses",
];
/// A reload applies these too, unless it would turn TLS on or off.
const API_CERTIFICATE: [&str; 2] = ["api.tls_certificate", "api.tls_key"];

/// No restart applies a change to this setting.
pub(crate) const PARTITION: &str = "node.partition";

/// The settings that decide who can use a shared key or identity.
const SAME_IN_CLUSTER: [&str; 11] = [
    "api.danger_allow_faults",
    "api.danger_allow_test_credentials",
    "attestation",
    "credentials",
    PARTITION,
    "openid_issuers.ca",
    "openid_issuers.keep_hours",
    "openid_issuers.keys_url",
    "openid_issuers.refresh_minutes",
    "openid_issuers.url",
    "tls.ca",
];
/// The other settings that must not depend on which node leads or gets a request.
const SAME_IN_REGION: [&str; 20] = [
    REQUIRE_APPROVALS,
    "api.trusted_gateways",
    "audit.retention_bytes_max",
    "audit.retention_days",
    "backup.regions",
    "backup.with_root_key",
    "consistency",
    "console.cluster_accounts",
    "failover",
    "key_stores.hsm_clusters",
    "key_stores.xks_proxies",
    "notifications.allowed_urls",
    "notifications.ca",
    "notifications.suspended_accounts",
    "peer_regions.region",
    "quotas.enforce_rates",
    "vpc_endpoints.account",
    "vpc_endpoints.policy_file",
    "vpc_endpoints.vpc_id",
    "witnesses.name",
];
/// Each node has its own value for these, but either all nodes of a Region have one or none does.
const ON_ALL_NODES_OR_NONE: [&str; 2] = ["api.tls_certificate", "audit.s3"];
/// A node without one of these deletes no backups, so its retention doesn't matter.
const BACKUP_STORES: [&str; 2] = ["backup.directory", "backup.s3"];

/// The fields that tell apart the entries of a list such as `[[credentials]]`.
const IDENTIFYING_FIELDS: [&str; 6] =
    ["access_key_id", "vpc_endpoint_id", "url", "region", "name", "id"];

/// One hash for each setting that has a value, by a name such as `api.listen`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunningSettings(SettingDigests);

impl RunningSettings {
    /// Hashes the settings, and the files that grant trust or access.
    pub(crate) fn of(config: &NodeConfig) -> Result<Self> {
        let mut config = with_file_contents(config)?;
        // Writing down the default, as a second Region requires, is no change.
        config.node.identity_home_region = Some(config.identity_home());
        let mut sections = serde_json::to_value(&config)?;
        sections["key_stores"] = access_rules(&config.key_stores);
        Ok(Self::of_sections(sections))
    }

    fn of_sections(sections: Value) -> Self {
        let mut values: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for (section, content) in fields(sections) {
            let is_list = content.is_array();
            let tables = if let Value::Array(tables) = content { tables } else { vec![content] };
            for table in tables {
                if !table.is_object() && !table.is_null() {
                    // a setting outside any section
                    values.entry(section.clone()).or_default().push(table);
                    continue;
                }
                let id = IDENTIFYING_FIELDS.iter().find_map(|field| table.get(field));
                let id = id.filter(|_| is_list).cloned();
                for (field, value) in fields(table) {
                    let entry = json!({"of": id, "value": value});
                    values.entry(format!("{section}.{field}")).or_default().push(entry);
                }
            }
        }
        Self(values.into_iter().map(|(name, value)| (name, digest(value.into()))).collect())
    }

    /// Takes the values that a reload applies from `new`. Returns the names of the other settings
    /// that have changed.
    pub(crate) fn reload(&mut self, new: &Self, has_new_api_certificate: bool) -> Vec<String> {
        let api_certificate = API_CERTIFICATE.iter().filter(|_| has_new_api_certificate);
        let reloaded: Vec<&str> = RELOADED.iter().chain(api_certificate).copied().collect();
        let names: BTreeSet<String> = self.0.keys().chain(new.0.keys()).cloned().collect();
        let mut waiting = Vec::new();
        for name in names {
            let is_reloaded = reloaded.iter().any(|part| is_within(&name, part));
            match new.0.get(&name) {
                Some(value) if is_reloaded => drop(self.0.insert(name, *value)),
                None if is_reloaded => drop(self.0.remove(&name)),
                value if value != self.0.get(&name) => waiting.push(name),
                Some(_) | None => {}
            }
        }
        waiting
    }

    /// Returns whether `new` has other access keys.
    pub(crate) fn differs_in_credentials(&self, new: &Self) -> bool {
        self.select(&["credentials"]) != new.select(&["credentials"])
    }

    /// Returns the part of `config` that describes the cluster.
    pub(crate) fn configuration(&self, config: &NodeConfig) -> Configuration {
        let peers = config.peer_regions.iter();
        Configuration {
            identity_home: config.identity_home(),
            peers: peers.map(|peer| (peer.region.clone(), peer_addresses(&peer.members))).collect(),
            requires_signed_promotions: config.admin.require_approvals,
            first_plan: config.first_plan(),
            suspended_accounts: config.notifications.suspended_accounts.clone(),
            region_settings: self.region_settings(),
            cluster_settings: self.select(&SAME_IN_CLUSTER),
            is_for_all_nodes: false,
        }
    }

    fn region_settings(&self) -> SettingDigests {
        let mut settings = self.select(&[&SAME_IN_CLUSTER[..], &SAME_IN_REGION].concat());
        if BACKUP_STORES.iter().any(|store| self.0.contains_key(*store)) {
            settings.extend(self.select(&BACKUP_RETENTION));
        }
        for name in ON_ALL_NODES_OR_NONE {
            settings.insert(name.to_owned(), digest(self.0.contains_key(name).into()));
        }
        settings
    }

    /// Returns one hash for each of these settings or sections, even if it has no value.
    fn select(&self, parts: &[&str]) -> SettingDigests {
        let digest_of = |part: &str| {
            let within = self.0.iter().filter(|(name, _)| is_within(name, part));
            digest(within.map(|(name, value)| format!("{name}={}", hex::encode(value))).collect())
        };
        parts.iter().map(|part| ((*part).to_owned(), digest_of(part))).collect()
    }
}

fn is_within(name: &str, part: &str) -> bool {
    name.strip_prefix(part).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns the fields of a table that have a value. Anything but a table has none.
fn fields(table: Value) -> impl Iterator<Item = (String, Value)> {
    let table = if let Value::Object(table) = table { table } else { serde_json::Map::new() };
    table.into_iter().filter(|(_, value)| !value.is_null())
}

/// Puts the content of a file in the place of its path, which differs from node to node.
fn with_file_contents(config: &NodeConfig) -> Result<NodeConfig> {
    let mut config = config.clone();
    for credential in &mut config.credentials {
        credential.secret_access_key = Some(secret_of(credential)?.trim().to_owned());
        credential.secret_access_key_file = None;
    }
    let policies = config.vpc_endpoints.iter_mut().filter_map(|own| own.policy_file.as_mut());
    let authorities = config.attestation.roots.iter_mut().chain(&mut config.notifications.ca);
    let issuers = config.openid_issuers.iter_mut().filter_map(|issuer| issuer.ca.as_mut());
    let proxies = config.key_stores.xks_proxies.iter_mut().filter_map(|proxy| proxy.ca.as_mut());
    let hsms = config.key_stores.hsm_clusters.iter_mut().map(|cluster| &mut cluster.trust_anchor);
    let trusted = authorities.chain(issuers).chain(proxies).chain(hsms);
    for path in policies.chain(trusted).chain([&mut config.tls.ca]) {
        *path = comparable_content(path).into();
    }
    Ok(config)
}

/// Returns the content of a file without white space, which editors change. It is empty if the file
/// can't be read, because the code that uses the file reports that.
fn comparable_content(file: &Path) -> String {
    meridian_system::private_files::read_text(file).unwrap_or_default().split_whitespace().collect()
}

/// Returns who may use which backend, and whom the node trusts. The other settings of a backend say
/// how one machine reaches it.
fn access_rules(key_stores: &KeyStoresSection) -> Value {
    let proxies = key_stores.xks_proxies.iter().map(|proxy| {
        json!({
            "host": proxy.host,
            "ca": proxy.ca,
            "accounts": proxy.accounts,
            "service": proxy.vpc_endpoint_service,
            "owner": proxy.vpc_endpoint_service_owner,
        })
    });
    let clusters = key_stores.hsm_clusters.iter().map(|cluster| {
        json!({"id": cluster.id, "account": cluster.account, "trust_anchor": cluster.trust_anchor})
    });
    json!({"xks_proxies": proxies.collect::<Value>(), "hsm_clusters": clusters.collect::<Value>()})
}

/// Returns a hash that doesn't depend on the order of lists.
fn digest(mut value: Value) -> [u8; 16] {
    sort_lists(&mut value);
    setting_digest(&value.to_string())
}

fn sort_lists(value: &mut Value) {
    match value {
        Value::Array(list) => {
            list.iter_mut().for_each(sort_lists);
            list.sort_by_cached_key(Value::to_string);
        }
        Value::Object(table) => table.values_mut().for_each(sort_lists),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(sections: Value) -> RunningSettings {
        RunningSettings::of_sections(sections)
    }

    #[test]
    fn a_reload_applies_some_settings_and_names_the_others() {
        let sections = |key: &str, filter: &str| {
            let credentials = json!([{"access_key_id": key}]);
            json!({"credentials": credentials, "log": {"filter": filter}})
        };
        let mut running = settings(sections("OLD", "info"));
        assert_eq!(running.reload(&settings(sections("NEW", "debug")), false), ["log.filter"]);
        assert_eq!(running, settings(sections("NEW", "info")));
        assert_eq!(running.reload(&settings(json!({})), false), ["log.filter"]);
        assert_eq!(running, settings(json!({"log": {"filter": "info"}})));
    }

    #[test]
    fn a_setting_that_nobody_has_listed_needs_a_restart() {
        let sections = |on: bool| json!({"new": on, "list": [on], "tls": {"new": {"deep": on}}});
        let waiting = settings(sections(false)).reload(&settings(sections(true)), true);
        assert_eq!(waiting, ["list", "new", "tls.new"]);
    }

    #[test]
    fn the_order_of_entries_is_no_difference_but_swapped_values_are() {
        let of = |entries: [(&str, &str); 2]| {
            let entries = entries.map(|(id, user)| json!({"access_key_id": id, "user": user}));
            settings(json!({"credentials": entries})).select(&["credentials"])
        };
        assert_eq!(of([("A", "ann"), ("B", "bob")]), of([("B", "bob"), ("A", "ann")]));
        assert_ne!(of([("A", "ann"), ("B", "bob")]), of([("A", "bob"), ("B", "ann")]));
    }

    #[test]
    fn every_listed_name_is_a_setting() {
        let schema = NodeConfig::schema();
        let has_field = |table: &Value, field: &str| table["properties"].get(field).is_some();
        let sections = schema["definitions"].as_object().unwrap();
        let compared = [&SAME_IN_CLUSTER[..], &SAME_IN_REGION, &ON_ALL_NODES_OR_NONE].concat();
        let backups = [BACKUP_STORES, BACKUP_RETENTION].concat();
        for name in [&RELOADED[..], &API_CERTIFICATE, &compared, &backups].concat() {
            let mut parts = name.split('.');
            assert!(has_field(&schema, parts.next().unwrap()), "{name}");
            let exists = |field| sections.values().any(|section| has_field(section, field));
            assert!(parts.all(exists), "{name}");
        }
    }
}
