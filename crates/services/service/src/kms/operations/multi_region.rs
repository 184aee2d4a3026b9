//! `ReplicateKey` in both Regions. The Region of the primary key sends a request to the other
//! Region, reserves the replica and waits until it is created. Also contains the handler for all
//! requests of other Regions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_identity::{CallContext, Caller};
use meridian_model::shapes::{KeyMetadata, ReplicateKeyRequest, ReplicateKeyResponse};
use meridian_model::{
    AccountId, KeyArn, KeyId, KeyState, MultiRegionKeyType, Partition, Region, Request, Response,
    ServiceError,
};
use meridian_policy::{action, document, layout};
use meridian_state::records::command::ReserveReplica;
use meridian_state::records::signed_promotions::Role;
use meridian_state::rules::key_states::Requirement;
use meridian_state::{KeyRecord, Op, RegionState, ReplicaStatus};
use meridian_system::workload::{Claim, Lane};
use tokio::time::{Instant, timeout_at};

use crate::audit::identity;
use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::{KeyProperties, Subject};
use crate::authorization::grant_tokens::NamedGrants;
use crate::authorization::principals;
use crate::changes::commit::Rejected;
use crate::changes::forwarding::ForwardedCall;
use crate::changes::region_requests::{Answer, RegionRequest};
use crate::changes::room::require_room;
use crate::changes::signed_calls::{self};
use crate::kms::Kms;
use crate::kms::operations::keys::{metadata, tag_map};
use crate::kms::operations::policies;

/// Maximum time for the creation of the replica. After that, the client has to repeat the request.
const CREATION_DEADLINE: Duration = Duration::from_secs(6);
/// The other Region waits for its backup for at most a second.
const BACKUP_DEADLINE: Duration = Duration::from_millis(1_500);

impl Kms {
    /// `ReplicateKey`. Returns after the other Region has created the replica, in the state
    /// `Creating`.
    pub(crate) async fn replicate_key(
        &self,
        access: &mut Access<'_>,
        context: &CallContext,
        request: &ReplicateKeyRequest,
    ) -> Result<(Response, u64), Rejected> {
        let region: Region = request
            .replica_region
            .parse()
            .map_err(|_| ServiceError::unknown_region(&request.replica_region))?;
        let tags = tag_map(&request.tags)?;
        let (key, allowed) = access.key_in_state::<action::ReplicateKey>(
            &request.key_id,
            IdentifierForms::Key,
            Requirement::Replicable,
        )?;
        if let Some(policy) = policies::parse(request.policy.as_deref())? {
            policies::check_principals(access, &policy)?;
        }
        self.charge_change(access)?;
        let reserve = ReserveReplica {
            key_id: key.key_id,
            region: region.clone(),
            created_at: self.node.now(),
            description: request.description.clone().unwrap_or_default(),
            policy: request
                .policy
                .as_deref()
                .map(|policy| principals::pin_principals(&access.state, policy)),
            tags,
        };
        if needs_remote_check(&access.state, &key, allowed.key(), &region)? {
            // The other Region checks the policy as it is stored, with unique IDs, because it may
            // know other users and roles than this Region.
            let replicate =
                ReplicateKeyRequest { policy: reserve.policy.clone(), ..request.clone() };
            let question = RegionRequest::CreateReplica {
                partition: access.state.partition(),
                account: key.account,
                key_id: key.key_id,
                replica: KeyProperties::replica_of(&key),
                call: ForwardedCall::new(context, &Request::ReplicateKey(replicate)),
            };
            self.node.send_to_region(&region, &question, Some(context)).await?;
            access.renew(self.node.state())?;
            access.key_in_state::<action::ReplicateKey>(
                &request.key_id,
                IdentifierForms::Key,
                Requirement::Replicable,
            )?;
        }
        let replica = replica_metadata(&access.state, &key, &reserve);
        let create = async {
            let committed = self.node.commit(Op::ReserveReplica(reserve)).await?;
            self.await_replica(key.key_id, &region).await?;
            self.await_backups_of_replica(&region).await?;
            Ok(committed)
        };
        let committed = self.node.confirmed(Role::Primary(key.key_id), create).await?;
        let default_policy = || document::default_policy(access.state.partition(), key.account);
        let shown = |policy| layout::key_policy(policy, access.state.partition());
        let response = ReplicateKeyResponse {
            replica_key_metadata: replica,
            replica_policy: request.policy.as_deref().map_or_else(default_policy, shown),
            replica_tags: Some(request.tags.clone()).filter(|tags| !tags.is_empty()),
        };
        Ok((Response::from(response), committed.log_index))
    }

