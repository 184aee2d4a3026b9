//! Signed requests of any caller that a test defines. Clients need them even without HTTP, because
//! the leader that decides on a change verifies its signature again.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::header::CONTENT_TYPE;
use http::request::Parts;
use meridian_aws_protocol::sigv4::{ClientCredentials, Service, TARGET, sign};
use meridian_identity::service_calls::{SOURCE_ACCOUNT, SOURCE_ARN};
use meridian_identity::{
    AccessKey, Caller, CallerKind, ClaimedCredentials, CredentialFault, CredentialStore,
    SignedRequest,
};
use meridian_model::{Clock, Region, Request};
use meridian_system::SystemClock;
use parking_lot::Mutex;

/// Callers that have signed a request in this process, by the ID of the access key that they got
/// for it.
static SIGNERS: Mutex<BTreeMap<String, Arc<Caller>>> = Mutex::new(BTreeMap::new());

/// The secret access key of all these callers.
const SECRET: &str = "the secret of every test caller";

/// Returns `request`, signed by `caller` for KMS in `region`.
#[must_use]
pub fn signed_call(caller: &Arc<Caller>, region: &Region, request: &Request) -> Arc<SignedRequest> {
    let parts =
        http::Request::post("https://kms.test/").header(TARGET, request.operation().target());
    signed(caller, region, Service::Kms, parts, &request.to_json())
}

/// Returns the form `body`, signed by `caller` for IAM.
#[must_use]
pub fn signed_form(caller: &Arc<Caller>, region: &Region, body: &str) -> Arc<SignedRequest> {
    let parts = http::Request::post("https://iam.test/")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    signed(caller, region, Service::Iam, parts, body.as_bytes())
}

fn signed(
    caller: &Arc<Caller>,
    region: &Region,
    service: Service,
    mut request: http::request::Builder,
    body: &[u8],
) -> Arc<SignedRequest> {
    if let (CallerKind::Service { .. }, Some(call)) = (&caller.kind, &caller.service_call) {
        let account = call.source_account.map(|account| (SOURCE_ACCOUNT, account.to_string()));
        let arn = call.source_arn.clone().map(|arn| (SOURCE_ARN, arn));
        for (name, value) in account.into_iter().chain(arn) {
            request = request.header(name, value);
        }
    }
    let (mut parts, ()): (Parts, ()) = request.body(()).expect("a request").into_parts();
    let now = SystemClock.now();
    let credentials = ClientCredentials::new(&access_key_of(caller), SECRET);
    sign(&mut parts, body, &credentials, region, service.as_str(), now).expect("it can be signed");
    Arc::new(SignedRequest::new(&parts, body, now))
}

fn access_key_of(caller: &Arc<Caller>) -> String {
    let mut signers = SIGNERS.lock();
    let known = signers.iter().find(|(_, known)| *known == caller).map(|(id, _)| id.clone());
    known.unwrap_or_else(|| {
        let id = format!("SIGNER{}", signers.len());
        signers.insert(id.clone(), Arc::clone(caller));
        id
    })
}

/// Credential store with the access keys of [`SIGNERS`].
#[derive(Debug)]
pub(crate) struct Signers;

impl CredentialStore for Signers {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        let signers = SIGNERS.lock();
        let caller = signers.get(claimed.access_key_id).ok_or(CredentialFault::Unrecognized)?;
        Ok(AccessKey { secret: SECRET.into(), caller: Arc::clone(caller) })
    }

    fn principal_for_service(
        &self,
        _: &Caller,
        _: &str,
        _: &Region,
    ) -> Result<Caller, CredentialFault> {
        Err(CredentialFault::Unrecognized)
    }
}
