//! The account: its alias and its numbers, and what no account has here: passwords, MFA devices,
//! certificates and SAML providers.

use meridian_aws_protocol::query::iam::{EmptyList, ListOwner, Page};
use meridian_aws_protocol::query::{Members, Value};
use meridian_model::{EntityKind, EntityName, ErrorCode, ServiceError};
use meridian_state::records::credential_usage::Credential;
use meridian_state::records::identity_changes::Entity;
use meridian_state::rules::identities::refusals;
use meridian_state::{IdentityChange, quotas};

use crate::credential_usage::last_use::last_use;
use crate::iam::changes::{Plan, Planner};
use crate::iam::names::{root_arn, user_or_caller};
use crate::iam::reads::{Reader, paged, with_position};
use crate::iam::request_conditions::RequestConditions;

impl Reader<'_> {
    pub(super) fn account_aliases(&self, page: &Page) -> Result<Members, ServiceError> {
        self.allow_on_account()?;
        let alias = self.authority.state.identities().account_alias(self.authority.account());
        let aliases = paged(alias.into_iter(), page, |row| row.alias.clone())?;
        let members = Members::new()
            .texts("AccountAliases", aliases.items.into_iter().map(|row| row.alias.clone()));
        Ok(with_position(members, aliases.next_marker))
    }

    /// Returns an empty list of things that do not exist here.
    pub(super) fn nothing(&self, list: &EmptyList) -> Result<Members, ServiceError> {
        match &list.owner {
            ListOwner::Account => self.allow_on_account()?,
            ListOwner::User(named) => drop(self.allowed_user(named.as_deref())?),
        }
        if list.marker.is_some() {
            return Err(ServiceError::invalid_marker());
        }
        let members = Members::new().list(list.member, []);
        Ok(if list.has_pages { with_position(members, None) } else { members })
    }

    /// `GetLoginProfile` and `DeleteLoginProfile`. Users have no passwords.
    pub(super) fn login_profile(&self, named: Option<&str>) -> Result<Members, ServiceError> {
        let user = self.allowed_user(named)?;
        let account = self.authority.account();
        let name = user.map_or_else(|| account.to_string(), |user| user.to_string());
        Err(missing(format!("Login Profile for User {name} cannot be found.")))
    }

    /// `GetAccessKeyLastUsed`.
    pub(super) fn access_key_last_used(&self, id: &str) -> Result<Members, ServiceError> {
        let state = &self.authority.state;
        let account = self.authority.account();
        let key = state.identities().access_key(id).filter(|key| key.account == account);
        let user = key.and_then(|key| state.identities().user_by_id(key.user.as_ref()?.as_str()));
        match user {
            Some(user) => drop(self.allowed_user(Some(user.name.as_str()))?),
            None => self.allow_on_account()?,
        }
        let key =
            key.ok_or_else(|| missing(format!("The Access Key with id {id} cannot be found.")))?;
        let credential = Credential::AccessKey(key.id.clone());
        let shown = match last_use(state, &credential, key.created_at, self.authority.now) {
            Some(last) => Members::new()
                .time("LastUsedDate", last.at)
                .text("ServiceName", last.service)
                .text("Region", last.region),
            None => Members::new().text("ServiceName", "N/A").text("Region", "N/A"),
        };
        let members = Members::new().optional("UserName", user.map(|user| &user.name));
        Ok(members.nested("AccessKeyLastUsed", shown))
    }

    /// `GetAccountPasswordPolicy`. Accounts have none.
    pub(super) fn password_policy(&self) -> Result<Members, ServiceError> {
        self.allow_on_account()?;
        let account = self.authority.account();
        Err(missing(format!("The Password Policy with domain name {account} cannot be found.")))
    }

    /// Returns the user that a request names, or the caller if it names none, if the caller may
    /// perform the action on this user. `None` means the root user.
    fn allowed_user(&self, named: Option<&str>) -> Result<Option<EntityName>, ServiceError> {
        let account = self.authority.account();
        let state = &self.authority.state;
        let Some(name) = user_or_caller(self.authority, named)? else {
            let arn = root_arn(state, account);
            self.authority.allow(&self.action, &arn, &RequestConditions::default())?;
            return Ok(None);
        };
        let entity = Entity { account, kind: EntityKind::User, name };
        self.allow_on(&entity)?;
        if state.identities().exists(&entity) || self.is_configured_caller(&entity.name) {
            Ok(Some(entity.name))
        } else {
            Err(refusals::no_such(EntityKind::User, &entity.name))
        }
    }

    pub(super) fn allow_on_account(&self) -> Result<(), ServiceError> {
        self.authority.allow(&self.action, "*", &RequestConditions::default())
    }

    /// `GetAccountSummary`: the numbers of identities and the quotas.
    pub(super) fn summary(&self) -> Result<Members, ServiceError> {
        self.allow_on_account()?;
        let account = self.authority.account();
        let identities = self.authority.state.identities();
        let root_keys = identities.access_keys_of(account, None).count();
        let versions = identities
            .policies(account, None)
            .map(|policy| identities.policy_versions(policy).count());
        let numbers = [
            ("AccessKeysPerUserQuota", quotas::ACCESS_KEYS_PER_USER),
            ("AccountAccessKeysPresent", usize::from(root_keys > 0)),
            ("AccountMFAEnabled", 0),
            ("AccountPasswordPresent", 0),
            ("AccountSigningCertificatesPresent", 0),
            ("AssumeRolePolicySizeQuota", quotas::TRUST_POLICY_SIZE),
            ("AttachedPoliciesPerGroupQuota", quotas::ATTACHED_POLICIES),
            ("AttachedPoliciesPerRoleQuota", quotas::ATTACHED_POLICIES),
            ("AttachedPoliciesPerUserQuota", quotas::ATTACHED_POLICIES),
            ("GlobalEndpointTokenVersion", 1),
            ("GroupPolicySizeQuota", quotas::INLINE_SIZE_PER_GROUP),
            ("Groups", identities.groups(account, None).count()),
            ("GroupsPerUserQuota", quotas::GROUPS_PER_USER),
            ("GroupsQuota", quotas::GROUPS_PER_ACCOUNT),
            ("InstanceProfiles", identities.instance_profiles(account, None).count()),
            ("InstanceProfilesQuota", quotas::INSTANCE_PROFILES_PER_ACCOUNT),
            ("MFADevices", 0),
            ("MFADevicesInUse", 0),
            ("Policies", identities.policies(account, None).count()),
            ("PoliciesQuota", quotas::POLICIES_PER_ACCOUNT),
            ("PolicySizeQuota", quotas::MANAGED_POLICY_SIZE),
            ("PolicyVersionsInUse", versions.sum()),
            ("PolicyVersionsInUseQuota", 10_000),
            ("Providers", identities.oidc_providers(account).count()),
            ("RolePolicySizeQuota", quotas::INLINE_SIZE_PER_ROLE),
            ("Roles", identities.roles(account, None).count()),
            ("RolesQuota", quotas::ROLES_PER_ACCOUNT),
            ("ServerCertificates", 0),
            ("ServerCertificatesQuota", 20),
            ("SigningCertificatesPerUserQuota", 2),
            ("UserPolicySizeQuota", quotas::INLINE_SIZE_PER_USER),
            ("Users", identities.users(account, None).count()),
            ("UsersQuota", quotas::USERS_PER_ACCOUNT),
            ("VersionsPerPolicyQuota", quotas::VERSIONS_PER_POLICY),
        ];
        let numbers =
            numbers.into_iter().map(|(name, number)| (name.to_owned(), number as u64)).collect();
        Ok(Members::new().with("SummaryMap", Value::Numbers(numbers)))
    }
}

impl Planner<'_> {
    pub(super) fn create_account_alias(&self, alias: String) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        self.authority.allow(&self.action, "*", &RequestConditions::default())?;
        Ok(Plan::without_output(IdentityChange::CreateAccountAlias { account, alias }))
    }

    pub(super) fn delete_account_alias(&self, alias: String) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        self.authority.allow(&self.action, "*", &RequestConditions::default())?;
        Ok(Plan::without_output(IdentityChange::DeleteAccountAlias { account, alias }))
    }
}

fn missing(message: String) -> ServiceError {
    ServiceError::new(ErrorCode::IamNoSuchEntity, message)
}
