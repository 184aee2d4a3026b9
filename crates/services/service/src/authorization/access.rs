//! Access to KMS keys: resolves the identifier in a request, authorizes the caller and checks the
//! key state.
//!
//! All inputs of a decision are collected here and nowhere else: the key policy, the caller's own
//! policies, the endpoint policy, the grants and the conditions. [`meridian_policy`] makes the
//! decision.

mod identifiers;
mod inquiry;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use identifiers::names_alias;
pub(crate) use identifiers::{IdentifierForms, resolve};
use meridian_crypto::{AttestedRecipient, store_ciphertext};
use meridian_identity::{CallContext, Caller, CredentialStore};
use meridian_model::ids::{KmsArn, split_kms_arn};
use meridian_model::shapes::ReEncryptRequest;
use meridian_model::{
    AccountId, AliasName, ErrorCode, GrantId, GrantOperation, KeyArn, KeyId, Request, ServiceError,
    Timestamp, WireEnum,
};
use meridian_policy::Steps;
use meridian_policy::action::{CreateGrant, InAccount, ListRetirableGrants, OnAlias, RetireGrant};
use meridian_policy::{
    AccountScope, Action, Allowed, AllowedInAccount, Cause, Denial, GrantScope, GrantTerms,
    GrantToRetire, Inquiry, Policy, Principal, PrincipalArn, RequestContext, action,
};
use meridian_state::rules::key_states::Requirement;
use meridian_state::{GrantRecord, KeyRecord, RegionState};

use crate::audit_context::AuditContext;
use crate::authorization::caller_policies::CallerPolicies;
use crate::authorization::conditions::global::{Global, source_arn};
use crate::authorization::conditions::{KeyProperties, Subject, request};
use crate::authorization::grant_tokens::NamedGrants;
use crate::authorization::key_policies;
use crate::authorization::policy_cache::PolicyCache;
use crate::authorization::set_aside::Decision;
use crate::credentials::callers::check_current;
use crate::pending_usage::PendingUsage;

/// Input of authorization: the request, its context and its time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AuthorizationInput<'a> {
    pub(crate) context: &'a CallContext,
    pub(crate) request: &'a Request,
    pub(crate) now: Timestamp,
    /// Cache of the caller's policies. `None` for changes and simulations, which are too rare to
    /// need it.
    pub(crate) policy_cache: Option<&'a PolicyCache>,
    /// The principals outside of IAM.
    pub(crate) configured: &'a dyn CredentialStore,
    /// The uses of keys on this node that are not in the state yet.
    pub(crate) pending_usage: Option<&'a PendingUsage>,
}

/// Access to keys for one request, evaluated on one immutable state.
#[derive(Debug)]
pub(crate) struct Access<'a> {
    pub(crate) state: Arc<RegionState>,
    pub(crate) caller: &'a Caller,
    input: AuthorizationInput<'a>,
    named_grants: NamedGrants,
    policies: OnceCell<CallerPolicies>,
    /// False in a simulation, which explains the set-aside identities in a run of their own.
    heeds_set_aside: bool,
    /// Data about the decisions for the audit record.
    pub(crate) audit_context: AuditContext,
    /// True if the request names a version of key material that this state does not contain: the
    /// version is forged, or newer than the state.
    pub(crate) lacks_version: bool,
    /// The recipient that the response is encrypted for.
    pub(crate) recipient: Option<Arc<AttestedRecipient>>,
    /// The work that all decisions may take together. Each also has a limit of its own.
    pub(crate) steps: Steps,
}

impl<'a> Access<'a> {
    /// Returns the access of a request to the keys in `state`.
    ///
    /// # Errors
    /// If the caller's credentials are not valid any more in `state`.
    pub(crate) fn open(
        state: Arc<RegionState>,
        input: AuthorizationInput<'a>,
        named_grants: NamedGrants,
    ) -> Result<Self, ServiceError> {
        check_current(&state, &input.context.caller)?;
        Ok(Self { heeds_set_aside: true, ..Self::unchecked(state, input, named_grants) })
    }

    /// Same as [`Access::open`], but checks neither the credentials nor the set-aside identities.
    /// For callers that did not sign a request.
    pub(super) fn unchecked(
        state: Arc<RegionState>,
        input: AuthorizationInput<'a>,
        named_grants: NamedGrants,
    ) -> Self {
        Self {
            state,
            caller: &input.context.caller,
            input,
            named_grants,
            policies: OnceCell::new(),
            heeds_set_aside: false,
            audit_context: AuditContext::default(),
            lacks_version: false,
            recipient: None,
            steps: Steps::new(usize::MAX),
        }
    }

