//! Credentials of identities: the access keys in the state of this Region, and session tokens.
//!
//! | module | content |
//! |---|---|
//! | [`lookup`] | the access key that a request must be signed with |
//! | [`cache`] | decrypted keys, with the rows that they were decrypted from |
//! | [`sessions`] | temporary credentials and their tokens |
//! | [`console`] | sessions of the console |
//! | [`callers`] | the owners of access keys as callers, and whether they are still valid |
//!
//! A cached key is only used while the state still has the row that it was decrypted from. A node
//! therefore refuses a deleted or inactive access key as soon as it has applied the change.
//!
//! Temporary access keys are not stored in the state, because the session token names their holder.
//! They are valid as long as this user or role exists.

pub(crate) mod cache;
pub(crate) mod callers;
pub(crate) mod console;
pub(crate) mod lookup;
pub(crate) mod sessions;
#[cfg(test)]
mod tests;

pub use callers::check_current;
pub(crate) use callers::represented_caller;
use meridian_aws_protocol::sigv4::SecretAccessKey;
use meridian_crypto::SecretBytes;
use meridian_identity::CredentialFault;
pub use sessions::{SessionGrant, SessionHolder, TemporaryCredentials};

fn secret_text(secret: &SecretBytes) -> Result<SecretAccessKey, CredentialFault> {
    std::str::from_utf8(secret.expose())
        .map(SecretAccessKey::from)
        .map_err(|_| CredentialFault::Unavailable)
}
