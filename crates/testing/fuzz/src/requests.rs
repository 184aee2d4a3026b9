//! Fuzz targets for data from clients: signatures, forms and policies.

use http::request::Parts;
use http::{HeaderName, HeaderValue, Request};
use meridian_aws_protocol::query::{Form, Format, QueryCall};
use meridian_aws_protocol::sigv4::{Accepted, Service, claimed_scope};
use meridian_identity::{DevCredentials, Verifier};
use meridian_model::{Region, ServiceError, Timestamp};
use meridian_policy::{
    Inquiry, NoContext, Policy, PolicyKind, PolicySet, Principal, PrincipalKind,
};

/// The time at which the saved requests were signed: 30 August 2015, 12:36:00 UTC.
const NOW: Timestamp = Timestamp::from_millis(1_440_938_160_000);
/// The body of the saved requests, which their signatures include.
const BODY: &[u8] = br#"{"KeyId":"alias/a"}"#;
/// Maximum size of a response. It contains the action of the request at most once, in escaped form.
const ANSWER_BYTES_MAX: usize = 100 << 10;

/// Verifies the signature of a request. The input is the head of the request as lines: first the
/// target, then the headers.
///
/// # Panics
/// If another caller than the only known one is accepted, or an error has a status code of a
/// success.
pub fn signatures(lines: &[u8]) {
    let Some(parts) = parts_of(lines) else { return };
    let here: [Region; 1] = ["us-east-1".parse().expect("valid")];
    let services = [Service::Kms, Service::Sts, Service::Iam];
    let accepted = Accepted {
        regions: &here,
        iam_signing_regions: &here,
        iam_home_region: &here[0],
        services: &services,
        other_regions: "",
    };
    let _ = claimed_scope(&parts);
    match Verifier::new(DevCredentials::danger_well_known()).verify(&parts, BODY, NOW, accepted) {
        Ok(genuine) => {
            assert_eq!(genuine.caller.arn, "arn:aws:iam::000000000000:user/administrator");
        }
        Err(error) => {
            assert!((400..=503).contains(&error.query_code().status()));
            assert!(!ServiceError::from(error).message.is_empty());
        }
    }
}

/// Parses the head of a request; `None` if it is not valid HTTP.
fn parts_of(lines: &[u8]) -> Option<Parts> {
    let mut lines = lines.split(|byte| *byte == b'\n');
    let target = lines.next()?;
    let mut parts = Request::post(target).body(()).ok()?.into_parts().0;
    for line in lines {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = HeaderName::from_bytes(&line[..colon]).ok()?;
        let value = HeaderValue::from_bytes(&line[colon + 1..]).ok()?;
        parts.headers.append(name, value);
    }
    Some(parts)
}

/// Reads a form of the query protocol of IAM and STS.
///
/// # Panics
/// If an error response is too long, has no status code of a client error, or contains HTML from
/// the input.
pub fn query_protocol(form: &[u8]) {
    for service in [Service::Sts, Service::Iam] {
        let form = Form::parse(&[form]);
        let Err(error) = form.and_then(|form| QueryCall::read(service, &form)) else { continue };
        let answer = error.to_response(Format::Xml, service, "request");
        assert!((400..500).contains(&answer.status), "{}", answer.status);
        assert!(answer.body.len() < ANSWER_BYTES_MAX, "{} bytes", answer.body.len());
        assert!(!answer.body.contains("<script>"), "input in a response must be escaped");
    }
}

/// Parses a policy document and evaluates it as a stored policy.
///
/// # Panics
/// If a document that is not valid JSON is accepted or allows an action.
pub fn policies(input: &[u8]) {
    let kinds = [
        PolicyKind::Key,
        PolicyKind::Identity,
        PolicyKind::Managed,
        PolicyKind::Trust,
        PolicyKind::Endpoint,
        PolicyKind::Session,
    ];
    let principal = Principal {
        account: "111122223333".parse().expect("12 digits"),
        arn: "arn:aws:iam::111122223333:user/alice",
        kind: PrincipalKind::User,
        unique_id: None,
    };
    let document = String::from_utf8_lossy(input);
    for kind in kinds {
        let is_accepted = Policy::parse(&document, kind).is_ok();
        let stored = Policy::parse_stored(&document, kind);
        let policies = PolicySet { resource: Some(&stored), ..PolicySet::default() };
        let inquiry = Inquiry { principal, policies, context: &NoContext };
        let decided = inquiry.decide(
            "kms:Encrypt",
            "arn:aws:kms:us-west-2:111122223333:key/x",
            principal.account,
        );
        assert!(is_accepted || stored.kind() == kind, "{document}");
        if serde_json::from_str::<serde_json::Value>(&document).is_err() {
            assert!(!is_accepted && decided.is_err(), "invalid JSON must deny: {document}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_requests_are_genuine() {
        let region: [Region; 1] = ["us-east-1".parse().expect("valid")];
        let services = [Service::Kms];
        let accepted = Accepted {
            regions: &region,
            iam_signing_regions: &region,
            iam_home_region: &region[0],
            services: &services,
            other_regions: "",
        };
        for saved in [
            &include_bytes!("../corpus/signatures/root")[..],
            include_bytes!("../corpus/signatures/path"),
        ] {
            let parts = parts_of(saved).expect("a head");
            let verifier = Verifier::new(DevCredentials::danger_well_known());
            verifier.verify(&parts, BODY, NOW, accepted).expect("a valid and current signature");
        }
    }
}
