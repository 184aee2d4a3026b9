//! AES-GCM. Tokens differ in who chooses the IV, and in where they return it. PKCS#11 has no flag
//! for that, so the first encryption tries each way.
//!
//! Always true: no ciphertext with an IV of zeros leaves the agent.

use std::sync::OnceLock;

use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::ObjectHandle;
use cryptoki::session::Session;

use crate::protocol::{Fault, IV_LEN, LONG_IV_LEN, TAG_LEN, Text};

/// The content of the parameter `pIv` for an encryption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IvParameter {
    /// The random IV of the node.
    Given,
    /// Zeros, which the token replaces (AWS CloudHSM User Guide, "Supported mechanisms").
    Zeroed,
    /// Nothing; the token appends its IV to the output (Thales Luna SDK, "CKM_AES_GCM").
    Empty,
}

/// The way in which one token encrypts.
#[derive(Default)]
pub(crate) struct Gcm {
    accepted: OnceLock<IvParameter>,
}

impl Gcm {
    /// Returns the input for the decryption.
    pub(crate) fn encrypt(
        &self,
        session: &Session,
        key: ObjectHandle,
        text: &Text,
    ) -> Result<Text, Fault> {
        self.with_accepted(|parameter| {
            let mut iv = match parameter {
                IvParameter::Given => text.iv.clone(),
                IvParameter::Zeroed => vec![0; IV_LEN],
                IvParameter::Empty => Vec::new(),
            };
            let output = session.encrypt(&mechanism(&mut iv, text)?, key, &text.data)?;
            let (iv, data) = separate(iv, output, text.data.len()).ok_or(Fault::InvalidData)?;
            Ok(Text { label: text.label.clone(), iv, associated_data: text.associated_data, data })
        })
    }

    /// Calls `attempt` with the parameter that has worked before, or else with one after the other.
    fn with_accepted<T>(
        &self,
        attempt: impl Fn(IvParameter) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        if let Some(parameter) = self.accepted.get() {
            return attempt(*parameter);
        }
        let remembered = |parameter| {
            let result = attempt(parameter)?;
            self.accepted.get_or_init(|| parameter);
            Ok(result)
        };
        let first = remembered(IvParameter::Given);
        let is_refused = |result: &Result<T, Fault>| matches!(result, Err(Fault::Refused(_)));
        if !is_refused(&first) {
            return first;
        }
        let mut others = [IvParameter::Zeroed, IvParameter::Empty].into_iter().map(remembered);
        others.find(|result| !is_refused(result)).unwrap_or(first)
    }
}

pub(crate) fn decrypt(session: &Session, key: ObjectHandle, text: &Text) -> Result<Vec<u8>, Fault> {
    Ok(session.decrypt(&mechanism(&mut text.iv.clone(), text)?, key, &text.data)?)
}

fn mechanism<'a>(iv: &'a mut [u8], text: &'a Text) -> Result<Mechanism<'a>, Fault> {
    Ok(Mechanism::AesGcm(GcmParams::new(iv, &text.associated_data, 128.into())?))
}

/// Returns the IV that the token has used, and the ciphertext with its tag. Returns `None` for a
/// wrong length, and if the token has used zeros or nothing as the IV.
fn separate(
    parameter: Vec<u8>,
    mut output: Vec<u8>,
    plaintext_len: usize,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let len = plaintext_len + TAG_LEN;
    let iv = match output.len().checked_sub(len)? {
        0 => parameter,
        LONG_IV_LEN => output.split_off(len),
        _ => return None,
    };
    iv.iter().any(|byte| *byte != 0).then_some((iv, output))
}

#[cfg(test)]
mod tests {
    use super::IvParameter::{Empty, Given, Zeroed};
    use super::*;

    #[test]
    fn the_iv_is_in_the_parameter_or_after_the_tag() {
        let data = vec![1; 4 + TAG_LEN];
        let longer = |suffix: &[u8]| [&data, suffix].concat();
        for (parameter, output, iv) in [
            (vec![2; 12], data.clone(), Some(vec![2; 12])),
            (vec![2; 12], longer(&[3; 16]), Some(vec![3; 16])),
            (vec![], longer(&[3; 16]), Some(vec![3; 16])),
            (vec![0; 12], data.clone(), None),
            (vec![], data.clone(), None),
            (vec![], longer(&[0; 16]), None),
            (vec![2; 12], longer(&[3]), None),
            (vec![2; 12], data[1..].to_vec(), None),
        ] {
            assert_eq!(separate(parameter, output, 4), iv.map(|iv| (iv, data.clone())));
        }
    }

    fn accepting(accepted: &[IvParameter]) -> impl Fn(IvParameter) -> Result<IvParameter, Fault> {
        move |tried| {
            accepted.contains(&tried).then_some(tried).ok_or(Fault::Refused(format!("{tried:?}")))
        }
    }

    #[test]
    fn a_failure_of_the_token_is_not_taken_for_a_refusal() {
        let failure = || Fault::Unavailable(String::new());
        let attempt = |tried| accepting(&[Zeroed])(tried).and(Err::<(), _>(failure()));
        assert_eq!(Gcm::default().with_accepted(attempt), Err(failure()));
    }

    #[test]
    fn the_first_parameter_that_works_is_kept() {
        for parameter in [Given, Zeroed, Empty] {
            let gcm = Gcm::default();
            assert_eq!(gcm.with_accepted(accepting(&[])), Err(Fault::Refused("Given".to_owned())));
            assert_eq!(gcm.with_accepted(accepting(&[parameter, Empty])), Ok(parameter));
            assert_eq!(gcm.with_accepted(Ok), Ok(parameter));
        }
    }
}
