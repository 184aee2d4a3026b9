//! The publicly known access keys of local clusters.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::entities::id_prefix;
use meridian_model::{AccountId, Partition, Region};

use super::{
    AccessKey, ClaimedCredentials, CredentialFault, CredentialStore, EmulatorKeys, SecretAccessKey,
    is_service_principal,
};
use crate::caller::{Caller, CallerSource, ServiceCall};

/// The credentials of dev mode. All of them have the secret `test`.
///
/// | access key | caller |
/// |---|---|
/// | `test` | an administrator, by default of account 000000000000 |
/// | twelve digits | the root user of this account |
/// | one of these two, then `@s3.amazonaws.com` | the same caller, through S3 or another service |
/// | `s3.amazonaws.com` | S3 or another service, which can call on behalf of users and roles |
///
/// Do not use them outside dev mode: they are publicly known, and principals with the same secret
/// can impersonate each other. Signatures are verified nevertheless.
#[derive(Debug)]
pub struct DevCredentials {
    secret: SecretAccessKey,
    administrators: BTreeMap<Partition, Arc<Caller>>,
    made_up: MadeUpKeys,
    emulator_keys: Arc<EmulatorKeys>,
}

/// The treatment of unknown access keys that cannot have been issued, such as `foo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MadeUpKeys {
    /// They are unknown. Another store may know them.
    Unknown,
    /// They are refused with advice for users of `meridian dev`.
    Explained,
    /// They belong to the administrator, and so do an emulator's credentials. Their secrets, and
    /// those of the known keys, are ignored.
    Accepted,
}

/// The default account of the administrator in dev mode.
pub const DEV_ACCOUNT: &str = "000000000000";

/// Access key id and secret of the administrator in dev mode.
pub const DEV_ACCESS_KEY: &str = "test";

/// Unique id of the administrator in dev mode, in the form of a user's: `AIDA` and 17 characters of
/// base32.
const DEV_PRINCIPAL_ID: &str = "AIDAMERIDIANDEVADMINS";

impl DevCredentials {
    /// Creates the publicly known credentials. Only dev mode may call this.
    #[must_use]
    pub fn danger_well_known() -> Self {
        Self::danger_of_account(DEV_ACCOUNT.parse().expect("twelve digits"), MadeUpKeys::Unknown)
    }

    /// Creates the publicly known credentials, with an administrator of `account`.
    #[must_use]
    pub fn danger_of_account(account: AccountId, made_up: MadeUpKeys) -> Self {
        let administrator = |partition| {
            let user =
                Caller::user(partition, account, "administrator", DEV_PRINCIPAL_ID, DEV_ACCESS_KEY);
            Arc::new(Caller { source: CallerSource::Configuration, ..user })
        };
        let partitions = [Partition::Aws, Partition::AwsCn, Partition::AwsUsGov];
        let administrators =
            partitions.into_iter().map(|partition| (partition, administrator(partition))).collect();
        let emulator_keys = Arc::default();
        Self { secret: DEV_ACCESS_KEY.into(), administrators, made_up, emulator_keys }
    }

    /// Returns the list of the emulator's access keys, which count like made-up ones.
    #[must_use]
    pub fn emulator_keys(&self) -> Arc<EmulatorKeys> {
        Arc::clone(&self.emulator_keys)
    }

    /// Returns the administrator or a root user.
    fn account_caller(
        &self,
        partition: Partition,
        id: &str,
    ) -> Result<Arc<Caller>, CredentialFault> {
        if id == DEV_ACCESS_KEY {
            return Ok(Arc::clone(&self.administrators[&partition]));
        }
        let account = id.parse().map_err(|_| CredentialFault::Unrecognized)?;
        let root = Caller::root(partition, account, id);
        Ok(Arc::new(Caller { source: CallerSource::Configuration, ..root }))
    }

    /// In dev mode, every account exists in every partition, with the same ID. Otherwise, an
    /// account belongs to one partition.
    fn caller(&self, claimed: ClaimedCredentials<'_>) -> Result<Arc<Caller>, CredentialFault> {
        let partition = claimed.region.aws_partition();
        let id = claimed.access_key_id;
        Ok(match id.split_once('@') {
            None if is_service_principal(id) => {
                Arc::new(Caller::service(self.administrators[&partition].account, id, id))
            }
            None => self.account_caller(partition, id)?,
            Some((direct, service)) if is_service_principal(service) => {
                let direct = self.account_caller(partition, direct)?;
                let service_call = Some(ServiceCall::by(service));
                let access_key_id = id.to_owned();
                Arc::new(Caller { access_key_id, service_call, ..Caller::clone(&direct) })
            }
            Some(_) => return Err(CredentialFault::Unrecognized),
        })
    }
}

impl CredentialStore for DevCredentials {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        if claimed.session_token.is_some() {
            return Err(CredentialFault::Unrecognized);
        }
        let is_explained =
            self.made_up == MadeUpKeys::Explained && !looks_issued(claimed.access_key_id);
        match self.caller(claimed) {
            Ok(caller) => Ok(AccessKey { secret: self.secret.clone(), caller }),
            Err(_) if is_explained => Err(CredentialFault::MadeUp),
            Err(fault) => Err(fault),
        }
    }

    fn has_configured_user(&self, arn: &str) -> bool {
        self.administrators.values().any(|administrator| administrator.arn == arn)
    }

    fn has_configured_account(&self, account: AccountId) -> bool {
        self.administrators.values().any(|administrator| administrator.account == account)
    }

    fn danger_accepts_unknown_names(&self) -> bool {
        self.made_up == MadeUpKeys::Accepted
    }

    fn danger_unverified_caller(&self, claimed: ClaimedCredentials<'_>) -> Option<Arc<Caller>> {
        if self.made_up != MadeUpKeys::Accepted {
            return None;
        }
        let administrator = &self.administrators[&claimed.region.aws_partition()];
        let made_up = || (!looks_issued(claimed.access_key_id)).then(|| Arc::clone(administrator));
        let of_emulator = || self.emulator_keys.caller(claimed, administrator);
        self.caller(claimed).ok().or_else(of_emulator).or_else(made_up)
    }

    fn principal_for_service(
        &self,
        _: &Caller,
        _: &str,
        _: &Region,
    ) -> Result<Caller, CredentialFault> {
        Err(CredentialFault::Unrecognized)
    }
}

/// Returns whether IAM or STS can have issued an access key. The examples of AWS end in `EXAMPLE`.
fn looks_issued(id: &str) -> bool {
    let prefixes = [id_prefix::ACCESS_KEY, id_prefix::TEMPORARY_ACCESS_KEY];
    id.len() == 20 && prefixes.iter().any(|it| id.starts_with(it)) && !id.ends_with("EXAMPLE")
}
