//! Operations that encrypt, decrypt, and generate data keys and random bytes, on the local applied
//! state.
//!
//! All operations check in the same order: key, permission, key state, usage and algorithm,
//! content, dry run. A dry run makes every check that could refuse the request, and ends before the
//! response.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_crypto::algorithms::max_plaintext_len;
use meridian_crypto::store_ciphertext::{StoreCiphertext, key_of};
use meridian_crypto::{CiphertextHeader, MaterialCipher, SecretBytes};
use meridian_model::key_stores::Encrypted;
use meridian_model::shapes::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, GenerateDataKeyRequest,
    GenerateDataKeyResponse, GenerateDataKeyWithoutPlaintextRequest,
    GenerateDataKeyWithoutPlaintextResponse, GenerateRandomRequest, GenerateRandomResponse,
    ReEncryptRequest, ReEncryptResponse,
};
use meridian_model::{
    Blob, ConnectionStateType, DataKeySpec, DryRunModifierType, EncryptionAlgorithmSpec, KeyArn,
    KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, SecretBlob, ServiceError,
};
use meridian_policy::action::UsesMaterial;
use meridian_policy::{Allowed, action};
use meridian_state::KeyRecord;
use meridian_state::rules::key_states::Requirement;

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::Subject;
use crate::key_ring::{KeyRing, log_internal};
use crate::kms::operations::key_stores;
use crate::kms::operations::key_stores::layer::{OuterLayer, StoreWork};
use crate::kms::operations::key_use::KeyInUse;
use crate::kms::operations::recipients::SecretForCaller;
use crate::kms::operations::work::{Work, check_dry_run};

pub(crate) type Context = BTreeMap<String, String>;

/// Maximum length of all names and values of a new encryption context, in bytes. AWS KMS does not
/// document it; this is the longest context that it accepted.
const CONTEXT_BYTES_MAX: usize = 8_150;

/// `Encrypt`
pub(crate) fn encrypt(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &EncryptRequest,
) -> Result<Work, ServiceError> {
    let algorithm = request.encryption_algorithm;
    let context = &request.encryption_context;
    let sealer =
        Sealer::find::<action::Encrypt>(access, ring, &request.key_id, algorithm, context)?;
    sealer.check_len(request.plaintext.len())?;
    check_dry_run(request.dry_run)?;
    let layer = sealer.outer_layer(access, context);
    let context = context.clone();
    let plaintext = request.plaintext.duplicate();
    Work::run_or_defer(sealer.is_slow(), move || {
        let ciphertext_blob = sealer.seal(&context, plaintext.expose())?;
        Ok(EncryptResponse {
            ciphertext_blob,
            key_id: sealer.key_arn(),
            encryption_algorithm: sealer.algorithm,
        })
    })
    .map(|work| work.inside(layer))
}

/// `Decrypt`
pub(crate) fn decrypt(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &DecryptRequest,
) -> Result<Work, ServiceError> {
    let source = CiphertextInput {
        blob: request.ciphertext_blob.as_ref(),
        identifier: request.key_id.as_deref(),
        algorithm: request
            .encryption_algorithm
            .unwrap_or(EncryptionAlgorithmSpec::SymmetricDefault),
        context: &request.encryption_context,
    };
    if ignores_ciphertext(request.dry_run, &request.dry_run_modifiers)? {
        source.check_permission::<action::Decrypt>(access, ring, "KeyId")?;
        return Err(ServiceError::dry_run_succeeded());
    }
    let opener = source.find_key::<action::Decrypt>(access, ring)?;
    let dry_run = request.dry_run;
    let recipient = access.recipient.clone();
    opener.after_key_store(move |opener| {
        Work::run_or_defer(opener.is_slow(), move || {
            let plaintext = opener.open()?;
            check_dry_run(dry_run)?;
            let secret = SecretForCaller::to(recipient.as_deref(), &plaintext)?;
            Ok(DecryptResponse {
                // Omitted for requests with a recipient (AWS KMS API Reference, "Decrypt").
                key_material_id: opener.material_id().filter(|_| recipient.is_none()),
                key_id: opener.key.arn(),
                plaintext: secret.plaintext,
                encryption_algorithm: opener.algorithm,
                ciphertext_for_recipient: secret.sealed,
            })
        })
    })
}

