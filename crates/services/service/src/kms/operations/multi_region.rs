//! `ReplicateKey` in the primary key's Region: it reserves the replica, and waits until the other
//! Region has created it.
//!
//! That Region has to authorize the caller too. Usually the client's request travels with the key
//! material, as an *offer*. If that isn't possible, or the offer is declined, this Region asks
//! first, and so learns the reason for a refusal.

use std::sync::Arc;
use std::time::Duration;

use meridian_identity::CallContext;
use meridian_model::shapes::{KeyMetadata, ReplicateKeyRequest, ReplicateKeyResponse};
use meridian_model::{
    KeyArn, KeyId, KeyState, MultiRegionKeyType, Region, Request, Response, ServiceError,
};
use meridian_policy::{action, document, layout};
use meridian_replication::PendingOffer;
use meridian_state::records::command::ReserveReplica;
use meridian_state::records::signed_promotions::Role;
use meridian_state::rules::key_states::Requirement;
use meridian_state::{CommandResult, KeyRecord, MultiRegion, Op, RegionState, ReplicaStatus};
use tokio::time::{Instant, timeout_at};

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::KeyProperties;
use crate::authorization::principals;
use crate::changes::commit::Rejected;
use crate::changes::forwarding::ForwardedCall;
use crate::changes::region_requests::RegionRequest;
use crate::kms::Kms;
use crate::kms::operations::keys::{metadata, tag_map};
use crate::kms::operations::policies;

/// Maximum time for the creation of the replica. After that, the client has to repeat the request.
const CREATION_DEADLINE: Duration = Duration::from_secs(6);
/// The other Region waits for its backup for at most a second.
const BACKUP_DEADLINE: Duration = Duration::from_millis(1_500);