    /// Waits until a restore of either Region would still know the new replica.
    async fn await_backups_of_replica(&self, region: &Region) -> Result<(), ServiceError> {
        if self.node.backup_streams().is_none() {
            return Ok(());
        }
        let there = self.node.send_to_region(region, &RegionRequest::AwaitBackup, None);
        // The replica exists either way, and a Region that runs 0.4.0 refuses this request.
        let there = tokio::time::timeout(BACKUP_DEADLINE, there);
        let (here, _) = tokio::join!(self.node.await_backup(self.node.applied_index()), there);
        here
    }

    /// Waits until the other Region has confirmed the replica, or has refused it.
    async fn await_replica(&self, key_id: KeyId, region: &Region) -> Result<(), ServiceError> {
        let deadline = Instant::now() + CREATION_DEADLINE;
        let mut applied = self.node.group().applied();
        loop {
            applied.borrow_and_update();
            let state = self.node.state();
            let set = state.key(key_id).and_then(|key| key.multi_region.as_ref());
            match set.and_then(|set| set.replicas.get(region)) {
                Some(ReplicaStatus::Created) => return Ok(()),
                Some(ReplicaStatus::Reserved) => {}
                None => {
                    return Err(ServiceError::refused_replica(region));
                }
            }
            if !matches!(timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
                return Err(ServiceError::unconfirmed_replica(region));
            }
        }
    }

    /// Handles a request of the Region `from`. Runs on the leader.
    pub(crate) async fn handle_region_request(&self, from: &Region, payload: &[u8]) -> Bytes {
        let question = self.verify_region_request(from, payload);
        let call = question.as_ref().ok().and_then(RegionRequest::call).cloned();
        let answer: Answer = match question {
            Ok(RegionRequest::CreateReplica { partition, account, key_id, replica, call }) => {
                let claim = self.node.claim(&call.caller, Lane::Forwarded);
                let decide = || {
                    let state = self.node.state();
                    check_partition(&state, partition)?;
                    self.authorize_replica(&state, key_id, replica, call)?;
                    check_replica(&state, account, key_id)
                };
                in_turn(&claim, decide).await
            }
            Ok(RegionRequest::BecomePrimary { key_id, call }) => {
                let claim = self.node.claim(&call.caller, Lane::Forwarded);
                in_turn(&claim, || self.can_become_primary(key_id, call)).await
            }
            Ok(RegionRequest::MultiRegionRole { account }) => {
                self.iam.create_multi_region_role(account).await
            }
            Ok(RegionRequest::AwaitBackup) => {
                self.node.await_backup(self.node.applied_index()).await
            }
            Err(error) => Err(error),
        };
        // Refusals are recorded only in the Region that received the request of the client, which
        // limits their rate.
        if let (Ok(()), Some(ForwardedCall { caller, origin, operation, .. })) = (&answer, call) {
            let context = origin.into_context(Arc::new(caller), None);
            self.node.record_forwarded(
                from,
                &operation,
                &identity(&context.caller),
                Some(&context),
            );
        }
        postcard::to_stdvec(&answer).expect("postcard can encode every answer").into()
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
    /// Checks that the caller of `ReplicateKey` may create the replica in this Region, with the
    /// requested tags and key policy.
    fn authorize_replica(
        &self,
        state: &Arc<RegionState>,
        key_id: KeyId,
        replica: KeyProperties,
        call: ForwardedCall,
    ) -> Answer {
        let (context, request) = call.decode()?;
        let Request::ReplicateKey(replicate) = &request else {
            return Err(ServiceError::internal());
        };
        let input = self.input_of_change(&context, &request);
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

/// Makes the checks for which the Region of the primary key has the data. Returns whether the other
/// Region has to check the request as well.
fn needs_remote_check(
    state: &RegionState,
    key: &KeyRecord,
    arn: &KeyArn,
    region: &Region,
) -> Result<bool, ServiceError> {
    let here = state.region();
    let set = key.multi_region.as_ref().filter(|set| set.role(here) == MultiRegionKeyType::Primary);
    let Some(set) = set else {
        return Err(ServiceError::not_a_primary_key(arn));
    };
    // The state machine refuses a Region that already has a key of the set, and continues with a
    // replica that is reserved.
    Ok(region != here && !set.replicas.contains_key(region))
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

/// Returns the metadata of the replica as the other Region creates it: with its own description,
/// the shared properties of the set, and the state `Creating`.
fn replica_metadata(
    state: &RegionState,
    key: &Arc<KeyRecord>,
    reserve: &ReserveReplica,
) -> KeyMetadata {
    let mut set = key.multi_region.clone().expect("only a multi-Region key is replicated");
    set.replicas.entry(reserve.region.clone()).or_insert(ReplicaStatus::Reserved);
    let replica = KeyRecord {
        created_at: reserve.created_at,
        description: reserve.description.clone(),
        state: KeyState::Creating,
        deletion: None,
        multi_region: Some(set),
        ..KeyRecord::clone(key)
    };
    KeyMetadata {
        customer_master_key_spec: Some(key.spec),
        ..metadata(&RegionState::new(reserve.region.clone(), state.partition()), &replica)
    }
}
