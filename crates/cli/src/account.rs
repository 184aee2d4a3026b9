//! `meridian account`

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use meridian_api_types::admin::{
    AccountStatus, AdminCall, ControlPolicy, CreateAccount, ManageAccounts, ManageUnits,
    NewAccount, UnitStatus, calls,
};
use meridian_model::{AccountId, EntityName, OrganizationPath, PolicyTarget};

use meridian_state::records::accounts::{FULL_ACCESS, FULL_ACCESS_DOCUMENT};
use meridian_system::text_file;

use crate::connection::RegionConnection;
use crate::output::{Output, Table};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List accounts with their organizations and service control policies.
    List {
        /// Show only this account, organization or unit, including its policy documents.
        #[arg(value_parser = parse_target)]
        target: Option<PolicyTarget>,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Create an account and print its first administrator's credentials.
    ///
    /// The output is a profile that you can paste into ~/.aws/credentials. The secret is shown only
    /// once.
    Create(Account),
    /// Add an account to an organization, or move it to a different one.
    JoinOrganization {
        #[command(flatten)]
        account: Account,
        /// An organization ID of your choice, such as o-a1b2c3d4e5, or a path that includes
        /// organizational units, such as o-a1b2c3d4e5/r-ab12/ou-ab12-11111111.
        #[arg(value_parser = parse_organization)]
        organization: OrganizationPath,
    },
    /// Remove an account from its organization.
    LeaveOrganization(Account),
    /// Attach a service control policy to an account, an organization or a unit.
    ///
    /// The policy limits what anyone there can do. A request must be allowed at every level, from
    /// the organization down to the account. A policy with the same name is replaced, and one with
    /// a misspelled action or condition key is refused.
    AttachPolicy {
        #[command(flatten)]
        target: Target,
        /// Policy name.
        name: EntityName,
        /// File containing the policy document. Omit it for the built-in FullAWSAccess policy.
        file: Option<PathBuf>,
    },
    /// Detach a service control policy.
    DetachPolicy {
        #[command(flatten)]
        target: Target,
        /// Policy name.
        name: EntityName,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Account {
    /// The 12-digit account ID.
    #[arg(value_name = "ACCOUNT")]
    id: AccountId,
    #[command(flatten)]
    place: RegionConnection,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// An account ID, an organization ID such as o-a1b2c3d4e5, or the path of a unit, such as
    /// o-a1b2c3d4e5/r-ab12/ou-ab12-11111111.
    #[arg(value_name = "TARGET", value_parser = parse_target)]
    id: PolicyTarget,
    #[command(flatten)]
    place: RegionConnection,
}

impl Command {
    pub(crate) async fn run(self) -> Result<Output> {
        match self {
            Self::Create(Account { id, place }) => {
                let created = call_home(&place, CreateAccount { account_id: id }).await?;
                Output::new(&created, profile(&created))
            }
            Self::List { target: None, place } => list_accounts(&place, None).await,
            Self::List { target: Some(PolicyTarget::Account(id)), place } => {
                list_accounts(&place, Some(id)).await
            }
            Self::List { target: Some(PolicyTarget::Unit(unit)), place } => {
                let units = call_home(&place, ManageUnits::List(unit)).await?;
                let documents: String = units.iter().map(documents_of_unit).collect();
                Output::new(&units, unit_table(&units) + &documents)
            }
            Self::JoinOrganization { account: Account { id, place }, organization } => {
                let request = ManageAccounts::JoinOrganization {
                    account_id: id,
                    organization_path: organization,
                };
                change_account(&place, request).await
            }
            Self::LeaveOrganization(Account { id, place }) => {
                change_account(&place, ManageAccounts::LeaveOrganization { account_id: id }).await
            }
            Self::AttachPolicy { target: Target { id, place }, name: policy_name, file } => {
                let policy_document = read_policy(&policy_name, file.as_deref())?;
                match id {
                    PolicyTarget::Account(account_id) => {
                        let request = ManageAccounts::AttachPolicy {
                            account_id,
                            policy_name,
                            policy_document,
                        };
                        change_account(&place, request).await
                    }
                    PolicyTarget::Unit(unit) => {
                        let request =
                            ManageUnits::AttachPolicy { unit, policy_name, policy_document };
                        change_unit(&place, request).await
                    }
                }
            }
            Self::DetachPolicy { target: Target { id, place }, name: policy_name } => match id {
                PolicyTarget::Account(account_id) => {
                    let request = ManageAccounts::DetachPolicy { account_id, policy_name };
                    change_account(&place, request).await
                }
                PolicyTarget::Unit(unit) => {
                    change_unit(&place, ManageUnits::DetachPolicy { unit, policy_name }).await
                }
            },
        }
    }
}

async fn list_accounts(place: &RegionConnection, only: Option<AccountId>) -> Result<Output> {
    let accounts = call_home(place, ManageAccounts::List(only)).await?;
    let mut text = account_table(&accounts);
    for account in &accounts {
        text += &documents(&account.policies, "");
        text.extend(account.inherited.iter().map(documents_of_unit));
    }
    Output::new(&accounts, text)
}

async fn change_account(place: &RegionConnection, request: ManageAccounts) -> Result<Output> {
    let accounts = call_home(place, request).await?;
    let mut text = account_table(&accounts);
    for account in &accounts {
        if account.other_members == Some(0) {
            text += "\nNo other account is in this organization yet.\n";
        } else if let Some(unit) = &account.own_unit {
            let _ = writeln!(text, "\nNo other account is in the unit {unit} yet.");
        }
        text += &notes(&account.policies, "this account");
    }
    Output::new(&accounts, text)
}

async fn change_unit(place: &RegionConnection, request: ManageUnits) -> Result<Output> {
    let units = call_home(place, request).await?;
    let mut text = unit_table(&units);
    text.extend(units.iter().map(|status| notes(&status.policies, status.unit.as_str())));
    Output::new(&units, text)
}

/// Sends a request to the Region that was named, or else to the identity home if the node serves it.
pub(crate) async fn call_home<C: AdminCall>(
    place: &RegionConnection,
    call: C,
) -> Result<C::Response> {
    if place.region.is_some() {
        return place.call(call).await;
    }
    let client = place.node.client()?;
    let served = client.call(None, calls::ListRegions).await?;
    let mut home = None;
    for region in &served {
        if let Ok(status) = client.call(Some(region), calls::GetStatus).await {
            home = status.identity_home.filter(|home| served.contains(home));
            break;
        }
    }
    Ok(client.call(home.as_ref(), call).await?)
}

fn parse_organization(text: &str) -> Result<OrganizationPath, &'static str> {
    OrganizationPath::complete(text).map_err(|_| {
        "expected o- and 10 to 32 lowercase letters or digits, or a path such as \
         o-a1b2c3d4e5/r-ab12/ou-ab12-11111111"
    })
}

fn parse_target(text: &str) -> Result<PolicyTarget, &'static str> {
    text.parse().map_err(|_| {
        "expected a 12-digit account ID, an organization ID such as o-a1b2c3d4e5, or the path of a \
         unit, such as o-a1b2c3d4e5/r-ab12/ou-ab12-11111111"
    })
}

