//! The claims of a verified token, and their check against the provider in IAM.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use meridian_aws_protocol::query::constraints::{SESSION_NAME, TAG_KEY, TAG_VALUE, TAGS_MAX};
use meridian_aws_protocol::sigv4::SKEW_MAX;
use meridian_model::Timestamp;
use meridian_model::entities::oidc_provider_url;
use serde_json::{Map, Value};

use crate::web_identity::{TokenError, WebIdentity};

/// Maximum time since a token was issued, whatever its expiry time.
const AGE_MAX: Duration = Duration::from_hours(24);

/// Maximum length of a subject in characters (AWS STS API Reference).
const SUBJECT_LEN_MAX: usize = 255;

/// Claims that are also condition keys, besides `aud`, `oaud` and `sub`: those that AWS offers for
/// every provider, and those that it offers for certain CI systems (Service Authorization
/// Reference, "Condition keys for AWS Security Token Service"). Here, every provider has them,
/// because these systems are often self-hosted as well.
const CONDITION_CLAIMS: [&str; 30] = [
    "actor",
    "actor_id",
    "amr",
    "build_branch",
    "cluster_id",
    "cluster_name",
    "email",
    "enterprise_id",
    "environment",
    "job_workflow_ref",
    "namespace_id",
    "oidc.circleci.com/project-id",
    "organization_id",
    "organization_slug",
    "pipeline_id",
    "pipeline_slug",
    "pipeline_source",
    "project_id",
    "ref",
    "ref_protected",
    "repository",
    "repository_id",
    "repository_owner_id",
    "rpst_id",
    "runner_environment",
    "user_access_level",
    "user_email",
    "user_id",
    "user_login",
    "workflow",
];

const TAGS: &str = "https://aws.amazon.com/tags";
const PRINCIPAL_TAGS: &str = "principal_tags";
const TRANSITIVE_TAG_KEYS: &str = "transitive_tag_keys";
const SOURCE_IDENTITY: &str = "https://aws.amazon.com/source_identity";
const ROLES: &str = "https://aws.amazon.com/roles";

/// An identity provider in IAM.
#[derive(Clone, Copy, Debug)]
pub struct Provider<'a> {
    /// Its ARN.
    pub arn: &'a str,
    /// Its URL without `https://`.
    pub url: &'a str,
    /// The client IDs that tokens may be issued for.
    pub client_ids: &'a BTreeSet<String>,
}

/// The claims of a token whose signature was verified.
pub struct Claims(Map<String, Value>);

impl fmt::Debug for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Claims({})", self.0.len())
    }
}

impl Claims {
    pub(super) fn of_verified_token(claims: Map<String, Value>) -> Self {
        Self(claims)
    }

    /// Checks that the token is valid at the time `now` for one of the clients of `provider`.
    ///
    /// # Errors
    /// The first claim that is missing or refused.
    pub fn check(&self, provider: Provider<'_>, now: Timestamp) -> Result<WebIdentity, TokenError> {
        let issuer = self.text("iss")?;
        if oidc_provider_url(issuer).as_deref() != Some(provider.url) {
            return Err(TokenError::no_provider(issuer));
        }
        self.check_times(now)?;
        let audience = self.audience(provider.client_ids)?;
        let subject = self.text("sub")?;
        let is_subject = !subject.is_empty()
            && subject.chars().count() <= SUBJECT_LEN_MAX
            && !subject.chars().any(char::is_control);
        if !is_subject {
            return Err(TokenError::InvalidClaim("sub"));
        }
        let tags = self.tags()?;
        Ok(WebIdentity {
            provider_arn: provider.arn.to_owned(),
            provider_url: provider.url.to_owned(),
            subject: subject.to_owned(),
            conditions: self.conditions(subject, audience),
            audience: audience.to_owned(),
            transitive_tag_keys: self.transitive_tag_keys(&tags)?,
            tags,
            source_identity: self.source_identity()?,
            roles: self.roles()?,
        })
    }

    fn check_times(&self, now: Timestamp) -> Result<(), TokenError> {
        let expired_at = self.time("exp")?.ok_or(TokenError::MissingClaim("exp"))?;
        let issued_at = self.time("iat")?.ok_or(TokenError::MissingClaim("iat"))?;
        let now = now.as_millis() / 1000;
        if now >= expired_at.saturating_add(SKEW_MAX.as_secs()) {
            return Err(TokenError::Expired { now, expired_at });
        }
        let age = now.saturating_sub(issued_at);
        if age > AGE_MAX.as_secs() {
            return Err(TokenError::TooOld { age });
        }
        let latest = now.saturating_add(SKEW_MAX.as_secs());
        if issued_at > latest {
            return Err(TokenError::NotYetValid("iat"));
        }
        if self.time("nbf")?.is_some_and(|valid_from| valid_from > latest) {
            return Err(TokenError::NotYetValid("nbf"));
        }
        Ok(())
    }

