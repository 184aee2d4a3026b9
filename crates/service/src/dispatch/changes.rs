//! Dispatch of changes. The leader authorizes and plans each one, commits one command, and makes
//! the response from its result.

use meridian_identity::CallContext;
use meridian_model::{CreateKeyRequest, ErrorCode, Request, ServiceError};
use meridian_state::CommandResult;

use crate::audit_context::AuditContext;
use crate::authorization::access::{Access, AuthorizationInput};
use crate::authorization::grant_tokens::NamedGrants;
use crate::changes::commit::Rejected;
use crate::changes::plan::{CommittedChange, LeaderReply, Plan};
use crate::node::{Service, read_deadline};
use crate::operations::{aliases, grants, import, key_stores, keys, policies, rotation, tags};
use crate::route::{Route, route, unsupported};

impl Service {
    /// Makes a change of keys, if this node is the leader.
    pub(crate) async fn change_keys_here(
        &self,
        context: &CallContext,
        request: &Request,
    ) -> LeaderReply {
        if !self.is_leader() {
            return LeaderReply::NotLeader;
        }
        let named_grants = self.ring().map(|ring| NamedGrants::of(ring.grant_tokens(), request));
        let input = AuthorizationInput { context, request, now: self.now(), policy_cache: None };
        let opened = named_grants.and_then(|grants| Access::open(self.state(), input, grants));
        let mut access = match opened {
            Ok(access) => access,
            Err(error) => return LeaderReply::Refused(error, AuditContext::default()),
        };
        let written = match request {
            Request::ReplicateKey(request) => {
                self.replicate_key(&mut access, context, request).await
            }
            Request::UpdatePrimaryRegion(request) => {
                self.update_primary_region(&mut access, context, request).await
            }
            Request::ImportKeyMaterial(request) => self.import_material(&mut access, request).await,
            Request::CreateKey(
                request @ CreateKeyRequest { custom_key_store_id: Some(id), .. },
            ) => Box::pin(self.create_key_in_store(&mut access, request, id)).await,
            Request::DisconnectCustomKeyStore(request) => {
                self.disconnect_key_store(&mut access, &request.custom_key_store_id).await
            }
            request if Route::of(request.operation()) == Route::Change => {
                self.commit_plan(&mut access, request).await
            }
            request => self.create_managed_key(&mut access, request).await,
        };
        let audit_context = access.audit_context;
        match written {
            Ok((body, log_index)) => {
                LeaderReply::Done(CommittedChange { body, audit_context, log_index })
            }
            Err(Rejected::Refused(error)) => self.confirm_refusal(error, audit_context).await,
            Err(Rejected::NotLeader) => LeaderReply::NotLeader,
        }
    }

    /// Returns the refusal. If it depends on the state, first checks that this node is still the
    /// leader: a leader that was replaced does not know the newest changes.
    pub(crate) async fn confirm_refusal(
        &self,
        error: ServiceError,
        audit_context: AuditContext,
    ) -> LeaderReply {
        if !depends_on_state(&error)
            || self.group().read_barrier(read_deadline()).await.is_ok() && self.is_leader()
        {
            return LeaderReply::Refused(error, audit_context);
        }
        LeaderReply::NotLeader
    }

    async fn commit_plan(
        &self,
        access: &mut Access<'_>,
        request: &Request,
    ) -> Result<(Vec<u8>, u64), Rejected> {
        let is_creation =
            matches!(request, Request::CreateKey(_) | Request::CreateCustomKeyStore(_));
        if is_creation {
            self.ensure_domain_key().await?;
            access.renew(self.state())?;
        }
        let plan = self.plan(access, request).await?;
        let committed = self.commit(plan.op).await?;
        let state = self.state();
        if is_creation && let CommandResult::Key(key) = &committed.result {
            access.audit_context.keys.push(state.key_arn(key));
            if key.multi_region.is_some() {
                self.ensure_multi_region_role(key.account).await;
            }
        }
        Ok(((plan.make_response)(&state, &committed.result).to_json(), committed.log_index))
    }

    #[allow(clippy::unnested_or_patterns)] // `route!` makes whole patterns
    async fn plan(&self, access: &mut Access<'_>, request: &Request) -> Result<Plan, ServiceError> {
        match request {
            Request::CreateKey(request) => {
                let partition = access.state.partition();
                let creation = keys::check_creation(request, partition)?;
                keys::allow_creation(access, request, &creation)?;
                let material = match creation.generated_spec() {
                    Some(spec) => {
                        let material = self.key_workers().generate_for(partition, spec).await?;
                        access.renew(self.state())?; // generating an RSA key can take seconds
                        keys::allow_creation(access, request, &creation)?;
                        Some(material)
                    }
                    None => None,
                };
                keys::create(access, self.ring()?, request, &creation, material.as_ref())
            }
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
                rotation::rotate_on_demand(access, self.ring()?, request)
            }
            Request::CreateGrant(request) => grants::create(access, self.ring()?, request),
            Request::RetireGrant(request) => grants::retire(access, self.ring()?, request),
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
            // `change_keys_here` executes these changes.
            Request::ReplicateKey(_)
            | Request::UpdatePrimaryRegion(_)
            | Request::ImportKeyMaterial(_)
            | Request::DisconnectCustomKeyStore(_)
            | route!(Cryptography: Request(_))
            | route!(Read: Request(_)) => Err(unsupported(request)),
        }
    }
}

/// Returns whether a change was refused because of the state of this node. In this case nothing was
/// changed, so the request can be repeated.
fn depends_on_state(refusal: &ServiceError) -> bool {
    !matches!(
        refusal.code,
        ErrorCode::KmsInternal
            | ErrorCode::DependencyTimeout
            | ErrorCode::ServiceUnavailable
            | ErrorCode::Validation
    )
}
