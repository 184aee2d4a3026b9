//! The three requests to the API server: list, create and replace Secrets.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Method, Request};
use meridian_client::{Connection, Endpoint};
use serde::Deserialize;
use serde_json::{Value, json};

use super::files::{Files, is_name};

const LABEL: &str = "app.kubernetes.io/managed-by";
const NAME_PREFIX: &str = "meridian-";
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct SecretList {
    items: Vec<Secret>,
}

#[derive(Deserialize)]
pub(super) struct Secret {
    /// Contains the `resourceVersion`, with which the server detects concurrent changes.
    metadata: Value,
    #[serde(default)]
    data: BTreeMap<String, String>,
}

impl Secret {
    pub(super) fn files(&self) -> Result<Files> {
        self.data.iter().map(|(key, text)| Ok((key.clone(), STANDARD.decode(text)?))).collect()
    }

    fn folder(&self) -> Option<String> {
        let folder = self.metadata["name"].as_str()?.strip_prefix(NAME_PREFIX)?;
        is_name(folder).then(|| folder.to_owned())
    }
}

pub(super) struct Api {
    endpoint: Endpoint,
    token: String,
    namespace: String,
}

impl Api {
    /// Uses the API server and the service account of this pod.
    pub(super) fn in_cluster(account: &Path) -> Result<Self> {
        let variable = |name: &str| {
            std::env::var(name).with_context(|| format!("{name}; run this command in a pod"))
        };
        let read = |name: &str| {
            let file = account.join(name);
            let text = std::fs::read_to_string(&file)
                .with_context(|| format!("reading {}", file.display()))?;
            anyhow::Ok(text.trim().to_owned())
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let url = format!("https://{host}:{}", variable("KUBERNETES_SERVICE_PORT")?);
        let endpoint = Endpoint::parse(&url, Some(&account.join("ca.crt")))?;
        Ok(Self { endpoint, token: read("token")?, namespace: read("namespace")? })
    }

    /// Returns the Secrets of the deployment, by the names of their folders.
    pub(super) async fn list(&self) -> Result<BTreeMap<String, Secret>> {
        let query = format!("?labelSelector={LABEL}%3Dmeridian");
        let body = self.send(Method::GET, &query, String::new()).await?;
        let list: SecretList =
            serde_json::from_slice(&body).ok().context("the response is not a list of Secrets")?;
        Ok(list.items.into_iter().filter_map(|secret| Some((secret.folder()?, secret))).collect())
    }

    /// Creates the Secret of `folder`, or replaces `before`. Returns its name.
    pub(super) async fn store(
        &self,
        folder: &str,
        before: Option<&Secret>,
        files: &Files,
    ) -> Result<String> {
        let name = format!("{NAME_PREFIX}{folder}");
        let data: Value = files.iter().map(|(key, bytes)| (key, STANDARD.encode(bytes))).collect();
        let new = json!({"name": name, "labels": {LABEL: "meridian"}});
        let metadata = before.map_or(&new, |secret| &secret.metadata);
        let body =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data});
        let sent = match before {
            Some(_) => self.send(Method::PUT, &format!("/{name}"), body.to_string()).await,
            None => self.send(Method::POST, "", body.to_string()).await,
        };
        sent.with_context(|| format!("storing the Secret {name}"))?;
        Ok(name)
    }

    async fn send(&self, method: Method, suffix: &str, body: String) -> Result<Bytes> {
        let request = Request::builder()
            .method(method)
            .uri(format!("/api/v1/namespaces/{}/secrets{suffix}", self.namespace))
            .header(HOST, self.endpoint.authority())
            .header(AUTHORIZATION, format!("Bearer {}", self.token))
            .header(CONTENT_TYPE, "application/json")
            .body(body.into())?;
        let exchange = async { Connection::open(&self.endpoint).await?.exchange(request).await };
        let response = tokio::time::timeout(TIMEOUT, exchange).await??;
        ensure!(response.status.is_success(), "{}: {}", response.status, response.error_message());
        Ok(response.body)
    }
}
