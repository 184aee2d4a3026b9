//! Turns the members of CreateCustomKeyStore and UpdateCustomKeyStore into the settings of a
//! backend, with sealed secrets.

use meridian_crypto::{SealedSecret, SecretBytes};
use meridian_model::shapes::{
    CreateCustomKeyStoreRequest, UpdateCustomKeyStoreRequest, XksProxyAuthenticationCredentialType,
};
use meridian_model::{
    AccountId, ConnectionStateType, CustomKeyStoreType, KeyStoreId, SecretString, ServiceError,
    XksProxyConnectivityType as Connectivity,
};
use meridian_state::records::key_stores::{
    Backend, EndpointService, HsmBackend, KeyStoreRecord, ProxyCredential, XksBackend,
};

use crate::kms::Kms;
use crate::kms::operations::key_stores::connectivity;

const FOR_HSM: &str = "for a key store of the type AWS_CLOUDHSM";
const FOR_XKS: &str = "for a key store of the type EXTERNAL_KEY_STORE";

/// The members that both requests have.
struct Members<'a> {
    cluster_id: Option<&'a String>,
    password: Option<&'a SecretString>,
    connectivity: Option<Connectivity>,
    endpoint: Option<&'a String>,
    path: Option<&'a String>,
    credential: Option<&'a XksProxyAuthenticationCredentialType>,
    service_name: Option<&'a String>,
    service_owner: Option<&'a String>,
}

macro_rules! members {
    ($request:ident) => {
        Members {
            cluster_id: $request.cloud_hsm_cluster_id.as_ref(),
            password: $request.key_store_password.as_ref(),
            connectivity: $request.xks_proxy_connectivity,
            endpoint: $request.xks_proxy_uri_endpoint.as_ref(),
            path: $request.xks_proxy_uri_path.as_ref(),
            credential: $request.xks_proxy_authentication_credential.as_ref(),
            service_name: $request.xks_proxy_vpc_endpoint_service_name.as_ref(),
            service_owner: $request.xks_proxy_vpc_endpoint_service_owner.as_ref(),
        }
    };
}

/// Each function returns the name of a given member of its group.
impl Members<'_> {
    fn of_hsm(&self) -> Option<&'static str> {
        self.cluster_id
            .and(Some("CloudHsmClusterId"))
            .or(self.password.and(Some("KeyStorePassword")))
    }

    fn of_xks(&self) -> Option<&'static str> {
        self.connectivity
            .and(Some("XksProxyConnectivity"))
            .or(self.endpoint.and(Some("XksProxyUriEndpoint")))
            .or(self.path.and(Some("XksProxyUriPath")))
            .or(self.credential.and(Some("XksProxyAuthenticationCredential")))
            .or(self.of_service())
    }

    fn of_service(&self) -> Option<&'static str> {
        self.service_name
            .and(Some("XksProxyVpcEndpointServiceName"))
            .or(self.service_owner.and(Some("XksProxyVpcEndpointServiceOwner")))
    }
}

fn required<T>(value: Option<T>, member: &str, case: &str) -> Result<T, ServiceError> {
    value.ok_or_else(|| ServiceError::key_store_member_required(member, case))
}

fn refuse(member: Option<&str>, case: &str) -> Result<(), ServiceError> {
    member.map_or(Ok(()), |member| Err(ServiceError::key_store_member_not_valid(member, case)))
}

/// Plans the settings of one key store.
pub(super) struct Planner<'a> {
    pub(super) service: &'a Kms,
    pub(super) account: AccountId,
    pub(super) id: KeyStoreId,
}

