//! Typed requests to the service. They take the same path as the requests of a client, but without
//! HTTP.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use meridian_aws_protocol::query::answer::success;
use meridian_aws_protocol::query::{Form, Format};
use meridian_identity::{CallContext, Caller, CallerSource, SignedRequest, VpcEndpoint};
#[allow(clippy::wildcard_imports)] // the requests and responses of the operations below
use meridian_model::shapes::*;
use meridian_model::{
    AccountId, Blob, DataKeySpec, KeyId, KmsRequest, Partition, Region, Request, Response,
    SecretBlob, ServiceError,
};
use meridian_node::endpoint::RegionEndpoint;
use meridian_server::Endpoint;
use meridian_service::{Services, can_change};

use crate::signing::{signed_call, signed_form};

/// The receiver of the requests.
#[derive(Clone, Debug)]
enum Target {
    /// One node, until it stops.
    Node(Arc<Services>, Region),
    /// The running nodes of a Region, in turn.
    Region(Arc<RegionEndpoint>),
}

/// A client that calls the service as one caller. Default: the root user of account 1. Cheap to
/// clone.
#[derive(Clone, Debug)]
pub struct Client {
    target: Target,
    caller: Arc<Caller>,
    endpoint: Option<VpcEndpoint>,
}

impl Client {
    pub(crate) fn of_node(service: Arc<Services>, region: Region) -> Self {
        Self { target: Target::Node(service, region), caller: root(account(1)), endpoint: None }
    }

    pub(crate) fn of_region(endpoint: Arc<RegionEndpoint>) -> Self {
        Self { target: Target::Region(endpoint), caller: root(account(1)), endpoint: None }
    }

    /// Returns a client that calls as the root user of `account`.
    #[must_use]
    pub fn with_account(&self, account: AccountId) -> Self {
        Self { caller: root(account), ..self.clone() }
    }

    /// Returns a client that calls as `caller`.
    #[must_use]
    pub fn with_caller(&self, caller: &Arc<Caller>) -> Self {
        Self { caller: Arc::clone(caller), ..self.clone() }
    }

    /// Returns a client that calls through a private endpoint of its node.
    ///
    /// # Panics
    /// If the client belongs to a Region, not to a node.
    #[must_use]
    pub fn with_endpoint(&self, endpoint: VpcEndpoint) -> Self {
        assert!(
            matches!(self.target, Target::Node(..)),
            "only a client of a node can use a private endpoint"
        );
        Self { endpoint: Some(endpoint), ..self.clone() }
    }

    /// Sends `request` once and returns the response.
    ///
    /// # Errors
    /// The error that the service returns to the client.
    pub async fn call<C: KmsRequest>(&self, request: C) -> Result<C::Response, ServiceError> {
        let response = self.send(request.into()).await?;
        Ok(C::select(response).expect("a response belongs to the operation of its request"))
    }

    /// Does the same as [`Client::call`], for a request whose operation is not known at compile
    /// time.
    ///
    /// # Errors
    /// The error that the service returns to the client.
    pub async fn send(&self, request: Request) -> Result<Response, ServiceError> {
        let operation = request.operation();
        let body = match &self.target {
            Target::Node(service, region) => {
                let signed = self.signed(region, &request);
                service.kms.call(self.context(signed), request).await?
            }
            Target::Region(endpoint) => {
                let signed = self.signed(endpoint.region(), &request);
                endpoint.call(self.context(signed), request).await?
            }
        };
        Response::decode(operation, &body)
    }

    /// Sends `action` to IAM on the node of the client, with `parameters` in the form encoding.
    /// Returns the response in XML.
    ///
    /// # Panics
    /// If IAM refuses the request, or the client belongs to a Region, not to a node.
    pub async fn call_iam(&self, action: &str, parameters: &str) -> String {
        let Target::Node(service, region) = &self.target else {
            panic!("only a client of a node can call IAM")
        };
        let text = format!("Action={action}&Version=2010-05-08&{parameters}");
        let form = Form::parse(&[text.as_bytes()]).expect("a form");
        let signed = signed_form(&self.caller, region, &text);
        let result = service
            .iam
            .query(self.context(Some(signed)), meridian_aws_protocol::sigv4::Service::Iam, form)
            .await;
        let answer = result.unwrap_or_else(|error| panic!("{action} was refused: {error:?}"));
        success(Format::Xml, meridian_aws_protocol::sigv4::Service::Iam, action, &answer, "testkit")
            .body
    }

    /// Creates a key with this description.
    ///
    /// # Errors
    /// Those of `CreateKey`.
    pub async fn create_key(&self, description: &str) -> Result<KeyMetadata, ServiceError> {
        let request = CreateKeyRequest {
            description: Some(description.to_owned()),
            ..CreateKeyRequest::default()
        };
        Ok(self.call(request).await?.key_metadata)
    }

