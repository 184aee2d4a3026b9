//! The roles and grants in a seed file, which the root user creates with ordinary requests.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use http_body_util::BodyExt as _;
use meridian_client::{AccessKey, HttpResponse, OutgoingRequest, Refusal, Signer, UnsignedCall};
use meridian_identity::credentials::{DEV_ACCESS_KEY, DevCredentials};
use meridian_identity::{CredentialStore, Verifier};
use meridian_model::{AccountId, Clock, ErrorCode, Operation, Region, Request};
use meridian_server::body::BodySource;
use meridian_server::{Api, Client, Connection, Endpoint, Handler, Limits};
use meridian_service::SeedKey;
use meridian_system::SystemClock;
use meridian_system::metrics::Metrics;
use serde::Deserialize;
use serde_json::json;

use super::{KEY_LIMIT, POLL_INTERVAL};
use crate::local_cluster::LocalCluster;

/// The name of each inline policy and grant. A grant with a name is created only once.
const NAME: &str = "seed";

/// `[[roles]]`
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RoleEntry {
    name: String,
    policy: Option<String>,
    trust_policy: Option<String>,
}

/// `[[keys.grants]]`
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GrantEntry {
    grantee: String,
    operations: Vec<String>,
    regions: Option<Vec<Region>>,
    context: Option<BTreeMap<String, String>>,
}

pub(super) struct Role {
    name: String,
    policy: Option<String>,
    trust_policy: String,
}

pub(super) struct Grant {
    request: Request,
    regions: Vec<Region>,
}

impl RoleEntry {
    pub(super) fn into_role(self, account: AccountId, earlier: &[Role]) -> Result<Role> {
        let Self { name, policy, trust_policy } = self;
        let is_new = earlier.iter().all(|role| !role.name.eq_ignore_ascii_case(&name));
        ensure!(is_new, "its name is listed twice");
        let for_the_account = || {
            let principal = json!({"AWS": account.to_string()});
            let allow =
                json!({"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"});
            json!({"Version": "2012-10-17", "Statement": [allow]}).to_string()
        };
        Ok(Role { name, policy, trust_policy: trust_policy.unwrap_or_else(for_the_account) })
    }
}

impl GrantEntry {
    pub(super) fn into_grant(
        self,
        key: &SeedKey,
        account: AccountId,
        roles: &[Role],
    ) -> Result<Grant> {
        ensure!(key.account == account, "only keys of the account {account} can have grants here");
        ensure!(!key.versions.is_empty(), "a key that waits for its material can't have grants");
        let regions = self.regions.unwrap_or_else(|| key.regions().cloned().collect());
        ensure!(!regions.is_empty(), "its list of Regions is empty");
        if let Some(other) = regions.iter().find(|region| key.regions().all(|it| it != *region)) {
            bail!("the key has no replica in {other}");
        }
        let grantee = if roles.iter().any(|role| role.name == self.grantee) {
            format!("arn:{}:iam::{account}:role/{}", key.region.aws_partition(), self.grantee)
        } else {
            ensure!(
                self.grantee.starts_with("arn:"),
                "its grantee must be an ARN, or the name of a role in this file"
            );
            self.grantee
        };
        let body = json!({
            "KeyId": key.key_id.to_string(),
            "Name": NAME,
            "GranteePrincipal": grantee,
            "Operations": self.operations,
            "Constraints": self.context.map(|pairs| json!({"EncryptionContextSubset": pairs})),
        });
        let request = Request::decode(Operation::CreateGrant, body.to_string().as_bytes())?;
        Ok(Grant { request, regions })
    }
}

/// Sends requests to a cluster that has no open ports yet.
pub(super) struct Administrator<'a> {
    pub(super) cluster: &'a LocalCluster,
    pub(super) credentials: &'a Arc<DevCredentials>,
}

