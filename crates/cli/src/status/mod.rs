//! `meridian status`, and the parts of its text that other commands show.
//!
//! The text has three [`tables`]: Regions, nodes and links, and one about
//! [`failover`](mod@failover).
//! Everything else that needs attention is in the [`notes`] below them.

mod failover;
mod key_set;
mod notes;
mod tables;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;

use anyhow::Result;
use meridian_admin::RegionResult;
use meridian_api_types::admin::RegionStatus;
use meridian_model::{Clock, Timestamp};
use meridian_system::SystemClock;
pub(crate) use notes::{lost_changes, names};

use crate::connection::RegionConnection;
use crate::exit_code::answer;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Show this multi-Region key's (mrk-...) state in each Region, and whether its replicas have
    /// the same aliases, grants, policy and tags. Exits with 3 unless the key is ready for a
    /// failover.
    #[arg(long)]
    key_id: Option<String>,
    /// Also exit with 3 if any Region reports a risk.
    #[arg(long, conflicts_with = "key_id")]
    fail_on_risk: bool,
    #[command(flatten)]
    place: RegionConnection,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Output> {
        let (client, region) = (self.place.node.client()?, self.place.region.as_ref());
        if let Some(key_id) = self.key_id {
            let answers = meridian_admin::key_set_statuses(&client, region, &key_id).await?;
            let output = Output::new(&answers, key_set::text(&answers))?;
            return Ok(match key_set::gaps(&answers) {
                Some(gaps) => answer(output, gaps.is_empty()),
                None => output.with_error("no Region has reported this key"),
            });
        }
        let answers = match region {
            Some(_) => meridian_admin::region_statuses(&client, region).await?,
            None => meridian_admin::cluster_statuses(&client).await?,
        };
        let output = Output::new(&answers, text(&answers, SystemClock.now()))?;
        let is_well = if self.fail_on_risk { is_safe } else { is_serving };
        Ok(answer(output, answers.iter().all(is_well)))
    }
}

/// Returns whether a Region is known to serve requests.
pub(crate) fn is_serving(answer: &RegionResult<RegionStatus>) -> bool {
    match answer {
        RegionResult::Answer(status) => meridian_admin::outage(status).is_none(),
        RegionResult::Failed { .. } => false,
    }
}

fn is_safe(answer: &RegionResult<RegionStatus>) -> bool {
    is_serving(answer) && matches!(answer, RegionResult::Answer(status) if status.risks.is_empty())
}

fn text(answers: &[RegionResult<RegionStatus>], now: Timestamp) -> String {
    let statuses = answered(answers);
    let mut parts = vec![
        tables::regions(&statuses),
        tables::nodes(&statuses),
        tables::witnesses(&statuses),
        tables::links(&statuses),
        failover::table(&statuses),
        failures(answers),
    ];
    parts.extend(statuses.iter().map(|status| notes::of(status, now)));
    paragraphs(parts)
}

/// Returns the part about automatic failover.
pub(crate) fn failover(status: &RegionStatus) -> String {
    let mut text = failover::table(&[status]);
    status.failover.iter().for_each(|it| failover::notes(&mut text, it));
    text
}

/// Returns the table of the nodes.
pub(crate) fn members(answers: &[RegionResult<RegionStatus>]) -> String {
    paragraphs(vec![tables::nodes(&answered(answers)), failures(answers)])
}

fn answered(answers: &[RegionResult<RegionStatus>]) -> Vec<&RegionStatus> {
    let statuses = answers.iter().filter_map(|answer| match answer {
        RegionResult::Answer(status) => Some(status),
        RegionResult::Failed { .. } => None,
    });
    statuses.collect()
}

fn failures(answers: &[RegionResult<RegionStatus>]) -> String {
    let mut text = String::new();
    for answer in answers {
        if let RegionResult::Failed { region, problem } = answer {
            let _ = writeln!(text, "Region {region}: {problem}");
        }
    }
    text
}

fn paragraphs(mut parts: Vec<String>) -> String {
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}
