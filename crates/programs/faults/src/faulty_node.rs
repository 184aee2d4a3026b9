//! The API listener of a node that accepts faults from a gateway.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Method, StatusCode};
use meridian_model::NodeName;
use meridian_server::answer::{Answer, message};
use meridian_server::body::{self, BodyMemory, BodySource};
use meridian_server::{Api, Connection, Handler, Limits, is_about_faults};
use meridian_system::metrics::Metrics;

use crate::api::{self, ListedFault, Message};
use crate::failover::fail_over;
use crate::recovery::Attempt;
use crate::serving::{
    ACTIVE_MAX, LEASE, Refusal, conflict, decode, invalid, json, refuse_other_origins,
};
use crate::{FaultKind, Faults};

/// Serves the API of a node, unless a fault stops or freezes it.
pub struct FaultyNode {
    api: Api,
    name: NodeName,
    faults: Arc<Faults>,
    admin_socket: PathBuf,
    body_memory: BodyMemory,
}

impl FaultyNode {
    /// Returns the handler. `faults` must also be the fault gate of the node.
    #[must_use]
    pub fn new(api: Api, name: NodeName, faults: Arc<Faults>, admin_socket: PathBuf) -> Self {
        Self { body_memory: BodyMemory::new(api.limits()), api, name, faults, admin_socket }
    }

    async fn control(&self, parts: &Parts, body: BodySource) -> Result<Answer, Refusal> {
        let body = body::read(body, self.limits(), &self.body_memory).await;
        let body = body.map_err(|error| invalid(error.to_service_error(self.limits()).message))?;
        refuse_other_origins(&parts.headers)?;
        match (&parts.method, parts.uri.path()) {
            (&Method::PUT, api::FAULTS) => self.renew(decode(&body.bytes)?),
            (&Method::POST, api::FAILOVER) => {
                let done = fail_over(&self.admin_socket, &decode(&body.bytes)?).await;
                Ok(json(&Message { message: done.map_err(conflict)? }))
            }
            (&Method::POST, api::RECOVERY) => {
                let attempt: Attempt = decode(&body.bytes)?;
                Ok(json(&attempt.make(&self.api, &self.name.region).await))
            }
            _ => Err((
                StatusCode::METHOD_NOT_ALLOWED,
                "this is a node, not the gateway; send faults to the gateway's port".to_owned(),
            )),
        }
    }

    fn renew(&self, shared: Vec<ListedFault>) -> Result<Answer, Refusal> {
        shared.iter().try_for_each(|listed| listed.fault.check()).map_err(invalid)?;
        if shared.iter().filter(|listed| listed.remaining_ms > 0).count() > ACTIVE_MAX {
            return Err(invalid(format!("more than {ACTIVE_MAX} faults are active")));
        }
        let renew = |listed: ListedFault| {
            let time = Duration::from_millis(listed.remaining_ms).min(LEASE);
            self.faults.put(&listed.id, listed.fault, time)
        };
        Ok(json(&shared.into_iter().map(renew).collect::<Vec<_>>()))
    }
}

impl Handler for FaultyNode {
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
        if is_about_faults(parts.uri.path()) {
            let result = Box::pin(self.control(parts, body)).await;
            return Some(result.unwrap_or_else(|(status, text)| message(status, &text)));
        }
        let faults = self.faults.active();
        let Some(halt) = faults.iter().find(|active| active.fault.halts(&self.name)) else {
            return self.api.answer(connection, parts, body).await;
        };
        halt.hit();
        if halt.fault.kind == FaultKind::Freeze {
            halt.ended().await;
        }
        None
    }
}
