//! `meridian region`: failover, and other changes of a whole Region.

mod acknowledgement;
mod admission;
mod fail_back;
mod identities;
mod promotion;
mod removal;

use anyhow::{Result, bail, ensure};
pub(crate) use fail_back::Arguments as FailBackArguments;
use meridian_admin::ClusterSurvey;
use meridian_api_types::admin::calls;
use meridian_model::Region;
use serde_json::json;

use crate::connection::RegionConnection;
use crate::output::{Confirmation, Console, Output};
use crate::status;

const NEEDS_OPERATOR: &str = "a Region requires the signature of an operator; give --operator";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Make replica keys primary keys, because the Region of their primary keys is lost.
    ///
    /// The lost Region does not take part. If it is only disconnected, the changes that it still
    /// makes to these keys are lost when it returns; `meridian region lost-changes` lists them
    /// there.
    Promote(promotion::Arguments),
    /// List the shared changes that a promotion or an admission has undone in a Region.
    LostChanges(RegionConnection),
    /// Link a Region that was restored or recovered with all others again.
    ///
    /// All Regions end up with the newest identities and key settings. If the backup lacks a
    /// primary key, a replica is promoted. Run it once, in any Region. It can be repeated.
    Admit(admission::Arguments),
    /// Return the roles that promotions have taken from a Region. No change is lost.
    ///
    /// Run it once, in any Region. It can be repeated.
    FailBack(fail_back::Arguments),
    /// Make another Region the identity home. No change is lost.
    ///
    /// The current home and the new one must both be running. Run it once, in any Region.
    MoveIdentities(identities::Arguments),
    /// Show the changes that a restore has lost and the gaps in audit trails, and remove them from
    /// the status.
    Acknowledge {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Let nodes serve again that have stopped because other nodes seemed to have newer data.
    ///
    /// Use it only if the restore or recovery on those other nodes was a mistake.
    Resume {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Remove a lost Region from the records of another Region.
    ///
    /// Messages that wait for the lost Region are deleted, and all temporary credentials in the
    /// cluster become invalid. Run it in each remaining Region, and only
    /// if the lost one will not return.
    Remove(removal::Arguments),
    /// Invalidate all temporary credentials, because a key for session tokens may have been stolen.
    RenewSessionKeys {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Make one Region refuse all temporary credentials that were issued until now.
    ///
    /// Unlike `renew-session-keys`, it works while the home Region of identities is down.
    EndSessions {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Stop all nodes of a Region of `meridian dev`, to simulate the loss of the Region.
    Stop(RegionConnection),
    /// Start the nodes of a stopped Region of `meridian dev`.
    Start(RegionConnection),
}

impl Command {
    pub(crate) async fn run(self, console: Console) -> Result<Output> {
        match self {
            Self::Promote(arguments) => arguments.run(console).await,
            Self::LostChanges(RegionConnection { region, node }) => {
                let lost = meridian_admin::lost_changes(&node.client()?, region.as_ref()).await?;
                Output::new(&lost, status::lost_changes(&lost))
            }
            Self::Admit(arguments) => arguments.run(console).await,
            Self::FailBack(arguments) => arguments.run().await,
            Self::MoveIdentities(arguments) => arguments.run().await,
            Self::Acknowledge { confirmation, place } => {
                acknowledgement::run(&place, confirmation, console).await
            }
            Self::Resume { confirmation, place } => resume(&place, confirmation).await,
            Self::EndSessions { confirmation, place } => {
                confirmation
                    .ask("This ends all sessions of roles and users in one Region. End them?")?;
                place.call(calls::EndSessions).await?;
                Output::new(&json!({}), "This Region refuses earlier temporary credentials.\n")
            }
            Self::Remove(arguments) => arguments.run().await,
            Self::RenewSessionKeys { confirmation, place } => {
                confirmation.ask("This ends all sessions of roles and users. End them?")?;
                let renewed = place.call(calls::RenewSessionKeys).await?;
                let text = format!(
                    "Session tokens are sealed by the new key {}. Earlier temporary credentials \
                     are refused.\n",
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
    ensure!(status.recovery.is_superseded, "these nodes serve {} already", status.region);
    confirmation.require(&format!(
        "These nodes will serve {} with {} keys, and without the changes on the other nodes, such \
         as revocations. Resume?",
        status.region, status.keys
    ))?;
    place.call(calls::Resume).await?;
    let text = "These nodes serve again. If `meridian status` shows refused links, they lack \
                the revocations of other Regions until you have followed its advice.\n";
    Output::new(&json!({"resumed": status.region}), text)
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
