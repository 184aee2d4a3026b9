//! This Region's part in the automatic admission of another one: it challenges the restore, and
//! later checks everything that it can without believing the restored Region.

use bytes::Bytes;
use meridian_crypto::{SealedEnvelope, TransportPublicKey};
use meridian_model::{ErrorCode, Region, ServiceError};
use meridian_state::RegionState;
use meridian_state::records::groups::GroupId;
use meridian_state::records::restore_proofs::{AdmissionPath, RestoreClaim, RestoreProof};

use crate::admin::relay::{Question, decode_answer, encode_question};
use crate::admin::{Admin, invalid};

/// Returns the request with which a restore asks another Region for a challenge.
#[must_use]
pub fn challenge_request(claim: RestoreClaim) -> Bytes {
    encode_question(&Question::Challenge(claim))
}

/// Reads the response of `from` to that request.
///
/// # Errors
/// If that Region has refused.
pub fn challenge_in(response: &[u8], from: &Region) -> Result<SealedEnvelope, ServiceError> {
    let json = decode_answer(response, from)?;
    let (encapsulated_key, ciphertext) =
        serde_json::from_slice(&json).map_err(|_| ServiceError::internal())?;
    Ok(SealedEnvelope { encapsulated_key, ciphertext })
}

impl Admin {
    /// Anyone with a certificate of `restored` may ask, because only the recovery key opens it.
    pub(super) fn challenge(
        &self,
        restored: &Region,
        claim: RestoreClaim,
    ) -> Result<Vec<u8>, ServiceError> {
        let state = self.node.state();
        require_accepted_data(&state, restored, claim)?;
        let root_key = self.node.ring()?.root_key_for_backup();
        let text = claim.text(restored, state.region());
        let sealed = root_key.challenge_restore(&stored_recovery_key(&state)?, &text);
        let sealed = sealed.map_err(|_| ServiceError::internal())?;
        serde_json::to_vec(&(sealed.encapsulated_key, sealed.ciphertext))
            .map_err(|_| ServiceError::internal())
    }

    /// Checks that `group` may be admitted without an operator.
    pub(super) async fn check_restore_proof(
        &self,
        restored: &Region,
        group: GroupId,
        RestoreProof { claim, answer }: &RestoreProof,
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        let root_key = self.node.ring()?.root_key_for_backup();
        let text = claim.text(restored, state.region());
        if claim.group != group
            || !root_key.accepts_restore(&stored_recovery_key(&state)?, &text, answer)
        {
            let message = "The restore hasn't proven that it used the current recovery key.";
            return Err(ServiceError::new(ErrorCode::AccessDenied, message));
        }
        require_accepted_data(&state, restored, *claim)?;
        // Even a single old node, which has no link, may have changes that the backup lacks.
        if self.links()?.running_groups_of(restored).await.iter().any(|other| *other != group) {
            return Err(invalid(format!("A node in {restored} is running with other data.")));
        }
        Ok(())
    }

    /// Sets why the last attempt at this Region's own automatic admission has failed.
    pub fn note_admission_obstacle(&self, obstacle: Option<String>) {
        *self.admission_obstacle.lock() = obstacle;
    }

    /// Returns why this Region hasn't been admitted automatically.
    pub(super) fn admission_obstacle(&self, state: &RegionState) -> Option<String> {
        Some(match state.admission_path()? {
            AdmissionPath::Manual(reason) => reason.clone(),
            AdmissionPath::Automatic(_) => {
                let obstacle = self.admission_obstacle.lock().clone();
                obstacle.unwrap_or_else(|| "the checks take a few seconds".to_owned())
            }
        })
    }
}

/// The backup of any other group may lack everything that the accepted one has done.
fn require_accepted_data(
    state: &RegionState,
    restored: &Region,
    claim: RestoreClaim,
) -> Result<(), ServiceError> {
    if state.peer_group(restored).is_some_and(|accepted| accepted.group == claim.former) {
        return Ok(());
    }
    Err(invalid("The backup isn't from the nodes that it was last linked with."))
}

/// The key in a node's file doesn't count, because changing that needs no approval.
fn stored_recovery_key(state: &RegionState) -> Result<TransportPublicKey, ServiceError> {
    let stored = state.recovery_recipient();
    let key = stored.and_then(|stored| TransportPublicKey::from_bytes(&stored.key).ok());
    key.ok_or_else(|| invalid("It has no recovery key."))
}
