//! `meridian region`: failover, and other changes of a whole Region.

mod acknowledgement;
mod admission;
mod fail_back;
mod identities;
mod promotion;
mod removal;
mod set_aside;

use anyhow::{Result, bail, ensure};
pub(crate) use fail_back::Arguments as FailBackArguments;
use meridian_admin::ClusterSurvey;
use meridian_api_types::admin::{RegionStatus, calls};
use meridian_model::Region;
use serde_json::json;

use crate::connection::RegionConnection;
use crate::exit_code::answer;
use crate::output::{Confirmation, Console, Output};
use crate::status;

const NEEDS_OPERATOR: &str = "a Region requires an operator's signature; pass --operator";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Promote replica keys to primaries after losing their primary Region.
    ///
    /// The lost Region isn't involved in the promotion. If it is still running but cut off, any
    /// changes it makes to these keys are lost when it reconnects. To see them, run `meridian
    /// region lost-changes` in that Region.
    Promote(promotion::Arguments),
    /// List the changes that a Region lost in a restore, recovery or promotion.
    ///
    /// The command exits with 3 if the list may be incomplete, because a link is down.
    LostChanges(RegionConnection),
    /// Review identity changes that a promotion has set aside, and put them back or dismiss them.
    ///
    /// Until you decide, a request from an affected account must be allowed both with and without
    /// these changes. Without options, the command only shows both versions of each identity.
    SetAside(set_aside::Arguments),
    /// Reconnect a restored or recovered Region to the rest of the cluster.
    ///
    /// Every Region ends up with the newest identities and key settings. If a primary key is
    /// missing from the backup, one of its replicas is promoted. You only need to run this once,
    /// from any Region, and it is safe to run again.
    Admit(admission::Arguments),
    /// Move primary keys and the identity home back after a failover, without losing changes.
    ///
    /// You only need to run this once, from any Region, and it is safe to run again.
    FailBack(fail_back::Arguments),
    /// Move the identity home to another Region, without losing changes.
    ///
    /// Both the current and the new identity home must be running. You only need to run this once,
    /// from any Region.
    MoveIdentities(identities::Arguments),
    /// Review changes lost in a restore and gaps in audit trails, and clear them from the status.
    Acknowledge {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Let nodes serve although they may not have their Region's data.
    ///
    /// Use this if a restored Region can't wait for its admission, or if the nodes stopped because
    /// other nodes were restored or recovered by mistake. If no node has data, this starts a new
    /// Region without keys.
    Resume {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Permanently remove a lost Region from the cluster.
    ///
    /// This deletes all messages queued for the lost Region, and invalidates all temporary
    /// credentials in the cluster. Run it in each remaining Region, and only if the lost Region is
    /// never coming back.
    Remove(removal::Arguments),
    /// Invalidate all temporary credentials by replacing the session token keys.
    ///
    /// Use this if one of those keys may have been stolen.
    RenewSessionKeys {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Make one Region reject all temporary credentials issued so far.
    ///
    /// Unlike `renew-session-keys`, this works while the identity home is down.
    EndSessions {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Simulate an outage in `meridian dev` by stopping all nodes in a Region.
    Stop(RegionConnection),
    /// Start a stopped Region in `meridian dev`.
    Start(RegionConnection),
}

impl Command {
    pub(crate) async fn run(self, console: Console) -> Result<Output> {
        match self {
            Self::Promote(arguments) => arguments.run(console).await,
            Self::LostChanges(RegionConnection { region, node }) => {
                let lost = meridian_admin::lost_changes(&node.client()?, region.as_ref()).await?;
                let output = Output::new(&lost, status::lost_changes(&lost))?;
                Ok(answer(output, lost.not_heard_from.is_empty()))
            }
            Self::SetAside(arguments) => arguments.run(console).await,
            Self::Admit(arguments) => arguments.run(console).await,
            Self::FailBack(arguments) => arguments.run().await,
            Self::MoveIdentities(arguments) => arguments.run().await,
            Self::Acknowledge { confirmation, place } => {
                acknowledgement::run(&place, confirmation, console).await
            }
            Self::Resume { confirmation, place } => resume(&place, confirmation).await,
            Self::EndSessions { confirmation, place } => {
                confirmation
                    .ask("This revokes all role and user sessions in this Region. Revoke them?")?;
                place.call(calls::EndSessions).await?;
                Output::new(
                    &json!({}),
                    "This Region now rejects all temporary credentials issued so far.\n",
                )
            }
            Self::Remove(arguments) => arguments.run().await,
            Self::RenewSessionKeys { confirmation, place } => {
                confirmation
                    .ask("This revokes all role and user sessions in the cluster. Revoke them?")?;
                let renewed = place.call(calls::RenewSessionKeys).await?;
                let text = format!(
                    "Session tokens are now protected by the new key {}. Temporary credentials \
                     issued earlier are no longer valid.\n",
                    renewed.session_key
                );
                Output::new(&renewed, text)
            }
            Self::Stop(place) => place.show(calls::StopRegion).await,
            Self::Start(place) => place.show(calls::StartRegion).await,
        }
    }
}

async fn resume(place: &RegionConnection, confirmation: Confirmation) -> Result<Output> {
    let status = place.call(calls::GetStatus).await?;
    if status.leader.is_none() && status.identity_home.is_none() {
        return start_empty(place, &status.region, confirmation).await;
    }
    let recovery = &status.recovery;
    if !recovery.is_superseded && recovery.is_catching_up && !recovery.awaited.is_empty() {
        return serve_unadmitted(place, &status, confirmation).await;
    }
    ensure!(
        recovery.is_superseded,
        "these nodes are already serving {}, so there is nothing to resume",
        status.region
    );
    confirmation.require(&format!(
        "These nodes will serve {} with {} keys, but without the changes made on the other nodes, \
         including any revocations. Resume?",
        status.region, status.keys
    ))?;
    place.call(calls::Resume).await?;
    let text = "These nodes are serving requests again. If `meridian status` shows refused links, \
                follow its advice. Until then, these nodes won't receive revocations from other \
                Regions.\n";
    Output::new(&json!({"resumed": status.region}), text)
}

async fn serve_unadmitted(
    place: &RegionConnection,
    status: &RegionStatus,
    confirmation: Confirmation,
) -> Result<Output> {
    let region = &status.region;
    let awaited: Vec<&str> = status.recovery.awaited.iter().map(Region::as_str).collect();
    let awaited = awaited.join(", ");
    confirmation.require(&format!(
        "{region} will serve without the revocations from {awaited}, so it may accept access keys \
         that were deleted since its backup. Resume?"
    ))?;
    place.call(calls::Resume).await?;
    let text = format!(
        "{region} no longer waits for its admission. Run `meridian region admit` as soon as it can \
         reach {awaited}.\n"
    );
    Output::new(&json!({"resumed": region}), text)
}

async fn start_empty(
    place: &RegionConnection,
    region: &Region,
    confirmation: Confirmation,
) -> Result<Output> {
    confirmation.require(&format!(
        "{region} will start as a new Region, which can't decrypt anything that it has encrypted \
         before. If it had keys that you need, run `meridian node restore` instead. Start it empty?"
    ))?;
    place.call(calls::Resume).await?;
    let text = format!("{region} is starting without keys. Check `meridian status`.\n");
    Output::new(&json!({"resumed": region}), text)
}

fn require_available(cluster: &ClusterSurvey, region: &Region) -> Result<()> {
    if let Some(reason) = cluster.unavailable.get(region) {
        bail!("{region} is not available: {reason}");
    }
    ensure!(cluster.statuses.contains_key(region), "{region} is not a Region of this cluster");
    Ok(())
}

fn require_admitted(cluster: &ClusterSurvey, region: &Region) -> Result<()> {
    require_available(cluster, region)?;
    let status = cluster.statuses.get(region);
    let is_admitted = status.is_some_and(|status| status.recovery.awaited.is_empty());
    ensure!(is_admitted, "{region} was restored; run `meridian region admit` first");
    Ok(())
}
