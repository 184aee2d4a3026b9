//! The gateways of a local cluster: one for all Regions, and one for each.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use meridian_admin::{AdminClient, NodeAddress};
use meridian_cloudformation::{CloudFormation, WithCloudFormation};
use meridian_console::{Access, Console, Operator, WithConsole};
use meridian_faults::Faults;
use meridian_gateway::{Control, Gateway, Regions, Settings};
use meridian_identity::credentials::DevCredentials;
use meridian_identity::{CredentialStore, FallbackStore, Verifier};
use meridian_model::{NodeName, Region};
use meridian_node::console::RegionSessions;
use meridian_node::endpoint::{IdentityCredentials, RegionEndpoint};
use meridian_server::{Api, Endpoint, Limits, SharedVerifier};
use meridian_system::SystemClock;
use meridian_system::metrics::Metrics;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::local_cluster::LocalCluster;
use crate::local_node::LocalNode;
use crate::region_ports::PortSwitch;
use crate::{DevArguments, Ready};

/// The handler of one port.
pub(crate) type Port = WithConsole<WithCloudFormation<Gateway<LocalNode>>>;

/// The directory for CloudFormation, inside the data directory.
const STACKS_DIRECTORY: &str = "stacks";

/// The parts of a running cluster that its gateways need.
pub(crate) struct Gateways<'a> {
    pub(crate) arguments: &'a DevArguments,
    pub(crate) ready: &'a Ready,
    pub(crate) cluster: &'a LocalCluster,
    pub(crate) credentials: &'a Arc<DevCredentials>,
    pub(crate) metrics: &'a Metrics,
    pub(crate) faults: &'a Arc<Faults>,
    pub(crate) ports: &'a PortSwitch,
}

impl Gateways<'_> {
    /// Returns the gateway to all Regions, then that of each Region. CloudFormation works in
    /// `serving` until `stop` is cancelled.
    pub(crate) fn make(
        &self,
        stop: &CancellationToken,
        serving: &mut JoinSet<()>,
    ) -> Result<Vec<Arc<Port>>> {
        let regions = &self.arguments.regions;
        let identities =
            IdentityCredentials::new(regions.iter().map(|it| self.endpoint(it)).collect());
        let store: Arc<dyn CredentialStore> =
            Arc::new(FallbackStore(Arc::clone(self.credentials), identities));
        let verifier = Arc::new(Verifier::new(store));
        let all = self.nodes(regions, &verifier, "To add Regions, use `meridian dev --regions`.");
        let link_delay = Duration::from_millis(self.arguments.link_delay_ms);
        let control = Arc::new(Control::new(all.clone(), Arc::clone(self.faults), link_delay));
        let elsewhere =
            format!("Use {} to reach every Region in this cluster.", self.ready.endpoint_url);
        let single = regions.chunks(1).map(|region| self.nodes(region, &verifier, &elsewhere));
        let gateway = |regions| {
            Arc::new(Gateway::new(Settings {
                regions,
                control: Some(Arc::clone(&control)),
                serves_stacks: true,
                limits: Limits::default(),
                metrics: self.metrics.clone(),
            }))
        };
        // The port of one Region has no console: the first port reaches them all.
        let consoles = std::iter::once(Some(self.console())).chain(std::iter::repeat(None));
        let gateways: Vec<_> = std::iter::once(all).chain(single).map(gateway).collect();
        let settings = meridian_cloudformation::Settings {
            directory: self.ready.data_dir.join(STACKS_DIRECTORY),
            skips_unsupported: self.arguments.skip_unsupported_resources,
        };
        let (cloudformation, stopped) =
            CloudFormation::start(&settings, Arc::clone(&gateways[0]), stop.clone())?;
        serving.spawn(stopped);
        let port = |(gateway, console)| {
            let api = Arc::new(WithCloudFormation::new(gateway, Some(cloudformation.clone())));
            Arc::new(WithConsole::new(api, console))
        };
        Ok(gateways.into_iter().zip(consoles).map(port).collect())
    }

    fn console(&self) -> Console {
        let regions = self.arguments.regions.clone();
        let sessions =
            Arc::new(RegionSessions(regions.iter().map(|it| self.endpoint(it)).collect()));
        if self.arguments.danger_allow_remote {
            let access = Access::DangerPlainSignIn(sessions);
            return Console::new(meridian_console::Settings::new(regions, access));
        }
        let socket = self.ready.data_dir.join(meridian_admin::SOCKET_FILE_NAME);
        let operator = Operator {
            options: vec!["--socket".to_owned(), socket.display().to_string()],
            client: AdminClient::new(NodeAddress::Socket(socket)),
            key: None,
        };
        Console::new(meridian_console::Settings {
            operator: Some(operator),
            has_faults: true,
            ..meridian_console::Settings::new(regions, Access::Development(Some(sessions)))
        })
    }

    /// Returns the nodes of the Regions that one port serves. `hint` tells where others are served.
    fn nodes(
        &self,
        served: &[Region],
        verifier: &SharedVerifier,
        hint: &str,
    ) -> Regions<LocalNode> {
        let of_region = |region: &Region| {
            let names = self.cluster.names().into_iter().filter(|name| name.region == *region);
            (region.clone(), names.map(|name| self.node(name, served, verifier, hint)).collect())
        };
        served.iter().map(of_region).collect()
    }

    fn node(
        &self,
        name: NodeName,
        served: &[Region],
        verifier: &SharedVerifier,
        hint: &str,
    ) -> LocalNode {
        let own = Arc::new(self.endpoint(&name.region).of_node(name.clone()));
        // With all Regions of the port, the error about another one can list them.
        let endpoint = |region: &Region| -> Arc<dyn Endpoint> {
            if *region == name.region {
                Arc::<RegionEndpoint>::clone(&own)
            } else {
                self.endpoint(region)
            }
        };
        let api = Api::new(
            served.iter().map(endpoint).collect(),
            &name.region,
            Arc::clone(verifier),
            // Clients sign with the real time, even if the Regions have a virtual clock.
            Arc::new(SystemClock),
            self.metrics.clone(),
            Limits::default(),
        )
        .in_cluster_with(self.arguments.regions.clone())
        .of_cluster(self.cluster.cluster_id())
        .with_other_regions(hint.to_owned());
        let admin_socket = self.ready.data_dir.join(meridian_admin::SOCKET_FILE_NAME);
        LocalNode { name, endpoint: own, api, admin_socket, ports: self.ports.clone() }
    }

    fn endpoint(&self, region: &Region) -> Arc<RegionEndpoint> {
        self.cluster.endpoint(region).expect("the cluster consists of these Regions")
    }
}
