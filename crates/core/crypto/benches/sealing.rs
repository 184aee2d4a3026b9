//! Benchmarks of sealing, opening and preparing keys, for which no library has a comparable
//! function.
//!
//! Run: `cargo bench -p meridian-crypto --bench sealing`.

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use meridian_crypto::random::random_bytes;
use meridian_crypto::{
    DomainKey, KeyMaterial, MaterialBinding, MaterialCipher, PreparedKey, Secret, SecretBytes,
    TransportBinding, TransportKeyPair,
};
use meridian_model::{KeyId, KeyMaterialId, KeySpec, KeyUsageType};

fn secrets(criterion: &mut Criterion) {
    criterion.bench_function("draw 28 random bytes", |bench| bench.iter(random_bytes::<28>));
    criterion.bench_function("take and wipe a 32-byte secret", |bench| {
        bench.iter(|| Secret::<32>::init(|bytes| *bytes = black_box([1; 32])));
    });
}

fn keys(criterion: &mut Criterion) {
    let binding = MaterialBinding {
        account: "111122223333".parse().expect("valid"),
        key_id: KeyId::multi_region([1; 16]),
        material_id: KeyMaterialId::from_bytes([2; 32]),
    };
    let domain_key = DomainKey::generate().expect("random");
    let material = KeyMaterial::generate_symmetric(meridian_model::Partition::Aws).expect("random");
    let sealed = domain_key.seal(&material, &binding).expect("random");
    let secret = Secret::random().expect("random");
    criterion.bench_function("seal key material", |bench| {
        bench.iter(|| domain_key.seal(&material, &binding));
    });
    criterion.bench_function("open key material", |bench| {
        bench.iter(|| domain_key.open(&sealed, &binding));
    });
    criterion.bench_function("prepare a cipher", |bench| {
        bench.iter(|| MaterialCipher::new(&secret, binding.key_id, binding.material_id));
    });
    let rsa = KeyMaterial::generate(KeySpec::Rsa2048).expect("random");
    criterion.bench_function("prepare RSA_2048", |bench| {
        bench.iter(|| PreparedKey::new(black_box(&rsa), KeyUsageType::SignVerify));
    });
    transport(criterion, &binding);
}

fn transport(criterion: &mut Criterion, of: &MaterialBinding) {
    let pair = TransportKeyPair::generate().expect("random");
    let binding = TransportBinding {
        account: of.account,
        key_id: of.key_id,
        material_id: of.material_id,
        from: "us-east-1".parse().expect("valid"),
        to: "eu-west-1".parse().expect("valid"),
        epoch: 1,
        sequence: 1,
    };
    let secret = SecretBytes::copy_from(&[7; 33]);
    let (_, agreed) = pair.public().encapsulate_secret().expect("random");
    let envelope = agreed.seal(&binding, &secret).expect("seals");
    criterion
        .bench_function("generate a transport key", |bench| bench.iter(TransportKeyPair::generate));
    criterion.bench_function("seal for transport", |bench| {
        bench.iter(|| agreed.seal(&binding, &secret));
    });
    criterion.bench_function("open from transport", |bench| {
        bench.iter(|| agreed.open(&envelope, &binding));
    });
}

criterion_group!(benches, secrets, keys);
criterion_main!(benches);
