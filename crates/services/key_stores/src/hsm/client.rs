//! Requests to the HSMs of a connected key store. Any HSM that has the key can execute a request.

use std::cmp::Reverse;
use std::sync::Arc;

use futures::future::join_all;
use meridian_crypto::{SecretBytes, random};
use meridian_hsm_agent::protocol::{AgentCall, Fault, IV_LEN, LONG_IV_LEN, Output, TAG_LEN, Text};
use meridian_model::ServiceError;
use meridian_model::key_stores::{BackingKeyUse, BackingKeys, Encrypted, Pending};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::config::HsmSection;
use crate::hsm::agent::Agent;
use crate::hsm::supervisor::{Status, Supervisor};
use crate::hsm::{HsmCluster, Passwords, service_error, unreachable_cluster};
use crate::metrics::StoreMetrics;

/// The client of one key store.
pub struct HsmClient {
    pub(crate) cluster: Arc<HsmCluster>,
    hsms: Vec<Hsm>,
}

struct Hsm {
    section: HsmSection,
    status: watch::Receiver<Status>,
}

impl Hsm {
    /// Returns `None` if the HSM is not active.
    fn free_sessions(&self) -> Option<usize> {
        self.status.borrow().as_ref()?.as_ref().ok().map(|agent| agent.free_sessions())
    }

    /// Waits only for the first login.
    async fn agent(&self) -> Result<Arc<Agent>, Fault> {
        let mut status = self.status.clone();
        let known = status.wait_for(Option::is_some).await.ok().and_then(|known| known.clone());
        known.unwrap_or_else(|| Err(Fault::Unavailable("the node is stopping".to_owned())))
    }

    /// Makes a call. `read` returns `None` for a result that is not valid.
    async fn call<T>(
        &self,
        call: &AgentCall,
        read: impl Fn(Output) -> Option<T>,
    ) -> Result<T, Fault> {
        read(self.agent().await?.call(call).await?).ok_or(Fault::InvalidData)
    }
}

impl HsmClient {
    /// Starts an agent for each token. They run as long as `tasks`.
    pub(crate) fn start(
        cluster: Arc<HsmCluster>,
        passwords: Passwords,
        metrics: &Arc<StoreMetrics>,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let passwords = Arc::new(passwords);
        let supervise = |hsm: &HsmSection| {
            let (sender, status) = watch::channel(None);
            let supervisor = Supervisor {
                cluster: Arc::clone(&cluster),
                hsm: hsm.clone(),
                passwords: Arc::clone(&passwords),
                metrics: Arc::clone(metrics),
                status: sender,
            };
            tasks.spawn(supervisor.run());
            Hsm { section: hsm.clone(), status }
        };
        Self { hsms: cluster.section.hsms.iter().map(supervise).collect(), cluster }
    }

    /// Returns the label of each token, and whether it is active.
    pub(crate) fn states(&self) -> impl Iterator<Item = (&str, bool)> {
        self.hsms.iter().map(|hsm| (hsm.section.token.as_str(), hsm.free_sessions().is_some()))
    }

    /// Returns random bytes of an HSM.
    ///
    /// # Errors
    /// Those of cryptographic operations.
    pub async fn random(&self, len: u32) -> Result<SecretBytes, ServiceError> {
        let read = |output| bytes(output, len as usize);
        self.call_any(&AgentCall::Random(len), read).await.map(SecretBytes::take)
    }

    /// Creates a key in all active HSMs. Returns its handle in the first one.
    ///
    /// # Errors
    /// If HSMs in fewer than two zones are active, or one of them fails. The key is then removed
    /// from those that work.
    pub async fn create_key(&self, label: &str) -> Result<u64, ServiceError> {
        let checks = join_all(self.hsms.iter().map(|hsm| hsm.call(&AgentCall::Check, Some))).await;
        let mut active = Vec::new();
        for (hsm, check) in self.hsms.iter().zip(checks) {
            match check {
                Ok(_) => active.push(hsm),
                Err(busy @ Fault::NoSession) => return Err(service_error(&busy)),
                Err(_) => {}
            }
        }
        self.cluster.require_two_zones(active.iter().map(|hsm| &hsm.section))?;
        let test = Text {
            label: label.to_owned(),
            iv: new_iv()?,
            associated_data: [1; 32],
            data: vec![2; 32],
        };
        let created = self.generate(active[0], &active[1..], &test).await;
        if created.is_err() {
            self.destroy_key(label).await;
        }
        created.map_err(|fault| match fault {
            Fault::NotAuthentic => ServiceError::corrupted_by_hsm(),
            fault => service_error(&fault),
        })
    }

