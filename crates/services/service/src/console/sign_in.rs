//! The beginning of a session of the console, and its use.

use futures::future::BoxFuture;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_audit::{AuditRecord, EventType, JsonText, RecordedError, SourceAddress};
use meridian_aws_protocol::sigv4::SecretAccessKey;
use meridian_identity::{Caller, CredentialFault};
use meridian_model::ServiceError;
use meridian_system::workload::{Claim, Lane};

use crate::audit::{identity, own_record};
use crate::console::ConsoleBackend;
use crate::credentials::TemporaryCredentials;
use crate::credentials::console::{Source, digest};

/// The credentials that a person has entered, and the origin of the request.
#[derive(Clone, Copy)]
pub struct SignIn<'a> {
    /// The access key ID.
    pub access_key_id: &'a str,
    /// Its secret.
    pub secret: &'a SecretAccessKey,
    /// Its session token.
    pub session_token: Option<&'a str>,
    /// The address of the browser.
    pub address: IpAddr,
    /// Its `User-Agent`.
    pub user_agent: Option<&'a str>,
}

/// Reasons why there is no session.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    /// The credentials are not accepted.
    #[error("the credentials are not accepted")]
    Credentials(CredentialFault),
    /// The session could not be issued or recorded.
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl ConsoleBackend {
    /// Checks credentials, and opens a session with their permissions. It needs no leader.
    ///
    /// # Errors
    /// The credentials are wrong, or this node cannot check them.
    #[must_use]
    pub fn sign_in<'a>(
        &'a self,
        given: SignIn<'a>,
    ) -> BoxFuture<'a, Result<TemporaryCredentials, SignInError>> {
        Box::pin(async move {
            let SignIn { access_key_id, session_token, .. } = given;
            self.node.try_to_refresh().await;
            self.node.await_console_service().await?;
            let key = self
                .authenticator
                .look_up(|lookup| lookup.any_access_key(access_key_id, session_token));
            // Without a leader too, an unknown access key must look like a wrong secret.
            let uniform = |fault| match fault {
                CredentialFault::Unavailable => CredentialFault::Unrecognized,
                fault => fault,
            };
            let key = key.map_err(|fault| SignInError::Credentials(uniform(fault)))?;
            let session = if key.secret.is_same(given.secret) {
                self.authenticator.note_use(&key.caller, "signin");
                // Without a leader, the session can do nothing that needs permissions.
                if self.node.is_fresh() {
                    let _without_leader = self.iam.await_first_use(&key.caller).await;
                }
                let token = session_token.and_then(|token| STANDARD.decode(token).ok());
                let source =
                    Source::Credentials(access_key_id.to_owned(), token, digest(&key.secret));
                self.open_console(source).map_err(SignInError::Service)
            } else {
                Err(SignInError::Credentials(CredentialFault::Unrecognized))
            };
            self.record_sign_in(&key.caller, given, session.is_ok()).await?;
            session
        })
    }

    /// Opens a session of a user or role without its credentials. It works only in a cluster for
    /// development.
    ///
    /// # Errors
    /// The principal does not exist, or the cluster is not for development.
    pub fn danger_act_as(&self, arn: &str) -> Result<(TemporaryCredentials, Claim), SignInError> {
        let session = self.open_console(Source::Principal(arn.to_owned()))?;
        self.resume_console(&session.session_token).map_err(SignInError::Credentials)
    }

    /// Returns the credentials of the session with this token, and the claim for its pages.
    ///
    /// # Errors
    /// The session has ended or is not of this Region, or this node cannot check it.
    pub fn resume_console(
        &self,
        token: &str,
    ) -> Result<(TemporaryCredentials, Claim), CredentialFault> {
        let (credentials, caller) =
            self.authenticator.look_up(|lookup| lookup.resume_console(token))?;
        Ok((credentials, self.node.claim(&caller, Lane::Pages)))
    }

    pub(super) fn open_console(
        &self,
        source: Source,
    ) -> Result<TemporaryCredentials, ServiceError> {
        self.authenticator
            .lookup_in(&self.node.state(), self.node.ring()?)
            .issue_for_console(source)
    }

    async fn record_sign_in(
        &self,
        caller: &Caller,
        given: SignIn<'_>,
        is_right: bool,
    ) -> Result<(), ServiceError> {
        let (identity, region) = (identity(caller), &self.node.group().name().region);
        let failure = RecordedError { code: "AccessDenied", message: "Failed authentication" };
        let result = JsonText::object(|object| {
            object.string("ConsoleLogin", if is_right { "Success" } else { "Failure" });
        });
        let record = AuditRecord {
            event_source: "signin.amazonaws.com",
            event_type: EventType::AwsConsoleSignIn,
            response_elements: Some(&result),
            source_address: SourceAddress::Ip(given.address),
            user_agent: given.user_agent,
            error: (!is_right).then_some(failure),
            ..own_record(&identity, region, "ConsoleLogin", self.node.now(), caller.account)
        };
        self.node.write_record(&record).await
    }
}
