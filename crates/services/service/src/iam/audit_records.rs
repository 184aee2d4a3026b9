//! Audit records of requests to IAM and STS, in the format of AWS CloudTrail.
//!
//! Source: AWS IAM User Guide, "Logging IAM and AWS STS API calls with AWS CloudTrail". Always
//! true: no record contains a secret access key, a session token, a token of an identity provider
//! or an MFA code.

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_audit::{
    AuditRecord, EventType, JsonText, RecordedError, Resource, SourceAddress, ids, record,
    truncate_text_at,
};
use meridian_aws_protocol::query::{
    ActionOutput, Form, Members, QueryCode, QueryError, Value, is_read_only, used_parameters,
};
use meridian_aws_protocol::sigv4::Service;
use meridian_identity::{CallContext, VpcEndpoint};
use meridian_model::{AccountId, ServiceError};
use meridian_system::time_text::long_date;
use serde_json::{Map, Value as Json, json};

use crate::audit::{identity, tls_details};
use crate::iam::Iam;

impl Iam {
    /// Records one request and its outcome in the account of the caller. If it assumed a role of
    /// another account, that account gets a copy.
    pub(super) async fn record_query(
        &self,
        context: &CallContext,
        service: Service,
        form: &Form,
        outcome: &Result<ActionOutput, QueryError>,
    ) -> Result<(), ServiceError> {
        if outcome.as_ref().is_err_and(|refusal| refusal.code.status() < 500) {
            self.node.refusal_rates().admit_refusal(&context.caller)?;
        }
        let action = form.action();
        let caller = context.caller.account;
        let state = self.node.state();
        let read_only = is_read_only(action);
        let parameters = parameters(service, form);
        let elements = match outcome {
            Ok(Some(members)) if records_response(action) => {
                Some(JsonText::from_value(&elements(members)))
            }
            _ => None,
        };
        let role = assumed_role(form, outcome);
        let resources: Vec<Resource<'_>> =
            role.iter().map(|(account, arn)| role_resource(*account, arn)).collect();
        let other = role.as_ref().map(|(account, _)| *account).filter(|account| *account != caller);
        let error = outcome.as_ref().err();
        let record = AuditRecord {
            identity: &identity(&context.caller),
            event_time: self.node.now(),
            event_source: &service.event_source(),
            event_name: action,
            region: state.region(),
            source_address: SourceAddress::Ip(context.source_ip),
            user_agent: context.user_agent.as_deref(),
            error: error
                .map(|error| RecordedError { code: code(error.code), message: &error.message }),
            request_parameters: parameters.as_ref(),
            response_elements: elements.as_ref(),
            additional_event_data: None,
            request_id: Some(&context.request_id),
            event_id: ids::unique_id(),
            read_only,
            resources: Some(&resources)
                .filter(|resources| !resources.is_empty())
                .map(Vec::as_slice),
            event_type: EventType::AwsApiCall,
            recipient_account: context.caller.account,
            service_event_details: None,
            tls: tls_details(context),
            shared_event_id: other.map(|_| ids::unique_id()),
            vpc_endpoint_id: context.endpoint.as_ref().map(VpcEndpoint::id),
        };
        self.node.write_record(&record).await?;
        if let Some(account) = other {
            let copy =
                AuditRecord { event_id: ids::unique_id(), recipient_account: account, ..record };
            self.node.write_record(&copy).await?;
        }
        Ok(())
    }
}

/// Maximum size of the parameters in a record, in bytes. Among valid requests, only a simulation
/// with several large policies exceeds it.
const PARAMETERS_RECORDED_MAX: usize = 1 << 20;
/// The length to which such a request's values are cut. A form has at most 1,000 of them.
const SHORTENED_VALUE_BYTES: usize = 512;

