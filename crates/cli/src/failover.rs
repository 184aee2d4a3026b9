//! `meridian failover`: plans for automatic failover.

use std::time::Duration;

use anyhow::{Context, Result};
use meridian_api_types::admin::calls::{DisableFailover, EnableFailover, GetStatus};
use meridian_api_types::admin::{FailoverStatus, RegionStatus};
use meridian_deployment::failover::parse_after;
use meridian_model::nodes::parse_party;
use meridian_model::{Clock, Region};
use meridian_state::records::plans::Terms;
use meridian_system::SystemClock;
use tokio::time::{Instant, sleep};

use crate::connection::RegionConnection;
use crate::output::{Confirmation, Output};
use crate::{region, status};

/// Time for which `enable` waits for the first pairing.
const PAIRING_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Let a standby Region take over by itself when this one is lost.
    ///
    /// Run it at a node of the Region. It replaces an earlier plan, and can be repeated.
    Enable(EnableArguments),
    /// End the plan of a Region, whose loss then needs an operator again.
    Disable {
        /// End it even if the standby has taken over, or may still do so. Two Regions can then
        /// acknowledge changes, of which some are lost.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Return the roles that a takeover has moved; the same as `meridian region fail-back`.
    FailBack(region::FailBackArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct EnableArguments {
    /// The Region that takes over.
    #[arg(long, value_name = "REGION")]
    standby: Region,
    /// A third Region, or a name from the witnesses of the configuration; `witness` for the one of
    /// `meridian deployment init`.
    #[arg(long, value_name = "NAME", value_parser = parse_party)]
    witness: Region,
    /// Silence of the Region before its standby takes over; at least 5s.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_after)]
    after: u32,
    /// Acknowledge no shared change without the standby, so that each one is in two Regions. With
    /// two Regions, nothing can then be changed while one is down.
    #[arg(long)]
    require_standby: bool,
    #[command(flatten)]
    place: RegionConnection,
}

impl Command {
    pub(crate) async fn run(self) -> Result<Output> {
        match self {
            Self::Enable(arguments) => arguments.run().await,
            Self::Disable { force, confirmation, place } => {
                if force {
                    confirmation
                        .require("If the standby takes over, changes can be lost. Continue?")?;
                }
                failover_of(place.call(GetStatus).await?)?;
                place.call(DisableFailover { force }).await?;
                show(place.call(GetStatus).await?)
            }
            Self::FailBack(arguments) => arguments.run().await,
        }
    }
}

impl EnableArguments {
    async fn run(self) -> Result<Output> {
        let place = self.place;
        let before = place.call(GetStatus).await?;
        let terms = Terms {
            owner: before.region.clone(),
            standby: self.standby,
            witness: self.witness,
            after_seconds: self.after,
            requires_standby: self.require_standby,
        };
        terms.check()?;
        let cluster_id = before.cluster_id.clone().unwrap_or_default();
        failover_of(before)?;
        let key = place.node.operator_key()?;
        let signed = key.map(|key| key.sign_plan(&cluster_id, &terms, SystemClock.now()));
        place.call(EnableFailover { terms, signed: signed.transpose()? }).await?;
        let deadline = Instant::now() + PAIRING_TIME;
        loop {
            let status = place.call(GetStatus).await?;
            if status.failover.as_ref().is_some_and(|it| it.is_protected)
                || Instant::now() > deadline
            {
                return show(status);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn failover_of(status: RegionStatus) -> Result<FailoverStatus> {
    let region = status.region;
    status.failover.with_context(|| format!("{region} runs an earlier version; upgrade it first"))
}

fn show(status: RegionStatus) -> Result<Output> {
    let text = status::failover(&status);
    Output::new(&failover_of(status)?, text)
}
