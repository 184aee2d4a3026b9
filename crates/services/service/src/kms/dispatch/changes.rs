//! Dispatch of changes. The leader authorizes and plans each one, commits one command, and makes
//! the response from its result.

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_identity::CallContext;
use meridian_model::{CreateKeyRequest, KeyId, Request, Response, Route, ServiceError, route};
use meridian_state::CommandResult;
use meridian_system::workload::await_share;

use crate::audit_context::AuditContext;
use crate::authorization::access::{Access, AuthorizationInput};
use crate::authorization::grant_tokens::NamedGrants;
use crate::changes::commit::Rejected;
use crate::changes::forwarding::ChangeRequest;
use crate::changes::plan::{ChangeResponse, CommittedChange, LeaderReply, Plan};
use crate::kms::Kms;
use crate::kms::dispatch::unsupported;
use crate::kms::operations::{aliases, grants, import, key_stores, keys, policies, rotation, tags};

impl Kms {
    /// Makes a change of keys through the leader, and returns the body of its response.
    pub(super) fn change_keys<'a>(
        &'a self,
        context: &'a CallContext,
        request: &'a Request,
        audit_context: &'a mut AuditContext,
    ) -> BoxFuture<'a, Result<ChangeResponse, ServiceError>> {
        Box::pin(async move {
            let as_leader = || self.change_keys_here(context, request).boxed();
            self.node.change(context, ChangeRequest::Keys(request), audit_context, &as_leader).await
        })
    }

    /// Makes a change of keys, if this node is the leader.
    pub(crate) async fn change_keys_here(
        &self,
        context: &CallContext,
        request: &Request,
    ) -> LeaderReply {
        if let Err(overload) = await_share().await {
            return LeaderReply::Refused(overload.into(), AuditContext::default());
        }
        if !self.node.is_leader() {
            return LeaderReply::NotLeader;
        }
        if let Err(error) = self.take_over_key_of(request).await {
            return LeaderReply::Refused(error, AuditContext::default());
        }
        let named_grants =
            self.node.ring().map(|ring| NamedGrants::of(ring.grant_tokens(), request));
        let input = self.input_of_change(context, request);
        let opened = named_grants.and_then(|grants| Access::open(self.node.state(), input, grants));
        let mut access = match opened {
            Ok(access) => access,
            Err(error) => return LeaderReply::Refused(error, AuditContext::default()),
        };
        let written = self.write(&mut access, context, request).await;
        let audit_context = access.audit_context;
        match written {
            Ok((response, index)) => {
                LeaderReply::Done(CommittedChange::of_keys(response.as_ref(), audit_context, index))
            }
            Err(Rejected::Refused(error)) => self.node.confirm_refusal(error, audit_context).await,
            Err(Rejected::NotLeader) => LeaderReply::NotLeader,
        }
    }

    /// Returns the response and the log index of the change. A request that only needs an AWS
    /// managed key to be created gets no response here.
    async fn write(
        &self,
        access: &mut Access<'_>,
        context: &CallContext,
        request: &Request,
    ) -> Result<(Option<Response>, u64), Rejected> {
        // The futures of rare changes are boxed, so that the others need not be as large.
        let (response, log_index) = match request {
            Request::ReplicateKey(request) => {
                Box::pin(self.replicate_key(access, context, request)).await?
            }
            Request::UpdatePrimaryRegion(request) => {
                Box::pin(self.update_primary_region(access, context, request)).await?
            }
            Request::ImportKeyMaterial(request) => {
                Box::pin(self.import_material(access, request)).await?
            }
            Request::CreateKey(
                request @ CreateKeyRequest { custom_key_store_id: Some(id), .. },
            ) => Box::pin(self.create_key_in_store(access, request, id)).await?,
            Request::DisconnectCustomKeyStore(request) => {
                Box::pin(self.disconnect_key_store(access, &request.custom_key_store_id)).await?
            }
            request if Route::of(request.operation()) == Route::Change => {
                self.commit_plan(access, request).await?
            }
            request => {
                return Ok((None, Box::pin(self.create_managed_key(access, request)).await?));
            }
        };
        Ok((Some(response), log_index))
    }

    async fn commit_plan(
        &self,
        access: &mut Access<'_>,
        request: &Request,
    ) -> Result<(Response, u64), Rejected> {
        let is_creation =
            matches!(request, Request::CreateKey(_) | Request::CreateCustomKeyStore(_));
        if is_creation {
            self.node.ensure_domain_key().await?;
            access.renew(self.node.state())?;
        }
        let plan = self.plan(access, request).await?;
        // CreateKey is charged before it generates key material.
        if !matches!(request, Request::CreateKey(_)) {
            self.charge_change(access)?;
        }
        self.monitoring.charge_key(request, &access.audit_context.keys)?;
        let owner = access.audit_context.keys.last().map_or(access.account(), |key| key.account);
        let committed = self.node.commit_for(access.caller, owner, plan.op).await?;
        let state = self.node.state();
        if is_creation && let CommandResult::Key(key) = &committed.result {
            access.audit_context.keys.push(state.key_arn(key));
            if key.multi_region.is_some() {
                self.iam.ensure_multi_region_role(key.account).await;
            }
        }
        Ok(((plan.make_response)(&state, &committed.result), committed.log_index))
    }

    #[allow(clippy::unnested_or_patterns)] // `route!` makes whole patterns
    async fn plan(&self, access: &mut Access<'_>, request: &Request) -> Result<Plan, ServiceError> {
        match request {
            Request::CreateKey(request) => self.create_key(access, request).await,
            Request::UpdateKeyDescription(request) => keys::update_description(access, request),
            Request::EnableKey(request) => keys::enable(access, request),
            Request::DisableKey(request) => keys::disable(access, request),
            Request::ScheduleKeyDeletion(request) => keys::schedule_deletion(access, request),
            Request::CancelKeyDeletion(request) => keys::cancel_deletion(access, request),
            Request::CreateAlias(request) => aliases::create(access, request),
            Request::UpdateAlias(request) => aliases::update(access, request),
            Request::DeleteAlias(request) => aliases::delete(access, request),
            Request::TagResource(request) => tags::tag(access, request),
            Request::UntagResource(request) => tags::untag(access, request),
            Request::PutKeyPolicy(request) => policies::put(access, request),
            Request::EnableKeyRotation(request) => rotation::enable(access, request),
            Request::DisableKeyRotation(request) => rotation::disable(access, request),
            Request::RotateKeyOnDemand(request) => {
                rotation::rotate_on_demand(access, self.node.ring()?, request)
            }
            Request::CreateGrant(request) => grants::create(access, self.node.ring()?, request),
            Request::RetireGrant(request) => grants::retire(access, self.node.ring()?, request),
            Request::RevokeGrant(request) => grants::revoke(access, request),
            Request::DeleteImportedKeyMaterial(request) => import::delete(access, request),
            Request::CreateCustomKeyStore(request) => {
                Box::pin(self.create_key_store(access, request)).await
            }
            Request::UpdateCustomKeyStore(request) => {
                Box::pin(self.update_key_store(access, request)).await
            }
            Request::ConnectCustomKeyStore(request) => {
                self.connect_key_store(access, &request.custom_key_store_id)
            }
            Request::DeleteCustomKeyStore(request) => {
                key_stores::delete(access, &request.custom_key_store_id)
            }
            // `write` executes these changes.
            Request::ReplicateKey(_)
            | Request::UpdatePrimaryRegion(_)
            | Request::ImportKeyMaterial(_)
            | Request::DisconnectCustomKeyStore(_)
            | route!(Cryptography: Request(_))
            | route!(Read: Request(_)) => Err(unsupported(request)),
        }
    }

    /// Charges an authorized change to its account's rate. If refused requests counted, any access
    /// key could throttle the administrator.
    pub(in crate::kms) fn charge_change(&self, access: &Access<'_>) -> Result<(), ServiceError> {
        self.monitoring.charge_change(access.account(), access.request())
    }

    /// Returns the input for the authorization of a change.
    pub(in crate::kms) fn input_of_change<'a>(
        &'a self,
        context: &'a CallContext,
        request: &'a Request,
    ) -> AuthorizationInput<'a> {
        AuthorizationInput {
            context,
            request,
            now: self.node.now(),
            policy_cache: None,
            configured: self.node.configured_credentials(),
            pending_usage: Some(&self.pending_usage),
        }
    }

    /// Promotes the key of a request that needs the primary, if a takeover has not reached it yet.
    async fn take_over_key_of(&self, request: &Request) -> Result<(), ServiceError> {
        let Some(key_id) = needed_primary(request) else { return Ok(()) };
        Box::pin(self.node.failover()?.take_over_first(key_id)).await
    }
}

/// Returns the key whose primary a request may need. These operations accept no aliases.
fn needed_primary(request: &Request) -> Option<KeyId> {
    let identifier = match request {
        Request::ReplicateKey(request) => &request.key_id,
        Request::UpdatePrimaryRegion(request) => &request.key_id,
        Request::EnableKeyRotation(request) => &request.key_id,
        Request::DisableKeyRotation(request) => &request.key_id,
        Request::RotateKeyOnDemand(request) => &request.key_id,
        Request::ImportKeyMaterial(request) => &request.key_id,
        _ => return None,
    };
    identifier.rsplit('/').next()?.parse().ok()
}
