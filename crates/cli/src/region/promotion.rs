//! `meridian region promote`

use std::fmt::Write as _;

use anyhow::{Result, bail, ensure};
use meridian_admin::{
    AdminClient, ClusterSurvey, IdentityComparison, Promotion, PromotionEvent, PromotionOutcome,
    Signer,
};
use meridian_api_types::admin::calls::GetStatus;
use meridian_api_types::admin::{PromotedKey, PromotedKeys, RegionStatus};
use meridian_model::{KeyState, Region};
use meridian_state::Epoch;
use meridian_state::records::promotion::PromoteRefusal;
use meridian_system::SystemClock;
use meridian_system::plural::counted;
use serde::Serialize;

use crate::connection::Connection;
use crate::output::{Confirmation, Console, Output, print_stderr};
use crate::status;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Region whose replica keys become primaries.
    #[arg(long)]
    region: Region,
    #[command(flatten)]
    selection: Selection,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    node: Connection,
}

/// The roles that the Region takes over.
#[derive(Debug, clap::Args)]
struct Selection {
    /// The lost Region. Every replica whose primary is in that Region is promoted.
    #[arg(long, value_name = "REGION", conflicts_with = "key_id")]
    from: Option<Region>,
    /// Promote the replica of this key (mrk-...), wherever its primary is. Can be repeated.
    #[arg(long)]
    key_id: Vec<String>,
    /// Promote all replicas.
    #[arg(long, conflicts_with_all = ["key_id", "from"])]
    all: bool,
    /// Also make this Region the identity home. Use this if you have lost the current identity
    /// home.
    #[arg(long)]
    identities: bool,
}

/// The result, as JSON.
#[derive(Debug, Serialize)]
struct Report {
    #[serde(flatten)]
    outcome: PromotionOutcome,
    #[serde(rename = "identityComparison", skip_serializing_if = "Option::is_none")]
    comparison: Option<IdentityComparison>,
}

impl Selection {
    /// Warns if the identities are left in the lost Region, or taken from one that is running.
    fn warning_about_home(&self, status: &RegionStatus) -> Option<String> {
        let home = status.identity_home.as_ref()?;
        let link = status.links.iter().find(|link| link.peer == *home)?;
        let is_connected = link.outgoing.connected && link.incoming.connected;
        if self.identities && is_connected && status.identities.conflicts_with.is_empty() {
            return Some(format!(
                "Warning: the identity home {home} is still connected. Use `meridian region \
                 move-identities` to move it without losing changes.\n"
            ));
        }
        (!self.identities && !is_connected && self.from.as_ref() == Some(home)).then(|| {
            format!("Warning: {home} is also the identity home. Add --identities to replace it.\n")
        })
    }

    /// Returns `None` if nothing is selected.
    fn promotion(&self, region: &Region) -> Option<Promotion> {
        let keys = match (&self.key_id[..], &self.from, self.all) {
            ([], None, false) => None,
            ([], None, true) => Some(PromotedKeys::All),
            ([], Some(region), _) => Some(PromotedKeys::From(region.clone())),
            (sets, _, _) => Some(PromotedKeys::Sets(sets.to_vec())),
        };
        let is_selected = keys.is_some() || self.identities;
        is_selected.then(|| Promotion { region: region.clone(), keys, identities: self.identities })
    }
}

impl Arguments {
    pub(super) async fn run(self, console: Console) -> Result<Output> {
        let Some(promotion) = self.selection.promotion(&self.region) else {
            bail!("choose what to promote with --from, --key-id, --all or --identities");
        };
        let client = self.node.client()?;
        let comparison = self.compare_identities(&client).await?;
        let described = comparison.as_ref().map(super::identities::describe);
        let mut text = String::new();
        if self.dry_run {
            text.extend(described);
        } else if let Some(described) = described {
            console.note(&described);
        }
        let outcome = self.promote(&client, &promotion, console).await?;
        text += &summary(&outcome, &self.region, self.dry_run);
        let report = Report { outcome, comparison };
        let output = Output::new(&report, text)?;
        if has_failed(&report.outcome.keys, &self.region, !self.selection.key_id.is_empty()) {
            return Ok(output.with_error("not every key could be promoted"));
        }
        if !self.dry_run
            && let Some(blocked) = crate::failover::blocked_changes(&client, &self.region).await?
        {
            return Ok(output.with_error(&blocked));
        }
        Ok(output)
    }

