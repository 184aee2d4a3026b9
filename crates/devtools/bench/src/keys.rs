//! Keys of a benchmark: creates them, and schedules their deletion at the end.
//!
//! Deletion is best effort and has a time limit: keys that are left over have a description that
//! names the benchmark.

use std::time::Duration;

use anyhow::{Context, Result};
use meridian_model::{KeyMetadata, Operation, Response, ScheduleKeyDeletionRequest};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::client::KmsClient;
use super::workload::create_key;

/// Shortest waiting period that the API accepts.
const DELETION_WINDOW_DAYS: u32 = 7;
/// Clients that schedule deletions at the same time.
const CLEANERS: usize = 32;
/// Time limit for scheduling all deletions.
pub(super) const CLEAN_UP_MAX: Duration = Duration::from_secs(30);

/// Creates a symmetric key.
pub(super) async fn create(client: &mut KmsClient, multi_region: bool) -> Result<KeyMetadata> {
    Ok(client.call(create_key(multi_region)).await.context("creating a key")?.key_metadata)
}

/// Returns the key ID in a response of CreateKey.
pub(super) fn created(body: &[u8]) -> Option<String> {
    match Response::decode(Operation::CreateKey, body) {
        Ok(Response::CreateKey(created)) => Some(created.key_metadata.key_id),
        _ => None,
    }
}

/// Schedules the deletion of keys of one Region, over several connections; returns the number of
/// successes.
pub(super) async fn schedule_deletion(
    connect: impl Fn() -> KmsClient,
    key_ids: &[String],
) -> usize {
    let deadline = Instant::now() + CLEAN_UP_MAX;
    let mut cleaners = JoinSet::new();
    for part in key_ids.chunks(key_ids.len().div_ceil(CLEANERS).max(1)) {
        cleaners.spawn(delete_until(connect(), part.to_vec(), deadline));
    }
    cleaners.join_all().await.into_iter().sum()
}

pub(super) const fn deletion(key_id: String) -> ScheduleKeyDeletionRequest {
    ScheduleKeyDeletionRequest { key_id, pending_window_in_days: Some(DELETION_WINDOW_DAYS) }
}

async fn delete_until(mut client: KmsClient, key_ids: Vec<String>, deadline: Instant) -> usize {
    let mut scheduled = 0;
    for key_id in key_ids {
        match tokio::time::timeout_at(deadline, client.call(deletion(key_id))).await {
            Ok(Ok(_response)) => scheduled += 1,
            Ok(Err(_refused)) => {}
            Err(_elapsed) => break,
        }
    }
    scheduled
}
