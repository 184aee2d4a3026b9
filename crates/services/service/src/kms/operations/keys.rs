//! Operations that create, describe, list, enable, disable and delete keys.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::algorithms::{algorithms_for, usages};
use meridian_crypto::import::is_importable;
use meridian_crypto::{KeyMaterial, random};
use meridian_identity::delegation::{CREATION_TOKEN, key_id_for};
use meridian_model::shapes::{
    CancelKeyDeletionRequest, CancelKeyDeletionResponse, CreateKeyRequest, CreateKeyResponse,
    DescribeKeyRequest, DescribeKeyResponse, DisableKeyRequest, DisableKeyResponse,
    EnableKeyRequest, EnableKeyResponse, KeyListEntry, KeyMetadata, ListKeysRequest,
    ListKeysResponse, MultiRegionConfiguration, MultiRegionKey, ScheduleKeyDeletionRequest,
    ScheduleKeyDeletionResponse, Tag, UpdateKeyDescriptionRequest, UpdateKeyDescriptionResponse,
    XksKeyConfigurationType,
};
use meridian_model::{
    KeyId, KeyManagerType, KeySpec, KeyState, KeyUsageType, MultiRegionKeyType, OriginType,
    Partition, Region, ResourceOwnerType, Response, ServiceError,
};
use meridian_policy::{Policy, PolicyKind, action};
use meridian_state::quotas::TAGS_PER_KEY;
use meridian_state::records::command::{CreateKey, NewMaterial};
use meridian_state::records::key_stores::BackingKey;
use meridian_state::{CommandResult, KeyRecord, Op, RegionState};
use meridian_system::workload::Lane;

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::request::DEFAULT_WINDOW_DAYS;
use crate::authorization::conditions::{KeyProperties, Subject};
use crate::authorization::principals;
use crate::changes::plan::Plan;
use crate::key_ring::log_internal;
use crate::kms::Kms;
use crate::kms::operations::import::expiration;
use crate::kms::operations::{emulator_tags, policies};
use crate::pages;

/// A validated `CreateKey` request.
pub(crate) struct Creation {
    key_id: KeyId,
    new_key: KeyProperties,
    policy: Option<Policy>,
    tags: BTreeMap<String, String>,
}

impl Creation {
    /// The ID of the key.
    pub(crate) fn key_id(&self) -> KeyId {
        self.key_id
    }

    /// Returns the spec of the key material to generate; `None` if the key is created without key
    /// material.
    pub(crate) fn generated_spec(&self) -> Option<KeySpec> {
        (self.new_key.origin == OriginType::AwsKms).then_some(self.new_key.spec)
    }

    /// Derives the ID from the request's creation token, if it has one.
    fn obey_creation_token(&mut self, access: &Access<'_>) -> Result<(), ServiceError> {
        let Some(signed) = &access.context().signed else { return Ok(()) };
        let headers = signed.parts()?.headers;
        let Some(token) = headers.get(CREATION_TOKEN) else { return Ok(()) };
        let (region, is_multi_region) = (access.state.region(), self.key_id.is_multi_region());
        self.key_id = key_id_for(token.as_bytes(), access.account(), region, is_multi_region);
        self.require_free_id(access)
    }

    fn require_free_id(&self, access: &Access<'_>) -> Result<(), ServiceError> {
        match access.state.key(self.key_id) {
            Some(key) => Err(ServiceError::key_exists(access.state.key_arn(key))),
            None => Ok(()),
        }
    }

    /// Takes the ID from the tags if they have one. Returns the material in the tags.
    pub(crate) fn obey_emulator_tags(
        &mut self,
        access: &Access<'_>,
    ) -> Result<Option<KeyMaterial>, ServiceError> {
        let chosen = emulator_tags::key_id(&self.tags, self.key_id.is_multi_region())?;
        self.key_id = chosen.unwrap_or(self.key_id);
        self.require_free_id(access)?;
        let spec = self.generated_spec();
        emulator_tags::take_material(&mut self.tags, spec, access.state.partition())
    }
}

