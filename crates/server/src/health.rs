//! `/healthz`, `/readyz` and `/metrics`, for load balancers, orchestrators and Prometheus, and
//! `/cluster-id`.
//!
//! None of them requires credentials. Only the port for monitoring returns data about single keys.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use meridian_audit::Metrics;
use meridian_audit::metrics::{CONTENT_TYPE, Reader};
use meridian_model::Region;
use serde::Serialize;

use crate::answer::{Answer, PLAIN, document};
use crate::endpoint::{Endpoint, NodeReadiness};

/// Returns a constant response if the process runs. Benchmarks use it as the baseline for the cost
/// of a request, so it must not do any work.
pub(crate) fn healthz() -> Answer {
    document(StatusCode::OK, PLAIN, Bytes::from_static(b"ok\n"))
}

/// Returns the name of the cluster. It shows a command whether the key of a seal is outside of the
/// cluster that it seals.
pub(crate) fn cluster_id(id: Option<&str>) -> Answer {
    document(StatusCode::OK, "application/json", serde_json::json!({"clusterId": id}).to_string())
}

/// Returns status 200 if every Region served here has a node that is ready, otherwise 503. The body
/// has the state of each node.
pub(crate) fn readyz(endpoints: &[Arc<dyn Endpoint>]) -> Answer {
    let regions: Vec<_> =
        endpoints.iter().map(|endpoint| RegionReadiness::of(&**endpoint)).collect();
    let ready = regions.iter().all(|region| region.ready);
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let body = serde_json::to_vec(&Report { ready, regions })
        .expect("strings and booleans can be written as JSON");
    document(status, "application/json", body)
}

pub(crate) fn metrics(metrics: &Metrics, reader: Reader) -> Answer {
    document(StatusCode::OK, CONTENT_TYPE, metrics.encode(reader))
}

#[derive(Serialize)]
struct Report<'a> {
    ready: bool,
    regions: Vec<RegionReadiness<'a>>,
}

#[derive(Serialize)]
struct RegionReadiness<'a> {
    region: &'a Region,
    ready: bool,
    nodes: Vec<NodeReadiness>,
}

impl<'a> RegionReadiness<'a> {
    fn of(endpoint: &'a dyn Endpoint) -> Self {
        let nodes = endpoint.readiness();
        Self { region: endpoint.region(), ready: nodes.iter().any(|node| node.ready), nodes }
    }
}