/// `ReEncrypt`: needs permission on both keys. The plaintext never leaves this function.
pub(crate) fn re_encrypt(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &ReEncryptRequest,
) -> Result<Work, ServiceError> {
    let source = CiphertextInput {
        blob: request.ciphertext_blob.as_ref(),
        identifier: request.source_key_id.as_deref(),
        algorithm: request
            .source_encryption_algorithm
            .unwrap_or(EncryptionAlgorithmSpec::SymmetricDefault),
        context: &request.source_encryption_context,
    };
    let ignores_ciphertext = ignores_ciphertext(request.dry_run, &request.dry_run_modifiers)?;
    let opener = if ignores_ciphertext {
        source.check_permission::<action::ReEncryptFrom>(access, ring, "SourceKeyId")?;
        None
    } else {
        Some(source.find_key::<action::ReEncryptFrom>(access, ring)?)
    };
    let destination = &request.destination_key_id;
    let algorithm = request.destination_encryption_algorithm;
    let context = request.destination_encryption_context.clone();
    let sealer =
        Sealer::find::<action::ReEncryptTo>(access, ring, destination, algorithm, &context)?;
    let dry_run = request.dry_run;
    let Some(opener) = opener else { return Err(ServiceError::dry_run_succeeded()) };
    let layer = sealer.outer_layer(access, &context);
    opener.after_key_store(move |opener| {
        Work::run_or_defer(opener.is_slow() || sealer.is_slow(), move || {
            let plaintext = opener.open()?;
            let ciphertext_blob = sealer.seal(&context, plaintext.expose())?;
            check_dry_run(dry_run)?;
            Ok(ReEncryptResponse {
                ciphertext_blob,
                source_key_id: opener.key.arn(),
                source_key_material_id: opener.material_id(),
                destination_key_material_id: sealer.material_id(),
                key_id: sealer.key_arn(),
                source_encryption_algorithm: opener.algorithm,
                destination_encryption_algorithm: sealer.algorithm,
            })
        })
        .map(|work| work.inside(layer))
    })
}

/// `GenerateDataKey`
pub(crate) fn generate_data_key(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &GenerateDataKeyRequest,
) -> Result<Work, ServiceError> {
    let len = data_key_len(request.key_spec, request.number_of_bytes)?;
    let context = &request.encryption_context;
    let sealer =
        Sealer::for_data_keys::<action::GenerateDataKey>(access, ring, &request.key_id, context)?;
    check_dry_run(request.dry_run)?;
    let data_key = SecretBytes::random(len).map_err(log_internal("generating a data key"))?;
    let secret = SecretForCaller::to(access.recipient.as_deref(), &data_key)?;
    let response = GenerateDataKeyResponse {
        ciphertext_blob: sealer.seal(context, data_key.expose())?,
        plaintext: secret.plaintext,
        key_material_id: sealer.material_id(),
        key_id: sealer.key_arn(),
        ciphertext_for_recipient: secret.sealed,
    };
    Ok(Work::done(response).inside(sealer.outer_layer(access, context)))
}

/// `GenerateDataKeyWithoutPlaintext`
pub(crate) fn generate_data_key_without_plaintext(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &GenerateDataKeyWithoutPlaintextRequest,
) -> Result<Work, ServiceError> {
    let len = data_key_len(request.key_spec, request.number_of_bytes)?;
    let sealer = Sealer::for_data_keys::<action::GenerateDataKeyWithoutPlaintext>(
        access,
        ring,
        &request.key_id,
        &request.encryption_context,
    )?;
    check_dry_run(request.dry_run)?;
    let data_key = SecretBytes::random(len).map_err(log_internal("generating a data key"))?;
    let response = GenerateDataKeyWithoutPlaintextResponse {
        ciphertext_blob: sealer.seal(&request.encryption_context, data_key.expose())?,
        key_material_id: sealer.material_id(),
        key_id: sealer.key_arn(),
    };
    Ok(Work::done(response).inside(sealer.outer_layer(access, &request.encryption_context)))
}