impl Administrator<'_> {
    /// Creates a role if it is missing, sets its policy, and waits until every Region has both.
    pub(super) async fn create_role(&self, role: &Role) -> Result<()> {
        let Role { name, policy, trust_policy } = role;
        let named = ("RoleName", name.as_str());
        let steps = async {
            let home = self.home()?;
            let trust = ("AssumeRolePolicyDocument", trust_policy.as_str());
            let refusal = self.iam(&home, "CreateRole", &[named, trust]).await?;
            tolerate(refusal, &["EntityAlreadyExists"])?;
            let (action, parameters) = if let Some(policy) = policy {
                let put = [named, ("PolicyName", NAME), ("PolicyDocument", policy)];
                tolerate(self.iam(&home, "PutRolePolicy", &put).await?, &[])?;
                ("GetRolePolicy", vec![named, ("PolicyName", NAME)])
            } else {
                ("GetRole", vec![named])
            };
            for node in self.cluster.names() {
                while self.iam(&node.region, action, &parameters).await?.is_some() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
            anyhow::Ok(())
        };
        let doing = || format!("creating the role {name:?} from the seed file");
        tokio::time::timeout(KEY_LIMIT, steps).await.with_context(doing)?.with_context(doing)
    }

    pub(super) async fn create_grant(&self, grant: &Grant) -> Result<()> {
        // In an existing data directory, a client may have disabled or deleted the key.
        let unusable = [ErrorCode::Disabled, ErrorCode::KmsInvalidState, ErrorCode::NotFound];
        for region in &grant.regions {
            let call = UnsignedCall::from(&grant.request);
            let refusal =
                self.send(region, signer(region)?.sign(&call, SystemClock.now())?).await?;
            tolerate(refusal, &unusable.map(ErrorCode::as_str))
                .with_context(|| format!("creating a grant from the seed file in {region}"))?;
        }
        Ok(())
    }

    fn home(&self) -> Result<Region> {
        let names = self.cluster.names();
        let mut nodes = names.iter().filter_map(|name| self.cluster.node(name));
        let home = nodes.find_map(|node| node.services().node.known_home());
        Ok(home.context("the cluster has no identity home")?.1)
    }

    async fn iam(
        &self,
        region: &Region,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Result<Option<Refusal>> {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", action), ("Version", "2010-05-08")])
            .extend_pairs(parameters)
            .finish();
        self.send(region, signer(region)?.sign_for_iam(form, SystemClock.now())?).await
    }

    async fn send(&self, region: &Region, request: OutgoingRequest) -> Result<Option<Refusal>> {
        let endpoint: Arc<dyn Endpoint> =
            self.cluster.endpoint(region).with_context(|| format!("{region} isn't running"))?;
        let store: Arc<dyn CredentialStore> = Arc::<DevCredentials>::clone(self.credentials);
        let (verifier, clock) = (Arc::new(Verifier::new(store)), Arc::new(SystemClock));
        let api =
            Api::new(vec![endpoint], region, verifier, clock, Metrics::new(), Limits::default());
        let (parts, body) = request.into_parts();
        let body = BodySource::Complete(body.collect().await?.to_bytes());
        let client = Client { address: Ipv4Addr::LOCALHOST.into(), is_secure: true };
        let answer = api.answer(&Connection::on_behalf_of(client), &parts, body).await;
        let (head, body) = answer.context("there is no response")?.into_parts();
        let body = body.collect().await?.to_bytes();
        Ok(HttpResponse { status: head.status, etag: None, body }.refusal())
    }
}

fn signer(region: &Region) -> Result<Signer> {
    let (access_key_id, secret) = (DEV_ACCESS_KEY.to_owned(), DEV_ACCESS_KEY.to_owned());
    let endpoint = meridian_client::Endpoint::parse("http://localhost", None)?;
    AccessKey { access_key_id, secret, session_token: None }.signer(region.clone(), &endpoint)
}

fn tolerate(refusal: Option<Refusal>, codes: &[&str]) -> Result<(), Refusal> {
    refusal.filter(|it| !codes.contains(&it.name().as_str())).map_or(Ok(()), Err)
}
