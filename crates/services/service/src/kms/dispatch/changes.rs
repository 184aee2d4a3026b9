//! Dispatch of changes. The leader authorizes and plans each one, commits one command, and makes
//! the response from its result.

use meridian_identity::CallContext;
use meridian_model::{CreateKeyRequest, Request, Response, ServiceError};
use meridian_state::CommandResult;

use crate::audit_context::AuditContext;
use crate::authorization::access::Access;
use crate::authorization::grant_tokens::NamedGrants;
use crate::changes::commit::{Rejected, depends_on_state};
use crate::changes::plan::{CommittedChange, LeaderReply, Plan};
use crate::kms::operations::{aliases, grants, import, key_stores, keys, policies, rotation, tags};
use crate::node::{Service, read_deadline};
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
        if Route::of(request.operation()) == Route::Change
            && let Err(throttled) = self.charge_change(context.caller.account, request)
        {
            return LeaderReply::Refused(throttled, AuditContext::default());
        }
        if let Err(error) = self.take_over_key_of(request).await {
            return LeaderReply::Refused(error, AuditContext::default());
        }
        let named_grants = self.ring().map(|ring| NamedGrants::of(ring.grant_tokens(), request));
        let input = self.input_of_change(context, request);
        let opened = named_grants.and_then(|grants| Access::open(self.state(), input, grants));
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
            Err(Rejected::Refused(error)) => self.confirm_refusal(error, audit_context).await,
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
    ) -> Result<(Response, u64), Rejected> {
        let is_creation =
            matches!(request, Request::CreateKey(_) | Request::CreateCustomKeyStore(_));
        if is_creation {
            self.ensure_domain_key().await?;
            access.renew(self.state())?;
        }
        let plan = self.plan(access, request).await?;
        self.charge_key(request, &access.audit_context.keys)?;
        let committed = self.commit_shared(plan.op).await?;
        let state = self.state();
        if is_creation && let CommandResult::Key(key) = &committed.result {
            access.audit_context.keys.push(state.key_arn(key));
            if key.multi_region.is_some() {
                self.ensure_multi_region_role(key.account).await;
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
            // `write` executes these changes.
            Request::ReplicateKey(_)
            | Request::UpdatePrimaryRegion(_)
            | Request::ImportKeyMaterial(_)
            | Request::DisconnectCustomKeyStore(_)
            | route!(Cryptography: Request(_))
            | route!(Read: Request(_)) => Err(unsupported(request)),
        }
    }
}
