//! The authority that certifies the API listeners of a deployment.
//!
//! It is not the cluster CA: nodes never accept its certificates, and clients are not affected when
//! the cluster CA is replaced.

use std::path::{Path, PathBuf};

use meridian_model::NodeName;
use meridian_pki::tls::{CertifiedPem, ClusterCa};
use meridian_system::private_files::{private_folder, read_text, replace};
use rustls::pki_types::ServerName;

use crate::addresses::expand;
use crate::certificates::{is_issued_by, load_or_make_pem};
use crate::error::{DeploymentError, Result};

const COMMON_NAME: &str = "Meridian API authority";
/// Every certificate is also valid for clients on the machine of its node.
pub(crate) const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The authority, and the additional names in its certificates.
pub struct ApiAuthority {
    authority: ClusterCa,
    names: Vec<String>,
}

impl ApiAuthority {
    /// Loads the authority of the deployment in `directory`, or creates one. `names` replace the
    /// stored names, unless there are none.
    ///
    /// # Errors
    /// Names the file.
    pub fn load_or_make(directory: &Path, names: &[String]) -> Result<Self> {
        let folder = directory.join("ca");
        let make = || Ok(ClusterCa::generate_named(COMMON_NAME)?.pem().clone());
        let authority = ClusterCa::from_pem(load_or_make_pem(&folder, "api-ca", make)?)?;
        private_folder(&directory.join("admin"))?;
        replace(&trusted_file(directory), authority.pem().cert_pem.as_bytes())?;
        let file = folder.join("api.names");
        if !names.is_empty() || !file.exists() {
            replace(&file, names.join("\n").as_bytes())?;
        }
        let stored = read_text(&file)?;
        Ok(Self { authority, names: stored.split_whitespace().map(str::to_owned).collect() })
    }

    /// Issues the certificate of the node with the peer address `address`.
    ///
    /// # Errors
    /// If a name is not valid.
    pub fn issue(&self, node: &NodeName, address: &str) -> Result<CertifiedPem> {
        Ok(self.authority.issue_server(&hosts(node, address, &self.names)?)?)
    }

    pub(crate) fn issue_for(&self, hosts: &[ServerName<'static>]) -> Result<CertifiedPem> {
        Ok(self.authority.issue_server(hosts)?)
    }
}

/// Returns the file of the deployment in `directory` that clients must trust.
#[must_use]
pub fn trusted_file(directory: &Path) -> PathBuf {
    directory.join("admin/api-ca.pem")
}

/// Returns the shell commands that make clients trust the authority in `file`.
#[must_use]
pub fn trust_commands(file: &Path) -> String {
    let escape = |text: String, sign: char| text.replace(sign, &format!("\\{sign}"));
    let file = ['\\', '"', '$', '`'].into_iter().fold(file.display().to_string(), escape);
    format!(
        "  export AWS_CA_BUNDLE=\"{file}\"         # AWS CLI, Python, Go\n  \
         export NODE_EXTRA_CA_CERTS=\"{file}\"   # JavaScript\n  \
         export SSL_CERT_FILE=\"{file}\"         # Rust, curl and others with OpenSSL\n"
    )
}

/// Returns the hosts for which the certificate of a node is valid.
///
/// # Errors
/// If one of them is not a host name or an IP address.
pub fn hosts(node: &NodeName, address: &str, names: &[String]) -> Result<Vec<ServerName<'static>>> {
    let own = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let all = [own].into_iter().chain(LOCAL_HOSTS).chain(names.iter().map(String::as_str));
    let parse = |name: &str| {
        ServerName::try_from(expand(name.trim_matches(['[', ']']), node))
            .map_err(|_| DeploymentError::InvalidApiName(name.to_owned()))
    };
    all.map(parse).collect()
}

/// Returns whether such an authority has issued `api.pem` in the folder of a node. Certificates
/// that an operator has put there must not be replaced.
#[must_use]
pub fn has_certified(folder: &Path) -> bool {
    is_issued_by(&folder.join("api.pem"), COMMON_NAME)
}