impl Kms {
    /// `CreateKey`, for keys that are not in a custom key store.
    pub(crate) async fn create_key(
        &self,
        access: &mut Access<'_>,
        request: &CreateKeyRequest,
    ) -> Result<Plan, ServiceError> {
        let partition = access.state.partition();
        let mut creation = check_creation(request, partition)?;
        allow_creation(access, request, &creation)?;
        self.charge_change(access)?;
        if self.node.config().danger_serves_stacks {
            creation.obey_creation_token(access)?;
        }
        let obeys_tags = self.node.config().danger_obey_emulator_tags;
        let chosen = if obeys_tags { creation.obey_emulator_tags(access)? } else { None };
        let key_id = creation.key_id;
        let material = match (chosen, creation.generated_spec()) {
            (Some(chosen), _) => Some(self.seal_imported(access.account(), key_id, &chosen)?),
            (None, Some(spec)) => {
                let claim = self.node.claim(access.caller, Lane::KeyGeneration);
                let material = self
                    .node
                    .key_workers()
                    .generate_for(access.account(), claim, partition, spec)
                    .await?;
                access.renew(self.node.state())?; // generating an RSA key can take seconds
                allow_creation(access, request, &creation)?;
                Some(self.node.ring()?.new_material(
                    &access.state,
                    access.account(),
                    key_id,
                    &material,
                )?)
            }
            (None, None) => None,
        };
        let op = Op::CreateKey(new_key(access, request, &creation, material));
        Ok(Plan::new(op, |state, key| CreateKeyResponse {
            key_metadata: metadata(state, expect_key(key)),
        }))
    }
}

/// Validates a `CreateKey` request, and generates the ID of the key.
pub(crate) fn check_creation(
    request: &CreateKeyRequest,
    partition: Partition,
) -> Result<Creation, ServiceError> {
    let (spec, usage) = spec_and_usage(request, partition)?;
    check_supported(request, spec, partition)?;
    let policy = policies::parse(request.policy.as_deref())?;
    let tags = tag_map(&request.tags)?;
    let is_multi_region = request.multi_region.unwrap_or(false);
    let new_key = KeyProperties {
        spec,
        usage,
        origin: origin(request),
        multi_region: is_multi_region.then_some(MultiRegionKeyType::Primary),
    };
    Ok(Creation { key_id: new_key_id(is_multi_region)?, new_key, policy, tags })
}

pub(crate) fn origin(request: &CreateKeyRequest) -> OriginType {
    request.origin.unwrap_or(OriginType::AwsKms)
}

/// Checks that the caller may create the key with its tags, and that the key policy in the request
/// lets the caller change the policy later.
pub(crate) fn allow_creation(
    access: &mut Access<'_>,
    request: &CreateKeyRequest,
    creation: &Creation,
) -> Result<(), ServiceError> {
    let new_key = creation.new_key;
    access.allow_creation(new_key, !creation.tags.is_empty())?;
    let (Some(policy), Some(text)) = (&creation.policy, &request.policy) else { return Ok(()) };
    policies::check_principals(access, policy)?;
    if request.bypass_policy_lockout_safety_check == Some(true) {
        return Ok(());
    }
    let kept =
        Policy::parse_stored(&principals::pin_principals(&access.state, text), PolicyKind::Key);
    access.check_lockout(Subject::NewKey(new_key), &access.arn_of_new(creation.key_id), &kept)
}

/// Returns the key to propose. Key material is proposed only in sealed form.
pub(crate) fn new_key(
    access: &Access<'_>,
    request: &CreateKeyRequest,
    creation: &Creation,
    material: Option<NewMaterial>,
) -> CreateKey {
    let Creation { key_id, new_key, tags, .. } = creation;
    CreateKey {
        key_id: *key_id,
        account: access.account(),
        spec: new_key.spec,
        usage: new_key.usage,
        origin: new_key.origin,
        description: request.description.clone().unwrap_or_default(),
        policy: request
            .policy
            .as_deref()
            .map(|policy| principals::pin_principals(&access.state, policy)),
        tags: tags.clone(),
        material,
    }
}

fn new_key_id(multi_region: bool) -> Result<KeyId, ServiceError> {
    let key_id =
        if multi_region { random::multi_region_key_id() } else { random::single_region_key_id() };
    key_id.map_err(log_internal("generating a key ID"))
}

/// Returns the key spec and the key usage of a request. Only symmetric encryption keys have a
/// default usage.
pub(crate) fn spec_and_usage(
    request: &CreateKeyRequest,
    partition: Partition,
) -> Result<(KeySpec, KeyUsageType), ServiceError> {
    let spec = match (request.key_spec, request.customer_master_key_spec) {
        (Some(_), Some(_)) => {
            return Err(ServiceError::several_key_specs());
        }
        (Some(spec), None) => spec,
        (None, Some(deprecated)) => deprecated.into(),
        (None, None) => KeySpec::SymmetricDefault,
    };
    if spec == KeySpec::Sm2 && !supports_sm2(partition) {
        return Err(ServiceError::key_spec_sm2());
    }
    let usage = match request.key_usage {
        Some(usage) => usage,
        None if spec == KeySpec::SymmetricDefault => KeyUsageType::EncryptDecrypt,
        None => {
            return Err(ServiceError::missing_key_usage());
        }
    };
    if !usages(spec).contains(&usage) {
        return Err(ServiceError::incompatible_key_usage(usage, spec));
    }
    Ok((spec, usage))
}

/// Returns whether the Regions of `partition` support SM2 keys.
pub(crate) fn supports_sm2(partition: Partition) -> bool {
    partition == Partition::AwsCn
}

