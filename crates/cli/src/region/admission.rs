//! `meridian region admit`

use std::collections::BTreeSet;
use std::fmt::Write as _;

use anyhow::{Result, bail, ensure};
use meridian_admin::{Admission, ClusterSurvey, Signer};
use meridian_api_types::admin::calls;
use meridian_model::Region;
use meridian_state::operator::key_records::KeyComparison;
use meridian_system::SystemClock;
use meridian_system::plural::counted;
use serde_json::json;

use crate::connection::RegionConnection;
use crate::output::{Confirmation, Console, Output};
use crate::status::names;

const UNRANKED_WARNING: &str = "Warning: these identities come from an old release and can't be \
                                compared, so IAM changes that only the restored Region has will \
                                be undone. Check `meridian status` there afterwards.\n";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Restored Region to admit. Defaults to every Region that is waiting to be admitted.
    restored: Option<Region>,
    /// Ticket printed by `node restore` or `node recover`. With a ticket, only the Region that you
    /// are connected to admits the restored Region, and nothing is promoted.
    #[arg(long, requires = "restored", conflicts_with = "dry_run")]
    ticket: Option<String>,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    place: RegionConnection,
}

impl Arguments {
    pub(super) async fn run(self, console: Console) -> Result<Output> {
        let Some((restored, ticket)) = self.restored.clone().zip(self.ticket.clone()) else {
            return self.admit_everywhere(console).await;
        };
        let admission =
            calls::AdmitRegion { restored: restored.clone(), ticket, home_sent: None, proof: None };
        self.place.call(admission).await?;
        Output::new(
            &json!({"admitted": restored}),
            format!("{restored} has been admitted, and will receive this Region's shared data.\n"),
        )
    }

    async fn admit_everywhere(&self, console: Console) -> Result<Output> {
        // The runbook admits a Region right after its nodes have been started.
        let client = self.place.node.client()?;
        let cluster =
            ClusterSurvey::survey_after_elections(&client, self.place.region.as_ref()).await?;
        if let Some(region) = &self.restored {
            super::require_available(&cluster, region)?;
        }
        let keys = cluster.compare_key_sets().await;
        let plan = meridian_admin::plan_admissions(&cluster, self.restored.as_ref(), &keys);
        if plan.is_empty() {
            cluster.require_one_history()?;
        }
        let is_unfinished = cluster.statuses.values().any(|status| {
            status.identities.lacks_owner
                || status.key_sets.orphans > 0
                || !status.key_sets.awaited.is_empty()
        });
        if plan.is_empty() && !is_unfinished {
            if let Some((region, reason)) =
                cluster.unavailable.iter().next().filter(|_| self.restored.is_none())
            {
                bail!(
                    "no other Region is waiting to be admitted; {region} is not available: \
                     {reason}"
                );
            }
            let text = "No Region is waiting to be admitted. If `meridian status` says that a \
                        Region has lost data, recover or restore that Region first.\n";
            return Output::new(&plan, text);
        }
        let mut text: String = plan.iter().map(|step| line(step, true)).collect();
        text.extend(cluster.compare_identities(None).as_ref().map(super::identities::describe));
        text += &describe_keys(&keys);
        let is_unranked = plan.iter().any(|step| step.identities);
        // A Region that still runs 0.4.0 doesn't say how recent its copy is.
        let is_undated = |region: &Region| {
            cluster.statuses.get(region).is_none_or(|it| it.identities.unranked_as_of_ms.is_none())
        };
        let is_guess = plan.iter().any(|step| step.identities && is_undated(&step.region));
        text.extend(is_guess.then_some(UNRANKED_WARNING));
        let successor = cluster.facts().successor_of_identity_home();
        text.extend(
            successor.map(|region| format!("{region} will be promoted to identity home.\n")),
        );
        if self.dry_run {
            let output = Output::new(&plan, text + "Nothing was changed.\n")?;
            if plan.iter().any(|step| step.problem.is_some()) {
                return Ok(output.with_error("not every admission is possible"));
            }
            return Ok(output);
        }
        let key = self.place.node.operator_key()?;
        let promotes = successor.is_some() || is_unranked;
        ensure!(
            key.is_some() || !promotes || !cluster.requires_signatures(),
            super::NEEDS_OPERATOR
        );
        console.note(&text);
        self.confirmation
            .require("Changes that exist only on the old nodes will be lost. Admit?")?;
        let signer = key.as_ref().map(|key| Signer { key, clock: &SystemClock });
        console.note("Waiting for data from the other Regions. Each can take up to a minute.\n");
        let progress = |step: &Admission| console.note(&line(step, false));
        let mut done = meridian_admin::admit(&cluster, plan, signer, progress).await;
        if let Some(failed) = done.iter().find(|step| step.problem.is_some()) {
            let problem = line(failed, false);
            let error = format!("{} Fix that, and run the command again.", problem.trim_end());
            return Ok(Output::new(&done, "")?.with_error(&error));
        }
        match settle(&cluster, &mut done, signer).await {
            Ok(mut text) => {
                text += &describe_missing_keys(&keys);
                Output::new(&done, text)
            }
            Err(error) => {
                let error = format!("the Regions are linked again, but {error}");
                Ok(Output::new(&done, "")?.with_error(&error))
            }
        }
    }
}