    /// Creates a multi-Region primary key.
    ///
    /// # Errors
    /// Those of `CreateKey`.
    pub async fn create_multi_region_key(&self) -> Result<KeyId, ServiceError> {
        let request = CreateKeyRequest { multi_region: Some(true), ..CreateKeyRequest::default() };
        let metadata = self.call(request).await?.key_metadata;
        Ok(metadata.key_id.parse().expect("the service returns valid key IDs"))
    }

    /// Returns the metadata of a key.
    ///
    /// # Errors
    /// Those of `DescribeKey`.
    pub async fn describe(&self, key_id: impl ToString) -> Result<KeyMetadata, ServiceError> {
        let request =
            DescribeKeyRequest { key_id: key_id.to_string(), ..DescribeKeyRequest::default() };
        Ok(self.call(request).await?.key_metadata)
    }

    /// Replicates a key to another Region.
    ///
    /// # Errors
    /// Those of `ReplicateKey`.
    pub async fn replicate(
        &self,
        key_id: impl ToString,
        to: impl ToString,
    ) -> Result<ReplicateKeyResponse, ServiceError> {
        let key_id = key_id.to_string();
        let replica_region = to.to_string();
        self.call(ReplicateKeyRequest { key_id, replica_region, ..ReplicateKeyRequest::default() })
            .await
    }

    /// Starts the waiting period of a deletion.
    ///
    /// # Errors
    /// Those of `ScheduleKeyDeletion`.
    pub async fn schedule_deletion(
        &self,
        key_id: impl ToString,
        window_days: u32,
    ) -> Result<ScheduleKeyDeletionResponse, ServiceError> {
        let pending_window_in_days = Some(window_days);
        self.call(ScheduleKeyDeletionRequest { key_id: key_id.to_string(), pending_window_in_days })
            .await
    }

    /// Encrypts without an encryption context.
    ///
    /// # Errors
    /// Those of `Encrypt`.
    pub async fn encrypt(
        &self,
        key_id: impl ToString,
        plaintext: &[u8],
    ) -> Result<Blob, ServiceError> {
        let request = EncryptRequest {
            key_id: key_id.to_string(),
            plaintext: SecretBlob::from(plaintext),
            encryption_context: BTreeMap::new(),
            grant_tokens: Vec::new(),
            encryption_algorithm: None,
            dry_run: None,
        };
        Ok(self.call(request).await?.ciphertext_blob)
    }

    /// Decrypts a ciphertext that has no encryption context, such as one of [`Client::encrypt`].
    ///
    /// # Errors
    /// Those of `Decrypt`.
    pub async fn decrypt(&self, ciphertext: &Blob) -> Result<Vec<u8>, ServiceError> {
        let request = DecryptRequest {
            ciphertext_blob: Some(ciphertext.clone()),
            ..DecryptRequest::default()
        };
        let plaintext = self
            .call(request)
            .await?
            .plaintext
            .expect("the plaintext is only absent if a recipient was given");
        Ok(plaintext.expose().to_vec())
    }

    /// Returns a new data key of 256 bits, as plaintext and encrypted.
    ///
    /// # Errors
    /// Those of `GenerateDataKey`.
    pub async fn data_key(&self, key_id: impl ToString) -> Result<(Vec<u8>, Blob), ServiceError> {
        let request = GenerateDataKeyRequest {
            key_id: key_id.to_string(),
            key_spec: Some(DataKeySpec::Aes256),
            ..GenerateDataKeyRequest::default()
        };
        let answer = self.call(request).await?;
        let plaintext =
            answer.plaintext.expect("the plaintext is only absent if a recipient was given");
        Ok((plaintext.expose().to_vec(), answer.ciphertext_blob))
    }

    /// Returns the signed form of a request that may be forwarded to the leader; `None` for others.
    fn signed(&self, region: &Region, request: &Request) -> Option<Arc<SignedRequest>> {
        can_change(request).then(|| signed_call(&self.caller, region, request))
    }

    fn context(&self, signed: Option<Arc<SignedRequest>>) -> CallContext {
        CallContext {
            request_id: request_id(),
            caller: Arc::clone(&self.caller),
            source_ip: LOOPBACK,
            user_agent: Some(USER_AGENT.to_owned()),
            referer: None,
            host_header: None,
            is_secure: false,
            tls: None,
            endpoint: self.endpoint.clone(),
            signed,
            late_grants: Vec::new(),
        }
    }
}

/// Returns the account whose ID is `number`, padded with zeros. Tests use 1 unless they need
/// several accounts.
#[must_use]
pub fn account(number: u64) -> AccountId {
    format!("{number:012}").parse().expect("twelve digits")
}

fn root(account: AccountId) -> Arc<Caller> {
    // Callers from the configuration need no access key in the state.
    let caller = Caller::root(Partition::Aws, account, &account.to_string());
    Arc::new(Caller { source: CallerSource::Configuration, ..caller })
}

/// Returns a request ID that is unique within the test process.
fn request_id() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    format!("testkit-{:08}", NEXT.fetch_add(1, Ordering::Relaxed))
}

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const USER_AGENT: &str = "meridian-testkit";
