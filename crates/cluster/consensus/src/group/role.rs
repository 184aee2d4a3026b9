//! Follows the role of this node: publishes the leadership, and runs the timer of the role.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::group::core::{Core, Engine};
use crate::group::{Leadership, elections, heartbeats};

/// Runs until the engine has ended.
pub(crate) async fn run(core: Arc<Core>, engine: Engine, sender: watch::Sender<Leadership>) {
    // These metrics change only with the vote, the role and the members.
    let mut metrics = engine.server_metrics();
    let Ok(vote_at_start) = elections::newest_vote(&engine).await else { return };
    loop {
        let (leadership, patience) = {
            let metrics = metrics.borrow_and_update();
            let leadership = Leadership {
                leader: metrics.current_leader.map(NodeId),
                is_leader: metrics.state.is_leader(),
                term: metrics.vote.leader_id.term,
            };
            let is_only_voter = metrics.membership_config.voter_ids().eq([core.name.node.0]);
            let patience = if is_only_voter && metrics.state.is_follower() {
                Duration::ZERO
            } else if metrics.vote.leader_id == vote_at_start.leader_id {
                // The restart has closed the connections. A leader that runs opens them again with
                // its next heartbeat.
                core.timing.overdue()
            } else {
                core.timing.election_min
            };
            (leadership, patience)
        };
        core.observe_role();
        sender.send_if_modified(|known| std::mem::replace(known, leadership) != leadership);
        let timer = async {
            if leadership.is_leader {
                heartbeats::send(&core, &engine).await
            } else {
                core.responses.clear();
                elections::campaign(&core, &engine, patience).await
            }
        };
        let changed = tokio::select! {
            changed = metrics.changed() => changed,
            // A timer ends only with the engine, which also closes the metrics.
            _ = timer => metrics.changed().await,
        };
        if changed.is_err() {
            sender.send_replace(Leadership { term: leadership.term, ..Leadership::default() });
            return;
        }
    }
}