/// Refuses members that do not fit the origin.
fn check_supported(
    request: &CreateKeyRequest,
    spec: KeySpec,
    partition: Partition,
) -> Result<(), ServiceError> {
    let origin = origin(request);
    if origin == OriginType::External && !is_importable(partition, spec) {
        return Err(ServiceError::import_into_key_spec(spec));
    }
    let is_in_store = matches!(origin, OriginType::AwsCloudhsm | OriginType::ExternalKeyStore);
    if is_in_store && (spec != KeySpec::SymmetricDefault || request.multi_region == Some(true)) {
        return Err(ServiceError::unsupported_key_in_store());
    }
    let case = || format!("with the Origin {origin}");
    for (member, value, is_needed) in [
        ("CustomKeyStoreId", &request.custom_key_store_id, is_in_store),
        ("XksKeyId", &request.xks_key_id, origin == OriginType::ExternalKeyStore),
    ] {
        match (value, is_needed) {
            (None, true) => return Err(ServiceError::key_store_member_required(member, case())),
            (Some(_), false) => {
                return Err(ServiceError::key_store_member_not_valid(member, case()));
            }
            _ => {}
        }
    }
    Ok(())
}

/// `DescribeKey`
pub(crate) fn describe(
    access: &mut Access<'_>,
    request: &DescribeKeyRequest,
) -> Result<Response, ServiceError> {
    let (key, _) =
        access.key::<action::DescribeKey>(&request.key_id, IdentifierForms::KeyOrAlias)?;
    Ok(DescribeKeyResponse { key_metadata: metadata(&access.state, &key) }.into())
}

/// `ListKeys`. Keys of other accounts cannot be shared through AWS Resource Access Manager here, so
/// the list has only keys of the caller's account.
pub(crate) fn list(
    access: &mut Access<'_>,
    request: &ListKeysRequest,
) -> Result<Response, ServiceError> {
    let after = pages::parse_marker(request.marker.as_deref())?;
    access.allow_in_account::<action::ListKeys>(Subject::Other)?;
    let owners = &request.resource_owners;
    if !owners.is_empty() && !owners.contains(&ResourceOwnerType::SelfOwned) {
        return Ok(ListKeysResponse::default().into());
    }
    let keys = access.state.keys_of(access.account(), after);
    let page = pages::page(keys, pages::page_size(request.limit, 100, 1_000), KeyId::to_string);
    let entry = |key_id: KeyId| {
        let key = access.state.key(key_id).expect("a listed key exists in the same state");
        KeyListEntry { key_id: key_id.to_string(), key_arn: access.state.key_arn(key).to_string() }
    };
    let truncated = page.next_marker.is_some();
    let keys = page.items.into_iter().map(entry).collect();
    Ok(ListKeysResponse { keys, next_marker: page.next_marker, truncated }.into())
}

/// `UpdateKeyDescription`
pub(crate) fn update_description(
    access: &mut Access<'_>,
    request: &UpdateKeyDescriptionRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) =
        access.key::<action::UpdateKeyDescription>(&request.key_id, IdentifierForms::Key)?;
    let op =
        Op::UpdateKeyDescription { key_id: key.key_id, description: request.description.clone() };
    Ok(Plan::new(op, |_, _| UpdateKeyDescriptionResponse {}))
}

/// `EnableKey`
pub(crate) fn enable(
    access: &mut Access<'_>,
    request: &EnableKeyRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) = access.key::<action::EnableKey>(&request.key_id, IdentifierForms::Key)?;
    Ok(Plan::new(Op::EnableKey(key.key_id), |_, _| EnableKeyResponse {}))
}

/// `DisableKey`
pub(crate) fn disable(
    access: &mut Access<'_>,
    request: &DisableKeyRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) = access.key::<action::DisableKey>(&request.key_id, IdentifierForms::Key)?;
    Ok(Plan::new(Op::DisableKey(key.key_id), |_, _| DisableKeyResponse {}))
}

/// `ScheduleKeyDeletion`
pub(crate) fn schedule_deletion(
    access: &mut Access<'_>,
    request: &ScheduleKeyDeletionRequest,
) -> Result<Plan, ServiceError> {
    let window_days = request.pending_window_in_days.unwrap_or(DEFAULT_WINDOW_DAYS);
    if !(7..=30).contains(&window_days) {
        return Err(ServiceError::invalid_deletion_window());
    }
    let (key, _) =
        access.key::<action::ScheduleKeyDeletion>(&request.key_id, IdentifierForms::Key)?;
    let op = Op::ScheduleKeyDeletion { key_id: key.key_id, window_days };
    Ok(Plan::new(op, |state, key| {
        let key = expect_key(key);
        let deletion = key.deletion.expect("the key was just scheduled for deletion");
        ScheduleKeyDeletionResponse {
            key_id: state.key_arn(key).to_string(),
            deletion_date: deletion.due,
            key_state: key.state,
            pending_window_in_days: deletion.window_days,
        }
    }))
}

