//! `meridian cluster promote` and `remove-region`, for operators who have lost a Region.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{BufRead as _, IsTerminal as _};
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::Args;
use meridian_admin::{AdminClient, AdminRequest, Request};
use meridian_model::Region;
use meridian_replication::Approver;
use meridian_service::{
    Administration, IdentityHome, PromotedKey, PromotedKeys, PromotedPage, RegionStatus, Removal,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::admin_target::AdminTarget;
use super::commands::print_stdout;
use super::{approvals, report};

/// `meridian cluster promote`
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools)] // independent switches of a command line
pub struct PromoteArguments {
    /// The Region whose replica keys become primary keys.
    #[arg(long)]
    region: Region,
    /// Promote the replica of this key (mrk-...), wherever its primary is; may be given several
    /// times.
    #[arg(long, value_name = "KEY_ID")]
    key_set: Vec<String>,
    /// Promote all replicas whose primary is in this Region, which is lost.
    #[arg(long, value_name = "REGION", conflicts_with = "key_set")]
    from: Option<Region>,
    /// Promote all replicas.
    #[arg(long, conflicts_with_all = ["key_set", "from"])]
    all: bool,
    /// Also make the Region the home Region of identities, because the former one is lost.
    #[arg(long)]
    identities: bool,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Print the shared changes of the Region that forced failovers have lost; after the
    /// promotion, if there is one.
    #[arg(long)]
    report: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    way: AdminTarget,
}

/// `meridian cluster remove-region`
#[derive(Debug, Args)]
pub struct RemoveArguments {
    /// The lost Region.
    lost: Region,
    /// The Region that removes the lost one from its records; may be left out if the node knows
    /// only one.
    #[arg(long)]
    region: Option<Region>,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    way: AdminTarget,
}

/// Connection to a node, and the Region that the requests are for.
pub(super) struct RegionClient {
    client: AdminClient,
    region: Option<Region>,
}

impl RegionClient {
    pub(super) async fn request<T: DeserializeOwned>(&self, request: Administration) -> Result<T> {
        let request = Request::Region(request);
        Ok(self.client.send(&AdminRequest { region: self.region.clone(), request }).await?)
    }
}

/// Result of a promotion; printed with `--json`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    promoted: usize,
    refused: BTreeMap<String, usize>,
    seconds: f64,
    identity_home: Option<Region>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identities_would_leave: Option<Region>,
    keys: Vec<PromotedKey>,
}

/// Promotes keys or the home Region of identities, and prints the result for each key.
///
/// # Errors
/// Returns an error if the node refuses, or if the command line selects nothing.
pub(super) async fn promote(arguments: PromoteArguments) -> Result<()> {
    let keys = match (&arguments.key_set[..], &arguments.from, arguments.all) {
        ([], None, false) => None,
        ([], None, true) => Some(PromotedKeys::All),
        ([], Some(region), _) => Some(PromotedKeys::From(region.clone())),
        (sets, _, _) => Some(PromotedKeys::Sets(sets.to_vec())),
    };
    let is_selected = keys.is_some() || arguments.identities || arguments.report;
    ensure!(
        is_selected,
        "choose what to promote with --key-set, --from, --all or --identities; --report shows \
         lost changes"
    );
    let place =
        RegionClient { client: arguments.way.client()?, region: Some(arguments.region.clone()) };
    let changes = keys.is_some() || arguments.identities;
    if changes && !arguments.dry_run && !arguments.yes {
        confirm(&place, keys.as_ref(), &arguments.region).await?;
    }
    let mut outcome = Outcome::default();
    let started = Instant::now();
    let approver =
        if arguments.dry_run { None } else { warn_if_unsigned(arguments.way.approver()).flatten() };
    if arguments.identities && !arguments.dry_run {
        if let Some(approver) = &approver {
            warn_if_unsigned(approvals::approve_home(&place, approver, &arguments.region).await);
        }
        let moved: IdentityHome = place.request(Administration::MoveIdentityHome).await?;
        outcome.identity_home = Some(moved.home);
    }
    if arguments.identities && arguments.dry_run {
        let status: RegionStatus = place.request(Administration::Status { key_set: None }).await?;
        outcome.identities_would_leave = status.identity_home;
    }
    if let Some(keys) = keys {
        promote_all(&place, keys, &arguments, approver.as_ref(), &mut outcome).await?;
    }
    outcome.seconds = started.elapsed().as_secs_f64();
    if changes {
        summary(&outcome, &arguments)?;
    }
    if arguments.report {
        let status: RegionStatus = place.request(Administration::Status { key_set: None }).await?;
        print_stdout(&report::lost(&status))?;
    }
    Ok(())
}

/// Prints an error of signing and continues without a signature: only Regions that require
/// approvals refuse such a promotion.
fn warn_if_unsigned<T>(signed: Result<T>) -> Option<T> {
    signed.inspect_err(|error| eprintln!("Continuing without a signature: {error:#}")).ok()
}

