//! Errors of the KMS operations: one function for each message.
//!
//! The messages are those of AWS KMS where its documentation or its responses show them. AWS KMS
//! sends some errors without a message; their texts are empty here. Errors of IAM are in
//! `meridian_state::rules::identities::refusals`.

use std::fmt::Display;

use crate::{ErrorCode, ServiceError};

/// Makes one function for each error, with the values that its message shows.
macro_rules! refusals {
    ($($name:ident($($value:ident),*) $code:ident $message:literal;)+) => {
        impl ServiceError {
            $(
                #[doc = concat!("`", stringify!($code), "` with the text `", $message, "`.")]
                #[must_use]
                pub fn $name($($value: impl Display),*) -> Self {
                    Self::new(ErrorCode::$code, format!($message $(, $value = $value)*))
                }
            )+
        }
    };
}

refusals! {
    // Requests that a node or Region cannot execute now.
    sealed_node() KmsInternal
        "This node is sealed: it has no root key. An operator has to unseal it.";
    no_leader() KmsInternal "The Region has no leader at the moment. Try the request again.";
    nothing_changed_without_leader() KmsInternal
        "The Region has no leader at the moment; nothing was changed by this attempt. Try the \
         request again.";
    outcome_unknown() KmsInternal
        "The outcome of the request is not known. Check the state of the resource, or try again.";
    unconfirmed_change(standby) KmsInternal
        "The outcome of the request is not known, because the standby Region {standby} has not \
         confirmed it. Check the state of the resource, or try again.";
    unconfirmed_revocation(standby) KmsInternal
        "The standby Region {standby} has not confirmed the request. An access key that was \
         deleted here may still work in other Regions. Send the request to another Region too, or \
         try again.";
    replaced_by_standby(standby) KmsInternal
        "The standby Region {standby} may have taken over from this one; nothing was changed by \
         this attempt, but an earlier one may have taken effect. Send the request there, or try \
         again.";
    cut_off_from_standby(standby) KmsInternal
        "This Region cannot get a confirmation from its standby Region {standby}; nothing was \
         changed by this attempt, but an earlier one may have taken effect. Send the request \
         there, or try again.";
    disks_full() KmsInternal
        "The disks of the Region's nodes are full; nothing was changed. Try the request again \
         later.";
    change_too_long(bytes) LimitExceeded
        "The change takes {bytes} bytes, which is more than one change may.";
    request_not_recorded() KmsInternal
        "The request could not be recorded in the audit trail. Try the request again.";
    too_many_operations() Throttling
        "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.";
    too_many_refusals() Throttling
        "Too many requests of this principal are refused. Try the request again later.";
    key_generation_timed_out(spec) DependencyTimeout
        "A key of spec {spec} could not be generated in time. Try the request again.";
    operation_not_supported(operation) UnsupportedOperation
        "The operation {operation} is not supported yet.";
    dry_run_succeeded() DryRunOperation
        "The request would have succeeded, but the DryRun option is set.";
    invalid_marker() InvalidMarker "";
    invalid_tag_marker(marker) InvalidMarker "Invalid NextMarker: {marker}";
    missing_member(member) Validation
        "1 validation error detected: Value null at '{member}' failed to satisfy constraint: \
         Member must not be null";

    // Callers and forwarded requests.
    caller_renamed() KmsInternal
        "The user behind this request was renamed in the meantime. Try the request again.";
    invalid_security_token() UnrecognizedClient
        "The security token included in the request is invalid.";
    credentials_not_for_iam() AccessDenied "Such credentials do not count for IAM.";
    other_request_signed() InvalidSignature "The caller has signed another request.";
    request_unknown_to_leader() UnknownOperation
        "The leader does not know this request. Do all nodes run the same version?";
    operation_unknown_to_leader() UnknownOperation "The leader does not know this operation.";
    request_unknown_to_node() UnknownOperation
        "The request is not known here. Do all nodes run the same version?";

    // Identifiers of keys, and their properties.
    invalid_arn(identifier) NotFound "Invalid arn {identifier}";
    alias_instead_of_key() InvalidArn "Key Aliases are not supported for this operation.";
    invalid_key_id(identifier) NotFound "Invalid keyId '{identifier}'";
    key_id_not_found(key_id) NotFound "Key '{key_id}' does not exist";
    key_exists(key) AlreadyExists "{key} already exists.";
    key_quota(max) LimitExceeded
        "An account can have at most {max} customer managed keys in a Region.";
    several_key_specs() Validation
        "You cannot specify KeySpec and CustomerMasterKeySpec in the same request.";
    key_spec_sm2() UnsupportedOperation "The key spec SM2 is not supported in this Region.";
    key_pair_spec_sm2() UnsupportedOperation
        "The key pair spec SM2 is not supported in this Region.";
    missing_key_usage() Validation
        "You must specify a KeyUsage value for all KMS keys except for symmetric encryption keys.";
    incompatible_key_usage(usage, spec) Validation
        "KeyUsage {usage} is not compatible with KeySpec {spec}";
    not_rotatable() UnsupportedOperation "";
    wrong_key_usage(key, usage, operation) InvalidKeyUsage
        "{key} key usage is {usage} which is not valid for {operation}.";
    no_public_key() UnsupportedOperation "";
    invalid_deletion_window() Validation
        "PendingWindowInDays must be between 7 and 30 (inclusive).";
    policy_not_found() NotFound "No such policy exists";
    policy_of_resource_shares() Validation
        "The AWS_RAM policy can only be managed by the RAM service.";

    // Aliases and tags.
    alias_not_found(alias) NotFound "Alias {alias} is not found.";
    alias_exists(alias) AlreadyExists "An alias with the name {alias} already exists";
    alias_quota(max) LimitExceeded "A KMS key can have at most {max} aliases.";
    alias_target_of_other_type() Validation
        "The current and the new target key of an alias must have the same key type and key usage.";
    alias_of_alias() Validation "Aliases must refer to keys. Not aliases";
    alias_without_prefix() Validation
        "Alias must start with the prefix \"alias/\". Please see \
         https://docs.aws.amazon.com/kms/latest/developerguide/kms-alias.html";
    invalid_alias_characters(alias) Validation "{alias} contains invalid characters for an alias";
    reserved_alias() NotAuthorized
        "The alias name for a customer managed CMK cannot begin with alias/aws/.";
    no_tags() Tag "At least one tag must be given.";
    no_tag_keys() Tag "At least one tag key must be given.";
    reserved_tag_key() Tag "Tags beginning with aws: are reserved";
    duplicate_tag_keys() Tag "Duplicate tag keys";
    too_many_tags() Tag "Too many tags";

    // Grants.
    grant_not_found(grant_id) NotFound "Grant ID {grant_id} not found";
    grant_quota(max) LimitExceeded "A KMS key can have at most {max} grants.";
    invalid_grant_id(grant_id) InvalidGrantId "Invalid grant ID {grant_id}";
    invalid_grant_token() InvalidGrantToken "A grant token in the request is not valid.";
    invalid_principal() InvalidArn "ARN does not refer to a valid principal";
    missing_grant_to_retire() Validation "Grant token OR (grant ID, key ID) must be specified";
    missing_constraints_for_service() Validation
        "A grant to a GranteeServicePrincipal must have a SourceArn constraint and a \
         RetiringPrincipal or RetiringServicePrincipal.";
    several_grant_constraints() Validation "More than one constraint supplied";
    several_principals(kind) Validation
        "Specify either {kind}Principal or {kind}ServicePrincipal, not both.";

    // Cryptography.
    key_without_material(key) KeyUnavailable "{key} has no key material here yet.";
    material_not_received(key) KeyUnavailable
        "{key} has not received this version of its key material yet.";
    incorrect_key() IncorrectKey
        "The key ID in the request does not identify a CMK that can perform this operation.";
    missing_key_id() Validation "A key ID is required to decrypt with an asymmetric key.";
    key_of_ciphertext_not_found() AccessDenied
        "The ciphertext refers to a customer master key that does not exist, does not exist in \
         this region, or you are not allowed to access.";
    invalid_ciphertext() InvalidCiphertext "";
    invalid_signature() KmsInvalidSignature "";
    invalid_mac() KmsInvalidMac "";
    invalid_public_key() Validation "";
    invalid_digest_length(algorithm) Validation
        "Digest is invalid length for algorithm {algorithm}.";
    incompatible_algorithm(algorithm, spec) InvalidKeyUsage
        "Algorithm {algorithm} is incompatible with key spec {spec}.";
    incompatible_message_type(message_type, algorithm) Validation
        "Message type {message_type} is incompatible with algorithm {algorithm}.";
    plaintext_too_long(spec, max) Validation
        "A key of spec {spec} cannot encrypt data larger than {max} bytes.";
    plaintext_too_long_for_algorithm(algorithm, spec, max) Validation
        "Algorithm {algorithm} and key spec {spec} cannot encrypt data larger than {max} bytes.";
    invalid_encryption_context() Validation "Invalid EncryptionContext";
    encryption_context_for_asymmetric_key() Validation
        "EncryptionContext is not supported when encrypting/decrypting with asymmetric CMKs.";
    data_key_under_asymmetric_key() InvalidKeyUsage
        "You cannot generate a data key with an asymmetric CMK";
    invalid_data_key_length() Validation "Please specify either number of bytes or key spec.";
    missing_number_of_bytes() Validation "NumberOfBytes is required.";
    dry_run_modifiers_without_dry_run() Validation
        "DryRunModifiers is valid only when DryRun is true.";
    member_required_for_ignored_ciphertext(member) Validation
        "{member} is required when DryRunModifiers is set to IGNORE_CIPHERTEXT.";
    incomplete_recipient() Validation
        "Recipient needs an AttestationDocument and a KeyEncryptionAlgorithm.";
    recipients_not_supported() UnsupportedOperation
        "Attested recipients are not supported here: no attestation root is configured.";
    invalid_attestation_document(error) Validation
        "The attestation document is not valid: {error}.";
    domain_key_exists() Conflict "A domain key of this id exists already.";

    // Import of key material.
    import_into_key_spec(spec) UnsupportedOperation
        "Key material cannot be imported into keys of the KeySpec {spec}.";
    unsupported_wrapping(algorithm, wrapping_key_spec, spec) UnsupportedOperation
        "The wrapping algorithm {algorithm} with the wrapping key spec {wrapping_key_spec} is not \
         supported for the key material of a key of key spec {spec}.";
    former_wrapping_algorithm(algorithm) UnsupportedOperation
        "The wrapping algorithm {algorithm} is no longer supported.";
    invalid_import_token(key) InvalidImportToken
        "The import token is not valid, or is not for {key}.";
    expired_import_token() ExpiredImportToken "The import token has expired.";
    material_cannot_be_unwrapped() InvalidCiphertext
        "The encrypted key material cannot be unwrapped with the wrapping key of the import token.";
    material_of_other_id(key) IncorrectKeyMaterial
        "The key material for {key} is not the one that the KeyMaterialId names.";
    material_of_other_spec(key, spec) IncorrectKeyMaterial
        "The key material for {key} is not key material for a key of key spec {spec}.";
    not_the_imported_material(key) IncorrectKeyMaterial
        "The key material is not what was imported before into {key}.";
    material_is_not_new(key) IncorrectKeyMaterial
        "The key material is not new: it belongs already to {key}.";
    material_id_of_new_material() Validation
        "A KeyMaterialId must not be set if the ImportType is NEW_KEY_MATERIAL";
    only_first_material(key) UnsupportedOperation
        "{key} is no symmetric encryption key and keeps its first key material.";
    import_member_for_asymmetric_key(key, spec) UnsupportedOperation
        "{key} key spec is {spec}: ImportType, KeyMaterialId and KeyMaterialDescription are for \
         symmetric encryption keys.";
    unknown_key_material(material_id, key) NotFound
        "Key material '{material_id}' does not belong to {key}.";
    missing_valid_to(model) Validation
        "A validTo date must be set if the ExpirationModel is {model}";
    unexpected_valid_to(model) Validation
        "A validTo date must not be set if the ExpirationModel is {model}";
    valid_to_in_the_past() Validation "The validTo date must be in the future.";
    valid_to_too_late() Validation "The validTo date must be at most 365 days from now.";

    // Rotation.
    rotation_in_progress() Conflict "A rotation of this key is currently in progress.";
    automatic_rotation_soon() Conflict
        "An automatic rotation of this key is currently in progress or scheduled to begin within \
         the next 20 minutes.";
    on_demand_rotation_quota(key) LimitExceeded
        "The on-demand rotations limit has been reached for the given keyId. No more on-demand \
         rotations can be performed for this key: {key}";
    other_material_pending_rotation(new, key, pending) KmsInvalidState
        "New key material (id: {new}) cannot be imported into KMS key {key}, because another key \
         material (id: {pending}) is pending rotation.";
    no_material_pending_rotation(key) KmsInvalidState
        "No available key material pending rotation for the key: {key}.";
    pending_material_missing(key) KmsInvalidState
        "{key} has new key material that is not imported here.";
    pending_material_missing_in_replica(key) KmsInvalidState
        "{key} has new key material that is not imported into every replica key yet.";

    // Custom key stores.
    key_store_not_found(store) CustomKeyStoreNotFound "Custom key store {store} does not exist.";
    several_key_store_names() Validation
        "Specify either CustomKeyStoreId or CustomKeyStoreName, not both.";
    key_store_member_required(member, case) Validation "{member} is required {case}.";
    key_store_member_not_valid(member, case) Validation "{member} is not valid {case}.";
    key_store_name_in_use(name) CustomKeyStoreNameInUse
        "The account already has a custom key store with the name {name}.";
    key_store_quota(quota) LimitExceeded
        "The account has reached its quota of {quota} custom key stores in this Region.";
    key_store_state(store, state, needed) CustomKeyStoreInvalidState
        "Custom key store {store} is {state}. It must be {needed} for this request.";
    key_store_changed(store) KmsInternal
        "Another request has changed custom key store {store}. Try the request again.";
    key_store_has_keys(store) CustomKeyStoreHasCmks
        "Custom key store {store} contains KMS keys. Keys that are pending deletion count too.";
    unsupported_key_in_store() UnsupportedOperation
        "Custom key stores support only single-Region symmetric encryption keys.";
    random_from_external_store() UnsupportedOperation
        "GenerateRandom does not support external key stores.";
    hsm_cluster_not_found(cluster) CloudHsmClusterNotFound
        "The CloudHSM cluster {cluster} is not configured for this account.";
    hsm_cluster_not_active(cluster) CloudHsmClusterNotActive
        "The CloudHSM cluster {cluster} is not active.";
    hsm_cluster_in_use(cluster) CloudHsmClusterInUse
        "A custom key store already uses the CloudHSM cluster {cluster}, or a cluster with the \
         same backup history.";
    hsm_cluster_not_related(cluster) CloudHsmClusterNotRelated
        "The CloudHSM cluster {cluster} does not share a backup history with the cluster of the \
         custom key store.";
    too_few_hsms(cluster) CloudHsmClusterInvalidConfiguration
        "The CloudHSM cluster {cluster} must have at least two active HSMs in different \
         Availability Zones. The log of the nodes says why an HSM is not active.";
    incorrect_trust_anchor(cluster) IncorrectTrustAnchor
        "TrustAnchorCertificate is not the trust anchor of the CloudHSM cluster {cluster} in PEM \
         format.";
    xks_uri_in_use() XksProxyUriInUse
        "Another external key store uses this XksProxyUriEndpoint and XksProxyUriPath.";
    xks_endpoint_in_use() XksProxyUriEndpointInUse
        "Another external key store uses this XksProxyUriEndpoint. Only key stores with \
         PUBLIC_ENDPOINT connectivity can share an endpoint.";
    xks_service_in_use() XksProxyVpcEndpointServiceInUse
        "Another external key store uses this VPC endpoint service.";
    xks_key_in_use(key) XksKeyAlreadyInUse
        "The external key {key} is already associated with a KMS key in this external key store.";
    xks_key_spec(spec) XksKeyInvalidConfiguration
        "The key spec of the external key must be AES_256. The key spec of specified external \
         key is {spec}.";
    xks_key_status(status) XksKeyInvalidConfiguration
        "The status of the external key must be ENABLED. The status of specified external key is \
         {status}.";
    xks_key_usage(usage) XksKeyInvalidConfiguration
        "The key usage of the external key must include ENCRYPT and DECRYPT. The key usage of \
         specified external key is {usage}.";
    corrupted_by_xks_proxy() KmsInvalidState
        "The ciphertext that the external key store proxy submitted for decryption, or the \
         encryption context, is corrupted, missing, or otherwise invalid.";
    corrupted_by_hsm() KmsInvalidState "Your CloudHSM cluster returned invalid data.";

    // Multi-Region keys.
    not_a_primary_key(key) UnsupportedOperation "{key} is not a multi-region primary key.";
    already_primary_key(key) UnsupportedOperation "{key} is the primary key already.";
    replica_being_created(key) KmsInvalidState
        "{key} cannot change its primary Region while a replica key is being created.";
    material_in_transit(key) KmsInvalidState
        "{key} cannot change its primary Region while new key material is on its way to that \
         Region.";
    unknown_rotation_of_primary(key) KmsInvalidState
        "{key} does not know yet how its primary key is rotated. Try again.";
    unknown_region(region) UnsupportedOperation "The Region {region} is not part of this cluster.";
    unreachable_region(region) KmsInternal
        "The Region {region} cannot be reached; nothing was changed. Try the request again.";
    region_of_other_partition(region, partition) UnsupportedOperation
        "The Region {region} is not in the partition {partition}.";
    old_region(region) KmsInternal
        "The Region {region} runs a version before 0.4.0; nothing was changed. Upgrade it first.";
    old_nodes() ServiceUnavailable
        "This Region accepts no changes until a majority of its nodes have been upgraded.";
    signed_request_too_long() RequestEntityTooLarge
        "The request is too long to be sent to another Region as it was signed.";
    refused_replica(region) AlreadyExists "The Region {region} refused the replica.";
    unconfirmed_replica(region) KmsInternal
        "The replica in {region} is reserved, but the Region has not confirmed it yet. Repeat the \
         request.";
    key_quota_of_region(region) LimitExceeded
        "The account has reached its quota of keys in {region}.";
}
