//! Logins as `kmsuser`, which is the normal user of each token, and the rotation of its password.

use std::collections::BTreeSet;

use futures::future::join_all;
use meridian_crypto::SecretBytes;
use meridian_hsm_agent::protocol::{AgentCall, Fault, Output, Password};
use meridian_model::{ConnectionErrorCodeType as Code, ServiceError};
use meridian_state::records::key_stores::HsmBackend;

use crate::Unseal;
use crate::config::HsmSection;
use crate::hsm::HsmCluster;
use crate::hsm::agent::Agent;

/// The passwords that the tokens of a cluster can have.
pub struct Passwords {
    current: SecretBytes,
    /// During a rotation: the new password, and the tokens that are known to have it.
    next: Option<(SecretBytes, BTreeSet<String>)>,
}

/// The password of a token, as far as a login shows it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenPassword {
    Current,
    Next,
    /// The user was logged in already.
    Unknown,
}

impl Passwords {
    /// Opens the passwords of a key store.
    ///
    /// # Errors
    /// Those of `unseal`.
    pub fn open(backend: &HsmBackend, unseal: Unseal<'_>) -> Result<Self, ServiceError> {
        let next = match &backend.rotation {
            Some(rotation) => Some((unseal(&rotation.password)?, rotation.tokens.clone())),
            None => None,
        };
        Ok(Self { current: unseal(&backend.password)?, next })
    }

    /// Starts an agent and logs in, with the more likely password first. Also returns the password
    /// that the token has. Only a login that somebody has requested uses the last try.
    pub(super) async fn log_in(
        &self,
        cluster: &HsmCluster,
        hsm: &HsmSection,
        is_requested: bool,
    ) -> Result<(Agent, TokenPassword), Fault> {
        let mut candidates = vec![(&self.current, TokenPassword::Current)];
        if let Some((next, tokens)) = &self.next {
            candidates
                .insert(usize::from(!tokens.contains(&hsm.token)), (next, TokenPassword::Next));
        }
        let agent = Agent::start(cluster, hsm, is_requested)?;
        for (secret, candidate) in candidates {
            match agent.call(&AgentCall::LogIn(password(secret))).await {
                Err(Fault::WrongPassword) => {}
                // The next password is first only for a token that is known to have it.
                Ok(Output::AlreadyLoggedIn) if candidate == TokenPassword::Current => {
                    return Ok((agent, TokenPassword::Unknown));
                }
                reply => return reply.map(|_| (agent, candidate)),
            }
        }
        Err(Fault::WrongPassword)
    }
}

fn password(secret: &SecretBytes) -> Password {
    Password(String::from_utf8_lossy(secret.expose()).into_owned())
}

/// Reasons why the tokens did not all get the new password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RotationError {
    /// A token has refused it, and all tokens have the former one.
    Refused,
    /// A token has refused it. These tokens have it, and absent ones may have it.
    PartlyRefused(BTreeSet<String>),
    /// A token has failed. It may have either password.
    Failed(Code),
}

/// The logins of the leader while it connects a key store.
pub struct Login<'a> {
    cluster: &'a HsmCluster,
    /// Each token that is present, its agent, and whether it has the new password.
    tokens: Vec<(&'a HsmSection, Agent, bool)>,
}

impl<'a> Login<'a> {
    /// Logs in to every token that is present.
    ///
    /// # Errors
    /// If no token is present, or one refuses the login.
    pub async fn begin(cluster: &'a HsmCluster, passwords: &Passwords) -> Result<Self, Code> {
        let hsms = &cluster.section.hsms;
        let logins = join_all(hsms.iter().map(|hsm| passwords.log_in(cluster, hsm, true))).await;
        let mut tokens = Vec::new();
        for (hsm, login) in hsms.iter().zip(logins) {
            match login.inspect_err(|fault| cluster.log(hsm, fault)) {
                Ok((agent, found)) => tokens.push((hsm, agent, found == TokenPassword::Next)),
                Err(Fault::Unavailable(_)) => {}
                Err(fault) => return Err(connection_code(&fault)),
            }
        }
        if tokens.is_empty() {
            Err(Code::InsufficientCloudhsmHsms)
        } else {
            Ok(Self { cluster, tokens })
        }
    }

    /// Gives the tokens the new password, which the state must contain already. Returns their
    /// labels if other tokens were absent, and `None` if the rotation is complete.
    ///
    /// # Errors
    /// [`RotationError`]
    pub async fn rotate(
        self,
        passwords: &Passwords,
    ) -> Result<Option<BTreeSet<String>>, RotationError> {
        let (next, _) =
            passwords.next.as_ref().ok_or(RotationError::Failed(Code::InternalError))?;
        let Self { cluster, tokens } = self;
        let change = AgentCall::ChangePassword(password(&passwords.current), password(next));
        let is_complete = tokens.len() == cluster.section.hsms.len();
        let mut rotated = Vec::new();
        let mut is_refused = false;
        for (hsm, agent, is_rotated) in tokens {
            let token = if is_rotated || is_refused {
                (agent, is_rotated)
            } else {
                change_password(cluster, hsm, agent, &change, passwords).await?
            };
            match token {
                (agent, true) => rotated.push((hsm.token.clone(), agent)),
                (_, false) => is_refused = true,
            }
        }
        let labels = rotated.iter().map(|(label, _)| label.clone()).collect();
        if !is_refused {
            return Ok((!is_complete).then_some(labels));
        }
        let undo = AgentCall::ChangePassword(password(next), password(&passwords.current));
        let undo_all = async || {
            join_all(rotated.iter().map(|(_, agent)| agent.call(&undo)))
                .await
                .iter()
                .all(Result::is_ok)
        };
        if is_complete && undo_all().await {
            Err(RotationError::Refused)
        } else {
            Err(RotationError::PartlyRefused(labels))
        }
    }
}

/// Returns an agent of the token, and whether the token has the new password now.
async fn change_password(
    cluster: &HsmCluster,
    hsm: &HsmSection,
    agent: Agent,
    change: &AgentCall,
    passwords: &Passwords,
) -> Result<(Agent, bool), RotationError> {
    let result = match agent.call(change).await.inspect_err(|fault| cluster.log(hsm, fault)) {
        Ok(_) => return Ok((agent, true)),
        Err(Fault::Unsupported(_)) => return Ok((agent, false)),
        // Some errors of PKCS #11 leave open whether the call has had its effect.
        Err(Fault::Refused(_)) => {
            drop(agent);
            passwords.log_in(cluster, hsm, false).await
        }
        Err(fault) => Err(fault),
    };
    match result.map_err(|fault| RotationError::Failed(connection_code(&fault)))? {
        (agent, TokenPassword::Current) => Ok((agent, false)),
        (agent, TokenPassword::Next) => Ok((agent, true)),
        (_, TokenPassword::Unknown) => Err(RotationError::Failed(Code::UserLoggedIn)),
    }
}

fn connection_code(fault: &Fault) -> Code {
    match fault {
        Fault::WrongPassword => Code::InvalidCredentials,
        Fault::LockedOut => Code::UserLockedOut,
        Fault::NoUser => Code::UserNotFound,
        Fault::LoggedIn => Code::UserLoggedIn,
        Fault::Unavailable(_) => Code::NetworkErrors,
        _ => Code::InternalError,
    }
}