fn read_policy(name: &EntityName, file: Option<&Path>) -> Result<String> {
    let Some(file) = file else {
        ensure!(name.as_str() == FULL_ACCESS, "pass the policy file after the policy name");
        return Ok(FULL_ACCESS_DOCUMENT.to_owned());
    };
    let text = text_file::read(file, 1).with_context(|| format!("reading {}", file.display()))?;
    // The server's message can't name the file.
    serde_json::from_str::<serde_json::Value>(&text)
        .with_context(|| format!("{} is not valid JSON", file.display()))?;
    Ok(text)
}

fn profile(created: &NewAccount) -> String {
    let NewAccount { account_id, arn, access_key_id, secret_access_key } = created;
    let secret = secret_access_key.to_secret();
    let secret = String::from_utf8_lossy(secret.expose());
    format!(
        "# {arn}\n[{account_id}]\naws_access_key_id = {access_key_id}\n\
         aws_secret_access_key = {secret}\n"
    )
}

fn account_table(accounts: &[AccountStatus]) -> String {
    if accounts.is_empty() {
        return "No accounts have users, roles, an organization or policies yet.\n".to_owned();
    }
    let mut table = Table::new(["ACCOUNT", "ALIAS", "USERS AND ROLES", "ORGANIZATION", "POLICIES"]);
    for account in accounts {
        let mut policies = names(&account.policies);
        for level in &account.inherited {
            let _ = write!(policies, "; from {}: {}", level.unit, names(&level.policies));
        }
        table.add([
            account.account_id.to_string(),
            account.alias.as_deref().unwrap_or("-").to_owned(),
            account.principals.to_string(),
            account.organization_path.as_ref().map_or("-", OrganizationPath::as_str).to_owned(),
            policies,
        ]);
    }
    table.to_string()
}

fn unit_table(units: &[UnitStatus]) -> String {
    let mut table = Table::new(["ORGANIZATION OR UNIT", "ACCOUNTS", "POLICIES"]);
    for status in units {
        table.add([status.unit.to_string(), status.accounts.to_string(), names(&status.policies)]);
    }
    table.to_string()
}

fn names(policies: &[ControlPolicy]) -> String {
    policies.iter().map(|policy| policy.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn documents_of_unit(status: &UnitStatus) -> String {
    documents(&status.policies, &format!(" of {}", status.unit))
}

fn documents(policies: &[ControlPolicy], owner: &str) -> String {
    let mut text = String::new();
    for policy in policies {
        if let Some(document) = &policy.document {
            let _ = writeln!(text, "\n{}{owner}:\n{}", policy.name, document.trim_end());
        }
    }
    text
}

/// Returns warnings about the policies of `target`, which may not do what the operator expects.
fn notes(policies: &[ControlPolicy], target: &str) -> String {
    let mut text = String::new();
    for policy in policies {
        for warning in &policy.warnings {
            let _ = writeln!(text, "\nIn the policy {}, {warning}.", policy.name);
        }
    }
    let (full_access, own): (Vec<_>, Vec<_>) =
        policies.iter().partition(|policy| policy.name == FULL_ACCESS);
    let has_allow_list = own.iter().any(|it| it.document.as_deref().is_some_and(has_allow));
    if has_allow_list && !full_access.is_empty() {
        let _ = writeln!(
            text,
            "\nAllow statements won't restrict anything until you detach {FULL_ACCESS}."
        );
    }
    if !has_allow_list && full_access.is_empty() {
        let _ = writeln!(
            text,
            "\nNo policy has an Allow statement, so everyone in {target} is locked out."
        );
    }
    text
}

fn has_allow(document: &str) -> bool {
    let document: serde_json::Value = serde_json::from_str(document).unwrap_or_default();
    let statements = &document["Statement"];
    let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
    statements.iter().any(|statement| statement["Effect"] == "Allow")
}
