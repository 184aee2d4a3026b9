//! Operator requests about accounts, their organizations and their service control policies.

use std::collections::BTreeMap;

use meridian_api_types::admin::{
    AccountStatus, ControlPolicy, ManageAccounts, ManageUnits, NewAccount, Passphrase, Response,
    UnitStatus,
};
use meridian_crypto::identity_secret::{generate_id, generate_secret_access_key};
use meridian_model::entities::id_prefix;
use meridian_model::{
    AccessKeyId, AccountId, EntityKind, ErrorCode, OrganizationPath, PolicyTarget, ServiceError,
    Unit,
};
use meridian_replication::Replicator;
use meridian_state::records::accounts::{
    AccountChange, ControlPolicyRecord, FULL_ACCESS, FULL_ACCESS_DOCUMENT, MembershipRecord,
    UNIT_POLICY_FORMAT, UnitPolicyRecord,
};
use meridian_state::tables::identities::IdentityTable;
use meridian_state::{IdentityChange, Op};

use crate::admin::policy_mistakes::{check_control_policy, warnings};
use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;
use crate::key_ring::log_internal;

/// The name of an account's first administrator.
const ADMINISTRATOR: &str = "admin";

impl Admin {
    pub(super) async fn create_account(&self, account: AccountId) -> Result<Response, Rejected> {
        // Such an account can have all its keys in other Regions, and so look unused in the state.
        if self.node.configured_credentials().has_configured_account(account) {
            let message = format!(
                "Account {account} is already in use: it has an access key in [[credentials]]. \
                 Choose another ID."
            );
            return Err(ServiceError::new(ErrorCode::AlreadyExists, message).into());
        }
        self.node.ensure_domain_key().await?;
        let (access_key_id, secret) = new_access_key()?;
        let name = ADMINISTRATOR.parse().expect("a valid name");
        let (user, policy, key) = self.iam.new_administrator(
            account,
            name,
            access_key_id.clone(),
            &secret.to_secret(),
        )?;
        let partition = self.node.state().partition();
        let arn = EntityKind::User.arn(partition, account, &user.path, &user.name);
        self.change_account(AccountChange::Create { user: Box::new(user), policy, key }).await?;
        let created =
            NewAccount { account_id: account, arn, access_key_id, secret_access_key: secret };
        Ok(Response::NewAccount(created))
    }

    pub(super) async fn manage_accounts(
        &self,
        request: &ManageAccounts,
    ) -> Result<Response, Rejected> {
        let (account, change) = match request.clone() {
            ManageAccounts::List(account) => {
                // An account that was changed by mistake must remain visible.
                let listed = self.node.state().identities().accounts();
                if let Some(unlisted) = account.filter(|account| !listed.contains(account)) {
                    self.require_account(unlisted)?;
                }
                return Ok(self.list_accounts(account));
            }
            ManageAccounts::JoinOrganization { account_id: account, organization_path: path } => {
                self.require_identity_home()?;
                self.require_account(account)?;
                self.require_one_parent(account, &path)?;
                (account, AccountChange::Join(MembershipRecord { account, path }))
            }
            ManageAccounts::LeaveOrganization { account_id } => {
                (account_id, AccountChange::Leave(account_id))
            }
            ManageAccounts::AttachPolicy { account_id: account, policy_name, policy_document } => {
                self.require_identity_home()?;
                self.require_account(account)?;
                check_control_policy(self.node.state().identities(), &policy_document)?;
                let document = policy_document.into();
                let policy = ControlPolicyRecord { account, name: policy_name, document };
                (account, AccountChange::AttachPolicy(policy))
            }
            ManageAccounts::DetachPolicy { account_id, policy_name } => {
                (account_id, AccountChange::DetachPolicy(account_id, policy_name))
            }
        };
        self.change_account(change).await?;
        Ok(self.list_accounts(Some(account)))
    }

    pub(super) async fn manage_units(&self, request: &ManageUnits) -> Result<Response, Rejected> {
        let (unit, change) = match request.clone() {
            ManageUnits::List(unit) => {
                self.require_unit(&unit)?;
                return Ok(self.list_units(|other| unit.includes(other)));
            }
            ManageUnits::AttachPolicy { unit, policy_name: name, policy_document } => {
                self.require_identity_home()?;
                self.require_unit(&unit)?;
                self.require_upgraded_regions()?;
                check_control_policy(self.node.state().identities(), &policy_document)?;
                let document = policy_document.into();
                let policy = UnitPolicyRecord { unit: unit.clone(), name, document };
                (unit, AccountChange::AttachUnitPolicy(policy))
            }
            ManageUnits::DetachPolicy { unit, policy_name } => {
                (unit.clone(), AccountChange::DetachUnitPolicy(unit, policy_name))
            }
        };
        self.change_account(change).await?;
        Ok(self.list_units(|other| *other == unit))
    }

    /// A path that leaves out a parent would escape the policies of that parent.
    fn require_one_parent(
        &self,
        account: AccountId,
        path: &OrganizationPath,
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        for other in state.identities().fellow_members(account, path) {
            if let Some(unit) = path.misplaced_unit(other) {
                return Err(invalid(format!(
                    "The unit {unit} already has a different parent: another account is in {other}."
                )));
            }
        }
        Ok(())
    }

    /// A policy for a mistyped ID would leave the accounts that were meant without that limit.
    fn require_unit(&self, unit: &Unit) -> Result<(), ServiceError> {
        if self.node.state().identities().units().contains_key(unit) {
            return Ok(());
        }
        let message = format!(
            "No account is in the {}. Check the ID, or add an account with `meridian account \
             join-organization` first.",
            PolicyTarget::Unit(unit.clone()).described()
        );
        Err(ServiceError::new(ErrorCode::NotFound, message))
    }