/// `GenerateRandom`
pub(crate) fn generate_random(
    access: &mut Access<'_>,
    request: &GenerateRandomRequest,
) -> Result<Work, ServiceError> {
    let len = request.number_of_bytes.ok_or_else(ServiceError::missing_number_of_bytes)?;
    access.allow_in_account::<action::GenerateRandom>(Subject::Other)?;
    let recipient = access.recipient.clone();
    let respond = move |bytes: SecretBytes| {
        let SecretForCaller { plaintext, sealed } =
            SecretForCaller::to(recipient.as_deref(), &bytes)?;
        Ok(Work::done(GenerateRandomResponse { plaintext, ciphertext_for_recipient: sealed }))
    };
    let Some(id) = &request.custom_key_store_id else {
        let bytes = SecretBytes::random(len as usize);
        return respond(bytes.map_err(log_internal("generating random bytes"))?);
    };
    let store = key_stores::find(access, id)?;
    store.backend.cluster_id().ok_or_else(ServiceError::random_from_external_store)?;
    store.require(ConnectionStateType::Connected)?;
    Ok(Work::KeyStore(StoreWork::Random(store, len, Box::new(respond))))
}

/// A key that the caller may encrypt with. `cipher` is the current key material of a symmetric key.
pub(crate) struct Sealer<A> {
    key: KeyInUse<A>,
    algorithm: EncryptionAlgorithmSpec,
    cipher: Option<Arc<MaterialCipher>>,
}

impl Sealer<()> {
    /// Finds the key for `Encrypt` and `ReEncrypt`. The default of `algorithm` is
    /// `SYMMETRIC_DEFAULT`.
    fn find<A: UsesMaterial>(
        access: &mut Access<'_>,
        ring: &Arc<KeyRing>,
        identifier: &str,
        algorithm: Option<EncryptionAlgorithmSpec>,
        context: &Context,
    ) -> Result<Sealer<A>, ServiceError> {
        let algorithm = algorithm.unwrap_or(EncryptionAlgorithmSpec::SymmetricDefault);
        check_context(algorithm, context)?;
        check_new_context(context)?;
        let key = KeyInUse::<A>::find(access, ring, identifier, KeyUsageType::EncryptDecrypt)?;
        key.require(key.algorithms().encryption, algorithm)?;
        Sealer::new(key, algorithm)
    }

    /// Finds the key that encrypts data keys. It must be a symmetric encryption key.
    fn for_data_keys<A: UsesMaterial>(
        access: &mut Access<'_>,
        ring: &Arc<KeyRing>,
        identifier: &str,
        context: &Context,
    ) -> Result<Sealer<A>, ServiceError> {
        check_new_context(context)?;
        let key = KeyInUse::<A>::find(access, ring, identifier, KeyUsageType::EncryptDecrypt)?;
        if key.record.spec != KeySpec::SymmetricDefault {
            return Err(ServiceError::data_key_under_asymmetric_key());
        }
        Sealer::new(key, EncryptionAlgorithmSpec::SymmetricDefault)
    }

    /// Like [`Sealer::for_data_keys`], but refuses keys in custom key stores.
    pub(crate) fn for_data_key_pairs<A: UsesMaterial>(
        access: &mut Access<'_>,
        ring: &Arc<KeyRing>,
        identifier: &str,
        context: &Context,
    ) -> Result<Sealer<A>, ServiceError> {
        let sealer = Self::for_data_keys(access, ring, identifier, context)?;
        if sealer.key.is_in_store() {
            return Err(ServiceError::key_origin(
                sealer.key.allowed.key(),
                sealer.key.record.origin,
            ));
        }
        Ok(sealer)
    }
}

impl<A: UsesMaterial> Sealer<A> {
    fn new(key: KeyInUse<A>, algorithm: EncryptionAlgorithmSpec) -> Result<Self, ServiceError> {
        let is_symmetric = algorithm == EncryptionAlgorithmSpec::SymmetricDefault;
        let cipher = is_symmetric
            .then(|| key.ring.current_cipher(&key.allowed, &key.state, &key.record))
            .transpose()?;
        Ok(Self { key, algorithm, cipher })
    }

