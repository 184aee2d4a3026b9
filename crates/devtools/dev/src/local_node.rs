//! A node of a local cluster behind the gateway, which calls it without a connection.

use std::path::PathBuf;
use std::sync::Arc;

use meridian_faults::api::{Failover, ListedFault};
use meridian_faults::fail_over;
use meridian_faults::recovery::{Attempt, Opening};
use meridian_gateway::{Condition, Node, Request, Undelivered};
use meridian_model::NodeName;
use meridian_node::endpoint::{RegionEndpoint, readiness};
use meridian_server::answer::Answer;
use meridian_server::body::BodySource;
use meridian_server::{Api, Handler, NodeReadiness};

use crate::region_ports::PortSwitch;

pub(crate) struct LocalNode {
    pub(crate) name: NodeName,
    /// The endpoint of this node alone.
    pub(crate) endpoint: Arc<RegionEndpoint>,
    pub(crate) api: Api,
    pub(crate) admin_socket: PathBuf,
    pub(crate) ports: PortSwitch,
}

impl Node for LocalNode {
    fn name(&self) -> Option<NodeName> {
        Some(self.name.clone())
    }

    fn condition(&self) -> Condition {
        match self.endpoint.next() {
            Ok(services) if services.node.readiness().is_ready() => Condition::Ready,
            Ok(_) => Condition::Unready,
            Err(_) => Condition::Unusable,
        }
    }

    fn readiness(&self) -> Option<NodeReadiness> {
        let services = self.endpoint.next().ok()?;
        Some(readiness(&self.name, &services))
    }

    async fn send(&self, request: Request<'_>) -> Result<Answer, Undelivered> {
        let body = BodySource::Complete(request.body.clone());
        self.api
            .answer(request.connection, request.parts, body)
            .await
            .ok_or(Undelivered::NoResponse)
    }

    async fn share(&self, _: &[ListedFault]) -> Result<Vec<ListedFault>, String> {
        self.ports.update().await;
        Ok(Vec::new()) // the gateway and all nodes have the same table
    }

    async fn fail_over(&self, failover: &Failover) -> Result<String, String> {
        fail_over(&self.admin_socket, failover).await
    }

    async fn attempt(&self, attempt: &Attempt) -> Opening {
        attempt.make(&self.api, &self.name.region).await
    }
}
