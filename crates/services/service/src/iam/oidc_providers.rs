//! OpenID Connect providers.

use meridian_aws_protocol::query::Members;
use meridian_aws_protocol::query::iam::{NewOidcProvider, OidcProviderUpdate};
use meridian_model::entities::oidc_provider_url;
use meridian_model::{AccountId, ServiceError};
use meridian_state::records::identities::{OidcProviderRecord, oidc_provider_arn};
use meridian_state::records::identity_changes as change;
use meridian_state::rules::identities::refusals;
use meridian_state::{IdentityChange, IdentityRow, RegionState};

use crate::iam::authority::Authority;
use crate::iam::changes::{Plan, Planner};
use crate::iam::names::{invalid_arn, validation};
use crate::iam::reads::Reader;
use crate::iam::request_conditions::RequestConditions;
use crate::iam::response_members;
use crate::iam::tags::stored_tags;

impl Reader<'_> {
    pub(super) fn oidc_provider(&self, arn: &str) -> Result<Members, ServiceError> {
        let provider = self.allowed_provider(arn)?;
        Ok(Members::new()
            .text("Url", &provider.url)
            .texts("ClientIDList", provider.client_ids.iter().cloned())
            .texts("ThumbprintList", provider.thumbprints.iter().cloned())
            .time("CreateDate", provider.created_at)
            .list("Tags", provider.tags.iter().map(response_members::tag)))
    }

    /// Returns the provider with this ARN, if the caller may read it.
    pub(super) fn allowed_provider(&self, arn: &str) -> Result<&OidcProviderRecord, ServiceError> {
        let state = &self.authority.state;
        let (account, url) =
            self.authority.allow_on_provider(&self.action, arn, RequestConditions::default())?;
        let provider = state.identities().oidc_provider(account, &url);
        let missing = || refusals::no_such_oidc_provider(state.partition(), account, &url);
        provider.map(AsRef::as_ref).ok_or_else(missing)
    }

    pub(super) fn oidc_providers(&self) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        self.authority.allow(&self.action, "*", &RequestConditions::default())?;
        let providers = state.identities().oidc_providers(self.authority.account());
        let arns = providers.map(|row| Members::new().text("Arn", row.arn(state.partition())));
        Ok(Members::new().list("OpenIDConnectProviderList", arns))
    }
}

impl Planner<'_> {
    pub(super) fn create_provider(&self, new: NewOidcProvider) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let url = oidc_provider_url(&new.url)
            .ok_or_else(|| validation("Invalid Open ID Connect Provider URL".to_owned()))?;
        let arn = oidc_provider_arn(self.authority.state.partition(), account, &url);
        let facts = RequestConditions::default().with_request_tags(&new.tags);
        self.authority.allow(&self.action, &arn, &facts)?;
        let change = IdentityChange::CreateOidcProvider(change::NewOidcProvider {
            account,
            url,
            client_ids: new.client_ids.into_iter().collect(),
            thumbprints: new.thumbprints,
            tags: stored_tags(&new.tags, None),
        });
        Ok(Plan::with_members(change, |row, state| {
            let IdentityRow::OidcProvider(row) = row else {
                unreachable!("the row is the provider")
            };
            let members =
                Members::new().text("OpenIDConnectProviderArn", row.arn(state.partition()));
            response_members::with_tags(members, &row.tags)
        }))
    }

    pub(super) fn update_provider(
        &self,
        arn: &str,
        update: OidcProviderUpdate,
    ) -> Result<Plan, ServiceError> {
        let (account, url) = self.allowed_provider(arn, RequestConditions::default())?;
        let update = match update {
            OidcProviderUpdate::Thumbprints(given) => {
                change::OidcProviderUpdate::Thumbprints(given)
            }
            OidcProviderUpdate::AddClientId(id) => change::OidcProviderUpdate::AddClientId(id),
            OidcProviderUpdate::RemoveClientId(id) => {
                change::OidcProviderUpdate::RemoveClientId(id)
            }
        };
        Ok(Plan::without_output(IdentityChange::UpdateOidcProvider { account, url, update }))
    }

    pub(super) fn delete_provider(&self, arn: &str) -> Result<Plan, ServiceError> {
        let (account, url) = self.allowed_provider(arn, RequestConditions::default())?;
        Ok(Plan::without_output(IdentityChange::DeleteOidcProvider { account, url }))
    }

    /// Returns the account and URL of a provider, if the caller may perform the action on it.
    pub(super) fn allowed_provider(
        &self,
        arn: &str,
        facts: RequestConditions,
    ) -> Result<(AccountId, String), ServiceError> {
        self.authority.allow_on_provider(&self.action, arn, facts)
    }
}

impl Authority<'_> {
    /// Returns the account and URL of the provider with this ARN, if the caller may perform
    /// `action` on it. The provider need not exist.
    fn allow_on_provider(
        &self,
        action: &str,
        arn: &str,
        facts: RequestConditions,
    ) -> Result<(AccountId, String), ServiceError> {
        let (account, url) = parse_arn(&self.state, arn).ok_or_else(|| invalid_arn(arn))?;
        self.allow_on_tagged(account, action, arn, facts, |state| {
            state.identities().oidc_provider(account, &url).map(|row| &row.tags)
        })?;
        Ok((account, url))
    }
}

fn parse_arn(state: &RegionState, arn: &str) -> Option<(AccountId, String)> {
    let rest = arn.strip_prefix(&format!("arn:{}:iam::", state.partition()))?;
    let (account, url) = rest.split_once(":oidc-provider/")?;
    let is_url = oidc_provider_url(&format!("https://{url}")).as_deref() == Some(url);
    Some((account.parse().ok()?, url.to_owned())).filter(|_| is_url)
}
