//! Tells the first start of a Region from a start after it has lost its data.
//!
//! Always true: without an operator's order, nodes found a Raft group only after every other Region
//! and their backup directory or bucket have shown that they don't know this Region.

use std::time::Duration;

use futures::future::join_all;
use meridian_backup::chain::survey;
use meridian_consensus::{Founding, Group};
use meridian_model::Region;
use meridian_replication::{Acquaintance, Replicator};
use meridian_system::error_text::with_causes;
use meridian_system::pace::poll_pause;
use tokio::time::{Instant, sleep, timeout};

use crate::backups::own_places;
use crate::config::NodeConfig;
use crate::first_administrator;

const PAUSE_MAX: Duration = Duration::from_secs(2);
const STORE_TIME_MAX: Duration = Duration::from_secs(10);
/// The cause is part of every report of the node.
const CAUSE_CHARACTERS_MAX: usize = 400;

/// What the backup directory or bucket, and the node's own copy, know about this Region.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Backups {
    None,
    Found,
    /// There are none, perhaps because a disk isn't mounted, but the node has run before.
    Doubtful,
    Unreadable(String),
}

/// Returns what a node reports until [`investigate`] has a result.
pub(crate) fn not_investigated() -> Founding {
    Founding::Undecided("the other Regions and the backups haven't been checked yet".to_owned())
}

/// Reports whether this node may found a group, until it has data.
pub(crate) async fn investigate(group: Group, links: Replicator, config: NodeConfig) {
    let mut applied = group.applied();
    let investigating = async {
        report_findings(&group, &links, &config).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        _ = applied.wait_for(|_| group.state().began_at().is_some()) => {}
        () = investigating => {}
    }
    group.change_facts(|facts| facts.founding = Founding::Allowed);
}

async fn report_findings(group: &Group, links: &Replicator, config: &NodeConfig) {
    let started = Instant::now();
    loop {
        let ask = async |peer: Region| (links.acquaintance_with(&peer).await, peer);
        let asking = join_all(links.peers().into_iter().map(ask));
        let (regions, backups) = tokio::join!(asking, look_for_backups(config));
        let founding = decide(&regions, &backups);
        // The evidence of another Region stays valid even if that Region is lost next.
        let is_final = founding == Founding::Allowed
            || regions.iter().any(|(acquaintance, _)| *acquaintance == Acquaintance::Met);
        group.change_facts(|facts| {
            if facts.founding != Founding::Ordered {
                facts.founding = founding;
            }
        });
        if is_final {
            return;
        }
        sleep(poll_pause(started.elapsed(), PAUSE_MAX)).await;
    }
}

/// Leaves out the chains in other Regions, which know better whether this Region is still theirs.
async fn look_for_backups(config: &NodeConfig) -> Backups {
    let places = own_places(config);
    let (scheduled, chains) = tokio::join!(has_scheduled_backups(config), survey(&places));
    let continuous = chains.into_iter().map(|ends| ends.map(|ends| !ends.is_empty()));
    let answers: Vec<Result<bool, String>> = [scheduled].into_iter().chain(continuous).collect();
    if answers.contains(&Ok(true)) {
        return Backups::Found;
    }
    if config.administrator.as_ref().is_some_and(first_administrator::is_used_up) {
        return Backups::Doubtful;
    }
    answers.into_iter().find_map(Result::err).map_or(Backups::None, Backups::Unreadable)
}

async fn has_scheduled_backups(config: &NodeConfig) -> Result<bool, String> {
    let Some(store) = config.backup.store() else { return Ok(false) };
    let listed = timeout(STORE_TIME_MAX, store.list(&config.node.region)).await;
    let names = listed.map_err(|_| "there is no response")?.map_err(|error| with_causes(&error))?;
    Ok(!names.is_empty())
}

fn decide(regions: &[(Acquaintance, Region)], backups: &Backups) -> Founding {
    let region_that = |wanted: Acquaintance| {
        regions.iter().find(|(acquaintance, _)| *acquaintance == wanted).map(|(_, region)| region)
    };
    if let Some(region) = region_that(Acquaintance::Met) {
        return Founding::Refused(format!("{region} was linked with it"));
    }
    // The backups of a removed Region can't rejoin the cluster, so a new one may take its name.
    let backups =
        if region_that(Acquaintance::Removed).is_some() { &Backups::None } else { backups };
    let silent = regions.iter().find_map(|(acquaintance, region)| match acquaintance {
        Acquaintance::Unknown(problem) => Some(format!("{region} hasn't answered ({problem})")),
        Acquaintance::Met | Acquaintance::NeverMet | Acquaintance::Removed => None,
    });
    match backups {
        Backups::Found => Founding::Refused("there are backups of it".to_owned()),
        Backups::Doubtful => Founding::Refused(
            "the first administrator's secret is gone, which happens only after a start".to_owned(),
        ),
        Backups::Unreadable(cause) => {
            let cause: String = cause.chars().take(CAUSE_CHARACTERS_MAX).collect();
            Founding::Undecided(format!("the [backup] directory or bucket can't be read ({cause})"))
        }
        Backups::None => silent.map_or(Founding::Allowed, Founding::Undecided),
    }
}

#[cfg(test)]
mod tests {
    use meridian_replication::LinkProblem;

    use super::*;

    #[test]
    fn a_region_is_new_only_if_nothing_knows_it_and_everything_has_answered() {
        use Acquaintance::{Met, NeverMet, Removed};
        let down = || Acquaintance::Unknown(LinkProblem::Disconnected);
        let unreadable = || Backups::Unreadable(String::new());
        for (answers, backups, expected) in [
            (vec![], Backups::None, "Allowed"),
            (vec![NeverMet, NeverMet], Backups::None, "Allowed"),
            (vec![Removed, NeverMet], Backups::Found, "Allowed"),
            (vec![NeverMet, down()], Backups::None, "Undecided"),
            (vec![Removed, down()], Backups::Found, "Undecided"),
            (vec![NeverMet], unreadable(), "Undecided"),
            (vec![], Backups::Found, "Refused"),
            (vec![], Backups::Doubtful, "Refused"),
            (vec![down()], Backups::Found, "Refused"),
            (vec![Removed, Met], unreadable(), "Refused"),
        ] {
            let peer: Region = "eu-west-1".parse().unwrap();
            let regions: Vec<_> = answers.into_iter().map(|one| (one, peer.clone())).collect();
            let found = format!("{:?}", decide(&regions, &backups));
            assert!(found.starts_with(expected), "{regions:?}, {backups:?}: {found}");
        }
    }
}
