//! Slots whose key is encrypted by an AES key that never leaves a PKCS#11 token.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail};
use meridian_crypto::random::random_bytes;
use meridian_hsm_agent::protocol::{Call, Output, Password, Text};
use meridian_key_stores::hsm::{Agent, AgentSetup, find_program};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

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
    /// Generates a key in the token. Returns its ID (8 bytes), the IV (12), and the ciphertext.
    pub(crate) async fn encrypt(&self, key: &[u8]) -> Result<Vec<u8>> {
        let agent = self.log_in().await?;
        let id = random_bytes()?;
        let text = text(id, random_bytes()?, key);
        agent.call(&Call::Generate(text.label.clone(), Vec::new())).await.map_err(Error::msg)?;
        match agent.call(&Call::Encrypt { text, verify: false }).await.map_err(Error::msg)? {
            Output::Encrypted(iv, ciphertext) => Ok([&id[..], &iv, &ciphertext].concat()),
            _ => bail!("the agent has sent an invalid reply"),
        }
    }

    pub(crate) async fn decrypt(&self, wrapped: &[u8]) -> Result<Vec<u8>> {
        let (id, rest) = wrapped.split_first_chunk().context("the slot is damaged")?;
        let (iv, ciphertext) = rest.split_first_chunk().context("the slot is damaged")?;
        let call = Call::Decrypt(text(*id, *iv, ciphertext));
        match self.log_in().await?.call(&call).await.map_err(Error::msg)? {
            Output::Bytes(key) => Ok(key),
            _ => bail!("the agent has sent an invalid reply"),
        }
    }

    async fn log_in(&self) -> Result<Agent> {
        let pin = std::fs::read_to_string(&self.pin_file).map(Zeroizing::new);
        let pin = pin.with_context(|| format!("reading {}", self.pin_file.display()))?;
        let pin = Password(pin.trim_matches(['\u{feff}', '\r', '\n']).to_owned());
        let setup = AgentSetup {
            program: &find_program()?,
            module: &self.module,
            environment: &self.environment,
            token: &self.label,
            sessions: 1,
            timeout: Duration::from_secs(10),
        };
        let agent = Agent::start_with(setup).map_err(Error::msg)?;
        agent.call(&Call::LogIn(pin)).await.map_err(Error::msg)?;
        Ok(agent)
    }
}

fn text(id: [u8; 8], iv: [u8; 12], data: &[u8]) -> Text {
    let label = format!("meridian-seal-{}", hex::encode(id));
    Text { label, iv, associated_data: [0; 32], data: data.to_vec() }
}
