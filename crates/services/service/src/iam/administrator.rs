//! The first administrator of an account, who creates all other users.
//!
//! The leader of the home Region creates it from the configuration, if the account has no user and
//! never had one. After that it is a normal user, and the configuration has no effect on it.

use meridian_crypto::{SecretBinding, SecretBytes};
use meridian_model::entities::id_prefix;
use meridian_model::{EntityPath, PolicyArn};
use meridian_policy::managed;
use meridian_state::records::identities::Tags;
use meridian_state::records::identity_changes::{NewAccessKey, NewUser};
use meridian_state::{IdentityChange, Op};

use crate::changes::commit::Rejected;
use crate::iam::Iam;
use crate::iam::changes::unique_id;

impl Iam {
    /// Creates the first administrator in the home Region, if the account never had a user.
    pub(crate) async fn ensure_administrator(&self) -> Result<(), Rejected> {
        let Some(first) = self.node.first_administrator() else { return Ok(()) };
        let state = self.node.state();
        if !state.owns_identities() || !state.lacks_administrator(first.account) {
            return Ok(());
        }
        let account = first.account;
        let user = unique_id(id_prefix::USER)?;
        let place = SecretBinding::AccessKey {
            account,
            user: Some(user.clone()),
            id: first.access_key_id.clone(),
        };
        let secret = SecretBytes::copy_from(first.secret.expose().as_bytes());
        let sealed = self.node.ring()?.seal_secret(&state, &place, &secret)?;
        let policy: PolicyArn = format!(
            "arn:{}:iam::aws:policy/{}",
            state.partition(),
            managed::ADMINISTRATOR_ACCESS.name
        )
        .parse()
        .expect("AWS managed policies have valid ARNs");
        tracing::info!(
            %account, user = %first.user, access_key = %first.access_key_id,
            "creating the first administrator"
        );
        let change = IdentityChange::CreateAdministrator {
            user: NewUser {
                account,
                name: first.user.clone(),
                path: EntityPath::default(),
                id: user.clone(),
                tags: Tags::new(),
                boundary: None,
            },
            policy,
            key: NewAccessKey {
                id: first.access_key_id.clone(),
                account,
                user: Some(user),
                sealed,
            },
        };
        self.node.commit(Op::Identity(Box::new(change))).await.map(drop)
    }
}
