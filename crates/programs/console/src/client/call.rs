//! A request to one of the services, and its encoding.

use meridian_aws_protocol::sigv4::{MonitoringService, Service};
use meridian_model::{Region, Request};
use serde_json::Value;

/// A request to one of the services. It has no `Debug`, because parameters can be secrets.
#[derive(Clone)]
pub(crate) struct Call {
    pub(super) service: Service,
    pub(super) operation: &'static str,
    /// The members of the JSON protocol, without those that are `null`.
    pub(super) parameters: Value,
    /// `None` for the Region of the page.
    pub(super) region: Option<Region>,
    /// The parameters that a command must not show, each with the words that it has instead.
    pub(super) replaced: Vec<(&'static str, String)>,
}

macro_rules! constructors {
    ($($name:ident: $service:expr,)+) => {$(
        pub(crate) fn $name(operation: &'static str, parameters: Value) -> Self {
            Self::new($service, operation, parameters)
        }
    )+};
}

impl Call {
    constructors! {
        kms: Service::Kms,
        iam: Service::Iam,
        cloudwatch: Service::Monitoring(MonitoringService::CloudWatch),
        sns: Service::Monitoring(MonitoringService::Sns),
        events: Service::Monitoring(MonitoringService::EventBridge),
        quotas: Service::Monitoring(MonitoringService::ServiceQuotas),
        meridian: Service::Monitoring(MonitoringService::Meridian),
    }

    fn new(service: Service, operation: &'static str, mut parameters: Value) -> Self {
        remove_nulls(&mut parameters);
        Self { service, operation, parameters, region: None, replaced: Vec::new() }
    }

    /// Returns the call for a typed request to KMS.
    pub(crate) fn of(request: impl Into<Request>) -> Self {
        let request = request.into();
        let parameters = serde_json::from_slice(&request.to_json()).unwrap_or_default();
        Self::kms(request.operation().name(), parameters)
    }

    /// Sends the call to this Region. On a node, only some reads reach other Regions.
    pub(crate) fn in_region(self, region: &Region) -> Self {
        Self { region: Some(region.clone()), ..self }
    }

    /// Makes the command show `words` instead of a secret or a file, such as `"$PIN"` or
    /// `fileb://token.bin`. The words are not quoted, so they must not contain text of users.
    pub(crate) fn shown_as(mut self, parameter: &'static str, words: &str) -> Self {
        self.replaced.push((parameter, words.to_owned()));
        self
    }

    /// Returns the content type, the header `x-amz-target`, and the body.
    pub(super) fn encode(&self) -> (&'static str, Option<String>, String) {
        let target = match self.service {
            Service::Iam | Service::Sts => return (FORM, None, self.form()),
            Service::Kms => "TrentService",
            Service::Monitoring(service) => match service {
                MonitoringService::CloudTrail => "CloudTrail_20131101",
                MonitoringService::Tagging => "ResourceGroupsTaggingAPI_20170126",
                MonitoringService::CloudWatch => "GraniteServiceVersion20100801",
                MonitoringService::Sns => "AmazonSimpleNotificationService",
                MonitoringService::EventBridge => "AWSEvents",
                MonitoringService::ServiceQuotas => "ServiceQuotasV20190624",
                MonitoringService::Meridian => "Meridian",
            },
        };
        (JSON, Some(format!("{target}.{}", self.operation)), self.parameters.to_string())
    }

    fn form(&self) -> String {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("Action", self.operation).append_pair("Version", "2010-05-08");
        for (name, value) in self.parameters.as_object().into_iter().flatten() {
            form.extend_pairs(flattened(name, value));
        }
        form.finish()
    }
}

const JSON: &str = "application/x-amz-json-1.1";
const FORM: &str = "application/x-www-form-urlencoded";

fn remove_nulls(value: &mut Value) {
    if let Value::Object(members) = value {
        members.retain(|_, member| !member.is_null());
        members.values_mut().for_each(remove_nulls);
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(remove_nulls);
    }
}

/// Returns a value as parameters of the query protocol.
fn flattened(name: &str, value: &Value) -> Vec<(String, String)> {
    match value {
        Value::Array(items) => {
            let item = |(item, number)| flattened(&format!("{name}.member.{number}"), item);
            items.iter().zip(1..).flat_map(item).collect()
        }
        Value::Object(members) => {
            members.iter().flat_map(|(key, it)| flattened(&format!("{name}.{key}"), it)).collect()
        }
        Value::String(text) => vec![(name.to_owned(), text.clone())],
        Value::Null | Value::Bool(_) | Value::Number(_) => {
            vec![(name.to_owned(), value.to_string())]
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn iam_gets_lists_and_structures_as_a_form() {
        let call = Call::iam("Do", json!({"A": [{"B": "x&y"}, {"B": 2}], "Absent": null}));
        let expected = "Action=Do&Version=2010-05-08&A.member.1.B=x%26y&A.member.2.B=2";
        assert_eq!(call.encode(), (FORM, None, expected.to_owned()));
    }
}
