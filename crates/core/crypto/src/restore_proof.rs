//! The proof that a restore has used the recovery key.
//!
//! A recovery key can't sign, so a Region seals a challenge to the public half, and the restore
//! opens it. The Region derives the challenge from its own root key, and therefore stores nothing.
//! `claim` names the restore, and an answer for one claim is useless for any other.

use crate::backup::{RecoveryKey, fingerprint};
use crate::primitives::aead::NotAuthentic;
use crate::primitives::labels;
use crate::primitives::mac::{MAC_LEN, MacKey};
use crate::{RootKey, SealedEnvelope, SecretBytes, TransportError, TransportPublicKey};

/// The content of a challenge.
pub type Answer = [u8; MAC_LEN];

impl RootKey {
    /// Returns a challenge that only the private half of `recovery_key` opens.
    ///
    /// # Errors
    /// If the key is unusable, or the random number generator fails.
    pub fn challenge_restore(
        &self,
        recovery_key: &TransportPublicKey,
        claim: &[u8],
    ) -> Result<SealedEnvelope, TransportError> {
        let answer = self.challenge_key().tag(&[fingerprint(recovery_key).as_bytes(), claim]);
        let secret = SecretBytes::init(MAC_LEN, |bytes| bytes.copy_from_slice(&answer));
        recovery_key.seal_bound(&binding(claim), &secret)
    }

    /// Returns whether `answer` is the content of that challenge.
    #[must_use]
    pub fn accepts_restore(
        &self,
        recovery_key: &TransportPublicKey,
        claim: &[u8],
        answer: &Answer,
    ) -> bool {
        self.challenge_key().verify(&[fingerprint(recovery_key).as_bytes(), claim], answer)
    }

    fn challenge_key(&self) -> MacKey {
        MacKey::new(self.derive(labels::RESTORE_CHALLENGE_KEY).as_slice())
    }
}

impl RecoveryKey {
    /// Opens the result of [`RootKey::challenge_restore`].
    ///
    /// # Errors
    /// If it was sealed to another key, for another claim, or isn't a challenge.
    pub fn answer(&self, challenge: &SealedEnvelope, claim: &[u8]) -> Result<Answer, NotAuthentic> {
        let opened = self.0.open_bound(challenge, &binding(claim)).map_err(|_| NotAuthentic)?;
        opened.expose().try_into().map_err(|_| NotAuthentic)
    }
}

/// The label keeps another Region from having the restore open the keys of a backup.
fn binding(claim: &[u8]) -> Vec<u8> {
    [labels::RESTORE_CHALLENGE, claim].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::ContentKey;

    #[test]
    fn an_answer_holds_for_one_region_recovery_key_and_claim() {
        let [root, other_root] = [(); 2].map(|()| RootKey::generate().unwrap());
        let [key, other_key] = [(); 2].map(|()| RecoveryKey::generate().unwrap());
        let challenge = root.challenge_restore(key.public(), b"one").unwrap();
        assert!(other_key.answer(&challenge, b"one").is_err());
        assert!(key.answer(&challenge, b"two").is_err());

        let answer = key.answer(&challenge, b"one").unwrap();
        assert!(root.accepts_restore(key.public(), b"one", &answer));
        assert!(!root.accepts_restore(key.public(), b"two", &answer));
        assert!(!root.accepts_restore(other_key.public(), b"one", &answer));
        assert!(!other_root.accepts_restore(key.public(), b"one", &answer));
    }

    #[test]
    fn the_keys_of_a_backup_are_not_a_challenge() {
        let key = RecoveryKey::generate().unwrap();
        let (_, sealed) = ContentKey::generate(key.public(), b"header", None).unwrap();
        assert!(key.answer(&sealed, b"header").is_err());
    }
}
