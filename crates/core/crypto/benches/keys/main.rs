//! Benchmarks of the operations with keys: signing, verifying, MACs, encryption, decryption, key
//! agreement and key generation. Each operation is compared with the corresponding function of the
//! fastest underlying library, in the same run. The run ends with a table of the ratios.
//!
//! Run: `cargo bench -p meridian-crypto --bench keys`.

mod pairs;

use std::collections::BTreeMap;
use std::hint::black_box;

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::kem::{self, ML_KEM_512, ML_KEM_768, ML_KEM_1024};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{
    KeySize, OAEP_SHA256_MGF1SHA256, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
    PrivateDecryptingKey,
};
use aws_lc_rs::signature::{self, KeyPair as _, ParsedPublicKey};
use aws_lc_rs::{agreement, hmac, rsa};
use k256::ecdsa::signature::{Signer as _, Verifier as _};
use meridian_crypto::aead::AeadKey;
use meridian_crypto::{KeyMaterial, MaterialCipher, PreparedKey, Secret};
use meridian_model::{
    EncapsulationAlgorithmSpec, EncryptionAlgorithmSpec, KeyAgreementAlgorithmSpec, KeyId,
    KeyMaterialId, KeySpec, KeyUsageType, MacAlgorithmSpec, MessageType, SigningAlgorithmSpec,
};
use pairs::Pairs;

const MESSAGE: [u8; 32] = [7; 32];

fn main() {
    let mut pairs = Pairs::new();
    for measure in [
        messages,
        rsa_signatures,
        ecdsa,
        other_signatures,
        macs,
        encryption,
        shared_secrets,
        generation,
    ] {
        measure(&mut pairs);
    }
    pairs.print();
}

fn prepared(spec: KeySpec, usage: KeyUsageType) -> PreparedKey {
    PreparedKey::new(&KeyMaterial::generate(spec).expect("random"), usage).expect("sound")
}

/// Symmetric encryption keys. This crate derives a key for each message, the library does not.
fn messages(pairs: &mut Pairs) {
    let material = Secret::random().expect("random");
    let cipher = MaterialCipher::new(
        &material,
        KeyId::multi_region([1; 16]),
        KeyMaterialId::from_bytes([2; 32]),
    );
    let context = BTreeMap::from([("purpose".to_owned(), "benchmark".to_owned())]);
    let bare = AeadKey::new(material.expose());
    for len in [32, 4096] {
        let plaintext = vec![7; len];
        let nonce = [3; 12];
        let associated_data = [0; 150];
        let sealed = bare.seal(&nonce, &associated_data, &plaintext);
        let blob = cipher.encrypt(&context, &plaintext).expect("encrypts");
        pairs.compare(
            &format!("encrypt {len} B, AES-256-GCM"),
            || bare.seal(&nonce, &associated_data, black_box(&plaintext)),
            || cipher.encrypt(&context, black_box(&plaintext)),
        );
        pairs.compare(
            &format!("decrypt {len} B, AES-256-GCM"),
            || bare.open(&nonce, &associated_data, black_box(&sealed)),
            || cipher.decrypt(black_box(&blob), &context),
        );
    }
}

/// Compares signing and verifying with a prepared key to the library functions `sign` and `verify`.
fn signatures<S, V>(
    pairs: &mut Pairs,
    (spec, algorithm): (KeySpec, SigningAlgorithmSpec),
    sign: impl FnMut() -> S,
    verify: impl FnMut() -> V,
) {
    let key = prepared(spec, KeyUsageType::SignVerify);
    let made = key.sign(algorithm, MessageType::Raw, &MESSAGE).expect("signs");
    pairs.compare(&format!("sign {spec}"), sign, || {
        key.sign(algorithm, MessageType::Raw, black_box(&MESSAGE))
    });
    pairs.compare(&format!("verify {spec}"), verify, || {
        key.verify(algorithm, MessageType::Raw, black_box(&MESSAGE), &made)
    });
}

fn rsa_signatures(pairs: &mut Pairs) {
    for (spec, size) in [
        (KeySpec::Rsa2048, KeySize::Rsa2048),
        (KeySpec::Rsa3072, KeySize::Rsa3072),
        (KeySpec::Rsa4096, KeySize::Rsa4096),
    ] {
        let key = rsa::KeyPair::generate(size).expect("random");
        let random = SystemRandom::new();
        let mut buffer = vec![0; key.public_modulus_len()];
        key.sign(&signature::RSA_PSS_SHA256, &random, &MESSAGE, &mut buffer).expect("signs");
        let made = buffer.clone();
        let public =
            ParsedPublicKey::new(&signature::RSA_PSS_2048_8192_SHA256, key.public_key().as_ref())
                .expect("sound");
        signatures(
            pairs,
            (spec, SigningAlgorithmSpec::RsassaPssSha256),
            || key.sign(&signature::RSA_PSS_SHA256, &random, black_box(&MESSAGE), &mut buffer),
            || public.verify_sig(black_box(&MESSAGE), &made),
        );
    }
}

