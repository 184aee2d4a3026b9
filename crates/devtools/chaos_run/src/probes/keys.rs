//! The keys of the probes. They are created before the run, and scheduled for deletion after it.

use std::cell::RefCell;

use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join_all};
use meridian_model::{
    CreateKeyRequest, DescribeKeyRequest, KeyMetadata, KeyState, Region, ReplicateKeyRequest,
    ScheduleKeyDeletionRequest,
};
use meridian_reports::checks::INITIAL;
use tokio::time::Instant;

use super::client::{Client, Failed, until};

/// Shortest waiting period that the API accepts.
const DELETION_WINDOW_DAYS: u32 = 7;

/// The keys that were created, each with its Region.
#[derive(Default)]
pub(super) struct Keys(RefCell<Vec<(Region, String)>>);

impl Keys {
    /// Creates a key whose description is the first value of a register.
    pub(super) async fn create(
        &self,
        client: &mut Client<'_>,
        multi_region: bool,
    ) -> Result<String, Failed> {
        let request = CreateKeyRequest {
            description: Some(INITIAL.to_string()),
            multi_region: Some(multi_region),
            ..CreateKeyRequest::default()
        };
        let key_id = client.call(request).await?.key_metadata.key_id;
        self.0.borrow_mut().push((client.region.clone(), key_id.clone()));
        Ok(key_id)
    }

    /// Creates a key that works in the Regions of all clients. The first one has its primary.
    pub(super) async fn share(&self, clients: &[Client<'_>], deadline: Instant) -> Result<String> {
        let mut primary = clients[0].without_hurry();
        let key_id = self.create(&mut primary, true).await.context("creating a key")?;
        for replica in &clients[1..] {
            let region = &replica.region;
            let request = ReplicateKeyRequest {
                key_id: key_id.clone(),
                replica_region: region.to_string(),
                ..ReplicateKeyRequest::default()
            };
            primary
                .insist(request, deadline)
                .await
                .with_context(|| format!("replicating a key to {region}"))?;
            self.0.borrow_mut().push((region.clone(), key_id.clone()));
        }
        let await_enabled = async |mut client: Client<'_>| {
            until(deadline, async || {
                let state = describe(&mut client, &key_id).await?.key_state;
                ensure!(state == KeyState::Enabled, "a key is {state} in {}", client.region);
                Ok(())
            })
            .await
        };
        try_join_all(clients.iter().cloned().map(await_enabled)).await?;
        Ok(key_id)
    }

    /// Schedules the deletion of all keys, as far as that is possible.
    pub(super) async fn delete(&self, clients: &[Client<'_>]) {
        let created = self.0.take();
        let in_region = async |mut client: Client<'_>| {
            let region = client.region.clone();
            for (_, key_id) in created.iter().filter(|(of, _)| *of == region) {
                let request = ScheduleKeyDeletionRequest {
                    key_id: key_id.clone(),
                    pending_window_in_days: Some(DELETION_WINDOW_DAYS),
                };
                let _left_over = client.call(request).await;
            }
        };
        join_all(clients.iter().cloned().map(in_region)).await;
    }
}

pub(super) fn describing(key_id: &str) -> DescribeKeyRequest {
    DescribeKeyRequest { key_id: key_id.to_owned(), ..DescribeKeyRequest::default() }
}

pub(super) async fn describe(client: &mut Client<'_>, key_id: &str) -> Result<KeyMetadata, Failed> {
    Ok(client.call(describing(key_id)).await?.key_metadata)
}

/// Returns the Region that has the primary of a key, according to the Region of `client`.
pub(super) async fn primary_of(client: &mut Client<'_>, key_id: &str) -> Result<String, Failed> {
    let set = describe(client, key_id).await?.multi_region_configuration;
    set.map(|set| set.primary_key.region)
        .ok_or_else(|| Failed::Unknown(format!("{key_id} has no primary")))
}
