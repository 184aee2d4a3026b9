//! An HSM cluster of the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU8, NonZeroU16};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use meridian_hsm_agent::protocol::{AgentCall, Fault};
use meridian_model::ServiceError;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::config::{ClusterSection, HsmSection};
use crate::hsm::agent::{Agent, find_program};

/// As in AWS CloudHSM.
const HSMS_MAX: usize = 28;

/// The settings with which a module finds a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenPlace {
    /// The PKCS#11 module.
    pub module: PathBuf,
    /// Environment variables of the module.
    pub environment: BTreeMap<String, String>,
    /// The label of the token.
    pub label: String,
}

/// A cluster whose settings are checked.
#[derive(Debug, PartialEq, Eq)]
pub struct HsmCluster {
    pub(crate) section: ClusterSection,
    pub(super) program: PathBuf,
    trust_anchor: CertificateDer<'static>,
}

impl HsmCluster {
    pub(crate) fn load(section: &ClusterSection, program: Option<&Path>) -> Result<Self> {
        ensure!(
            is_cluster_id(&section.id)
                && section.original_cluster_id.as_deref().is_none_or(is_cluster_id),
            "a cluster ID must be cluster- followed by 11 to 16 letters or digits from 2 to 7"
        );
        let tokens: BTreeSet<_> = section.hsms.iter().map(|hsm| &hsm.token).collect();
        ensure!(tokens.len() == section.hsms.len(), "hsms: a token occurs twice");
        ensure!(tokens.len() <= HSMS_MAX, "hsms: at most {HSMS_MAX} are allowed");
        ensure!(section.hsms.iter().all(|hsm| !hsm.zones.is_empty()), "hsms: a token has no zone");
        ensure!(section.module.is_file(), "module: there is no file {}", section.module.display());
        let program = program.map_or_else(find_program, |path| Ok(path.to_owned()))?;
        ensure!(program.is_file(), "hsm_agent: there is no file {}", program.display());
        let place = || format!("trust_anchor: {}", section.trust_anchor.display());
        let text =
            meridian_system::text_file::read(&section.trust_anchor, 1).with_context(place)?;
        let trust_anchor = certificate(&text).context("no PEM certificate").with_context(place)?;
        Ok(Self { section: section.clone(), program: std::path::absolute(program)?, trust_anchor })
    }

    /// Returns the ID of the first cluster of its backup history.
    #[must_use]
    pub fn original_id(&self) -> &str {
        self.section.original_cluster_id.as_ref().unwrap_or(&self.section.id)
    }

    /// Checks that the operator has not deactivated the cluster.
    ///
    /// # Errors
    /// `CloudHsmClusterNotActiveException`.
    pub fn require_active(&self) -> Result<(), ServiceError> {
        match self.section.active {
            Some(false) => Err(ServiceError::hsm_cluster_not_active(&self.section.id)),
            _ => Ok(()),
        }
    }

    /// Returns whether connecting replaces the password by a random one.
    #[must_use]
    pub fn rotates_password(&self) -> bool {
        self.section.rotate_password == Some(true)
    }

    /// Returns whether `token` is one of the cluster, as far as the settings show.
    pub(crate) fn has_token(&self, token: &TokenPlace) -> bool {
        let resolved = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let differs =
            |(name, value)| self.section.environment.get(name).is_some_and(|own| own != value);
        self.section.hsms.iter().any(|hsm| hsm.token == token.label)
            && resolved(&self.section.module) == resolved(&token.module)
            && !token.environment.iter().any(differs)
    }

    /// Returns whether `pem` is the trust anchor of the cluster.
    #[must_use]
    pub fn has_trust_anchor(&self, pem: &str) -> bool {
        certificate(pem).as_ref() == Some(&self.trust_anchor)
    }

    /// Checks that tokens in two zones are present. Does not log in.
    ///
    /// # Errors
    /// `CloudHsmClusterInvalidConfigurationException`.
    pub async fn probe(&self) -> Result<(), ServiceError> {
        let check = async |hsm| Agent::start(self, hsm, false)?.call(&AgentCall::Check).await;
        let replies = join_all(self.section.hsms.iter().map(check)).await;
        let present =
            self.section.hsms.iter().zip(replies).filter_map(|(hsm, reply)| match reply {
                Ok(_) | Err(Fault::LockedOut) => Some(hsm),
                Err(fault) => {
                    self.log(hsm, &fault);
                    None
                }
            });
        self.require_two_zones(present)
    }

    pub(super) fn require_two_zones<'a>(
        &self,
        hsms: impl Iterator<Item = &'a HsmSection>,
    ) -> Result<(), ServiceError> {
        let zones: BTreeSet<_> = hsms.flat_map(|hsm| &hsm.zones).collect();
        if zones.len() >= 2 { Ok(()) } else { Err(ServiceError::too_few_hsms(&self.section.id)) }
    }

    pub(super) fn sessions(&self) -> u8 {
        self.section.sessions.map_or(8, NonZeroU8::get)
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.section.timeout_ms.map_or(3_000, NonZeroU16::get).into())
    }

    pub(super) fn log(&self, hsm: &HsmSection, fault: &Fault) {
        let (cluster, cause) = (&self.section.id, fault.to_string());
        tracing::warn!(cluster, token = hsm.token, cause, "an HSM has failed");
    }
}

fn is_cluster_id(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphabetic() || (b'2'..=b'7').contains(&byte);
    text.strip_prefix("cluster-")
        .is_some_and(|rest| (11..=16).contains(&rest.len()) && rest.bytes().all(is_allowed))
}

fn certificate(pem: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(pem.trim_start_matches('\u{feff}').trim().as_bytes()).ok()
}
