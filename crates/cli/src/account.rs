//! `meridian account`

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use meridian_api_types::admin::{
    AccountStatus, AdminCall, CreateAccount, ManageAccounts, NewAccount, calls,
};
use meridian_model::{AccountId, EntityName, OrganizationPath};
use meridian_state::records::accounts::{FULL_ACCESS, FULL_ACCESS_DOCUMENT};
use meridian_system::text_file;

use crate::connection::RegionConnection;
use crate::output::{Output, Table};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List accounts with their organizations and service control policies.
    List {
        /// Show only this account, including its policy documents.
        account: Option<AccountId>,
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
    /// Attach a service control policy, which limits what anyone in the account can do.
    ///
    /// If the account already has a policy with this name, it is replaced. A policy with a
    /// misspelled action or condition key is refused.
    AttachPolicy {
        #[command(flatten)]
        account: Account,
        /// Policy name.
        name: EntityName,
        /// File containing the policy document. Omit it for the built-in FullAWSAccess policy.
        file: Option<PathBuf>,
    },
    /// Detach a service control policy.
    DetachPolicy {
        #[command(flatten)]
        account: Account,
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

impl Command {
    pub(crate) async fn run(self) -> Result<Output> {
        let (request, place) = match self {
            Self::Create(Account { id, place }) => {
                let created = call_home(&place, CreateAccount { account_id: id }).await?;
                return Output::new(&created, profile(&created));
            }
            Self::List { account, place } => {
                let accounts = call_home(&place, ManageAccounts::List(account)).await?;
                return Output::new(&accounts, table(&accounts) + &documents(&accounts));
            }
            Self::JoinOrganization { account: Account { id, place }, organization } => (
                ManageAccounts::JoinOrganization {
                    account_id: id,
                    organization_path: organization,
                },
                place,
            ),
            Self::LeaveOrganization(Account { id, place }) => {
                (ManageAccounts::LeaveOrganization { account_id: id }, place)
            }
            Self::AttachPolicy { account: Account { id, place }, name, file } => {
                let policy_document = read_policy(&name, file.as_deref())?;
                let request = ManageAccounts::AttachPolicy {
                    account_id: id,
                    policy_name: name,
                    policy_document,
                };
                (request, place)
            }
            Self::DetachPolicy { account: Account { id, place }, name } => {
                (ManageAccounts::DetachPolicy { account_id: id, policy_name: name }, place)
            }
        };
        let accounts = call_home(&place, request).await?;
        let notes: String = accounts.iter().map(notes).collect();
        Output::new(&accounts, table(&accounts) + &notes)
    }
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

fn read_policy(name: &EntityName, file: Option<&Path>) -> Result<String> {
    let Some(file) = file else {
        ensure!(name.as_str() == FULL_ACCESS, "pass the policy file after the policy name");
        return Ok(FULL_ACCESS_DOCUMENT.to_owned());
    };
    let text = text_file::read(file, 1).with_context(|| format!("reading {}", file.display()))?;
    // The server's message is that of AWS, which has no line number.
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

fn table(accounts: &[AccountStatus]) -> String {
    if accounts.is_empty() {
        return "No accounts have users, roles, an organization or policies yet.\n".to_owned();
    }
    let mut table = Table::new(["ACCOUNT", "ALIAS", "USERS AND ROLES", "ORGANIZATION", "POLICIES"]);
    for account in accounts {
        let policies: Vec<&str> = account.policies.iter().map(|it| it.name.as_str()).collect();
        table.add([
            account.account_id.to_string(),
            account.alias.as_deref().unwrap_or("-").to_owned(),
            account.principals.to_string(),
            account.organization_path.as_ref().map_or("-", OrganizationPath::as_str).to_owned(),
            policies.join(", "),
        ]);
    }
    table.to_string()
}

fn documents(accounts: &[AccountStatus]) -> String {
    let mut text = String::new();
    for policy in accounts.iter().flat_map(|account| &account.policies) {
        if let Some(document) = &policy.document {
            let _ = writeln!(text, "\n{}:\n{}", policy.name, document.trim_end());
        }
    }
    text
}

/// Returns warnings about a change that may not do what the operator expects.
fn notes(account: &AccountStatus) -> String {
    let mut text = String::new();
    if account.other_members == Some(0) {
        text += "\nNo other account is in this organization yet.\n";
    }
    for policy in &account.policies {
        for warning in &policy.warnings {
            let _ = writeln!(text, "\nIn the policy {}, {warning}.", policy.name);
        }
    }
    let (full_access, own): (Vec<_>, Vec<_>) =
        account.policies.iter().partition(|policy| policy.name == FULL_ACCESS);
    let has_allow_list = own.iter().any(|it| it.document.as_deref().is_some_and(has_allow));
    if has_allow_list && !full_access.is_empty() {
        let _ = writeln!(
            text,
            "\nAllow statements won't restrict anything until you detach {FULL_ACCESS}."
        );
    }
    if !has_allow_list && full_access.is_empty() {
        text += "\nNo policy has an Allow statement, so everyone in this account is locked out.\n";
    }
    text
}

fn has_allow(document: &str) -> bool {
    let document: serde_json::Value = serde_json::from_str(document).unwrap_or_default();
    let statements = &document["Statement"];
    let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
    statements.iter().any(|statement| statement["Effect"] == "Allow")
}