    /// An older Region can't enforce the policy, so its link would stop until it is upgraded.
    fn require_upgraded_regions(&self) -> Result<(), ServiceError> {
        let state = self.node.state();
        let links = self.node.replicator().map(Replicator::status).unwrap_or_default();
        let older = links.iter().find(|link| {
            let format = link.outgoing.peer_message_format;
            format.is_some_and(|format| format < UNIT_POLICY_FORMAT.into())
        });
        let region = match older {
            Some(link) => &link.peer,
            None if state.format() < UNIT_POLICY_FORMAT => state.region(),
            None => return Ok(()),
        };
        Err(invalid(format!(
            "Upgrade all nodes of {region} before you attach a policy to an organization or unit."
        )))
    }

    /// A setting for a mistyped ID would leave the account that was meant as it is.
    pub(super) fn require_account(&self, account: AccountId) -> Result<(), ServiceError> {
        let state = self.node.state();
        let exists = !state.lacks_administrator(account)
            || state.identities().principal_count(account) > 0
            || state.identities().access_keys_of(account, None).next().is_some()
            || state.keys_of(account, None).next().is_some()
            || self.node.configured_credentials().has_configured_account(account);
        if exists {
            return Ok(());
        }
        let message = format!(
            "Account {account} has no users, roles, access keys or KMS keys in {}. Check the ID, \
             or run `meridian account create` first.",
            state.region()
        );
        Err(ServiceError::new(ErrorCode::NotFound, message))
    }

    pub(super) fn require_identity_home(&self) -> Result<(), ServiceError> {
        let state = self.node.state();
        if let Some(regions) = state.identities().regions().filter(|it| it.home != *state.region())
        {
            let home = &regions.home;
            let message =
                format!("Send this command to a node in {home}, which is the identity home.");
            return Err(invalid(message));
        }
        Ok(())
    }

    async fn change_account(&self, change: AccountChange) -> Result<(), Rejected> {
        self.require_identity_home()?;
        let op = Op::Identity(Box::new(IdentityChange::Account(change)));
        self.node.commit_shared(op).await.map(drop)
    }

    fn list_accounts(&self, only: Option<AccountId>) -> Response {
        let state = self.node.state();
        let identities = state.identities();
        let accounts = only.map_or_else(|| identities.accounts(), |account| [account].into());
        let listing = Listing::new(identities, only.is_some());
        Response::Accounts(accounts.into_iter().map(|account| listing.account(account)).collect())
    }

    fn list_units(&self, is_wanted: impl Fn(&Unit) -> bool) -> Response {
        let state = self.node.state();
        let listing = Listing::new(state.identities(), true);
        let wanted = listing.units.keys().filter(|unit| is_wanted(unit));
        Response::Units(wanted.map(|unit| listing.unit(unit)).collect())
    }
}

fn new_access_key() -> Result<(AccessKeyId, Passphrase), ServiceError> {
    let failed = || log_internal("generating an access key");
    let id = generate_id(id_prefix::ACCESS_KEY).map_err(failed())?;
    let secret = generate_secret_access_key().map_err(failed())?;
    let secret = String::from_utf8(secret.expose().to_vec()).expect("secret access keys are ASCII");
    let secret = Passphrase::parse(secret).expect("secret access keys have 40 characters");
    Ok((id.parse().expect("generated IDs are valid"), secret))
}

/// Describes accounts and units.
struct Listing<'a> {
    identities: &'a IdentityTable,
    units: BTreeMap<Unit, usize>,
    /// True if policies come with their documents.
    is_detailed: bool,
}

impl<'a> Listing<'a> {
    fn new(identities: &'a IdentityTable, is_detailed: bool) -> Self {
        Self { identities, units: identities.units(), is_detailed }
    }

    fn account(&self, account: AccountId) -> AccountStatus {
        let identities = self.identities;
        let path = identities.organization_of(account);
        let levels = identities.control_levels(account).into_iter();
        let inherited = levels.filter_map(|(target, _)| match target {
            PolicyTarget::Unit(unit) => Some(self.unit(&unit)),
            PolicyTarget::Account(_) => None,
        });
        AccountStatus {
            account_id: account,
            alias: identities.account_alias(account).map(|row| row.alias.clone()),
            principals: identities.principal_count(account),
            organization_path: path.cloned(),
            other_members: path
                .filter(|_| self.is_detailed)
                .map(|path| identities.fellow_members(account, path).count()),
            own_unit: path
                .and_then(|path| path.units().skip(1).last())
                .filter(|unit| self.units.get(unit) == Some(&1)),
            policies: self.policies(&PolicyTarget::Account(account)),
            inherited: inherited.collect(),
        }
    }

    fn unit(&self, unit: &Unit) -> UnitStatus {
        UnitStatus {
            unit: unit.clone(),
            accounts: self.units.get(unit).copied().unwrap_or_default(),
            policies: self.policies(&PolicyTarget::Unit(unit.clone())),
        }
    }

    fn policies(&self, target: &PolicyTarget) -> Vec<ControlPolicy> {
        let attached = self.identities.control_policies(target);
        if attached.is_empty() {
            return vec![self.policy(FULL_ACCESS, FULL_ACCESS_DOCUMENT)];
        }
        attached
            .iter()
            .map(|(name, document)| self.policy(name.as_str(), document.text()))
            .collect()
    }

    fn policy(&self, name: &str, document: &str) -> ControlPolicy {
        let document = self.is_detailed.then_some(document);
        ControlPolicy {
            name: name.to_owned(),
            document: document.map(str::to_owned),
            warnings: document.map(|text| warnings(self.identities, text)).unwrap_or_default(),
        }
    }
}
