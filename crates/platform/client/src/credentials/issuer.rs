//! Requests for a session: to STS, and to the metadata services of containers and instances.
//!
//! Token files are read for each request, because the platform replaces them. Errors of parsers are
//! left out, because they could quote a secret.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST};
use http::request::Builder;
use meridian_model::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::cache::Session;
use super::location::Location;
use super::{CredentialsError, IssuerError};
use crate::access_key::read_text;
use crate::{AccessKey, LastingConnection, Route, TransportError};

const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);
/// The time after which the next server of STS is asked too.
const HEAD_START: Duration = Duration::from_secs(1);
/// Amazon EC2 User Guide, "Retrieve security credentials from instance metadata".
const ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";

/// A service that issues sessions.
pub(super) enum Issuer {
    WebIdentity(WebIdentity),
    Container { location: Location, token: Option<ContainerToken> },
    Instance(Location),
}

/// The parameters of AssumeRoleWithWebIdentity.
pub(super) struct WebIdentity {
    pub(super) token_file: PathBuf,
    pub(super) role_arn: String,
    pub(super) session_name: String,
    /// Servers of STS, which are asked in this order.
    pub(super) servers: Vec<Location>,
}

/// The header `Authorization` for the metadata service of a container.
pub(super) enum ContainerToken {
    File(PathBuf),
    Text(String),
}

impl Issuer {
    /// Checks that the token can be read.
    pub(super) fn check(&self) -> Result<(), CredentialsError> {
        match self {
            Self::WebIdentity(identity) => identity.form().map(drop),
            Self::Container { token: Some(token), .. } => token.read().map(drop),
            Self::Container { token: None, .. } | Self::Instance(_) => Ok(()),
        }
    }

    pub(super) async fn fetch(self, route: Route) -> Result<Session, CredentialsError> {
        let direct = Route { use_proxy: false, ..route.clone() };
        match self {
            Self::WebIdentity(identity) => identity.assume_role(&route).await,
            Self::Container { location, token } => {
                let token = token.as_ref().map(ContainerToken::read).transpose()?;
                let server = Server { location: &location, route: &direct };
                server.session_of_container(token).await.map_err(|error| server.named(error))
            }
            Self::Instance(location) => {
                let server = Server { location: &location, route: &direct };
                server.session_of_instance().await.map_err(|error| server.named(error))
            }
        }
    }
}

impl WebIdentity {
    /// Returns the first session, or the last error.
    async fn assume_role(&self, route: &Route) -> Result<Session, CredentialsError> {
        let form = &self.form()?;
        let attempts = self.servers.iter().zip(0..).map(|(location, earlier)| async move {
            tokio::time::sleep(HEAD_START * earlier).await;
            let server = Server { location, route };
            server.session_of_sts(form.clone()).await.map_err(|error| server.named(error))
        });
        let mut attempts: FuturesUnordered<_> = attempts.collect();
        let mut result = Err(CredentialsError::NoSource);
        while result.is_err()
            && let Some(next) = attempts.next().await
        {
            result = next;
        }
        result
    }

    fn form(&self) -> Result<String, CredentialsError> {
        let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        Ok(format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}\
             &WebIdentityToken={}",
            encoded(&self.role_arn),
            encoded(&self.session_name),
            encoded(&read_token(&self.token_file)?)
        ))
    }
}

impl ContainerToken {
    fn read(&self) -> Result<String, CredentialsError> {
        match self {
            Self::File(file) => read_token(file),
            Self::Text(text) => Ok(text.clone()),
        }
    }
}

fn read_token(file: &Path) -> Result<String, CredentialsError> {
    Ok(read_text(file)?.trim().to_owned())
}

struct Server<'a> {
    location: &'a Location,
    route: &'a Route,
}

