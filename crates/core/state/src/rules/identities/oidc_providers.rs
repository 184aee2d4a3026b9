//! OpenID Connect providers.

use std::sync::Arc;

use meridian_model::{AccountId, ErrorCode, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::{
    CLIENT_IDS_PER_PROVIDER, OIDC_PROVIDERS_PER_ACCOUNT, THUMBPRINTS_PER_PROVIDER,
};
use crate::records::identities::{OidcProviderRecord, oidc_provider_arn};
use crate::records::identity_changes::{NewOidcProvider, OidcProviderUpdate};
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::rules::identities::entities::check_tags;
use crate::rules::identities::refusals;

pub(super) fn create(draft: &mut Draft<'_>, new: &NewOidcProvider) -> Outcome {
    let identities = draft.state.identities();
    if identities.oidc_provider(new.account, &new.url).is_some() {
        let message = format!("Provider with url https://{} already exists.", new.url);
        return Err(ServiceError::new(ErrorCode::IamEntityAlreadyExists, message));
    }
    if identities.oidc_providers(new.account).count() >= OIDC_PROVIDERS_PER_ACCOUNT {
        return Err(refusals::quota(
            "OpenIdConnectProvidersPerAccount",
            OIDC_PROVIDERS_PER_ACCOUNT,
        ));
    }
    check_tags(&new.tags)?;
    let row = OidcProviderRecord {
        account: new.account,
        url: new.url.clone(),
        client_ids: new.client_ids.clone(),
        thumbprints: new.thumbprints.clone(),
        created_at: draft.now,
        tags: new.tags.clone(),
    };
    put(draft, row)
}

pub(super) fn update(
    draft: &mut Draft<'_>,
    account: AccountId,
    url: &str,
    update: &OidcProviderUpdate,
) -> Outcome {
    let mut row = OidcProviderRecord::clone(find(draft, account, url)?);
    match update {
        OidcProviderUpdate::Thumbprints(thumbprints) => row.thumbprints.clone_from(thumbprints),
        OidcProviderUpdate::AddClientId(id) => drop(row.client_ids.insert(id.clone())),
        OidcProviderUpdate::RemoveClientId(id) => drop(row.client_ids.remove(id)),
    }
    put(draft, row)
}

fn put(draft: &mut Draft<'_>, row: OidcProviderRecord) -> Outcome {
    if row.client_ids.len() > CLIENT_IDS_PER_PROVIDER {
        return Err(refusals::quota("ClientIdsPerOpenIdConnectProvider", CLIENT_IDS_PER_PROVIDER));
    }
    if row.thumbprints.len() > THUMBPRINTS_PER_PROVIDER {
        let message = "Thumbprint list must contain fewer than 5 entries.";
        return Err(refusals::invalid_input(message));
    }
    draft.put_identity(IdentityRow::OidcProvider(Arc::new(row)))
}

pub(super) fn delete(draft: &mut Draft<'_>, account: AccountId, url: &str) -> Outcome {
    if draft.state.identities().oidc_provider(account, url).is_none() {
        let arn = oidc_provider_arn(draft.state.partition(), account, url);
        let message = format!("OpenId connect Provider {arn} cannot be found.");
        return Err(ServiceError::new(ErrorCode::IamNoSuchEntity, message));
    }
    draft.delete_identity(IdentityRowId::OidcProvider(account, url.to_owned()));
    Ok(CommandResult::Nothing)
}

pub(super) fn find<'a>(
    draft: &Draft<'a>,
    account: AccountId,
    url: &str,
) -> Result<&'a Arc<OidcProviderRecord>, ServiceError> {
    let row = draft.state.identities().oidc_provider(account, url);
    row.ok_or_else(|| refusals::no_such_oidc_provider(draft.state.partition(), account, url))
}
