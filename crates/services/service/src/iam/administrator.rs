//! The first administrator of an account, who creates all other users.
//!
//! The leader of the home Region creates it from the configuration, if the account has no user and
//! never had one. After that it is a normal user, and the configuration has no effect on it.

use meridian_crypto::{SecretBinding, SecretBytes};
use meridian_model::entities::id_prefix;
use meridian_model::{AccessKeyId, AccountId, EntityName, EntityPath, PolicyArn, ServiceError};
use meridian_policy::managed;
use meridian_state::records::identities::Tags;
use meridian_state::records::identity_changes::{NewAccessKey, NewUser};
use meridian_state::{IdentityChange, Op};

use crate::changes::commit::Rejected;
use crate::iam::Iam;
use crate::iam::changes::unique_id;
use crate::node::FirstAdministrator;

impl Iam {
    /// Returns the first administrator if this is the home, and the account never had a user.
    pub(crate) fn due_administrator(&self) -> Option<&FirstAdministrator> {
        let first = self.node.first_administrator()?;
        let state = self.node.state();
        (state.owns_identities() && state.lacks_administrator(first.account)).then_some(first)
    }

    pub(crate) async fn create_administrator(
        &self,
        first: &FirstAdministrator,
    ) -> Result<(), Rejected> {
        let secret = SecretBytes::copy_from(first.secret.expose().as_bytes());
        let (name, id) = (first.user.clone(), first.access_key_id.clone());
        let (user, policy, key) = self.new_administrator(first.account, name, id, &secret)?;
        tracing::info!(
            account = %first.account, user = %first.user, access_key = %first.access_key_id,
            "creating the first administrator"
        );
        let change = IdentityChange::CreateAdministrator { user, policy, key };
        self.node.commit(Op::Identity(Box::new(change))).await.map(drop)
    }

    /// Returns a user, the policy that makes it an administrator, and its sealed access key.
    pub(crate) fn new_administrator(
        &self,
        account: AccountId,
        name: EntityName,
        id: AccessKeyId,
        secret: &SecretBytes,
    ) -> Result<(NewUser, PolicyArn, NewAccessKey), ServiceError> {
        let state = self.node.state();
        let user = NewUser {
            account,
            name,
            path: EntityPath::default(),
            id: unique_id(id_prefix::USER)?,
            tags: Tags::new(),
            boundary: None,
        };
        let owner = Some(user.id.clone());
        let place = SecretBinding::AccessKey { account, user: owner.clone(), id: id.clone() };
        let sealed = self.node.ring()?.seal_secret(&state, &place, secret)?;
        let policy_name = managed::ADMINISTRATOR_ACCESS.name;
        let policy = format!("arn:{}:iam::aws:policy/{policy_name}", state.partition());
        let policy = policy.parse().expect("AWS managed policies have valid ARNs");
        Ok((user, policy, NewAccessKey { id, account, user: owner, sealed }))
    }
}