/// Returns the error code in CloudTrail records. Errors that the API model declares end in
/// `Exception` there.
const fn code(code: QueryCode) -> &'static str {
    match code {
        QueryCode::DeleteConflict => "DeleteConflictException",
        QueryCode::EntityAlreadyExists => "EntityAlreadyExistsException",
        QueryCode::InvalidIdentityToken => "InvalidIdentityTokenException",
        QueryCode::InvalidInput => "InvalidInputException",
        QueryCode::LimitExceeded => "LimitExceededException",
        QueryCode::MalformedPolicyDocument => "MalformedPolicyDocumentException",
        QueryCode::NoSuchEntity => "NoSuchEntityException",
        QueryCode::PackedPolicyTooLarge => "PackedPolicyTooLargeException",
        QueryCode::UnmodifiableEntity => "UnmodifiableEntityException",
        QueryCode::ValidationError => "ValidationException",
        code => code.as_str(),
    }
}

/// Returns true if the record contains the response. Responses to reads of IAM would be too large.
fn records_response(action: &str) -> bool {
    !is_read_only(action)
        || matches!(action, "GetSessionToken" | "GetFederationToken")
        || action.starts_with("AssumeRole")
}

/// Returns the parameters that the action has read; `None` if there are none.
fn parameters(service: Service, form: &Form) -> Option<JsonText> {
    let mut used = used_parameters(service, form);
    used.retain(|(name, _)| !matches!(*name, "TokenCode" | "WebIdentityToken"));
    if used.is_empty() {
        return None;
    }
    let whole = tree(&used, usize::MAX);
    let fits = whole.as_str().len() <= PARAMETERS_RECORDED_MAX;
    Some(if fits { whole } else { tree(&used, SHORTENED_VALUE_BYTES) })
}

/// Converts parameters into a tree: `Tags.member.1.Key` becomes `{"tags": [{"key": ...}]}`.
fn tree(parameters: &[(&str, &str)], value_bytes_max: usize) -> JsonText {
    let mut root = Node::default();
    for (name, value) in parameters {
        let node =
            name.split('.').fold(&mut root, |node, step| node.children.entry(step).or_default());
        node.value = Some(scalar(name, &truncate_text_at(value, value_bytes_max)));
    }
    JsonText::from_value(&root.into_json())
}

#[derive(Default)]
struct Node<'a> {
    value: Option<Json>,
    children: BTreeMap<&'a str, Node<'a>>,
}

impl Node<'_> {
    fn into_json(mut self) -> Json {
        if let Some(items) = self.children.remove("member") {
            let mut numbered: Vec<_> = items.children.into_iter().collect();
            numbered.sort_by_key(|(at, _)| at.parse::<u32>().ok());
            return numbered.into_iter().map(|(_, item)| item.into_json()).collect();
        }
        let fields =
            self.children.into_iter().map(|(name, child)| (lower_first(name), child.into_json()));
        self.value.unwrap_or_else(|| fields.collect())
    }
}

/// Converts a value. Numbers and booleans keep their types.
fn scalar(name: &str, text: &str) -> Json {
    let number = || text.parse::<u32>().ok().map(Json::from);
    let typed = match name {
        "DurationSeconds" | "MaxItems" | "MaxSessionDuration" => number(),
        "AllUsers" | "OnlyAttached" | "SetAsDefault" => Some((text == "true").into()),
        _ => None,
    };
    typed.unwrap_or_else(|| text.into())
}

/// Returns the members of a response, without secrets.
fn elements(members: &Members) -> Json {
    let public = members.iter().filter(|(_, value)| !matches!(value, Value::Secret(_)));
    public.map(|(name, value)| (lower_first(name), element(value))).collect::<Map<_, _>>().into()
}

fn element(value: &Value) -> Json {
    match value {
        Value::Text(text) => text.as_str().into(),
        Value::Document(text) => meridian_aws_protocol::query::answer::encoded(text).into(),
        Value::Secret(_) => Json::Null,
        Value::Flag(flag) => (*flag).into(),
        Value::Number(number) => (*number).into(),
        Value::Time(at) => long_date(*at).into(),
        Value::List(items) => items.iter().map(element).collect(),
        Value::Members(members) => elements(members),
        Value::Numbers(numbers) => {
            numbers.iter().map(|(name, number)| (name.clone(), json!(number))).collect()
        }
    }
}

