//! The credential report: a table of all users and their access keys, in the format of AWS.
//!
//! Each request creates it from the current state, so `GenerateCredentialReport` has nothing to do.
//! Nobody has a password, an MFA device or a certificate.
//!
//! Source: AWS IAM User Guide, "Generate credential reports for your AWS account".

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_aws_protocol::query::Members;
use meridian_model::{AccountId, ServiceError, Timestamp, UniqueId};
use meridian_state::RegionState;
use meridian_state::records::credential_usage::Credential;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_system::time_text::iso_seconds;

use crate::credential_usage::last_use::{LastUse, last_use};
use crate::iam::names::root_arn;
use crate::iam::reads::Reader;

const COLUMNS: &str = "user,arn,user_creation_time,password_enabled,password_last_used,\
    password_last_changed,password_next_rotation,mfa_active,access_key_1_active,\
    access_key_1_last_rotated,access_key_1_last_used_date,access_key_1_last_used_region,\
    access_key_1_last_used_service,access_key_2_active,access_key_2_last_rotated,\
    access_key_2_last_used_date,access_key_2_last_used_region,access_key_2_last_used_service,\
    cert_1_active,cert_1_last_rotated,cert_2_active,cert_2_last_rotated";

/// Password and MFA device of a user.
const NO_PASSWORD: &str = "false,N/A,N/A,N/A,false";

/// Both certificates of a user.
const NO_CERTIFICATES: &str = "false,N/A,false,N/A";

impl Reader<'_> {
    pub(super) fn generate_credential_report(&self) -> Result<Members, ServiceError> {
        self.allow_on_account()?;
        Ok(Members::new().text("State", "COMPLETE"))
    }

    pub(super) fn credential_report(&self) -> Result<Members, ServiceError> {
        self.allow_on_account()?;
        let now = self.authority.now;
        let report = report(&self.authority.state, self.authority.account(), now);
        Ok(Members::new()
            .text("Content", STANDARD.encode(report))
            .text("ReportFormat", "text/csv")
            .time("GeneratedTime", now))
    }
}

/// Returns the table: the root user, then the users in the order of their names.
fn report(state: &RegionState, account: AccountId, now: Timestamp) -> String {
    let identities = state.identities();
    // Accounts have no creation time.
    let first_user = identities.users(account, None).map(|user| user.created_at).min();
    let mut lines = vec![COLUMNS.to_owned()];
    let mut add = |name: &str, arn: &str, created_at: Timestamp, id: Option<&UniqueId>| {
        let [name, arn] = [name, arn].map(cell);
        let created_at = iso_seconds(created_at);
        let keys = access_keys(state, account, id, now);
        lines.push(format!("{name},{arn},{created_at},{NO_PASSWORD},{keys},{NO_CERTIFICATES}"));
    };
    add("<root_account>", &root_arn(state, account), first_user.unwrap_or(now), None);
    for user in identities.users(account, None) {
        let arn = user.arn(state.partition());
        add(user.name.as_str(), &arn, user.created_at, Some(&user.id));
    }
    lines.join("\n")
}

/// Returns the columns of both access keys of a user, or of the root user for `None`.
fn access_keys(
    state: &RegionState,
    account: AccountId,
    user: Option<&UniqueId>,
    now: Timestamp,
) -> String {
    let mut columns: Vec<String> = state
        .identities()
        .access_keys_of(account, user)
        .map(|key| {
            let is_active = key.status == AccessKeyStatus::Active;
            let credential = Credential::AccessKey(key.id.clone());
            let last = match last_use(state, &credential, key.created_at, now) {
                Some(LastUse { at, region, service }) => {
                    format!("{},{region},{service}", iso_seconds(at))
                }
                None => "N/A,N/A,N/A".to_owned(),
            };
            format!("{is_active},{},{last}", iso_seconds(key.created_at))
        })
        .collect();
    columns.resize(2, "false,N/A,N/A,N/A,N/A".to_owned());
    columns.join(",")
}

/// Returns the text as one cell (RFC 4180). Names of users can contain commas, and paths quotation
/// marks.
fn cell(text: &str) -> String {
    let text = without_formulas(text);
    if text.contains([',', '"']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

/// Puts an apostrophe wherever a spreadsheet would begin a formula. In many locales, a semicolon in
/// a path starts a new cell.
fn without_formulas(text: &str) -> String {
    let parts = text.split(';').map(|part| {
        let is_formula = part.trim_start_matches('"').starts_with(['=', '+', '-', '@']);
        if is_formula { format!("'{part}") } else { part.to_owned() }
    });
    parts.collect::<Vec<_>>().join(";")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_keeps_its_text() {
        for (text, expected) in [("alice", "alice"), ("a,b", r#""a,b""#), (r#"a",b"#, r#""a"",b""#)]
        {
            assert_eq!(cell(text), expected);
        }
    }
}