    /// Sets the recipient that the response is encrypted for.
    pub(crate) fn with_recipient(self, recipient: Option<Arc<AttestedRecipient>>) -> Self {
        Self { recipient, ..self }
    }

    /// Continues with a newer state. After each wait, all decisions must be made again, because the
    /// caller may have lost its permissions in the meantime.
    ///
    /// # Errors
    /// Same as [`Access::open`].
    pub(crate) fn renew(&mut self, state: Arc<RegionState>) -> Result<(), ServiceError> {
        check_current(&state, self.caller)?;
        self.state = state;
        self.policies = OnceCell::new();
        self.audit_context.keys.clear();
        Ok(())
    }

    /// The request that is authorized.
    pub(crate) fn request(&self) -> &'a Request {
        self.input.request
    }

    /// The origin of the request.
    pub(crate) fn context(&self) -> &'a CallContext {
        self.input.context
    }

    /// The principals outside of IAM.
    pub(crate) fn configured(&self) -> &'a dyn CredentialStore {
        self.input.configured
    }

    /// The input of the global condition keys, for a caller with these tags.
    pub(crate) fn global<'b>(&'b self, tags: Option<&'b BTreeMap<String, String>>) -> Global<'b> {
        Global { context: self.context(), state: &self.state, now: self.input.now, tags }
    }

    /// The account of the caller.
    pub(crate) fn account(&self) -> AccountId {
        self.caller.account
    }

    /// Returns the key that `identifier` names, if the caller may perform `A` on it.
    pub(crate) fn key<A: Action>(
        &mut self,
        identifier: &str,
        forms: IdentifierForms,
    ) -> Result<(Arc<KeyRecord>, Allowed<A>), ServiceError> {
        self.resolve_and_decide::<A, _>(identifier, forms, Self::allow)
    }

    /// Returns the key that `identifier` names, and the result of `decide`, which checks the
    /// permission to perform `A` on it.
    pub(crate) fn resolve_and_decide<A: Action, T>(
        &mut self,
        identifier: &str,
        forms: IdentifierForms,
        decide: impl FnOnce(&mut Self, &KeyRecord) -> Result<T, ServiceError>,
    ) -> Result<(Arc<KeyRecord>, T), ServiceError> {
        let found = self.find(identifier, forms);
        let decided = found.and_then(|key| decide(self, &key).map(|allowed| (key, allowed)));
        decided.map_err(|error| self.hide_existence::<A>(identifier, forms, error))
    }

    /// Returns the error that the caller receives. If `identifier` is an ARN of another account,
    /// the error must not reveal whether the key exists, or which key an alias refers to.
    pub(crate) fn hide_existence<A: Action>(
        &self,
        identifier: &str,
        forms: IdentifierForms,
        error: ServiceError,
    ) -> ServiceError {
        let is_revealing = matches!(error.code, ErrorCode::AccessDenied | ErrorCode::NotFound);
        let is_alias = names_alias(identifier);
        if !is_revealing
            || !self.is_in_other_account(identifier)
            || is_alias && forms == IdentifierForms::Key
        {
            return error;
        }
        let own_denial = || {
            let owner = split_kms_arn(identifier)?.account;
            self.decide(A::NAME, Subject::HiddenKey(owner), None, |inquiry| {
                inquiry.denied_by_own_account::<A>(identifier)
            })
        };
        // Identity policies refer to keys. To evaluate them for an alias, its key would have to be
        // known.
        let denial = if is_alias { None } else { own_denial() };
        denial.unwrap_or_else(|| self.hidden(A::FULL_NAME, identifier)).into()
    }

    /// Returns true if `identifier` is an ARN of another account in this Region.
    fn is_in_other_account(&self, identifier: &str) -> bool {
        let is_here = |arn: &KmsArn<'_>| {
            &arn.region == self.state.region() && arn.partition == self.state.partition()
        };
        split_kms_arn(identifier).is_some_and(|arn| is_here(&arn) && arn.account != self.account())
    }

    /// Returns the denial of `action` on a resource that the caller cannot see, or that does not
    /// exist.
    pub(crate) fn hidden(&self, action: &str, resource: &str) -> Denial {
        Denial {
            cause: Cause::Hidden,
            principal: self.caller.arn.clone(),
            action: action.to_owned(),
            resource: resource.to_owned(),
        }
    }

    /// Returns the key that `identifier` names, without authorization. The caller must not receive
    /// any data about it before a decision.
    pub(crate) fn find(
        &self,
        identifier: &str,
        forms: IdentifierForms,
    ) -> Result<Arc<KeyRecord>, ServiceError> {
        self.resolve(identifier, forms).map(Arc::clone)
    }

    /// Returns the key with the ID or ARN `identifier`, if it belongs to the caller's account. For
    /// an action `A` that has no key as its resource, but whose response contains data of a key.
    pub(crate) fn own_key<A: InAccount>(
        &mut self,
        identifier: &str,
    ) -> Result<Arc<KeyRecord>, ServiceError> {
        if self.is_in_other_account(identifier) && !names_alias(identifier) {
            return Err(self.hidden(A::FULL_NAME, identifier).into());
        }
        let key = self.find(identifier, IdentifierForms::Key)?;
        self.record_key(&key);
        Ok(key)
    }

    /// Same as [`Access::key`], and checks that the key state meets `requirement`.
    pub(crate) fn key_in_state<A: Action>(
        &mut self,
        identifier: &str,
        forms: IdentifierForms,
        requirement: Requirement,
    ) -> Result<(Arc<KeyRecord>, Allowed<A>), ServiceError> {
        let (key, allowed) = self.key::<A>(identifier, forms)?;
        requirement.check(allowed.key(), self.state.key_state(&key))?;
        Ok((key, allowed))
    }

    /// Checks that the caller may perform `A` on `key`.
    pub(crate) fn allow<A: Action>(&mut self, key: &KeyRecord) -> Result<Allowed<A>, ServiceError> {
        let arn = self.record_key(key);
        let remembered = self
            .input
            .policy_cache
            .and_then(|cache| cache.of::<A>(&self.state, self.caller, &arn, &self.steps));
        let of_caller = remembered
            .as_ref()
            .map_or_else(|| self.policies_of_caller(), |caller| &caller.policies);
        let policy = key_policies::compiled(&self.state, key, &self.steps);
        let subject = Subject::Key(&self.state, key);
        let decision = self.decide_by(of_caller, A::NAME, subject, Some(&policy), |inquiry| {
            let context = self.request_context(A::NAME);
            let wanted =
                || Some(GrantScope::of_request(GrantOperation::from_wire(A::NAME)?, &context));
            let first = remembered.as_ref().and_then(|caller| caller.grant());
            let search = Steps::of_decision();
            let grants = self.grants_on(key.key_id, first, &search, wanted).inspect(|grant| {
                if let Some(caller) = &remembered {
                    caller.set_grant(grant.grant_id);
                }
            });
            inquiry
                .authorize::<A>(arn.clone(), &context, grants.map(|grant| &grant.terms))
                .map_err(|denial| after_search(denial, &search))
        });
        self.record_denial(decision)
    }

    /// Checks that the caller may create a grant with `terms` on `key`.
    pub(crate) fn allow_grant_creation(
        &mut self,
        key: &KeyRecord,
        terms: &GrantTerms,
    ) -> Result<Allowed<CreateGrant>, ServiceError> {
        let arn = self.record_key(key);
        let decision = self.decide_on_key(CreateGrant::NAME, key, |inquiry| {
            let context = self.request_context(CreateGrant::NAME);
            let search = Steps::of_decision();
            let grants =
                self.grants_on(key.key_id, None, &search, || Some(GrantScope::of_parent(terms)));
            inquiry
                .authorize_grant_creation(
                    arn.clone(),
                    &context,
                    grants.map(|grant| &grant.terms),
                    terms,
                )
                .map_err(|denial| after_search(denial, &search))
        });
        self.record_denial(decision)
    }

    /// Checks that the caller may retire `grant`, which is on `key`.
    pub(crate) fn allow_grant_retirement(
        &mut self,
        key: &KeyRecord,
        grant: &GrantRecord,
    ) -> Result<Allowed<RetireGrant>, ServiceError> {
        let arn = self.record_key(key);
        let to_retire =
            GrantToRetire { terms: &grant.terms, issuing_account: grant.issuing_account };
        let decision = self.decide_on_grant(key, &grant.terms, |inquiry| {
            inquiry.authorize_grant_retirement(arn.clone(), to_retire)
        });
        self.record_denial(decision)
    }

    /// Checks that the caller may list the grants that `retiring` can retire.
    pub(crate) fn allow_listing_of_retirable(
        &mut self,
        retiring: &PrincipalArn,
    ) -> Result<AllowedInAccount<ListRetirableGrants>, ServiceError> {
        let scope = self.scope();
        let decision = self.decide(ListRetirableGrants::NAME, Subject::Other, None, |inquiry| {
            inquiry.authorize_list_retirable_grants(&scope, retiring)
        });
        self.record_denial(decision)
    }

    /// Checks that the caller may perform `A` in its account. `A` has no existing key as its
    /// resource.
    pub(crate) fn allow_in_account<A: InAccount>(
        &mut self,
        subject: Subject<'_>,
    ) -> Result<AllowedInAccount<A>, ServiceError> {
        let scope = self.scope();
        let decision = self
            .decide(A::NAME, subject, None, |inquiry| inquiry.authorize_in_account::<A>(&scope));
        self.record_denial(decision)
    }

    /// Checks that the caller may create a key in this Region, and tag it if the request has tags.
    pub(crate) fn allow_creation(
        &mut self,
        key: KeyProperties,
        with_tags: bool,
    ) -> Result<AllowedInAccount<action::CreateKey>, ServiceError> {
        let allowed = self.allow_in_account::<action::CreateKey>(Subject::NewKey(key))?;
        if with_tags {
            let scope = self.scope();
            let subject = Subject::NewKey(key);
            let decision = self.decide(action::TagResource::NAME, subject, None, |inquiry| {
                inquiry.authorize_on_new_key::<action::TagResource>(&scope)
            });
            self.record_denial(decision)?;
        }
        Ok(allowed)
    }

    /// Checks that the caller may perform `A` on its alias `name`. The permission for the keys of
    /// the alias is a separate decision.
    pub(crate) fn allow_on_alias<A: OnAlias>(
        &mut self,
        name: &AliasName,
    ) -> Result<(), ServiceError> {
        let account = self.account();
        let arn = self.state.alias_arn(account, name);
        let decision = self.decide(A::NAME, Subject::Other, None, |inquiry| {
            inquiry.authorize_on_alias::<A>(&arn, account)
        });
        self.record_denial(decision)
    }

    /// Returns the ARN of a key that the caller is about to create.
    pub(crate) fn arn_of_new(&self, key_id: KeyId) -> KeyArn {
        let AccountScope { partition, region, account } = self.scope();
        KeyArn { partition, region, account, key_id }
    }

    /// Same as [`Access::check_lockout`], for an existing key.
    pub(crate) fn check_lockout_of(
        &self,
        key: &KeyRecord,
        policy: &Policy,
    ) -> Result<(), ServiceError> {
        self.check_lockout(Subject::Key(&self.state, key), &self.state.key_arn(key), policy)
    }

    /// Checks that the caller could still change the key policy after `policy` replaced it (AWS KMS
    /// Developer Guide, "Default key policy": the lockout safety check).
    pub(crate) fn check_lockout(
        &self,
        subject: Subject<'_>,
        key: &KeyArn,
        policy: &Policy,
    ) -> Result<(), ServiceError> {
        self.decide(action::PutKeyPolicy::NAME, subject, Some(policy), |inquiry| {
            inquiry.check_lockout(key)
        })
    }

    pub(crate) fn decide_on_key<T: Decision>(
        &self,
        action: &'static str,
        key: &KeyRecord,
        decide: impl Fn(&Inquiry<'_>) -> T,
    ) -> T {
        let policy = key_policies::compiled(&self.state, key, &self.steps);
        self.decide(action, Subject::Key(&self.state, key), Some(&policy), decide)
    }

    /// Decides about the retirement of a grant with `terms`.
    pub(crate) fn decide_on_grant<T: Decision>(
        &self,
        key: &KeyRecord,
        terms: &GrantTerms,
        decide: impl Fn(&Inquiry<'_>) -> T,
    ) -> T {
        let policy = key_policies::compiled(&self.state, key, &self.steps);
        let subject = Subject::Grant(&self.state, key, terms);
        self.decide(RetireGrant::NAME, subject, Some(&policy), decide)
    }

    pub(crate) fn decide<T: Decision>(
        &self,
        action: &'static str,
        subject: Subject<'_>,
        key_policy: Option<&Policy>,
        decide: impl Fn(&Inquiry<'_>) -> T,
    ) -> T {
        self.decide_by(self.policies_of_caller(), action, subject, key_policy, decide)
    }

    fn policies_of_caller(&self) -> &CallerPolicies {
        self.policies.get_or_init(|| CallerPolicies::within(&self.state, self.caller, &self.steps))
    }

    /// Converts a denial into the error for the caller, and notes for the audit trail whether the
    /// request is recorded.
    fn record_denial<T>(&mut self, decision: Result<T, Denial>) -> Result<T, ServiceError> {
        decision.map_err(|denial| {
            self.audit_context.is_unrecorded = denial.is_by_endpoint_alone();
            denial.into()
        })
    }

    /// The caller as a policy principal.
    pub(crate) fn principal(&self) -> Principal<'a> {
        crate::authorization::caller_policies::principal(self.caller)
    }

    /// The caller's account in this Region.
    pub(crate) fn scope(&self) -> AccountScope {
        AccountScope {
            partition: self.state.partition(),
            region: self.state.region().clone(),
            account: self.account(),
        }
    }

    /// The properties of the request that grant constraints are compared with.
    fn request_context(&self, action: &str) -> RequestContext<'a> {
        let is_destination = action == action::ReEncryptTo::NAME;
        RequestContext {
            encryption_context: request::encryption_context(self.input.request, is_destination),
            source_arn: source_arn(self.caller),
        }
    }

    /// Returns true if source and destination of a re-encryption are the same key. `subject` is the
    /// key of the current decision.
    fn is_same_key(&self, action: &str, subject: Subject<'_>) -> bool {
        let (Request::ReEncrypt(request), Subject::Key(_, key)) = (self.input.request, subject)
        else {
            return false;
        };
        let other = if action == action::ReEncryptTo::NAME {
            self.source_of(request)
        } else {
            self.resolve(&request.destination_key_id, IdentifierForms::KeyOrAlias)
                .ok()
                .map(|key| key.key_id)
        };
        other == Some(key.key_id)
    }

    fn source_of(&self, request: &ReEncryptRequest) -> Option<KeyId> {
        if let Some(identifier) = &request.source_key_id {
            return self
                .resolve(identifier, IdentifierForms::KeyOrAlias)
                .ok()
                .map(|key| key.key_id);
        }
        let blob = request.ciphertext_blob.as_ref()?;
        store_ciphertext::key_of(blob.as_slice())
    }

    fn record_key(&mut self, key: &KeyRecord) -> KeyArn {
        let arn = self.state.key_arn(key);
        self.audit_context.keys.push(arn.clone());
        arn
    }

    /// Returns the grants on a key that can allow `wanted` to the caller. The order is: grants
    /// named by tokens, `first` if it still exists, all others. Nothing is searched before the
    /// first item is requested, or after `search` is used up.
    pub(super) fn grants_on(
        &self,
        key_id: KeyId,
        first: Option<GrantId>,
        search: &Steps,
        wanted: impl FnOnce() -> Option<GrantScope>,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> {
        let grants = self.state.grants();
        let by_id = self
            .named_grants
            .on(key_id)
            .chain(first)
            .filter_map(move |grant_id| grants.get(key_id, grant_id));
        let names = || self.principal().names(self.state.partition()).collect();
        let spend = move |steps| self.steps.spend(steps) && search.spend(steps);
        let of_caller =
            std::iter::once_with(move || Some(grants.allowing(key_id, names(), wanted()?, spend)));
        let has_arrived = move |grant: &&Arc<GrantRecord>| {
            !self.context().late_grants.contains(&grant.grant_id)
                || self.named_grants.on(key_id).any(|named| named == grant.grant_id)
        };
        by_id.chain(of_caller.flatten().flatten()).filter(has_arrived)
    }

    fn resolve(
        &self,
        identifier: &str,
        forms: IdentifierForms,
    ) -> Result<&Arc<KeyRecord>, ServiceError> {
        resolve(&self.state, self.account(), identifier, forms)
    }
}

/// A denial must not claim that no grant allows the request if the search was cut short.
fn after_search(denial: Denial, search: &Steps) -> Denial {
    if search.are_exceeded() { Denial { cause: Cause::TooComplex, ..denial } } else { denial }
}
