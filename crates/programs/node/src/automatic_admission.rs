//! After a plain restore, the leader asks the other Regions for the admission by itself.
//!
//! It makes the same comparisons as `meridian region admit`, and retries until it has succeeded or
//! an operator has run that command.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use meridian_admin::{AdminClient, NodeAddress, OwnNode, admit_if_plain};
use meridian_api_types::admin::Operator;
use meridian_backup::chain::{End, Lineage, survey};
use meridian_state::records::restore_proofs::ProvenRestore;
use meridian_system::pace::paced;
use tokio::time::sleep;

use crate::admin_handlers::NodeAdministrator;
use crate::backups;
use crate::config::NodeConfig;

/// The name in the audit records.
const OPERATOR: &str = "automatic-admission";
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Each attempt leaves audit records in all Regions.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Runs until the future is dropped.
pub(crate) async fn run(node: Arc<NodeAdministrator>, config: NodeConfig) {
    let mut applied = node.group.applied();
    let mut pause = PAUSE_MIN;
    // A node that has started empty receives the restored state later.
    while applied.wait_for(|_| node.group.state().proven_restore().is_some()).await.is_ok() {
        let state = node.group.state();
        if let Some(restore) = state.proven_restore().filter(|_| is_in_charge(&node)) {
            let obstacle = attempt(&node, restore, &config).await.err().map(|why| why.to_string());
            if obstacle.is_none() {
                tracing::info!("the other Regions have admitted this Region");
            }
            node.services.admin.note_admission_obstacle(obstacle);
            pause = PAUSE_MAX.min(pause * 2);
        } else {
            node.services.admin.note_admission_obstacle(None);
            pause = PAUSE_MIN;
        }
        sleep(paced(pause)).await;
    }
}

fn is_in_charge(node: &NodeAdministrator) -> bool {
    node.group.is_established_leader() && node.group.state().is_converted()
}

/// An error follows the word "because".
async fn attempt(
    node: &Arc<NodeAdministrator>,
    restore: &ProvenRestore,
    config: &NodeConfig,
) -> Result<()> {
    // Such a node may have changes that no backup received.
    if let Some(old) = node.group.find_other_groups().await.first() {
        bail!("node {old} is running with other data");
    }
    // The former nodes may have run on since the restore.
    let own = Lineage::of(&node.group.state());
    let places = backups::places(config)?;
    for (place, ends) in places.iter().zip(survey(&places).await) {
        let ends =
            ends.map_err(|why| anyhow!("the backups in {place} can't be checked ({why})"))?;
        ensure!(!reaches_further(&ends, restore, own), "{place} has a newer backup");
    }
    let operator = Operator { name: OPERATOR.to_owned(), source: None };
    let administrator = Arc::clone(node) as _;
    let client = AdminClient::new(NodeAddress::Own(OwnNode { administrator, operator }));
    Ok(admit_if_plain(&client, &node.region, &restore.proofs).await?)
}

/// The restored group, whose lineage is `own`, writes backups too.
fn reaches_further(ends: &[End], restore: &ProvenRestore, own: Option<Lineage>) -> bool {
    let (rank, history) = restore.lineage;
    let mut of_others = ends.iter().filter(|end| Some(end.lineage) != own);
    of_others.any(|end| end.is_after(Lineage { rank, history }, restore.log_index))
}

#[cfg(test)]
mod tests {
    use meridian_storage::Moment;

    use super::*;

    #[test]
    fn later_entries_and_later_groups_count_except_the_restored_one() {
        let lineage = |rank| Lineage { rank, history: 7 };
        let restore = ProvenRestore { lineage: (5, 7), log_index: 100, proofs: [].into() };
        for (rank, index, expected) in [
            (5, 99, false),
            (5, 100, false),
            (5, 101, true),
            (4, 200, false),
            (6, 1, true),
            (9, 200, false),
        ] {
            let end = End { lineage: lineage(rank), moment: Moment { index, at_ms: 0 } };
            assert_eq!(reaches_further(&[end], &restore, Some(lineage(9))), expected, "{end:?}");
        }
    }
}
