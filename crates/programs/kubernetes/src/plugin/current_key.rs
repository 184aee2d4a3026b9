//! Encryption with the newest version of the key that a server has.
//!
//! A server can have an older version than another one: for a moment after a rotation, or after a
//! restore. It is used only if no other server gives a result.

use std::sync::OnceLock;

use anyhow::anyhow;
use parking_lot::{Mutex, MutexGuard};
use tonic::{Code, Status};

use super::failover::Servers;
use super::failure::{Failure, FailureKind};
use super::history::History;
use super::server::{Encrypted, Server};

/// The plaintext of checks.
pub(super) const PROBE: &[u8] = b"status";

pub(super) struct CurrentKey {
    /// The ID, ARN or alias.
    name: String,
    history: Mutex<History>,
}

impl CurrentKey {
    pub(super) fn new(name: String) -> Self {
        Self { name, history: Mutex::default() }
    }

    pub(super) async fn encrypt(
        &self,
        servers: &Servers,
        plaintext: &[u8],
    ) -> Result<Encrypted, Status> {
        let outdated = OnceLock::new();
        let result =
            servers.ask(|server| self.encrypt_at(servers, server, plaintext, &outdated)).await;
        match (result, outdated.into_inner()) {
            // A new key ID makes the API server leave material that may be lost.
            (Err(status), Some(encrypted)) if status.code() == Code::Unavailable => {
                tracing::warn!(reasons = status.message(), "using an earlier version of the key");
                Ok(self.history().fall_back(encrypted))
            }
            (result, _) => result,
        }
    }

    /// Fails if the server uses an outdated version, and puts that result into `outdated`.
    async fn encrypt_at(
        &self,
        servers: &Servers,
        server: &Server,
        plaintext: &[u8],
        outdated: &OnceLock<Encrypted>,
    ) -> Result<Encrypted, Failure> {
        let encrypted = server.encrypt(&self.name, plaintext).await?;
        let is_candidate = self.history().is_candidate(&encrypted.key_id);
        if is_candidate && self.is_behind(servers, server, &encrypted.key_id).await? {
            self.history().mark_outdated(&encrypted.key_id);
        }
        let mut history = self.history();
        if history.is_outdated(&encrypted.key_id) {
            outdated.get_or_init(|| encrypted);
            return Err(anyhow!("it has an earlier version of the key").into());
        }
        Ok(history.adopt(encrypted))
    }

    /// Returns whether `server` cannot decrypt with the current version. Key material IDs have no
    /// order, and listing them would need another permission. After a start, the versions of the
    /// other Regions replace the current one.
    async fn is_behind(
        &self,
        servers: &Servers,
        server: &Server,
        version: &str,
    ) -> Result<bool, Failure> {
        let current = self.history().current().cloned();
        let samples = match current {
            Some(current) => vec![current],
            None => {
                servers.ask_other_regions(server, |other| other.encrypt(&self.name, PROBE)).await
            }
        };
        for sample in samples.iter().filter(|sample| sample.key_id != version) {
            let Err(failure) = server.decrypt(&sample.key_id, &sample.ciphertext).await else {
                continue;
            };
            match failure.kind {
                // The alias has moved, and its former key is out of use.
                FailureKind::Forbidden => {}
                FailureKind::Refused => return Ok(true),
                FailureKind::Transient => return Err(failure),
            }
        }
        Ok(false)
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }
}
