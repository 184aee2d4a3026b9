//! Identity providers that sign the tokens of all their customers with the same keys. A trust
//! policy must name the customer, or anybody could assume the role.
//!
//! AWS IAM User Guide, "Identity-provider controls for shared OIDC providers".

use meridian_model::ServiceError;

use crate::document::malformed;
use crate::json::Json;
use crate::principal_element::{Name, Principals};
use crate::statement::Statement;

/// Each provider, and the claims or keys of which one must be in a condition.
const PROVIDERS: &[(&str, &[&str])] = &[
    ("agent.buildkite.com", &["sub", "organization_id", "organization_slug", "pipeline_id"]),
    ("api.pulumi.com/oidc", &["aud"]),
    ("app.terraform.io", &["sub"]),
    ("cognito-identity.amazonaws.com", &["aud"]),
    ("gitlab.com", &["sub", "namespace_id", "project_id"]),
    ("oidc-configuration.audit-log.githubusercontent.com", &["sub"]),
    ("oidc.codefresh.io", &["sub"]),
    ("oidc.op1.openshiftapps.com/2c51blsaqa9gkjt0o9rt11mle8mmropu", &["sub"]),
    ("oidc.op1.openshiftapps.com/2f785sojlpb85i7402pk3qogugim5nfb", &["sub"]),
    ("oidc.vercel.com", &["aud"]),
    ("proidc.upbound.io", &["sub"]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/22ejnvnnturfmt6km08idd0nt4hekbn7", &["sub"]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/23e3sd27sju1hoou6ohfs68vbno607tr", &["sub"]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/23ne21h005qjl3n33d8dui5dlrmv2tmg", &["sub"]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/24jrf12m5dj7ljlfb4ta2frhrcoadm26", &["sub"]),
    ("sandboxes.cloud", &["aud"]),
    ("scalr.io", &["sub"]),
    ("sts.windows.net/33e01921-4d64-4f8c-a055-5bdaffd5e33d", &["sts:RoleSessionName"]),
    ("studio.datachain.ai/api", &["sub"]),
    ("token.actions.githubusercontent.com", &["sub", "job_workflow_ref"]),
    ("tokens.cloud.shisho.dev", &["sub"]),
    ("vstoken.actions.githubusercontent.com", &["sub"]),
];

const OPERATORS: [&str; 3] = ["StringEquals", "StringLike", "StringEqualsIgnoreCase"];

/// Checks that an `Allow` for a shared provider names a customer in its `Condition` element.
pub(crate) fn check_tenant(
    statement: &Statement,
    condition: Option<&Json>,
) -> Result<(), ServiceError> {
    for name in statement.principals.iter().flat_map(Principals::names) {
        let Name::Provider(arn) = name else { continue };
        let Some((_, url)) = arn.split_once(":oidc-provider/") else { continue };
        let Some((_, claims)) =
            PROVIDERS.iter().find(|(shared, _)| *shared == url.trim_end_matches('/'))
        else {
            continue;
        };
        let keys: Vec<String> = claims.iter().map(|claim| key_of(url, claim)).collect();
        if !condition.is_some_and(|condition| limits_one_of(condition, &keys)) {
            return Err(malformed(format!(
                "Trust policy with trusted principal {arn} must evaluate, using StringEquals, \
                 StringLike or StringEqualsIgnoreCase, {} which is not scoped to all.",
                keys.join(" or ")
            )));
        }
    }
    Ok(())
}

fn key_of(url: &str, claim: &str) -> String {
    if claim.contains(':') { claim.to_owned() } else { format!("{url}:{claim}") }
}

fn limits_one_of(condition: &Json, keys: &[String]) -> bool {
    condition.members().iter().any(|(operator, compared)| {
        compared.members().iter().any(|(key, values)| {
            let wanted = keys.iter().find(|wanted| wanted.eq_ignore_ascii_case(key));
            wanted.is_some_and(|wanted| is_comparison(operator, wanted))
                && values.one_or_many().iter().all(has_fixed_start)
        })
    })
}

/// `IfExists` and `ForAllValues` are true without the key, so they count only for the claims that
/// every token has.
fn is_comparison(operator: &str, key: &str) -> bool {
    let mut name = operator.trim_start_matches("ForAnyValue:");
    if key.ends_with(":sub") || key.ends_with(":aud") {
        name = name.trim_start_matches("ForAllValues:").trim_end_matches("IfExists");
    }
    OPERATORS.contains(&name)
}

/// The name of the customer is at the start of a claim.
fn has_fixed_start(value: &Json) -> bool {
    value.scalar().is_some_and(|text| text.starts_with(|first| !matches!(first, '*' | '?')))
}

#[cfg(test)]
mod tests {
    use crate::{Policy, PolicyKind};

    fn is_accepted(url: &str, effect: &str, condition: &str) -> bool {
        let document = format!(
            r#"{{"Statement":{{"Effect":"{effect}","Action":"sts:AssumeRoleWithWebIdentity",
            "Principal":{{"Federated":"arn:aws:iam::111122223333:oidc-provider/{url}"}},
            "Condition":{{{}}}}}}}"#,
            condition.replace('@', url)
        );
        Policy::parse(&document, PolicyKind::Trust).is_ok()
    }

    #[test]
    fn a_shared_provider_needs_a_condition_on_its_customer() {
        for (condition, expected) in [
            ("", false),
            (r#""StringEquals":{"@:aud":"sts.amazonaws.com"}"#, false),
            (r#""StringLike":{"@:sub":"*"}"#, false),
            (r#""StringLike":{"@:sub":["repo:a/b:*","?*"]}"#, false),
            (r#""StringLike":{"@:sub":"*:ref:refs/heads/main"}"#, false),
            (r#""StringNotEquals":{"@:sub":"repo:a/b"}"#, false),
            (r#""StringLike":{"other.example:sub":"repo:a/b:*"}"#, false),
            (r#""StringLike":{"@:sub":"repo:a/b:*"}"#, true),
            (r#""ForAnyValue:StringEquals":{"@:SUB":["a","b"]}"#, true),
        ] {
            for url in ["token.actions.githubusercontent.com", "gitlab.com"] {
                assert_eq!(is_accepted(url, "Allow", condition), expected, "{url} {condition}");
                assert!(is_accepted(url, "Deny", condition), "{url} {condition}");
            }
            assert!(is_accepted("issuer.example", "Allow", condition), "{condition}");
        }
    }

    #[test]
    fn a_condition_must_fail_for_a_token_without_its_claim() {
        for (condition, expected) in [
            (r#""StringEquals":{"@:organization_id":"a"}"#, true),
            (r#""StringEqualsIfExists":{"@:organization_id":"a"}"#, false),
            (r#""ForAllValues:StringEquals":{"@:organization_id":"a"}"#, false),
            (r#""ForAllValues:StringEqualsIfExists":{"@:sub":"a"}"#, true),
        ] {
            let accepted = is_accepted("agent.buildkite.com/", "Allow", condition);
            assert_eq!(accepted, expected, "{condition}");
        }
    }
}
