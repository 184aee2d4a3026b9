//! Operations on imported key material: wrapping keys with their import tokens, import and
//! deletion.
//!
//! Nothing is stored between `GetParametersForImport` and `ImportKeyMaterial`: the import token
//! contains everything that the second request needs, so every node can handle the first one. Key
//! material is proposed only in sealed form, and the state machine decides whether to accept it.

use std::time::Duration;

use meridian_crypto::import::{is_wrapping_supported, key_spec};
use meridian_crypto::{ImportParameters, KeyMaterial, MaterialBinding, WrappingKey};
use meridian_model::shapes::{
    DeleteImportedKeyMaterialRequest, DeleteImportedKeyMaterialResponse,
    GetParametersForImportRequest, GetParametersForImportResponse, ImportKeyMaterialRequest,
    ImportKeyMaterialResponse,
};
use meridian_model::time::days;
use meridian_model::{
    AccountId, AlgorithmSpec, Blob, ExpirationModelType, ImportType, KeyArn, KeyId, KeyMaterialId,
    KeySpec, OriginType, Response, ServiceError, Timestamp,
};
use meridian_policy::action;
use meridian_state::records::command::{ImportKind, ImportMaterial, NewMaterial};
use meridian_state::rules::key_states::Requirement;
use meridian_state::{KeyRecord, Op, RegionState};
use meridian_system::workload::Lane;

use crate::authorization::access::{Access, IdentifierForms};
use crate::changes::commit::Rejected;
use crate::changes::plan::Plan;
use crate::key_ring::log_internal;
use crate::kms::Kms;
use crate::kms::operations::keys::expect_key;

/// Lifetime of a wrapping key and its import token (AWS KMS API Reference,
/// "GetParametersForImport").
const TOKEN_LIFETIME: Duration = days(1);

/// Maximum time until imported key material expires (AWS KMS API Reference, "ImportKeyMaterial").
const LONGEST_VALIDITY: Duration = days(365);

impl Kms {
    /// `GetParametersForImport`
    pub(crate) async fn import_parameters(
        &self,
        access: &mut Access<'_>,
        request: &GetParametersForImportRequest,
    ) -> Result<Response, ServiceError> {
        let (key, allowed) =
            access.key::<action::GetParametersForImport>(&request.key_id, IdentifierForms::Key)?;
        require(allowed.key(), &key, Requirement::Wrappable)?;
        let partition = allowed.key().partition;
        let wrapping_spec = request.wrapping_key_spec;
        if !is_wrapping_supported(partition, key.spec, wrapping_spec, request.wrapping_algorithm) {
            return Err(unsupported_wrapping(key.spec, request));
        }
        self.monitoring.charge(access.account(), access.request(), &[]).await?;
        let claim = self.node.claim(access.caller, Lane::KeyGeneration);
        let private = self
            .node
            .key_workers()
            .generate(access.account(), claim, key_spec(wrapping_spec))
            .await?;
        let public_key =
            private.public_key_der().map_err(log_internal("encoding a wrapping key"))?;
        let parameters = ImportParameters {
            wrapping_spec,
            algorithm: request.wrapping_algorithm,
            valid_to: self.node.now().plus(TOKEN_LIFETIME),
        };
        let token = self.node.ring()?.seal_import_token(
            &access.state,
            allowed.key(),
            &parameters,
            &private,
        )?;
        Ok(GetParametersForImportResponse {
            key_id: allowed.key().to_string(),
            import_token: Blob::from(token),
            public_key: Blob::from(public_key.unwrap_or_default()),
            parameters_valid_to: parameters.valid_to,
        }
        .into())
    }

