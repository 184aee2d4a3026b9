//! Tests of keys of every spec: supported and refused operations, encodings, and compatibility with
//! other implementations. Tests that need a process of their own are `memory` and `process`.

mod attestation;
mod cross_check;
mod encodings;
mod hierarchy;
mod hostile_input;
mod matrix;
mod sm2;
mod transport;
mod wycheproof;
mod wycheproof_asymmetric;

use std::sync::LazyLock;

use meridian_crypto::{KeyMaterial, PreparedKey, SecretBytes};
use meridian_model::{KeySpec, KeyUsageType, Partition, WireEnum};

/// Every spec.
fn specs() -> impl Iterator<Item = KeySpec> {
    KeySpec::VALUES.iter().filter_map(|text| KeySpec::from_wire(text))
}

const USAGES: [KeyUsageType; 5] = [
    KeyUsageType::SignVerify,
    KeyUsageType::EncryptDecrypt,
    KeyUsageType::GenerateVerifyMac,
    KeyUsageType::KeyAgreement,
    KeyUsageType::EncapsulateDecapsulate,
];

/// Returns material of `spec`. RSA keys are slow to generate, so all tests share one of each size.
fn material(spec: KeySpec) -> KeyMaterial {
    static RSA_2048: LazyLock<SecretBytes> = LazyLock::new(|| generated(KeySpec::Rsa2048));
    static RSA_3072: LazyLock<SecretBytes> = LazyLock::new(|| generated(KeySpec::Rsa3072));
    static RSA_4096: LazyLock<SecretBytes> = LazyLock::new(|| generated(KeySpec::Rsa4096));
    let encoded = match spec {
        KeySpec::Rsa2048 => &RSA_2048,
        KeySpec::Rsa3072 => &RSA_3072,
        KeySpec::Rsa4096 => &RSA_4096,
        KeySpec::SymmetricDefault => {
            return KeyMaterial::generate_symmetric(Partition::Aws).expect("random");
        }
        _ => return KeyMaterial::generate(spec).expect("random"),
    };
    KeyMaterial::decode(encoded).expect("own encoding")
}

fn generated(spec: KeySpec) -> SecretBytes {
    KeyMaterial::generate(spec).expect("random").encode()
}

fn prepared(spec: KeySpec, usage: KeyUsageType) -> PreparedKey {
    PreparedKey::new(&material(spec), usage).expect("sound")
}

fn bytes_of(material: &KeyMaterial) -> Vec<u8> {
    material.encode().expose().to_vec()
}
