//! The calls of the API server.

use tonic::{Request, Response, Status};

use super::current_key::{CurrentKey, PROBE};
use super::failover::Servers;
use super::proto::key_management_service_server::KeyManagementService;
use super::proto::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
};
use super::server::Encrypted;

pub(super) struct Provider {
    pub(super) key: CurrentKey,
    pub(super) servers: Servers,
}

impl Provider {
    async fn encrypt_bytes(&self, plaintext: &[u8]) -> Result<Encrypted, Status> {
        self.key.encrypt(&self.servers, plaintext).await
    }
}

#[tonic::async_trait]
impl KeyManagementService for Provider {
    /// Encrypts and decrypts each time, so that the result covers network, permissions and key.
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let probe = self.encrypt_bytes(PROBE).await.inspect_err(log("Status", ""));
        Ok(Response::new(StatusResponse {
            version: "v2".to_owned(),
            healthz: probe.as_ref().map_or_else(Status::message, |_| "ok").to_owned(),
            key_id: probe.map(|encrypted| encrypted.key_id).unwrap_or_default(),
        }))
    }

    async fn encrypt(
        &self,
        request: Request<EncryptRequest>,
    ) -> Result<Response<EncryptResponse>, Status> {
        let EncryptRequest { plaintext, uid } = request.get_ref();
        let Encrypted { ciphertext, key_id } =
            self.encrypt_bytes(plaintext).await.inspect_err(log("Encrypt", uid))?;
        Ok(Response::new(EncryptResponse { ciphertext, key_id }))
    }

    async fn decrypt(
        &self,
        request: Request<DecryptRequest>,
    ) -> Result<Response<DecryptResponse>, Status> {
        let DecryptRequest { ciphertext, uid, key_id } = request.get_ref();
        let decrypted = self.servers.ask(|server| server.decrypt(key_id, ciphertext)).await;
        Ok(Response::new(DecryptResponse {
            plaintext: decrypted.inspect_err(log("Decrypt", uid))?,
        }))
    }
}

fn log(call: &'static str, uid: &str) -> impl Fn(&Status) {
    move |status| tracing::warn!(uid, reason = status.message(), "{call} failed")
}
