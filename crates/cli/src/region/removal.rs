//! `meridian region remove`

use std::fmt::Write as _;

use anyhow::Result;
use meridian_admin::{RegionRemoval, RemovalEvent};
use meridian_api_types::admin::RegionStatus;
use meridian_api_types::admin::calls::GetStatus;
use meridian_model::Region;
use meridian_system::plural::counted;
use serde::Serialize;

use crate::connection::RegionConnection;
use crate::output::{Confirmation, Counter, Output};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Region to remove.
    lost: Region,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    place: RegionConnection,
}

/// The effect that a removal would have, and its preconditions.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Preview<'a> {
    region: &'a Region,
    lost: &'a Region,
    /// The replicas whose primary is in the lost Region.
    orphans: usize,
    is_peer: bool,
    is_identity_home: bool,
}

impl Arguments {
    pub(super) async fn run(self) -> Result<Output> {
        let Self { lost, dry_run, confirmation, place } = self;
        let client = place.node.client()?;
        if dry_run {
            let status = place.call(GetStatus).await?;
            let preview = Preview::of(&status, &lost);
            return Output::new(&preview, preview.text());
        }
        confirmation.require(&format!(
            "This removes {lost} from this Region's records and deletes all messages queued for \
             it. All temporary credentials in the cluster will become invalid. Remove it?"
        ))?;
        let plan = place.call(GetStatus).await?.failover.and_then(|failover| failover.plan);
        let mut counter = Counter::new();
        let progress =
            |RemovalEvent::Changed { sets }| counter.report(|| format!("{sets} key sets changed"));
        let removal =
            meridian_admin::remove_region(&client, place.region.as_ref(), &lost, progress).await?;
        let mut text = text(&removal);
        let status = place.call(GetStatus).await?;
        let peers: Vec<&str> = status.links.iter().map(|link| link.peer.as_str()).collect();
        if !peers.is_empty() {
            let _ = writeln!(text, "{} is still linked with {}.", status.region, peers.join(", "));
        }
        if plan.is_some_and(|plan| plan.terms.standby == lost || plan.terms.witness == lost) {
            let _ = writeln!(
                text,
                "Warning: automatic failover relied on {lost}. Run `meridian failover enable` with \
                 another standby or witness. If there is none, run `meridian failover disable`, \
                 delete [failover] and reload."
            );
        }
        // These name the Regions that have yet to remove it, and a missing session key.
        for risk in &status.risks {
            let _ = writeln!(text, "risk: {risk}");
        }
        Output::new(&removal, text)
    }
}

impl<'a> Preview<'a> {
    fn of(status: &'a RegionStatus, lost: &'a Region) -> Self {
        Self {
            region: &status.region,
            lost,
            orphans: status.replicas_of.get(lost).copied().unwrap_or_default(),
            is_peer: status.links.iter().any(|link| link.peer == *lost),
            is_identity_home: status.identity_home.as_ref() == Some(lost),
        }
    }

    fn text(&self) -> String {
        let Self { region, lost, orphans, .. } = self;
        let mut text = format!(
            "{region} would forget its replicas in {lost} and delete the messages queued for it. \
             {} with a primary in {lost} would need to be promoted. All temporary credentials in \
             the cluster would become invalid.\n",
            counted(orphans, "replica")
        );
        if self.is_peer {
            let _ = writeln!(
                text,
                "If [[peer_regions]] still lists {lost}, take it out and reload the nodes first."
            );
        }
        if self.is_identity_home {
            text.push_str("Move the identity home to another Region first.\n");
        }
        text
    }
}

fn text(RegionRemoval { lost, changed, orphans }: &RegionRemoval) -> String {
    let mut text =
        format!("{lost} has been removed, and dropped from {}.\n", counted(changed, "key set"));
    if *orphans > 0 {
        let _ = writeln!(
            text,
            "Replica keys whose primary is in {lost}: {orphans}. Promote them with `meridian \
             region promote --region REGION --from {lost}`."
        );
    }
    text
}