/// Waits until the identities and all keys have an owner, and describes the result.
async fn settle(
    cluster: &ClusterSurvey,
    done: &mut [Admission],
    signer: Option<Signer<'_>>,
) -> Result<String> {
    let home = meridian_admin::settle_identities(cluster, done, signer).await?;
    let demoted = done.iter().filter(|step| step.keys > 0 || step.identities);
    let demoted: BTreeSet<Region> = demoted.map(|step| step.restored.clone()).collect();
    let promoted = cluster.settle_key_sets(done, signer).await?;
    let mut text = "The restored Regions have caught up with all others.\n".to_owned();
    text.extend(home.map(|home| format!("The identity home is {home}.\n")));
    for (region, count) in promoted {
        let _ = writeln!(
            text,
            "{region} has promoted {} that the backup didn't contain.",
            counted(count, "key")
        );
    }
    for (region, count) in cluster.new_losses().await? {
        let _ = writeln!(
            text,
            "{region} has lost {}. For details, run `meridian region lost-changes` there.",
            counted(count, "shared change")
        );
    }
    for region in demoted {
        let _ = writeln!(text, "To fail back, run: meridian region fail-back --to {region}");
    }
    Ok(text)
}

fn describe_keys(comparison: &KeyComparison) -> String {
    let KeyComparison { newest_in, may_lose, missing_primaries, unknown, .. } = comparison;
    let keys = |count: usize| counted(count, "key");
    let mut text = "The newest copy of each multi-Region key will be kept.\n".to_owned();
    for (region, &count) in newest_in {
        let _ = writeln!(text, "{region} has a newer copy of {}.", keys(count));
    }
    for (region, &count) in may_lose {
        let _ = writeln!(
            text,
            "{region} may lose changes to {}; see `meridian region lost-changes` there afterwards.",
            keys(count)
        );
    }
    for (region, &count) in missing_primaries {
        let _ = writeln!(
            text,
            "{region} is missing the primary for {}, so a replica has to be promoted.",
            keys(count)
        );
    }
    if !unknown.is_empty() {
        let _ = writeln!(text, "The keys in {} could not be compared.", names(unknown));
    }
    text + &describe_missing_keys(comparison)
}

fn describe_missing_keys(comparison: &KeyComparison) -> String {
    let mut text = String::new();
    for (region, keys) in &comparison.missing_keys {
        let _ = writeln!(
            text,
            "{region} is missing {}. After the admission, `meridian region lost-changes` names \
             them there.",
            counted(keys.len(), "key")
        );
    }
    text
}

fn line(step: &Admission, is_plan: bool) -> String {
    let Admission { region, restored, keys, identities, problem, .. } = step;
    if let Some(problem) = problem {
        return format!("{region} cannot admit {restored}: {}.\n", problem.trim_end_matches('.'));
    }
    let verb = if is_plan { "will admit" } else { "has admitted" };
    let keys = (*keys > 0).then(|| counted(keys, "primary key"));
    let roles = keys.into_iter().chain(identities.then(|| "the identity home".to_owned()));
    match roles.reduce(|keys, identities| format!("{keys} and {identities}")) {
        Some(roles) => format!("{region} {verb} {restored}, after taking over {roles}.\n"),
        None => format!("{region} {verb} {restored}.\n"),
    }
}