impl Planner<'_> {
    pub(super) fn create(
        &self,
        request: &CreateCustomKeyStoreRequest,
    ) -> Result<Backend, ServiceError> {
        let (given, anchor) = (members!(request), request.trust_anchor_certificate.as_ref());
        if request.custom_key_store_type == Some(CustomKeyStoreType::ExternalKeyStore) {
            refuse(anchor.and(Some("TrustAnchorCertificate")), FOR_XKS)?;
            return self.xks(&given, None).map(Backend::Xks);
        }
        refuse(given.of_xks(), FOR_HSM)?;
        let cluster_id = required(given.cluster_id, "CloudHsmClusterId", FOR_HSM)?;
        let password = required(given.password, "KeyStorePassword", FOR_HSM)?;
        let anchor = required(anchor, "TrustAnchorCertificate", FOR_HSM)?;
        let cluster = self.service.key_stores.cluster(self.account, cluster_id)?;
        cluster.require_active()?;
        if !cluster.has_trust_anchor(anchor) {
            return Err(ServiceError::incorrect_trust_anchor(cluster_id));
        }
        Ok(Backend::Hsm(HsmBackend {
            cluster_id: cluster_id.clone(),
            original_cluster_id: cluster.original_id().to_owned(),
            trust_anchor: anchor.clone(),
            password: self.seal(password)?,
            rotation: None,
            failed_logins: 0,
        }))
    }

    /// Returns `None` if the request has no setting of a backend.
    pub(super) fn update(
        &self,
        store: &KeyStoreRecord,
        request: &UpdateCustomKeyStoreRequest,
    ) -> Result<Option<Backend>, ServiceError> {
        let given = members!(request);
        if given.of_hsm().or(given.of_xks()).is_none() {
            return Ok(None);
        }
        Ok(Some(match &store.backend {
            Backend::Xks(old) => Backend::Xks(self.xks(&given, Some(old))?),
            Backend::Hsm(old) => {
                refuse(given.of_xks(), FOR_HSM)?;
                store.require(ConnectionStateType::Disconnected)?;
                Backend::Hsm(self.updated_hsm(&given, old.clone())?)
            }
        }))
    }

    fn updated_hsm(
        &self,
        given: &Members<'_>,
        mut hsm: HsmBackend,
    ) -> Result<HsmBackend, ServiceError> {
        if let Some(cluster_id) = given.cluster_id {
            let cluster = self.service.key_stores.cluster(self.account, cluster_id)?;
            cluster.require_active()?;
            if cluster.original_id() != hsm.original_cluster_id
                || !cluster.has_trust_anchor(&hsm.trust_anchor)
            {
                return Err(ServiceError::hsm_cluster_not_related(cluster_id));
            }
            hsm.cluster_id.clone_from(cluster_id);
        }
        if let Some(password) = given.password {
            hsm.password = self.seal(password)?;
            hsm.failed_logins = 0;
            // Tokens that the officer has not reset may have the password of the rotation.
            if let Some(rotation) = &mut hsm.rotation {
                rotation.tokens.clear();
            }
        }
        Ok(hsm)
    }

    /// Members that are not given keep their `old` values.
    fn xks(
        &self,
        given: &Members<'_>,
        old: Option<&XksBackend>,
    ) -> Result<XksBackend, ServiceError> {
        refuse(given.of_hsm(), FOR_XKS)?;
        let kind = given.connectivity.or(old.map(connectivity));
        let kind = required(kind, "XksProxyConnectivity", FOR_XKS)?;
        let same_kind = old.filter(|old| connectivity(old) == kind);
        let case = format!("with the XksProxyConnectivity {kind}");
        let endpoint = given.endpoint.or(same_kind.map(|old| &old.endpoint));
        let path = given.path.or(old.map(|old| &old.path));
        let credential = given.credential.map(|given| self.credential(given)).transpose()?;
        let credential = credential.or_else(|| old.map(|old| old.credential.clone()));
        let service = match kind {
            Connectivity::PublicEndpoint => refuse(given.of_service(), &case).map(|()| None)?,
            Connectivity::VpcEndpointService => Some(self.endpoint_service(
                given,
                old.and_then(|old| old.service.as_ref()),
                &case,
            )?),
        };
        Ok(XksBackend {
            endpoint: required(endpoint, "XksProxyUriEndpoint", &case)?.clone(),
            path: required(path, "XksProxyUriPath", FOR_XKS)?.clone(),
            service,
            credential: required(credential, "XksProxyAuthenticationCredential", FOR_XKS)?,
        })
    }

    fn endpoint_service(
        &self,
        given: &Members<'_>,
        old: Option<&EndpointService>,
        case: &str,
    ) -> Result<EndpointService, ServiceError> {
        let name = given.service_name.or(old.map(|old| &old.name));
        // Decoding has checked that an owner has twelve digits.
        let owner = given.service_owner.and_then(|owner| owner.parse().ok());
        Ok(EndpointService {
            name: required(name, "XksProxyVpcEndpointServiceName", case)?.clone(),
            owner: owner.or(old.map(|old| old.owner)).unwrap_or(self.account),
        })
    }

    fn credential(
        &self,
        given: &XksProxyAuthenticationCredentialType,
    ) -> Result<ProxyCredential, ServiceError> {
        Ok(ProxyCredential {
            access_key_id: given.access_key_id.expose().to_owned(),
            secret: self.seal(&given.raw_secret_access_key)?,
            since: self.service.node.now(),
        })
    }

    fn seal(&self, secret: &SecretString) -> Result<SealedSecret, ServiceError> {
        self.service
            .seal_for_key_store(self.id, &SecretBytes::copy_from(secret.expose().as_bytes()))
    }
}
