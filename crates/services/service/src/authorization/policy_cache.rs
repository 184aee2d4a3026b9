//! Cache for authorization: the policies of a user or role, reduced to one action on one key, and
//! the grant that was evaluated last. Any change of identities clears it.
//!
//! Without the cache, finding and evaluating ten policies of ten statements takes longer than an
//! encryption. Grants would be searched for every name of the caller.
//!
//! Always true: the cached policies are derived from the same identities that the state has. A
//! cached grant is only the first candidate, and may have ended.

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use meridian_identity::{Caller, CallerKind};
use meridian_model::{GrantId, KeyArn, KeyId};
use meridian_policy::Action;
use meridian_policy::{Policy, Steps};
use meridian_state::RegionState;
use meridian_state::tables::identities::IdentityTable;
use parking_lot::{Mutex, MutexGuard};

use crate::authorization::caller_policies::CallerPolicies;

/// The cache of one node.
pub(crate) struct PolicyCache(Mutex<CacheEntries>);

struct CacheEntries {
    /// The identities that the reduced policies are derived from.
    identities: IdentityTable,
    /// By the unique ID of the user or role, the action and the key.
    reduced: LruCache<(Box<str>, &'static str, KeyId), Arc<CachedCaller>>,
}

/// Cached data of a caller, for one action on one key.
pub(crate) struct CachedCaller {
    pub(crate) policies: CallerPolicies,
    /// The grant that was evaluated last. If a grant allowed the action, it is this one.
    grant: Mutex<Option<GrantId>>,
}

impl CachedCaller {
    /// Returns the grant to evaluate first.
    pub(crate) fn grant(&self) -> Option<GrantId> {
        *self.grant.lock()
    }

    /// Stores the grant that is being evaluated.
    pub(crate) fn set_grant(&self, grant: GrantId) {
        *self.grant.lock() = Some(grant);
    }
}

/// Maximum number of entries. With [`STATEMENTS_MAX`], they need a few megabytes. The statements
/// themselves are shared with the policies.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// Callers with more statements about one action on one key are not cached.
const STATEMENTS_MAX: usize = 64;

impl PolicyCache {
    pub(crate) fn new() -> Self {
        let remembered = CacheEntries {
            identities: IdentityTable::default(),
            reduced: LruCache::new(ENTRIES_MAX),
        };
        Self(Mutex::new(remembered))
    }

    /// Returns the cached data of `caller` for `A` on `key`. Returns `None` for callers that are
    /// never cached: those without policies, and those whose session has policies of its own.
    /// Also returns `None` if filling the cache would exceed `steps`.
    pub(crate) fn of<A: Action>(
        &self,
        state: &RegionState,
        caller: &Caller,
        key: &KeyArn,
        steps: &Steps,
    ) -> Option<Arc<CachedCaller>> {
        let name = (cacheable_id(caller)?.into(), A::NAME, key.key_id);
        let known = self.lock_for(state).reduced.get(&name).map(Arc::clone);
        if known.is_some() {
            return known;
        }
        // The lock is not held here, because this takes longer than a lookup.
        let policies = CallerPolicies::within(state, caller, steps);
        if steps.are_exceeded() || !Policy::spend_on_reduction(&policies.identity, key, steps) {
            return None;
        }
        let policies = policies.reduced::<A>(key);
        let reduced = Arc::new(CachedCaller { policies, grant: Mutex::default() });
        if reduced.policies.identity.iter().all(|policy| policy.statement_count() <= STATEMENTS_MAX)
        {
            self.lock_for(state).reduced.put(name, Arc::clone(&reduced));
        }
        Some(reduced)
    }

    /// Locks the cache. If the identities of `state` differ from the cached ones, clears it first.
    fn lock_for(&self, state: &RegionState) -> MutexGuard<'_, CacheEntries> {
        // A panic cannot leave the cache inconsistent, because each change is a single step.
        let mut remembered = self.0.lock();
        if !remembered.identities.is_same(state.identities()) {
            remembered.reduced.clear();
            remembered.identities = state.identities().clone();
        }
        remembered
    }
}

impl fmt::Debug for PolicyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PolicyCache")
    }
}

fn cacheable_id(caller: &Caller) -> Option<&str> {
    let is_entity =
        matches!(caller.kind, CallerKind::IamUser { .. } | CallerKind::AssumedRole { .. });
    let has_own = caller
        .session
        .as_ref()
        .is_some_and(|it| !it.policies.is_empty() || !it.policy_arns.is_empty());
    if is_entity && !has_own && !caller.is_configured() { caller.entity_id() } else { None }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use meridian_model::{Partition, Timestamp};
    use meridian_policy::action::{Decrypt, Encrypt};
    use meridian_state::records::identity_changes::{IdentityChange, NewUser};
    use meridian_state::{Command, Op, apply};

    use super::*;

    fn run(state: &mut RegionState, op: Op) {
        apply(state, &Command { at: Timestamp::from_millis(1), op }).outcome.expect("accepted");
    }

    fn create_user(state: &mut RegionState, name: &str, id: &str) {
        let user = NewUser {
            account: "111122223333".parse().expect("valid"),
            name: name.parse().expect("valid"),
            path: "/".parse().expect("valid"),
            id: id.parse().expect("valid"),
            tags: BTreeMap::new(),
            boundary: None,
        };
        run(state, Op::Identity(Box::new(IdentityChange::CreateUser(user))));
    }

    #[test]
    fn policies_are_remembered_for_one_action_and_until_an_identity_changes() {
        let region: meridian_model::Region = "us-east-1".parse().expect("valid");
        let mut state = RegionState::new(region.clone(), Partition::Aws);
        let regions = [region.clone()].into();
        run(
            &mut state,
            Op::Identity(Box::new(IdentityChange::SetRegions { home: region, regions })),
        );
        create_user(&mut state, "alice", "AIDA00000000000000001");
        let account = "111122223333".parse().expect("valid");
        let alice = Caller::user(
            Partition::Aws,
            account,
            "alice",
            "AIDA00000000000000001",
            "AKIA0000000000000001",
        );
        let key: KeyArn =
            "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
                .parse()
                .expect("valid");
        let cache = PolicyCache::new();
        let steps = Steps::new(usize::MAX);
        let first = cache.of::<Encrypt>(&state, &alice, &key, &steps).expect("a user");
        let is_first =
            |other: Option<Arc<CachedCaller>>| Arc::ptr_eq(&first, &other.expect("a user"));
        run(&mut state, Op::RecordUsage(Vec::new()));
        assert!(
            is_first(cache.of::<Encrypt>(&state, &alice, &key, &steps)),
            "no identity has changed"
        );
        assert!(!is_first(cache.of::<Decrypt>(&state, &alice, &key, &steps)));
        create_user(&mut state, "bob", "AIDA00000000000000002");
        assert!(!is_first(cache.of::<Encrypt>(&state, &alice, &key, &steps)));
        let root = Caller::root(Partition::Aws, account, "test");
        assert!(cache.of::<Encrypt>(&state, &root, &key, &steps).is_none());
    }
}
