//! The facts about a request that decide where it goes, and whether it may be repeated.
//!
//! Nobody is authenticated yet, so bodies are only skimmed. A request whose action can't be found
//! that way counts as a change.

use http::request::Parts;
use meridian_aws_protocol::documents::Protocol;
use meridian_aws_protocol::query::{Effect, Form, iam_effect, known_action};
use meridian_aws_protocol::sigv4::{Service, claimed_scope, requested_operation};
use meridian_faults::traffic::Work;
use meridian_model::{Operation, Region, Route};
use meridian_monitoring::topics::CERTIFICATE_PATH;
use meridian_server::{is_call, is_query};

/// The Regions that can serve a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The Region in the signature.
    Region(Region),
    /// The home of identities.
    Home,
    /// The home of identities, or another Region if the home has no ready node.
    HomeFirst,
}

/// A request, as far as the gateway understands it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RoutingFacts {
    pub(crate) destination: Destination,
    /// `None` for a request that a node will refuse, or that is not part of the API.
    pub(crate) operation: Option<(&'static str, Work)>,
    pub(crate) is_repeatable: bool,
}

impl RoutingFacts {
    pub(crate) fn of(parts: &Parts, body: &[u8]) -> Self {
        let scope = claimed_scope(parts).unwrap_or_default();
        let signed_for = scope.region.map_or(Destination::HomeFirst, Destination::Region);
        if meridian_console::is_console(parts.uri.path()) {
            let destination =
                meridian_console::region_of(parts).map_or(signed_for, Destination::Region);
            let is_repeatable = parts.method != http::Method::POST;
            return Self { destination, operation: None, is_repeatable };
        }
        if !is_call(parts) {
            let destination = region_of_certificate(parts).map_or(signed_for, Destination::Region);
            return Self { destination, operation: None, is_repeatable: true };
        }
        if let Some(protocol) = Protocol::of(parts) {
            let is_change = protocol.claimed_operation(parts, body).is_none_or(|name| {
                meridian_monitoring::operations::Operation::find(protocol.service(), &name)
                    .is_some_and(|operation| operation.work == meridian_monitoring::Work::Change)
            });
            // Faults of requests and their records are about keys and identities.
            return Self { destination: signed_for, operation: None, is_repeatable: !is_change };
        }
        if !is_query(parts) {
            return Self::to_kms(signed_for, requested_operation(&parts.headers), body);
        }
        let service = scope.service.unwrap_or(Service::Sts);
        let pieces = [parts.uri.query().unwrap_or_default().as_bytes(), body];
        let form = Form::skim(&pieces, "Action");
        let action = known_action(service, &form);
        if service == Service::Iam {
            let mut call = Self::to_iam(action);
            call.is_repeatable &= !form.action().is_empty();
            if action == Some("SimulatePrincipalPolicy")
                && let Some(region) = region_of_simulated_key(&pieces)
            {
                call.destination = Destination::Region(region);
            }
            return call;
        }
        // Sessions are in their tokens, so STS stores nothing.
        let operation = action.map(|action| (action, Work::Reads));
        Self { destination: signed_for, operation, is_repeatable: true }
    }

    fn to_kms(destination: Destination, operation: Option<Operation>, body: &[u8]) -> Self {
        let is_repeatable = operation.is_none_or(|it| Route::of(it) != Route::Change);
        let operation = operation.map(|operation| (operation.name(), work(operation, body)));
        Self { destination, operation, is_repeatable }
    }

    fn to_iam(action: Option<&'static str>) -> Self {
        // A node refuses an unknown action without any effect.
        let (destination, is_repeatable) = match action.and_then(iam_effect) {
            None | Some(Effect::Read) => (Destination::HomeFirst, true),
            Some(Effect::Revocation) => (Destination::HomeFirst, false),
            Some(Effect::Change) => (Destination::Home, false),
        };
        Self { destination, operation: action.map(|action| (action, Work::Iam)), is_repeatable }
    }
}

/// Returns the Region of the first key of a simulation. Only that one knows its policy and grants.
fn region_of_simulated_key(pieces: &[&[u8]]) -> Option<Region> {
    let resources = Form::skim(pieces, "ResourceArns.");
    resources.parameters().find_map(|(_, arn)| match arn.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "kms", region, ..] => region.parse().ok(),
        _ => None,
    })
}

