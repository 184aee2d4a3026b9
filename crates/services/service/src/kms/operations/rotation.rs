//! Operations that enable, disable, start and list rotations of key material.

use std::collections::BTreeSet;

use meridian_model::shapes::{
    DisableKeyRotationRequest, DisableKeyRotationResponse, EnableKeyRotationRequest,
    EnableKeyRotationResponse, GetKeyRotationStatusRequest, GetKeyRotationStatusResponse,
    ListKeyRotationsRequest, ListKeyRotationsResponse, RotateKeyOnDemandRequest,
    RotateKeyOnDemandResponse, RotationsListEntry,
};
use meridian_model::{
    ExpirationModelType, ImportState, IncludeKeyMaterial, KeyMaterialId, KeyMaterialState, KeySpec,
    OriginType, Response, RotationType, ServiceError, Timestamp,
};
use meridian_policy::action;
use meridian_state::records::command::RotateKey;
use meridian_state::records::keys::{PendingRotation, VersionRecord};
use meridian_state::rules::key_states::Requirement;
use meridian_state::{KeyRecord, Op, RegionState};

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::request::DEFAULT_PERIOD_DAYS;
use crate::changes::plan::Plan;
use crate::key_ring::KeyRing;
use crate::kms::operations::keys::expect_key;
use crate::pages;

/// `EnableKeyRotation`
pub(crate) fn enable(
    access: &mut Access<'_>,
    request: &EnableKeyRotationRequest,
) -> Result<Plan, ServiceError> {
    let period_days = request.rotation_period_in_days.unwrap_or(DEFAULT_PERIOD_DAYS);
    let (key, _) =
        access.key::<action::EnableKeyRotation>(&request.key_id, IdentifierForms::Key)?;
    let op = Op::EnableKeyRotation { key_id: key.key_id, period_days };
    Ok(Plan::new(op, |_, _| EnableKeyRotationResponse {}))
}

/// `DisableKeyRotation`
pub(crate) fn disable(
    access: &mut Access<'_>,
    request: &DisableKeyRotationRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) =
        access.key::<action::DisableKeyRotation>(&request.key_id, IdentifierForms::Key)?;
    Ok(Plan::new(Op::DisableKeyRotation(key.key_id), |_, _| DisableKeyRotationResponse {}))
}

/// `RotateKeyOnDemand`: the leader generates the new key material, unless the key has imported
/// material.
pub(crate) fn rotate_on_demand(
    access: &mut Access<'_>,
    ring: &KeyRing,
    request: &RotateKeyOnDemandRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) =
        access.key::<action::RotateKeyOnDemand>(&request.key_id, IdentifierForms::Key)?;
    let is_generated = key.spec == KeySpec::SymmetricDefault && key.origin == OriginType::AwsKms;
    let material = is_generated.then(|| ring.new_version(&access.state, &key)).transpose()?;
    let op =
        Op::RotateKey(RotateKey { key_id: key.key_id, kind: RotationType::OnDemand, material });
    Ok(Plan::new(op, |state, key| RotateKeyOnDemandResponse {
        key_id: state.key_arn(expect_key(key)).to_string(),
    }))
}

/// `GetKeyRotationStatus`: disabled for asymmetric and HMAC keys, and for keys that are pending
/// deletion. Keys with imported material have no status.
pub(crate) fn status(
    access: &mut Access<'_>,
    request: &GetKeyRotationStatusRequest,
) -> Result<Response, ServiceError> {
    let (key, allowed) =
        access.key::<action::GetKeyRotationStatus>(&request.key_id, IdentifierForms::Key)?;
    if key.origin == OriginType::External {
        return Err(ServiceError::key_origin(allowed.key(), key.origin));
    }
    let rotation = access.state.rotation(key.key_id);
    // The stored status stays the same while the deletion is pending, so that it applies again if
    // the deletion is cancelled.
    let is_shown = !Requirement::PendingDeletion.allows(key.state);
    let automatic = rotation.and_then(|rotation| rotation.automatic).filter(|_| is_shown);
    let started = rotation.and_then(|rotation| rotation.pending.as_ref()?.started);
    let on_demand = started.filter(|started| started.kind == RotationType::OnDemand);
    Ok(GetKeyRotationStatusResponse {
        key_rotation_enabled: automatic.is_some(),
        key_id: allowed.key().to_string(),
        rotation_period_in_days: automatic.map(|automatic| automatic.period_days),
        next_rotation_date: automatic.map(|automatic| automatic.next),
        on_demand_rotation_start_date: on_demand.map(|started| started.at),
    }
    .into())
}

