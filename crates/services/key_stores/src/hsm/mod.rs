//! CloudHSM key stores on PKCS#11 tokens.
//!
//! `agent` runs one agent process. `cluster` has the settings of a cluster, `passwords` the login
//! and the rotation of the password. `supervisor` keeps an agent running for each token of a
//! connected key store, and `client` distributes requests among them.

mod agent;
mod client;
mod cluster;
mod passwords;
mod supervisor;

pub use agent::{Agent, AgentSetup, find_program};
pub use client::HsmClient;
pub use cluster::{HsmCluster, TokenPlace};
use meridian_hsm_agent::protocol::Fault;
use meridian_model::{ErrorCode, ServiceError};
pub use passwords::{Login, Passwords, RotationError};

pub(crate) fn unreachable_cluster() -> ServiceError {
    let message = "KMS cannot communicate with your CloudHSM cluster. This might be a transient \
        network issue. If you see this error repeatedly, verify network ACLs and security group \
        rules, and that the cluster has an active HSM.";
    ServiceError::new(ErrorCode::KmsInvalidState, message)
}

/// Returns the error of a cryptographic operation. Texts of a module are only for the log.
fn service_error(fault: &Fault) -> ServiceError {
    let invalid_state = |message| ServiceError::new(ErrorCode::KmsInvalidState, message);
    match fault {
        Fault::NotAuthentic => ServiceError::invalid_ciphertext(),
        Fault::InvalidData => ServiceError::corrupted_by_hsm(),
        Fault::NoSession => ServiceError::new(
            ErrorCode::KmsInternal,
            "Your CloudHSM cluster has no free PKCS #11 sessions. Back off and retry the request.",
        ),
        Fault::LockedOut => invalid_state(
            "KMS cannot communicate with your CloudHSM cluster because the kmsuser is locked out. \
             Disconnect the key store, reset the kmsuser password, update it for the key store, \
             and retry the request.",
        ),
        Fault::WrongPassword => invalid_state(
            "KMS cannot log in to your CloudHSM cluster because the kmsuser password has changed. \
             Disconnect the key store, update its password, and connect it again.",
        ),
        Fault::NoKey => invalid_state("KMS cannot find the key material in your CloudHSM cluster."),
        Fault::Refused(_) => invalid_state("Your CloudHSM cluster has refused the request."),
        Fault::Unsupported(feature) => ServiceError::new(
            ErrorCode::KmsInvalidState,
            format!("Your CloudHSM cluster does not support {feature}."),
        ),
        Fault::Unavailable(_) | Fault::NoUser | Fault::LoggedIn => unreachable_cluster(),
    }
}