/// `CancelKeyDeletion`
pub(crate) fn cancel_deletion(
    access: &mut Access<'_>,
    request: &CancelKeyDeletionRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) =
        access.key::<action::CancelKeyDeletion>(&request.key_id, IdentifierForms::Key)?;
    Ok(Plan::new(Op::CancelKeyDeletion(key.key_id), |state, key| CancelKeyDeletionResponse {
        key_id: state.key_arn(expect_key(key)).to_string(),
    }))
}

/// Returns the key in the result of a command on a key.
pub(crate) fn expect_key(done: &CommandResult) -> &KeyRecord {
    match done {
        CommandResult::Key(key) => key,
        CommandResult::Nothing
        | CommandResult::Grant(_)
        | CommandResult::Identity(_)
        | CommandResult::Promoted(_)
        | CommandResult::Dropped(_)
        | CommandResult::RegionRemoved(_) => {
            unreachable!("the result of this command is its key")
        }
    }
}

/// Returns the tags of a request. Refuses too many tags, and duplicate and reserved tag keys.
pub(crate) fn tag_map(tags: &[Tag]) -> Result<BTreeMap<String, String>, ServiceError> {
    if tags.len() > TAGS_PER_KEY {
        return Err(ServiceError::too_many_tags());
    }
    let mut seen = BTreeSet::new();
    for tag in tags {
        if tag.tag_key.to_ascii_lowercase().starts_with("aws:") {
            return Err(ServiceError::reserved_tag_key());
        }
        if !seen.insert(&tag.tag_key) {
            return Err(ServiceError::duplicate_tag_keys());
        }
    }
    Ok(tags.iter().map(|tag| (tag.tag_key.clone(), tag.tag_value.clone())).collect())
}

/// Returns the metadata of a key for responses.
pub(crate) fn metadata(state: &RegionState, key: &KeyRecord) -> KeyMetadata {
    let deletion = key.deletion;
    let algorithms = algorithms_for(key.spec, key.usage);
    let (store, backing_key) = state.store_of(key).unzip();
    let has_versions = key.spec == KeySpec::SymmetricDefault && store.is_none();
    let key_state = state.key_state(key);
    let expiration = expiration(state, key);
    KeyMetadata {
        aws_account_id: key.account.to_string(),
        key_id: key.key_id.to_string(),
        arn: state.key_arn(key).to_string(),
        creation_date: key.created_at,
        enabled: key_state == KeyState::Enabled,
        description: key.description.clone(),
        key_usage: key.usage,
        key_state,
        deletion_date: deletion.and_then(|deletion| deletion.due),
        valid_to: expiration.and_then(|(_, valid_to)| valid_to),
        origin: key.origin,
        custom_key_store_id: store.map(|store| store.id.to_string()),
        cloud_hsm_cluster_id: store.and_then(|store| store.backend.cluster_id()).map(str::to_owned),
        expiration_model: expiration.map(|(model, _)| model),
        key_manager: if state.is_managed_key(key.key_id) {
            KeyManagerType::Aws
        } else {
            KeyManagerType::Customer
        },
        customer_master_key_spec: Some(key.spec),
        key_spec: key.spec,
        encryption_algorithms: algorithms.encryption.to_vec(),
        signing_algorithms: algorithms.signing.to_vec(),
        key_agreement_algorithms: algorithms.agreement.to_vec(),
        encapsulation_algorithms: algorithms.encapsulation.to_vec(),
        multi_region: key.multi_region.is_some(),
        multi_region_configuration: multi_region_configuration(state, key),
        pending_deletion_window_in_days: deletion
            .filter(|deletion| deletion.due.is_none())
            .map(|d| d.window_days),
        mac_algorithms: algorithms.mac.to_vec(),
        xks_key_configuration: match backing_key {
            Some(BackingKey::External(id)) => Some(XksKeyConfigurationType { id: id.clone() }),
            _ => None,
        },
        current_key_material_id: key
            .current_material
            .filter(|_| has_versions)
            .map(|id| id.to_string()),
    }
}

fn multi_region_configuration(
    state: &RegionState,
    key: &KeyRecord,
) -> Option<MultiRegionConfiguration> {
    let set = key.multi_region.as_ref()?;
    let related = |region: &Region| {
        let arn = meridian_model::KeyArn { region: region.clone(), ..state.key_arn(key) };
        MultiRegionKey { arn: arn.to_string(), region: region.to_string() }
    };
    Some(MultiRegionConfiguration {
        multi_region_key_type: set.role(state.region()),
        primary_key: related(&set.primary),
        replica_keys: set.replicas.keys().map(related).collect(),
    })
}