    /// Asking a lost Region takes seconds, so this is skipped if the operator has already decided.
    async fn compare_identities(&self, client: &AdminClient) -> Result<Option<IdentityComparison>> {
        if !self.selection.identities || (self.confirmation.is_given() && !self.dry_run) {
            return Ok(None);
        }
        let region = &self.region;
        let cluster = ClusterSurvey::survey(client, Some(region)).await?;
        let is_empty = |status: &RegionStatus| status.identities.is_missing;
        // If all Regions are empty, the promoted one decides whether that needs a promotion.
        let are_all_empty =
            cluster.unavailable.is_empty() && cluster.statuses.values().all(is_empty);
        ensure!(
            are_all_empty || !cluster.statuses.get(region).is_some_and(is_empty),
            "{region} has not received the identities yet; promote a Region that has them"
        );
        let is_restored = |status: &RegionStatus| !status.recovery.awaited.is_empty();
        let awaits_admission = cluster.statuses.get(region).is_some_and(|own| {
            own.links.iter().any(|link| own.recovery.awaited.contains(&link.peer))
        });
        let are_all_restored =
            cluster.unavailable.is_empty() && cluster.statuses.values().all(is_restored);
        ensure!(
            !awaits_admission || are_all_restored,
            "{region} was restored, and other Regions may have newer data; run `meridian region \
             admit` first"
        );
        Ok(cluster.compare_identities(Some(region)))
    }

    async fn promote(
        &self,
        client: &AdminClient,
        promotion: &Promotion,
        console: Console,
    ) -> Result<PromotionOutcome> {
        let progress = |event: PromotionEvent| match event {
            PromotionEvent::Key(key) if !console.is_json => console.note(&line(&key, self.dry_run)),
            PromotionEvent::Unsigned(error) => warn_unsigned(&error.into()),
            PromotionEvent::Key(_) | PromotionEvent::IdentityHomeMoved(_) => {}
        };
        let status = client.call(Some(&self.region), GetStatus).await?;
        if let Some(lost) = &self.selection.from {
            check_lost_region(&status, lost)?;
        }
        print_stderr(&self.selection.warning_about_home(&status).unwrap_or_default());
        if status.failover.is_some_and(|it| it.plan.is_some() || !it.standby_for.is_empty()) {
            print_stderr(
                "Warning: a forced promotion overrides the guarantees of automatic failover. If \
                 the old primary Region is still running, any changes that it accepts will be \
                 lost.\n",
            );
        }
        if self.dry_run {
            return Ok(meridian_admin::plan_promotion(client, promotion, progress).await?);
        }
        if !self.confirmation.is_given() {
            self.confirmation.require(&question(client, promotion).await?)?;
        }
        let key = self.node.operator_key().inspect_err(warn_unsigned).ok().flatten();
        let signer = key.as_ref().map(|key| Signer { key, clock: &SystemClock });
        Ok(meridian_admin::promote(client, promotion, signer, progress).await?)
    }
}

/// Refuses a Region that this one does not know, and warns about one that is not lost.
fn check_lost_region(status: &RegionStatus, lost: &Region) -> Result<()> {
    let region = &status.region;
    let link = status.links.iter().find(|link| link.peer == *lost);
    let has_role =
        status.replicas_of.contains_key(lost) || status.identity_home.as_ref() == Some(lost);
    // The node refuses its own Region with a better message.
    ensure!(
        link.is_some() || has_role || lost == region,
        "{region} has no link to {lost}, and no replicas of its keys; check --from"
    );
    if link.is_some_and(|link| link.outgoing.connected && link.incoming.connected) {
        print_stderr(&format!(
            "Warning: {lost} is still connected to {region}. Use UpdatePrimaryRegion to move its \
             keys without losing changes.\n"
        ));
    }
    Ok(())
}

/// Returns whether any selected key still lacks its primary in `region`.
/// Keys that are pending deletion need none, and count only if the operator has named them.
fn has_failed(keys: &[PromotedKey], region: &Region, are_named: bool) -> bool {
    let pending = Some(PromoteRefusal::WrongState(KeyState::PendingDeletion).to_string());
    let mut wanted = keys.iter().filter(|key| are_named || key.refused != pending);
    wanted.any(|key| key.refused.is_some() && key.former.as_ref() != Some(region))
}

