//! Custom key stores: the six operations are here. `settings` validates their members, [`keys`]
//! creates keys in them, [`layer`] uses these keys, and [`records`] has their audit data.
//!
//! Always true: a backend gets no request before the caller is authorized, and none for a change
//! that the state would refuse anyway.

pub(crate) mod keys;
pub(crate) mod layer;
pub(crate) mod records;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes, random};
use meridian_key_stores::OpenStore;
use meridian_key_stores::xks::fault::Fault;
use meridian_model::shapes::{
    ConnectCustomKeyStoreResponse, CreateCustomKeyStoreRequest, CreateCustomKeyStoreResponse,
    CustomKeyStoresListEntry, DeleteCustomKeyStoreResponse, DescribeCustomKeyStoresRequest,
    DescribeCustomKeyStoresResponse, DisconnectCustomKeyStoreResponse, UpdateCustomKeyStoreRequest,
    UpdateCustomKeyStoreResponse, XksProxyConfigurationType,
};
use meridian_model::{
    CustomKeyStoreType, KeyStoreId, Operation, Response, ServiceError, XksProxyConnectivityType,
};
use meridian_policy::action::{self, InAccount};
use meridian_state::records::key_stores::{
    Backend, Connection, KeyStoreChange, KeyStoreCommand, KeyStoreRecord, XksBackend,
};
use meridian_state::{Command, RegionState, apply};
use subtle::ConstantTimeEq;

use crate::authorization::access::Access;
use crate::authorization::conditions::Subject;
use crate::changes::commit::Rejected;
use crate::changes::plan::Plan;
use crate::key_ring::log_internal;
use crate::kms::Kms;
use crate::pages;

/// Maximum time that a request waits for work of the leader in the background.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Returns a key store of the caller's account.
pub(crate) fn find(access: &Access<'_>, id: &str) -> Result<Arc<KeyStoreRecord>, ServiceError> {
    let store = id.parse().ok().and_then(|id| access.state.key_store(access.account(), id));
    store.cloned().ok_or_else(|| ServiceError::key_store_not_found(id))
}

fn allowed_store<A: InAccount>(
    access: &mut Access<'_>,
    id: &str,
) -> Result<Arc<KeyStoreRecord>, ServiceError> {
    access.allow_in_account::<A>(Subject::KeyStores)?;
    find(access, id)
}

/// `DescribeCustomKeyStores`
pub(crate) fn describe(
    access: &mut Access<'_>,
    request: &DescribeCustomKeyStoresRequest,
) -> Result<Response, ServiceError> {
    let (id, name) = (&request.custom_key_store_id, &request.custom_key_store_name);
    if id.is_some() && name.is_some() {
        return Err(ServiceError::several_key_store_names());
    }
    let after: Option<KeyStoreId> = pages::parse_marker(request.marker.as_deref())?;
    access.allow_in_account::<action::DescribeCustomKeyStores>(Subject::KeyStores)?;
    let mut stores: Vec<_> = access.state.key_stores_of(access.account()).collect();
    stores.retain(|store| id.as_ref().is_none_or(|id| *id == store.id.to_string()));
    stores.retain(|store| name.as_ref().is_none_or(|name| *name == store.name));
    if let Some(named) = id.as_ref().or(name.as_ref()).filter(|_| stores.is_empty()) {
        return Err(ServiceError::key_store_not_found(named));
    }
    let rest = stores.into_iter().filter(|store| Some(store.id) > after);
    let size = pages::page_size(request.limit, 100, 1_000);
    let page = pages::page(rest, size, |store| store.id.to_string());
    Ok(DescribeCustomKeyStoresResponse {
        custom_key_stores: page.items.iter().map(|store| entry(store)).collect(),
        truncated: page.next_marker.is_some(),
        next_marker: page.next_marker,
    }
    .into())
}

fn entry(store: &KeyStoreRecord) -> CustomKeyStoresListEntry {
    let (kind, hsm, xks) = match &store.backend {
        Backend::Hsm(hsm) => (CustomKeyStoreType::AwsCloudhsm, Some(hsm), None),
        Backend::Xks(xks) => (CustomKeyStoreType::ExternalKeyStore, None, Some(xks)),
    };
    CustomKeyStoresListEntry {
        custom_key_store_id: store.id.to_string(),
        custom_key_store_name: store.name.clone(),
        cloud_hsm_cluster_id: hsm.map(|hsm| hsm.cluster_id.clone()),
        trust_anchor_certificate: hsm.map(|hsm| hsm.trust_anchor.clone()),
        connection_state: store.connection.state(),
        connection_error_code: match store.connection {
            Connection::Failed(code) => Some(code),
            _ => None,
        },
        creation_date: store.created_at,
        custom_key_store_type: kind,
        xks_proxy_configuration: xks.map(|xks| XksProxyConfigurationType {
            connectivity: Some(connectivity(xks)),
            access_key_id: Some(xks.credential.access_key_id.clone()),
            uri_endpoint: Some(xks.endpoint.clone()),
            uri_path: Some(xks.path.clone()),
            vpc_endpoint_service_name: xks.service.as_ref().map(|service| service.name.clone()),
            vpc_endpoint_service_owner: xks
                .service
                .as_ref()
                .map(|service| service.owner.to_string()),
        }),
    }
}

