//! The things that the clients of the robustness test change and read, and their requests.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::GrantOperation;
use meridian_client::{AccessKey, Endpoint, Pool, Signer};
use meridian_ledger::ABSENT;
use meridian_model::Clock as _;
use meridian_reports::checks::MAX_STALENESS;
use meridian_system::SystemClock;
use serde_json::json;

use crate::clients::{Failure, send_request};
use crate::cluster::{Cluster, Place, REQUEST_TIMEOUT, api_address};

const PRESENT: &str = "present";
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const ACCESS_KEY_ID_LENGTH: usize = 20;
/// `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*"}}`
const USER_POLICY: &str = "%7B%22Version%22:%222012-10-17%22,%22Statement%22:%7B%22Effect%22:\
    %22Allow%22,%22Action%22:%22kms:*%22,%22Resource%22:%22*%22%7D%7D";

/// One key, and the name of the alias, grant and IAM user that belong to it.
#[derive(Clone, Debug)]
pub(super) struct Family {
    pub(super) key_id: String,
    pub(super) account: String,
    pub(super) name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    KeyState,
    KeyPolicy,
    Alias,
    Grant,
    User,
    UserPolicy,
    AccessKey,
}

impl Subject {
    pub(super) const ALL: [Self; 7] = [
        Self::KeyState,
        Self::KeyPolicy,
        Self::Alias,
        Self::Grant,
        Self::User,
        Self::UserPolicy,
        Self::AccessKey,
    ];

    /// Returns the name in the ledger.
    pub(super) fn of(self, family: &Family) -> String {
        format!("{self:?} of {} ({})", family.name, family.key_id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    PutKeyPolicy,
    CreateAlias,
    CreateGrant,
    CreateUser,
    PutUserPolicy,
    CreateAccessKey,
    RestrictKeyPolicy,
    DeleteAlias,
    RevokeGrant,
    DeleteUserPolicy,
    DeactivateAccessKey,
    DisableKey,
    ScheduleKeyDeletion,
}

impl Step {
    /// The steps that give access, in an order in which they succeed.
    pub(super) const GIVING: [Self; 6] = [
        Self::PutKeyPolicy,
        Self::CreateAlias,
        Self::CreateGrant,
        Self::CreateUser,
        Self::PutUserPolicy,
        Self::CreateAccessKey,
    ];
    /// The steps that take access away.
    pub(super) const TAKING: [Self; 7] = [
        Self::RestrictKeyPolicy,
        Self::DeleteAlias,
        Self::RevokeGrant,
        Self::DeleteUserPolicy,
        Self::DeactivateAccessKey,
        Self::DisableKey,
        Self::ScheduleKeyDeletion,
    ];

    /// Returns the subject that the step changes, and its new value.
    pub(super) const fn effect(self) -> (Subject, &'static str) {
        match self {
            Self::PutKeyPolicy => (Subject::KeyPolicy, "Generous"),
            Self::RestrictKeyPolicy => (Subject::KeyPolicy, "Strict"),
            Self::CreateAlias => (Subject::Alias, PRESENT),
            Self::DeleteAlias => (Subject::Alias, ABSENT),
            Self::CreateGrant => (Subject::Grant, PRESENT),
            Self::RevokeGrant => (Subject::Grant, ABSENT),
            Self::CreateUser => (Subject::User, PRESENT),
            Self::PutUserPolicy => (Subject::UserPolicy, PRESENT),
            Self::DeleteUserPolicy => (Subject::UserPolicy, ABSENT),
            Self::CreateAccessKey => (Subject::AccessKey, "Active"),
            Self::DeactivateAccessKey => (Subject::AccessKey, "Inactive"),
            Self::DisableKey => (Subject::KeyState, "Disabled"),
            Self::ScheduleKeyDeletion => (Subject::KeyState, "PendingDeletion"),
        }
    }
}

/// The IDs that the steps of one family have returned.
#[derive(Debug, Default)]
pub(super) struct Ids {
    grant: String,
    access_key: String,
}

/// The administrator's connections to one node.
pub(super) struct NodeClient {
    place: Place,
    kms: aws_sdk_kms::Client,
    iam: Pool,
    signer: Signer,
}

impl fmt::Display for NodeClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.fmt(f)
    }
}

impl NodeClient {
    pub(super) fn new(cluster: &Cluster, place: Place) -> Result<Self> {
        let endpoint = Endpoint::parse(&format!("http://{}", api_address(place)), None)?;
        let administrator = AccessKey {
            access_key_id: cluster.credentials().access_key_id().to_owned(),
            secret: cluster.credentials().secret_access_key().to_owned(),
            session_token: None,
        };
        Ok(Self {
            place,
            kms: cluster.client(place),
            signer: administrator.signer(place.region_name().parse()?, &endpoint)?,
            iam: Pool::new(vec![endpoint], RESPONSE_BYTES_MAX),
        })
    }

    /// Creates the key of a new family.
    pub(super) async fn create_key(&self, name: String) -> Option<Family> {
        let key = self.kms.create_key().send().await.ok()?.key_metadata?;
        Some(Family { key_id: key.key_id, account: key.aws_account_id?, name })
    }

