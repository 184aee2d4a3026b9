//! Slots whose key is encrypted by an AES key that never leaves a PKCS#11 token.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use meridian_crypto::random::random_bytes;
use meridian_hsm_agent::protocol::{Call, Output, Password, Text};
use meridian_key_stores::hsm::{Agent, AgentSetup, TokenPlace, find_program};
use meridian_system::private_files::FileError;
use meridian_system::text_file;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::SlotError;

/// A token, and the access to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Token {
    /// The PKCS#11 module.
    pub module: PathBuf,
    /// The label of the token.
    pub label: String,
    /// The file with the PIN of its user.
    pub pin_file: PathBuf,
    /// Environment variables of the module.
    pub environment: BTreeMap<String, String>,
}

impl Token {
    pub(crate) fn place(&self) -> TokenPlace {
        let Self { module, environment, label, .. } = self.clone();
        TokenPlace { module, environment, label }
    }
    /// Generates a key in the token. Returns its ID (8 bytes), the IV (12), and the ciphertext.
    pub(crate) async fn encrypt(&self, key: &[u8]) -> Result<Vec<u8>, SlotError> {
        let agent = self.log_in().await?;
        let id = random_bytes()?;
        let text = text(id, random_bytes()?, key);
        agent
            .call(&Call::Generate(text.label.clone(), Vec::new()))
            .await
            .map_err(SlotError::Token)?;
        match agent.call(&Call::Encrypt { text, verify: false }).await.map_err(SlotError::Token)? {
            Output::Encrypted(iv, ciphertext) => Ok([&id[..], &iv, &ciphertext].concat()),
            _ => Err(invalid_reply()),
        }
    }

    pub(crate) async fn decrypt(&self, wrapped: &[u8]) -> Result<Vec<u8>, SlotError> {
        let (id, rest) = wrapped.split_first_chunk().ok_or(SlotError::Damaged)?;
        let (iv, ciphertext) = rest.split_first_chunk().ok_or(SlotError::Damaged)?;
        let call = Call::Decrypt(text(*id, *iv, ciphertext));
        match self.log_in().await?.call(&call).await.map_err(SlotError::Token)? {
            Output::Bytes(key) => Ok(key),
            _ => Err(invalid_reply()),
        }
    }

    async fn log_in(&self) -> Result<Agent, SlotError> {
        let pin = text_file::read(&self.pin_file, 1).map(Zeroizing::new);
        let pin = pin.map_err(FileError::during("reading", &self.pin_file))?;
        let pin = Password(pin.trim_matches(['\r', '\n']).to_owned());
        let setup = AgentSetup {
            program: &find_program().map_err(|error| SlotError::Agent(error.into()))?,
            module: &self.module,
            environment: &self.environment,
            token: &self.label,
            sessions: 1,
            timeout: Duration::from_secs(10),
            may_use_last_try: false,
        };
        let agent = Agent::start_with(setup).map_err(SlotError::Token)?;
        agent.call(&Call::LogIn(pin)).await.map_err(SlotError::Token)?;
        Ok(agent)
    }
}

fn invalid_reply() -> SlotError {
    SlotError::Agent("the agent has sent an invalid reply".into())
}

fn text(id: [u8; 8], iv: [u8; 12], data: &[u8]) -> Text {
    let label = format!("meridian-seal-{}", hex::encode(id));
    Text { label, iv, associated_data: [0; 32], data: data.to_vec() }
}
