//! `meridian region set-aside`

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use meridian_api_types::admin::{ManageSetAside, SetAsideChange, SetAsideChanges};
use meridian_state::records::set_aside::{InvalidSetAsideId, SetAsideId};
use meridian_system::plural::counted;

use crate::account::call_home;
use crate::connection::RegionConnection;
use crate::output::{Confirmation, Console, Output};

/// Stands for every listed change that the other option doesn't name.
const ALL: &str = "all";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Make the set-aside versions of these changes the current ones. Pass IDs, or "all".
    #[arg(long, value_name = "ID", num_args = 1.., value_parser = parse_id)]
    put_back: Vec<String>,
    /// Drop these changes and keep the current versions. Pass IDs, or "all".
    #[arg(long, value_name = "ID", num_args = 1.., value_parser = parse_id)]
    dismiss: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    place: RegionConnection,
}

fn parse_id(text: &str) -> Result<String, InvalidSetAsideId> {
    if text == ALL {
        return Ok(ALL.to_owned());
    }
    text.parse::<SetAsideId>().map(|id| id.to_string())
}

fn has_all(ids: &[String]) -> bool {
    ids.iter().any(|id| id == ALL)
}

impl Arguments {
    pub(super) async fn run(self, console: Console) -> Result<Output> {
        ensure!(
            !has_all(&self.put_back) || !has_all(&self.dismiss),
            "pass \"all\" to only one of --put-back and --dismiss"
        );
        let listed = call_home(&self.place, ManageSetAside::List).await?;
        let put_back = expand(&self.put_back, &self.dismiss, &listed);
        let dismiss = expand(&self.dismiss, &self.put_back, &listed);
        if put_back.is_empty() && dismiss.is_empty() {
            return Output::new(&listed, listing(&listed));
        }

        self.require_ids_for_conflicts(&put_back, &listed)?;
        console.note(
            &(chosen("To put back", &put_back, &listed) + &chosen("To dismiss", &dismiss, &listed)),
        );
        let (back, dropped) = (counted(put_back.len(), "change"), counted(dismiss.len(), "change"));
        let question = format!("Put back {back} and dismiss {dropped}? Either can grant access.");
        // Another Region can add to the list at any time, so "all" needs an explicit yes.
        if has_all(&self.put_back) || has_all(&self.dismiss) {
            self.confirmation.require(&question)?;
        } else {
            self.confirmation.ask(&question)?;
        }

        let left = call_home(&self.place, ManageSetAside::Decide { put_back, dismiss }).await?;
        let rest = match left.count {
            0 => "Nothing is set aside any more.".to_owned(),
            count => {
                format!("Run the command again to see the other {}.", counted(count, "change"))
            }
        };
        Output::new(&left, format!("Put back {back} and dismissed {dropped}. {rest}\n"))
    }

    /// A set-aside version replaces the whole identity, so "all" could give back access that was
    /// taken away after the failover.
    fn require_ids_for_conflicts(
        &self,
        put_back: &[String],
        listed: &SetAsideChanges,
    ) -> Result<()> {
        let conflicts = listed.changes.iter().filter(|change| change.may_undo);
        let unnamed: String = conflicts
            .filter(|change| put_back.contains(&change.id) && !self.put_back.contains(&change.id))
            .map(describe)
            .collect();
        ensure!(
            unnamed.is_empty(),
            "\"all\" doesn't cover identities that may have changed since the failover. Compare \
             their versions, and add each ID to --put-back or --dismiss:\n\n{}",
            unnamed.trim_end()
        );
        Ok(())
    }
}

/// Replaces "all" with IDs, so that the decision covers only changes that were shown.
fn expand(own: &[String], other: &[String], listed: &SetAsideChanges) -> Vec<String> {
    let shown = listed.changes.iter().map(|change| &change.id);
    let implied = shown.filter(|id| has_all(own) && !other.contains(id));
    let mut ids: Vec<String> = own.iter().filter(|id| *id != ALL).chain(implied).cloned().collect();
    ids.sort();
    ids.dedup();
    ids
}

fn chosen(title: &str, ids: &[String], listed: &SetAsideChanges) -> String {
    let changes = listed.changes.iter().filter(|change| ids.contains(&change.id));
    let text: String = changes.map(describe).collect();
    if text.is_empty() { text } else { format!("{title}:\n\n{text}") }
}

fn listing(listed: &SetAsideChanges) -> String {
    if listed.count == 0 {
        return "No identity changes are set aside.\n".to_owned();
    }
    let mut text: String = listed.changes.iter().map(describe).collect();
    if listed.count > listed.changes.len() {
        let (shown, count) = (listed.changes.len(), listed.count);
        let _ = writeln!(text, "These are the first {shown} of {count} changes.");
    }
    text + "To decide, run this command in the identity home with --put-back or --dismiss.\n"
}

fn describe(change: &SetAsideChange) -> String {
    let SetAsideChange { id, identity, account, .. } = change;
    let account = account.map(|id| format!("account {id}, ")).unwrap_or_default();
    let mut text = format!("{id}  {identity}\n  {account}{}\n", change.summary());
    for difference in change.differences() {
        let _ = writeln!(
            text,
            "  {}\n    current:   {}\n    set aside: {}",
            difference.property,
            difference.current.unwrap_or("-"),
            difference.set_aside.unwrap_or("-")
        );
    }
    text + "\n"
}
