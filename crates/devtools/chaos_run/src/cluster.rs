//! The cluster of a run: one that runs already, or a local one in this process.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, FromArgMatches};
use meridian_client::{AccessKey, Endpoint};
use meridian_dev::DevArguments;
use meridian_faults::{FaultClient, Nodes, Target};
use meridian_identity::credentials::DEV_ACCESS_KEY;
use meridian_model::Region;
use meridian_server::NodeReadiness;
use meridian_server::health::Readiness;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::scenario::{Shape, WITNESS};

/// Nodes in each Region of a local cluster.
pub(crate) const LOCAL_NODES: u64 = 3;
/// Time that a cluster may need for its start, or after the faults.
pub(crate) const READY_LIMIT: Duration = Duration::from_secs(30);

/// The way to a cluster.
pub(crate) struct Access {
    pub(crate) url: String,
    pub(crate) gateway: FaultClient,
    pub(crate) credentials: AccessKey,
    ca_file: Option<String>,
}

impl Access {
    pub(crate) fn new(url: &str, ca: Option<&Path>, credentials: Option<&Path>) -> Result<Self> {
        let public = || AccessKey {
            access_key_id: DEV_ACCESS_KEY.to_owned(),
            secret: DEV_ACCESS_KEY.to_owned(),
            session_token: None,
        };
        Ok(Self {
            url: url.to_owned(),
            gateway: FaultClient(Endpoint::parse(url, ca)?),
            credentials: credentials.map(AccessKey::read).transpose()?.unwrap_or_else(public),
            ca_file: ca.map(std::path::absolute).transpose()?.map(|it| it.display().to_string()),
        })
    }

    /// Checks that the gateway accepts faults, and waits until every Region is ready. Returns the
    /// shape, and whether the cluster fails over by itself.
    pub(crate) async fn await_shape(&self) -> Result<(Shape, bool)> {
        self.gateway.list().await.with_context(|| self.url.clone())?;
        let deadline = Instant::now() + READY_LIMIT;
        loop {
            let readiness: Readiness = self.gateway.get("/readyz").await?;
            let leaders = || {
                readiness.regions.iter().filter_map(|it| it.nodes.iter().find(|node| node.leader))
            };
            let plans = || leaders().filter_map(|leader| leader.failover.as_ref());
            let is_led =
                leaders().count() == readiness.regions.len() && !readiness.regions.is_empty();
            let is_paired = plans().all(|plan| plan.protected);
            if readiness.ready && is_led && is_paired {
                return Ok((shape(&readiness), plans().next().is_some()));
            }
            // A Region that has continued alone pairs only after a while.
            if Instant::now() > deadline + READY_LIMIT && !is_paired {
                bail!("automatic failover isn't ready in every Region; see `meridian status`");
            }
            if Instant::now() > deadline && is_paired {
                bail!(
                    "not every Region is ready; see {}/readyz and `meridian fault list`",
                    self.url
                );
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the variables that make programs use this cluster.
    pub(crate) fn variables(
        &self,
        regions: &[Region],
        key_id: &str,
    ) -> Vec<(&'static str, String)> {
        let names: Vec<&str> = regions.iter().map(Region::as_str).collect();
        let AccessKey { access_key_id, secret, session_token } = &self.credentials;
        let endpoints = [
            "AWS_ENDPOINT_URL",
            "AWS_ENDPOINT_URL_KMS",
            "AWS_ENDPOINT_URL_IAM",
            "AWS_ENDPOINT_URL_STS",
            "MERIDIAN_ENDPOINT",
        ];
        let mut variables = vec![
            ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false".to_owned()),
            ("AWS_ACCESS_KEY_ID", access_key_id.clone()),
            ("AWS_SECRET_ACCESS_KEY", secret.clone()),
            ("AWS_REGION", names[0].to_owned()),
            ("AWS_DEFAULT_REGION", names[0].to_owned()),
            ("MERIDIAN_REGIONS", names.join(",")),
            ("MERIDIAN_KEY_ID", key_id.to_owned()),
        ];
        variables.extend(endpoints.map(|name| (name, self.url.clone())));
        variables.extend(session_token.clone().map(|token| ("AWS_SESSION_TOKEN", token)));
        variables.extend(self.ca_file.clone().map(|file| ("AWS_CA_BUNDLE", file)));
        variables
    }
}

fn shape(readiness: &Readiness) -> Shape {
    let number = |node: &NodeReadiness| match node.node.parse::<Target>().ok()?.nodes {
        Nodes::One(id) => Some(id.0),
        Nodes::All | Nodes::Leader => None,
    };
    let size = |nodes: &[NodeReadiness]| nodes.iter().filter_map(number).max().unwrap_or(0);
    let mut shape: Shape =
        readiness.regions.iter().map(|it| (it.region.clone(), size(&it.nodes))).collect();
    let nodes = readiness.regions.iter().flat_map(|region| &region.nodes);
    for plan in nodes.filter_map(|node| node.failover.as_ref()) {
        if shape.iter().all(|(name, _)| *name != plan.witness) {
            shape.push((plan.witness.clone(), WITNESS));
        }
    }
    shape
}

/// `meridian dev` in this process, in a temporary folder.
pub(crate) struct LocalCluster {
    stop: CancellationToken,
    running: JoinHandle<Result<()>>,
    pub(crate) url: String,
}

impl LocalCluster {
    /// Returns the settings that all runs share. `MERIDIAN_DEV_*` variables have no effect on them.
    pub(crate) fn defaults() -> Result<DevArguments> {
        let command =
            DevArguments::augment_args(clap::Command::new("dev")).mut_args(|it| it.env(None));
        let matches =
            command.try_get_matches_from(["dev", "--ephemeral", "--listen=127.0.0.1:0"])?;
        Ok(DevArguments {
            nodes_per_region: LOCAL_NODES,
            ..DevArguments::from_arg_matches(&matches)?
        })
    }

    /// Starts the Regions, and waits until they serve requests.
    pub(crate) async fn start(arguments: DevArguments) -> Result<Self> {
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let (sender, ready) = oneshot::channel();
        let runtime = tokio::runtime::Handle::current();
        let running = tokio::task::spawn_blocking(move || {
            runtime.block_on(meridian_dev::run(
                &arguments,
                Box::new(|ready| drop(sender.send(ready))),
                Box::pin(stopped),
            ))
        });
        let Ok(ready) = ready.await else {
            running.await??;
            bail!("the cluster exited before it was ready");
        };
        Ok(Self { stop, running, url: ready.endpoint_url })
    }

    /// Stops the cluster, and removes its data.
    pub(crate) async fn shut_down(self) -> Result<()> {
        self.stop.cancel();
        self.running.await?
    }
}