fn ecdsa(pairs: &mut Pairs) {
    use SigningAlgorithmSpec::{EcdsaSha256, EcdsaSha384, EcdsaSha512};
    let random = SystemRandom::new();
    for (of, signing, verifying) in [
        (
            (KeySpec::EccNistP256, EcdsaSha256),
            &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
            &signature::ECDSA_P256_SHA256_ASN1,
        ),
        (
            (KeySpec::EccNistP384, EcdsaSha384),
            &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
            &signature::ECDSA_P384_SHA384_ASN1,
        ),
        (
            (KeySpec::EccNistP521, EcdsaSha512),
            &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
            &signature::ECDSA_P521_SHA512_ASN1,
        ),
    ] {
        let key = signature::EcdsaKeyPair::generate(signing).expect("random");
        let made = key.sign(&random, &MESSAGE).expect("signs");
        let public = ParsedPublicKey::new(verifying, key.public_key().as_ref()).expect("sound");
        let verify = || public.verify_sig(black_box(&MESSAGE), made.as_ref());
        signatures(pairs, of, || key.sign(&random, black_box(&MESSAGE)), verify);
    }
    let key = k256::ecdsa::SigningKey::from_slice(&[3; 32]).expect("a scalar");
    let made: k256::ecdsa::Signature = key.sign(&MESSAGE);
    let public = *key.verifying_key();
    let sign = || -> k256::ecdsa::Signature { key.sign(black_box(&MESSAGE)) };
    signatures(pairs, (KeySpec::EccSecgP256k1, EcdsaSha256), sign, || {
        public.verify(black_box(&MESSAGE), &made)
    });
}

fn other_signatures(pairs: &mut Pairs) {
    let key = signature::Ed25519KeyPair::from_seed_unchecked(&[3; 32]).expect("32 bytes");
    let made = key.sign(&MESSAGE);
    let public =
        ParsedPublicKey::new(&signature::ED25519, key.public_key().as_ref()).expect("sound");
    let verify = || public.verify_sig(black_box(&MESSAGE), made.as_ref());
    let of = (KeySpec::EccNistEdwards25519, SigningAlgorithmSpec::Ed25519Sha512);
    signatures(pairs, of, || key.sign(black_box(&MESSAGE)), verify);
    for (spec, signing, verifying) in [
        (KeySpec::MlDsa44, &signature::ML_DSA_44_SIGNING, &signature::ML_DSA_44),
        (KeySpec::MlDsa65, &signature::ML_DSA_65_SIGNING, &signature::ML_DSA_65),
        (KeySpec::MlDsa87, &signature::ML_DSA_87_SIGNING, &signature::ML_DSA_87),
    ] {
        let key = signature::PqdsaKeyPair::generate(signing).expect("random");
        let mut buffer = vec![0; signing.signature_len()];
        key.sign(&MESSAGE, &mut buffer).expect("signs");
        let made = buffer.clone();
        let public = ParsedPublicKey::new(verifying, key.public_key().as_ref()).expect("sound");
        signatures(
            pairs,
            (spec, SigningAlgorithmSpec::MlDsaShake256),
            || key.sign(black_box(&MESSAGE), &mut buffer),
            || public.verify_sig(black_box(&MESSAGE), &made),
        );
    }
}

fn macs(pairs: &mut Pairs) {
    let bare = hmac::Key::new(hmac::HMAC_SHA256, &[5; 32]);
    let key = prepared(KeySpec::Hmac256, KeyUsageType::GenerateVerifyMac);
    let algorithm = MacAlgorithmSpec::HmacSha256;
    let by_bare = hmac::sign(&bare, &MESSAGE);
    let by_ours = key.mac(algorithm, &MESSAGE).expect("its algorithm");
    let mac = || key.mac(algorithm, black_box(&MESSAGE));
    pairs.compare("make a MAC HMAC_256", || hmac::sign(&bare, black_box(&MESSAGE)), mac);
    pairs.compare(
        "verify a MAC HMAC_256",
        || hmac::verify(&bare, black_box(&MESSAGE), by_bare.as_ref()),
        || key.verify_mac(algorithm, black_box(&MESSAGE), &by_ours),
    );
}