    pub(crate) fn key_arn(&self) -> String {
        self.key.arn()
    }

    /// Returns the ID of the key material that encrypts; `None` if responses have none.
    pub(crate) fn material_id(&self) -> Option<String> {
        self.key.shown_material_id(self.cipher.as_deref())
    }

    fn is_slow(&self) -> bool {
        self.key.is_slow_with_public_key()
    }

    fn outer_layer(&self, access: &Access<'_>, context: &Context) -> Option<Box<OuterLayer>> {
        OuterLayer::of(access, &self.key, context)
    }

    fn check_len(&self, len: usize) -> Result<(), ServiceError> {
        let algorithm = self.algorithm;
        let spec = self.key.record.spec;
        match max_plaintext_len(spec, algorithm) {
            Some(max) if len > max => {
                Err(ServiceError::plaintext_too_long_for_algorithm(algorithm, spec, max))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn seal(&self, context: &Context, plaintext: &[u8]) -> Result<Blob, ServiceError> {
        if let Some(cipher) = &self.cipher {
            return cipher
                .encrypt(context, plaintext)
                .map(Blob::from)
                .map_err(log_internal("encrypting"));
        }
        self.check_len(plaintext.len())?;
        let sealed = self.key.prepared()?.encrypt(self.algorithm, plaintext);
        sealed.map(Blob::from).map_err(|error| self.key.service_error(error))
    }
}

/// A ciphertext, and the members of the request about its key.
struct CiphertextInput<'a> {
    blob: Option<&'a Blob>,
    identifier: Option<&'a str>,
    algorithm: EncryptionAlgorithmSpec,
    context: &'a Context,
}

impl CiphertextInput<'_> {
    /// Checks that the caller may use the key in the request, and ignores the ciphertext. `member`
    /// is the name of the member that contains the key.
    fn check_permission<A: UsesMaterial>(
        &self,
        access: &mut Access<'_>,
        ring: &Arc<KeyRing>,
        member: &str,
    ) -> Result<(), ServiceError> {
        check_context(self.algorithm, self.context)?;
        let identifier = self
            .identifier
            .ok_or_else(|| ServiceError::member_required_for_ignored_ciphertext(member))?;
        let key = KeyInUse::<A>::find(access, ring, identifier, KeyUsageType::EncryptDecrypt)?;
        key.require(key.algorithms().encryption, self.algorithm)
    }

    /// Finds the key of the ciphertext. For a symmetric key, also finds the key material that
    /// encrypted it.
    fn find_key<A: UsesMaterial>(
        &self,
        access: &mut Access<'_>,
        ring: &Arc<KeyRing>,
    ) -> Result<Opener<A>, ServiceError> {
        let blob = required_ciphertext(self.blob)?;
        check_context(self.algorithm, self.context)?;
        let is_symmetric = self.algorithm == EncryptionAlgorithmSpec::SymmetricDefault;
        let named = key_of(blob.as_slice()).ok_or_else(ServiceError::invalid_ciphertext);
        let (record, allowed) = match self.identifier {
            Some(identifier) => access.key_in_state::<A>(
                identifier,
                IdentifierForms::KeyOrAlias,
                Requirement::Usable,
            )?,
            None if !is_symmetric => {
                return Err(ServiceError::missing_key_id());
            }
            None => key_of_ciphertext::<A>(access, named.clone()?)?,
        };
        let key = KeyInUse::of(access, ring, record, allowed, KeyUsageType::EncryptDecrypt)?;
        key.require(key.algorithms().encryption, self.algorithm)?;
        if is_symmetric && named? != key.record.key_id {
            return Err(ServiceError::incorrect_key());
        }
        // The key decides the format, so that an inner ciphertext cannot bypass its key store.
        let (cipher, outer) = match OuterLayer::of(access, &key, self.context) {
            Some(layer) => {
                let stored = StoreCiphertext::parse(blob.as_slice())
                    .ok_or_else(ServiceError::invalid_ciphertext)?;
                let cipher = key.ring.current_cipher(&key.allowed, &key.state, &key.record)?;
                (Some(cipher), Some((layer, stored.encrypted)))
            }
            None => (is_symmetric.then(|| cipher_of(access, &key, blob)).transpose()?, None),
        };
        Ok(Opener {
            key,
            algorithm: self.algorithm,
            cipher,
            outer,
            blob: blob.clone(),
            context: self.context.clone(),
        })
    }
}

/// A ciphertext, and the key that the caller may decrypt it with.
struct Opener<A> {
    key: KeyInUse<A>,
    algorithm: EncryptionAlgorithmSpec,
    cipher: Option<Arc<MaterialCipher>>,
    /// The layer that a key store must remove first. Its result replaces `blob`.
    outer: Option<(Box<OuterLayer>, Encrypted)>,
    blob: Blob,
    context: Context,
}

impl<A: UsesMaterial + Send + 'static> Opener<A> {
    /// Continues with `next`, after the key store has removed its layer if the key is in one.
    fn after_key_store(
        mut self,
        next: impl FnOnce(Self) -> Result<Work, ServiceError> + Send + 'static,
    ) -> Result<Work, ServiceError> {
        let Some((layer, encrypted)) = self.outer.take() else { return next(self) };
        let next = Box::new(move |blob| next(Self { blob, ..self }));
        Ok(Work::KeyStore(StoreWork::Decrypt(layer, encrypted, next)))
    }