/// Returns the Region whose certificate for notifications a request asks for.
fn region_of_certificate(parts: &Parts) -> Option<Region> {
    parts.uri.path().strip_prefix(CERTIFICATE_PATH)?.strip_suffix(".pem")?.parse().ok()
}

const SHARED_CHANGES: [Operation; 5] = [
    Operation::ReplicateKey,
    Operation::UpdatePrimaryRegion,
    Operation::EnableKeyRotation,
    Operation::DisableKeyRotation,
    Operation::RotateKeyOnDemand,
];

fn work(operation: Operation, body: &[u8]) -> Work {
    let is_shared =
        || SHARED_CHANGES.contains(&operation) && memchr::memmem::find(body, b"mrk-").is_some();
    match Route::of(operation) {
        Route::Cryptography => Work::Cryptography,
        Route::Read => Work::Reads,
        Route::Change if is_shared() => Work::SharedChanges,
        Route::Change => Work::Changes,
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn call(service: &str, target: &str, body: &str) -> RoutingFacts {
        RoutingFacts::of(&head(service, target), body.as_bytes())
    }

    fn head(service: &str, target: &str) -> Parts {
        let mut request = http::Request::post("/");
        if !service.is_empty() {
            let signature = format!(
                "AWS4-HMAC-SHA256 Credential=test/20260101/eu-west-1/{service}/aws4_request, \
                 SignedHeaders=host, Signature=00"
            );
            request = request.header("authorization", signature);
        }
        request = match target {
            "" => request.header("content-type", "application/x-www-form-urlencoded"),
            target => request.header("x-amz-target", format!("TrentService.{target}")),
        };
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn requests_have_a_destination() {
        let signed = || Destination::Region("eu-west-1".parse().unwrap());
        for (service, target, body, destination, is_repeatable) in [
            ("kms", "Encrypt", "{}", signed(), true),
            ("kms", "DescribeKey", "{}", signed(), true),
            ("kms", "CreateKey", "{}", signed(), false),
            ("kms", "Unknown", "{}", signed(), true),
            ("sts", "", "Action=AssumeRole", signed(), true),
            ("sns", "", "Action=ListTopics", signed(), true),
            ("sns", "", "Action=Publish&Message=%ff", signed(), false),
            ("iam", "", "Action=ListUsers", Destination::HomeFirst, true),
            ("iam", "", "Action=CreateUser", Destination::Home, false),
            ("iam", "", "x=Action%3DGetUser&%41ction=CreateUser", Destination::Home, false),
            ("iam", "", "Action=DeleteAccessKey", Destination::HomeFirst, false),
            ("", "", "Action=AssumeRoleWithWebIdentity", Destination::HomeFirst, true),
        ] {
            let call = call(service, target, body);
            assert_eq!(
                (call.destination, call.is_repeatable),
                (destination, is_repeatable),
                "{body}"
            );
        }
    }

    #[test]
    fn only_changes_of_multi_region_keys_are_shared() {
        let work = |body| call("kms", "RotateKeyOnDemand", body).operation.unwrap().1;
        assert_eq!(work(r#"{"KeyId":"mrk-1"}"#), Work::SharedChanges);
        assert_eq!(work(r#"{"KeyId":"1"}"#), Work::Changes);
    }

    #[test]
    fn a_request_that_hides_its_action_is_not_retried() {
        assert!(!call("iam", "", &("&".repeat(5_000) + "Action=CreateUser")).is_repeatable);
        let mut parts = head("monitoring", "");
        parts.headers.insert("content-encoding", "gzip".parse().unwrap());
        assert!(!RoutingFacts::of(&parts, b"&Action=ListMetrics&").is_repeatable);
        for (name, is_repeatable) in [("ListMetrics", true), ("DeleteAlarms", false)] {
            let target = format!("GraniteServiceVersion20100801.{name}");
            parts.headers.insert("x-amz-target", target.parse().unwrap());
            assert_eq!(RoutingFacts::of(&parts, b"never read").is_repeatable, is_repeatable);
        }
    }
}
