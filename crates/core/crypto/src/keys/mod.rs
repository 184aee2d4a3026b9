//! KMS keys: their material, its sealed forms, and the operations and ciphertexts of each key spec.

pub mod algorithms;
pub(crate) mod asymmetric;
pub mod ciphertext;
pub mod data_key_pair;
pub mod export;
pub(crate) mod hmac_key;
pub mod key_errors;
pub mod material;
pub mod prepared;
pub(crate) mod private_key_pem;
pub mod public_key;
pub mod sealed;
pub mod store_ciphertext;