fn encryption(pairs: &mut Pairs) {
    let private = PrivateDecryptingKey::generate(KeySize::Rsa2048).expect("random");
    let encrypter = OaepPublicEncryptingKey::new(private.public_key()).expect("sound");
    let decrypter = OaepPrivateDecryptingKey::new(private).expect("sound");
    let oaep = &OAEP_SHA256_MGF1SHA256;
    let mut buffer = vec![0; encrypter.ciphertext_size()];
    let mut plaintext = vec![0; decrypter.min_output_size()];
    encrypter.encrypt(oaep, &MESSAGE, &mut buffer, None).expect("short");
    let by_bare = buffer.clone();
    let algorithm = EncryptionAlgorithmSpec::RsaesOaepSha256;
    let key = prepared(KeySpec::Rsa2048, KeyUsageType::EncryptDecrypt);
    let by_ours = key.encrypt(algorithm, &MESSAGE).expect("short");
    pairs.compare(
        "encrypt RSA_2048",
        || encrypter.encrypt(oaep, black_box(&MESSAGE), &mut buffer, None).map(|made| made.len()),
        || key.encrypt(algorithm, black_box(&MESSAGE)),
    );
    pairs.compare(
        "decrypt RSA_2048",
        || {
            decrypter
                .decrypt(oaep, black_box(&by_bare), &mut plaintext, None)
                .map(|made| made.len())
        },
        || key.decrypt(algorithm, black_box(&by_ours)),
    );
}

fn shared_secrets(pairs: &mut Pairs) {
    let bare = agreement::PrivateKey::generate(&agreement::ECDH_P256).expect("random");
    let peer = bare.compute_public_key().expect("sound");
    let public = agreement::UnparsedPublicKey::new(&agreement::ECDH_P256, peer.as_ref());
    let key = prepared(KeySpec::EccNistP256, KeyUsageType::KeyAgreement);
    let der = key.public_key().expect("asymmetric").der().to_vec();
    pairs.compare(
        "derive ECC_NIST_P256",
        || agreement::agree(&bare, black_box(public), (), |shared| Ok(shared[0])),
        || key.derive_shared_secret(KeyAgreementAlgorithmSpec::Ecdh, black_box(&der)),
    );
    for (spec, algorithm) in [
        (KeySpec::MlKem512, &ML_KEM_512),
        (KeySpec::MlKem768, &ML_KEM_768),
        (KeySpec::MlKem1024, &ML_KEM_1024),
    ] {
        let bare = kem::DecapsulationKey::generate(algorithm).expect("random");
        let public = bare.encapsulation_key().expect("sound");
        let (by_bare, _) = public.encapsulate().expect("random");
        let key = prepared(spec, KeyUsageType::EncapsulateDecapsulate);
        let by_ours =
            key.encapsulate(EncapsulationAlgorithmSpec::MlKem).expect("random").ciphertext;
        let encapsulate = || key.encapsulate(EncapsulationAlgorithmSpec::MlKem);
        pairs.compare(&format!("encapsulate {spec}"), || public.encapsulate(), encapsulate);
        pairs.compare(
            &format!("decapsulate {spec}"),
            || bare.decapsulate(black_box(by_bare.as_ref()).into()),
            || key.decapsulate(EncapsulationAlgorithmSpec::MlKem, black_box(&by_ours)),
        );
    }
}

/// The time to find the primes of an RSA key varies widely, so the ratios for RSA are not
/// meaningful.
fn generation(pairs: &mut Pairs) {
    let mut generate = |spec: KeySpec, bare: &dyn Fn() -> usize| {
        pairs.compare(&format!("generate {spec}"), bare, || KeyMaterial::generate(spec));
    };
    generate(KeySpec::EccNistP256, &|| {
        let key = signature::EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_ASN1_SIGNING)
            .expect("random");
        key.public_key().as_ref().len()
    });
    generate(KeySpec::MlDsa65, &|| {
        let key = signature::PqdsaKeyPair::generate(&signature::ML_DSA_65_SIGNING).expect("random");
        key.public_key().as_ref().len()
    });
    for (spec, size) in [
        (KeySpec::Rsa2048, KeySize::Rsa2048),
        (KeySpec::Rsa3072, KeySize::Rsa3072),
        (KeySpec::Rsa4096, KeySize::Rsa4096),
    ] {
        generate(spec, &|| {
            let key = rsa::KeyPair::generate(size).expect("random");
            let der: Pkcs8V1Der<'_> = key.as_der().expect("sound");
            der.as_ref().len()
        });
    }
}
