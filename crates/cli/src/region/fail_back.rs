//! `meridian region fail-back`

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use meridian_admin::{ClusterSurvey, FailingBack, Returned, Signer};
use meridian_model::Region;
use meridian_system::SystemClock;
use meridian_system::plural::counted;

use crate::connection::RegionConnection;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Region that gets its primary keys back. If it was the identity home, it becomes the identity
    /// home again.
    #[arg(long, value_name = "REGION")]
    to: Region,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    place: RegionConnection,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Output> {
        let Self { to, dry_run, place } = self;
        let cluster = ClusterSurvey::survey(&place.node.client()?, place.region.as_ref()).await?;
        super::require_admitted(&cluster, &to)?;
        let key = place.node.operator_key()?;
        ensure!(key.is_some() || !cluster.requires_signatures(), super::NEEDS_OPERATOR);
        let signer = key.as_ref().map(|key| Signer { key, clock: &SystemClock });
        let results = FailingBack { cluster: &cluster, to: &to, signer, dry_run }.run().await;
        let mut text: String = results.iter().map(|it| describe(it, &to, dry_run)).collect();
        if results.is_empty() {
            text = format!("Nothing to fail back: no Region has taken over anything from {to}.\n");
        }
        let home = cluster.statuses.get(&to).and_then(|status| status.identity_home.as_ref());
        let returns_home = results.iter().any(|returned| returned.identities);
        if let Some(home) = home.filter(|home| **home != to && !returns_home) {
            let _ = writeln!(
                text,
                "The identity home is still {home}. To move it, run `meridian region \
                 move-identities`."
            );
        }
        for (region, reason) in &cluster.unavailable {
            let _ = writeln!(text, "{region} was skipped: {reason}");
        }
        let output = Output::new(&results, text)?;
        let is_complete = cluster.unavailable.is_empty()
            && results.iter().all(|it| it.refused.is_empty() && it.problem.is_none());
        if !is_complete {
            return Ok(output.with_error(
                "the failback may be incomplete; fix the problems above and run the command again",
            ));
        }
        if results.iter().any(|returned| !returned.missing.is_empty()) {
            return Ok(output.with_error(&format!(
                "some keys are missing in {to}; replicate them, and run the command again"
            )));
        }
        Ok(output)
    }
}

fn describe(returned: &Returned, to: &Region, dry_run: bool) -> String {
    let Returned { region, keys, identities, refused, problem, missing } = returned;
    let verb = if dry_run { "would return" } else { "has returned" };
    let home = if *identities { " and the identity home" } else { "" };
    let mut text = format!("{region} {verb} {}{home} to {to}.\n", counted(keys, "primary key"));
    for (key_id, reason) in refused {
        let _ = writeln!(text, "  {key_id}: refused, {reason}");
    }
    for key_id in missing {
        let _ = writeln!(text, "  {key_id} is missing in {to}: call ReplicateKey in {region}.");
    }
    if let Some(problem) = problem {
        let _ = writeln!(text, "  {problem}");
    }
    text
}
