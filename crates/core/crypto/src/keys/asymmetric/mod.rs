//! Algorithms of asymmetric keys, with one module for each family.
//!
//! Each module handles the key material of its family, and the operations with the prepared private
//! key and with the public key. [`crate::keys::prepared`] checks beforehand that a key may be used
//! with an algorithm. Its documentation lists the library for each family, and where that library
//! keeps secrets.

pub(crate) mod ed25519;
#[allow(unsafe_code)] // its header says why
mod external_mu;
pub(crate) mod ml_dsa;
pub(crate) mod ml_kem;
pub(crate) mod nist;
pub(crate) mod rsa;
pub(crate) mod secp256k1;
pub(crate) mod sm2;
