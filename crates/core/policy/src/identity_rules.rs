//! Rules for policies of identities and sessions: the format of their actions and resources.
//!
//! The rules and messages are those of IAM. It applies each rule to all statements before the next
//! one, so a document with several faults has the same error as on AWS.

use meridian_model::ServiceError;

use crate::document::malformed;
use crate::json::Json;

/// The actions and resources of all statements.
pub(crate) struct Elements<'a>(Vec<Element<'a>>);

#[derive(Default)]
struct Element<'a> {
    actions: Vec<&'a str>,
    resources: Vec<&'a str>,
}

impl<'a> Elements<'a> {
    /// Reads the statements of a document that was compiled without an error.
    pub(crate) fn of(statements: &'a [Json]) -> Self {
        let texts = |value: &'a Json| value.texts().unwrap_or_default();
        let read = |statement: &'a Json| {
            let mut element = Element::default();
            let Json::Object(members) = statement else { return element };
            for (name, value) in members {
                match &**name {
                    "Action" | "NotAction" => element.actions = texts(value),
                    "Resource" | "NotResource" => element.resources = texts(value),
                    _ => {}
                }
            }
            element
        };
        Self(statements.iter().map(read).collect())
    }

    /// Checks that ARNs with empty parts are complete. The first resource that is in no partition
    /// ends this check, and [`Elements::check_formats`] refuses it.
    pub(crate) fn check_abbreviations(&self) -> Result<(), ServiceError> {
        let is_faulty = |resource: &&str| {
            let parts = arn_parts(resource);
            let is_complete = parts.len() >= 6 || !parts.contains(&"");
            !is_complete || parts.get(2) == Some(&"")
        };
        let mut resources = self.0.iter().flat_map(|element| {
            let arns = element.resources.iter().filter(|resource| **resource != "*");
            arns.take_while(|arn| has_partition(&arn_parts(arn)))
        });
        if resources.any(is_faulty) { Err(failed_parsing()) } else { Ok(()) }
    }

    /// Checks that all statements have actions and resources in the right format.
    pub(crate) fn check_formats(&self) -> Result<(), ServiceError> {
        if self.0.iter().any(|element| element.actions.is_empty()) {
            return Err(malformed("Policy statement must contain actions."));
        }
        if self.0.iter().any(|element| element.resources.is_empty()) {
            return Err(malformed("Policy statement must contain resources."));
        }
        let mut resources = self.0.iter().flat_map(|element| &element.resources);
        resources.try_for_each(|resource| check_resource(resource))?;
        let mut actions = self.0.iter().flat_map(|element| &element.actions);
        actions.try_for_each(|action| check_action(action))
    }
}

/// The error for values that only the former parser of IAM refuses.
pub(crate) fn failed_parsing() -> ServiceError {
    malformed("The policy failed legacy parsing")
}

/// Checks the name of an action, such as `kms:Encrypt`.
pub(crate) fn check_action(action: &str) -> Result<(), ServiceError> {
    if action == "*" {
        return Ok(());
    }
    let (service, name) = action.split_once(':').ok_or_else(no_vendor)?;
    if name.contains(':') {
        return Err(malformed("Actions/Condition can contain only one colon."));
    }
    if name.is_empty() || service.is_empty() {
        return Err(no_vendor());
    }
    if !service.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
        return Err(malformed(format!("Vendor {service} is not valid")));
    }
    Ok(())
}

/// The error for an action or a condition key without the name of a service.
pub(crate) fn no_vendor() -> ServiceError {
    malformed("Actions/Conditions must be prefaced by a vendor, e.g., iam, sdb, ec2, etc.")
}

