//! CloudFormation beside the API of a listener.

use std::sync::Arc;

use http::StatusCode;
use http::request::Parts;
use meridian_aws_protocol::sigv4::claimed_scope;
use meridian_identity::delegation::QUESTION;
use meridian_server::answer::Answer;
use meridian_server::body::{self, BodyMemory, BodySource};
use meridian_server::other_services::{self, is_for_kms};
use meridian_server::{Connection, Handler, Limits};
use meridian_system::metrics::Metrics;

use crate::authorization::Incoming;
use crate::bootstrap::{self, ObjectName, answer_for_parameter, may_read_parameter};
use crate::error::ApiError;
use crate::service::CloudFormation;
use crate::{api, client};

/// Returns whether a request is for CloudFormation, or for one of the CDK's asset buckets.
#[must_use]
pub fn is_for_cloudformation(parts: &Parts) -> bool {
    Route::of(parts).is_some_and(|route| !matches!(route, Route::Parameter))
}

/// Returns the name of the service that a request is signed for, unless nodes have that service.
pub(crate) fn other_service(parts: &Parts) -> Option<String> {
    if is_for_kms(parts) { None } else { claimed_scope(parts)?.other_service }
}

enum Route {
    Stacks,
    Bucket(ObjectName),
    /// The request reads an SSM parameter. Only its body tells which.
    Parameter,
}

impl Route {
    fn of(parts: &Parts) -> Option<Self> {
        match other_service(parts)?.as_str() {
            "cloudformation" => Some(Self::Stacks),
            "s3" => ObjectName::of_request(parts).map(Self::Bucket),
            _ => may_read_parameter(parts).then_some(Self::Parameter),
        }
    }
}

/// Serves CloudFormation, and passes all other requests to the API.
pub struct WithCloudFormation<H> {
    api: Arc<H>,
    cloudformation: Option<CloudFormation>,
    body_memory: BodyMemory,
}

impl<H: Handler> WithCloudFormation<H> {
    /// Returns the handler of a listener. Without CloudFormation, it is just the API.
    pub fn new(api: Arc<H>, cloudformation: Option<CloudFormation>) -> Self {
        Self { body_memory: BodyMemory::new(api.limits()), api, cloudformation }
    }

    async fn serve(
        &self,
        CloudFormation(shared): &CloudFormation,
        route: Route,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        let body = match body::read(body, self.limits(), &self.body_memory).await {
            Ok(body) => body,
            Err(error) => {
                let error = error.to_service_error(self.limits());
                let status = StatusCode::from_u16(error.code.status()).unwrap_or_default();
                return Some(other_services::error(
                    parts,
                    status,
                    error.code.as_str(),
                    &error.message,
                ));
            }
        };
        let incoming = Incoming {
            api: Arc::clone(&self.api) as Arc<dyn client::Api>,
            connection: connection.duplicate(),
            parts: parts.clone(),
            body: body.bytes.clone(),
        };
        let answer = match route {
            Route::Stacks => {
                let task = shared.spawn(api::respond(Arc::clone(shared), incoming));
                let ended =
                    || api::xml::refusal(&ApiError::unavailable("The request was interrupted."));
                return Some(task.await.ok().flatten().unwrap_or_else(ended));
            }
            Route::Bucket(name) => bootstrap::respond(&shared.assets, name, &incoming).await,
            Route::Parameter => match answer_for_parameter(&body.bytes) {
                Some(answer) => Ok(answer),
                None => {
                    return self
                        .api
                        .answer(connection, parts, BodySource::Complete(incoming.body))
                        .await;
                }
            },
        };
        let refusal = |it: ApiError| other_services::error(parts, it.status, it.code, &it.message);
        Some(answer.unwrap_or_else(refusal))
    }
}

impl<H: Handler> Handler for WithCloudFormation<H> {
    fn limits(&self) -> &Limits {
        self.api.limits()
    }

    fn metrics(&self) -> Option<&Metrics> {
        self.api.metrics()
    }

    async fn answer(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        // With this header, a client could get a stack's session and pass for CloudFormation.
        if parts.headers.contains_key(QUESTION) {
            body::skip(body, self.limits()).await;
            let message = format!("Only CloudFormation may send the header {QUESTION}.");
            return Some(other_services::error(
                parts,
                StatusCode::FORBIDDEN,
                "AccessDenied",
                &message,
            ));
        }
        match self.cloudformation.as_ref().and_then(|it| Some((it, Route::of(parts)?))) {
            Some((own, route)) => Box::pin(self.serve(own, route, connection, parts, body)).await,
            None => self.api.answer(connection, parts, body).await,
        }
    }
}
