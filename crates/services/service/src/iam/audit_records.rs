//! Audit records of requests to IAM and STS, in the format of AWS CloudTrail.
//!
//! Source: AWS IAM User Guide, "Logging IAM and AWS STS API calls with AWS CloudTrail". Always
//! true: no record contains a secret access key, a session token, a token of an identity provider
//! or an MFA code.

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_audit::{
    AuditRecord, EventType, JsonText, RecordedError, Resource, SourceAddress, ids, record,
};
use meridian_aws_protocol::query::{ActionOutput, Form, Members, QueryCode, QueryError, Value};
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
        service: meridian_aws_protocol::sigv4::Service,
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
        let parameters = parameters(form).map(|value| limit_size(JsonText::from_value(&value)));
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

/// Returns `parameters`, or a note if they are longer than those of any valid request. Without this
/// limit, the record might not fit into the audit trail, and the request could not be answered.
fn limit_size(parameters: JsonText) -> JsonText {
    if parameters.as_str().len() <= PARAMETERS_RECORDED_MAX {
        return parameters;
    }
    JsonText::from_value(&json!({"omitted": "too long to be recorded"}))
}

/// Maximum size of the parameters in a record, in bytes. The longest document that IAM accepts has
/// 131,072 characters.
const PARAMETERS_RECORDED_MAX: usize = 1 << 20;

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

/// Returns true if an action changes nothing. Those of STS create credentials, but store nothing.
fn is_read_only(action: &str) -> bool {
    ["Get", "List", "Generate", "Simulate", "Assume"]
        .iter()
        .any(|prefix| action.starts_with(prefix))
}

/// Returns true if the record contains the response. Responses to reads of IAM would be too large.
fn records_response(action: &str) -> bool {
    !is_read_only(action)
        || matches!(action, "GetSessionToken" | "GetFederationToken")
        || action.starts_with("AssumeRole")
}

/// Converts the parameters into a tree: `Tags.member.1.Key` becomes `{"tags": [{"key": ...}]}`.
/// Returns `None` if there are none.
fn parameters(form: &Form) -> Option<Json> {
    let mut root = Node::default();
    let is_secret = |name: &str| matches!(name, "TokenCode" | "WebIdentityToken");
    for (name, value) in form.parameters().filter(|(name, _)| !is_secret(name) && is_of_api(name)) {
        let node = name
            .split('.')
            .take(DEPTH_MAX)
            .fold(&mut root, |node, step| node.children.entry(step).or_default());
        node.value = Some(value);
    }
    (!root.children.is_empty()).then(|| root.members())
}

/// Returns false for a name that no action reads, and that could take the place of one in the
/// record: `accessKeyId` that of `AccessKeyId`.
fn is_of_api(name: &str) -> bool {
    name.split('.').all(|step| step == "member" || !step.starts_with(|it: char| it.is_lowercase()))
}

/// Maximum depth of the tree. No parameter of an API has more than five levels.
const DEPTH_MAX: usize = 8;

#[derive(Default)]
struct Node<'a> {
    value: Option<&'a str>,
    children: BTreeMap<&'a str, Node<'a>>,
}

impl Node<'_> {
    /// Returns the value of the member `name`. A request can give one name both a text and members.
    /// Both are returned then, so that neither hides the one that the action has read.
    fn values(&self, name: &str) -> impl Iterator<Item = Json> {
        let text = self.value.filter(|text| !text.is_empty() || self.children.is_empty());
        let members = (!self.children.is_empty()).then(|| self.members());
        text.map(|text| scalar(name, text)).into_iter().chain(members)
    }

    fn members(&self) -> Json {
        if let Some(items) = self.children.get("member").filter(|_| self.children.len() == 1) {
            let mut numbered: Vec<_> = items.children.iter().collect();
            numbered.sort_by_key(|(at, _)| at.parse::<u32>().unwrap_or(u32::MAX));
            return numbered.into_iter().flat_map(|(_, item)| item.values("")).collect();
        }
        let mut members = Map::new();
        for (name, child) in &self.children {
            let own = lower_first(name);
            members.extend([own.clone(), own + "."].into_iter().zip(child.values(name)));
        }
        members.into()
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

    #[test]
    fn parameters_are_recorded_as_a_tree() {
        let body = "Action=AssumeRole&Version=x&RoleArn=arn:aws:iam::111122223333:role/r\
                    &DurationSeconds=900&TokenCode=123456&WebIdentityToken=e.y.J\
                    &Tags.member.2.Key=b&Tags.member.2.Value=2\
                    &Tags.member.1.Key=a&Tags.member.1.Value=true\
                    &TransitiveTagKeys.member.10=j&TransitiveTagKeys.member.9=i";
        let form = Form::parse(&[body.as_bytes()]).expect("a form");
        let expected = json!({
            "roleArn": "arn:aws:iam::111122223333:role/r",
            "durationSeconds": 900,
            "tags": [{"key": "a", "value": "true"}, {"key": "b", "value": "2"}],
            "transitiveTagKeys": ["i", "j"],
        });
        assert_eq!(parameters(&form), Some(expected));
        let form = Form::parse(&[b"Action=GetCallerIdentity&Version=x"]).expect("a form");
        assert_eq!(parameters(&form), None);
    }

    #[test]
    fn no_other_parameter_takes_the_place_of_one_that_was_read() {
        for other in ["accessKeyId=B", "AccessKeyId.AccessKeyId=B", "AccessKeyId.member.1=B"] {
            let body = format!("Action=DeleteAccessKey&AccessKeyId=A&{other}");
            let form = Form::parse(&[body.as_bytes()]).expect("a form");
            assert_eq!(parameters(&form).expect("parameters")["accessKeyId"], "A", "{other}");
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
    fn parameters_that_are_too_long_are_omitted() {
        let body = format!("Action=A&Z={}", "%22".repeat(600 << 10));
        let form = Form::parse(&[body.as_bytes()]).expect("a form");
        let recorded = limit_size(JsonText::from_value(&parameters(&form).expect("parameters")));
        assert_eq!(recorded.as_str(), r#"{"omitted":"too long to be recorded"}"#);
        assert!(
            Form::parse(&[b"Action=A&Z=%01"]).is_err(),
            "a control character would need six characters in the trail"
        );
    }

    #[test]
    fn a_hostile_name_of_a_parameter_is_recorded_shallowly() {
        let body = format!("Action=A&{}=1", "A.".repeat(100_000));
        let form = Form::parse(&[body.as_bytes()]).expect("a form");
        assert!(parameters(&form).expect("parameters").to_string().len() < 100);
    }
}