/// `ListKeyRotations`: lists the first key material, then the rotated versions by date, then the
/// version that is pending rotation.
pub(crate) fn list(
    access: &mut Access<'_>,
    request: &ListKeyRotationsRequest,
) -> Result<Response, ServiceError> {
    let (key, allowed) =
        access.key::<action::ListKeyRotations>(&request.key_id, IdentifierForms::Key)?;
    if access.state.store_of(&key).is_some() {
        return Err(ServiceError::key_origin(allowed.key(), key.origin));
    }
    if key.spec != KeySpec::SymmetricDefault {
        return Err(ServiceError::not_rotatable());
    }
    let includes_all = request.include_key_material == Some(IncludeKeyMaterial::AllKeyMaterial);
    let after: Option<KeyMaterialId> = pages::parse_marker(request.marker.as_deref())?;
    let mut versions = versions(&access.state, &key);
    versions.retain(|version| includes_all || version.place.is_rotated());
    let start = after.map_or(0, |after| {
        versions
            .iter()
            .position(|version| version.material_id == after)
            .map_or(versions.len(), |at| at + 1)
    });
    let rest = versions.into_iter().skip(start);
    let page = pages::page(rest, pages::page_size(request.limit, 100, 1_000), |version| {
        version.material_id.to_string()
    });
    let truncated = page.next_marker.is_some();
    let rotations = page.items.iter().map(|version| entry(&access.state, &key, version)).collect();
    Ok(ListKeyRotationsResponse { rotations, next_marker: page.next_marker, truncated }.into())
}

/// A version of the key material, with its place in the list.
struct Version {
    place: Place,
    material_id: KeyMaterialId,
}

/// Place of a version in the list, by the event that made it the current one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    /// Creation of the key.
    First,
    /// A rotation.
    Rotated(Timestamp),
    /// None yet: the version is pending rotation.
    Pending,
}

impl Place {
    const fn is_rotated(self) -> bool {
        matches!(self, Self::Rotated(_))
    }
}

/// Returns all versions of the key material, except generated material that other Regions have not
/// received yet: clients do not know its ID.
fn versions(state: &RegionState, key: &KeyRecord) -> Vec<Version> {
    // Other generated material without a rotation is on its way to one, or was abandoned.
    let unrotated = state
        .materials_of(key.key_id)
        .filter(|row| state.version(key.key_id, row.material_id).is_none());
    let first = unrotated.min_by_key(|row| {
        let id = Some(row.material_id);
        (id != key.current_material, id == state.pending_version(key.key_id), row.created_at)
    });
    let here = first.into_iter().map(|row| row.material_id);
    let known = state.versions_of(key.key_id).map(|version| version.material_id);
    let pending = pending(state, key).map(|pending| pending.material_id);
    let ids: BTreeSet<KeyMaterialId> = here.chain(known).chain(pending).collect();
    let place = |material_id| match state
        .version(key.key_id, material_id)
        .and_then(|version| version.rotation)
    {
        Some(rotated) => Place::Rotated(rotated.at),
        None if pending == Some(material_id) => Place::Pending,
        None => Place::First,
    };
    let is_listed =
        |version: &Version| version.place != Place::Pending || key.origin == OriginType::External;
    let mut versions: Vec<Version> = ids
        .into_iter()
        .map(|material_id| Version { place: place(material_id), material_id })
        .filter(is_listed)
        .collect();
    versions.sort_by_key(|version| (version.place, version.material_id));
    versions
}

fn pending<'a>(state: &'a RegionState, key: &KeyRecord) -> Option<&'a PendingRotation> {
    state.rotation(key.key_id)?.pending.as_ref()
}

fn entry(state: &RegionState, key: &KeyRecord, version: &Version) -> RotationsListEntry {
    let record = state.version(key.key_id, version.material_id);
    let rotation = record.and_then(|record| record.rotation);
    let import = record.and_then(|record| record.import.as_ref());
    let is_here = state.material(key.key_id, version.material_id).is_some();
    let is_imported = key.origin == OriginType::External;
    RotationsListEntry {
        key_id: state.key_arn(key).to_string(),
        key_material_id: Some(version.material_id.to_string()),
        key_material_description: import.and_then(|import| import.description.clone()),
        import_state: is_imported.then_some(if is_here {
            ImportState::Imported
        } else {
            ImportState::PendingImport
        }),
        key_material_state: Some(material_state(state, key, version)),
        expiration_model: record
            .filter(|_| is_imported && is_here)
            .map(|record| expiration_model(record)),
        valid_to: import.filter(|_| is_here).and_then(|import| import.valid_to),
        rotation_date: rotation.map(|rotated| rotated.at),
        rotation_type: rotation.map(|rotated| rotated.kind),
    }
}

fn material_state(state: &RegionState, key: &KeyRecord, version: &Version) -> KeyMaterialState {
    let waits_for_imports =
        pending(state, key).is_some_and(|pending| !pending.waiting_for.is_empty());
    match version.place {
        Place::Pending if waits_for_imports => {
            KeyMaterialState::PendingMultiRegionImportAndRotation
        }
        Place::Pending => KeyMaterialState::PendingRotation,
        _ if key.current_material == Some(version.material_id) => KeyMaterialState::Current,
        _ => KeyMaterialState::NonCurrent,
    }
}

fn expiration_model(version: &VersionRecord) -> ExpirationModelType {
    match version.import.as_ref().and_then(|import| import.valid_to) {
        Some(_) => ExpirationModelType::KeyMaterialExpires,
        None => ExpirationModelType::KeyMaterialDoesNotExpire,
    }
}