    /// Returns the client that the token was issued for: `azp` if the token has this claim,
    /// otherwise the first known client in `aud`.
    fn audience(&self, client_ids: &BTreeSet<String>) -> Result<&str, TokenError> {
        let audiences = self.texts("aud").ok_or(TokenError::MissingClaim("aud"))?;
        let candidates = match self.0.get("azp") {
            Some(party) => vec![party.as_str().ok_or(TokenError::WrongAudience)?],
            None => audiences,
        };
        candidates
            .into_iter()
            .find(|audience| client_ids.contains(*audience))
            .ok_or(TokenError::WrongAudience)
    }

    fn conditions(&self, subject: &str, audience: &str) -> BTreeMap<String, Vec<String>> {
        let values = CONDITION_CLAIMS.iter().filter_map(|name| {
            let values = match self.0.get(*name)? {
                Value::Array(values) => values.iter().filter_map(scalar).collect(),
                value => vec![scalar(value)?],
            };
            Some(((*name).to_owned(), values))
        });
        let mut conditions: BTreeMap<_, _> = values.collect();
        conditions.insert("sub".to_owned(), vec![subject.to_owned()]);
        conditions.insert("aud".to_owned(), vec![audience.to_owned()]);
        let audiences = self.texts("aud").unwrap_or_default();
        conditions.insert("oaud".to_owned(), audiences.into_iter().map(str::to_owned).collect());
        conditions
    }

    /// Returns the session tags, from the nested or the flat form of their claim.
    fn tags(&self) -> Result<BTreeMap<String, String>, TokenError> {
        let invalid = || TokenError::InvalidClaim(TAGS);
        let nested = match self.0.get(TAGS).and_then(|tags| tags.get(PRINCIPAL_TAGS)) {
            None => None,
            Some(tags) => Some(tags.as_object().ok_or_else(invalid)?),
        };
        let prefix = format!("{TAGS}/{PRINCIPAL_TAGS}/");
        let flat = self
            .0
            .iter()
            .filter_map(|(name, value)| name.strip_prefix(&prefix).map(|key| (key, value)));
        let nested = nested.into_iter().flatten().map(|(key, value)| (key.as_str(), value));
        let mut tags = BTreeMap::new();
        let mut keys = BTreeSet::new();
        for (key, value) in nested.chain(flat) {
            let value = match value {
                Value::Array(values) if values.len() == 1 => values[0].as_str(),
                value => value.as_str(),
            };
            let value = value
                .filter(|value| TAG_KEY.allows(key) && TAG_VALUE.allows(value))
                .ok_or_else(invalid)?;
            if !keys.insert(key.to_lowercase()) || keys.len() > TAGS_MAX {
                return Err(invalid());
            }
            tags.insert(key.to_owned(), value.to_owned());
        }
        Ok(tags)
    }

    fn transitive_tag_keys(
        &self,
        tags: &BTreeMap<String, String>,
    ) -> Result<Vec<String>, TokenError> {
        let nested = self.0.get(TAGS).and_then(|tags| tags.get(TRANSITIVE_TAG_KEYS));
        let flat = self.0.get(&format!("{TAGS}/{TRANSITIVE_TAG_KEYS}"));
        let Some(value) = nested.or(flat) else { return Ok(Vec::new()) };
        let is_tag = |key: &&str| tags.keys().any(|tag| tag.to_lowercase() == key.to_lowercase());
        let keys = texts(value).filter(|keys| keys.iter().all(is_tag));
        keys.map(|keys| keys.into_iter().map(str::to_owned).collect())
            .ok_or(TokenError::InvalidClaim(TAGS))
    }

    fn source_identity(&self) -> Result<Option<String>, TokenError> {
        let Some(value) = self.0.get(SOURCE_IDENTITY) else { return Ok(None) };
        let text = value.as_str().filter(|text| SESSION_NAME.allows(text));
        text.map(|text| Some(text.to_owned())).ok_or(TokenError::InvalidClaim(SOURCE_IDENTITY))
    }

    fn roles(&self) -> Result<Option<BTreeSet<String>>, TokenError> {
        let Some(value) = self.0.get(ROLES) else { return Ok(None) };
        let roles = texts(value).ok_or(TokenError::InvalidClaim(ROLES))?;
        Ok(Some(roles.into_iter().map(str::to_owned).collect()))
    }

    fn text(&self, name: &'static str) -> Result<&str, TokenError> {
        self.0.get(name).and_then(Value::as_str).ok_or(TokenError::MissingClaim(name))
    }

    fn texts(&self, name: &str) -> Option<Vec<&str>> {
        texts(self.0.get(name)?).filter(|texts| !texts.is_empty())
    }

    /// Returns a time in whole seconds. AWS accepts only whole numbers, too.
    fn time(&self, name: &'static str) -> Result<Option<u64>, TokenError> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        value.as_u64().map(Some).ok_or(TokenError::InvalidClaim(name))
    }
}

/// Returns a text, or a list of texts.
fn texts(value: &Value) -> Option<Vec<&str>> {
    match value {
        Value::String(text) => Some(vec![text]),
        Value::Array(values) => values.iter().map(Value::as_str).collect(),
        _ => None,
    }
}

/// Returns a single value in the spelling of policies.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