    fn material_id(&self) -> Option<String> {
        self.key.shown_material_id(self.cipher.as_deref())
    }

    fn is_slow(&self) -> bool {
        self.key.is_slow()
    }

    fn open(&self) -> Result<SecretBytes, ServiceError> {
        if let Some(cipher) = &self.cipher {
            return cipher.decrypt(self.blob.as_slice(), &self.context).map_err(|_| {
                match self.key.record.origin {
                    OriginType::ExternalKeyStore => ServiceError::corrupted_by_xks_proxy(),
                    OriginType::AwsCloudhsm => ServiceError::corrupted_by_hsm(),
                    _ => ServiceError::invalid_ciphertext(),
                }
            });
        }
        let opened = self.key.prepared()?.decrypt(self.algorithm, self.blob.as_slice());
        opened.map_err(|error| self.key.service_error(error))
    }
}

/// Returns the version of the key material of `key` that the header of a ciphertext names.
fn cipher_of<A: UsesMaterial>(
    access: &mut Access<'_>,
    key: &KeyInUse<A>,
    blob: &Blob,
) -> Result<Arc<MaterialCipher>, ServiceError> {
    let header =
        CiphertextHeader::parse(blob.as_slice()).map_err(|_| ServiceError::invalid_ciphertext())?;
    if key.state.material(header.key_id, header.material_id).is_none() {
        access.lacks_version = true;
        // The ciphertext may be valid, and clients don't retry one that was called invalid.
        if key.state.may_lack_material(header.key_id) {
            return Err(ServiceError::material_not_received(key.allowed.key()));
        }
        return Err(missing_material(&key.record, key.allowed.key(), header.material_id));
    }
    key.ring.cipher_version(&key.allowed, &key.state, &key.record, header.material_id)
}

/// Returns the key that the header of a ciphertext names, for requests without a key ID.
fn key_of_ciphertext<A: UsesMaterial>(
    access: &mut Access<'_>,
    key_id: KeyId,
) -> Result<(Arc<KeyRecord>, Allowed<A>), ServiceError> {
    let hidden = || ServiceError::key_of_ciphertext_not_found();
    let key = access.state.key(key_id).cloned().ok_or_else(hidden)?;
    let is_own = key.account == access.account();
    let allowed = access.allow::<A>(&key).map_err(|error| if is_own { error } else { hidden() })?;
    Requirement::Usable.check(allowed.key(), access.state.key_state(&key))?;
    Ok((key, allowed))
}

