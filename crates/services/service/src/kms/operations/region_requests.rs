//! The requests that other Regions send on behalf of their clients, such as for a new replica. This
//! Region authorizes the client with its own state.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use meridian_identity::{CallContext, Caller};
use meridian_model::{AccountId, KeyId, Partition, Region, Request, ServiceError};
use meridian_state::quotas::ResourceQuota;
use meridian_state::{KeyRecord, RegionState};
use meridian_system::workload::{Claim, Lane};

use crate::audit::identity;
use crate::authorization::access::Access;
use crate::authorization::conditions::{KeyProperties, Subject};
use crate::authorization::grant_tokens::NamedGrants;
use crate::changes::forwarding::ForwardedCall;
use crate::changes::region_requests::{Answer, RegionRequest};
use crate::changes::room::require_room;
use crate::changes::signed_calls;
use crate::kms::Kms;
use crate::kms::operations::policies;

impl Kms {
    /// Handles a request of the Region `from`. Runs on the leader.
    pub(crate) async fn handle_region_request(&self, from: &Region, payload: &[u8]) -> Bytes {
        let answer = match self.verify_region_request(from, payload) {
            Ok(question) => self.decide_region_request(from, question).await,
            Err(error) => Err(error),
        };
        postcard::to_stdvec(&answer).expect("postcard can encode every answer").into()
    }

    /// Decides about the request that has come with the offer of a replica. After a refusal, the
    /// other Region asks again with [`Self::handle_region_request`].
    pub(crate) fn accepts_offer(&self, from: &Region, payload: &[u8], unapplied: usize) -> bool {
        let Ok(question @ RegionRequest::CreateReplica { account, .. }) =
            self.verify_region_request(from, payload)
        else {
            return false;
        };
        // Otherwise the state machine could refuse the key after its material has reached the log.
        let state = self.node.state();
        if state.key_count(account) + unapplied >= state.quota(account, ResourceQuota::KEYS) {
            return false;
        }
        // All accounts share the link, so it doesn't wait for one that has used up its share.
        let decision = tokio::task::unconstrained(self.decide_region_request(from, question));
        decision.now_or_never() == Some(Ok(()))
    }

    async fn decide_region_request(&self, from: &Region, question: RegionRequest) -> Answer {
        let call = question.call().cloned();
        match question {
            RegionRequest::CreateReplica { partition, account, key_id, replica, call } => {
                let claim = self.node.claim(&call.caller, Lane::Forwarded);
                let decide = || {
                    let state = self.node.state();
                    check_partition(&state, partition)?;
                    let (context, request) = call.decode()?;
                    self.authorize_replica(&state, key_id, replica, &context, &request)?;
                    check_replica(&state, account, key_id)
                };
                in_turn(&claim, decide).await?;
            }
            RegionRequest::BecomePrimary { key_id, call } => {
                let claim = self.node.claim(&call.caller, Lane::Forwarded);
                in_turn(&claim, || self.can_become_primary(key_id, call)).await?;
            }
            RegionRequest::MultiRegionRole { account } => {
                self.iam.create_multi_region_role(account).await?;
            }
            RegionRequest::AwaitBackup => self.node.await_backup(self.node.applied_index()).await?,
        }
        // Refusals are recorded only in the Region that received the request of the client, which
        // limits their rate.
        if let Some(ForwardedCall { caller, origin, operation, .. }) = call {
            let context = origin.into_context(Arc::new(caller), None);
            self.node.record_forwarded(
                from,
                &operation,
                &identity(&context.caller),
                Some(&context),
            );
        }
        Ok(())
    }

    /// Decodes a request of the Region `from`. Verifies the signed request of the client in it, and
    /// takes the caller from there instead of trusting the other Region.
    fn verify_region_request(
        &self,
        from: &Region,
        payload: &[u8],
    ) -> Result<RegionRequest, ServiceError> {
        let (mut question, attachment) =
            signed_calls::decode(payload).map_err(|_| ServiceError::internal())?;
        match (&mut question, attachment) {
            (
                RegionRequest::CreateReplica { call, .. }
                | RegionRequest::BecomePrimary { call, .. },
                Some(attachment),
            ) => {
                let (caller, signed) =
                    self.authenticator.verify_request(&attachment.request, from)?;
                call.check(&signed)?;
                call.caller = Caller::clone(&caller);
                call.origin.complete(&attachment);
            }
            (RegionRequest::CreateReplica { .. } | RegionRequest::BecomePrimary { .. }, None) => {
                // Without the client's signature, the other Region could name any caller.
                return Err(ServiceError::internal());
            }
            (RegionRequest::MultiRegionRole { .. } | RegionRequest::AwaitBackup, _) => {}
        }
        Ok(question)
    }
}

/// The policies here may cost much more than those in the Region that has admitted the request.
async fn in_turn(claim: &Claim, decide: impl FnOnce() -> Answer) -> Answer {
    let _turn = claim.turn().await?;
    claim.measure(decide)
}

impl Kms {
    /// Checks that the caller of `ReplicateKey` may create the replica in the Region of `state`,
    /// with the requested tags and key policy.
    pub(super) fn authorize_replica(
        &self,
        state: &Arc<RegionState>,
        key_id: KeyId,
        replica: KeyProperties,
        context: &CallContext,
        request: &Request,
    ) -> Answer {
        let Request::ReplicateKey(replicate) = request else {
            return Err(ServiceError::internal());
        };
        let input = self.input_of_change(context, request);
        let mut access = Access::open(Arc::clone(state), input, NamedGrants::default())?;
        access.allow_creation(replica, !replicate.tags.is_empty())?;
        let Some(policy) = policies::parse(replicate.policy.as_deref())? else { return Ok(()) };
        policies::check_principals(&access, &policy)?;
        if replicate.bypass_policy_lockout_safety_check == Some(true) {
            return Ok(());
        }
        access.check_lockout(Subject::NewKey(replica), &access.arn_of_new(key_id), &policy)
    }
}

/// Refuses a replica in another partition: accounts, ARNs and key algorithms of one partition are
/// not valid in another.
fn check_partition(state: &RegionState, partition: Partition) -> Answer {
    if state.partition() == partition {
        return Ok(());
    }
    Err(ServiceError::region_of_other_partition(state.region(), partition))
}

fn check_replica(state: &RegionState, account: AccountId, key_id: KeyId) -> Answer {
    // A replica key that the primary key does not know can join the set. The state machine decides
    // this. It needs no room, because it exists already.
    let is_replica = |key: &KeyRecord| {
        key.multi_region.as_ref().is_some_and(|set| &set.primary != state.region())
    };
    match state.key(key_id) {
        Some(key) if is_replica(key) => return Ok(()),
        Some(key) => return Err(ServiceError::key_exists(state.key_arn(key))),
        None => {}
    }
    if state.is_key_quota_reached(account) {
        return Err(ServiceError::key_quota_of_region(state.region()));
    }
    require_room(state, account)
}
