//! Finds the credentials in a response from the emulator's IAM or STS.

use meridian_aws_protocol::query::Form;
use meridian_identity::credentials::{EmulatedOwner, EmulatorKeys};

/// Remembers the access key in `response`, if it has a new one. `request` holds the query string
/// and the body of the request.
pub(super) fn note_credentials(keys: &EmulatorKeys, request: &[&[u8]], response: &[u8]) {
    let response = String::from_utf8_lossy(response);
    let is_new = element(&response, "SecretAccessKey").is_some();
    if let Some(id) = element(&response, "AccessKeyId").filter(|_| is_new) {
        keys.add(id, Form::parse(request).map_or(EmulatedOwner::Unknown, |form| owner(&form)));
    }
}

fn owner(form: &Form) -> EmulatedOwner {
    let parameter = |wanted: &str| {
        form.parameters().find(|(name, _)| *name == wanted).map(|(_, value)| value.to_owned())
    };
    match (parameter("RoleArn"), parameter("RoleSessionName"), parameter("UserName")) {
        (Some(role_arn), Some(name), _) => EmulatedOwner::Session { role_arn, name },
        (_, _, Some(name)) => EmulatedOwner::User(name),
        (_, _, None) => EmulatedOwner::Unknown,
    }
}

/// Returns the content of the first XML element with this name.
fn element<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.trim())
}