    /// Generates the key in `first`, copies it to `others`, and tests that all have the same key.
    async fn generate(&self, first: &Hsm, others: &[&Hsm], test: &Text) -> Result<u64, Fault> {
        let mut wrapping_keys = Vec::new();
        for hsm in others {
            let read =
                |output| if let Output::WrappingKey(key) = output { Some(key) } else { None };
            wrapping_keys.push(self.call(hsm, &AgentCall::WrappingKey, read).await?);
        }
        let read = |output| match output {
            Output::Generated(handle, copies) if copies.len() == others.len() => {
                Some((handle, copies))
            }
            _ => None,
        };
        let generate = AgentCall::Generate(test.label.clone(), wrapping_keys);
        let (handle, copies) = self.call(first, &generate, read).await?;
        let encrypt = AgentCall::Encrypt { text: test.clone(), verify: true };
        let len = test.data.len();
        let (iv, data) = self.call(first, &encrypt, |output| ciphertext(output, len)).await?;
        let decrypt = AgentCall::Decrypt(Text { iv, data, ..test.clone() });
        for (hsm, copy) in others.iter().zip(copies) {
            self.call(hsm, &AgentCall::Unwrap(test.label.clone(), copy), Some).await?;
            let read = |output| bytes(output, len).filter(|plaintext| *plaintext == test.data);
            self.call(hsm, &decrypt, read).await?;
        }
        Ok(handle)
    }

    /// Destroys a key in all active HSMs. Returns whether no HSM has it any more.
    pub async fn destroy_key(&self, label: &str) -> bool {
        let call = AgentCall::Destroy(label.to_owned());
        let replies = join_all(self.hsms.iter().map(|hsm| self.call(hsm, &call, Some))).await;
        !replies.is_empty() && replies.iter().all(Result::is_ok)
    }

    /// Logs the faults that neither a client can cause nor the supervisor sees.
    async fn call<T>(
        &self,
        hsm: &Hsm,
        call: &AgentCall,
        read: impl Fn(Output) -> Option<T>,
    ) -> Result<T, Fault> {
        let result = hsm.call(call, read).await;
        if let Err(fault @ (Fault::Refused(_) | Fault::Unsupported(_) | Fault::InvalidData)) =
            &result
            && hsm.free_sessions().is_some()
        {
            self.cluster.log(&hsm.section, fault);
        }
        result
    }

    /// Tries one HSM after the other, the least busy one first.
    async fn call_any<T>(
        &self,
        call: &AgentCall,
        read: impl Fn(Output) -> Option<T>,
    ) -> Result<T, ServiceError> {
        let mut hsms: Vec<&Hsm> = self.hsms.iter().collect();
        hsms.sort_by_cached_key(|hsm| Reverse(hsm.free_sessions()));
        let mut faults = Vec::new();
        for hsm in hsms {
            match self.call(hsm, call, &read).await {
                Ok(result) => return Ok(result),
                Err(fault) => faults.push(fault),
            }
        }
        // A missing key is reported last, because an HSM that has failed may have it.
        let decisive = faults.iter().min_by_key(|fault| match fault {
            Fault::NotAuthentic => 0,
            Fault::NoKey => 2,
            _ => 1,
        });
        Err(decisive.map_or_else(unreachable_cluster, service_error))
    }
}

impl BackingKeys for HsmClient {
    fn encrypt(&self, usage: BackingKeyUse, data: Vec<u8>) -> Pending<'_, Encrypted> {
        Box::pin(async move {
            let (len, associated_data) = (data.len(), usage.associated_data);
            let text = Text { label: usage.key, iv: new_iv()?, associated_data, data };
            let verify = self.cluster.section.verify_ciphertexts.unwrap_or(true);
            let call = AgentCall::Encrypt { text, verify };
            let (iv, mut ciphertext) =
                self.call_any(&call, |output| ciphertext(output, len)).await?;
            let tag = ciphertext.split_off(len);
            Ok(Encrypted { iv, metadata: Vec::new(), tag, ciphertext })
        })
    }

    fn decrypt(&self, usage: BackingKeyUse, encrypted: Encrypted) -> Pending<'_, Vec<u8>> {
        Box::pin(async move {
            let Encrypted { iv, metadata, tag, ciphertext } = encrypted;
            if !is_iv(&iv) || !metadata.is_empty() {
                return Err(ServiceError::invalid_ciphertext());
            }
            let (len, associated_data) = (ciphertext.len(), usage.associated_data);
            let text =
                Text { label: usage.key, iv, associated_data, data: [ciphertext, tag].concat() };
            self.call_any(&AgentCall::Decrypt(text), |output| bytes(output, len)).await
        })
    }
}

fn new_iv() -> Result<Vec<u8>, ServiceError> {
    random::random_bytes::<IV_LEN>().map(Vec::from).map_err(|_| ServiceError::internal())
}

const fn is_iv(bytes: &[u8]) -> bool {
    matches!(bytes.len(), IV_LEN | LONG_IV_LEN)
}

fn bytes(output: Output, len: usize) -> Option<Vec<u8>> {
    match output {
        Output::Bytes(bytes) if bytes.len() == len => Some(bytes),
        _ => None,
    }
}

fn ciphertext(output: Output, plaintext_len: usize) -> Option<(Vec<u8>, Vec<u8>)> {
    match output {
        Output::Encrypted(iv, data) if is_iv(&iv) && data.len() == plaintext_len + TAG_LEN => {
            Some((iv, data))
        }
        _ => None,
    }
}
