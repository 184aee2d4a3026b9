//! Tests of the keys with which Regions seal and sign what they send to each other.

use meridian_crypto::labels::SignatureDomain;
use meridian_crypto::{
    RegionKeyError, RegionSignatureError, RegionSigner, RegionVerifier, TransportError,
    TransportKeyPair, TransportPublicKey,
};

#[test]
fn malformed_public_keys_are_refused() {
    for bytes in [vec![], vec![0; 1215], vec![0; 1217], vec![0xff; 1216]] {
        let refused = TransportPublicKey::from_bytes(&bytes).map(|_| ());
        assert_eq!(refused, Err(TransportError::MalformedPublicKey), "{} bytes", bytes.len());
    }
    let pair = TransportKeyPair::generate().expect("random");
    let json = serde_json::to_string(pair.public()).expect("serialises");
    assert_eq!(
        &serde_json::from_str::<TransportPublicKey>(&json).expect("own text"),
        pair.public()
    );
    assert!(serde_json::from_str::<TransportPublicKey>("[1,2,3]").is_err());
}

fn signer() -> RegionSigner {
    RegionSigner::generate().expect("random")
}

#[test]
fn a_signature_is_good_for_its_purpose_message_and_region_only() {
    let other = signer();
    let signer = signer();
    let signature = signer.sign(SignatureDomain::TRANSPORT_KEY, b"message").expect("signs");
    let verify = |verifier: &RegionVerifier, domain, message: &[u8]| {
        verifier.verify(domain, message, &signature)
    };
    assert_eq!(verify(signer.verifier(), SignatureDomain::TRANSPORT_KEY, b"message"), Ok(()));
    let refused = Err(RegionSignatureError::NotAuthentic);
    assert_eq!(verify(signer.verifier(), SignatureDomain::MATERIAL_ENVELOPE, b"message"), refused);
    assert_eq!(verify(signer.verifier(), SignatureDomain::TRANSPORT_KEY, b"massage"), refused);
    assert_eq!(verify(other.verifier(), SignatureDomain::TRANSPORT_KEY, b"message"), refused);
    for at in 0..signature.len() {
        let mut damaged = signature.clone();
        damaged[at] ^= 1;
        assert_eq!(
            signer.verifier().verify(SignatureDomain::TRANSPORT_KEY, b"message", &damaged),
            refused
        );
    }
    assert_eq!(signer.verifier().verify(SignatureDomain::TRANSPORT_KEY, b"message", &[]), refused);
}

#[test]
fn keys_are_read_from_pem_and_public_keys_from_both_encodings() {
    use p256::pkcs8::{EncodePrivateKey, EncodePublicKey, LineEnding};
    let key = loop {
        let bytes = meridian_crypto::random::random_bytes::<32>().expect("random");
        if let Ok(key) = p256::SecretKey::from_slice(&bytes) {
            break key;
        }
    };
    let signer = RegionSigner::from_pkcs8_pem(&key.to_pkcs8_pem(LineEnding::LF).expect("encodes"))
        .expect("P-256");
    let spki = key.public_key().to_public_key_der().expect("encodes");
    let from_spki = RegionVerifier::from_spki_der(spki.as_bytes()).expect("P-256");
    let from_sec1 = RegionVerifier::from_sec1(&key.public_key().to_sec1_bytes()).expect("P-256");
    assert_eq!(&from_spki, signer.verifier());
    assert_eq!(&from_sec1, signer.verifier());
    assert_eq!(from_spki.spki_der(), spki.as_bytes());
    let signature = signer.sign(SignatureDomain::LINK_MESSAGE, b"m").expect("signs");
    assert_eq!(from_sec1.verify(SignatureDomain::LINK_MESSAGE, b"m", &signature), Ok(()));
    verifies_with_p256(&key, &signature);

    assert_eq!(RegionSigner::from_pkcs8_pem("no key").map(|_| ()), Err(RegionKeyError::PrivateKey));
    assert_eq!(RegionVerifier::from_spki_der(&[]), Err(RegionKeyError::PublicKey));
    for bytes in [&[][..], &[0], &[4; 65], &[2; 33]] {
        assert_eq!(
            RegionVerifier::from_sec1(bytes).map(|_| ()).is_ok(),
            bytes == [2; 33],
            "{bytes:?}"
        );
    }
}

/// Checks the signature and the signed text with a second implementation.
fn verifies_with_p256(key: &p256::SecretKey, signature: &[u8]) {
    use p256::ecdsa::signature::Verifier;
    let label = b"meridian signature: link message v1";
    let text = [&[0, 0, 0, 35][..], label, &[0, 0, 0, 1], b"m"].concat();
    let verifier = p256::ecdsa::VerifyingKey::from(key.public_key());
    verifier
        .verify(&text, &p256::ecdsa::Signature::from_slice(signature).expect("64 bytes"))
        .expect("authentic");
}
