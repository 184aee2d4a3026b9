//! The [`LocalRegion`] of a node: its Raft group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use meridian_consensus::{Group, Leadership};
use meridian_state::records::groups::GroupId;
use meridian_state::{Command, Outcome, RegionState};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::local::{LocalRegion, NotCurrent, ProposeError};

#[async_trait]
impl LocalRegion for Group {
    fn state(&self) -> Arc<RegionState> {
        Self::state(self)
    }

    fn applied(&self) -> watch::Receiver<u64> {
        Self::applied(self)
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        Self::leadership(self)
    }

    async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        match Self::propose(self, &command).await {
            Ok(committed) => Ok(committed.outcome),
            Err(meridian_consensus::ProposeError::NotLeader { leader }) => {
                Err(ProposeError::NotLeader { leader })
            }
            Err(error) => {
                tracing::debug!(
                    %error,
                    "it is not known whether a command of a link was committed"
                );
                Err(ProposeError::Unknown)
            }
        }
    }

    async fn read_barrier(&self, within: Duration) -> Result<(), NotCurrent> {
        Self::read_barrier(self, Instant::now() + within).await.map_err(|_| NotCurrent)
    }

    fn members(&self) -> BTreeMap<u64, String> {
        self.status().members.into_iter().map(|member| (member.node.0, member.address)).collect()
    }

    fn note_group(&self, group: GroupId) {
        Self::note_group(self, group);
    }

    fn is_superseded(&self) -> bool {
        self.successor().is_some()
    }
}
