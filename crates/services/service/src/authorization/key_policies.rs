//! Compiled key policies.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::{AccountId, Partition};
use meridian_policy::{Policy, PolicyKind, Steps, document};
use meridian_state::{KeyRecord, RegionState};
use parking_lot::RwLock;

/// Returns the compiled policy of a key, or one that denies everything if compiling it would
/// exceed `steps`.
pub(crate) fn compiled(state: &RegionState, key: &KeyRecord, steps: &Steps) -> Arc<Policy> {
    match state.key_policy(key.key_id) {
        Some(policy) if steps.spend(policy.compiling_steps()) => {
            Arc::clone(policy.compiled(PolicyKind::Key))
        }
        Some(_) => Arc::new(Policy::parse_stored("", PolicyKind::Key)),
        None => compiled_default(state.partition(), key.account),
    }
}

/// Returns the compiled default policy. It depends only on the partition and the account, and most
/// keys have it, so it is cached.
fn compiled_default(partition: Partition, account: AccountId) -> Arc<Policy> {
    let known = DEFAULTS.read();
    if let Some(policy) = known.get(&(partition, account)) {
        return Arc::clone(policy);
    }
    drop(known);
    let policy = Arc::new(Policy::parse_stored(
        &document::default_policy(partition, account),
        PolicyKind::Key,
    ));
    let mut known = DEFAULTS.write();
    if known.len() < DEFAULTS_MAX {
        known.insert((partition, account), Arc::clone(&policy));
    }
    policy
}

/// The compiled default policies of accounts.
static DEFAULTS: RwLock<BTreeMap<(Partition, AccountId), Arc<Policy>>> =
    RwLock::new(BTreeMap::new());

/// Maximum number of cached default policies. Each needs about one kilobyte. Those of further
/// accounts are compiled for each request.
const DEFAULTS_MAX: usize = 10_000;
