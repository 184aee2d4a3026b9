//! Tests of the parsers of this crate with hostile input: ciphertexts, keys in DER, signatures,
//! encapsulations and sealed forms.
//!
//! Each test starts from valid inputs. Most of them, and the keys for them, are files of the
//! corpus, so that a seed reproduces a whole run. Add every input that causes a failure to the
//! corpus. Tokens, envelopes and sealed forms are generated in each run. The keys in the corpus
//! protect nothing. `UPDATE_CORPUS=1` creates missing files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meridian_crypto::algorithms::usages;
use meridian_crypto::{
    CiphertextHeader, DataKeyPair, DomainKey, ImportParameters, ImportToken, KeyMaterial,
    MaterialBinding, MaterialCipher, PreparedKey, PublicKey, RootKey, SealedSecret, Secret,
    SecretBinding, SecretBytes, SecretTransportBinding, SessionKey, SessionToken, TransportBinding,
    TransportKeyPair, TransportPublicKey,
};
use meridian_fuzz_support::Campaign;
use meridian_model::{
    AccountId, AlgorithmSpec, DataKeyPairSpec, EncapsulationAlgorithmSpec, EncryptionAlgorithmSpec,
    GrantId, KeyAgreementAlgorithmSpec, KeyArn, KeyId, KeyMaterialId, KeySpec, KeyUsageType,
    MessageType, Partition, Region, SigningAlgorithmSpec, Timestamp, WireEnum, WrappingKeySpec,
};

/// Fragments of DER: tags, lengths in all forms, and object identifiers of the keys that are
/// parsed.
const DER: [&str; 14] = [
    "\x30\x00",
    "\x02\x01\x00",
    "\x02\x00",
    "\x04\x00",
    "\x03\x01\x00",
    "\x05\x00",
    "\x30\x7f",
    "\x30\x01\x7f",
    "\x06\x03",
    "\x06\x05\x2b\x01\x04\x00\x22",
    "\x06\x05\x2b\x01\x04\x00\x23",
    "\x02\x01\x01",
    "\x02\x01\x7f",
    "\x31\x00",
];
const MESSAGE: &[u8] = b"a message";

fn corpus(name: &str) -> PathBuf {
    Path::new("tests/corpus").join(name)
}

