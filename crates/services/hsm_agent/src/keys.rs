//! AES keys in a token: generation, copies for other tokens, and encryption.
//!
//! Always true: a stored key is sensitive and not extractable. A key that other tokens get too is
//! generated as a session object, and leaves the token only wrapped with their public keys.

use std::collections::HashMap;

use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use parking_lot::Mutex;

use crate::gcm::{self, Gcm};
use crate::protocol::{
    Blocks, Fault, IV_LEN, Output, Reply, TAG_LEN, Text, WrappedKey, WrappingKey,
};

const EXPONENT: [u8; 3] = [1, 0, 1];

/// Twice the quota of keys of an account. A full cache is emptied.
const HANDLES_MAX: usize = 200_000;

/// Handles of objects in one token.
#[derive(Default)]
pub(crate) struct Keys {
    /// By label, because a search reads every object of the token.
    handles: Mutex<HashMap<String, ObjectHandle>>,
    /// The public key, and the handle of the private key.
    wrapping_pair: Mutex<Option<(WrappingKey, ObjectHandle)>>,
    gcm: Gcm,
}

impl Keys {
    /// Returns the pair that wraps keys for this token. It ends with the agent.
    pub(crate) fn wrapping_pair(
        &self,
        session: &Session,
    ) -> Result<(WrappingKey, ObjectHandle), Fault> {
        let mut pair = self.wrapping_pair.lock();
        match &*pair {
            Some(pair) => Ok(pair.clone()),
            None => Ok(pair.insert(generate_wrapping_pair(session)?).clone()),
        }
    }

    pub(crate) fn generate(&self, session: &Session, label: &str, others: &[WrappingKey]) -> Reply {
        let mut template = key_template(label, others.is_empty());
        template.push(Attribute::ValueLen(32.into()));
        let key = session.generate_key(&Mechanism::AesKeyGen, &template)?;
        if others.is_empty() {
            return Ok(Output::Generated(key.handle(), Vec::new()));
        }
        let wrapped: Result<_, _> = others.iter().map(|other| wrap(session, key, other)).collect();
        let stored = wrapped.and_then(|wrapped| {
            Ok(Output::Generated(self.store(session, label, key)?.handle(), wrapped))
        });
        session.destroy_object(key)?;
        stored
    }

    /// Stores a session key. A token without `C_CopyObject`, such as AWS CloudHSM, gets it in the
    /// same way as the other tokens.
    fn store(
        &self,
        session: &Session,
        label: &str,
        key: ObjectHandle,
    ) -> Result<ObjectHandle, Fault> {
        let lasting = [Attribute::Token(true), Attribute::Extractable(false)];
        match session.copy_object(key, &lasting).map_err(Fault::from) {
            Err(Fault::Unsupported(_)) => {
                let (own, _) = self.wrapping_pair(session)?;
                self.unwrap(session, label, &wrap(session, key, &own)?)
            }
            copied => copied,
        }
    }

    pub(crate) fn unwrap(
        &self,
        session: &Session,
        label: &str,
        wrapped: &WrappedKey,
    ) -> Result<ObjectHandle, Fault> {
        let (_, private) = self.wrapping_pair(session)?;
        let template = key_template(label, true);
        Ok(session.unwrap_key(&oaep(wrapped.uses_sha1), private, &wrapped.bytes, &template)?)
    }

    pub(crate) fn destroy(&self, session: &Session, label: &str) -> Result<(), Fault> {
        self.handles.lock().remove(label);
        Ok(search(session, label)?.into_iter().try_for_each(|key| session.destroy_object(key))?)
    }

    pub(crate) fn encrypt(&self, session: &Session, text: &Text, verify: bool) -> Reply {
        let encrypt = |key| {
            let encrypted = self.gcm.encrypt(session, key, text)?;
            if verify && gcm::decrypt(session, key, &encrypted).ok().as_ref() != Some(&text.data) {
                return Err(Fault::InvalidData);
            }
            Ok(Output::Encrypted(encrypted.iv, encrypted.data))
        };
        match self.cached(&text.label).map(encrypt) {
            None | Some(Err(Fault::Refused(_))) => encrypt(self.find(session, &text.label)?),
            Some(reply) => reply,
        }
    }

