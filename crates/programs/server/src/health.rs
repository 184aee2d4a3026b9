//! `/healthz`, `/readyz` and `/metrics`, for load balancers, orchestrators and Prometheus, and
//! `/cluster-id`.
//!
//! None of them requires credentials. Only the port for monitoring returns data about single keys.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use meridian_model::Region;
use meridian_system::metrics::{CONTENT_TYPE, Metrics, Reader};
use serde::{Deserialize, Serialize};

use crate::answer::{Answer, PLAIN, document};
use crate::endpoint::{Endpoint, NodeReadiness};

/// Returns whether these pages answer a method. HAProxy checks with `OPTIONS` by default.
#[must_use]
pub const fn answers(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS)
}

/// Returns a constant response if the process runs. Benchmarks use it as the baseline for the cost
/// of a request, so it must not do any work.
#[must_use]
pub fn healthz() -> Answer {
    document(StatusCode::OK, PLAIN, Bytes::from_static(b"ok\n"))
}

/// Returns the name of the cluster. It shows a command whether the key of a seal is outside of the
/// cluster that it seals.
pub(crate) fn cluster_id(id: Option<&str>) -> Answer {
    document(StatusCode::OK, "application/json", serde_json::json!({"clusterId": id}).to_string())
}

/// Returns the page for Prometheus.
#[must_use]
pub fn metrics(metrics: &Metrics, reader: Reader) -> Answer {
    document(StatusCode::OK, CONTENT_TYPE, metrics.encode(reader))
}

/// The body of `/readyz`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Readiness {
    /// True if every Region has a node that is ready.
    pub ready: bool,
    /// True if a gateway answers, and its own certificate has expired. It isn't ready then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub certificate_expired: bool,
    /// The Regions that are served.
    pub regions: Vec<RegionReadiness>,
}

/// The state of the nodes of one Region.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegionReadiness {
    /// The Region.
    pub region: Region,
    /// True if one of the nodes is ready.
    pub ready: bool,
    /// The nodes that run.
    pub nodes: Vec<NodeReadiness>,
}

impl FromIterator<(Region, Vec<NodeReadiness>)> for Readiness {
    fn from_iter<I: IntoIterator<Item = (Region, Vec<NodeReadiness>)>>(regions: I) -> Self {
        let of_region = |(region, nodes): (Region, Vec<NodeReadiness>)| RegionReadiness {
            region,
            ready: nodes.iter().any(|node| node.ready),
            nodes,
        };
        let regions: Vec<_> = regions.into_iter().map(of_region).collect();
        let ready = regions.iter().all(|region| region.ready);
        Self { ready, certificate_expired: false, regions }
    }
}

impl Readiness {
    pub(crate) fn of(endpoints: &[Arc<dyn Endpoint>]) -> Self {
        endpoints.iter().map(|it| (it.region().clone(), it.readiness())).collect()
    }

    /// Returns the current home of identities, as far as these nodes know it.
    #[must_use]
    pub fn home(&self) -> Option<&Region> {
        let nodes = self.regions.iter().flat_map(|region| &region.nodes);
        let known = nodes.filter(|node| !node.superseded);
        let homes = known.filter_map(|node| {
            Some((node.home_moves, node.home_hand_overs, node.identity_home.as_ref()?))
        });
        homes.max().map(|(_, _, home)| home)
    }

    /// Returns the body of `/readyz/home`: only a ready node in the home of identities counts.
    #[must_use]
    pub fn of_home(self) -> Self {
        let ready = self.regions.iter().any(|it| it.ready && Some(&it.region) == self.home());
        Self { ready, ..self }
    }

    /// Returns the body of `/readyz/any`: one Region with a ready node is enough.
    #[must_use]
    pub fn of_any(self) -> Self {
        Self { ready: self.regions.iter().any(|region| region.ready), ..self }
    }

    /// Returns the response, with status 200 or 503.
    #[must_use]
    pub fn answer(&self) -> Answer {
        let status = if self.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        let body = serde_json::to_vec(self).expect("strings and numbers can be written as JSON");
        document(status, "application/json", body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readiness(nodes: &[(&str, bool, u32, &str)]) -> Readiness {
        let region = |&(region, ready, home_moves, home): &(&str, bool, u32, &str)| {
            let identity_home = home.parse().ok();
            let node = NodeReadiness { ready, identity_home, home_moves, ..Default::default() };
            (region.parse().unwrap(), vec![node])
        };
        nodes.iter().map(region).collect()
    }

    #[test]
    fn only_the_newest_home_is_ready() {
        const US: &str = "us-east-1";
        const EU: &str = "eu-west-1";
        for (nodes, home, is_ready) in [
            (&[(US, true, 0, US)][..], Some(US), true),
            (&[(US, false, 0, US)], Some(US), false),
            (&[(EU, true, 0, US)], Some(US), false),
            (&[(US, true, 0, "")], None, false),
            (&[(US, true, 0, US), (EU, false, 1, EU)], Some(EU), false),
            (&[(US, false, 0, US), (EU, true, 1, EU)], Some(EU), true),
        ] {
            let readiness = readiness(nodes).of_home();
            assert_eq!(readiness.home().map(Region::as_str), home, "{nodes:?}");
            assert_eq!(readiness.ready, is_ready, "{nodes:?}");
        }
    }
}
