//! An operator's order to start a Region without data, although it may have had some.

use futures::future::join_all;
use meridian_api_types::admin::Response;
use meridian_consensus::{Founding, Surveyed};
use meridian_model::{Region, ServiceError};
use meridian_replication::Acquaintance;

use crate::admin::{Admin, invalid, node_list};

impl Admin {
    pub(super) async fn start_empty(&self) -> Result<Response, ServiceError> {
        self.require_all_nodes_empty().await?;
        self.require_unknown_to_other_regions().await?;
        self.node.group().change_facts(|facts| {
            // Checked under the lock, because an order must not outlast the founding.
            if self.node.state().began_at().is_none() {
                facts.founding = Founding::Ordered;
            }
        });
        Ok(Response::Done)
    }

    /// Otherwise the order would wait for a moment at which the other nodes have lost their data.
    async fn require_all_nodes_empty(&self) -> Result<(), ServiceError> {
        let survey = self.node.group().survey().await.into_iter();
        let others =
            survey.filter(|(_, answer)| !matches!(answer, Surveyed::Answers { last: None, .. }));
        let Some(nodes) = node_list(others.map(|(node, _)| node)) else { return Ok(()) };
        Err(invalid(format!(
            "An empty Region can start only while all its nodes are running without data, which \
             isn't true of {nodes}. See `meridian status`."
        )))
    }

    /// A Region that knows the former data would stop the new group at once.
    async fn require_unknown_to_other_regions(&self) -> Result<(), ServiceError> {
        let links = self.links()?;
        let has_met = async |peer: Region| {
            (links.acquaintance_with(&peer).await == Acquaintance::Met).then_some(peer)
        };
        let answers = join_all(links.peers().into_iter().map(has_met)).await;
        let Some(peer) = answers.into_iter().flatten().next() else { return Ok(()) };
        Err(invalid(format!(
            "{peer} was linked with this Region's former data, and won't accept an empty Region in \
             its place. Restore this Region with `meridian node restore`. To give up its keys, \
             first remove it from the cluster: see \"Removing a Region\" and \"Using the name \
             again\" in the manual."
        )))
    }
}