/// Only Regions that require signed promotions refuse one without a signature.
fn warn_unsigned(error: &anyhow::Error) {
    print_stderr(&format!("Continuing without a signature: {error:#}\n"));
}

async fn question(client: &AdminClient, promotion: &Promotion) -> Result<String> {
    let Promotion { region, keys, identities } = promotion;
    let keys = match keys {
        None => None,
        Some(PromotedKeys::Sets(sets)) => Some(counted(sets.len(), "key")),
        Some(PromotedKeys::Orphans) => Some("all replicas without a primary".to_owned()),
        Some(PromotedKeys::All) => Some("all replicas".to_owned()),
        Some(PromotedKeys::From(lost)) => {
            let status = client.call(Some(region), GetStatus).await?;
            let count = status.replicas_of.get(lost).copied().unwrap_or_default();
            Some(format!("{} from {lost}", counted(count, "key")))
        }
    };
    let roles: Vec<String> =
        keys.into_iter().chain(identities.then(|| "identities".to_owned())).collect();
    Ok(format!(
        "This makes {region} the primary Region for {}. The current primary Region isn't involved, \
         so if it is still running but cut off, any changes it makes will be lost. You can preview \
         the result with --dry-run. Promote?",
        roles.join(", and for ")
    ))
}

/// Returns the result for one key.
fn line(key: &PromotedKey, dry_run: bool) -> String {
    let former = key
        .former
        .as_ref()
        .map(|region| format!(" (previous primary: {region})"))
        .unwrap_or_default();
    match (&key.refused, key.epoch) {
        (Some(reason), _) => format!("{}: refused, {reason}\n", key.key_id),
        (None, Some(epoch)) => {
            format!("{}: promoted in epoch {}{former}\n", key.key_id, Epoch(epoch))
        }
        (None, None) if dry_run => format!("{}: would be promoted{former}\n", key.key_id),
        (None, None) => format!("{}: promoted{former}\n", key.key_id),
    }
}

fn summary(outcome: &PromotionOutcome, region: &Region, dry_run: bool) -> String {
    let mut text = String::new();
    if let Some(home) = &outcome.identity_home {
        let _ = writeln!(text, "The identity home is now {home}.");
    }
    if !outcome.may_have_newer_identities.is_empty() {
        let _ = writeln!(
            text,
            "Any newer identity changes in {} will be set aside; see `meridian region set-aside`.",
            status::names(&outcome.may_have_newer_identities)
        );
    }
    if let Some(home) = &outcome.identities_would_leave {
        let _ = writeln!(text, "The identity home would move from {home} to {region}.");
    }
    if let Some(unknown) = outcome
        .may_have_newer_keys
        .as_ref()
        .filter(|unknown| outcome.promoted > 0 && !unknown.is_empty())
    {
        let verb = if dry_run { "would be" } else { "are" };
        let _ = writeln!(
            text,
            "Any newer key changes in {} {verb} discarded; see `meridian region lost-changes` \
             there. Apart from those, {region} has the newest copies.",
            status::names(unknown)
        );
    }
    let verb = if dry_run { "would be promoted" } else { "promoted" };
    let _ = write!(text, "{} {verb} in {region} ({:.1} s)", outcome.promoted, outcome.seconds);
    for (reason, count) in &outcome.refused {
        let _ = write!(text, "; {count} refused: {reason}");
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_fails_unless_every_selected_key_is_a_primary_afterwards() {
        let key = |former: &str, is_refused: bool| PromotedKey {
            key_id: "mrk-1".to_owned(),
            former: former.parse().ok(),
            epoch: None,
            refused: is_refused.then(String::new),
            generation: None,
        };
        let (here, lost) = ("eu-west-1", "us-east-1");
        for (keys, expected) in [
            (vec![], false),
            (vec![key(lost, false), key(here, true)], false),
            (vec![key(lost, false), key(lost, true)], true),
            (vec![key(here, true)], false),
            (vec![key(lost, true), key("", true)], true),
        ] {
            assert_eq!(has_failed(&keys, &here.parse().unwrap(), false), expected, "{keys:?}");
        }
        let refused = Some("the key is in the state PendingDeletion".to_owned());
        let pending = [PromotedKey { refused, ..key(lost, true) }];
        for are_named in [false, true] {
            assert_eq!(has_failed(&pending, &here.parse().unwrap(), are_named), are_named);
        }
    }
}
