//! Calls of trusted services: the headers in which a configured service names the resource and the
//! principal for which it calls.
//!
//! | header | value |
//! |---|---|
//! | `x-amz-source-account` | the account of the resource: `aws:SourceAccount` |
//! | `x-amz-source-arn` | the ARN of the resource: `aws:SourceArn` |
//! | `x-amz-meridian-on-behalf-of` | the ARN of the user or role whose request the service carries out |
//! | `x-amz-meridian-called-via` | the services through which that request has come, in the order of the calls, separated by commas and without the service itself: `aws:CalledVia` |
//!
//! All of them must be signed, like every `x-amz-` header. Requests of other callers with these
//! headers are refused: if the headers were ignored, a client could assume that they have an
//! effect. So are the first two together with the third.

use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use meridian_aws_protocol::sigv4::SignatureError;
use meridian_model::{AccountId, Region};

use crate::caller::{Caller, CallerKind, ServiceCall};
use crate::credentials::{CredentialStore, is_service_principal};

/// See the table of this module.
pub const SOURCE_ACCOUNT: HeaderName = HeaderName::from_static("x-amz-source-account");
/// See the table of this module.
pub const SOURCE_ARN: HeaderName = HeaderName::from_static("x-amz-source-arn");
/// See the table of this module.
pub const ON_BEHALF_OF: HeaderName = HeaderName::from_static("x-amz-meridian-on-behalf-of");
/// See the table of this module.
pub const CALLED_VIA: HeaderName = HeaderName::from_static("x-amz-meridian-called-via");

const HEADERS: [HeaderName; 4] = [SOURCE_ACCOUNT, SOURCE_ARN, ON_BEHALF_OF, CALLED_VIA];

/// The maximum length of the value of these headers.
const ARN_LENGTH_MAX: usize = 2_048;

/// The maximum number of services in [`CALLED_VIA`].
const EARLIER_SERVICES_MAX: usize = 16;

/// Returns the caller of a request: the signer, or the principal for which a service calls.
pub(crate) fn resolve_caller(
    store: &impl CredentialStore,
    signer: Arc<Caller>,
    headers: &HeaderMap,
    region: &Region,
) -> Result<Arc<Caller>, SignatureError> {
    let CallerKind::Service { name } = &signer.kind else {
        let is_sent = HEADERS.iter().any(|name| headers.contains_key(name));
        return if is_sent { Err(SignatureError::NotAService) } else { Ok(signer) };
    };
    let source_account = match text(headers, &SOURCE_ACCOUNT)? {
        Some(account) => Some(account.parse().map_err(|_| SignatureError::MalformedServiceCall)?),
        None => None,
    };
    let source_arn = text(headers, &SOURCE_ARN)?.map(str::to_owned);
    let principal = text(headers, &ON_BEHALF_OF)?;
    let earlier_services = match text(headers, &CALLED_VIA)? {
        None => Vec::new(),
        Some(services) if principal.is_some() => parse_services(services)?,
        Some(_) => return Err(SignatureError::MalformedServiceCall),
    };
    let call = ServiceCall { service: name.clone(), source_account, source_arn, earlier_services };
    if principal.is_some() && (call.source_account.is_some() || call.source_arn.is_some()) {
        return Err(SignatureError::SourceWithPrincipal);
    }
    if source_accounts(&call).any(|account| store.forbids_account(&signer, account)) {
        return Err(SignatureError::NotForResource);
    }
    let caller = match principal {
        // A root user has every permission in its account, so no policy could limit a service that
        // calls on its behalf.
        Some(arn) if arn.ends_with(":root") => return Err(SignatureError::NotForPrincipal),
        Some(arn) => store.principal_for_service(&signer, arn, region)?,
        None => Caller::clone(&signer),
    };
    Ok(Arc::new(Caller { service_call: Some(call), ..caller }))
}

/// Returns the accounts that a call names as the owner of its resource.
fn source_accounts(call: &ServiceCall) -> impl Iterator<Item = AccountId> {
    let in_arn = call.source_arn.as_ref().and_then(|arn| arn.split(':').nth(4)?.parse().ok());
    call.source_account.into_iter().chain(in_arn)
}

fn parse_services(services: &str) -> Result<Vec<String>, SignatureError> {
    let services: Vec<String> =
        services.split(',').map(|service| service.trim().to_owned()).collect();
    let is_valid = services.len() <= EARLIER_SERVICES_MAX
        && services.iter().all(|service| is_service_principal(service));
    if is_valid { Ok(services) } else { Err(SignatureError::MalformedServiceCall) }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, SignatureError> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    if values.next().is_some() {
        return Err(SignatureError::DuplicateHeader { header: name.as_str().to_owned() });
    }
    let value = first
        .map(|value| value.to_str().map(str::trim))
        .transpose()
        .map_err(|_| SignatureError::MalformedServiceCall)?;
    let fits = value.is_none_or(|value| (1..=ARN_LENGTH_MAX).contains(&value.len()));
    if fits { Ok(value) } else { Err(SignatureError::MalformedServiceCall) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_services() {
        assert_eq!(
            parse_services("cloudformation.amazonaws.com, dynamodb.amazonaws.com"),
            Ok(vec!["cloudformation.amazonaws.com".into(), "dynamodb.amazonaws.com".into()])
        );
        let many = ["s3.amazonaws.com"; EARLIER_SERVICES_MAX + 1].join(",");
        for services in ["s3", "", "s3.amazonaws.com,", "S3.amazonaws.com", ".amazonaws.com", &many]
        {
            let refused = Err(SignatureError::MalformedServiceCall);
            assert_eq!(parse_services(services), refused, "{services}");
        }
    }
}