    /// `ImportKeyMaterial`: the leader unwraps, checks and seals the key material.
    pub(crate) async fn import_material(
        &self,
        access: &mut Access<'_>,
        request: &ImportKeyMaterialRequest,
    ) -> Result<(Response, u64), Rejected> {
        let valid_to = validity(request, self.node.now())?;
        check_kind(request)?;
        let (key, allowed) =
            access.key::<action::ImportKeyMaterial>(&request.key_id, IdentifierForms::Key)?;
        self.charge_change(access)?;
        require(allowed.key(), &key, Requirement::Importable)?;
        check_versions(allowed.key(), key.spec, request)?;
        let wrapping_key = self.node.ring()?.open_import_token(
            &access.state,
            allowed.key(),
            request.import_token.as_slice(),
        )?;
        if wrapping_key.parameters().valid_to <= self.node.now() {
            return Err(ServiceError::expired_import_token().into());
        }
        self.node.ensure_domain_key().await?;
        let encrypted = request.encrypted_key_material.clone();
        let arn = allowed.key().clone();
        let spec = key.spec;
        let material = self
            .node
            .key_workers()
            .run(access.account(), move || unwrap_material(&wrapping_key, &encrypted, &arn, spec))
            .await??;
        access.renew(self.node.state())?;
        access.key::<action::ImportKeyMaterial>(&request.key_id, IdentifierForms::Key)?;
        let new_material = self.seal_imported(key.account, key.key_id, &material)?;
        if request
            .key_material_id
            .as_ref()
            .is_some_and(|expected| *expected != new_material.id.to_string())
        {
            return Err(ServiceError::material_of_other_id(allowed.key()).into());
        }
        let material_id = shown_material_id(&key, new_material.id);
        let op = Op::ImportMaterial(ImportMaterial {
            key_id: key.key_id,
            material: new_material,
            kind: request.import_type.map(kind),
            description: request.key_material_description.clone(),
            valid_to,
        });
        let committed = self.node.commit_for(access.caller, key.account, op).await?;
        let response = ImportKeyMaterialResponse {
            key_id: allowed.key().to_string(),
            key_material_id: material_id,
        };
        Ok((Response::from(response), committed.log_index))
    }

    pub(crate) fn seal_imported(
        &self,
        account: AccountId,
        key_id: KeyId,
        material: &KeyMaterial,
    ) -> Result<NewMaterial, ServiceError> {
        let id = material.imported_id(account, key_id);
        let binding = MaterialBinding { account, key_id, material_id: id };
        Ok(NewMaterial {
            id,
            sealed: self.node.ring()?.seal_material(&self.node.state(), &binding, material)?,
        })
    }
}

/// `DeleteImportedKeyMaterial`
pub(crate) fn delete(
    access: &mut Access<'_>,
    request: &DeleteImportedKeyMaterialRequest,
) -> Result<Plan, ServiceError> {
    let parse = |text: &String| {
        text.parse::<KeyMaterialId>().map_err(|error| ServiceError::validation(error.to_string()))
    };
    let material_id = request.key_material_id.as_ref().map(parse).transpose()?;
    let (key, allowed) =
        access.key::<action::DeleteImportedKeyMaterial>(&request.key_id, IdentifierForms::Key)?;
    require(allowed.key(), &key, Requirement::Emptiable)?;
    let op = Op::DeleteImportedMaterial { key_id: key.key_id, material_id };
    Ok(Plan::new(op, move |state, done| {
        let key = expect_key(done);
        DeleteImportedKeyMaterialResponse {
            key_id: state.key_arn(key).to_string(),
            key_material_id: material_id
                .or(key.current_material)
                .and_then(|id| shown_material_id(key, id)),
        }
    }))
}

/// Returns the expiration model and the expiration date of imported key material, for
/// `DescribeKey`. Expired material still has them, deleted material does not.
pub(crate) fn expiration(
    state: &RegionState,
    key: &KeyRecord,
) -> Option<(ExpirationModelType, Option<Timestamp>)> {
    if key.origin != OriginType::External {
        return None;
    }
    let expiry = state.imported_material_expiry(key.key_id)?;
    let has_expired = expiry.is_some_and(|end| end <= state.clock());
    if state.lacks_imported_material(key) && !has_expired {
        return None;
    }
    Some(match expiry {
        Some(valid_to) => (ExpirationModelType::KeyMaterialExpires, Some(valid_to)),
        None => (ExpirationModelType::KeyMaterialDoesNotExpire, None),
    })
}