/// Returns the error for a version of key material that this Region does not have. If the replica
/// key still waits for the version, clients can retry; otherwise the header is forged.
fn missing_material(key: &KeyRecord, arn: &KeyArn, material_id: KeyMaterialId) -> ServiceError {
    let is_awaited =
        key.multi_region.as_ref().is_some_and(|set| set.missing_materials.contains(&material_id));
    if is_awaited {
        return ServiceError::material_not_received(arn);
    }
    ServiceError::invalid_ciphertext()
}

/// Refuses an encryption context for asymmetric keys, because their standard algorithms do not
/// support one.
fn check_context(
    algorithm: EncryptionAlgorithmSpec,
    context: &Context,
) -> Result<(), ServiceError> {
    if algorithm == EncryptionAlgorithmSpec::SymmetricDefault || context.is_empty() {
        return Ok(());
    }
    Err(ServiceError::encryption_context_for_asymmetric_key())
}

/// Refuses an encryption context that is too long or has an empty value. Decryption does not check
/// this, because earlier versions accepted such contexts.
fn check_new_context(context: &Context) -> Result<(), ServiceError> {
    let length: usize = context.iter().map(|(name, value)| name.len() + value.len()).sum();
    if length <= CONTEXT_BYTES_MAX && context.values().all(|value| !value.is_empty()) {
        return Ok(());
    }
    Err(ServiceError::invalid_encryption_context())
}

/// Returns whether a dry run checks only the permission and ignores the ciphertext. Refuses
/// modifiers if the request is not a dry run.
fn ignores_ciphertext(
    dry_run: Option<bool>,
    modifiers: &[DryRunModifierType],
) -> Result<bool, ServiceError> {
    if !modifiers.is_empty() && dry_run != Some(true) {
        return Err(ServiceError::dry_run_modifiers_without_dry_run());
    }
    Ok(modifiers.contains(&DryRunModifierType::IgnoreCiphertext))
}

fn required_ciphertext(blob: Option<&Blob>) -> Result<&Blob, ServiceError> {
    blob.ok_or_else(|| ServiceError::missing_member("ciphertextBlob"))
}

/// Returns the length of a data key in bytes. The request must have either a spec or a number of
/// bytes.
fn data_key_len(
    spec: Option<DataKeySpec>,
    number_of_bytes: Option<u32>,
) -> Result<usize, ServiceError> {
    match (spec, number_of_bytes) {
        (Some(DataKeySpec::Aes256), None) => Ok(32),
        (Some(DataKeySpec::Aes128), None) => Ok(16),
        (None, Some(number)) => Ok(number as usize),
        _ => Err(ServiceError::invalid_data_key_length()),
    }
}

pub(crate) fn to_blob(bytes: &SecretBytes) -> SecretBlob {
    SecretBlob::from(bytes.expose().to_vec())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use meridian_model::{ErrorCode, KeyState, Timestamp};
    use meridian_state::MultiRegion;

    use super::*;

    #[test]
    fn clients_can_retry_while_a_version_is_awaited() {
        let [awaited, forged] = [1, 2].map(|number| KeyMaterialId::from_bytes([number; 32]));
        let replica = KeyRecord {
            key_id: KeyId::multi_region([1; 16]),
            account: "111122223333".parse().expect("valid"),
            created_at: Timestamp::from_millis(1),
            description: String::new(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            state: KeyState::Enabled,
            deletion: None,
            current_material: None,
            multi_region: Some(MultiRegion {
                epoch: 1,
                version: 1,
                primary: "us-east-1".parse().expect("valid"),
                replicas: BTreeMap::new(),
                missing_materials: BTreeSet::from([awaited]),
            }),
        };
        let arn = "arn:aws:kms:eu-west-1:111122223333:key/mrk-01010101010101010101010101010101"
            .parse()
            .expect("valid");
        let refused = missing_material(&replica, &arn, awaited);
        assert_eq!((refused.code, refused.is_retryable()), (ErrorCode::KeyUnavailable, true));
        assert_eq!(missing_material(&replica, &arn, forged), ServiceError::invalid_ciphertext());
    }
}