const fn connectivity(backend: &XksBackend) -> XksProxyConnectivityType {
    match backend.service {
        Some(_) => XksProxyConnectivityType::VpcEndpointService,
        None => XksProxyConnectivityType::PublicEndpoint,
    }
}

/// `DeleteCustomKeyStore`
pub(crate) fn delete(access: &mut Access<'_>, id: &str) -> Result<Plan, ServiceError> {
    let store = allowed_store::<action::DeleteCustomKeyStore>(access, id)?;
    Ok(Plan::new(store.command(KeyStoreChange::Delete).into(), |_, _| {
        DeleteCustomKeyStoreResponse {}
    }))
}

impl Kms {
    /// `CreateCustomKeyStore`
    pub(crate) async fn create_key_store(
        &self,
        access: &mut Access<'_>,
        request: &CreateCustomKeyStoreRequest,
    ) -> Result<Plan, ServiceError> {
        access.allow_in_account::<action::CreateCustomKeyStore>(Subject::KeyStores)?;
        let account = access.account();
        let random = random::random_bytes().map_err(log_internal("generating a key store ID"))?;
        let id = KeyStoreId::new(random);
        let backend = settings::Planner { service: self, account, id }.create(request)?;
        let same =
            access.state.key_stores_of(account).find(|store| self.is_repeated(request, store));
        let command = if let Some(store) = same {
            // Changes nothing, but fails if the key store was deleted meanwhile.
            store.command(KeyStoreChange::Update { name: None, backend: None })
        } else {
            let name = request.custom_key_store_name.clone();
            let change = KeyStoreChange::Create { name, backend: backend.clone() };
            let command = KeyStoreCommand { account, id, revision: 0, change };
            self.test_settings::<action::CreateCustomKeyStore>(access, &command, &backend).await?;
            command
        };
        let custom_key_store_id = command.id.to_string();
        Ok(Plan::new(command.into(), |_, _| CreateCustomKeyStoreResponse { custom_key_store_id }))
    }

    /// Returns whether `store` is a disconnected CloudHSM key store with the values of the request.
    fn is_repeated(&self, request: &CreateCustomKeyStoreRequest, store: &KeyStoreRecord) -> bool {
        let (Backend::Hsm(hsm), Some(password)) = (&store.backend, &request.key_store_password)
        else {
            return false;
        };
        let is_given =
            |stored: SecretBytes| stored.expose().ct_eq(password.expose().as_bytes()).into();
        store.connection == Connection::Disconnected
            && store.name == request.custom_key_store_name
            && Some(&hsm.cluster_id) == request.cloud_hsm_cluster_id.as_ref()
            && self.unsealer(store.id)(&hsm.password).is_ok_and(is_given)
    }

    /// `UpdateCustomKeyStore`
    pub(crate) async fn update_key_store(
        &self,
        access: &mut Access<'_>,
        request: &UpdateCustomKeyStoreRequest,
    ) -> Result<Plan, ServiceError> {
        let store =
            allowed_store::<action::UpdateCustomKeyStore>(access, &request.custom_key_store_id)?;
        let planner = settings::Planner { service: self, account: store.account, id: store.id };
        let backend = planner.update(&store, request)?;
        let name = request.new_custom_key_store_name.clone();
        let command = store.command(KeyStoreChange::Update { name, backend: backend.clone() });
        // A new password needs no test, so that it can be set while only one HSM is left.
        let needs_test =
            |new: &Backend| new.cluster_id().is_none() || request.cloud_hsm_cluster_id.is_some();
        if let Some(backend) = backend.filter(needs_test) {
            self.test_settings::<action::UpdateCustomKeyStore>(access, &command, &backend).await?;
        }
        Ok(Plan::new(command.into(), |_, _| UpdateCustomKeyStoreResponse {}))
    }

