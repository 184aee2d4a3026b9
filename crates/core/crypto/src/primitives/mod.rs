//! Building blocks without knowledge of KMS keys: secrets in memory, random numbers, ciphers, key
//! derivation and encodings.

pub mod aead;
pub(crate) mod ber;
pub(crate) mod canonical;
pub mod kdf;
pub mod labels;
#[allow(unsafe_code)] // its header says why
pub(crate) mod locked;
pub mod mac;
pub mod process;
pub mod random;
pub mod secret;
pub mod shamir;
