//! The recipient of backups, which the state of the Region holds, so that all nodes use the same.

use std::collections::BTreeSet;

use meridian_api_types::admin::{Operator, Response};
use meridian_crypto::TransportPublicKey;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::Op;
use meridian_state::records::recovery::RecoveryRecipient;

use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;

impl Admin {
    /// The choice of the recipient gives access to all keys, which the user of the socket has.
    pub(super) async fn set_recovery_key(
        &self,
        operator: &Operator,
        key: &str,
    ) -> Result<Response, Rejected> {
        if operator.source.is_some() {
            let message = "The recovery key can be replaced only through a node's admin socket.";
            return Err(ServiceError::new(ErrorCode::AccessDenied, message).into());
        }
        let key = hex::decode(key).ok().and_then(|key| TransportPublicKey::from_bytes(&key).ok());
        let key = key.ok_or_else(|| invalid("This is not a public recovery key."))?;
        let in_files = self.recovery_keys_in_files().into_iter().flatten().collect();
        self.commit_for_operator(Op::SetRecoveryRecipient(recipient(&key, in_files).into())).await
    }

    /// Reports the key in this node's file to the other nodes.
    pub fn note_recovery_key(&self, key: Option<TransportPublicKey>) {
        let fingerprint = key.as_ref().map(meridian_crypto::backup::fingerprint);
        self.node.group().change_facts(|facts| facts.recovery_key = fingerprint);
        *self.file_recovery_key.lock() = key;
    }

    /// Makes the key in the file of this node the recipient, if this node leads, all nodes have the
    /// same file, the key was never the recipient, and the change needs no approval.
    pub(crate) async fn adopt_recovery_key(&self) {
        let Some(key) = self.file_recovery_key.lock().clone() else { return };
        let state = self.node.state();
        let fingerprint = meridian_crypto::backup::fingerprint(&key);
        let is_new =
            state.takes_recovery_key_from_files() && !state.knows_recovery_key(&fingerprint);
        let is_everywhere =
            || self.recovery_keys_in_files().iter().all(|it| it.as_ref() == Some(&fingerprint));
        if is_new && self.node.is_leader() && is_everywhere() {
            let op = Op::AdoptRecoveryRecipient(recipient(&key, BTreeSet::new()).into());
            if self.node.commit(op).await.is_ok() {
                tracing::info!(fingerprint, "new backups will be encrypted to this recovery key");
            }
        }
    }

    /// Returns the fingerprint that each member has reported.
    fn recovery_keys_in_files(&self) -> Vec<Option<String>> {
        let members = self.node.group().status().members.into_iter();
        members.map(|member| member.report?.facts.recovery_key).collect()
    }
}

fn recipient(key: &TransportPublicKey, replaced: BTreeSet<String>) -> RecoveryRecipient {
    let fingerprint = meridian_crypto::backup::fingerprint(key);
    RecoveryRecipient { key: key.as_bytes().to_vec(), fingerprint, replaced }
}