impl Server<'_> {
    async fn session_of_sts(&self, form: String) -> Result<Session, IssuerError> {
        let request = Request::post(&self.location.path)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        session_in_xml(&self.send(request, form).await?)
    }

    async fn session_of_container(&self, token: Option<String>) -> Result<Session, IssuerError> {
        let mut request = Request::get(&self.location.path);
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, token);
        }
        session_in_json(&self.send(request, String::new()).await?)
    }

    /// Uses IMDSv2 only.
    async fn session_of_instance(&self) -> Result<Session, IssuerError> {
        let base = self.location.path.trim_end_matches('/');
        let request = Request::put(format!("{base}/latest/api/token"))
            .header("x-aws-ec2-metadata-token-ttl-seconds", "60")
            .header(CONTENT_LENGTH, "0");
        let token = self.send(request, String::new()).await?;
        let get = |role: &str| {
            let request = Request::get(format!("{base}{ROLES_PATH}{role}"));
            self.send(request.header("x-aws-ec2-metadata-token", token.trim_ascii()), String::new())
        };
        let roles = match get("").await {
            Err(IssuerError::Refused { status: 404, .. }) => Bytes::new(),
            roles => roles?,
        };
        let roles = String::from_utf8_lossy(&roles);
        let role = roles.split_whitespace().next().ok_or(IssuerError::NoRole)?;
        session_in_json(&get(role).await?)
    }

    /// Returns the body of a successful response.
    async fn send(&self, request: Builder, body: String) -> Result<Bytes, IssuerError> {
        let endpoint =
            self.route.endpoint(&self.location.origin).map_err(TransportError::Connect)?;
        let request = request.header(HOST, endpoint.authority()).body(body.into());
        let request = request.map_err(|_| IssuerError::InvalidRequest)?;
        let mut connection = LastingConnection::new(endpoint).with_time_limit(REQUEST_TIME_MAX);
        let response = connection.exchange(request).await?;
        if response.status.is_success() {
            return Ok(response.body);
        }
        let status_name = || response.status.canonical_reason().map(str::to_owned);
        let code = response.xml_error_code().or_else(status_name).unwrap_or_default();
        Err(IssuerError::Refused { status: response.status.as_u16(), code })
    }

    fn named(&self, source: IssuerError) -> CredentialsError {
        CredentialsError::Issuer { url: self.location.origin.clone(), source }
    }
}

#[derive(Deserialize)]
struct StsResponse {
    #[serde(rename = "AssumeRoleWithWebIdentityResult")]
    result: StsResult,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StsResult {
    credentials: Issued,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Issued {
    access_key_id: String,
    secret_access_key: String,
    /// Metadata services use the shorter name.
    #[serde(alias = "Token")]
    session_token: String,
    expiration: String,
}

impl Issued {
    fn session(self) -> Option<Session> {
        let expiration = OffsetDateTime::parse(self.expiration.trim(), &Rfc3339).ok()?;
        let seconds = u64::try_from(expiration.unix_timestamp()).ok()?;
        let key = AccessKey {
            access_key_id: self.access_key_id.trim().to_owned(),
            secret: self.secret_access_key.trim().to_owned(),
            session_token: Some(self.session_token.trim().to_owned()),
        };
        Some(Session { key, expires_at: Timestamp::from_millis(seconds * 1_000) })
    }
}

fn session_in_xml(body: &[u8]) -> Result<Session, IssuerError> {
    let response = quick_xml::de::from_str::<StsResponse>(&String::from_utf8_lossy(body)).ok();
    response.and_then(|it| it.result.credentials.session()).ok_or(IssuerError::InvalidResponse)
}

fn session_in_json(body: &[u8]) -> Result<Session, IssuerError> {
    serde_json::from_slice(body).ok().and_then(Issued::session).ok_or(IssuerError::InvalidResponse)
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;

    use super::*;

    const JSON: &str = r#"{"Code":"Success","AccessKeyId":"id","SecretAccessKey":"secret",
        "Token":"a+b","Expiration":"2026-01-01T00:00:00Z"}"#;
    const XML: &str = r#"<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/">
        <AssumeRoleWithWebIdentityResult><Audience>a</Audience><Credentials>
          <SessionToken>
            a&#43;b
          </SessionToken><SecretAccessKey>secret</SecretAccessKey>
          <Expiration>2026-01-01T01:00:00.250+01:00</Expiration><AccessKeyId>id</AccessKeyId>
        </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"#;

    #[test]
    fn both_formats_have_a_session() {
        for session in [session_in_json(JSON.as_bytes()), session_in_xml(XML.as_bytes())] {
            let Session { key, expires_at } = session.unwrap();
            assert_eq!((key.access_key_id.as_str(), key.secret.as_str()), ("id", "secret"));
            assert_eq!(key.session_token.as_deref(), Some("a+b"));
            assert_eq!(expires_at.as_millis(), 1_767_225_600_000);
        }
    }

    #[test]
    fn other_responses_are_invalid() {
        for body in ["", "<html/>", r#"{"Code":"Failure"}"#, &JSON.replace("2026-", "")] {
            assert!(session_in_json(body.as_bytes()).is_err(), "{body}");
            assert!(session_in_xml(body.as_bytes()).is_err(), "{body}");
        }
    }

    #[test]
    fn hostile_responses_cause_no_panic() {
        let words = ["<![CDATA[", "<!DOCTYPE a>", "&#0;", "9999", "</Credentials>", "null"];
        Campaign::new("sessions").inputs([JSON, XML].map(Vec::from)).words(&words).run(|input| {
            drop((session_in_json(input), session_in_xml(input)));
        });
    }
}
