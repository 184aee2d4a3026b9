//! `meridian failover`: plans for automatic failover.

use std::time::Duration;

use anyhow::{Context, Result};
use meridian_admin::AdminClient;
use meridian_api_types::admin::calls::{DisableFailover, EnableFailover, GetStatus};
use meridian_api_types::admin::{FailoverStatus, RegionStatus};
use meridian_deployment::failover::parse_after;
use meridian_model::nodes::parse_party;
use meridian_model::{Clock, Region};
use meridian_state::records::plans::Terms;
use meridian_system::SystemClock;
use meridian_system::pace::poll_pause;
use tokio::time::{Instant, sleep};

use crate::connection::RegionConnection;
use crate::exit_code::answer;
use crate::output::{Confirmation, Output};
use crate::{region, status};

/// Time for which `enable` waits for the first pairing.
const PAIRING_TIME: Duration = Duration::from_secs(10);
/// Time in which a plan whose parties are running lets changes through again.
const RECOVERY_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Have a standby Region take over automatically if this Region fails.
    ///
    /// Run this on a node in the Region that you want to protect. It replaces any existing failover
    /// plan, and is safe to run again. The command exits with 3 if the plan is stored, but the
    /// standby wouldn't take over yet.
    Enable(EnableArguments),
    /// Turn off automatic failover for a Region.
    ///
    /// If the Region fails afterwards, an operator has to fail over manually.
    Disable {
        /// Turn it off even if the standby has taken over or still might. Both Regions could then
        /// accept changes, and some of those changes would be lost.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Move primary keys and the identity home back after a failover.
    ///
    /// This is the same as `meridian region fail-back`.
    FailBack(region::FailBackArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct EnableArguments {
    /// Region that takes over.
    #[arg(long, value_name = "REGION")]
    standby: Region,
    /// The tie-breaker: either a third Region, or a witness listed in the configuration. The
    /// witness created by `meridian deployment init` is called `witness`.
    #[arg(long, value_name = "NAME", value_parser = parse_party)]
    witness: Region,
    /// How long the Region must be unreachable before its standby takes over. At least 5s, rounded
    /// up to whole seconds.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = parse_after)]
    after: u32,
    /// Acknowledge a shared change only once the standby has it, so that every change is stored in
    /// two Regions. In a two-Region cluster, this blocks shared changes while either Region is
    /// down.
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
        let started = Instant::now();
        loop {
            let status = place.call(GetStatus).await?;
            let is_protected = status.failover.as_ref().is_some_and(|plan| plan.is_protected);
            if is_protected || started.elapsed() > PAIRING_TIME {
                return Ok(answer(show(status)?, is_protected));
            }
            sleep(poll_pause(started.elapsed(), POLL_INTERVAL)).await;
        }
    }
}

/// Returns why the failover plan of a Region that was just promoted still blocks shared changes.
pub(crate) async fn blocked_changes(
    client: &AdminClient,
    region: &Region,
) -> Result<Option<String>> {
    let started = Instant::now();
    loop {
        let status = client.call(Some(region), GetStatus).await?;
        let blocked = status.failover.and_then(|failover| failover.blocked_changes);
        if blocked.is_none() || started.elapsed() > RECOVERY_TIME {
            return Ok(blocked);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn failover_of(status: RegionStatus) -> Result<FailoverStatus> {
    let region = status.region;
    status.failover.with_context(|| format!("{region} runs an older version; upgrade it first"))
}

fn show(status: RegionStatus) -> Result<Output> {
    let text = status::failover(&status);
    Output::new(&failover_of(status)?, text)
}