fn lower_first(name: &str) -> String {
    let mut letters = name.chars();
    letters.next().into_iter().map(|first| first.to_ascii_lowercase()).chain(letters).collect()
}

/// Returns the role that was assumed, and its account.
fn assumed_role(
    form: &Form,
    outcome: &Result<ActionOutput, QueryError>,
) -> Option<(AccountId, String)> {
    if !form.action().starts_with("AssumeRole") || outcome.is_err() {
        return None;
    }
    let arn = form.parameters().find(|(name, _)| *name == "RoleArn")?.1;
    Some((arn.split(':').nth(4)?.parse().ok()?, arn.to_owned()))
}

fn role_resource(account: AccountId, arn: &str) -> Resource<'_> {
    Resource { account, kind: record::RESOURCE_ROLE, arn: Cow::Borrowed(arn) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recorded(service: Service, body: &str) -> Option<Json> {
        let form = Form::parse(&[body.as_bytes()]).expect("a form");
        parameters(service, &form).map(|text| text.as_str().parse().expect("JSON"))
    }

    #[test]
    fn parameters_are_recorded_as_a_tree() {
        let body = "Action=AssumeRole&Version=x&RoleArn=arn:aws:iam::111122223333:role/r\
                    &DurationSeconds=900&TokenCode=123456&WebIdentityToken=e.y.J\
                    &Tags.member.2.Key=b&Tags.member.2.Value=2\
                    &Tags.member.1.Key=a&Tags.member.1.Value=true\
                    &PolicyArns.member.1.arn=p\
                    &TransitiveTagKeys.member.10=j&TransitiveTagKeys.member.9=i";
        let expected = json!({
            "roleArn": "arn:aws:iam::111122223333:role/r",
            "durationSeconds": 900,
            "policyArns": [{"arn": "p"}],
            "tags": [{"key": "a", "value": "true"}, {"key": "b", "value": "2"}],
            "transitiveTagKeys": ["i", "j"],
        });
        assert_eq!(recorded(Service::Sts, body), Some(expected));
        assert_eq!(
            recorded(Service::Sts, "Action=AssumeRoleWithWebIdentity&WebIdentityToken=e.y.J"),
            None
        );
    }

    #[test]
    fn parameters_that_the_action_ignores_are_not_recorded() {
        let padding = format!("Padding={}", "\"".repeat(600 << 10));
        for other in ["accessKeyId=B", "AccessKeyId.member.1=B", "RoleName=B", &padding] {
            let body = format!("Action=DeleteAccessKey&AccessKeyId=A&{other}");
            assert_eq!(recorded(Service::Iam, &body), Some(json!({"accessKeyId": "A"})));
        }
    }

    #[test]
    fn no_secret_is_recorded() {
        let key = Members::new()
            .text("AccessKeyId", "AKIA")
            .with("SecretAccessKey", Value::Secret("hush".to_owned().into()));
        assert_eq!(
            elements(&Members::new().nested("AccessKey", key)),
            json!({"accessKey": {"accessKeyId": "AKIA"}})
        );
    }

    #[test]
    fn a_huge_simulation_keeps_every_parameter() {
        let policy = |at| format!("&PolicyInputList.member.{at}={}", "\n".repeat(130_000));
        let policies: String = (1..=5).map(policy).collect();
        let body = format!("Action=SimulateCustomPolicy&ActionNames.member.1=kms:Sign{policies}");
        let record = recorded(Service::Iam, &body).expect("parameters");
        assert_eq!(record["actionNames"], json!(["kms:Sign"]));
        assert!(record["policyInputList"][4].to_string().contains("[truncated, 130000 bytes]"));
        assert!(Form::parse(&[b"Action=A&Z=%01"]).is_err(), "it would take six bytes in a record");
    }
}