/// How a replica is reserved.
enum Reservation {
    /// The key set lists the Region already, perhaps because this call is a retry.
    Existing,
    /// The other Region decides about the caller when the key arrives.
    Offered(PendingOffer),
    /// The other Region has authorized the caller.
    Authorized,
}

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
        let set = primary_set(&access.state, &key, allowed.key())?;
        let is_listed = set.regions().any(|member| *member == region);
        let replica = replica_metadata(&access.state, &key, &reserve);

        // The other Region checks the policy as it is stored, with unique IDs, because it may know
        // other users and roles than this Region.
        let pinned = Request::ReplicateKey(ReplicateKeyRequest {
            policy: reserve.policy.clone(),
            ..request.clone()
        });
        let question = RegionRequest::CreateReplica {
            partition: access.state.partition(),
            account: key.account,
            key_id: key.key_id,
            replica: KeyProperties::replica_of(&key),
            call: ForwardedCall::new(context, &pinned),
        };
        // The other Region's decision, as far as this one can tell.
        let here = Arc::clone(&access.state);
        let predict = || {
            let there = Arc::new(here.in_place_of(&region));
            let properties = KeyProperties::replica_of(&key);
            self.authorize_replica(&there, key.key_id, properties, context, &pinned)
        };
        let mut created = None;
        if is_listed {
            if set.replicas.get(&region) == Some(&ReplicaStatus::Reserved) {
                predict()?;
            }
            created = self.create_replica(&key, &reserve, Reservation::Existing).await?;
        } else if let Some(links) = self.node.replicator()
            && links.may_offer_replica(key.key_id, &region)
        {
            // No key material leaves this Region for a caller whom the other one would refuse.
            predict()?;
            if let Some(offer) = links.prepare_offer(&region, question.encode(Some(context))) {
                created = self.create_replica(&key, &reserve, Reservation::Offered(offer)).await?;
            }
        }
        if created.is_none() {
            self.node.send_to_region(&region, &question, Some(context)).await?;
            access.renew(self.node.state())?;
            access.key_in_state::<action::ReplicateKey>(
                &request.key_id,
                IdentifierForms::Key,
                Requirement::Replicable,
            )?;
            created = self.create_replica(&key, &reserve, Reservation::Authorized).await?;
        }
        let log_index = created.ok_or_else(|| ServiceError::refused_replica(&region))?;
        let default_policy = || document::default_policy(access.state.partition(), key.account);
        let shown = |policy| layout::key_policy(policy, access.state.partition());
        let response = ReplicateKeyResponse {
            replica_key_metadata: replica,
            replica_policy: request.policy.as_deref().map_or_else(default_policy, shown),
            replica_tags: Some(request.tags.clone()).filter(|tags| !tags.is_empty()),
        };
        Ok((Response::from(response), log_index))
    }

    /// Reserves the replica and waits for it. Returns a log index at which it exists, or `None` if
    /// the other Region hasn't created it.
    async fn create_replica(
        &self,
        key: &KeyRecord,
        reserve: &ReserveReplica,
        reservation: Reservation,
    ) -> Result<Option<u64>, Rejected> {
        let ReserveReplica { key_id, region, .. } = reserve;
        let create = async {
            let is_own = self.reserve(reserve, &reservation).await?;
            let is_here = region == self.node.state().region();
            if !is_here && !self.await_replica(*key_id, region).await? {
                return Ok(None);
            }
            // A success would claim that the replica has this caller's policy and tags.
            if !is_own {
                let arn = KeyArn { region: region.clone(), ..self.node.state().key_arn(key) };
                return Err(ServiceError::key_exists(arn).into());
            }
            let log_index = self.node.applied_index();
            self.await_backups_of_replica(region).await?;
            Ok(Some(log_index))
        };
        self.node.confirmed(Role::Primary(*key_id), create).await
    }

    /// Returns whether the replica is reserved with the properties in `wanted`, by this call or by
    /// an earlier attempt.
    async fn reserve(
        &self,
        wanted: &ReserveReplica,
        reservation: &Reservation,
    ) -> Result<bool, Rejected> {
        let op = match reservation {
            // A command could renew a reservation that has just ended, and then nobody would have
            // authorized it.
            Reservation::Existing => None,
            Reservation::Offered(offer) => Some(Op::OfferReplica(wanted.clone(), offer.ticket())),
            Reservation::Authorized => Some(Op::ReserveReplica(wanted.clone())),
        };
        if let Some(op) = op
            && let CommandResult::Key(_) = self.node.commit(op).await?.result
        {
            return Ok(true);
        }
        let state = self.node.state();
        let set = state.key(wanted.key_id).and_then(|key| key.multi_region.as_ref());
        let status = set.and_then(|set| set.replicas.get(&wanted.region));
        // An earlier request for this replica may have been declined, so only the last one counts.
        let rows = state.outbox_for(&wanted.region);
        let last = rows.filter_map(|row| row.message.request_for(wanted.key_id)).last();
        Ok(status == Some(&ReplicaStatus::Reserved)
            && last.is_some_and(|last| {
                (&last.description, &last.policy, &last.tags)
                    == (&wanted.description, &wanted.policy, &wanted.tags)
            }))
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

    /// Waits for the other Region's answer, and returns whether it has created the replica.
    async fn await_replica(&self, key_id: KeyId, region: &Region) -> Result<bool, ServiceError> {
        let deadline = Instant::now() + CREATION_DEADLINE;
        let mut applied = self.node.group().applied();
        loop {
            applied.borrow_and_update();
            let state = self.node.state();
            let set = state.key(key_id).and_then(|key| key.multi_region.as_ref());
            match set.and_then(|set| set.replicas.get(region)) {
                Some(ReplicaStatus::Created) => return Ok(true),
                Some(ReplicaStatus::Reserved) => {}
                None => return Ok(false),
            }
            if !matches!(timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
                return Err(ServiceError::unconfirmed_replica(region));
            }
        }
    }
}

fn primary_set<'a>(
    state: &RegionState,
    key: &'a KeyRecord,
    arn: &KeyArn,
) -> Result<&'a MultiRegion, ServiceError> {
    let here = state.region();
    let set = key.multi_region.as_ref().filter(|set| set.role(here) == MultiRegionKeyType::Primary);
    set.ok_or_else(|| ServiceError::not_a_primary_key(arn))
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