/// Returns the file `name` of the corpus. `make` returns the content for a missing file.
fn saved(name: &str, make: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    let path = corpus(name);
    if std::env::var_os("UPDATE_CORPUS").is_some() && !path.exists() {
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("a folder can be made");
        std::fs::write(&path, make()).expect("written");
    }
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the key of `spec` in the corpus.
fn saved_key(spec: KeySpec) -> KeyMaterial {
    let make = || KeyMaterial::generate(spec).expect("random").encode().expose().to_vec();
    let encoded = saved(&format!("keys/{spec}"), make);
    KeyMaterial::decode(&SecretBytes::copy_from(&encoded)).expect("a key")
}

/// Saves one half of a data key pair of every spec in the folder `name`, except specs that are slow
/// to generate. `part` returns the half.
fn save_pairs(name: &str, part: impl Fn(DataKeyPair) -> Vec<u8>) {
    let specs = DataKeyPairSpec::VALUES.iter().filter_map(|text| DataKeyPairSpec::from_wire(text));
    for spec in
        specs.filter(|spec| !matches!(spec, DataKeyPairSpec::Rsa3072 | DataKeyPairSpec::Rsa4096))
    {
        saved(&format!("{name}/{spec}"), || part(DataKeyPair::generate(spec).expect("random")));
    }
}

fn specs() -> impl Iterator<Item = KeySpec> {
    KeySpec::VALUES.iter().filter_map(|text| KeySpec::from_wire(text))
}

fn key_id() -> KeyId {
    KeyId::multi_region([7; 16])
}

fn region(name: &str) -> Region {
    name.parse().expect("valid")
}

fn account() -> AccountId {
    "111122223333".parse().expect("valid")
}

#[test]
fn ciphertexts() {
    let cipher = MaterialCipher::new(
        &Secret::init(|key| *key = [9; 32]),
        key_id(),
        KeyMaterialId::from_bytes([3; 32]),
    );
    let context = BTreeMap::from([("purpose".to_owned(), "test".to_owned())]);
    let valid = [0, 1, 32, 4096].map(|length| {
        let encrypt = || cipher.encrypt(&context, &vec![5; length]).expect("random");
        saved(&format!("ciphertexts/{length}_bytes"), encrypt)
    });
    Campaign::new("ciphertexts").folder(corpus("ciphertexts")).words(&["MRD", "\x01"]).run(
        |blob| {
            let header = CiphertextHeader::parse(blob);
            let opened = cipher.decrypt(blob, &context);
            assert_eq!(
                opened.is_ok(),
                valid.iter().any(|valid| valid == blob),
                "only ciphertexts of the corpus can be decrypted"
            );
            assert!(opened.is_err() || header.is_ok_and(|header| header.key_id == key_id()));
        },
    );
}

#[test]
fn public_keys_in_der() {
    save_pairs("public_keys", |pair| pair.public_key_der);
    let signatures = [vec![0; 64], vec![0x30; 70]];
    Campaign::new("public keys in DER").folder(corpus("public_keys")).words(&DER).run(|der| {
        for spec in specs() {
            let Ok(key) = PublicKey::from_der(spec, der) else { continue };
            assert_eq!((key.spec(), key.der()), (spec, der));
            let _ = key.encrypt(EncryptionAlgorithmSpec::RsaesOaepSha256, MESSAGE);
            let _ = key.encrypt(EncryptionAlgorithmSpec::Sm2pke, MESSAGE);
            let _ = key.encapsulate();
            for algorithm in meridian_crypto::algorithms::algorithms(spec).signing {
                let verified = key.verify(*algorithm, MessageType::Raw, MESSAGE, &signatures[0]);
                assert!(
                    verified.is_err()
                        && key
                            .verify(*algorithm, MessageType::Raw, MESSAGE, &signatures[1])
                            .is_err()
                );
            }
        }
    });
}

/// Imported material is valid: it can be prepared for every usage of its spec, and its encoding can
/// be decoded again.
#[test]
fn private_keys_in_pkcs8() {
    save_pairs("private_keys", |pair| pair.private_key_pkcs8.expose().to_vec());
    let raw = [vec![1; 28], vec![1; 32], vec![1; 48], vec![1; 64], vec![0x30; 32]];
    Campaign::new("private keys in PKCS#8")
        .folder(corpus("private_keys"))
        .inputs(raw)
        .words(&DER)
        .run(|der| {
            let plaintext = SecretBytes::copy_from(der);
            for spec in specs() {
                let Ok(material) = KeyMaterial::import(spec, Partition::Aws, &plaintext) else {
                    continue;
                };
                assert_eq!(material.spec(), spec);
                let again = KeyMaterial::decode(&material.encode()).expect("own encoding");
                assert_eq!(again.encode().expose(), material.encode().expose());
                material.public_key_der().expect("imported material is sound");
                for usage in usages(spec).iter().filter(|_| spec != KeySpec::SymmetricDefault) {
                    PreparedKey::new(&material, *usage)
                        .unwrap_or_else(|error| panic!("{spec} for {usage}: {error}"));
                }
            }
        });
}

#[test]
fn material_in_its_own_encoding() {
    let others = [KeySpec::SymmetricDefault, KeySpec::Rsa3072, KeySpec::Rsa4096];
    let own = specs().filter(|spec| !others.contains(spec)).map(saved_key);
    let symmetric = [Partition::Aws, Partition::AwsCn]
        .map(|of| KeyMaterial::generate_symmetric(of).expect("random"));
    let valid = own.chain(symmetric).map(|material| material.encode().expose().to_vec());
    Campaign::new("material in its own encoding").inputs(valid).run(|encoded| {
        let Ok(material) = KeyMaterial::decode(&SecretBytes::copy_from(encoded)) else { return };
        assert_eq!(material.encode().expose(), encoded);
        for usage in usages(material.spec()) {
            let _ = PreparedKey::new(&material, *usage).map(|key| key.spec());
        }
    });
}

#[test]
fn signatures() {
    let keys: Vec<(PreparedKey, SigningAlgorithmSpec)> = [
        (KeySpec::Rsa2048, SigningAlgorithmSpec::RsassaPssSha256),
        (KeySpec::Rsa2048, SigningAlgorithmSpec::RsassaPkcs1V15Sha512),
        (KeySpec::EccNistP256, SigningAlgorithmSpec::EcdsaSha256),
        (KeySpec::EccNistP521, SigningAlgorithmSpec::EcdsaSha512),
        (KeySpec::EccSecgP256k1, SigningAlgorithmSpec::EcdsaSha256),
        (KeySpec::EccNistEdwards25519, SigningAlgorithmSpec::Ed25519Sha512),
        (KeySpec::MlDsa44, SigningAlgorithmSpec::MlDsaShake256),
        (KeySpec::Sm2, SigningAlgorithmSpec::Sm2dsa),
    ]
    .into_iter()
    .map(|(spec, algorithm)| {
        (PreparedKey::new(&saved_key(spec), KeyUsageType::SignVerify).expect("sound"), algorithm)
    })
    .collect();
    let sign = |(key, algorithm): &(PreparedKey, SigningAlgorithmSpec)| {
        let make = || key.sign(*algorithm, MessageType::Raw, MESSAGE).expect("signed");
        saved(&format!("signatures/{}_{algorithm}", key.spec()), make)
    };
    let valid: Vec<Vec<u8>> = keys.iter().map(sign).collect();
    Campaign::new("signatures").folder(corpus("signatures")).words(&DER).run(|signature| {
        for ((key, algorithm), valid) in keys.iter().zip(&valid) {
            let verified = key.verify(*algorithm, MessageType::Raw, MESSAGE, signature);
            assert_eq!(
                verified.is_ok(),
                signature == valid,
                "{key:?}: only the signature of the corpus verifies"
            );
        }
    });
}

#[test]
fn decryption_agreement_and_decapsulation() {
    let prepare = |spec, usage| PreparedKey::new(&saved_key(spec), usage).expect("sound");
    let rsa = prepare(KeySpec::Rsa2048, KeyUsageType::EncryptDecrypt);
    let p384 = prepare(KeySpec::EccNistP384, KeyUsageType::KeyAgreement);
    let ml_kem = prepare(KeySpec::MlKem768, KeyUsageType::EncapsulateDecapsulate);
    let sm2 = prepare(KeySpec::Sm2, KeyUsageType::EncryptDecrypt);
    let encrypted = |name: &str, key: &PreparedKey, algorithm| {
        saved(&format!("by_others/{name}"), || key.encrypt(algorithm, MESSAGE).expect("random"))
    };
    let by_sm2 = encrypted("sm2", &sm2, EncryptionAlgorithmSpec::Sm2pke);
    let by_rsa = encrypted("rsa", &rsa, EncryptionAlgorithmSpec::RsaesOaepSha1);
    let pair =
        || DataKeyPair::generate(DataKeyPairSpec::EccNistP384).expect("random").public_key_der;
    saved("by_others/p384", pair);
    saved("by_others/ml_kem", || {
        ml_kem.encapsulate(EncapsulationAlgorithmSpec::MlKem).expect("random").ciphertext
    });
    let folder = corpus("by_others");
    Campaign::new("what others encrypted, agreed and encapsulated").folder(folder).words(&DER).run(
        |bytes| {
            let decrypted = rsa.decrypt(EncryptionAlgorithmSpec::RsaesOaepSha1, bytes);
            assert_eq!(decrypted.is_ok(), bytes == by_rsa);
            assert_eq!(
                sm2.decrypt(EncryptionAlgorithmSpec::Sm2pke, bytes).is_ok(),
                bytes == by_sm2
            );
            if let Ok(secret) = p384.derive_shared_secret(KeyAgreementAlgorithmSpec::Ecdh, bytes) {
                assert_eq!(secret.len(), 48);
            }
            if let Ok(secret) = ml_kem.decapsulate(EncapsulationAlgorithmSpec::MlKem, bytes) {
                assert_eq!(secret.len(), 32);
            }
        },
    );
}

#[test]
fn sealed_forms() {
    let root = RootKey::generate().expect("random");
    let domain_key = DomainKey::generate().expect("random");
    let material = KeyMaterial::generate_symmetric(Partition::Aws).expect("random");
    let binding = MaterialBinding {
        account: account(),
        key_id: key_id(),
        material_id: KeyMaterialId::from_bytes([3; 32]),
    };
    let here = region("us-east-1");
    let wrapped = root.wrap(&domain_key, &here, Timestamp::from_millis(1)).expect("random");
    let sealed = domain_key.seal(&material, &binding).expect("random");
    let valid = [wrapped.ciphertext.clone(), sealed.ciphertext.clone()];
    Campaign::new("sealed forms").inputs(valid).run(|bytes| {
        let mut changed = wrapped.clone();
        changed.ciphertext = bytes.to_vec();
        assert_eq!(root.unwrap(&changed, &here).is_ok(), bytes == wrapped.ciphertext);
        let mut changed = sealed.clone();
        changed.ciphertext = bytes.to_vec();
        assert_eq!(domain_key.open(&changed, &binding).is_ok(), bytes == sealed.ciphertext);
    });
}

#[test]
fn envelopes_of_transport() {
    let pair = TransportKeyPair::generate().expect("random");
    let binding = TransportBinding {
        account: account(),
        key_id: key_id(),
        material_id: KeyMaterialId::from_bytes([3; 32]),
        from: region("us-east-1"),
        to: region("eu-west-1"),
        epoch: 1,
        sequence: 2,
    };
    let (encapsulated_key, agreed) = pair.public().encapsulate_secret().expect("random");
    let sealed = agreed.seal(&binding, &SecretBytes::copy_from(&[5; 33])).expect("sealed");
    let valid = [encapsulated_key.clone(), sealed.clone(), pair.public().as_bytes().to_vec()];
    Campaign::new("envelopes of transport").inputs(valid).run(|bytes| {
        let _ = TransportPublicKey::from_bytes(bytes).map(|key| key.encapsulate_secret());
        let opened = pair.decapsulate_secret(bytes).and_then(|other| other.open(&sealed, &binding));
        assert_eq!(opened.is_ok(), bytes == encapsulated_key);
        assert_eq!(agreed.open(bytes, &binding).is_ok(), bytes == sealed);
    });
}

#[test]
fn grant_tokens() {
    let key = RootKey::generate().expect("random").grant_token_key(&region("us-east-1"));
    let issue =
        |number| key.issue(key_id(), GrantId::from_bytes([number; 32]), [number; 16]).to_vec();
    let valid: Vec<Vec<u8>> = (1..5).map(issue).collect();
    Campaign::new("grant tokens").inputs(valid.clone()).words(&["\x01"]).run(|token| {
        assert_eq!(
            key.open(token).is_some(),
            valid.iter().any(|valid| valid == token),
            "only valid tokens can be opened"
        );
    });
}

#[test]
fn session_tokens() {
    let key = SessionKey::generate().expect("random");
    let valid: Vec<Vec<u8>> = (0..4)
        .map(|number| key.seal(&vec![number; 60 * usize::from(number)]).expect("sealed"))
        .collect();
    Campaign::new("session tokens").inputs(valid.clone()).words(&["\x01"]).run(|token| {
        let opened = SessionToken::parse(token).ok().and_then(|token| key.open(&token).ok());
        assert_eq!(
            opened.is_some(),
            valid.iter().any(|valid| valid == token),
            "only valid tokens can be opened"
        );
    });
}

#[test]
fn sealed_secrets() {
    let domain_key = DomainKey::generate().expect("random");
    let pair = TransportKeyPair::generate().expect("random");
    let account = "111122223333".parse().expect("valid");
    let id = "AKIA0000000000000001".parse().expect("valid");
    let place = SecretBinding::AccessKey { account, user: None, id };
    let secret = SecretBytes::copy_from(&[5; 40]);
    let sealed = domain_key.seal_secret(&secret, &place).expect("sealed");
    let transport = SecretTransportBinding {
        place: place.clone(),
        from: region("us-east-1"),
        to: region("eu-west-1"),
        sequence: 2,
    };
    let (_, agreed) = pair.public().encapsulate_secret().expect("random");
    let sent = agreed.seal_secret(&transport, &secret).expect("sealed");
    let inputs = [sealed.ciphertext.clone(), sent.clone()];
    Campaign::new("sealed secrets").inputs(inputs).run(|bytes| {
        let other = SealedSecret { ciphertext: bytes.to_vec(), ..sealed.clone() };
        assert_eq!(domain_key.open_secret(&other, &place).is_ok(), bytes == sealed.ciphertext);
        assert_eq!(agreed.open_secret(bytes, &transport).is_ok(), bytes == sent);
    });
}

/// Returns the domain key that seals the import tokens of the corpus.
fn saved_domain_key() -> DomainKey {
    let root = RootKey::from_seal(Secret::init(|key| *key = [8; 32]));
    let here = region("cn-north-1");
    let wrap = || {
        let domain_key = DomainKey::generate().expect("random");
        serde_json::to_vec(
            &root.wrap(&domain_key, &here, Timestamp::from_millis(1)).expect("random"),
        )
        .expect("JSON")
    };
    let wrapped =
        serde_json::from_slice(&saved("keys/domain_key.json", wrap)).expect("a wrapped key");
    root.unwrap(&wrapped, &here).expect("by this root key")
}

/// The tested wrapping algorithms, with the spec of the wrapping key.
const WRAPPINGS: [(WrappingKeySpec, AlgorithmSpec); 3] = [
    (WrappingKeySpec::Rsa2048, AlgorithmSpec::RsaesOaepSha256),
    (WrappingKeySpec::Rsa2048, AlgorithmSpec::RsaAesKeyWrapSha256),
    (WrappingKeySpec::Sm2, AlgorithmSpec::Sm2pke),
];

#[test]
fn import_tokens_and_wrapped_material() {
    let domain_key = saved_domain_key();
    let arn: KeyArn =
        format!("arn:aws-cn:kms:cn-north-1:111122223333:key/{}", key_id()).parse().expect("valid");
    let rsa = saved_key(KeySpec::Rsa2048);
    let sm2 = saved_key(KeySpec::Sm2);
    let token = |(wrapping_spec, algorithm)| {
        let parameters =
            ImportParameters { wrapping_spec, algorithm, valid_to: Timestamp::from_millis(9) };
        let private = if wrapping_spec == WrappingKeySpec::Sm2 { &sm2 } else { &rsa };
        let seal = || domain_key.seal_import_token(&arn, &parameters, private).expect("random");
        saved(&format!("import_tokens/{algorithm}"), seal)
    };
    let tokens = WRAPPINGS.map(token);
    let open =
        |token: &[u8]| domain_key.open_import_token(&arn, &ImportToken::parse(token).ok()?).ok();
    Campaign::new("import tokens").folder(corpus("import_tokens")).words(&["\x01"]).run(|token| {
        assert_eq!(
            open(token).is_some(),
            tokens.iter().any(|valid| valid == token),
            "only valid tokens can be opened"
        );
    });
    let wrapping_keys = tokens.each_ref().map(|token| open(token).expect("own token"));
    let wrap = |name: &str, material, algorithm| {
        let key = PreparedKey::new(material, KeyUsageType::EncryptDecrypt).expect("sound");
        saved(&format!("wrapped/{name}"), || {
            key.encrypt(algorithm, &[7; 32]).expect("short enough")
        })
    };
    wrap("sm2", &sm2, EncryptionAlgorithmSpec::Sm2pke);
    let by_rsa = wrap("rsa", &rsa, EncryptionAlgorithmSpec::RsaesOaepSha256);
    saved("wrapped/rsa_aes", || [&by_rsa[..], &[9; 40]].concat());
    Campaign::new("wrapped key material").folder(corpus("wrapped")).words(&DER).run(|wrapped| {
        for unwrapped in wrapping_keys.iter().filter_map(|key| key.unwrap_material(wrapped).ok()) {
            for spec in specs() {
                let _ = KeyMaterial::import(spec, Partition::Aws, &unwrapped);
            }
        }
    });
}