/// Promotes keys page by page. After an error, the command can be repeated: keys that are promoted
/// already are left as they are.
async fn promote_all(
    place: &RegionClient,
    keys: PromotedKeys,
    arguments: &PromoteArguments,
    approver: Option<&Approver>,
    outcome: &mut Outcome,
) -> Result<()> {
    let mut after = None;
    loop {
        let keys = page_of(&keys, after.as_deref());
        if let Some(approver) = approver {
            warn_if_unsigned(
                approvals::approve_keys(
                    place,
                    approver,
                    &arguments.region,
                    keys.clone(),
                    after.clone(),
                )
                .await,
            );
        }
        let request = Administration::Promote { keys, after, dry_run: arguments.dry_run };
        let page: PromotedPage = place.request(request).await?;
        for key in page.keys {
            match &key.refused {
                Some(reason) => *outcome.refused.entry(reason.clone()).or_default() += 1,
                None => outcome.promoted += 1,
            }
            if arguments.json {
                outcome.keys.push(key);
            } else {
                print_stdout(&report::promoted(&key, arguments.dry_run))?;
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Returns the next named keys that fit into one request.
fn page_of(keys: &PromotedKeys, after: Option<&str>) -> PromotedKeys {
    match keys {
        PromotedKeys::Sets(sets) => {
            let mut sets: Vec<String> = sets
                .iter()
                .filter(|set| after.is_none_or(|after| set.as_str() > after))
                .cloned()
                .collect();
            sets.sort();
            sets.truncate(SETS_PER_REQUEST);
            PromotedKeys::Sets(sets)
        }
        other => other.clone(),
    }
}

/// More than a page, so that the node reports a next page; small enough for the longest request.
const SETS_PER_REQUEST: usize = 600;

fn summary(outcome: &Outcome, arguments: &PromoteArguments) -> Result<()> {
    if arguments.json {
        return print_stdout(&format!("{}\n", serde_json::to_string_pretty(outcome)?));
    }
    let mut text = String::new();
    if let Some(home) = &outcome.identity_home {
        let _ = writeln!(text, "Identities are changed in {home} now.");
    }
    if let Some(home) = &outcome.identities_would_leave {
        let _ =
            writeln!(text, "The home of identities is {home}, and would be {}.", arguments.region);
    }
    let verb = if arguments.dry_run { "would be promoted" } else { "promoted" };
    let _ = write!(
        text,
        "{} {verb} in {} ({:.1} s)",
        outcome.promoted, arguments.region, outcome.seconds
    );
    for (reason, count) in &outcome.refused {
        let _ = write!(text, "; {count} refused: {reason}");
    }
    print_stdout(&format!("{text}\n"))
}

/// Asks the operator for confirmation. Scripts use `--yes`.
async fn confirm(place: &RegionClient, keys: Option<&PromotedKeys>, region: &Region) -> Result<()> {
    let what = match keys {
        None => "identities".to_owned(),
        Some(PromotedKeys::Sets(sets)) => format!("{} keys", sets.len()),
        Some(PromotedKeys::All) => "all replicas".to_owned(),
        Some(PromotedKeys::From(lost)) => {
            let status: RegionStatus =
                place.request(Administration::Status { key_set: None }).await?;
            format!(
                "{} replicas of primaries in {lost}",
                status.replicas_of.get(lost).copied().unwrap_or_default()
            )
        }
    };
    ask_confirmation(&format!(
        "This makes {region} the primary Region for {what}. The current primary Region does not \
         take part: if it is only disconnected, changes that it still makes will be lost. \
         --dry-run shows what would happen. Promote?"
    ))
}

pub(crate) fn ask_confirmation(question: &str) -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("{question} Add --yes to confirm.");
    }
    print_stdout(&format!("{question} [yes/no] "))?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    ensure!(answer.trim() == "yes", "nothing was changed");
    Ok(())
}

/// Removes a lost Region from the records of another one.
///
/// # Errors
/// Returns an error if the node refuses.
pub(super) async fn remove_region(arguments: RemoveArguments) -> Result<()> {
    let RemoveArguments { lost, region, dry_run, yes, way } = arguments;
    let place = RegionClient { client: way.client()?, region };
    if dry_run {
        let status: RegionStatus = place.request(Administration::Status { key_set: None }).await?;
        return print_stdout(&report::removal(&status, &lost));
    }
    if !yes {
        ask_confirmation(&format!(
            "This removes {lost} from the records of the Region, with all messages that wait for \
             it. Remove it?"
        ))?;
    }
    let mut changed = 0;
    loop {
        let removal: Removal =
            place.request(Administration::RemoveRegion { lost: lost.clone() }).await?;
        changed += removal.changed;
        if !removal.remaining {
            let mut text =
                format!("{lost} is removed: {changed} sets have no replica there any more.\n");
            if removal.orphans > 0 {
                let orphans = removal.orphans;
                let _ = writeln!(
                    text,
                    "{orphans} replicas have their primary in {lost}: promote them with \
                     `meridian cluster promote --from {lost}`."
                );
            }
            return print_stdout(&text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_keys_are_sent_as_they_are_needed() {
        let names: Vec<String> = (0..1_200).map(|number| format!("mrk-{number:032x}")).collect();
        let keys = PromotedKeys::Sets(names.iter().rev().cloned().collect());
        let sent = |after: Option<&str>| match page_of(&keys, after) {
            PromotedKeys::Sets(sets) => sets,
            other => panic!("{other:?}"),
        };
        assert_eq!(sent(None), names[..600]);
        assert_eq!(sent(Some(&names[499])), names[500..1_100]);
        assert_eq!(sent(Some(&names[1_199])), Vec::<String>::new());
        assert_eq!(page_of(&PromotedKeys::All, Some("x")), PromotedKeys::All);
    }
}