    /// Tests the backend that `command` would store, and authorizes the caller again afterwards.
    async fn test_settings<A: InAccount>(
        &self,
        access: &mut Access<'_>,
        command: &KeyStoreCommand,
        backend: &Backend,
    ) -> Result<(), ServiceError> {
        self.try_command(command)?;
        let KeyStoreCommand { account, id, .. } = *command;
        let (operation, context) = (access.request().operation(), access.context());
        match backend {
            Backend::Hsm(hsm) => {
                let cluster = self.key_stores.cluster(account, &hsm.cluster_id)?;
                if operation == Operation::CreateCustomKeyStore {
                    self.key_stores.require_own_tokens(&cluster)?;
                }
                cluster.probe().await?;
            }
            Backend::Xks(xks) => {
                let client = self.key_stores.xks_client(account, id, xks, &self.unsealer(id));
                let client = client.map_err(Fault::for_settings)?;
                // AWS KMS has no route to a VPC endpoint service before the first connection.
                if xks.service.is_none() || operation != Operation::CreateCustomKeyStore {
                    let health = client.check_health(operation.name(), &context.request_id).await;
                    health.map_err(Fault::for_settings)?;
                }
            }
        }
        access.renew(self.node.state())?;
        access.allow_in_account::<A>(Subject::KeyStores).map(drop)
    }

    /// `ConnectCustomKeyStore`. The leader does the rest in the background.
    pub(crate) fn connect_key_store(
        &self,
        access: &mut Access<'_>,
        id: &str,
    ) -> Result<Plan, ServiceError> {
        let store = allowed_store::<action::ConnectCustomKeyStore>(access, id)?;
        if store.connection == Connection::Disconnected
            && let Some(cluster_id) = store.backend.cluster_id()
            && let Ok(cluster) = self.key_stores.cluster(store.account, cluster_id)
        {
            cluster.require_active()?;
        }
        let change = KeyStoreChange::Connect { request_id: access.context().request_id.clone() };
        Ok(Plan::new(store.command(change).into(), |_, _| ConnectCustomKeyStoreResponse {}))
    }

    /// `DisconnectCustomKeyStore`. Waits for `DISCONNECTED` if that takes only a moment, because
    /// scripts for CloudHSM key stores update or connect directly afterwards.
    pub(crate) async fn disconnect_key_store(
        &self,
        access: &mut Access<'_>,
        id: &str,
    ) -> Result<(Response, u64), Rejected> {
        let store = allowed_store::<action::DisconnectCustomKeyStore>(access, id)?;
        self.charge_change(access)?;
        let committed = self.node.commit(store.command(KeyStoreChange::Disconnect).into()).await?;
        let is_done = |state: &RegionState| {
            let current = state.key_store(store.account, store.id);
            current.is_none_or(|store| store.connection != Connection::Disconnecting)
        };
        self.await_state(is_done).await;
        Ok((Response::from(DisconnectCustomKeyStoreResponse {}), committed.log_index))
    }

    /// Returns whether the state meets `condition` within [`WAIT_MAX`].
    async fn await_state(&self, condition: impl Fn(&RegionState) -> bool) -> bool {
        let mut applied = self.node.group().applied();
        let reached = async {
            while !condition(&self.node.state()) {
                applied.changed().await.ok()?;
            }
            Some(())
        };
        tokio::time::timeout(WAIT_MAX, reached).await == Ok(Some(()))
    }

    /// Applies `command` to a copy of the state, and returns its refusal.
    fn try_command(&self, command: &KeyStoreCommand) -> Result<(), ServiceError> {
        let command = Command { at: self.node.now(), op: command.clone().into() };
        apply(&mut RegionState::clone(&self.node.state()), &command).outcome.map(drop)
    }

    /// Returns a connected key store on this node.
    pub(crate) fn open_key_store(
        &self,
        store: &KeyStoreRecord,
    ) -> Result<Arc<OpenStore>, ServiceError> {
        self.key_stores.open(store, &self.unsealer(store.id))
    }

    /// Returns the function that opens the secrets of a key store.
    pub(crate) fn unsealer(
        &self,
        id: KeyStoreId,
    ) -> impl Fn(&SealedSecret) -> Result<SecretBytes, ServiceError> {
        move |sealed| {
            self.node.ring()?.open_secret(&self.node.state(), &SecretBinding::KeyStore(id), sealed)
        }
    }

    pub(crate) fn seal_for_key_store(
        &self,
        id: KeyStoreId,
        secret: &SecretBytes,
    ) -> Result<SealedSecret, ServiceError> {
        self.node.ring()?.seal_secret(&self.node.state(), &SecretBinding::KeyStore(id), secret)
    }
}