/// Checks the origin of the key before its state, as in the key state table of AWS KMS.
fn require(arn: &KeyArn, key: &KeyRecord, requirement: Requirement) -> Result<(), ServiceError> {
    if key.origin != OriginType::External {
        return Err(ServiceError::key_origin(arn, key.origin));
    }
    requirement.check(arn, key.state)
}

fn unsupported_wrapping(spec: KeySpec, request: &GetParametersForImportRequest) -> ServiceError {
    let GetParametersForImportRequest { wrapping_algorithm, wrapping_key_spec, .. } = request;
    match wrapping_algorithm {
        AlgorithmSpec::RsaesPkcs1V15 => ServiceError::former_wrapping_algorithm(wrapping_algorithm),
        _ => ServiceError::unsupported_wrapping(wrapping_algorithm, wrapping_key_spec, spec),
    }
}

/// Returns the expiration date of the key material. The expiration model and the date of the
/// request must agree.
fn validity(
    request: &ImportKeyMaterialRequest,
    now: Timestamp,
) -> Result<Option<Timestamp>, ServiceError> {
    let model = request.expiration_model.unwrap_or(ExpirationModelType::KeyMaterialExpires);
    let Some(valid_to) = request.valid_to else {
        return match model {
            ExpirationModelType::KeyMaterialDoesNotExpire => Ok(None),
            expires @ ExpirationModelType::KeyMaterialExpires => {
                Err(ServiceError::missing_valid_to(expires))
            }
        };
    };
    if model == ExpirationModelType::KeyMaterialDoesNotExpire {
        return Err(ServiceError::unexpected_valid_to(model));
    }
    if valid_to <= now {
        return Err(ServiceError::valid_to_in_the_past());
    }
    if valid_to > now.plus(LONGEST_VALIDITY) {
        return Err(ServiceError::valid_to_too_late());
    }
    Ok(Some(valid_to))
}

fn check_kind(request: &ImportKeyMaterialRequest) -> Result<(), ServiceError> {
    if request.import_type == Some(ImportType::NewKeyMaterial) && request.key_material_id.is_some()
    {
        return Err(ServiceError::material_id_of_new_material());
    }
    Ok(())
}

/// Refuses the members that select a version of the key material, unless the key is a symmetric
/// encryption key. Other keys have only one version.
fn check_versions(
    arn: &KeyArn,
    spec: KeySpec,
    request: &ImportKeyMaterialRequest,
) -> Result<(), ServiceError> {
    let names_version = request.import_type.is_some()
        || request.key_material_id.is_some()
        || request.key_material_description.is_some();
    if spec == KeySpec::SymmetricDefault || !names_version {
        return Ok(());
    }
    Err(ServiceError::import_member_for_asymmetric_key(arn, spec))
}

const fn kind(import_type: ImportType) -> ImportKind {
    match import_type {
        ImportType::NewKeyMaterial => ImportKind::New,
        ImportType::ExistingKeyMaterial => ImportKind::Existing,
    }
}

/// Returns the key material ID for responses; `None` unless the key is a symmetric encryption key.
fn shown_material_id(key: &KeyRecord, material_id: KeyMaterialId) -> Option<String> {
    (key.spec == KeySpec::SymmetricDefault).then(|| material_id.to_string())
}

/// Unwraps and decodes imported key material. Blocks for some milliseconds.
fn unwrap_material(
    wrapping_key: &WrappingKey,
    encrypted: &Blob,
    key: &KeyArn,
    spec: KeySpec,
) -> Result<KeyMaterial, ServiceError> {
    let opened = wrapping_key.unwrap_material(encrypted.as_slice()).map_err(|error| {
        tracing::debug!(%error, "imported material is refused");
        ServiceError::material_cannot_be_unwrapped()
    })?;
    KeyMaterial::import(spec, key.partition, &opened)
        .map_err(|_| ServiceError::material_of_other_spec(key, spec))
}
