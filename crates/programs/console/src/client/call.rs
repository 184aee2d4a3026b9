//! A request to one of the services, and its encoding.

use meridian_aws_protocol::documents::Description;
use meridian_aws_protocol::sigv4::{MonitoringService, Service};
use meridian_model::{KmsRequest, Operation, Region, Request, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A request whose response is read as a `T`. It has no `Debug`, because parameters can be secrets.
#[derive(Clone)]
pub(crate) struct Call<T = ()> {
    pub(super) service: Service,
    pub(super) operation: &'static str,
    /// The members of the JSON protocol, without those that are `null`.
    pub(super) parameters: Value,
    /// `None` for the Region of the page.
    pub(super) region: Option<Region>,
    /// The parameters that a command must not show, each with the words that it has instead.
    pub(super) replaced: Vec<(&'static str, String)>,
    /// Reads the response to the operation with this name.
    pub(super) decode: fn(&str, Value) -> Option<T>,
}

/// A request of any service. `Family` is one of the markers below; it only keeps the blanket
/// implementations apart, and is always inferred.
pub(crate) trait ApiRequest<Family> {
    type Response;

    fn call(self) -> Call<Self::Response>;
}

pub(crate) enum OfKms {}
pub(crate) enum OfMonitoring {}
pub(crate) enum OfConsole {}

impl<R: KmsRequest> ApiRequest<OfKms> for R {
    type Response = R::Response;

    fn call(self) -> Call<R::Response> {
        let request: Request = self.into();
        let parameters: Value = serde_json::from_slice(&request.to_json()).unwrap_or_default();
        let decode = |name: &str, members| R::select(decode_kms(name, members)?);
        Call::new(Service::Kms, request.operation().name(), parameters, decode)
    }
}

impl<R: meridian_monitoring::shapes::Request> ApiRequest<OfMonitoring> for R {
    type Response = R::Response;

    fn call(self) -> Call<R::Response> {
        Call::of_json(Service::Monitoring(R::SERVICE), R::NAME, self)
    }
}

impl<R: meridian_api_types::console::Request> ApiRequest<OfConsole> for R {
    type Response = R::Response;

    fn call(self) -> Call<R::Response> {
        let parameters = serde_json::to_value(self).unwrap_or_default();
        let service = Service::Monitoring(MonitoringService::Meridian);
        Call::new(service, R::NAME, parameters, |_, members| serde_json::from_value(members).ok())
    }
}

impl<T> ApiRequest<Self> for Call<T> {
    type Response = T;

    fn call(self) -> Self {
        self
    }
}

fn decode_kms(name: &str, mut members: Value) -> Option<Response> {
    // An operation without output has an empty body.
    if members.is_null() {
        members = Value::Object(serde_json::Map::new());
    }
    // A grant without a name is listed with an empty one, which the API model forbids.
    let grants = members.get_mut("Grants").and_then(Value::as_array_mut).into_iter().flatten();
    for grant in grants.filter_map(Value::as_object_mut) {
        grant.retain(|member, value| member != "Name" || value != "");
    }
    Response::decode(Operation::from_name(name)?, members.to_string().as_bytes()).ok()
}

impl Call {
    /// Returns a call whose response is not read.
    pub(crate) fn of<Family>(request: impl ApiRequest<Family>) -> Self {
        request.call().erased()
    }
}

impl<T: DeserializeOwned> Call<T> {
    /// Returns a call with any JSON. Empty lists are left out, as if they were not given.
    pub(crate) fn of_json(
        service: Service,
        operation: &'static str,
        parameters: impl Serialize,
    ) -> Self {
        Self::new(service, operation, without_empty(parameters), |_, members| {
            serde_json::from_value(members).ok()
        })
    }
}

impl<T> Call<T> {
    fn new(
        service: Service,
        operation: &'static str,
        mut parameters: Value,
        decode: fn(&str, Value) -> Option<T>,
    ) -> Self {
        remove_members(&mut parameters, Value::is_null);
        Self { service, operation, parameters, region: None, replaced: Vec::new(), decode }
    }

    pub(super) fn erased(&self) -> Call {
        Call {
            service: self.service,
            operation: self.operation,
            parameters: self.parameters.clone(),
            region: self.region.clone(),
            replaced: self.replaced.clone(),
            decode: |_, _| Some(()),
        }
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
            Service::Monitoring(service) => Description::of(service).target,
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

/// Returns the JSON of a shape without the fields that are `null` or empty lists.
pub(crate) fn without_empty(shape: impl Serialize) -> Value {
    let mut value = serde_json::to_value(shape).unwrap_or_default();
    remove_members(&mut value, |member| {
        member.is_null() || member.as_array().is_some_and(Vec::is_empty)
    });
    value
}

fn remove_members(value: &mut Value, is_unwanted: fn(&Value) -> bool) {
    if let Value::Object(members) = value {
        members.retain(|_, member| !is_unwanted(member));
        members.values_mut().for_each(|member| remove_members(member, is_unwanted));
    } else if let Value::Array(items) = value {
        for item in items {
            remove_members(item, is_unwanted);
        }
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
        let call = Call::<()>::of_json(
            Service::Iam,
            "Do",
            json!({"A": [{"B": "x&y"}, {"B": 2}], "Absent": null}),
        );
        let expected = "Action=Do&Version=2010-05-08&A.member.1.B=x%26y&A.member.2.B=2";
        assert_eq!(call.encode(), (FORM, None, expected.to_owned()));
    }

    #[test]
    fn an_empty_response_is_a_success() {
        let call = meridian_model::EnableKeyRequest { key_id: "1".to_owned() }.call();
        assert!((call.decode)(call.operation, Value::Null).is_some());
    }
}
