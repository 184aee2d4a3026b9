//! The ways to wrap key material for an import, and the commands of OpenSSL for them.

use meridian_crypto::import::is_wrapping_supported;
use meridian_model::{AlgorithmSpec, KeySpec, Partition, WireEnum as _, WrappingKeySpec};

pub(super) const PUBLIC_KEY: &str = "WrappingPublicKey.bin";
pub(super) const TOKEN: &str = "ImportToken.bin";
pub(super) const PLAINTEXT: &str = "PlaintextKeyMaterial.bin";
pub(super) const WRAPPED: &str = "EncryptedKeyMaterial.bin";

/// In the order of preference.
const ALGORITHMS: [AlgorithmSpec; 5] = [
    AlgorithmSpec::RsaesOaepSha256,
    AlgorithmSpec::RsaAesKeyWrapSha256,
    AlgorithmSpec::RsaesOaepSha1,
    AlgorithmSpec::RsaAesKeyWrapSha1,
    AlgorithmSpec::Sm2pke,
];
const SPECS: [WrappingKeySpec; 4] = [
    WrappingKeySpec::Rsa4096,
    WrappingKeySpec::Rsa3072,
    WrappingKeySpec::Rsa2048,
    WrappingKeySpec::Sm2,
];

/// Returns the algorithms that can wrap the material of a key.
pub(super) fn algorithms(partition: Partition, key: KeySpec) -> Vec<AlgorithmSpec> {
    ALGORITHMS.into_iter().filter(|it| !specs(partition, key, *it).is_empty()).collect()
}

/// Returns the wrapping keys with which an algorithm can wrap the material of a key.
pub(super) fn specs(
    partition: Partition,
    key: KeySpec,
    algorithm: AlgorithmSpec,
) -> Vec<WrappingKeySpec> {
    SPECS.into_iter().filter(|it| is_wrapping_supported(partition, key, *it, algorithm)).collect()
}

/// Returns the form that the material of a key must have.
pub(super) fn form_of_material(partition: Partition, key: KeySpec) -> String {
    let hmac_bits = key.as_str().strip_prefix("HMAC_").and_then(|it| it.parse::<u16>().ok());
    let bits = if partition == Partition::AwsCn { 128 } else { 256 };
    match hmac_bits.or((key == KeySpec::SymmetricDefault).then_some(bits)) {
        Some(bits) => format!("{} bytes", bits / 8),
        None => format!("a private key for {key}, as PKCS #8 in DER"),
    }
}

/// Returns the commands that make the file [`WRAPPED`] of [`PLAINTEXT`] and [`PUBLIC_KEY`].
pub(super) fn commands(algorithm: AlgorithmSpec) -> Vec<String> {
    use AlgorithmSpec as A;
    let encrypt = format!("openssl pkeyutl -encrypt -pubin -keyform DER -inkey {PUBLIC_KEY}");
    let oaep = |hash: &str| {
        format!(
            "{encrypt} -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:{hash} \
             -pkeyopt rsa_mgf1_md:{hash}"
        )
    };
    let direct = |encrypt: &str| vec![format!("{encrypt} -in {PLAINTEXT} -out {WRAPPED}")];
    // The initial value is that of RFC 5649.
    let hybrid = |encrypt: &str| {
        vec![
            "openssl rand -out aes-key.bin 32".to_owned(),
            format!("{encrypt} -in aes-key.bin -out {WRAPPED}"),
            format!(
                "openssl enc -id-aes256-wrap-pad -iv A65959A6 \
                 -K \"$(od -An -vtx1 aes-key.bin | tr -d ' \\n')\" -in {PLAINTEXT} >> {WRAPPED}"
            ),
            "rm aes-key.bin".to_owned(),
        ]
    };
    match algorithm {
        A::RsaesOaepSha256 => direct(&oaep("sha256")),
        A::RsaesOaepSha1 => direct(&oaep("sha1")),
        A::RsaAesKeyWrapSha256 => hybrid(&oaep("sha256")),
        A::RsaAesKeyWrapSha1 => hybrid(&oaep("sha1")),
        A::Sm2pke | A::RsaesPkcs1V15 => direct(&encrypt),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_possible_ways_are_offered() {
        use AlgorithmSpec as A;
        let of_rsa = algorithms(Partition::Aws, KeySpec::Rsa2048);
        assert_eq!(of_rsa, [A::RsaAesKeyWrapSha256, A::RsaAesKeyWrapSha1]);
        let of_p521 = specs(Partition::Aws, KeySpec::EccNistP521, A::RsaesOaepSha256);
        assert_eq!(of_p521, [WrappingKeySpec::Rsa4096, WrappingKeySpec::Rsa3072]);
        assert!(algorithms(Partition::AwsCn, KeySpec::SymmetricDefault).contains(&A::Sm2pke));
        assert_eq!(form_of_material(Partition::Aws, KeySpec::Hmac384), "48 bytes");
    }
}
