//! The `additionalEventData` of audit records about key stores and their keys (AWS KMS Developer
//! Guide, "Examples of AWS KMS log entries").

use meridian_audit::JsonText;
use meridian_model::{AccountId, KeyArn, KeyId, Operation, Request, Route};
use meridian_state::RegionState;
use meridian_state::records::key_stores::{BackingKey, DeletedHsmKey};
use serde_json::{Value, json};

/// Returns the data about the key store that a request names.
pub(crate) fn of_store(
    state: &RegionState,
    account: AccountId,
    request: &Request,
) -> Option<JsonText> {
    let id = match request {
        Request::ConnectCustomKeyStore(request) => &request.custom_key_store_id,
        Request::DisconnectCustomKeyStore(request) => &request.custom_key_store_id,
        Request::UpdateCustomKeyStore(request) => &request.custom_key_store_id,
        Request::DeleteCustomKeyStore(request) => &request.custom_key_store_id,
        _ => return None,
    };
    let store = state.key_store(account, id.parse().ok()?)?;
    Some(JsonText::object(|object| {
        object
            .string("customKeyStoreName", &store.name)
            .optional("clusterId", store.backend.cluster_id());
    }))
}

/// Returns the data about the last of `keys` that is in a key store.
pub(crate) fn of_keys(
    state: &RegionState,
    operation: Operation,
    keys: &[KeyArn],
) -> Option<JsonText> {
    let (key_id, (store, backing_key)) = keys
        .iter()
        .rev()
        .find_map(|arn| Some((arn.key_id, state.store_of_id(arn.account, arn.key_id)?)))?;
    match (operation, backing_key) {
        (Operation::CreateKey, BackingKey::Hsm(handle)) => Some(JsonText::object(|object| {
            object.string("backingKey", &described(key_id, *handle).to_string());
        })),
        (Operation::ScheduleKeyDeletion, BackingKey::Hsm(handle)) => {
            Some(JsonText::object(|object| {
                object
                    .unescaped("customKeyStoreId", store.id)
                    .optional("clusterId", store.backend.cluster_id());
                object.string("backingKeys", &json!([described(key_id, *handle)]).to_string());
            }))
        }
        _ if Route::of(operation) == Route::Cryptography => Some(JsonText::object(|object| {
            object.unescaped("customKeyStoreId", store.id);
            if let BackingKey::External(id) = backing_key {
                object.string("xksKeyId", id);
            }
        })),
        _ => None,
    }
}

/// Returns the data of the event `DeleteKey`.
pub(crate) fn of_deletion(key: &DeletedHsmKey, is_destroyed: bool) -> JsonText {
    let backing_key = described(key.key_id, key.handle);
    let mut status = backing_key.clone();
    status["deletionStatus"] = if is_destroyed { "SUCCESS" } else { "FAILURE" }.into();
    JsonText::object(|object| {
        object.unescaped("customKeyStoreId", key.store).string("clusterId", &key.cluster_id);
        object.string("backingKeys", &json!([backing_key]).to_string());
        object.string("backingKeysDeletionStatus", &json!([status]).to_string());
    })
}

fn described(key_id: KeyId, handle: u64) -> Value {
    json!({"keyHandle": handle.to_string(), "backingKeyId": key_id.to_string()})
}
