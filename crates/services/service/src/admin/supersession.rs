//! An operator's word that a Region may serve, although its data is outdated: another group of it
//! exists, or it was restored and the other Regions haven't admitted it.

use meridian_api_types::admin::Response;
use meridian_state::records::groups::GroupChange;

use crate::admin::{Admin, invalid, node_list};
use crate::changes::commit::Rejected;

impl Admin {
    pub(super) async fn resume(&self) -> Result<Response, Rejected> {
        let Some(successor) = self.node.group().successor() else {
            let state = self.node.state();
            if state.other_regions().any(|region| state.is_held_for(region)) {
                return self.commit_for_operator(GroupChange::ServeUnadmitted.into()).await;
            }
            return Err(invalid("These nodes are already serving their Region.").into());
        };
        if let Some(nodes) = node_list(self.node.group().find_other_groups().await.into_iter()) {
            let message = format!(
                "Stop {nodes} first. Otherwise, two copies of the Region would be running."
            );
            return Err(invalid(message).into());
        }
        self.commit_for_operator(GroupChange::Resume(successor).into()).await
    }
}