fn check_resource(resource: &str) -> Result<(), ServiceError> {
    if resource == "*" {
        return Ok(());
    }
    let parts = arn_parts(resource);
    if parts.len() < 2 || parts[0] != "arn" && has_partition(&parts) {
        let message = format!("Resource {resource} must be in ARN format or \"*\".");
        return Err(malformed(message));
    }
    if !has_partition(&parts) {
        let missing = ["*"; 4].into_iter().skip(parts.len() - 2);
        let arn: Vec<&str> =
            std::iter::once("arn").chain(parts[1..].iter().copied()).chain(missing).collect();
        let (partition, arn) = (parts[1], arn.join(":"));
        let message = format!(r#"Partition "{partition}" is not valid for resource "{arn}"."#);
        return Err(malformed(message));
    }
    let part = |at: usize| parts.get(at).copied().unwrap_or("*");
    match part(2) {
        vendor if vendor.contains(['*', '?']) => {
            Err(malformed("Resource vendor must be fully qualified and cannot contain regexes."))
        }
        "iam" if !matches!(part(3), "" | "*") => {
            Err(malformed(format!("IAM resource {resource} cannot contain region information.")))
        }
        "iam" if !is_iam_path(part(5)) => Err(malformed(format!(
            "IAM resource path must either be \"*\" or start with {}.",
            IAM_PATHS.join(", ")
        ))),
        // Only resources that belong to an account, such as access points, are in one Region.
        "s3" if !matches!(part(3), "" | "*") && part(4).is_empty() => {
            Err(malformed(format!("Resource {resource} can not contain region information.")))
        }
        _ => Ok(()),
    }
}

/// Splits an ARN at its colons, except for those in policy variables.
fn arn_parts(text: &str) -> Vec<&str> {
    let mut is_in_variable = false;
    text.split(|letter: char| {
        match letter {
            '{' => is_in_variable = true,
            '}' => is_in_variable = false,
            _ => {}
        }
        letter == ':' && !is_in_variable
    })
    .collect()
}

fn has_partition(parts: &[&str]) -> bool {
    parts.get(1).is_some_and(|partition| *partition == "aws" || partition.starts_with("aws-"))
}

fn is_iam_path(path: &str) -> bool {
    path == "*" || IAM_PATHS.iter().any(|start| path.starts_with(start))
}

const IAM_PATHS: [&str; 13] = [
    "user/",
    "federated-user/",
    "role/",
    "group/",
    "instance-profile/",
    "mfa/",
    "server-certificate/",
    "policy/",
    "sms-mfa/",
    "saml-provider/",
    "oidc-provider/",
    "report/",
    "access-report/",
];

#[cfg(test)]
mod tests {
    use crate::document::{Policy, PolicyKind};

    /// The error of a managed policy with these members after the version.
    fn refusal(members: &str) -> String {
        let document = format!(r#"{{"Version":"2012-10-17",{members}}}"#);
        Policy::parse(&document, PolicyKind::Managed).expect_err(&document).message
    }

    fn refusal_of(statement: &str) -> String {
        refusal(&format!(r#""Statement":{{"Effect":"Allow",{statement}}}"#))
    }

    #[test]
    fn refusals_of_resources() {
        let vendor = "Resource vendor must be fully qualified and cannot contain regexes.";
        for (resource, message) in [
            ("invalid resource", r#"Resource invalid resource must be in ARN format or "*"."#),
            ("", r#"Resource  must be in ARN format or "*"."#),
            (
                "${aws:PrincipalArn}",
                r#"Resource ${aws:PrincipalArn} must be in ARN format or "*"."#,
            ),
            ("a:aws:s3:::x", r#"Resource a:aws:s3:::x must be in ARN format or "*"."#),
            ("a:b", r#"Partition "b" is not valid for resource "arn:b:*:*:*:*"."#),
            ("a:b:c", r#"Partition "b" is not valid for resource "arn:b:c:*:*:*"."#),
            ("a:b:c:d:e:f:g:h", r#"Partition "b" is not valid for resource "arn:b:c:d:e:f:g:h"."#),
            ("aws:s3:::x", r#"Partition "s3" is not valid for resource "arn:s3:::x:*"."#),
            ("arn:aws", vendor),
            ("arn:aws:*:us-east-1:111122223333:x", vendor),
            (
                "arn:aws:iam:us-east-1::x",
                "IAM resource arn:aws:iam:us-east-1::x cannot contain region information.",
            ),
            (
                "arn:aws:iam:::x",
                "IAM resource path must either be \"*\" or start with user/, federated-user/, \
                 role/, group/, instance-profile/, mfa/, server-certificate/, policy/, sms-mfa/, \
                 saml-provider/, oidc-provider/, report/, access-report/.",
            ),
            (
                "arn:aws:s3:us-east-1::x",
                "Resource arn:aws:s3:us-east-1::x can not contain region information.",
            ),
            ("arn:aws:s3::x", "The policy failed legacy parsing"),
            (r#"*","arn:aws:s3::x"#, "The policy failed legacy parsing"),
            ("arn:aws::::x", "The policy failed legacy parsing"),
            ("arn:aws::x", "The policy failed legacy parsing"),
        ] {
            let statement = format!(r#""Action":"s3:ListBucket","Resource":["{resource}"]"#);
            assert_eq!(refusal_of(&statement), message, "{resource}");
        }
    }

    #[test]
    fn the_order_of_the_rules() {
        let parsing = "The policy failed legacy parsing";
        let date = r#""Condition":{"DateGreaterThan":{"a":"sdfdsf"}}"#;
        for (statement, message) in [
            (r#""Action":"invalid""#.to_owned(), "Policy statement must contain resources."),
            (r#""Resource":"arn:aws:s3::x""#.to_owned(), parsing),
            (date.to_owned(), parsing),
            (format!(r#""Action":"s3:x","Resource":"arn:error:s3:::x",{date}"#), parsing),
            (
                r#""Action":"s:3:x","Resource":"x""#.to_owned(),
                r#"Resource x must be in ARN format or "*"."#,
            ),
            (
                r#""Action":"s3:x","Resource":["arn:error:s3:::x","arn:error:s3::x"]"#.to_owned(),
                r#"Partition "error" is not valid for resource "arn:error:s3:::x"."#,
            ),
        ] {
            assert_eq!(refusal_of(&statement), message, "{statement}");
        }
        let complete = r#""Action":"s3:x","Resource":"*""#;
        for (effects, message) in [
            (["aLLow", "Allow"], parsing),
            (["Allow", "Allow"], "Statement IDs (SID) in a single policy must be unique."),
        ] {
            let [first, second] = effects;
            let statements = format!(
                r#""Statement":[{{"Sid":"a","Effect":"{first}",{complete}}},
                {{"Sid":"a","Effect":"{second}"}}]"#
            );
            assert_eq!(refusal(&statements), message, "{statements}");
        }
    }

    #[test]
    fn unusual_policies_of_identities() {
        for statement in [
            r#""Action":"iam: asdf safdsf af ","Resource":["arn:aws:s3:::x","*"]"#,
            r#""Action":"s3.s:x","Resource":"arn:aws:fdsasf""#,
            r#""Action":"s3-s:x","Resource":"arn:aws:invalid-service:us-east-1::x""#,
            r#""NotAction":"s3:x","NotResource":"*""#,
            r#""Action":"s3:x","Resource":"arn:aws:iam:::user/x""#,
            r#""Action":"s3:x","Resource":"arn:aws:iam::*:user/${aws:username}""#,
            r#""Action":"s3:*","Resource":"arn:aws:s3:us-west-2:123456789012:accesspoint/a""#,
            r#""Action":"s3:x","Resource":"*","Condition":{"StringEqualsIfExists":{"a":"b"}}"#,
        ] {
            let document = format!(
                r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow",{statement}}}}}"#
            );
            for kind in [PolicyKind::Identity, PolicyKind::Managed, PolicyKind::Session] {
                Policy::parse(&document, kind).expect(&document);
            }
        }
    }
}