    pub(super) async fn take(&self, step: Step, of: &Family, ids: &mut Ids) -> Result<(), Failure> {
        let Family { key_id, account, name } = of;
        let kms = &self.kms;
        let alias = format!("alias/{name}");
        let root = format!("arn:aws:iam::{account}:root");
        match step {
            Step::PutKeyPolicy | Step::RestrictKeyPolicy => {
                let statement = json!({"Sid": step.effect().1, "Effect": "Allow",
                    "Principal": {"AWS": root}, "Action": "kms:*", "Resource": "*"});
                let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
                send_request(kms.put_key_policy().key_id(key_id).policy(policy).send()).await?;
            }
            Step::CreateAlias => {
                let request = kms.create_alias().alias_name(alias).target_key_id(key_id);
                send_request(request.send()).await?;
            }
            Step::DeleteAlias => {
                send_request(kms.delete_alias().alias_name(alias).send()).await?;
            }
            Step::CreateGrant => {
                let request = kms.create_grant().key_id(key_id).grantee_principal(root);
                let created = send_request(request.operations(GrantOperation::Decrypt).send());
                ids.grant = created.await?.grant_id.unwrap_or_default();
            }
            Step::RevokeGrant => {
                send_request(kms.revoke_grant().key_id(key_id).grant_id(&ids.grant).send()).await?;
            }
            Step::DisableKey => {
                send_request(kms.disable_key().key_id(key_id).send()).await?;
            }
            Step::ScheduleKeyDeletion => {
                send_request(kms.schedule_key_deletion().key_id(key_id).send()).await?;
            }
            Step::CreateUser => drop(self.call_iam("CreateUser", name).await?),
            Step::PutUserPolicy => {
                let action = format!("PutUserPolicy&PolicyName=keys&PolicyDocument={USER_POLICY}");
                self.call_iam(&action, name).await?;
            }
            Step::DeleteUserPolicy => {
                self.call_iam("DeleteUserPolicy&PolicyName=keys", name).await?;
            }
            Step::CreateAccessKey => {
                let created = self.call_iam("CreateAccessKey", name).await?;
                let id =
                    created.find("AKIA").and_then(|at| created.get(at..at + ACCESS_KEY_ID_LENGTH));
                id.unwrap_or_default().clone_into(&mut ids.access_key);
            }
            Step::DeactivateAccessKey => {
                let id = &ids.access_key;
                self.call_iam(&format!("UpdateAccessKey&Status=Inactive&AccessKeyId={id}"), name)
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the value of a subject according to a linearizable read.
    pub(super) async fn read(&self, subject: Subject, of: &Family) -> Option<String> {
        match self.try_read(subject, of).await {
            Ok(value) => Some(value),
            Err(Failure::Refused(code)) => {
                ["NotFoundException", "404"].contains(&code.as_str()).then(|| ABSENT.to_owned())
            }
            Err(Failure::Unanswered) => None,
        }
    }

    async fn try_read(&self, subject: Subject, of: &Family) -> Result<String, Failure> {
        let Family { key_id, name, .. } = of;
        let kms = &self.kms;
        let word_in = |text: &str, words: [&'static str; 2]| {
            words.into_iter().find(|word| text.contains(word)).unwrap_or(ABSENT)
        };
        let value = match subject {
            Subject::KeyState => {
                let key = send_request(kms.describe_key().key_id(key_id).send()).await?;
                let state = key.key_metadata.and_then(|key| key.key_state);
                return state.map(|state| state.to_string()).ok_or(Failure::Unanswered);
            }
            Subject::KeyPolicy => {
                let read = send_request(kms.get_key_policy().key_id(key_id).send()).await?;
                word_in(read.policy().unwrap_or_default(), ["Generous", "Strict"])
            }
            Subject::Alias => {
                send_request(kms.describe_key().key_id(format!("alias/{name}")).send()).await?;
                PRESENT
            }
            Subject::Grant => {
                let listed = send_request(kms.list_grants().key_id(key_id).send()).await?;
                if listed.grants().is_empty() { ABSENT } else { PRESENT }
            }
            Subject::User => self.call_iam("GetUser", name).await.map(|_| PRESENT)?,
            Subject::UserPolicy => {
                self.call_iam("GetUserPolicy&PolicyName=keys", name).await.map(|_| PRESENT)?
            }
            Subject::AccessKey => {
                word_in(&self.call_iam("ListAccessKeys", name).await?, ["Inactive", "Active"])
            }
        };
        Ok(value.to_owned())
    }

    /// Returns the key state that an Encrypt shows, and how old that may be.
    pub(super) async fn encrypt(&self, of: &Family) -> Option<(String, Duration)> {
        let request = self.kms.encrypt().key_id(&of.key_id).plaintext(Blob::new("message"));
        let state = match send_request(request.send()).await {
            Ok(_) => "Enabled",
            Err(Failure::Refused(code)) if code == "DisabledException" => "Disabled",
            Err(Failure::Refused(code)) if code == "KMSInvalidStateException" => "PendingDeletion",
            Err(Failure::Refused(code)) if code == "NotFoundException" => ABSENT,
            Err(Failure::Refused(_) | Failure::Unanswered) => return None,
        };
        Some((state.to_owned(), MAX_STALENESS))
    }

    /// Returns the body of the response. The code of a refusal is its HTTP status.
    async fn call_iam(&self, action: &str, user: &str) -> Result<String, Failure> {
        let form = format!("Action={action}&UserName={user}&Version=2010-05-08");
        let request =
            self.signer.sign_for_iam(form, SystemClock.now()).map_err(|_| Failure::Unanswered)?;
        let sent =
            tokio::time::timeout(REQUEST_TIMEOUT, self.iam.relay(request, &false.into())).await;
        let response = sent.ok().and_then(Result::ok).ok_or(Failure::Unanswered)?;
        match response.status().as_u16() {
            200 => Ok(String::from_utf8_lossy(response.body()).into_owned()),
            status @ 400..500 => Err(Failure::Refused(status.to_string())),
            _ => Err(Failure::Unanswered),
        }
    }
}