    pub(crate) fn decrypt(&self, session: &Session, text: &Text) -> Reply {
        let key = self.cached(&text.label).map_or_else(|| self.find(session, &text.label), Ok)?;
        if let Ok(bytes) = gcm::decrypt(session, key, text) {
            return Ok(Output::Bytes(bytes));
        }
        // Modules have no common code for a wrong tag; SoftHSM reports a general error. So the
        // ciphertext is blamed only if the key works for another text. This also renews the handle.
        // The test needs an IV of its own: GCM must never repeat one, and clients choose this one.
        let mut sample = Text { iv: vec![0; IV_LEN], data: vec![0; TAG_LEN], ..text.clone() };
        session.generate_random_slice(&mut sample.iv)?;
        self.encrypt(session, &sample, true)?;
        let key = self.cached(&text.label).unwrap_or(key);
        gcm::decrypt(session, key, text).map(Output::Bytes).map_err(|_| Fault::NotAuthentic)
    }

    pub(crate) fn encrypt_blocks(&self, session: &Session, blocks: &Blocks) -> Reply {
        let key = self.find(session, &blocks.label)?;
        Ok(Output::Bytes(session.encrypt(&Mechanism::AesCbc(blocks.iv), key, &blocks.data)?))
    }

    pub(crate) fn decrypt_blocks(&self, session: &Session, blocks: &Blocks) -> Reply {
        let key = self.find(session, &blocks.label)?;
        Ok(Output::Bytes(session.decrypt(&Mechanism::AesCbc(blocks.iv), key, &blocks.data)?))
    }

    fn cached(&self, label: &str) -> Option<ObjectHandle> {
        self.handles.lock().get(label).copied()
    }

    fn find(&self, session: &Session, label: &str) -> Result<ObjectHandle, Fault> {
        let key = match search(session, label)?[..] {
            [] => return Err(Fault::NoKey),
            [key] => key,
            _ => return Err(Fault::Refused(format!("several keys have the label {label}"))),
        };
        let mut handles = self.handles.lock();
        if handles.len() >= HANDLES_MAX {
            handles.clear();
        }
        handles.insert(label.to_owned(), key);
        Ok(key)
    }
}

/// Finds only private objects, because public ones can be created without the password.
fn search(session: &Session, label: &str) -> Result<Vec<ObjectHandle>, Fault> {
    Ok(session.find_objects(&[
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Label(label.into()),
    ])?)
}

fn key_template(label: &str, is_stored: bool) -> Vec<Attribute> {
    vec![
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Label(label.into()),
        Attribute::Token(is_stored),
        Attribute::Extractable(!is_stored),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::Wrap(false),
        Attribute::Unwrap(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
    ]
}

fn generate_wrapping_pair(session: &Session) -> Result<(WrappingKey, ObjectHandle), Fault> {
    let public = [
        Attribute::Token(false),
        Attribute::ModulusBits(3072.into()),
        Attribute::PublicExponent(EXPONENT.into()),
    ];
    let private = [
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Unwrap(true),
        Attribute::Decrypt(false),
        Attribute::Sign(false),
    ];
    let (public, private) =
        session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &private)?;
    match session.get_attributes(public, &[AttributeType::Modulus])?.pop() {
        Some(Attribute::Modulus(modulus)) => Ok((WrappingKey(modulus), private)),
        _ => Err(Fault::InvalidData),
    }
}

fn wrap(session: &Session, key: ObjectHandle, other: &WrappingKey) -> Result<WrappedKey, Fault> {
    let public = session.create_object(&[
        Attribute::Class(ObjectClass::PUBLIC_KEY),
        Attribute::KeyType(KeyType::RSA),
        Attribute::Token(false),
        Attribute::Wrap(true),
        Attribute::Modulus(other.0.clone()),
        Attribute::PublicExponent(EXPONENT.into()),
    ])?;
    let with = |uses_sha1| {
        session.wrap_key(&oaep(uses_sha1), public, key).map(|bytes| WrappedKey { uses_sha1, bytes })
    };
    let wrapped = with(false).or_else(|_| with(true));
    session.destroy_object(public)?;
    Ok(wrapped?)
}

fn oaep(uses_sha1: bool) -> Mechanism<'static> {
    let (hash, mask) = if uses_sha1 {
        (MechanismType::SHA1, PkcsMgfType::MGF1_SHA1)
    } else {
        (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256)
    };
    Mechanism::RsaPkcsOaep(PkcsOaepParams::new(hash, mask, PkcsOaepSource::empty()))
}
